//! Whose copies the leader may rely on, before it lets those of another node go.
//!
//! The log says who should have an image; only that node can say whether it reads it. So the leader asks each node that
//! a decision depends on, for as long as it does.

use proto::copies::LastCopies;
use proto::ids::{LogIndex, NodeId};
use proto::peer::PeerMessage;

use crate::group::consensus::group_address;
use crate::group::state::State;
use crate::io::context::Context;
use crate::io::events::Now;
use crate::io::limits::{COPIES_TIMEOUT, COPIES_TTL, REQUEST_RETRY};
use crate::io::mutant::Mutant;
use crate::io::small_map::SmallMap;

/// Nodes that a refusal names.
const NODES_SHOWN: usize = 5;

/// Asks nodes whether they can read their copies, before the leader frees any others. It has at most one entry for each member.
#[derive(Debug, Default)]
pub(crate) struct CopyChecks {
    asked: SmallMap<NodeId, NodeCheck>,
}

#[derive(Debug, Default)]
struct NodeCheck {
    needed_us: u64, // when a decision last depended on it
    next_us: u64,   // when it is asked again
    since_us: u64,  // answers to earlier queries do not count
    reply: Option<CopiesReply>,
}

#[derive(Clone, Copy, Debug)]
struct CopiesReply {
    reads_all: bool,
    applied: LogIndex,
    until_us: u64,
}

impl CopyChecks {
    /// The last copies on a node. `None` while that depends on an answer which has not come.
    pub fn last_copies(&mut self, state: &State, node: NodeId, now: Now) -> Option<LastCopies> {
        let last =
            LastCopies::count(node, &state.holder_sets(), |other| self.reads_all(state, other, now) == Some(true));
        last.unconfirmed_holders.iter().all(|&other| self.reads_all(state, other, now).is_some()).then_some(last)
    }

    /// Whether a node can read all its copies. `None` until it has said so.
    pub fn reads_all(&mut self, state: &State, node: NodeId, now: Now) -> Option<bool> {
        if state.ring().member(node).is_none_or(|member| !member.up) {
            return Some(Mutant::RelyOnDownHolder.is_planted());
        }
        let asked =
            self.asked.entry(node).or_insert(NodeCheck { since_us: now.mono.as_micros(), ..NodeCheck::default() });
        asked.needed_us = now.mono.as_micros();
        let reply = asked.reply?;
        // If the ring has changed, the node may have been down since.
        (now.mono.as_micros() < reply.until_us && reply.applied.0 >= state.ring().epoch().0).then_some(reply.reads_all)
    }

    /// Time passes.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &State) {
        let now_us = cx.now.mono.as_micros();
        self.asked.retain(|_, asked| now_us < asked.needed_us + proto::time::micros(COPIES_TTL));
        for (&node, asked) in self.asked.iter_mut().filter(|(_, asked)| now_us >= asked.next_us) {
            asked.next_us = now_us + proto::time::micros(REQUEST_RETRY);
            cx.send(group_address(node), PeerMessage::CopiesQuery { applied: state.applied(), asked_us: now_us });
        }
    }

    /// See `PeerMessage::CopiesTold`.
    pub fn on_reply(&mut self, node: NodeId, applied: LogIndex, asked_us: u64, reads_all: bool, now: Now) {
        let Some(asked) = self.asked.get_mut(&node) else { return };
        let oldest_us = asked.since_us.max(now.mono.as_micros().saturating_sub(proto::time::micros(COPIES_TIMEOUT)));
        if (oldest_us..=now.mono.as_micros()).contains(&asked_us) {
            asked.since_us = asked_us + 1;
            asked.reply = Some(CopiesReply {
                reads_all,
                applied,
                until_us: now.mono.as_micros() + proto::time::micros(COPIES_TTL),
            });
        }
    }
}

/// A sentence that names the nodes whose copies do not count, if there are any.
pub(super) fn text_of_doubted(last: &LastCopies) -> String {
    if last.unconfirmed_holders.is_empty() {
        return String::new();
    }
    let nodes: Vec<String> = last.unconfirmed_holders.iter().take(NODES_SHOWN).map(NodeId::to_string).collect();
    format!(
        " The copies on {} cannot be relied on now: see `helio status`, mend that, and try again.",
        nodes.join(", ")
    )
}
