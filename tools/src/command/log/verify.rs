//! `helio log verify`: shows what is damaged in a data directory, and what its node will do at the next start.

use std::cell::Cell;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use admin::text::numbers::{counted, grouped};
use inspect::verify::group::{DamagedRange, GroupReport, SegmentCheck, SnapshotCheck};
use inspect::verify::images::ImageCheckReport;
use inspect::verify::{VerifyOptions, VerifyReport, verify};
use logic::group::consensus::RecoveryPlan;
use logic::group::log::vote::LogLoss;
use node::DirForecast;
use serde_json::{Value, json};

use super::arguments::VerifyArguments;
use crate::terminal::exit::{Cause, Failure, printed, with_salvage_remedy};

const NAMES_LOST: &str = "rot: both copies of a page with names and labels are damaged; the node will start, and those images wait \
                          until another node supplies them. Without one, restore the files or see `helio cluster give-up`";
const BYTES_LOST: &str = "incomplete: chunk files or bytes of images are missing or damaged; the node will start, and needs other \
                          nodes for those images. If there are none, restore the files before you start it";
/// The most missing images that the text names. JSON has all.
const NAMED_MAX: usize = 10;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The worst finding.
struct WorstFinding {
    name: &'static str,
    text: String,
    cause: Option<Cause>,
}

/// Prints the findings. The exit code is that of the worst one.
pub fn run(arguments: &VerifyArguments) -> Result<(), Failure> {
    let path = &inspect::one_data_dir(&arguments.log.paths)?;
    let printed_at = Cell::new(Instant::now());
    let on_progress = &|read: u64, all: u64| {
        if printed_at.get().elapsed() >= PROGRESS_INTERVAL {
            printed_at.set(Instant::now());
            note!("helio: read {} of {} MiB of images", grouped(read >> 20), grouped(all >> 20));
        }
    };
    let report =
        verify(&VerifyOptions { path, drives: &arguments.drive, reads_images: arguments.images, on_progress })?;
    let verdict = WorstFinding::from_report(&report);
    printed(if arguments.json {
        print_json(arguments, path, &report, &verdict)
    } else {
        print(arguments, path, &report, &verdict)
    })?;
    match verdict.cause {
        None => Ok(()),
        Some(Cause::WouldNotStart) => Err(refusal(path, &report.group.forecast)),
        Some(cause) => Err(Failure::new(cause, format!("{}: {}", path.display(), verdict.text))),
    }
}

impl WorstFinding {
    fn from_report(report: &VerifyReport) -> WorstFinding {
        let recovery = &report.group.forecast.plan;
        match cause(recovery) {
            None | Some(Cause::TornWrite) if report.group.lacks_names() => {
                WorstFinding { name: "rot", text: NAMES_LOST.to_owned(), cause: Some(Cause::Corrupt) }
            }
            None | Some(Cause::TornWrite) if report.lacks_images() => {
                WorstFinding { name: "incomplete", text: BYTES_LOST.to_owned(), cause: Some(Cause::Damaged) }
            }
            cause => WorstFinding { name: recovery.name(), text: recovery.to_string(), cause },
        }
    }
}

/// The failure for a node that would not start.
pub(super) fn refusal(path: &Path, forecast: &DirForecast) -> Failure {
    let failure = Failure::new(Cause::WouldNotStart, format!("{}: {}", path.display(), forecast.plan));
    with_salvage_remedy(failure, forecast.advice, path)
}

pub(super) fn cause(recovery: &RecoveryPlan) -> Option<Cause> {
    match recovery {
        RecoveryPlan::Bootstrap | RecoveryPlan::Serve => None,
        RecoveryPlan::DropTornRound(_) => Some(Cause::TornWrite),
        RecoveryPlan::RepairFromPeers(LogLoss::Corruption, _) => Some(Cause::Corrupt),
        RecoveryPlan::RepairFromPeers(..) => Some(Cause::Uncertain),
        RecoveryPlan::Refuse(_) => Some(Cause::WouldNotStart),
    }
}

fn print(arguments: &VerifyArguments, path: &Path, report: &VerifyReport, verdict: &WorstFinding) -> io::Result<()> {
    let mut out = io::stdout().lock();
    let state = if report.is_running { ": its node is running, so the newest writes are left out" } else { "" };
    writeln!(out, "data directory {}{state}", path.display())?;
    let is_assumed = arguments.drive.is_empty() && !report.is_running;
    let hint = if is_assumed { ", where the node last had it: for a backup, name its copy with --drive" } else { "" };
    report.drives.iter().try_for_each(|drive| writeln!(out, "drive {}{hint}", drive.display()))?;
    print_group(&mut out, &report.group)?;
    report.faults().try_for_each(|fault| writeln!(out, "{fault}"))?;
    writeln!(out, "{}", text_of_images(report.images.as_ref(), arguments.images))?;
    report.steps.iter().try_for_each(|step| writeln!(out, "the next start {step}"))?;
    if let Some(evidence) = report.group.forecast.plan.evidence() {
        writeln!(out, "evidence: {evidence}")?;
    }
    if verdict.cause.is_none() && report.faults().next().is_some() {
        writeln!(out, "the files named above are not whole, but a start can do without what they lack")?;
    }
    writeln!(out, "{}", verdict.text)
}

