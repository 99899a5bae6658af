//! Replays images from an archive, by uploading them again.
//!
//! Each has an idempotency key, made of the replay's key and its object, so the cluster prevents duplicates. The
//! journal keeps that key and the times that the filters meant. Its "places" are seconds of acceptance, counted from 1.
//! The "missing" ones have an image that was skipped. A later run returns only to those, since the cluster forgets
//! keys.

use std::collections::BTreeSet;
use std::path::Path;

use archive::{Archive, IndexRow, OpenMode};
use heliograph::working::worker::INPUT_LABEL;
use heliograph::{Client, Query};
use proto::checksum::session_key;
use proto::ids::InboxSeq;
use proto::time::WallTime;
use serde_json::json;

use super::copies::CopyDetector;
use super::journal::{JournalHeader, ReplayJournal};
use super::replayer::random_key;
use super::report::ReplayReport;
use super::request::ReplayOptions;
use super::stages::StageDetector;
use super::uploader::{ArchiveUploader, UploadOutcome};
use crate::access::{archives, connect};
use crate::error::{Error, RemainingWork, ReplayError};
use crate::observer::{Notice, Observer, Task, TaskObserver};
use crate::text::utc_time::now_ms;

/// The number of images between two checkpoints in the journal.
const STEP_IMAGES: usize = 256;
/// The journal stops advancing once more seconds than this have a skipped image.
const SKIPPED_SECONDS_MAX: usize = 1_000_000;

/// Replays from an archive. `on_report` gets the report and the archive's name, also if the replay has failed midway.
pub fn from_archive(
    address: &Path,
    request: &ReplayOptions<'_>,
    receivers: &[String],
    on_report: impl FnOnce(&ReplayReport, &str),
) -> Result<(), Error> {
    let observer = request.observer;
    let query = request.filters.query_of_archive()?;
    let archive = archives::open(address, OpenMode::Open, request.nodes)?;
    archives::check_path(&archive, &query)?;
    let (monitor, mut client) = connect::monitored(request.nodes, observer)?;
    let uploader = ArchiveUploader::new(request, &archive, &mut client, receivers)?;
    drop(monitor);
    let mut report = ReplayReport { is_dry_run: request.dry_run, to: receivers.to_vec(), ..ReplayReport::default() };
    if request.dry_run {
        observer.on_notice(Notice::TimeRanges { name: archive.name(), query: &query });
        let latest = archives::latest(&archive, &query, request.latest, None, observer)?;
        let mut search = archives::search(&archive, &query, latest.as_ref())?;
        let mut stages = StageDetector::default();
        let mut copies = CopyDetector::default();
        let mut left_out = 0;
        while let Some(row) = search.next_row()? {
            if copies.is_copy(&row) {
                left_out += 1;
                continue;
            }
            report.images += 1;
            report.bytes += row.bytes;
            if latest.is_none() {
                note_stage(&mut stages, &row);
            }
        }
        report_repeats(archive.name(), left_out, &stages, observer);
        on_report(&report, archive.name());
        return archives::check_search(&search, observer);
    }
    let command = json!([archive.name(), uploader.destination(), request.filters, request.idempotency_key]);
    let command = match request.latest {
        None => command,
        Some([]) => json!([command, "latest"]),
        Some(labels) => json!([command, "latest", labels]),
    };
    let mut journal = ReplayJournal::open(&format!("archive-{:032x}", session_key("", &command.to_string())))?;
    let plan = match if request.restart { None } else { journal.load()? } {
        Some(plan) => resume(plan, &mut journal, &mut client, observer)?,
        None => {
            let plan = plan(&archive, &query, request, &client)?;
            journal.begin(&plan).map(|()| plan)?
        }
    };
    let mut replay = ArchiveReplay { archive: &archive, client, uploader, journal, report, postponed: None, observer };
    let outcome = replay.send(query, &plan, request.latest);
    on_report(&replay.report, archive.name());
    if let Some(error) = outcome.err().or(replay.postponed) {
        return Err(error.unfinished(RemainingWork::Unknown));
    }
    replay.journal.remove()?;
    match replay.report.skipped {
        0 => Ok(()),
        images => Err(ReplayError::MissingInArchive { images }.into()),
    }
}

/// Plans a replay. It ends with the newest image of the archive, so it never meets its own images if those are
/// archived, too.
fn plan(
    archive: &Archive,
    query: &Query,
    request: &ReplayOptions<'_>,
    client: &Client,
) -> Result<JournalHeader, Error> {
    request.observer.on_notice(Notice::TimeRanges { name: archive.name(), query });
    let mut newest = Query::everywhere();
    newest.is_backwards = true;
    let mut search = archive.search(&newest)?.with_erased();
    let mut end_ms = search.next_row()?.map_or(0, |row| (row.object.accepted_s() + 1) * 1000);
    if !search.damage().is_empty() {
        end_ms = end_ms.max(now_ms() as i64);
    }
    let until_ms = query.until_ms.into_iter().chain([end_ms]).min();
    Ok(JournalHeader {
        cluster: client.cluster().to_string(),
        key: request.idempotency_key.map(str::to_owned).map_or_else(random_key, Ok)?,
        began_ms: now_ms(),
        times: [query.since_ms, until_ms, query.modified_since_ms, query.modified_until_ms],
        ..JournalHeader::default()
    })
}

