//! `helio replay`: sends images of an inbox again, without moving their bytes.

mod arguments;

use std::collections::BTreeSet;

use admin::replay::{self, ReplayReport};
use admin::text::numbers::{counted, grouped};
use heliograph::administering::replay_plan::PlaceRanges;
use proto::history::FORWARD_RECEIVERS_MAX;
use serde_json::json;

pub use self::arguments::ReplayArguments;
use crate::terminal::exit::{Cause, Failure};

pub fn run(arguments: &ReplayArguments) -> Result<(), Failure> {
    if let Some(time) = arguments.filters.relative_time().filter(|_| arguments.idempotency_key.is_some()) {
        let text = format!(
            "with --idempotency-key, each run must mean the same images: write '{time}' as a date, like 2026-12-26T08:00"
        );
        return Err(Failure::new(Cause::Usage, text));
    }
    let receivers = Vec::from_iter(BTreeSet::from_iter(arguments.to.clone()));
    if receivers.len() > FORWARD_RECEIVERS_MAX {
        let text = format!("--to: a replay has at most {FORWARD_RECEIVERS_MAX} receivers; run several");
        return Err(Failure::new(Cause::Usage, text));
    }
    let request = arguments.request();
    if let Some(address) = &arguments.archive {
        #[cfg(feature = "engine")]
        return Ok(replay::from_archive(
            address,
            &request,
            &receivers,
            if arguments.json { print_json } else { print },
        )?);
        #[cfg(not(feature = "engine"))]
        return Err(crate::terminal::exit::needs_full_program());
    }
    if arguments.json {
        replay::from_inbox(&request, &receivers, |_| (), |total| print_json(total, &arguments.name))?;
    } else {
        replay::from_inbox(&request, &receivers, |part| print(part, &arguments.name), |_| ())?;
    }
    Ok(())
}

/// `name` is that of the source.
fn print(report: &ReplayReport, name: &str) {
    let to = report.to.join(", ");
    if report.is_dry_run {
        return say!(
            "{name}: {} ({}) would be replayed to {to}",
            counted(report.images, "image"),
            counted(report.bytes, "byte")
        );
    }
    let part = (report.earlier > 0).then(|| format!(", {} of them by an earlier run", grouped(report.earlier)));
    say!("{name}: {} replayed to {to}{}", counted(report.replayed, "image"), part.unwrap_or_default());
    let mut runs = PlaceRanges::default();
    for place in &report.missing {
        runs.push(*place, *place);
    }
    for (first, last) in runs.runs() {
        say!("missing: {}", if first == last { format!("place {first}") } else { format!("places {first}-{last}") });
    }
}

fn print_json(report: &ReplayReport, name: &str) {
    let ReplayReport { is_dry_run, to, images, bytes, replayed, earlier, skipped, missing } = report;
    let line = if *is_dry_run {
        json!({ "name": name, "to": to, "dry_run": true, "images": images, "bytes": bytes })
    } else {
        json!({ "name": name, "to": to, "dry_run": false, "images": images, "replayed": replayed,
                "earlier": earlier, "skipped": skipped, "missing": missing })
    };
    say!("{line}");
}
