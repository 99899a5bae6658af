//! Drives the node's limit on uploads (`transport::intake`) on one core, and tells logic what it means for the port.

use std::rc::Rc;

use transport::limits::{INTAKE_KEEPALIVE_INTERVAL, INTAKE_STEP_INTERVAL};
use transport::{CreditMeter, sleep};

use logic::io::events::Input;
use logic::io::limits::TICK;
use logic::io::traffic::NetworkBytes;
use proto::ids::CoreId;
use proto::time::Timestamp;

use crate::core::Core;

/// `from_nodes` are the bytes that other nodes have sent to this core since the last tick.
pub(crate) fn on_tick(core: &Core, from_nodes: u64) {
    core.intake.on_received_from_nodes(from_nodes);
    step(core);
    if core.me.core != CoreId(0) {
        return;
    }
    if core.intake.is_overrun() {
        core.inputs.push(Input::PortOverrun);
    }
    // A port with a queue that carries far less than before would count as faulty.
    let received = core.intake.withheld_bytes(TICK);
    if received > 0 {
        core.inputs.push(Input::Transferred(NetworkBytes { received, from_nodes: 0, sent: 0 }));
    }
}

/// While uploads are limited, hands out their bytes in smaller steps than the ticks would. Never returns.
pub(crate) async fn pace(core: Rc<Core>) {
    loop {
        core.ticked.until_true(|| core.intake.is_limited()).await;
        sleep(INTAKE_STEP_INTERVAL).await;
        step(&core);
    }
}

/// Prepares the announcements of one connection's images for the limit.
///
/// The bytes of an image follow its `Begin` at once. If that is refused, its repetition waits behind them for several
/// turns, and the leader would give the image up for the sake of later ones.
pub(crate) struct BeginGate {
    meter: CreditMeter,
    keepalive_due: Timestamp,
}

impl BeginGate {
    pub(crate) fn new(meter: CreditMeter) -> BeginGate {
        BeginGate { meter, keepalive_due: Timestamp::ZERO }
    }

    /// Call it before logic gets a `Begin` or a bundle.
    pub(crate) async fn pass(&mut self, core: &Core) {
        if !core.intake.is_limited() {
            return;
        }
        let now = core.clock.mono();
        if now >= self.keepalive_due {
            // A sender that knows its connection to be slow repeats a refused image on a new one.
            self.keepalive_due = now + INTAKE_KEEPALIVE_INTERVAL;
            self.meter.keepalive();
        }
        // A late heartbeat is not worth that new connection.
        let has_leader = || core.membership.view().has_leader;
        core.ticked.until_true(|| has_leader() || core.clock.mono() >= now + INTAKE_KEEPALIVE_INTERVAL).await;
    }
}

fn step(core: &Core) {
    core.intake.step(|| core.peers.queueing_delay());
    if let Some(gateway) = &core.gateway_intake {
        gateway.step(|| None);
    }
}