fn resume(
    plan: JournalHeader,
    journal: &mut ReplayJournal,
    client: &mut Client,
    observer: &dyn Observer,
) -> Result<JournalHeader, Error> {
    observer.on_notice(Notice::ContinuingArchiveReplay { began: WallTime::from_millis(plan.began_ms) });
    let timelines = client.timelines()?;
    if journal.past().is_some_and(|past| timelines.has_lost(past)) {
        observer.on_notice(Notice::ClusterRestored);
        journal.begin(&plan)?;
    }
    Ok(plan)
}

/// In a row without an original, the input stands in for it.
fn note_stage(stages: &mut StageDetector, row: &IndexRow) {
    let input = || row.description.details().label(INPUT_LABEL)?.parse().ok();
    stages.on_image(row.original.or_else(input).unwrap_or(row.object.image()), row.object.checksum());
}

fn report_repeats(archive: &str, copies: u64, stages: &StageDetector, observer: &dyn Observer) {
    if copies > 0 {
        observer.on_notice(Notice::CopiesLeftOut { name: archive, images: copies });
    }
    if stages.has_several() {
        observer.on_notice(Notice::SeveralStagesInArchive { archive });
    }
}

fn place_of(row: &IndexRow) -> InboxSeq {
    InboxSeq(row.object.accepted_s() as u64 + 1)
}

struct ArchiveReplay<'a> {
    archive: &'a Archive,
    client: Client,
    uploader: ArchiveUploader<'a>,
    journal: ReplayJournal,
    observer: &'a dyn Observer,
    report: ReplayReport,
    /// The error of an image that a later run can send.
    postponed: Option<Error>,
}

impl ArchiveReplay<'_> {
    fn send(&mut self, mut query: Query, plan: &JournalHeader, labels: Option<&[String]>) -> Result<(), Error> {
        [query.since_ms, query.until_ms, query.modified_since_ms, query.modified_until_ms] = plan.times;
        // A stage from after the plan is not sent, so it must not hide the one before it.
        let until_ms = query.until_ms.max(Some(plan.began_ms as i64 - plan.began_ms as i64 % 1000));
        let latest = archives::latest(self.archive, &query, labels, until_ms, self.observer)?;
        let mut search = archives::search(self.archive, &query, latest.as_ref())?;
        let mut first_left = None;
        let mut stages = StageDetector::default();
        let mut copies = CopyDetector::default();
        let mut left_out = BTreeSet::new();
        while let Some(row) = search.next_row()? {
            if copies.is_copy(&row) {
                left_out.insert(row.object);
                continue;
            }
            self.report.images += 1;
            if latest.is_none() {
                note_stage(&mut stages, &row);
            }
            if self.is_left(&row) {
                first_left.get_or_insert(row.object.accepted_s() * 1000);
            } else {
                self.count(UploadOutcome::Earlier);
            }
        }
        drop(copies); // It is large.
        report_repeats(self.archive.name(), left_out.len() as u64, &stages, self.observer);
        query.since_ms = first_left.or(query.until_ms);
        let is_whole = search.damage().is_empty();
        let counted = archives::check_search(&search, self.observer);
        let mut search = archives::search(self.archive, &query, latest.as_ref())?;
        let mut progress = self.observer.on_task(Task::Replay, self.report.images);
        while let mut rows = search.next_rows(STEP_IMAGES)?
            && let Some(last) = rows.last().map(place_of)
        {
            rows.retain(|row| self.is_left(row) && !left_out.contains(&row.object));
            let skipped = self.send_step(&plan.key, &rows, progress.as_mut())?;
            let pasts = self.uploader.pasts();
            if !rows.is_empty()
                && is_whole
                && search.damage().is_empty()
                && self.journal.missing().len() < SKIPPED_SECONDS_MAX
            {
                let past = self.client.check_past(&pasts)?;
                self.journal.checkpoint(&[last.max(self.journal.next_place())], &skipped, past)?;
            }
        }
        counted.and_then(|()| archives::check_damage(search.damage(), self.observer))
    }

    fn is_left(&self, row: &IndexRow) -> bool {
        let place = place_of(row);
        place >= self.journal.next_place() || self.journal.missing().contains(&place.0)
    }

    /// Sends the images of one step, and returns the places of those that it skips.
    fn send_step(
        &mut self,
        key: &str,
        mut rows: &[IndexRow],
        progress: &mut dyn TaskObserver,
    ) -> Result<Vec<InboxSeq>, Error> {
        let mut skipped = Vec::new();
        while !rows.is_empty() {
            for (row, outcome) in rows.iter().zip(self.uploader.send_some(key, &mut rows, progress)?) {
                if matches!(outcome, UploadOutcome::Missing | UploadOutcome::Postponed(_)) {
                    skipped.push(place_of(row));
                }
                self.count(outcome);
            }
            progress.on_progress(self.report.replayed + self.report.skipped);
        }
        Ok(skipped)
    }

    fn count(&mut self, outcome: UploadOutcome) {
        match outcome {
            UploadOutcome::Sent => self.report.replayed += 1,
            UploadOutcome::Earlier => {
                self.report.replayed += 1;
                self.report.earlier += 1;
            }
            UploadOutcome::Missing => self.report.skipped += 1,
            UploadOutcome::Postponed(kind) => {
                self.report.skipped += 1;
                self.postponed = Some(ReplayError::Postponed { images: self.report.skipped, kind }.into());
            }
        }
    }
}
