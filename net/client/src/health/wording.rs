//! Formats counts, rates, times and lists of nodes for health messages.

use std::time::Duration;

use proto::ids::NodeId;

/// Nodes that a sentence names.
const NAMES_MAX: usize = 8;

/// "1 image", "2,000 images".
pub(super) fn counted(count: u64, noun: &str) -> String {
    let mut digits = count.to_string();
    for place in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(place, ',');
    }
    format!("{digits} {noun}{}", if count == 1 { "" } else { "s" })
}

/// "850 kB/s", "12.5 MB/s", "125 MB/s".
pub fn rate_text(bytes_per_second: u64) -> String {
    let megabytes = bytes_per_second as f64 / 1e6;
    match bytes_per_second {
        ..1_000_000 => format!("{} kB/s", bytes_per_second / 1000),
        1_000_000..100_000_000 => format!("{megabytes:.1} MB/s"),
        _ => format!("{megabytes:.0} MB/s"),
    }
}

/// "0.25 ms", "1.5 ms", "40 ms", "1.2 s".
pub fn time_text(time: Duration) -> String {
    let millis = time.as_secs_f64() * 1e3;
    match time.as_millis() {
        0 => format!("{millis:.2} ms"),
        1..10 => format!("{millis:.1} ms"),
        10..1000 => format!("{millis:.0} ms"),
        _ => format!("{:.1} s", time.as_secs_f64()),
    }
}

/// "5 minutes", "2 hours", "120 days", rounded to the nearest.
pub(super) fn rough_time(seconds: u64) -> String {
    let (unit, noun) = match seconds {
        ..7_170 => (60, "minute"),
        7_170..171_000 => (3_600, "hour"),
        _ => (86_400, "day"),
    };
    counted((seconds + unit / 2) / unit, noun)
}

/// "n1 n2".
pub(super) fn node_list(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().take(NAMES_MAX).map(NodeId::to_string).collect();
    match nodes.len() - names.len() {
        0 => names.join(" "),
        more => format!("{} and {more} more", names.join(" ")),
    }
}
