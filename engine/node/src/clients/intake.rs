//! Drives the node's limit on uploads (`transport::intake`) on one core, and tells logic what it means for the port.

use std::rc::Rc;

use transport::limits::INTAKE_STEP_INTERVAL;
use transport::sleep;

use logic::io::events::Input;
use logic::io::limits::TICK;
use logic::io::traffic::NetworkBytes;
use proto::ids::CoreId;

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

fn step(core: &Core) {
    core.intake.step(|| core.peers.queueing_delay());
}
