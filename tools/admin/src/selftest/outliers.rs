//! Finds the nodes, drives and paths whose figures in a self-test are far worse than those of the others.

use std::time::Duration;

use heliograph::health::{rate_text, time_text};
use proto::ids::NodeId;

use super::Measurements;

/// A figure is odd if it is this many times worse than the median of the others.
const FACTOR: u64 = 2;
/// A time must also be longer by this much, since short ones vary with the scheduler.
const EXCESS_US_MIN: u64 = 2_000;

/// An odd figure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outlier {
    pub node: NodeId,
    /// What it is, beside that of the others.
    pub text: String,
}

#[derive(Clone, Copy)]
enum Unit {
    BytesPerSecond,
    Microseconds,
}

/// One node's figure, and what it is of.
type Figure = (NodeId, String, u64);

/// All odd figures.
pub fn find(found: &Measurements, nodes: &[NodeId]) -> Vec<Outlier> {
    let of_nodes = |subject: &str, figure: &dyn Fn(NodeId) -> Option<u64>| -> Vec<Figure> {
        nodes.iter().filter_map(|&node| Some((node, subject.to_owned(), figure(node)?))).collect()
    };
    let drives = found.drives.iter().flat_map(|(&node, drives)| {
        drives
            .iter()
            .filter_map(move |drive| Some((node, format!("its drive {} writes", drive.path), drive.bytes_per_second?)))
    });
    let rates = [
        Vec::from_iter(drives),
        of_nodes("its port sends", &|node| found.send_rate(node)),
        of_nodes("its port receives", &|node| found.receive_rate(node)),
        of_nodes("its slowest core encrypts", &|node| Some(found.slowest_core(node)?.cipher_bytes)),
        of_nodes("its slowest core computes checksums at", &|node| Some(found.slowest_core(node)?.checksum_bytes)),
    ];
    let times = [
        of_nodes("a write to its log takes", &|node| found.flush_us(node)),
        of_nodes("its shortest round trip takes", &|node| found.round_trips_us(node).min()),
    ];
    let odd_rates = rates.iter().flat_map(|figures| compare(figures, Unit::BytesPerSecond));
    let odd_times = times.iter().flat_map(|figures| compare(figures, Unit::Microseconds));
    let mut outliers = Vec::from_iter(odd_rates.chain(odd_times).chain(slow_paths(found)));
    outliers.sort_by_key(|outlier| outlier.node);
    outliers
}

fn compare(figures: &[Figure], unit: Unit) -> Vec<Outlier> {
    let mut outliers = Vec::new();
    for (at, (node, subject, own)) in figures.iter().enumerate() {
        let others = figures.iter().enumerate().filter(|(other, _)| *other != at);
        let mut others = Vec::from_iter(others.map(|(_, (_, _, figure))| *figure));
        others.sort_unstable();
        let Some(last) = others.len().checked_sub(1) else { continue };
        // Of two in the middle, the worse one: a single fast node does not make the others odd.
        let (is_odd, own, usual) = match unit {
            Unit::BytesPerSecond => (*own < others[last / 2] / FACTOR, rate_text(*own), rate_text(others[last / 2])),
            Unit::Microseconds => {
                let usual = others[last.div_ceil(2)];
                let text = |us| time_text(Duration::from_micros(us));
                (own / FACTOR > usual && own - usual >= EXCESS_US_MIN, text(*own), text(usual))
            }
        };
        if is_odd {
            outliers.push(Outlier { node: *node, text: format!("{subject} {own}, against {usual} elsewhere") });
        }
    }
    outliers
}

/// The paths that are much slower than both of their ports.
fn slow_paths(found: &Measurements) -> impl Iterator<Item = Outlier> {
    found.paths.iter().filter_map(|(&(from, to), path)| {
        let ports = found.send_rate(from)?.min(found.receive_rate(to)?);
        if path.bytes_per_second >= ports / FACTOR {
            return None;
        }
        let rate = rate_text(path.bytes_per_second);
        Some(Outlier {
            node: from,
            text: format!("its path to {to} carries {rate}, although both ports carry {}", rate_text(ports)),
        })
    })
}
