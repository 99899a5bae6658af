//! Status reports of this node's cores, and the clients that wait for them.

use std::collections::{BTreeMap, BTreeSet};

use proto::client::{CoreStatus, NodeStatus, RelayStatus};
use proto::counts::Counts;
use proto::ids::{CoreId, RequestId};

use crate::seam::context::Context;
use crate::seam::io::{ConnId, CoreNote};

/// What a core tells.
type Report = (CoreStatus, Vec<RelayStatus>, Box<Counts>);

/// The last report of each core, and who asked for new ones.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    last: BTreeMap<CoreId, Report>,
    asked: Vec<Asked>,
}

/// A client that waits for the node's status.
#[derive(Debug)]
struct Asked {
    core: CoreId,
    conn: ConnId,
    request: RequestId,
    missing: BTreeSet<CoreId>, // cores that have not reported since
}

impl Reports {
    /// A client of `core` asks for the status of the node. All cores report first.
    pub fn ask(&mut self, cx: &mut Context<'_>, cores: u16, (core, conn, request): (CoreId, ConnId, RequestId)) {
        let missing: BTreeSet<CoreId> = (0..cores).map(CoreId).collect();
        missing.iter().for_each(|&core| cx.tell(core, CoreNote::ReportAsk));
        self.asked.push(Asked { core, conn, request, missing });
    }

    /// A core has reported. Answers the clients that waited only for this report. `status` gives the rest of the node's
    /// status.
    pub fn on_report(
        &mut self,
        cx: &mut Context<'_>,
        (from, report): (CoreId, Report),
        status: impl Fn() -> NodeStatus,
    ) {
        self.last.insert(from, report);
        for asked in &mut self.asked {
            asked.missing.remove(&from);
        }
        for Asked { core, conn, request, .. } in self.asked.extract_if(.., |asked| asked.missing.is_empty()) {
            let cores = self.last.values().map(|(core, ..)| *core).collect();
            let relays = self.last.values().flat_map(|(_, relays, _)| relays.iter().cloned()).collect();
            let mut counts = Counts::default();
            self.last.values().for_each(|(.., of_core)| counts.merge(of_core));
            let status = Box::new(NodeStatus { cores, relays, counts, ..status() });
            cx.tell(core, CoreNote::StatusTold { conn, request, status });
        }
    }
}
