//! What one core knows about its cluster: its own identity there, the other members, and revoked certificates.
//!
//! Logic decides all of this. The core keeps a copy, because it judges connections before logic hears of them.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use transport::Notify;

use heliograph::connecting::in_process::InProcessNode;
use logic::io::events::CoreNote;
use logic::io::view::View;
use proto::grants::KeyId;
use proto::ids::{ClusterId, CoreAddress, Incarnation, NodeId};

use crate::limits::REFUSAL_WARNINGS_MAX;

/// One core's copy of the facts by which it accepts and ends connections.
#[derive(Default)]
pub(crate) struct CoreMembership {
    node: NodeId,
    cluster: Cell<ClusterId>,
    incarnation: Cell<Incarnation>,
    /// The nodes whose connections are accepted.
    members: RefCell<Vec<NodeId>>,
    /// The newest view that was passed to logic.
    view: RefCell<Arc<View>>,
    /// The certificates that are not accepted, ascending.
    revoked: RefCell<Vec<KeyId>>,
    /// Notified when the cluster, the incarnation or `revoked` changes.
    changed: Notify,
    /// The nodes whose refused connections were reported to the operator.
    refused: RefCell<Vec<NodeId>>,
    has_incoming_peer: Cell<bool>,
}

impl CoreMembership {
    pub(crate) fn new(node: NodeId) -> CoreMembership {
        CoreMembership { node, ..CoreMembership::default() }
    }

    /// `ClusterId::UNKNOWN` until this node has formed or joined one.
    pub(crate) fn cluster(&self) -> ClusterId {
        self.cluster.get()
    }

    pub(crate) fn incarnation(&self) -> Incarnation {
        self.incarnation.get()
    }

    /// Returns whether either has changed.
    pub(super) fn set_cluster(&self, cluster: ClusterId, incarnation: Incarnation) -> bool {
        if self.cluster() == cluster && self.incarnation() == incarnation {
            return false;
        }
        self.cluster.set(cluster);
        self.incarnation.set(incarnation);
        self.changed.notify();
        true
    }

    /// Whether connections from that node are accepted.
    pub(crate) fn is_member(&self, node: NodeId) -> bool {
        self.members.borrow().contains(&node)
    }

    pub(super) fn add_member(&self, node: NodeId) {
        if !self.is_member(node) {
            self.members.borrow_mut().push(node);
        }
    }

    /// What logic knows about the cluster.
    pub(crate) fn view(&self) -> Arc<View> {
        Arc::clone(&self.view.borrow())
    }

    /// False if the ring shows that the node has fewer cores.
    pub(crate) fn may_have_core(&self, address: CoreAddress) -> bool {
        self.view.borrow().ring.member(address.node).is_none_or(|member| address.core.0 < member.cores)
    }

    /// Keeps the view in a note that is on its way to this core's logic, and tells the gateway if this node is slow.
    pub(crate) fn on_note(&self, note: &CoreNote) {
        if let CoreNote::View(view) = note {
            InProcessNode::note_slow(view.ring.member(self.node).is_some_and(|member| member.slow));
            self.view.replace(Arc::clone(view));
        }
    }

    /// Replaces the revoked certificates. Connections that use one of them end.
    pub(crate) fn set_revoked(&self, keys: Vec<KeyId>) {
        self.revoked.replace(keys);
        self.changed.notify();
    }

    pub(crate) fn is_revoked(&self, key: &KeyId) -> bool {
        self.revoked.borrow().binary_search(key).is_ok()
    }

    /// Waits until a connection that was accepted in `cluster` with the certificate `key` must end: the cluster has
    /// changed, or the key is revoked.
    pub(crate) async fn until_outdated(&self, cluster: ClusterId, key: Option<KeyId>) {
        self.changed.until_true(|| self.cluster() != cluster || key.is_some_and(|key| self.is_revoked(&key))).await;
    }

    /// Notes a refused connection, and returns whether to warn of it. A refused node keeps retrying, so only its first
    /// refusal is worth a warning.
    pub(crate) fn note_refusal(&self, node: NodeId) -> bool {
        let mut refused = self.refused.borrow_mut();
        if refused.contains(&node) || refused.len() >= REFUSAL_WARNINGS_MAX {
            return false;
        }
        refused.push(node);
        true
    }

    pub(crate) fn on_incoming_peer(&self) {
        self.has_incoming_peer.set(true);
    }

    /// Whether another node has opened a connection to this core since the start.
    pub(crate) fn has_incoming_peer(&self) -> bool {
        self.has_incoming_peer.get()
    }
}
