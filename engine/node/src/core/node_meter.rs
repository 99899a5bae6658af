//! Joins what the cores measure into the load of the node, as the status reports it.
//!
//! ```text
//! each core, at each tick --> its own period     core 0, each `LOAD_INTERVAL`: all periods --> a new reading
//! ```

use std::collections::VecDeque;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use disk::DataDirView;
use rustix::time::{ClockId, clock_gettime};

use logic::io::events::DriveId;
use proto::ids::CoreId;
use proto::load::{CoreLoad, DriveLoad, LoadCounters, NodeLoad};
use proto::time::micros;

use crate::limits::RECENT_LOAD_INTERVALS;

/// The load of a node, which all its cores share.
#[derive(Debug)]
pub(crate) struct NodeMeter {
    /// Zeros, with a row for each core and drive.
    blank: LoadCounters,
    /// In the order of `LoadCounters::drives`: each drive, and its reads and writes under way.
    drives: Vec<(DriveId, AtomicU32)>,
    /// By core.
    periods: Vec<Mutex<CorePeriod>>,
    /// The totals at the ends of the last intervals, the oldest first. Never empty.
    readings: Mutex<VecDeque<LoadCounters>>,
}

/// What one core has counted since the last reading.
#[derive(Debug)]
pub(crate) struct CorePeriod {
    pub(crate) counters: LoadCounters,
    /// Whether the core has had a tick in it.
    pub(crate) has_begun: bool,
}

impl NodeMeter {
    pub(crate) fn new(cores: u16, dir: &DataDirView) -> Arc<NodeMeter> {
        let drive =
            |(_, path): (DriveId, &Path)| DriveLoad { path: path.display().to_string(), ..DriveLoad::default() };
        let blank = LoadCounters {
            cores: vec![CoreLoad::default(); cores.into()],
            drives: dir.drives().map(drive).collect(),
            ..LoadCounters::default()
        };
        Arc::new(NodeMeter {
            drives: dir.drives().map(|(drive, _)| (drive, AtomicU32::new(0))).collect(),
            periods: (0..cores).map(|_| Mutex::new(CorePeriod { counters: blank.clone(), has_begun: false })).collect(),
            readings: Mutex::new(VecDeque::from([blank.clone()])),
            blank,
        })
    }

    /// The present period of a core. Only a reading competes with that core for it.
    pub(crate) fn period(&self, core: CoreId) -> MutexGuard<'_, CorePeriod> {
        lock(&self.periods[usize::from(core.0)])
    }

    /// The row of a drive in `LoadCounters::drives`.
    pub(crate) fn row_of(&self, drive: DriveId) -> usize {
        self.drives.iter().position(|(other, _)| *other == drive).expect("logic uses only the node's drives")
    }

    /// The number of reads and writes that all cores have under way on the drive in that row.
    pub(crate) fn under_way(&self, row: usize) -> &AtomicU32 {
        &self.drives[row].1
    }

    /// Whether each drive has work now.
    pub(crate) fn busy_drives(&self) -> impl Iterator<Item = bool> {
        self.drives.iter().map(|(_, under_way)| under_way.load(Ordering::Relaxed) > 0)
    }

    /// Ends the period of all cores, which has lasted `elapsed`.
    pub(crate) fn take_reading(&self, elapsed: Duration) {
        let mut all = LoadCounters { elapsed_us: micros(elapsed), ..self.blank.clone() };
        for period in &self.periods {
            let next = CorePeriod { counters: self.blank.clone(), has_begun: false };
            let ended = std::mem::replace(&mut *lock(period), next);
            all.merge(&ended.counters);
        }
        if all.arrivals > 0 || all.waited_us() > 0 {
            all.loaded_us = all.elapsed_us;
        }
        let mut readings = lock(&self.readings);
        let mut total = readings.back().expect("it is never empty").clone();
        total.append(&all);
        total.cpu_us = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).map_or(0, micros);
        readings.push_back(total);
        if readings.len() > RECENT_LOAD_INTERVALS + 1 {
            readings.pop_front();
        }
    }

    /// The load as of the last reading.
    pub(crate) fn load(&self) -> NodeLoad {
        let readings = lock(&self.readings);
        let total = readings.back().expect("it is never empty").clone();
        NodeLoad { recent: total.since(&readings[0]), total }
    }
}

/// A panic of any core ends the node, and counters are valid at any moment.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
