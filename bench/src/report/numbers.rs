//! Histograms of durations, and how numbers are printed.

// In JSON, latencies that were not measured stay numbers, with a `count` of 0.

use std::time::Duration;

use clap::ValueEnum;
use console::{Alignment, measure_text_width, pad_str};
use hdrhistogram::Histogram;
use serde_json::{Value, json};

/// Longer durations count as this: three hours. An image behind a backlog can wait for as long as a run lasts.
const NANOS_MAX: u64 = 3 * 3_600_000_000_000;
/// Significant digits that a histogram keeps.
const DIGITS: u8 = 3;

/// An empty histogram of nanoseconds.
pub fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, NANOS_MAX, DIGITS).expect("the bounds are constants")
}

/// Adds a duration.
pub fn record(histogram: &mut Histogram<u64>, duration: Duration) {
    histogram.saturating_record(u64::try_from(duration.as_nanos()).unwrap_or(NANOS_MAX));
}

/// The percentiles that are shown, with the maximum.
pub const PERCENTILES: [(&str, f64); 5] =
    [("p50", 50.0), ("p90", 90.0), ("p99", 99.0), ("p99.9", 99.9), ("max", 100.0)];

/// Microseconds at a percentile.
pub fn at_us(histogram: &Histogram<u64>, percentile: f64) -> f64 {
    histogram.value_at_percentile(percentile) as f64 / 1e3
}

/// As `at_us`, but `None` if nothing was recorded.
pub fn measured_us(histogram: &Histogram<u64>, percentile: f64) -> Option<f64> {
    if histogram.is_empty() { None } else { Some(at_us(histogram, percentile)) }
}

/// A figure in a table: `-` if it was not measured, and zero only if it is zero.
pub fn shown(value: Option<f64>, decimals: usize) -> String {
    let unit = 0.1f64.powi(decimals as i32);
    match value {
        Some(value) if value > 0.0 && value <= unit / 2.0 => format!("<{unit:.decimals$}"),
        Some(value) if value.is_finite() => format!("{value:.decimals$}"),
        _ => "-".to_owned(),
    }
}

/// The percentiles and the maximum, in microseconds.
pub fn percentiles_json(histogram: &Histogram<u64>) -> Value {
    percentiles_json_of(histogram.len(), |percentile| at_us(histogram, percentile))
}

/// As `percentiles_json`, for `count` samples that are not in a histogram.
pub fn percentiles_json_of(count: u64, us_at: impl Fn(f64) -> f64) -> Value {
    let figures = PERCENTILES.map(|(name, percentile)| (format!("{name}_us"), json!(round(us_at(percentile)))));
    figures.into_iter().chain([("count".to_owned(), json!(count))]).collect()
}

/// The median; NaN if there are no figures.
pub fn median(figures: impl IntoIterator<Item = f64>) -> f64 {
    let mut figures = Vec::from_iter(figures);
    figures.sort_by(f64::total_cmp);
    figures.get(figures.len() / 2).copied().unwrap_or(f64::NAN)
}

/// The name of a value as it is written on the command line.
pub fn name_of(value: &impl ValueEnum) -> String {
    value.to_possible_value().expect("no variant is skipped").get_name().to_owned()
}

/// Rounds to one decimal: measurements are no more precise.
pub fn round(value: f64) -> f64 {
    (value * 10.0).round() / 10.0
}

/// The first column is aligned to the left, the others to the right.
pub fn print_table(head: &[&str], rows: impl IntoIterator<Item = Vec<String>>) {
    say!("{}", table(head, &Vec::from_iter(rows)));
}

fn table(head: &[&str], rows: &[Vec<String>]) -> String {
    let width = |column: usize| {
        rows.iter()
            .map(|row| measure_text_width(&row[column]))
            .chain([measure_text_width(head[column])])
            .max()
            .unwrap_or(0)
    };
    let widths: Vec<usize> = (0..head.len()).map(width).collect();
    let line = |cells: Vec<&str>| {
        let cells = cells.iter().enumerate().map(|(column, cell)| match column {
            0 => pad_str(cell, widths[column], Alignment::Left, None),
            _ => pad_str(cell, widths[column], Alignment::Right, None),
        });
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    let rows = rows.iter().map(|row| row.iter().map(String::as_str).collect());
    std::iter::once(head.to_vec()).chain(rows).map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{at_us, histogram, measured_us, record, shown, table};

    #[test]
    fn columns_align_by_the_width_on_a_terminal() {
        let rows = [["写真機", "1"], ["📷", "2枚"], ["e\u{301}", "3"]].map(|row| row.map(str::to_owned).to_vec());
        let lines = ["disk    MB/s", "写真機     1", "📷       2枚", "e\u{301}          3"];
        assert_eq!(table(&["disk", "MB/s"], &rows), lines.join("\n"));
    }

    #[test]
    fn only_zero_is_shown_as_zero() {
        let values = [measured_us(&histogram(), 50.0), Some(f64::NAN), Some(0.0), Some(0.04), Some(0.06)];
        assert_eq!(values.map(|value| shown(value, 1)), ["-", "-", "0.0", "<0.1", "0.1"]);
    }

    #[test]
    fn percentiles_match_the_recorded_durations() {
        let mut found = histogram();
        for micros in 1..=1000 {
            record(&mut found, Duration::from_micros(micros));
        }
        assert!((at_us(&found, 50.0) - 500.0).abs() < 1.0, "{}", at_us(&found, 50.0));
        assert!((at_us(&found, 99.0) - 990.0).abs() < 2.0, "{}", at_us(&found, 99.0));
        record(&mut found, Duration::from_secs(86_400));
        assert!(found.max() >= 10_000_000_000_000, "{}", found.max());
    }
}
