//! The version gate: new records are used only when no member can run an older program any more.
//! `docs/design/consensus.md#the-version-gate` explains why that is safe.
//!
//! ```text
//! each member:  reports the version that it runs            a probe, which every version commits
//! each member:  all are up and run it: raises its minimum   identity file durable; older programs refuse the directory
//! each member:  reports its minimum version
//! leader:       every member has that minimum: Enable       from here on, requests that need the version are admitted
//! ```
//!
//! A node that goes back to the older program during the second step keeps the gate closed, and others may have raised
//! their minimum by then.
//!
//! The base version passes no gate, so it can be enabled while a member is missing. Every log begins under the rules of
//! version 7, and clients hear "not ready" until their node has applied the base. A member that returns with an older
//! program is refused, and would stop at that record.

// A new incarnation has made no report, so a node that joins or rejoins keeps a closed gate closed. A new leader first
// applies what earlier ones proposed, so it cannot overlook an admission or an `Enable` that is under way.

use proto::ids::NodeId;
use proto::peer::{LeaderRequest, PeerMessage};
use proto::pools::{InboxAction, InboxChange};
use proto::refusal::Refusal;
use proto::remedies;
use proto::ring::Member;
use proto::time::Timestamp;
use proto::versions::{Version, VersionRange, VersionReport};

use crate::group::consensus::group_address;
use crate::group::state::State;
use crate::io::context::Context;
use crate::io::events::Now;
use crate::io::limits::{REQUEST_HOPS, VERSION_REPORT_INTERVAL};
use crate::io::mutant::Mutant;
use crate::io::replies::Rejection;

/// The most nodes that a refusal names.
const NODES_SHOWN: usize = 20;

/// A member's part in the gate.
#[derive(Debug)]
pub(crate) struct VersionGate {
    /// This node's versions. The minimum version in it is durable.
    own: VersionRange,
    /// When `own` was reported last.
    reported_at: Option<Timestamp>,
    /// Since when this node has had a leader without a break.
    led_since: Option<Timestamp>,
}

impl VersionGate {
    pub fn new(own: VersionRange) -> VersionGate {
        VersionGate { own, reported_at: None, led_since: None }
    }

    /// The version of this program.
    pub fn runs(&self) -> Version {
        self.own.running
    }

    /// A higher minimum version is durable.
    pub fn on_min_version_durable(&mut self, min_version: Version) {
        self.own.min_version = min_version;
        self.reported_at = None;
    }

