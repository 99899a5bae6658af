//! Repairs a node's log and vote files without starting it, or shows what a start would change. It runs the group's own
//! turns, without time and without other nodes.

use std::sync::Arc;

use proto::counters::NodeCounters;
use proto::discards::Discards;
use proto::ids::{CoreAddress, CoreId, NodeId};

use crate::group::Group;
use crate::group::consensus::RecoveryPlan;
use crate::group::forecast::{StartForecast, offline_config};
use crate::io::context::{Context, Tickets};
use crate::io::events::{Effect, Input, Now, Ticket, View};
use crate::io::lanes::Lanes;
use crate::io::requests::LeaderRequests;
use crate::io::start::{GroupOnDisk, ShardStartError};

/// Most turns until the files are repaired: for the vote, for the log, and one that finds nothing more.
const TURNS_MAX: u32 = 8;

/// A start that only repairs the files.
pub struct OfflineRepair {
    group: Group,
    me: CoreAddress,
    /// Whether the vote must be rewritten: its copies differ, or do not record yet that the log lost entries.
    is_vote_due: bool,
    turns: u32,
}

impl OfflineRepair {
    /// Judges the files as a start of `node` with `cores` cores does. Changes nothing. On an error, the node refuses to
    /// start.
    pub fn new(node: NodeId, cores: u16, start: &GroupOnDisk<'_>) -> Result<OfflineRepair, ShardStartError> {
        let me = CoreAddress { node, core: CoreId(0) };
        let group = Group::new(offline_config(node, cores), start, None, Now::default(), Ticket(1), &mut Vec::new())?;
        let plan = StartForecast::from_group(&group).plan;
        let is_member = plan != RecoveryPlan::Bootstrap;
        let loses = matches!(plan, RecoveryPlan::RepairFromPeers(_, Some(_)));
        let is_vote_due = is_member && (loses || start.vote.as_ref().is_some_and(|[one, other]| one != other));
        Ok(OfflineRepair { group, me, is_vote_due, turns: 0 })
    }

    /// The next change: `Effect::VoteWrite` or `Effect::LogFlush`. Make it durable and call `on_durable` before asking
    /// for the next.
    pub fn take_next(&mut self) -> Option<Effect> {
        while self.group.consensus().is_some_and(|manager| manager.log().needs_fixup()) || self.is_vote_due {
            assert!(self.turns < TURNS_MAX, "a start mends its files in {TURNS_MAX} turns");
            self.turns += 1;
            let mut effects = Vec::new();
            self.with_group(&mut effects, |group, cx| group.turn(cx));
            let is_change = |effect: &Effect| matches!(effect, Effect::VoteWrite { .. } | Effect::LogFlush { .. });
            let next = effects.into_iter().find(is_change);
            self.is_vote_due &= !matches!(next, Some(Effect::VoteWrite { .. }));
            if next.is_some() {
                return next;
            }
        }
        None
    }

    /// The last change is durable. `input` is its completion.
    pub fn on_durable(&mut self, input: Input) {
        self.with_group(&mut Vec::new(), |group, cx| group.on_completion(cx, input));
    }

    fn with_group(&mut self, out: &mut Vec<Effect>, act: impl FnOnce(&mut Group, &mut Context<'_>)) {
        let view = Arc::<View>::default();
        let mut requests = LeaderRequests::new(1);
        let mut tickets = Tickets::default();
        let mut cx = Context {
            now: Now::default(),
            machine_now: Now::default(),
            me: self.me,
            view: &view,
            lanes: &mut Lanes::default(),
            requests: &mut requests,
            tickets: &mut tickets,
            counts: &mut NodeCounters::default(),
            discards: &mut Discards::default(),
            out,
            disconnected: Vec::new(),
        };
        act(&mut self.group, &mut cx);
    }
}
