//! Reads the definitions that a cluster has.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use heliograph::{Client, Retention, RouteStatus, Rules};
use proto::cluster_change::{ClusterSettings, LeaveMode};
use proto::grants::{Grant, KeyId};
use proto::ids::ClusterId;
use proto::links::{ALL_REMOTE, Link, link_of};

use crate::error::{ApplyError, Error};
use crate::inboxes::{history, pages};
use crate::settings;

/// The polling interval while a cluster forms.
const FORMING_PAUSE: Duration = Duration::from_millis(100);

/// A cluster's definitions, with every change that was confirmed before they were read. Postponed limits count as
/// begun.
pub struct CurrentDefinitions {
    pub cluster: ClusterId,
    pub settings: ClusterSettings,
    pub retain_ms: u64,
    pub nodes: usize,
    /// The number of nodes, without those that are leaving.
    pub staying_nodes: usize,
    /// Includes receivers behind links, but no outboxes.
    pub inboxes: BTreeMap<String, InboxDefinition>,
    /// The inboxes that have ever had an image.
    pub used: BTreeSet<String>,
    /// Includes links that were removed.
    pub links: BTreeMap<String, Link>,
    pub routes: BTreeMap<String, RouteStatus>,
    /// Excludes sign-ins and revoked tokens.
    pub keys: BTreeMap<KeyId, KeyDefinition>,
    pub sign_ins: usize,
    pub has_postponed_limits: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InboxDefinition {
    pub is_pool: bool,
    /// Empty unless it is an ordered pool.
    pub order_by: String,
    pub seal: String,
    pub rules: Rules,
    pub retention: Option<Retention>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyDefinition {
    pub grant: Grant,
    pub is_restricted: bool,
}

impl CurrentDefinitions {
    /// Reads the definitions. Fails without a leader, or without an administrator's key.
    pub fn read(client: &mut Client, timeout: Duration) -> Result<CurrentDefinitions, Error> {
        // Only administrators may ask this. The other lists would silently leave out what a key may not see.
        client.links()?;
        wait_for_defaults(client, timeout)?;
        let mut page = pages::first_page(client, "")?;
        pages::require_leader_contact(&page)?;
        let postponed = client.postponed_limits()?;
        let coming = |inbox| postponed.iter().find(|limits| limits.inbox == inbox).map(|limits| limits.change);
        let histories = client.histories()?;
        let mut inboxes = BTreeMap::new();
        let mut used = BTreeSet::new();
        loop {
            for status in &page.inboxes {
                let inbox = InboxDefinition {
                    is_pool: status.pool.is_some(),
                    order_by: status.order.as_ref().map(|order| order.by.clone()).unwrap_or_default(),
                    seal: status.seal.clone(),
                    rules: status.rules.changed_by(coming(Some(status.inbox)).unwrap_or_default()),
                    retention: normalize_retention(
                        history::lookup(&histories, status.inbox).and_then(|history| history.retention),
                    ),
                };
                inboxes.insert(status.name.clone(), inbox);
                if status.acked.0 + status.images > 0 {
                    used.insert(status.name.clone());
                }
            }
            let Some(last) = page.inboxes.last().filter(|_| page.more) else { break };
            page = client.inboxes("", &last.name)?;
        }
        let status = client.status()?;
        let Rules { max_images, max_bytes, .. } = coming(None).unwrap_or_default();
        let limits =
            ClusterSettings { inbox_images_max: max_images, inbox_bytes_max: max_bytes, ..ClusterSettings::default() };
        let (keys, sign_ins): (Vec<_>, Vec<_>) = client.keys()?.into_iter().partition(|key| key.parent.is_none());
        let mut current = CurrentDefinitions {
            cluster: status.cluster,
            settings: settings::changed(&status.settings, &limits),
            retain_ms: histories.default_ms,
            nodes: status.ring.members().len(),
            staying_nodes: status.ring.members().iter().filter(|member| member.leaving == LeaveMode::No).count(),
            inboxes,
            used,
            links: client.links()?.into_iter().map(|link| (link.name.clone(), link)).collect(),
            routes: client.routes()?.into_iter().map(|status| (status.route.name.clone(), status)).collect(),
            keys: keys
                .into_iter()
                .map(|key| (key.grant.key, KeyDefinition { grant: key.grant, is_restricted: key.is_restricted }))
                .collect(),
            sign_ins: sign_ins.len(),
            has_postponed_limits: !postponed.is_empty(),
        };
        current.find_remote_receivers(client)?;
        Ok(current)
    }

    /// Whether the name is local, or behind a link that takes images.
    pub fn reaches(&self, name: &str) -> bool {
        link_of(name).is_none_or(|link| self.links.get(link).is_some_and(|link| link.is_open))
    }

    /// Adds the receivers behind links, which only this prefix lists.
    fn find_remote_receivers(&mut self, client: &mut Client) -> Result<(), Error> {
        let mut after = Some(String::new());
        while let Some(last) = after {
            let page = client.inboxes(ALL_REMOTE, &last)?;
            after = page.inboxes.last().filter(|_| page.more).map(|last| last.name.clone());
            for status in page.inboxes {
                self.inboxes.insert(status.name, InboxDefinition { seal: status.seal, ..InboxDefinition::default() });
            }
        }
        Ok(())
    }
}

/// Waits until a new cluster has chosen its retention and its limits, a moment after it has formed. A plan that was
/// made earlier would skip the settings that only seem to be there.
fn wait_for_defaults(client: &mut Client, timeout: Duration) -> Result<(), Error> {
    let began = Instant::now();
    while client.status()?.is_enabling {
        if began.elapsed() >= timeout {
            return Err(ApplyError::StillForming.into());
        }
        thread::sleep(FORMING_PAUSE);
    }
    Ok(())
}

/// Maps all ways to retain nothing to one value.
pub fn normalize_retention(retention: Option<Retention>) -> Option<Retention> {
    retention.map(|retention| if retention.is_off() { Retention::OFF } else { retention })
}
