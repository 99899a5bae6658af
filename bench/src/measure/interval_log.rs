//! Writes and reads the file of `--interval-log`: an HdrHistogram interval log, in nanoseconds.
//!
//! Each series of each load has a tag, such as `accepted-64-rate-200`. What histograms cannot hold is in a comment,
//! which other readers skip:
//!
//! ```text
//! #bench {"run": random id, "remarks": [..], "faults": [..], "series": [{"tag", "series", "began", "seconds", ..}]}
//! ```

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::{Duration, SystemTime};

use base64::prelude::{BASE64_STANDARD, Engine};
use clap::ValueEnum;
use hdrhistogram::serialization::interval_log::{IntervalLogIterator, IntervalLogWriterBuilder, LogEntry, Tag};
use hdrhistogram::serialization::{Deserializer, V2DeflateSerializer};
use serde_json::{Value, json};

use super::period::Period;
use super::timeline::{Series, SeriesRecord};
use crate::failure::BenchError;
use crate::harness::names::run_mark;
use crate::report::incidents;
use crate::report::numbers::name_of;

const SUMMARY: &str = "bench ";
/// An hour of one load takes a few tens of megabytes.
const FILE_BYTES_MAX: u64 = 512 << 20;
/// Readers divide by an interval's length, which the file has in milliseconds.
const LENGTH_MIN: Duration = Duration::from_millis(1);

/// What a file says about a run.
pub struct LoggedRun {
    pub id: String,
    /// What disturbed the run.
    pub remarks: Vec<String>,
    /// What went wrong with its images.
    pub faults: Vec<String>,
    pub series: Vec<LoggedSeries>,
}

pub struct LoggedSeries {
    /// Since 1970, by the clock of its machine.
    pub began: Duration,
    /// Without its intervals.
    pub record: SeriesRecord,
    tag: String,
    count: u64,
}

/// The log of these periods, which are in chronological order.
pub fn text(periods: &[&Period], faults: &[String]) -> String {
    let base = periods.first().map_or_else(SystemTime::now, |period| period.began);
    let mut builder = IntervalLogWriterBuilder::new();
    builder.add_comment("[Histogram log format version 1.3]");
    builder.add_comment("[Values are nanoseconds; Interval_Max is in milliseconds]");
    builder.add_comment(&format!("{SUMMARY}{}", summary(periods, faults)));
    builder.with_start_time(base).with_base_time(base).with_max_value_divisor(1e6);
    let mut bytes = Vec::new();
    let mut serializer = V2DeflateSerializer::new();
    let mut writer = builder.begin_log_with(&mut bytes, &mut serializer).expect("a vector takes every write");
    for period in periods {
        let offset = period.began.duration_since(base).unwrap_or_default();
        for second in 0..period.main().intervals.len() {
            for record in &period.series {
                let interval = &record.intervals[second];
                let length = interval.length.max(LENGTH_MIN);
                let tag = tag(period, record);
                writer
                    .write_histogram(&interval.latencies(), offset + interval.start, length, Tag::new(&tag))
                    .expect("a vector takes every write");
            }
        }
    }
    String::from_utf8(bytes).expect("the format is text")
}

/// Reads a log, and sums the intervals of each series.
pub fn read(path: &Path) -> Result<LoggedRun, BenchError> {
    let mut text = String::new();
    let file = File::open(path).map_err(BenchError::from_cause)?;
    file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text).map_err(BenchError::from_cause)?;
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err("is larger than 512M, so it is no interval log of one load".into());
    }
    // An editor or a copy on Windows may have added a byte order mark and carriage returns.
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    let summary = text.lines().find_map(|line| line.strip_prefix('#')?.strip_prefix(SUMMARY)?.parse().ok());
    let run = summary.as_ref().and_then(parse_summary);
    let mut run = run.ok_or("is no interval log of this version of bench: write one with --interval-log")?;
    let is_whole = add_intervals(&mut run.series, &text).is_some()
        && run.series.iter().all(|series| series.record.latencies.len() == series.count);
    if is_whole { Ok(run) } else { Err("is damaged or cut short: copy it again".into()) }
}

fn tag(period: &Period, record: &SeriesRecord) -> String {
    let rate = period.pace.rate.map(|rate| format!("-rate-{rate}")).unwrap_or_default();
    format!("{}-{}{rate}", name_of(&record.series), period.pace.in_flight)
}

fn summary(periods: &[&Period], faults: &[String]) -> Value {
    let mut series = Vec::new();
    let mut remarks = Vec::new();
    for period in periods {
        let began = period.began.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        series.extend(period.series.iter().map(|record| {
            json!({
                "tag": tag(period, record), "series": name_of(&record.series), "began": began.as_secs_f64(),
                "seconds": record.lasted.as_secs_f64(), "count": record.latencies.len(), "bytes": record.bytes,
            })
        }));
        remarks.extend(period.remarks());
    }
    remarks.extend(incidents::lines());
    json!({ "run": run_mark(), "remarks": remarks, "faults": faults, "series": series })
}

fn parse_summary(summary: &Value) -> Option<LoggedRun> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let texts = |list: &Value| list.as_array()?.iter().map(text).collect::<Option<Vec<_>>>();
    let time = |value: &Value| Duration::try_from_secs_f64(value.as_f64().filter(|seconds| *seconds < 1e11)?).ok();
    let series = summary["series"].as_array()?.iter().map(|series| {
        let mut record = SeriesRecord::new(Series::from_str(series["series"].as_str()?, false).ok()?);
        record.bytes = series["bytes"].as_u64()?;
        record.lasted = time(&series["seconds"])?;
        let count = series["count"].as_u64()?;
        Some(LoggedSeries { began: time(&series["began"])?, record, tag: text(&series["tag"])?, count })
    });
    Some(LoggedRun {
        id: text(&summary["run"])?,
        remarks: texts(&summary["remarks"])?,
        faults: texts(&summary["faults"])?,
        series: series.collect::<Option<_>>()?,
    })
}

/// `None` if a line is malformed, or belongs to no series.
fn add_intervals(series: &mut [LoggedSeries], text: &str) -> Option<()> {
    for entry in IntervalLogIterator::new(text.as_bytes()) {
        let LogEntry::Interval(interval) = entry.ok()? else { continue };
        let tag = interval.tag()?;
        let bytes = BASE64_STANDARD.decode(interval.encoded_histogram()).ok()?;
        let latencies = Deserializer::new().deserialize::<u64, _>(&mut &bytes[..]).ok()?;
        series.iter_mut().find(|series| series.tag == tag.as_str())?.record.latencies.add(latencies).ok()?;
    }
    Some(())
}
