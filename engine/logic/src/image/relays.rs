//! The relay stage: which outboxes this core empties into other clusters.
//!
//! ```text
//! outbox --its home--> a relay (`relay`), run by the shell --> the other cluster
//! ```
//! To this shard a relay is a receiver: it opens the outbox, gets images and acknowledges them. It does no harm if two
//! relays send the same outbox, since both send the same images under the same ids. So a home that cannot reach the
//! other cluster asks the next nodes on the ring for help, and need not know whether they still help.

use std::collections::BTreeMap;

use proto::client::RelayStatus;
use proto::links::{OUTBOXES, RelayTask, outbox};
use proto::peer::PeerMessage;
use proto::time::Timestamp;

use crate::io::context::Context;
use crate::io::events::Effect;
use crate::io::limits::{RELAY_HELP_TIME, RELAY_HELPERS};
use crate::io::mutant::Mutant;

/// The relays of one core.
#[derive(Debug, Default)]
pub(crate) struct RelayStage {
    running: Vec<RelayTask>,
    /// Outboxes of other homes, and until when this core sends them.
    helping_until: BTreeMap<String, Timestamp>,
    statuses: BTreeMap<String, RelayStatus>,
}

impl RelayStage {
    /// Starts and stops relays to match the view. Called on each tick, and when the ring, a link or the leader changes.
    pub fn reconcile(&mut self, cx: &mut Context<'_>) {
        self.helping_until.retain(|_, until| cx.now.mono < *until);
        let wanted = if cx.view.has_leader { self.wanted(cx) } else { Vec::new() };
        if wanted != self.running {
            self.statuses.retain(|outbox, _| wanted.iter().any(|relay| relay.outbox == *outbox));
            self.running.clone_from(&wanted);
            cx.out.push(Effect::Relays { relays: wanted });
        }
    }

    /// Runs a relay for a while, to help an outbox's home that cannot reach the other cluster.
    pub fn on_help(&mut self, cx: &mut Context<'_>, outbox: String) {
        self.helping_until.insert(outbox, cx.now.mono + RELAY_HELP_TIME);
        self.reconcile(cx);
    }

    /// Records a relay's status. If the home's relay is stuck, asks the next nodes on the ring for help.
    pub fn on_status(&mut self, cx: &mut Context<'_>, status: RelayStatus, is_stuck: bool) {
        if is_stuck && is_home(cx, &status.outbox) {
            for address in cx.relay_candidates(&status.outbox).take(1 + RELAY_HELPERS).collect::<Vec<_>>() {
                if address != cx.me {
                    cx.send(address, PeerMessage::Relay { outbox: status.outbox.clone() });
                }
            }
        }
        if self.running.iter().any(|relay| relay.outbox == status.outbox) {
            self.statuses.insert(status.outbox.clone(), status);
        }
    }

    /// What the relays reported last. One that never had an image to send reports nothing.
    ///
    /// A helper that has neither got an image through nor failed is left out: it would hide the home's failure.
    pub fn statuses(&self) -> Vec<RelayStatus> {
        let status = |relay: &RelayTask| {
            let new = || RelayStatus { outbox: relay.outbox.clone(), up: true, ..RelayStatus::default() };
            self.statuses.get(&relay.outbox).cloned().unwrap_or_else(new)
        };
        let is_untried =
            |status: &RelayStatus| self.helping_until.contains_key(&status.outbox) && status.up && status.images == 0;
        self.running.iter().map(status).filter(|status| !is_untried(status)).collect()
    }

    fn wanted(&self, cx: &Context<'_>) -> Vec<RelayTask> {
        let outboxes = cx.view.links.iter().flat_map(|link| (0..OUTBOXES).map(move |number| (link, number)));
        let all = outboxes.map(|(link, number)| (link, outbox(&link.name, number)));
        let ours = all.filter(|(_, outbox)| is_home(cx, outbox) || self.helping_until.contains_key(outbox));
        let relay = |(link, outbox)| {
            let mut relay = RelayTask { outbox, link: proto::links::Link::clone(link), source: cx.view.cluster };
            if Mutant::SessionOfRelay.is_planted() {
                relay.link.key = relay.link.key.wrapping_add(u128::from(cx.me.node.0) << 64);
            }
            relay
        };
        ours.map(relay).collect()
    }
}

fn is_home(cx: &Context<'_>, outbox: &str) -> bool {
    let home = cx.view.ring.home(outbox);
    home.is_some_and(|member| member.core_for(outbox) == cx.me)
}

#[cfg(test)]
mod tests {
    use proto::ids::ClusterId;
    use proto::links::Link;

    use super::*;

    #[test]
    fn helper_counts_only_once_it_has_got_through_or_failed() {
        let relay = RelayTask { outbox: outbox("east", 0), link: Link::default(), source: ClusterId(1) };
        let outbox = relay.outbox.clone();
        let mut relays = RelayStage { running: vec![relay], ..RelayStage::default() };
        assert!(relays.statuses()[0].up, "a home without images works, as far as is known");
        relays.helping_until.insert(outbox.clone(), Timestamp::MAX);
        assert_eq!(relays.statuses(), []);
        for (up, images, is_listed) in [(true, 0, false), (false, 0, true), (true, 1, true)] {
            let status = RelayStatus { outbox: outbox.clone(), up, images, ..RelayStatus::default() };
            relays.statuses.insert(outbox.clone(), status.clone());
            assert_eq!(relays.statuses(), Vec::from_iter(is_listed.then_some(status)));
        }
    }
}
