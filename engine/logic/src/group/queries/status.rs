//! Collects the reports of this node's cores, and answers status queries from them. It also tells the cores each
//! other's free space, and the rate at which to repair.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use proto::client::{CoreStatus, DriveStatus, NodeStatus};
use proto::codec::decode_record;
use proto::condition::{FailedDrive, NodeCondition, RepairProgress};
use proto::counters::NodeCounters;
use proto::ids::{CoreId, LogIndex, NodeId, RequestId};
use proto::limits::BLOCK_BYTES;
use proto::record::RecordBody;
use proto::time::{Timestamp, millis};

use crate::group::state::State;
use crate::io::context::Context;
use crate::io::events::{ConnId, CoreNote, CoreReport, CoreSpace, RepairPace};
use crate::io::free_space;
use crate::io::limits::REPORT_INTERVAL;
use crate::io::small_map::SmallMap;
use crate::io::stalls::StallDetector;
use crate::io::usage::DiskUsage;

/// The cluster counts as idle when it has accepted no image for this long.
const IDLE_AFTER: Duration = Duration::from_secs(3);
/// The repair rate is averaged over this many samples.
const RATE_SAMPLES: usize = 60;

/// The last report of each core, and the status queries that wait for new ones.
#[derive(Debug, Default)]
pub(crate) struct CoreReports {
    cores: u16,
    last: SmallMap<CoreId, CoreReport>,
    queries: Vec<StatusQuery>,
    pace: RepairPace,             // as last told to the cores
    core_space: Arc<[CoreSpace]>, // as last told to the cores
    outboxes: StallDetector<String>,
    next_sample_at: Timestamp,
    repair_samples: VecDeque<(Timestamp, u64)>, // the time, and the bytes repaired so far
    // The unapplied log entries, as of the start, that name this node as a holder. No core has checked their bytes yet,
    // so they count as repairs.
    unchecked: Vec<LogIndex>,
}

/// A client that waits for the node's status.
#[derive(Debug)]
struct StatusQuery {
    core: CoreId,
    conn: ConnId,
    request: RequestId,
    missing: BTreeSet<CoreId>, // cores that have not reported since
    unchecked: u64,
}

impl CoreReports {
    /// `ahead` are the entries of `node` that are not applied at its start.
    pub fn new(node: NodeId, cores: u16, ahead: &[(LogIndex, Vec<u8>)]) -> CoreReports {
        let names_node = |body| matches!(body, RecordBody::Ready(ready) if ready.holders.iter().any(|holder| holder.address.node == node));
        let named = ahead.iter().filter(|(_, data)| decode_record(data).is_ok_and(|record| names_node(record.body)));
        CoreReports { cores, unchecked: named.map(|(index, _)| *index).collect(), ..CoreReports::default() }
    }

    /// Forgets the entries that were applied, or that a leader has removed.
    pub fn on_applied(&mut self, applied: LogIndex, last: LogIndex) {
        self.unchecked.retain(|&index| applied < index && index <= last);
    }

    /// Asks all cores for a new report, to answer a status query that came in at `core`. With `lack_claims`, the cores
    /// have not been told all their claims yet, which counts as one repair.
    pub fn on_status_query(
        &mut self,
        cx: &mut Context<'_>,
        core: CoreId,
        conn: ConnId,
        request: RequestId,
        lack_claims: bool,
    ) {
        let missing: BTreeSet<CoreId> = (0..self.cores).map(CoreId).collect();
        for &core in &missing {
            cx.notify(core, CoreNote::ReportRequest);
        }
        self.queries.push(StatusQuery {
            core,
            conn,
            request,
            missing,
            unchecked: self.unchecked.len() as u64 + u64::from(lack_claims),
        });
    }

    /// A core has reported. Answers the clients that waited only for this report. `status` gives the rest of the node's
    /// status.
    pub fn on_report(
        &mut self,
        cx: &mut Context<'_>,
        report: CoreReport,
        state: Option<&State>,
        failed_reads: &[FailedDrive],
        status: impl Fn() -> (NodeStatus, NodeCondition),
    ) {
        let from = report.status.core;
        self.last.insert(from, report);
        for asked in &mut self.queries {
            asked.missing.remove(&from);
        }
        let answered: Vec<StatusQuery> = self.queries.extract_if(.., |asked| asked.missing.is_empty()).collect();
        for StatusQuery { core, conn, request, unchecked, .. } in answered {
            // Broadcast first, so that the free space that the client sees is really usable.
            self.broadcast_core_space(cx);
            let (status, mut condition) = status();
            let mut status = Box::new(self.with_cores(status));
            status.cores[0].repairs += unchecked;
            for report in self.last.values() {
                add_faults(&mut condition, report);
            }
            add_failed_reads(&mut condition, failed_reads);
            condition.reads_all = Some(unchecked == 0 && state.is_some_and(|state| self.reads_all(state, cx.me.node)));
            condition.repair = state.map(|state| self.repair(state));
            condition.wall_ms = cx.now.wall.as_millis();
            condition.clock_ahead_ms = cx.machine_now.wall.millis_ahead_of(cx.now.wall);
            condition.stalled_relays = self.outboxes.count();
            let mut recent = NodeCounters::default();
            for &(refusal, times) in self.last.values().flat_map(|report| &report.recent_refusals) {
                recent.count_refusals(refusal, times);
            }
            condition.recent_refusals = recent.refused;
            cx.notify(core, CoreNote::StatusReply { conn, request, status, condition: Box::new(condition) });
        }
    }