fn print_group(out: &mut impl Write, group: &GroupReport) -> io::Result<()> {
    for SnapshotCheck { index, bytes, error, is_usable, .. } in &group.snapshots {
        let use_of_it = if *is_usable { "and not needed, a newer one is whole" } else { "and not used" };
        let found = error.as_ref().map_or("whole".to_owned(), |error| format!("damaged, {use_of_it}: {error}"));
        writeln!(out, "snapshot of index {index}  {} bytes, {found}", grouped(*bytes as u64))?;
    }
    for checked in &group.segments {
        if let Some(error) = &checked.header {
            writeln!(out, "segment {}  {error}", checked.segment)?;
            continue;
        }
        let range =
            checked.first.zip(checked.last).map_or("no index".to_owned(), |(first, last)| format!("{first} to {last}"));
        let entries = counted(checked.entries, "entry").replace("entrys", "entries");
        writeln!(
            out,
            "segment {}  {entries}, {range}, {} bytes used",
            checked.segment,
            grouped(u64::from(checked.used_bytes))
        )?;
        for place in &checked.damaged {
            let DamagedRange { offset, reason, intact_behind } = place;
            let file = checked.path.display();
            writeln!(out, "  damaged at {file} offset {offset}: {reason}; {intact_behind} intact after it")?;
        }
    }
    if !group.segments.iter().all(SegmentCheck::is_whole) && group.forecast.plan == RecoveryPlan::Serve {
        writeln!(out, "the damaged part is not needed: a snapshot has it")?;
    }
    Ok(())
}

fn text_of_images(images: Option<&ImageCheckReport>, were_read: bool) -> String {
    let Some(ImageCheckReport { count, bytes, missing, .. }) = images else {
        return "images are not checked: only a directory that can start says which it should have".to_owned();
    };
    let all = format!("{} of {} bytes", counted(*count, "image"), grouped(*bytes));
    let named = Vec::from_iter(missing.iter().take(NAMED_MAX).map(|(_, object)| object.image.to_string())).join(", ");
    let more = if missing.len() > NAMED_MAX { " and more; --json lists all" } else { "" };
    match missing.len() {
        0 if were_read => format!("{all}, all read and intact"),
        0 => format!("{all}, none missing; --images reads their bytes"),
        lost => format!("{all}, {} missing or damaged: {named}{more}", grouped(lost as u64)),
    }
}

fn print_json(
    arguments: &VerifyArguments,
    path: &Path,
    report: &VerifyReport,
    verdict: &WorstFinding,
) -> io::Result<()> {
    let GroupReport { forecast, segments, snapshots, .. } = &report.group;
    let snapshots = snapshots.iter().map(|checked| {
        json!({
            "index": checked.index, "bytes": checked.bytes, "error": checked.error, "usable": checked.is_usable,
            "damaged_pages": Value::from_iter(checked.damaged_pages.iter().map(|path| path.to_string_lossy())),
            "lacks_names": checked.lacks_names,
        })
    });
    let place = |place: &DamagedRange| json!({"offset": place.offset, "reason": place.reason, "intact_behind": place.intact_behind});
    let segments = segments.iter().map(|checked| {
        json!({
            "file": checked.path.to_string_lossy(),
            "segment": checked.segment, "header_error": checked.header, "entries": checked.entries, "first": checked.first,
            "last": checked.last, "used_bytes": checked.used_bytes, "damaged": Value::from_iter(checked.damaged.iter().map(place)),
        })
    });
    let images = report.images.as_ref().map(|images| {
        let missing = Value::from_iter(images.missing.iter().map(|(_, object)| object.image.to_string()));
        json!({"count": images.count, "bytes": images.bytes, "read": arguments.images, "missing": missing})
    });
    let slots =
        forecast.damaged_slots.iter().map(|(path, slots)| json!({"file": path.to_string_lossy(), "slots": slots}));
    let faults = report.faults().map(|fault| json!({"file": fault.path.to_string_lossy(), "error": fault.text}));
    let paths = [path].into_iter().chain(report.drives.iter().map(PathBuf::as_path)).map(|path| path.to_string_lossy());
    let value = json!({
        "judgement": verdict.name,
        "next_start": verdict.text,
        "log": {"judgement": forecast.plan.name(), "next_start": forecast.plan.to_string()},
        "evidence": forecast.plan.evidence().map(ToString::to_string),
        "repairs": Value::from_iter(forecast.repairs.iter().map(ToString::to_string)),
        "steps": report.steps,
        "damaged_slots": Value::from_iter(slots),
        "segments": Value::from_iter(segments),
        "snapshots": Value::from_iter(snapshots),
        "running": report.is_running,
        "paths": Value::from_iter(paths),
        "faults": Value::from_iter(faults),
        "images": images,
    });
    writeln!(io::stdout().lock(), "{value:#}")
}
