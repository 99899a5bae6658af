//! The thread of an archiver that merges index files and completes erasures. The process may end at any of its steps.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use archive::{Archive, Damage, Day, Error};

use super::progress::ArchiverProgress;
use crate::terminal::exit::Failure;

/// A day that is still written to is merged when it has this many small files.
const FILES_MIN: usize = 100;
/// A day's files are counted after this many batches, since other archivers add theirs.
const BATCHES_PER_CHECK: u32 = 25;
/// A past day is merged fully once nothing was added for this long.
const IDLE_BEFORE_MERGE: Duration = Duration::from_secs(60);
const SWEEP_EVERY: Duration = Duration::from_secs(86_400);
/// A sweep merges the newest days, which an archiver may have left unmerged when it ended.
const SWEPT_DAYS: usize = 31;
const RETRY_PAUSE: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub struct IndexMaintenance {
    schedule: Arc<Mutex<MaintenanceSchedule>>,
    thread: JoinHandle<Result<(), Error>>,
}

#[derive(Default)]
struct MaintenanceSchedule {
    days: BTreeMap<Day, DayActivity>,
    swept_at: Option<Instant>,
    is_ending: bool,
}

struct DayActivity {
    /// The batches that were written since the last check.
    batches: u32,
    at: Instant,
}

enum MaintenanceTask {
    Merge(Day, usize),
    ApplyErasures(Day),
}

impl IndexMaintenance {
    pub fn start(archive: Arc<Archive>, progress: Arc<ArchiverProgress>) -> IndexMaintenance {
        let schedule = Arc::<Mutex<MaintenanceSchedule>>::default();
        let shared = schedule.clone();
        let thread = thread::spawn(move || {
            loop {
                let is_last = lock(&shared).is_ending;
                let outcome = round(&archive, &shared, &progress);
                progress.on_maintenance(outcome.as_ref().err().filter(|_| !is_last));
                if is_last {
                    return outcome;
                }
                if outcome.is_err() {
                    lock(&shared).swept_at = None;
                }
                thread::park_timeout(if outcome.is_ok() { POLL_INTERVAL } else { RETRY_PAUSE });
            }
        });
        IndexMaintenance { schedule, thread }
    }

    /// Notes the days to which a batch's images belong.
    pub fn on_written(&self, days: &[Day]) {
        let mut schedule = lock(&self.schedule);
        for same in days.chunk_by(Day::eq) {
            let batches = schedule.days.get(&same[0]).map_or(0, |written| written.batches) + 1;
            schedule.days.insert(same[0], DayActivity { batches, at: Instant::now() });
        }
    }

    /// Notes the end of an outage. A batch that failed may have left objects that were erased meanwhile.
    pub fn on_outage_over(&self) {
        lock(&self.schedule).swept_at = None;
        self.thread.thread().unpark();
    }

    /// Waits for what is still to do, unless `stop` is set.
    pub fn finish(self, stop: &AtomicBool) -> Result<(), Failure> {
        while !self.thread.is_finished() {
            if stop.load(Ordering::Acquire) {
                return Ok(());
            }
            lock(&self.schedule).is_ending = true;
            self.thread.thread().unpark();
            thread::sleep(POLL_INTERVAL / 50);
        }
        let outcome = self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        outcome.map_err(Failure::from).map_err(|failure| {
            Failure::new(failure.cause, format!("the images are archived, but the index is not tidied: {failure}"))
        })
    }
}

impl MaintenanceSchedule {
    fn take_merges(&mut self) -> Vec<MaintenanceTask> {
        let mut tasks = Vec::new();
        self.days.retain(|&day, written| {
            let is_over = day < Day::today() && (self.is_ending || written.at.elapsed() >= IDLE_BEFORE_MERGE);
            if is_over || self.is_ending || written.batches >= BATCHES_PER_CHECK {
                written.batches = 0;
                tasks.push(MaintenanceTask::Merge(day, if is_over { 2 } else { FILES_MIN }));
            }
            !is_over
        });
        tasks
    }

    fn take_sweep(&mut self) -> bool {
        let is_due = self.swept_at.is_none_or(|at| at.elapsed() >= SWEEP_EVERY);
        if is_due {
            self.swept_at = Some(Instant::now());
        }
        is_due
    }
}

fn round(archive: &Archive, schedule: &Mutex<MaintenanceSchedule>, progress: &ArchiverProgress) -> Result<(), Error> {
    let mut tasks = lock(schedule).take_merges();
    let is_sweep = lock(schedule).take_sweep();
    if is_sweep {
        archive.store().remove_partials()?;
        tasks.extend(archive.recently_erased_days()?.into_iter().map(MaintenanceTask::ApplyErasures));
        let newest = archive.days()?.into_iter().rev().take(SWEPT_DAYS);
        tasks.extend(newest.map(|day| MaintenanceTask::Merge(day, if day < Day::today() { 2 } else { FILES_MIN })));
    }
    let mut damage = Damage::new();
    for task in tasks {
        let outcome = match task {
            MaintenanceTask::Merge(day, files_min) => archive.merge(day, files_min),
            MaintenanceTask::ApplyErasures(day) => archive.apply_erasures(day),
        };
        match outcome {
            Ok(more) => damage.extend(more),
            Err(error) => error.note_in(&mut damage)?,
        }
    }
    progress.on_damage(damage, is_sweep);
    Ok(())
}

fn lock(schedule: &Mutex<MaintenanceSchedule>) -> MutexGuard<'_, MaintenanceSchedule> {
    schedule.lock().unwrap_or_else(PoisonError::into_inner)
}
