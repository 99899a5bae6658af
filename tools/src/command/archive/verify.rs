//! `helio archive --verify`: checks an archive for damage.

use std::path::Path;
use std::time::{Duration, Instant};

use admin::access::archives;
use admin::inboxes::filters;
use admin::text::numbers::{counted, grouped};
use archive::{Error, OpenMode, VerifyFinding};
use heliograph::Query;
use serde::Serialize;

use super::arguments::ArchiveArguments;
use crate::terminal::exit::{Cause, Failure};
use crate::terminal::notices;

const PROGRESS_PAUSE: Duration = Duration::from_secs(5);

#[derive(Default, Serialize)]
struct Totals {
    intact: u64,
    bytes: u64,
    damaged: u64,
    missing: u64,
    cold: u64,
    unindexed: u64,
    undeleted: u64,
    damaged_files: Vec<String>,
}

pub fn run(address: &Path, arguments: &ArchiveArguments) -> Result<(), Failure> {
    let mut query = Query::everywhere();
    (query.since_ms, query.until_ms) =
        filters::time_range("--", arguments.since.as_deref(), arguments.until.as_deref())?;
    let archive = archives::open(address, OpenMode::Open, &arguments.nodes)?;
    notices::print_time_ranges(archive.name(), &query);
    let mut totals = Totals::default();
    let mut printed_at = Instant::now();
    let damage = archive::verify(&archive, &query, &mut |finding| {
        totals.add(finding);
        if printed_at.elapsed() >= PROGRESS_PAUSE {
            printed_at = Instant::now();
            note!("{} checked", counted(totals.intact, "image"));
        }
    })?;
    for text in damage.values() {
        note!("{text}");
    }
    totals.damaged_files = damage.into_keys().collect();
    if arguments.json {
        say!("{}", serde_json::json!(totals));
    } else {
        say!("{} intact, {}", counted(totals.intact, "image"), counted(totals.bytes, "byte"));
    }
    totals.outcome()
}

impl Totals {
    fn add(&mut self, finding: VerifyFinding) {
        match finding {
            VerifyFinding::Intact(bytes) => {
                self.intact += 1;
                self.bytes += bytes;
            }
            VerifyFinding::Unreadable(error) => {
                note!("{error}");
                match error {
                    Error::Missing(_) => self.missing += 1,
                    Error::Cold(_) => self.cold += 1,
                    _ => self.damaged += 1,
                }
            }
            VerifyFinding::Unindexed(name) => {
                note!("{name} is in no index file, so `find` and `erase` miss it: restore index/{}", name.day());
                self.unindexed += 1;
            }
            VerifyFinding::Undeleted(name) => {
                note!("{name} is erased, and still there: run the erasure again, restart an archiver, or delete it");
                self.undeleted += 1;
            }
        }
    }

    fn outcome(&self) -> Result<(), Failure> {
        let faults = [
            ("damaged images", self.damaged),
            ("missing images", self.missing),
            ("in cold storage", self.cold),
            ("in no index file", self.unindexed),
            ("erased and still there", self.undeleted),
            ("damaged index files", self.damaged_files.len() as u64),
        ];
        let found = faults.iter().filter(|(_, count)| *count > 0);
        let found = Vec::from_iter(found.map(|(what, count)| format!("{what}: {}", grouped(*count))));
        if found.is_empty() { Ok(()) } else { Err(Failure::new(Cause::Damaged, found.join("; "))) }
    }
}
