//! Authorization: what a client's key allows. `check_right` checks a request; `visible_status` and `redact_status`
//! filter replies. A connection without a grant may do everything.

use std::sync::Arc;

use proto::client::{Begin, NodeStatus};
use proto::grants::{Grant, HIDDEN_LINK_ERROR_TEXT, KeyId};
use proto::inboxes::InboxStatus;
use proto::key_restrictions::KeyRestrictions;
use proto::remedies;
use proto::request_class::{RequestClass, RequestKind, Right};

use crate::io::cluster_time::ClusterTime;
use crate::io::events::{Caller, Now};
use crate::io::view::GrantMap;

/// The id of a caller's key; `None` without keys.
pub(crate) fn key_of(caller: Caller) -> Option<KeyId> {
    match caller {
        Caller::Anyone => None,
        Caller::Administrator(key) | Caller::Node(key) | Caller::Client(key) => Some(key),
    }
}

/// What a caller may do: everything if `None`. Or why it is not admitted at all.
pub(crate) fn grant_of(grants: &GrantMap, caller: Caller, now: Now) -> Result<Option<Arc<Grant>>, &'static str> {
    let Some(key) = key_of(caller) else { return Ok(None) };
    match (grants.get(&key), caller) {
        (Some(grant), Caller::Client(_)) if grant.is_revoked() => Err(remedies::CLIENT_KEY_REVOKED),
        (Some(grant), _) if grant.is_revoked() => Err(remedies::KEY_REVOKED),
        (Some(grant), _) if grant.until_ms > 0 && now.wall.as_millis() >= grant.until_ms => Err(remedies::KEY_EXPIRED),
        (Some(grant), _) if grant.administer => Ok(None),
        (Some(grant), _) => Ok(Some(Arc::clone(grant))),
        (None, Caller::Administrator(_)) => Ok(None),
        // A node that joins asks for the others. It does everything else as a node.
        (None, Caller::Node(_)) => Ok(Some(Arc::default())),
        (None, _) => Err(remedies::KEY_UNKNOWN),
    }
}

/// Whether a caller's key has an end, and this node cannot tell yet if that has passed.
pub(crate) fn awaits_time(grants: &GrantMap, caller: Caller, time: ClusterTime) -> bool {
    let grant = key_of(caller).and_then(|key| grants.get(&key));
    time == ClusterTime::Pending && grant.is_some_and(|grant| grant.until_ms > 0 && !grant.is_revoked())
}

/// Why a key lacks a right; `None` if it has it.
pub(crate) fn check_right(grant: &Grant, right: Right<'_>) -> Option<String> {
    let name = &grant.name;
    let may_not_send_to = |refused: &String| format!("the key {name:?} may not send to {refused:?}");
    match right {
        Right::Any | Right::Redeem => None,
        Right::SendAs(sender) => {
            if grant.may_send_as(sender) {
                None
            } else {
                Some(format!("the key {name:?} may not send as {sender:?}"))
            }
        }
        Right::Send(begin) => check_image(grant, begin),
        Right::SendTo(names) => names.iter().find(|name| !grant.may_send_to(name)).map(may_not_send_to),
        Right::SendResult(names, pool) => {
            check_right(grant, Right::SendTo(names)).or_else(|| check_right(grant, Right::Receive(pool)))
        }
        // A receiver may undo its own work.
        Right::Forward(forwarding) if forwarding.receivers == [forwarding.name.as_str()] => {
            check_right(grant, Right::Receive(&forwarding.name)).or_else(|| {
                check_right(grant, Right::SendAs(&forwarding.sender)).filter(|_| forwarding.sender != *name)
            })
        }
        Right::Forward(forwarding) => check_right(grant, Right::SendResult(&forwarding.receivers, &forwarding.name))
            .or_else(|| check_right(grant, Right::SendAs(&forwarding.sender))),
        Right::SendAsTo(sender, name) => check_right(grant, Right::SendTo(std::slice::from_ref(name)))
            .or_else(|| check_right(grant, Right::SendAs(sender))),
        Right::SendToOrReceive(names) => {
            names.iter().find(|name| !grant.may_send_to(name) && !grant.may_read(name)).map(may_not_send_to)
        }
        Right::LookUp(wanted) if grant.may_send_to(wanted) => None, // See `visible_status`.
        Right::LookUp(wanted) | Right::Read(wanted) => {
            if grant.may_read(wanted) {
                None
            } else {
                Some(unreadable_text(grant, wanted))
            }
        }
        Right::Receive(wanted) | Right::Manage(wanted) if grant.may_receive(wanted) => None,
        Right::Receive(wanted) | Right::Manage(wanted) => {
            check_right(grant, Right::Read(wanted)).or_else(|| Some(remedies::key_may_only_read(name, wanted)))
        }
        Right::Undo { pool, reviewer } if reviewer == name => check_right(grant, Right::Receive(pool)),
        Right::Undo { pool, reviewer } => {
            check_right(grant, Right::Receive(pool)).or_else(|| check_right(grant, Right::SendAs(reviewer)))
        }
        Right::Audit => {
            if grant.may_audit() {
                None
            } else {
                Some(remedies::key_may_not_audit(name))
            }
        }
        Right::Administer => Some(format!("only administrators may do that, and the key {name:?} is not theirs")),
    }
}

/// A session outlasts its connections, so its key may have lost the sender's name since it was opened.
// The name comes from `Begin`, because only the leader knows the session's name, and the leader does not know the key.
fn check_image(grant: &Grant, begin: &Begin) -> Option<String> {
    let right = match &begin.input {
        Some(input) => Right::SendResult(&begin.receivers, &input.name),
        None => Right::SendTo(&begin.receivers),
    };
    check_right(grant, right).or_else(|| match begin.origin {
        Some(_) => {
            if grant.is_for_link() {
                None
            } else {
                Some(format!("the key {:?} may not send for a cluster", grant.name))
            }
        }
        None => check_right(grant, Right::SendAs(&begin.sender)),
    })
}

/// Why a key's restrictions forbid a request, whatever its grant allows.
pub(crate) fn check_restrictions(restrictions: &KeyRestrictions, class: RequestClass<'_>) -> Option<String> {
    match class.right {
        Right::Redeem => None,
        Right::Any if class.kind == RequestKind::Transfer => None,
        _ if restrictions.is_link() => {
            Some("this is the code of a sign-in link, not a token: open the link in a browser".to_owned())
        }
        Right::Manage(name) if restrictions.is_restricted => Some(remedies::key_may_not_manage(name)),
        _ => None,
    }
}

/// What a key may know of an inbox that it asked for. Another cluster learns its id and public key. Other senders are
/// refused, which tells them only that the name is registered.
pub(crate) fn visible_status(grant: &Grant, status: InboxStatus) -> Result<InboxStatus, String> {
    if grant.may_read(&status.name) {
        return Ok(status);
    }
    if !grant.is_for_link() {
        return Err(unreadable_text(grant, &status.name));
    }
    Ok(InboxStatus { name: status.name, inbox: status.inbox, seal: status.seal, ..InboxStatus::default() })
}

fn unreadable_text(grant: &Grant, wanted: &str) -> String {
    format!("the key {:?} may not receive for {wanted:?}", grant.name)
}

/// Removes from a status what only administrators may know: the refusals of other clusters name receivers.
pub(crate) fn redact_status(status: &mut NodeStatus) {
    for relay in status.relays.iter_mut().filter(|relay| !relay.text.is_empty()) {
        HIDDEN_LINK_ERROR_TEXT.clone_into(&mut relay.text);
    }
}

#[cfg(test)]
#[path = "rights_test.rs"]
mod tests;
