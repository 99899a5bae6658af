//! Reads every byte of an archive, and compares objects and rows in both directions. It changes nothing.

use std::collections::{BTreeSet, VecDeque};
use std::thread;
use std::time::Duration;

use proto::query::Query;

use crate::archive::Archive;
use crate::erasure_list::{self, ErasedSet};
use crate::error::{Damage, Error};
use crate::index::{self, IndexFile};
use crate::names::{Day, ERASED, IMAGES, INDEX, ObjectName};
use crate::parallel::in_parallel;
use crate::row::{IndexRow, overlaps};
use crate::search::IndexSearch;

const ROWS_AT_ONCE: usize = 256;
/// Rows are written before their objects. So this many of the newest missing objects are checked again at the end,
/// after a pause.
const DOUBTFUL_MAX: usize = 4096;
const DOUBT_PAUSE: Duration = Duration::from_secs(2);

/// What a verification has seen.
#[derive(Debug)]
pub enum VerifyFinding {
    /// An intact image, with its length.
    Intact(u64),
    /// An image that is missing, damaged or in cold storage.
    Unreadable(Error),
    /// An object without a row: neither a search nor an erasure finds it.
    Unindexed(ObjectName),
    /// An image that is listed as erased, and still has its object or its row.
    Undeleted(ObjectName),
}

/// Verifies the images in the query's range of acceptance times; its other filters are ignored. Returns the index files
/// and erasure lists that cannot be read.
pub fn verify(archive: &Archive, query: &Query, report: &mut dyn FnMut(VerifyFinding)) -> Result<Damage, Error> {
    let mut run = Verification {
        archive,
        query,
        report,
        erased_before: ErasedSet::default(),
        erased_now: ErasedSet::default(),
        doubtful: VecDeque::new(),
        damage: Damage::new(),
    };
    let mut days = BTreeSet::new();
    for folder in [INDEX, IMAGES, ERASED] {
        days.extend(archive.store().days(folder)?);
    }
    for day in days.into_iter().filter(|day| overlaps(query, day.seconds())) {
        run.check_day(day).or_else(|error| error.note_in(&mut run.damage))?;
    }
    if !run.doubtful.is_empty() {
        thread::sleep(DOUBT_PAUSE);
        for finding in read_all(archive, run.doubtful.make_contiguous())? {
            (run.report)(finding);
        }
    }
    Ok(run.damage)
}

struct Verification<'a> {
    archive: &'a Archive,
    query: &'a Query,
    report: &'a mut dyn FnMut(VerifyFinding),
    /// What was erased when the check of the day began.
    erased_before: ErasedSet,
    /// What is erased by now. An image that a later erasure removes is no fault.
    erased_now: ErasedSet,
    doubtful: VecDeque<IndexRow>,
    damage: Damage,
}

impl Verification<'_> {
    fn check_day(&mut self, day: Day) -> Result<(), Error> {
        let store = self.archive.store();
        self.erased_now = ErasedSet::default();
        self.read_lists(day)?;
        self.erased_before = self.erased_now.clone();
        for entry in index::list(store, day)? {
            match IndexFile::open(store, &entry).and_then(|file| file.check_filter(store)) {
                Ok(()) | Err(Error::Missing(_)) => {}
                Err(error) => error.note_in(&mut self.damage)?,
            }
        }
        for hour in 0..24 {
            self.check_hour(day, hour)?;
        }
        Ok(())
    }

    fn check_hour(&mut self, day: Day, hour: i64) -> Result<(), Error> {
        let store = self.archive.store();
        let start = day.seconds().start() + hour * 3600;
        if !overlaps(self.query, start..=start + 3599) {
            return Ok(());
        }
        let mut query = Query::everywhere();
        query.since_ms = self.query.since_ms.max(Some(start * 1000));
        query.until_ms = Some(self.query.until_ms.unwrap_or(i64::MAX).min((start + 3600) * 1000));
        // Objects are listed before the rows are read, so each listed object has its row by then.
        let listed = store.list(&format!("{IMAGES}/{day}/{hour:02}"))?;
        let mut objects = BTreeSet::from_iter(listed.into_iter().filter_map(|entry| ObjectName::parse(&entry.name)));
        objects.retain(|name| overlaps(&query, name.accepted_s()..=name.accepted_s()));
        let mut search = IndexSearch::new(store, &query, vec![day]).with_erased();
        while let rows = search.next_rows(ROWS_AT_ONCE)?
            && !rows.is_empty()
        {
            let findings = read_all(self.archive, &rows)?;
            if findings.iter().any(is_missing) {
                self.read_lists(day)?;
            }
            for (finding, row) in findings.into_iter().zip(rows) {
                objects.remove(&row.object);
                if !self.note_if_erased(row.object) {
                    self.note(finding, row);
                }
            }
        }
        self.damage.extend(search.damage().clone());
        if !objects.is_empty() {
            self.read_lists(day)?;
        }
        for name in objects {
            if !self.note_if_erased(name) {
                (self.report)(VerifyFinding::Unindexed(name));
            }
        }
        Ok(())
    }

    /// The images of a day are checked even if its lists are damaged.
    fn read_lists(&mut self, day: Day) -> Result<(), Error> {
        let store = self.archive.store();
        let added = self.erased_now.add(store, &erasure_list::list(store, day)?);
        added.map(drop).or_else(|error| error.note_in(&mut self.damage))
    }

    /// Reports an erased image that is still there. Returns whether the image is erased.
    fn note_if_erased(&mut self, name: ObjectName) -> bool {
        if self.erased_before.contains(&name) {
            (self.report)(VerifyFinding::Undeleted(name));
        }
        self.erased_now.contains(&name)
    }

    fn note(&mut self, finding: VerifyFinding, row: IndexRow) {
        if !is_missing(&finding) {
            return (self.report)(finding);
        }
        self.doubtful.push_back(row);
        if self.doubtful.len() > DOUBTFUL_MAX
            && let Some(oldest) = self.doubtful.pop_front()
        {
            (self.report)(VerifyFinding::Unreadable(Error::Missing(oldest.object.to_string())));
        }
    }
}

fn is_missing(finding: &VerifyFinding) -> bool {
    matches!(finding, VerifyFinding::Unreadable(Error::Missing(_)))
}

fn read_all(archive: &Archive, rows: &[IndexRow]) -> Result<Vec<VerifyFinding>, Error> {
    in_parallel(rows, |row| match archive.read(row, |_| Ok::<(), Error>(())) {
        Err(error) if error.concerns_one_object() => Ok(VerifyFinding::Unreadable(error)),
        read => read.map(|()| VerifyFinding::Intact(row.bytes)),
    })
}
