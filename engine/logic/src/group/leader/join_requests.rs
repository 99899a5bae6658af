//! Admits a node, for the first time or again, or says why not. `membership::rejoin` is the other side.
//!
//! A request says whether its node is new, so a new node with a wrong id cannot end another node's incarnation. The
//! state remembers the last incarnation of a removed node, so that no old record takes a new node with that id for a
//! holder.
//!
//! Last copies are judged only here, for the place at which the record enters the log. Applying it needs no second
//! judgement, so every version applies it alike. Of two nodes that rejoin, the other one counts for the first only if
//! its former process is up and has just answered. For the second, the first one's former copies count no more.

use proto::codec::decode_record;
use proto::copies::LastCopies;
use proto::ids::{CoreAddress, Incarnation, NodeId};
use proto::limits::NODES_MAX;
use proto::peer::{BootstrapMessage, PeerMessage};
use proto::record::RecordBody;
use proto::remedies;

use crate::group::consensus::{RaftManager, group_address};
use crate::group::leader::admission::Proposer;
use crate::group::membership::identity::Membership;
use crate::group::membership::last_heard::LastHeard;
use crate::group::membership::version_gate::text_of_outdated;
use crate::group::state::State;
use crate::io::context::Context;
use crate::io::events::{Effect, Now};
use crate::io::mutant::Mutant;

/// What the leader consults to answer a join request.
pub(crate) struct JoinContext<'a> {
    pub state: &'a State,
    pub manager: &'a RaftManager,
    pub membership: &'a Membership,
    pub last_heard: &'a LastHeard,
}

/// Answers a `BootstrapMessage::Rejoin`. This node must serve.
pub(super) fn answer_join_request(
    cx: &mut Context<'_>,
    context: &JoinContext<'_>,
    proposer: &mut Proposer,
    from: CoreAddress,
    request: BootstrapMessage,
    has_just_run: bool,
) {
    let BootstrapMessage::Rejoin {
        node,
        nonce,
        replaces,
        cores,
        client_address,
        peer_address,
        joins,
        versions,
        keeps_last_copies,
    } = request
    else {
        return;
    };
    let state = context.state;
    let is_introduced = node != from.node;
    if node == cx.me.node || is_introduced && state.ring().member(from.node).is_none() {
        return;
    }
    let known = state.members().incarnation_of(node);
    let next = Incarnation(known.0 + 1);
    if state.ring().member(node).is_none_or(|member| !member.up && !joins) {
        // The answer needs the node's address.
        cx.out.push(Effect::PeerAddress { node, address: peer_address.clone() });
    }
    let enabled = state.enabled();
    let denial = |text, is_refused| {
        PeerMessage::Bootstrap(BootstrapMessage::Deferred { incarnation: known, text, enabled, is_refused })
    };
    let deferred = |text| denial(text, false);
    if is_introduced {
        // A request that another member passed on never admits a node.
        return cx.send(group_address(node), deferred(String::new()));
    }
    if versions.min_version < enabled && !Mutant::AdmitOlder.is_planted() {
        // A node that is new enough raises its minimum version, and asks again.
        let text = if versions.running < enabled { text_of_outdated(versions.running, enabled) } else { String::new() };
        return cx.send(from, deferred(text));
    }
    let is_early = Mutant::RejoinBeforeCommit.is_planted();
    if state.members().rejoined_with(node) == Some(nonce) || is_early {
        let admitted = BootstrapMessage::Admitted {
            cluster: context.membership.cluster,
            members: context.membership.founders(),
            incarnation: if is_early { next } else { known },
            nonce,
            term: context.manager.status().term,
        };
        return cx.send(from, PeerMessage::Bootstrap(admitted));
    }
    if let Some(text) = obstacle(state, node, joins, has_just_run) {
        return cx.send(from, deferred(text));
    }
    let is_unjudged = Mutant::RejoinUnjudged.is_planted() && state.cluster().copies() > 1;
    if keeps_last_copies && !joins && !is_unjudged {
        match last_copies(context, proposer, node, cx.now) {
            None => return cx.send(from, deferred(TEXT_OF_CHECKING.to_owned())),
            Some(last) if last.images > 0 => {
                let text = remedies::rejoin_loses_last_copies(last.images, &last.unconfirmed_holders);
                return cx.send(from, denial(text, true));
            }
            Some(_) => {}
        }
    }
    if replaces == known && !proposer.is_enabling() && proposer.may_change_ring(node, cx.now) {
        tracing::info!(%node, life = %next, "admitting a node with a new data directory");
        proposer.note_incarnation(node, next);
        let rejoin = Some(nonce);
        let change =
            RecordBody::RingChange { node, incarnation: next, cores, up: false, client_address, peer_address, rejoin };
        proposer.propose(None, change);
    }
    cx.send(from, deferred(String::new()));
}

/// Why the current membership does not allow the join, if it does not.
fn obstacle(state: &State, node: NodeId, joins: bool, has_just_run: bool) -> Option<String> {
    Some(match state.ring().member(node) {
        None if !joins => remedies::rejoin_of_unknown_node(node),
        Some(_) if joins => remedies::node_id_taken(node),
        None if state.ring().members().len() >= NODES_MAX => {
            format!("the cluster has {NODES_MAX} nodes, and cannot have more")
        }
        Some(member) if member.up || has_just_run => {
            format!("node {node} ran a moment ago. If it does not end, another process has its id: stop that one first")
        }
        _ => return None,
    })
}

/// The last copies that a node will have at the end of the log, where its admission would go. `None` if not known yet.
fn last_copies(context: &JoinContext<'_>, proposer: &mut Proposer, node: NodeId, now: Now) -> Option<LastCopies> {
    let last = proposer.copy_checks.last_copies(context.state, node, now)?;
    let mut proposed =
        context.manager.unapplied_entries().into_iter().filter_map(|(_, data)| decode_record(&data).ok());
    let may_change = proposed.any(|record| may_leave_last_copy(&record.body, node))
        || proposer.due().any(|record| may_leave_last_copy(record, node));
    if may_change { None } else { Some(last) }
}

/// Whether a record gives `node` a copy, or may end another one without a replacement.
fn may_leave_last_copy(record: &RecordBody, node: NodeId) -> bool {
    match record {
        RecordBody::Ready(ready) => ready.holders.iter().any(|holder| holder.address.node == node),
        RecordBody::Copied(copies) | RecordBody::Replaced(copies, _) | RecordBody::Found(copies) => {
            copies.holder.address.node == node
        }
        other => matches!(other, RecordBody::Lost(_) | RecordBody::Released(_) | RecordBody::RingChange { .. }),
    }
}

const TEXT_OF_CHECKING: &str = "the other nodes are checking their copies of its images";
