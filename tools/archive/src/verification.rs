//! Reads every byte of an archive, and compares objects and rows in both directions. It changes nothing.

use std::collections::{BTreeSet, VecDeque};
use std::thread;
use std::time::Duration;

use proto::finding::Query;

use crate::archive::Archive;
use crate::erasure_list::Erased;
use crate::error::{Damage, Error};
use crate::index::{self, IndexFile};
use crate::names::{Day, IMAGES, ObjectName};
use crate::parallel::in_parallel;
use crate::row::{Row, overlaps};
use crate::search::Search;

const ROWS_AT_ONCE: usize = 256;
/// Rows come before their objects. So the newest missing objects are asked for again in the end, after a pause.
const DOUBTFUL_MAX: usize = 4096;
const DOUBT_PAUSE: Duration = Duration::from_secs(2);

/// What a verification has seen.
#[derive(Debug)]
pub enum Finding {
    /// An image of so many bytes.
    Intact(u64),
    /// An image that is missing, damaged or in cold storage.
    Unreadable(Error),
    /// An object without a row: neither a search nor an erasure finds it.
    Unindexed(ObjectName),
    /// An object that is listed as erased.
    Undeleted(ObjectName),
}

/// Of the query, only the times of acceptance count. Returns the index files and erasure lists that cannot be read.
pub fn verify(archive: &Archive, query: &Query, report: &mut dyn FnMut(Finding)) -> Result<Damage, Error> {
    let mut run = Verification { archive, query, report, doubtful: VecDeque::new(), damage: Damage::new() };
    let days = BTreeSet::from_iter(archive.days()?.into_iter().chain(archive.store().days(IMAGES)?));
    for day in days.into_iter().filter(|day| overlaps(query, day.seconds())) {
        run.check_day(day).or_else(|error| error.note_in(&mut run.damage))?;
    }
    if !run.doubtful.is_empty() {
        thread::sleep(DOUBT_PAUSE);
        read_all(archive, run.doubtful.make_contiguous())?.into_iter().for_each(run.report);
    }
    Ok(run.damage)
}

struct Verification<'a> {
    archive: &'a Archive,
    query: &'a Query,
    report: &'a mut dyn FnMut(Finding),
    doubtful: VecDeque<Row>,
    damage: Damage,
}

impl Verification<'_> {
    fn check_day(&mut self, day: Day) -> Result<(), Error> {
        let store = self.archive.store();
        for entry in index::list(store, day)? {
            match IndexFile::open(store, &entry).and_then(|file| file.check_filter(store)) {
                Ok(()) | Err(Error::Missing(_)) => {}
                Err(error) => error.note_in(&mut self.damage)?,
            }
        }
        (0..24).try_for_each(|hour| self.check_hour(day, hour))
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
        // Listed before the rows are read, so each has its row by then.
        let listed = store.list(&format!("{IMAGES}/{day}/{hour:02}"))?;
        let mut objects = BTreeSet::from_iter(listed.into_iter().filter_map(|entry| ObjectName::parse(&entry.name)));
        objects.retain(|name| overlaps(&query, name.accepted_s()..=name.accepted_s()));
        let mut search = Search::new(store, &query, vec![day]);
        while let rows = search.next_rows(ROWS_AT_ONCE)?
            && !rows.is_empty()
        {
            for (finding, row) in read_all(self.archive, &rows)?.into_iter().zip(rows) {
                objects.remove(&row.object);
                self.note(finding, row);
            }
        }
        self.damage.extend(search.damage().clone());
        let erased = if objects.is_empty() { Erased::default() } else { Erased::read(store, day)? };
        for name in objects {
            (self.report)(if erased.contains(&name) { Finding::Undeleted(name) } else { Finding::Unindexed(name) });
        }
        Ok(())
    }

    fn note(&mut self, finding: Finding, row: Row) {
        if !matches!(finding, Finding::Unreadable(Error::Missing(_))) {
            return (self.report)(finding);
        }
        self.doubtful.push_back(row);
        if self.doubtful.len() > DOUBTFUL_MAX
            && let Some(oldest) = self.doubtful.pop_front()
        {
            (self.report)(Finding::Unreadable(Error::Missing(oldest.object.to_string())));
        }
    }
}

fn read_all(archive: &Archive, rows: &[Row]) -> Result<Vec<Finding>, Error> {
    in_parallel(rows, |row| match archive.read(row, |_| Ok::<(), Error>(())) {
        Err(error) if error.concerns_one_object() => Ok(Finding::Unreadable(error)),
        read => read.map(|()| Finding::Intact(row.bytes)),
    })
}
