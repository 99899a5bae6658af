//! How a relay sets aside plain images that the other cluster refuses, because a receiver there takes only sealed ones.
//!
//! ```text
//! own node                  relay         the other cluster
//!                           Seals ------> the receivers' public keys
//! Seals, Register* <-------               new images are sealed from now on; an inbox for each receiver
//! Forward <----------------               the images wait there, too
//! Drop <-------------------               only then they leave the outbox
//! ```
//! "Sealed" means end-to-end encrypted. The images end up in dead-letter inboxes of the own cluster, one for each
//! receiver (`set_aside_inbox`). Each step may be repeated, also by another relay.

use std::collections::{BTreeSet, VecDeque};

use proto::client::{ClientReply, ClientRequest};
use proto::history::{FORWARD_RECEIVERS_MAX, ForwardRequest};
use proto::ids::{InboxId, InboxSeq, RequestId};
use proto::inboxes::InboxDrop;
use proto::links::{RelayTask, set_aside_inbox};

/// The sender's name under which the images are forwarded.
const SENDER: &str = "link";
/// One request is open at a time, and a new attempt has new connections.
const REQUEST: RequestId = RequestId(u64::MAX);

/// The refused images at the front of an outbox that have the same receivers.
#[derive(Debug)]
pub(crate) struct RefusedImages {
    pub outbox: InboxId,
    pub places: Vec<InboxSeq>,
    /// As the other cluster calls them.
    pub receivers: Vec<String>,
}

/// The step of setting aside whose answer is due.
#[derive(Debug)]
pub(crate) enum SettingAside {
    SealsThere,
    SealsHere {
        there: Vec<String>,
    },
    /// Requests for the own node, of which the first is open.
    Requests(VecDeque<ClientRequest>),
}

impl SettingAside {
    /// Starts setting these images aside. Also returns the first request, which is for the other cluster.
    pub fn begin(refused: RefusedImages) -> (SettingAside, ClientRequest) {
        (SettingAside::SealsThere, ClientRequest::Seals { request: REQUEST, names: refused.receivers })
    }

    /// Whether it can go on if the open request is refused. The target of a route can have no key, for example.
    pub fn tolerates_refusal(&self) -> bool {
        let SettingAside::Requests(requests) = self else { return false };
        matches!(requests.front(), Some(ClientRequest::Register { seal, .. }) if !seal.is_empty())
    }

    /// Takes an answer, and returns the next request for the own node. `None` ends the attempt.
    pub fn on_answer(
        &mut self,
        relay: &RelayTask,
        refused: &RefusedImages,
        answer: ClientReply,
    ) -> Option<ClientRequest> {
        let remote = refused.receivers.iter().map(|name| format!("{name}@{}", relay.link.name));
        match (&mut *self, answer) {
            (SettingAside::SealsThere, ClientReply::Seals { seals, .. }) => {
                *self = SettingAside::SealsHere { there: seals };
                Some(ClientRequest::Seals { request: REQUEST, names: remote.collect() })
            }
            (SettingAside::SealsHere { there }, ClientReply::Seals { seals: here, .. }) => {
                // A key that is known is replaced only by an operator.
                let keys = remote.zip(there.drain(..)).zip(here);
                let new = keys.filter(|((_, there), here)| here.is_empty() && !there.is_empty());
                let learn = new.map(|((name, seal), _)| ClientRequest::Register { request: REQUEST, name, seal });
                let requests: VecDeque<ClientRequest> = learn.chain(requests_to_move(relay, refused)?).collect();
                let first = requests.front().cloned();
                *self = SettingAside::Requests(requests);
                first
            }
            (SettingAside::Requests(requests), answer) => {
                match (requests.front()?, answer) {
                    (ClientRequest::Register { .. }, ClientReply::Registered { .. } | ClientReply::Failure { .. }) => {
                        _ = requests.pop_front()
                    }
                    (ClientRequest::Forward { forwarding, .. }, ClientReply::Forwarded { forwarded, .. })
                        if forwarded.missing.is_empty() =>
                    {
                        // The first request only opens the session.
                        if forwarding.places.last() <= Some(&forwarded.upto) {
                            requests.pop_front();
                        }
                    }
                    (_, _) => return None,
                }
                requests.front().cloned()
            }
            (_, _) => None,
        }
    }
}

/// Moves the images from the outbox to an inbox for each of their receivers.
fn requests_to_move(relay: &RelayTask, refused: &RefusedImages) -> Option<Vec<ClientRequest>> {
    let request = REQUEST;
    let name = &relay.outbox;
    let inbox = refused.outbox;
    let inboxes = refused.receivers.iter().map(|receiver| set_aside_inbox(&relay.link.name, receiver));
    let inboxes = Vec::from_iter(BTreeSet::from_iter(inboxes));
    let register =
        inboxes.iter().map(|name| ClientRequest::Register { request, name: name.clone(), seal: String::new() });
    // A session forwards each place once, so each group of inboxes has its own.
    let forward = (0u128..).zip(inboxes.chunks(FORWARD_RECEIVERS_MAX)).map(|(group, receivers)| {
        let forwarding = ForwardRequest {
            sender: SENDER.to_owned(),
            key: relay.session_key() ^ (u128::from(inbox.0) << 64) ^ (group << 32),
            name: name.clone(),
            inbox,
            places: refused.places.clone(),
            receivers: receivers.to_vec(),
            is_send_only: false,
        };
        ClientRequest::Forward { request, forwarding }
    });
    let drop = InboxDrop { name: name.clone(), inbox, upto: *refused.places.last()?, unregister: false };
    Some(register.chain(forward).chain([ClientRequest::Drop { request, drop, proof: 0 }]).collect())
}