    /// Reports this node's versions when that is due. The report is repeated, since other nodes may have lost it.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &State) {
        let now = cx.now.mono;
        let incarnation = cx.view.incarnation;
        if !cx.view.has_leader {
            self.led_since = None;
            return;
        }
        self.led_since.get_or_insert(now);
        let Some(me) = state.ring().member(cx.me.node) else { return };
        if me.incarnation != incarnation || !me.up {
            return;
        }
        let interval = match state.cluster().version_range_of(me, state.log_time()) {
            known if known.running != self.own.running || known.min_version < self.own.min_version => {
                VERSION_REPORT_INTERVAL / 2
            }
            _ if state.enabled() < self.own.running => state.cluster().report_interval(),
            _ => return,
        };
        if self.reported_at.is_some_and(|reported_at| now < reported_at + interval) {
            return;
        }
        self.reported_at = Some(now);
        let body =
            LeaderRequest::Probe { payload: VersionReport { node: me.node, incarnation, versions: self.own }.encode() };
        let origin = cx.me;
        let request = cx.requests.next_id();
        cx.send(
            group_address(cx.view.leader),
            PeerMessage::Request { origin, request, hops: REQUEST_HOPS, is_repeat: false, body, by: None },
        );
    }

    /// The minimum version that this node should have. A member that is down may come back with an older program, so
    /// until it is up, the others stay able to downgrade, too.
    pub fn due_min_version(&self, state: &State) -> Version {
        if self.own.min_version == self.own.running {
            return self.own.min_version;
        }
        let sure = |member: &Member| match state.cluster().version_range_of(member, state.log_time()) {
            span if member.up => span.running,
            span => span.min_version,
        };
        lowest(state, sure).clamp(self.own.min_version, self.own.running)
    }

    /// As leader: the version that may be enabled now, if it is not yet.
    pub fn version_to_enable(&self, state: &State) -> Option<Version> {
        let min_version = |member: &Member| match state.cluster().version_range_of(member, state.log_time()) {
            _ if !member.up && Mutant::EnableWhileDown.is_planted() => self.own.running,
            span if Mutant::EnableAboveMinVersion.is_planted() => span.running,
            span => span.min_version,
        };
        if self.own.running <= state.enabled() {
            return None;
        }
        let version = self.own.running.min(lowest(state, min_version));
        if version > state.enabled() { Some(version) } else { None }
    }

    /// Why a request cannot be passed on or judged now.
    pub fn refusal_of(&self, state: &State, request: &LeaderRequest, now: Now) -> Option<Rejection> {
        if exceeds_provisional_limits(state, request) {
            return Some(Rejection::new(Refusal::Busy, "the cluster is still choosing its default limits; try again"));
        }
        // These pass to the leader: one of 0.7.0 needs version reports and `MarkUp` requests to enable the base.
        if request.min_version() <= Version::BASE {
            return None;
        }
        self.refusal(state, request.min_version(), now)
    }

    /// Whether this node's version is not enabled, and no member is known to prevent that; or the limits that come
    /// with it are still to rise.
    pub fn is_enabling(&self, state: &State, now: Now) -> bool {
        self.refusal(state, self.own.running, now).is_some_and(|rejection| rejection.refusal == Refusal::Busy)
            || state.cluster().awaits_capacities()
    }

    /// Why a request that needs this version is refused; `None` if the version is enabled.
    fn refusal(&self, state: &State, needs: Version, now: Now) -> Option<Rejection> {
        if needs <= state.enabled() {
            return None;
        }
        let mut older = Vec::new();
        let mut down = Vec::new();
        for member in state.ring().members() {
            let span = state.cluster().version_range_of(member, state.log_time());
            if span.running < needs {
                older.push(member.node);
            } else if span.min_version < needs && !member.up {
                down.push(member.node);
            }
        }
        let steps = [("upgrade", older), ("start", down)].into_iter().filter(|(_, nodes)| !nodes.is_empty());
        let steps: Vec<String> = steps.map(|(verb, nodes)| format!("{verb} {}", names(&nodes))).collect();
        // Until every member had time to report, one that has not may run any version.
        let report_interval = state.cluster().report_interval();
        let is_sure = self.led_since.is_some_and(|since| now.mono >= since + 2 * report_interval);
        let text = format!("this needs version {needs} on every node");
        if steps.is_empty() {
            return Some(Rejection::new(Refusal::Busy, format!("{text}, and the cluster is enabling it; try again")));
        }
        if !is_sure {
            return Some(Rejection::new(
                Refusal::Busy,
                format!("{text}, and not all have reported theirs yet; try again"),
            ));
        }
        let text = remedies::with_upgrade_steps(&text, &steps);
        Some(Rejection::new(Refusal::VersionUnsupported, text))
    }
}

/// Whether a request sets limits that a new cluster may allow once it knows the capacities of its members.
fn exceeds_provisional_limits(state: &State, request: &LeaderRequest) -> bool {
    let LeaderRequest::ChangeInbox(InboxChange { body: InboxAction::Configure { rules, .. }, .. }, _) = request else {
        return false;
    };
    let most = state.cluster().settings();
    let is_above = rules.max_images > most.inbox_images_max || rules.max_bytes > most.inbox_bytes_max;
    is_above && state.cluster().awaits_capacities()
}

/// Why a program of version `own` must not take part where `needed` is in use.
pub(crate) fn text_of_outdated(own: Version, needed: Version) -> String {
    format!("this node runs version {own}, but its cluster has moved on to version {needed}: upgrade the program")
}

/// The lowest version among the members.
fn lowest(state: &State, of: impl Fn(&Member) -> Version) -> Version {
    state.ring().members().iter().map(|member| of(member)).min().unwrap_or_default()
}

fn names(nodes: &[NodeId]) -> String {
    let shown: Vec<String> = nodes.iter().take(NODES_SHOWN).map(NodeId::to_string).collect();
    match nodes.len() - shown.len() {
        0 => shown.join(" "),
        more => format!("{} and {more} more", shown.join(" ")),
    }
}

#[cfg(test)]
#[path = "version_gate_test.rs"]
mod tests;