    /// Whether a core has retired a drive since its last report.
    pub fn has_newly_retired_drive(&self, report: &CoreReport) -> bool {
        let retired = |report: &CoreReport| report.store.failed_drives.iter().filter(|drive| drive.is_retired).count();
        self.last.get(&report.status.core).is_some_and(|last| retired(report) > retired(last))
    }

    /// Once in each `REPORT_INTERVAL`, broadcasts free space, samples the repair rate, and looks for stalled outboxes.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &State) {
        if cx.now.mono < self.next_sample_at {
            return;
        }
        self.next_sample_at = cx.now.mono + REPORT_INTERVAL;
        self.broadcast_core_space(cx);
        let bytes = self.last.values().map(|report| report.store.repaired_bytes).sum();
        let is_repairing = self.pace.cores > 0 || self.repair_samples.back().is_some_and(|(_, before)| bytes > *before);
        self.repair_samples
            .drain(..self.repair_samples.len().saturating_sub(if is_repairing { RATE_SAMPLES } else { 0 }));
        self.repair_samples.push_back((cx.now.mono, bytes));
        self.outboxes.begin_check();
        for name in self.last.values().flat_map(|report| &report.idle_outboxes) {
            if let Some((inbox, acked)) = state.inboxes().inbox_of(name)
                && state.inboxes().last_of(inbox) > Some(acked)
            {
                self.outboxes.observe(name.clone(), acked.0);
            }
        }
        self.outboxes
            .clear_if(|name, progress| state.inboxes().inbox_of(name).is_none_or(|(_, acked)| acked.0 > progress));
    }

    /// The bytes that images take on this node and its space for more, once all cores know them.
    pub fn disk_usage(&self) -> Option<DiskUsage> {
        let all = self.last.values().map(|report| &report.status);
        let used_bytes = all.map(|core| core.image_bytes.max(core.images * BLOCK_BYTES as u64)).sum();
        let is_known = self.all_cores_reported() && self.last.values().all(|report| report.store.is_settled);
        if is_known { Some(DiskUsage { used_bytes, free_bytes: self.free_bytes() }) } else { None }
    }

    /// See `NodeCondition::reads_all`. The cores must have reported since they were told their claims.
    pub fn reads_all(&self, state: &State, node: NodeId) -> bool {
        let sum = |count: fn(&CoreReport) -> u64| self.last.values().map(count).sum::<u64>();
        // After a start, a core may not know that a new copy counts already.
        let coming = sum(|report| report.store.new_copies)
            .min(state.images().incoming_per_node().get(&node).copied().unwrap_or(0));
        // The images of a retired drive count as repairs. Of one whose reads fail, only those that were tried do.
        let has_faults = |CoreReport { store, .. }: &CoreReport| {
            store.unreadable > 0 || store.expects_faults || store.failed_drives.iter().any(|drive| !drive.is_retired)
        };
        sum(|report| report.status.repairs) <= coming && !self.last.values().any(has_faults)
    }

    fn repair(&self, state: &State) -> RepairProgress {
        let own = self.last.values().map(|report| report.status.repairs.saturating_sub(report.store.new_copies));
        let mut repair = RepairProgress::default();
        repair.missing_bytes = state.missing_bytes();
        repair.own_bytes = own.sum::<u64>() * (state.images().bytes() / state.images().len().max(1));
        repair.bytes_per_second_min = state.cluster().config().repair_rate_min;
        if let Some(&(from, before)) = self.repair_samples.front()
            && let Some(&(to, after)) = self.repair_samples.back()
        {
            repair.bytes_per_second = (after - before) * 1000 / millis(to - from).max(1);
        }
        repair
    }

    fn all_cores_reported(&self) -> bool {
        self.last.len() == usize::from(self.cores)
    }

    fn free_bytes(&self) -> u64 {
        free_space::node_available_bytes(
            self.last.values().map(|report| (report.status.free_bytes, core_space_of(report).free_bytes)),
        )
    }

    /// Adds what the cores have reported.
    fn with_cores(&self, status: NodeStatus) -> NodeStatus {
        let all = self.last.values();
        // All chunks of an image are on one core, and each needs its blocks in a row.
        let largest = all.clone().map(|report| report.store.largest_image_bytes).max().unwrap_or(0);
        let free_bytes_max = if Some(largest) < status.settings.image_bytes_max { largest } else { u64::MAX };
        let free_bytes = self.free_bytes().min(free_bytes_max);
        let mut counts = NodeCounters::default();
        for report in all.clone() {
            counts.merge(&report.counts);
        }
        let stores = all.clone().map(|report| &report.store);
        let drive = |(at, first): (usize, &DriveStatus)| DriveStatus {
            path: first.path.clone(),
            image_bytes: stores.clone().map(|store| store.drives[at].image_bytes).sum(),
            free_bytes: free_space::node_available_bytes(
                stores.clone().map(|store| (store.drives[at].free_bytes, store.free_bytes[at])),
            )
            .min(free_bytes_max),
        };
        NodeStatus {
            cores: all.clone().map(|report| CoreStatus { free_bytes, ..report.status }).collect(),
            relays: all.flat_map(|report| report.relays.iter().cloned()).collect(),
            counts,
            drives: stores.clone().take(1).flat_map(|store| store.drives.iter().enumerate()).map(drive).collect(),
            scrub_seconds: stores.clone().map(|store| store.scrub_seconds).max().unwrap_or(0),
            ..status
        }
    }

    fn broadcast_core_space(&mut self, cx: &mut Context<'_>) {
        if self.cores > 1
            && self.all_cores_reported()
            && !self.last.values().map(core_space_of).eq(self.core_space.iter().copied())
        {
            self.core_space = self.last.values().map(core_space_of).collect();
            for &core in self.last.keys() {
                cx.notify(core, CoreNote::CoreSpaces(Arc::clone(&self.core_space)));
            }
        }
    }

    /// Tells the cores when the repair rate limit changes. An image accepted anywhere ends the idle time, since the
    /// node that supplies a repair may have to store it.
    pub fn broadcast_pace(&mut self, cx: &mut Context<'_>, state: &State, accepted_at: Option<Timestamp>) {
        let cores = self.last.values().filter(|report| report.status.repairs > 0).count() as u16;
        let is_idle = cores > 0 && accepted_at.is_none_or(|at| cx.now.mono >= at + IDLE_AFTER);
        let bytes_per_second_min = if cores > 0 { state.cluster().config().repair_rate_min } else { 0 };
        let pace = RepairPace { is_idle, cores, bytes_per_second_min };
        if std::mem::replace(&mut self.pace, pace) != pace {
            for &core in self.last.keys() {
                cx.notify(core, CoreNote::RepairPace(pace));
            }
        }
    }
}

