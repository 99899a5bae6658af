//! The definitions that a cluster has.

use std::collections::{BTreeMap, BTreeSet};

use client::{Client, Retention, RouteStatus, Rules};
use proto::grants::{Grant, KeyId};
use proto::links::{ALL_REMOTE, Link, link_of};
use proto::members::Settings;
use proto::name::check_name;

use crate::command::cluster::settings;
use crate::command::list;
use crate::exit::Failure;
use crate::history;

/// It has every change that was confirmed before it was read. Postponed limits count as begun.
pub struct Present {
    pub settings: Settings,
    pub retain_ms: u64,
    pub nodes: usize,
    pub inboxes: BTreeMap<String, Inbox>, // also receivers behind links, but no outboxes
    pub links: BTreeMap<String, Link>,    // also removed ones
    pub routes: BTreeMap<String, RouteStatus>,
    pub keys: BTreeMap<KeyId, Key>, // without sign-ins and revoked tokens
    pub has_postponed_limits: bool,
    /// Receivers behind links that are registered, and were not found.
    pub unlisted: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inbox {
    pub is_pool: bool,
    pub seal: String,
    pub rules: Rules,
    pub retention: Option<Retention>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    pub grant: Grant,
    pub is_restricted: bool,
}

impl Present {
    /// Fails without a leader, or without an administrator's key.
    pub fn read(client: &mut Client) -> Result<Present, Failure> {
        // Only administrators may ask this. The other lists would silently leave out what a key may not see.
        client.links()?;
        let mut page = list::first_page(client, "")?;
        list::need_contact(&page)?;
        let postponed = client.postponed_limits()?;
        let coming = |inbox| postponed.iter().find(|limits| limits.inbox == inbox).map(|limits| limits.change);
        let histories = client.histories()?;
        let mut inboxes = BTreeMap::new();
        loop {
            for status in &page.inboxes {
                let inbox = Inbox {
                    is_pool: status.pool.is_some(),
                    seal: status.seal.clone(),
                    rules: status.rules.changed_by(coming(Some(status.inbox)).unwrap_or_default()),
                    retention: normal(history::among(&histories, status.inbox).and_then(|history| history.retention)),
                };
                inboxes.insert(status.name.clone(), inbox);
            }
            let Some(last) = page.inboxes.last().filter(|_| page.more) else { break };
            page = client.inboxes("", &last.name)?;
        }
        let status = client.status()?;
        let Rules { max_images, max_bytes, .. } = coming(None).unwrap_or_default();
        let limits = Settings { inbox_images_max: max_images, inbox_bytes_max: max_bytes, ..Settings::default() };
        let keys = client.keys()?.into_iter().filter(|key| key.parent.is_none());
        let mut present = Present {
            settings: settings::changed(&status.settings, &limits),
            retain_ms: histories.default_ms,
            nodes: status.ring.members().len(),
            inboxes,
            links: client.links()?.into_iter().map(|link| (link.name.clone(), link)).collect(),
            routes: client.routes()?.into_iter().map(|status| (status.route.name.clone(), status)).collect(),
            keys: keys.map(|key| (key.grant.key, Key { grant: key.grant, is_restricted: key.is_restricted })).collect(),
            has_postponed_limits: !postponed.is_empty(),
            unlisted: 0,
        };
        present.unlisted = status.clients.saturating_sub(present.inboxes.len() as u64);
        present.find_remote_receivers(client)?;
        Ok(present)
    }

    /// Whether the name is local, or behind a link that takes images.
    pub fn reaches(&self, name: &str) -> bool {
        link_of(name).is_none_or(|link| self.links.get(link).is_some_and(|link| link.is_open))
    }

    /// Older nodes list `gallery@east` only for the prefix `gallery@`. For them this tries every name that it knows.
    fn find_remote_receivers(&mut self, client: &mut Client) -> Result<(), Failure> {
        let targets = self.routes.values().flat_map(|status| status.route.targets());
        let patterns = self.keys.values().flat_map(|key| &key.grant.send_to);
        let others = patterns.chain(self.inboxes.keys()).map(String::as_str);
        let names = targets.chain(others).filter_map(|name| name.split('@').next());
        let prefixes: BTreeSet<String> =
            names.filter(|name| check_name(name).is_ok()).map(|name| format!("{name}@")).collect();
        for prefix in [ALL_REMOTE.to_owned()].into_iter().chain(prefixes) {
            let mut after = Some(String::new());
            while let Some(last) = after.filter(|_| self.unlisted > 0) {
                let page = client.inboxes(&prefix, &last)?;
                after = page.inboxes.last().filter(|_| page.more).map(|last| last.name.clone());
                self.unlisted = self.unlisted.saturating_sub(page.inboxes.len() as u64);
                for status in page.inboxes {
                    self.inboxes.insert(status.name, Inbox { seal: status.seal, ..Inbox::default() });
                }
            }
        }
        Ok(())
    }
}

/// All ways to retain nothing become one.
pub fn normal(retention: Option<Retention>) -> Option<Retention> {
    retention.map(|retention| if retention.is_off() { Retention::OFF } else { retention })
}
