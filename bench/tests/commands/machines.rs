//! Several load processes with one start, their lines and interval logs, and `bench merge`.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, SystemTime};

use base64::prelude::{BASE64_STANDARD, Engine};
use cluster::{Cluster, Setup};
use hdrhistogram::serialization::Deserializer;
use hdrhistogram::serialization::interval_log::{IntervalLogIterator, LogEntry};
use serde_json::Value;

use crate::BENCH;
use crate::runs::{bench, check_failure, json_of};

/// The runs by their files. Their loads differ, and so do their latencies.
const RUNS: [(&str, &str); 4] = [
    ("small", "images --size 1K --rate 50"),
    ("large", "images --size 100K --rate 10"),
    ("few", "commit --rate 20"),
    ("many", "commit --rate 100"),
];

/// The latencies in nanoseconds that a log has under this tag.
fn samples(log: &Path, tag: &str) -> Vec<u64> {
    let mut samples = Vec::new();
    for entry in IntervalLogIterator::new(&fs::read(log).unwrap()) {
        let LogEntry::Interval(interval) = entry.unwrap() else { continue };
        if interval.tag().unwrap().starts_with(tag) {
            let bytes = BASE64_STANDARD.decode(interval.encoded_histogram()).unwrap();
            for bucket in Deserializer::new().deserialize::<u64, _>(&mut &bytes[..]).unwrap().iter_recorded() {
                samples.extend(vec![bucket.value_iterated_to(); bucket.count_at_value() as usize]);
            }
        }
    }
    samples
}

/// Runs all with a start this far ahead. `None` if the machine was too busy for that.
fn run_together(cluster: &Cluster, ahead: Duration) -> Option<Vec<Value>> {
    let start = (SystemTime::now() + ahead).duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
    let flags = format!("--nodes {} --seconds 1.6 --json --start-at {start}", cluster.client_addresses()[0]);
    let run = |file: &str, words: &str| {
        let ran = cluster::run(bench(cluster.folder(), &format!("{words} {flags} --interval-log {file}")));
        if ran.stderr.contains("choose a later time") || ran.stderr.contains("must lie in the next") {
            return None;
        }
        let ran = ran.ok();
        let lines = ran.stderr.lines().filter(|line| ["/s, ", " p50 ", " p99 "].iter().all(|part| line.contains(part)));
        assert!(lines.count() >= 1, "{ran:?}");
        let log = fs::read_to_string(cluster.folder().join(file)).unwrap();
        let began = log.split_once("StartTime: ").unwrap().1.split(' ').next().unwrap().parse::<f64>().unwrap();
        assert!((0.0..1.0).contains(&(began - start as f64)), "{began} {start}");
        Some(ran.stdout.parse().unwrap())
    };
    thread::scope(|scope| {
        let running = RUNS.map(|(file, words)| scope.spawn(move || run(file, words)));
        running.map(|thread| thread.join().unwrap()).into_iter().collect()
    })
}

#[test]
fn two_load_processes_give_the_percentiles_of_their_joined_samples() {
    let mut setup = Setup::new(BENCH);
    setup.nodes = 1;
    let cluster = Cluster::start(setup).unwrap();
    let dir = cluster.folder();
    let results = [3, 10, 30].into_iter().find_map(|ahead| run_together(&cluster, Duration::from_secs(ahead))).unwrap();
    for (first, series, key) in [(0, "accepted", "accepted"), (0, "delivered", "delivered"), (2, "cluster", "latency")]
    {
        let files = [RUNS[first].0, RUNS[first + 1].0];
        let merged = &json_of(bench(dir, "merge --json").args(files))["series"][series];
        let mut joined = files.map(|file| samples(&dir.join(file), series)).concat();
        joined.sort_unstable();
        let sum = |field: &str| results[first..first + 2].iter().map(|run| run["steps"][0][key][field].as_u64()).sum();
        assert_eq!([merged["count"].as_u64(), Some(joined.len() as u64)], [sum("count"); 2]);
        assert_eq!(merged["bytes"].as_u64(), sum("bytes"));
        for (name, percent) in [("p50_us", 50), ("p90_us", 90), ("p99_us", 99), ("max_us", 100)] {
            let expected = joined[(joined.len() * percent).div_ceil(100) - 1] as f64 / 1e3;
            assert!((merged[name].as_f64().unwrap() - expected).abs() < 0.1, "{name} {expected}: {merged}");
        }
    }
    assert!(cluster::run(bench(dir, "merge small large")).ok().stdout.contains("all samples of 2 load machines"));

    let log = fs::read_to_string(dir.join("large")).unwrap();
    fs::write(dir.join("marked"), format!("\u{feff}{}", log.replace('\n', "\r\n"))).unwrap();
    let series_of = |file: &str| json_of(bench(dir, "merge --json").arg(file))["series"].take();
    assert_eq!(series_of("marked"), series_of("large"));
    fs::write(dir.join("cut"), &log[..log.find("Tag=delivered").unwrap()]).unwrap();
    fs::write(dir.join("other"), "hello").unwrap();
    let words =
        format!("commit --rate 20 --seconds 0.05 --interval-log later --nodes {}", cluster.client_addresses()[0]);
    cluster::run(bench(dir, &words)).ok();
    for (files, text) in [
        ("small small", "the same run"),
        ("small few", "another command"),
        ("small cut", "cut short"),
        ("other", "no interval log"),
        ("few later", "one --start-at"),
    ] {
        check_failure(&mut bench(dir, &format!("merge {files}")), 1, text);
    }
}