fn core_space_of(CoreReport { status, store, .. }: &CoreReport) -> CoreSpace {
    // Uploads may have been promised some of the space in its files.
    let free_bytes = store.free_bytes.iter().sum::<u64>().min(status.free_bytes);
    CoreSpace { image_bytes: status.image_bytes, free_bytes }
}

/// Adds the faults that one core knows of.
fn add_faults(condition: &mut NodeCondition, report: &CoreReport) {
    let store = &report.store;
    condition.stalled_uploads += report.stalled_uploads;
    condition.stalled_by.extend(&report.stalled_by);
    condition.stalled_by.sort_unstable();
    condition.stalled_by.dedup();
    condition.stalled_deliveries += report.stalled_deliveries;
    condition.discarded.merge(&report.discards);
    if report.status.core == CoreId(0) {
        condition.frames = report.frames;
    }
    condition.unreadable += store.unreadable;
    condition.stranded += store.stranded;
    for drive in &store.failed_drives {
        match condition.failed_drives.iter_mut().find(|known| known.id == drive.id) {
            Some(known) => {
                known.is_retired |= drive.is_retired;
                known.is_incomplete |= drive.is_incomplete;
            }
            None => condition.failed_drives.push(drive.clone()),
        }
    }
}

/// Names a file for each drive that fails its reads. A read that hangs or lacks permission is a fault even after its
/// images were repaired.
fn add_failed_reads(condition: &mut NodeCondition, failed_reads: &[FailedDrive]) {
    for read in failed_reads {
        let is_permanent = read.is_late || read.is_forbidden;
        match condition.failed_drives.iter_mut().find(|known| known.id == read.id) {
            Some(known) if is_permanent || !(known.is_retired || known.is_incomplete) => {
                known.file.clone_from(&read.file);
                known.is_late = read.is_late;
                known.is_forbidden = read.is_forbidden;
            }
            None if is_permanent => condition.failed_drives.push(read.clone()),
            Some(_) | None => {}
        }
    }
}
