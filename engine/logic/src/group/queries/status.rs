//! Status reports of this node's cores, the clients that wait for them, and the pace of the cores that lack chunks.

use std::collections::{BTreeMap, BTreeSet};

use proto::client::{CoreStatus, DriveStatus, NodeStatus, RelayStatus};
use proto::codec::decode_record;
use proto::condition::Condition;
use proto::counts::Counts;
use proto::ids::{CoreId, LogIndex, NodeId, RequestId};
use proto::limits::BLOCK_BYTES;
use proto::record::RecordBody;

use crate::seam::context::Context;
use crate::seam::io::{ConnId, CoreNote, Pace, StoreStatus};

/// The cluster counts as idle when it has accepted no image for this long.
const IDLE_US: u64 = 3_000_000;

/// What a core tells.
type Report = (CoreStatus, Vec<RelayStatus>, Box<Counts>, StoreStatus);

/// The last report of each core, and who asked for new ones.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    last: BTreeMap<CoreId, Report>,
    asked: Vec<Asked>,
    pace: Pace, // as last told to the cores
    // Images for this node in the entries that the start could not apply. No core has looked for their bytes, so they count as repairs.
    unchecked: Vec<LogIndex>,
}

/// A client that waits for the node's status.
#[derive(Debug)]
struct Asked {
    core: CoreId,
    conn: ConnId,
    request: RequestId,
    missing: BTreeSet<CoreId>, // cores that have not reported since
    unchecked: u64,
}

impl Reports {
    /// `ahead` are the entries of `node` that are not applied at its start.
    pub fn new(node: NodeId, ahead: &[(LogIndex, Vec<u8>)]) -> Reports {
        let names_node = |body| matches!(body, RecordBody::Ready(ready) if ready.holders.iter().any(|holder| holder.address.node == node));
        let named = ahead.iter().filter(|(_, data)| decode_record(data).is_ok_and(|record| names_node(record.body)));
        Reports { unchecked: named.map(|(index, _)| *index).collect(), ..Reports::default() }
    }

    /// Forgets the entries that were applied, or that a leader has removed.
    pub fn on_applied(&mut self, applied: LogIndex, last: LogIndex) {
        self.unchecked.retain(|&index| applied < index && index <= last);
    }

    /// A client of `core` asks for the status of the node. All cores report first. Claims that they have not heard count as a repair.
    pub fn ask(
        &mut self,
        cx: &mut Context<'_>,
        cores: u16,
        (core, conn, request): (CoreId, ConnId, RequestId),
        lack_claims: bool,
    ) {
        let missing: BTreeSet<CoreId> = (0..cores).map(CoreId).collect();
        missing.iter().for_each(|&core| cx.tell(core, CoreNote::ReportAsk));
        self.asked.push(Asked {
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
        (from, report): (CoreId, Report),
        status: impl Fn() -> (NodeStatus, Condition),
    ) {
        self.last.insert(from, report);
        for asked in &mut self.asked {
            asked.missing.remove(&from);
        }
        for Asked { core, conn, request, unchecked, .. } in self.asked.extract_if(.., |asked| asked.missing.is_empty())
        {
            let mut cores: Vec<CoreStatus> = self.last.values().map(|(core, ..)| *core).collect();
            cores[0].repairs += unchecked;
            let relays = self.last.values().flat_map(|(_, relays, ..)| relays.iter().cloned()).collect();
            let mut counts = Counts::default();
            self.last.values().for_each(|(.., of_core, _)| counts.merge(of_core));
            let stores = self.last.values().map(|(.., store)| store);
            let scrub_seconds = stores.clone().map(|store| store.scrub_seconds).max().unwrap_or(0);
            let drives = stores.clone().map(|store| store.drives.clone()).reduce(add_drives).unwrap_or_default();
            let (status, mut condition) = status();
            stores.for_each(|store| add_faults(&mut condition, store));
            let status = Box::new(NodeStatus { cores, relays, counts, drives, scrub_seconds, ..status });
            cx.tell(core, CoreNote::StatusTold { conn, request, status, condition: Box::new(condition) });
        }
    }

    /// The bytes that images take on this node and its room for more, once all cores have reported.
    pub fn room(&self, cores: u16) -> Option<(u64, u64)> {
        let all = self.last.values().map(|(core, ..)| core);
        let used = all.clone().map(|core| core.image_bytes.max(core.images * BLOCK_BYTES as u64)).sum();
        all.map(|core| core.room_bytes).max().filter(|_| self.last.len() == usize::from(cores)).map(|room| (used, room))
    }

    /// Tells the cores when the pace of fetching changes. Any image counts, since the node that serves the chunks may have to store it.
    pub fn tell_pace(&mut self, cx: &mut Context<'_>, accepted_us: Option<u64>) {
        let cores = self.last.values().filter(|(core, ..)| core.repairs > 0).count() as u16;
        let is_idle = cores > 0 && accepted_us.is_none_or(|accepted_us| cx.now.mono_us >= accepted_us + IDLE_US);
        let pace = Pace { is_idle, cores };
        if std::mem::replace(&mut self.pace, pace) != pace {
            self.last.keys().for_each(|&core| cx.tell(core, CoreNote::Pace(pace)));
        }
    }
}

/// Adds the faults that one core knows of.
fn add_faults(condition: &mut Condition, store: &StoreStatus) {
    condition.unreadable += store.unreadable;
    condition.stranded += store.stranded;
    for drive in &store.failed_drives {
        match condition.failed_drives.iter_mut().find(|known| known.id == drive.id) {
            Some(known) => known.is_retired |= drive.is_retired,
            None => condition.failed_drives.push(drive.clone()),
        }
    }
}

/// The drives of two cores together. Each counts the free space of the filesystem as its own room.
fn add_drives(mut sum: Vec<DriveStatus>, other: Vec<DriveStatus>) -> Vec<DriveStatus> {
    for (drive, other) in sum.iter_mut().zip(other) {
        drive.image_bytes += other.image_bytes;
        drive.room_bytes = drive.room_bytes.max(other.room_bytes);
    }
    sum
}
