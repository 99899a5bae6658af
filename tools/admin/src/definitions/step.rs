//! One change of a cluster. Each may be repeated, and a new plan finishes one that was interrupted.

use std::cell::OnceCell;
use std::time::Duration;

use heliograph::{Client, ClientError, Route, Rules};
use proto::cluster_change::{ClusterChange, ClusterSettings};
use proto::grants::KeyId;
use proto::inboxes::InboxStatus;
use proto::links::{Link, LinkAction};
use proto::reasons::Reason;

use super::current::{InboxDefinition, KeyDefinition};
use super::desired::DesiredRoute;
use crate::error::{ApplyError, Error};

pub enum ApplyStep<'a> {
    Settings(ClusterSettings),
    DefaultRetention(u64),
    Link(LinkAction, Link),
    Inbox {
        name: &'a str,
        before: Option<&'a InboxDefinition>,
        after: InboxDefinition,
    },
    Route {
        name: &'a str,
        desired: &'a DesiredRoute,
        has_inbox: bool,
        prunes: bool,
    },
    Key(KeyDefinition),
    RemoveRoute(&'a str),
    /// `seen` is the inbox as it was when consent was asked for.
    RemoveInbox {
        name: &'a str,
        seen: OnceCell<InboxStatus>,
    },
    RemoveKey(KeyId),
}

#[derive(PartialEq, Eq)]
pub enum StepOutcome {
    Applied,
    StaysRevoked,
}

impl ApplyStep<'_> {
    pub fn apply(&self, client: &mut Client) -> Result<StepOutcome, Error> {
        match self {
            ApplyStep::Settings(settings) => client.change_cluster(ClusterChange::Set(*settings))?,
            ApplyStep::DefaultRetention(ms) => client.retain_by_default(Duration::from_millis(*ms))?,
            ApplyStep::Link(action, link) => client.change_link(*action, link.clone())?,
            ApplyStep::Inbox { name, before, after } => change_inbox(client, name, *before, after)?,
            ApplyStep::Route { name, desired, has_inbox, prunes } => {
                change_route(client, name, desired, *has_inbox, *prunes)?
            }
            ApplyStep::Key(key) => return grant(client, key),
            ApplyStep::RemoveRoute(name) => client.remove_route(name)?,
            ApplyStep::RemoveInbox { seen, .. } => unregister(client, seen.get().expect("consent comes first"))?,
            ApplyStep::RemoveKey(key) => client.change_cluster(ClusterChange::Revoke(*key))?,
        }
        Ok(StepOutcome::Applied)
    }
}

/// The change that turns one set of rules into the other.
pub fn change_between(before: Rules, after: Rules) -> Rules {
    fn change<T: Default + PartialEq>(before: Option<T>, after: Option<T>) -> Option<T> {
        (before != after).then(|| after.unwrap_or_default())
    }
    Rules {
        max_images: change(before.max_images, after.max_images),
        max_bytes: change(before.max_bytes, after.max_bytes),
        keep_ms: change(before.keep_ms, after.keep_ms),
        drops_oldest: change(before.drops_oldest, after.drops_oldest),
        lease_ms: change(before.lease_ms, after.lease_ms),
        attempt_ms: change(before.attempt_ms, after.attempt_ms),
        attempts: change(before.attempts, after.attempts),
        delay_ms: change(before.delay_ms, after.delay_ms),
        stops_key: change(before.stops_key, after.stops_key),
    }
}

fn change_inbox(
    client: &mut Client,
    name: &str,
    before: Option<&InboxDefinition>,
    after: &InboxDefinition,
) -> Result<(), Error> {
    let is_new = before.is_none();
    let before = before.cloned().unwrap_or_default();
    let change = change_between(before.rules, after.rules);
    let seal = if after.seal == before.seal { "" } else { &after.seal };
    let is_new_pool = is_new && after.is_pool;
    // A full log refuses registering, but takes the limits and retentions that free space.
    let inbox = if is_new_pool || change != Rules::default() {
        client.configure_as(name, is_new_pool, &after.order_by, change, seal)?
    } else if is_new || !seal.is_empty() {
        client.register_sealed(name, seal)?
    } else {
        client.inbox(name)?.inbox
    };
    if after.retention != before.retention {
        client.retain(&InboxStatus { name: name.to_owned(), inbox, ..InboxStatus::default() }, after.retention)?;
    }
    Ok(())
}

/// Sets a route. `risks` has asked about an inbox that is left without images.
fn change_route(
    client: &mut Client,
    name: &str,
    desired: &DesiredRoute,
    has_inbox: bool,
    prunes: bool,
) -> Result<(), ClientError> {
    // A route that takes over an inbox's name cannot begin without a default.
    let mut first = desired.applied_to(&Route::new(name), has_inbox, prunes);
    if has_inbox && first.default.is_empty() && client.route(name)?.is_none() {
        first.default.push(name.to_owned());
        client.divert_route(name, |route| route.clone_from(&first))?;
    }
    client.divert_route(name, |route| *route = desired.applied_to(route, has_inbox, prunes))
}

fn grant(client: &mut Client, key: &KeyDefinition) -> Result<StepOutcome, Error> {
    let granted = if key.is_restricted {
        client.grant_restricted(key.grant.clone())
    } else {
        client.change_cluster(ClusterChange::Grant(key.grant.clone()))
    };
    match granted {
        // Nothing else tells a revoked token from an unknown one.
        Err(error) if error.reason() == Some(Reason::KeyRevoked) => Ok(StepOutcome::StaysRevoked),
        granted => Ok(granted.map(|()| StepOutcome::Applied)?),
    }
}

/// Removes an inbox. Nobody was asked about one that was empty, so it stays if images have come since.
fn unregister(client: &mut Client, seen: &InboxStatus) -> Result<(), Error> {
    if client.unregister(seen, seen.images > 0, |_| {})?.left.images > 0 {
        return Err(ApplyError::ImagesArrived.into());
    }
    Ok(())
}
