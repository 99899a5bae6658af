//! The loop of a core: passes inputs to logic, and carries out the effects.
//!
//! ```text
//! wait for an input -> step each, carry out the effects, take new inputs ... -> Turn -> carry out -> again
//! ```
//! A turn ends when no input is left, after `TURN_TIME_MAX`, or at `Effect::Yield`. The executor then handles I/O
//! before the next turn.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::rc::Rc;

use transport::{PathSample, SocketTraffic, sleep, yield_to_io};

use logic::io::events::{Effect, Input};
use logic::io::limits::{DISK_HANG_TIMEOUT, DOWN_AFTER, TICK};
use logic::io::traffic::{NetworkBytes, TcpSample};
use logic::shard::Shard;
use proto::discards::{DiscardReason, Discards};
use proto::ids::CoreId;
use proto::time::Timestamp;

use crate::clients::intake;
use crate::core::Core;
use crate::core::clock::Ticker;
use crate::limits::{CLOCK_INPUTS, HANG_POLL_INTERVAL, TURN_INPUTS_MAX, TURN_TIME_MAX};
use crate::run::effects::execute;
use crate::storage::drives;

/// Runs the shard until the node ends.
pub(crate) async fn run(core: &Rc<Core>, shard: &mut Shard) {
    let mut taken = VecDeque::new();
    let mut effects = Vec::new();
    let mut busy_since = core.clock.mono();
    loop {
        if taken.is_empty() && core.inputs.is_empty() {
            core.inputs.wait().await;
            busy_since = core.clock.mono();
        }
        if core.shutdown.is_due() {
            return;
        }
        if core.writes.is_hung() {
            pause(core).await;
            busy_since = core.clock.mono();
            continue;
        }
        let yields = turn(core, shard, &mut taken, &mut effects, busy_since + TURN_TIME_MAX);
        let is_late = core.clock.mono() >= busy_since + TURN_TIME_MAX;
        if (is_late || yields) && !(taken.is_empty() && core.inputs.is_empty()) {
            yield_to_io().await;
            busy_since = core.clock.mono();
        }
    }
}

/// Passes the waiting inputs to logic, and those that they cause at once, until `deadline`. Then lets logic send what
/// it gathered. Returns whether logic asked to yield.
fn turn(
    core: &Rc<Core>,
    shard: &mut Shard,
    taken: &mut VecDeque<Input>,
    effects: &mut Vec<Effect>,
    deadline: Timestamp,
) -> bool {
    core.buffers.collect_loans();
    let mut now = core.clock.now();
    let mut yields = false;
    for count in 1.. {
        if taken.is_empty() {
            core.inputs.take(TURN_INPUTS_MAX, taken);
        }
        let Some(input) = taken.pop_front() else { break };
        if count % CLOCK_INPUTS == 0 {
            now = core.clock.now();
        }
        let is_tick = matches!(input, Input::Tick);
        if is_tick {
            core.meter.on_tick(&shard.queues(), shard.counts());
        }
        let had_time = shard.agreed_time(now.mono).is_some();
        shard.step(now, input.split_bundle(|whole, lengths| core.buffers.split(whole, lengths)), effects);
        // Clients that waited for the majority's time go on at once, so TLS must not learn it a tick later.
        if core.me.core == CoreId(0) && (is_tick || !had_time) {
            heliograph::clock::set_agreed(shard.agreed_time(core.clock.mono()));
        }
        yields = matches!(effects.last(), Some(Effect::Yield));
        let is_over = yields || now.mono >= deadline;
        // Effects are carried out after the whole batch, so that one flush covers all its inputs; but never later than
        // `deadline`.
        if taken.is_empty() || is_over {
            execute(core, effects);
        }
        if is_over || core.shutdown.is_due() {
            break;
        }
    }
    shard.step(core.clock.now(), Input::Turn, effects);
    execute(core, effects);
    yields
}

/// Waits until the disk works again, or the node must end.
async fn pause(core: &Core) {
    let seconds = DISK_HANG_TIMEOUT.as_secs();
    let logs = core.me.core.0 == 0;
    if logs {
        tracing::error!(
            "the disk has finished no write for {seconds} s: this node pauses until it does, and others take its place. Check the disk \
             (`dmesg`)"
        );
    }
    while core.writes.is_hung() && !core.shutdown.is_due() {
        sleep(HANG_POLL_INTERVAL).await;
    }
    if logs && !core.shutdown.is_due() {
        tracing::warn!("the disk works again, or is no longer used: this node goes on");
    }
}

/// Sends a tick every `TICK`. It also wakes the loop, which checks whether the node must end.
pub(crate) async fn tick(core: Rc<Core>) {
    let Err(error) = send_ticks(&core).await;
    core.fail(format!("the timer does not work: {error}; check the limit of open files, then start the node again"));
    core.inputs.push(Input::Tick);
}

async fn send_ticks(core: &Core) -> io::Result<Infallible> {
    let ticks = Ticker::start(TICK)?;
    let mut reported = Discards::default();
    loop {
        ticks.next().await?;
        let mut discards = core.discarded.all();
        discards.add(DiscardReason::Unreachable, core.peers.stats().dropped);
        if std::mem::replace(&mut reported, discards) != discards {
            core.inputs.push(Input::Discarded(discards));
        }
        let traffic = SocketTraffic::take();
        core.meter.on_traffic(traffic);
        let SocketTraffic { received, from_nodes, sent, .. } = traffic;
        intake::on_tick(core, from_nodes);
        if received + sent > 0 {
            core.inputs.push(Input::Transferred(NetworkBytes { received, from_nodes, sent }));
        }
        if core.me.core == CoreId(0) && core.shutdown.is_requested() {
            core.inputs.push(Input::End);
        }
        core.inputs.push(Input::Tick);
        core.slow_chunks.expire(core.clock.mono());
        for (node, PathSample { packets, round_trip, is_acknowledged, silence }) in core.peers.check_connections() {
            let sample = TcpSample { packets, round_trip, is_acknowledged, is_silent: silence >= DOWN_AFTER };
            core.inputs.push(Input::PathMeasured(node, sample));
        }
        drives::on_tick(core);
        core.ticked.notify();
    }
}
