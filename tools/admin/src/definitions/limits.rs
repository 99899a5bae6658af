//! Checks a plan against the cluster's limits, so that it is not refused halfway.
//!
//! A plan adds before it removes, so what it prunes makes no room.

use std::collections::BTreeMap;

use client::{Options, Route, Rules};
use proto::capacity::ITEM_COST;
use proto::client::ClientRequest;
use proto::ids::{InboxId, RequestId};
use proto::limits::{GRANTS_MAX, LINKS_MAX};
use proto::links::{LinkAction, LinkChange, OUTBOXES};
use proto::members::ClusterChange;
use proto::pools::{InboxAction, InboxChange, POOLS_MAX};
use proto::routes::ROUTES_MAX;
use terminal::exit::{Cause, Failure};

use super::plan::Plan;
use super::present::Present;
use super::step::{Step, change_between};
use crate::status::survey;

/// How many of each thing a plan adds.
#[derive(Default)]
struct Added {
    inboxes: usize, // with the pools
    pools: usize,
    routes: usize,
    links: usize,
    keys: usize,
}

pub fn check(plan: &Plan<'_>, present: &Present, options: &Options) -> Result<(), Failure> {
    for change in &plan.changes {
        let subject = &change.subject;
        if let Some(fault) = fault_of_values(&change.step, present) {
            return Err(unchanged(Cause::Refused, &format!("{subject}: {fault}")));
        }
    }
    check_links(plan, present)?;
    let added = Added::by(plan, present);
    added.check_counts(present)?;
    added.check_memory(options)
}

impl Added {
    fn by(plan: &Plan<'_>, present: &Present) -> Added {
        let mut added = Added::default();
        for change in &plan.changes {
            match &change.step {
                Step::Inbox { before: None, after, .. } => {
                    added.inboxes += 1;
                    added.pools += usize::from(after.is_pool);
                }
                Step::Route { name, .. } if !present.routes.contains_key(*name) => added.routes += 1,
                Step::Link(_, link) if !present.links.contains_key(&link.name) => added.links += 1,
                Step::Key(key) if !present.keys.contains_key(&key.grant.key) => added.keys += 1,
                _ => {}
            }
        }
        added
    }

    fn check_counts(&self, present: &Present) -> Result<(), Failure> {
        let pools = present.inboxes.values().filter(|inbox| inbox.is_pool).count();
        for (what, count, most, remedy) in [
            ("pools", pools + self.pools, POOLS_MAX, ", or unregister others first"),
            ("routes", present.routes.len() + self.routes, ROUTES_MAX, ", or remove others first"),
            ("links", present.links.len() + self.links, LINKS_MAX, "; removed links count, too"),
            ("keys", present.keys.len() + present.sign_ins + self.keys, GRANTS_MAX, ", or revoke others first"),
        ] {
            if count > most {
                let text = format!("that makes {count} {what}, and a cluster has up to {most}: add fewer{remedy}");
                return Err(unchanged(Cause::Refused, &text));
            }
        }
        Ok(())
    }

    /// The leader registers a name while any memory is left. Links come first, and their outboxes are never refused.
    fn check_memory(&self, options: &Options) -> Result<(), Failure> {
        if self.inboxes == 0 {
            return Ok(());
        }
        // No node may have answered in time.
        let Some(memory) = survey::look_briefly(options).findings().memory() else { return Ok(()) };
        let used_bytes = memory.image_bytes + self.links as u64 * OUTBOXES * ITEM_COST;
        let room = memory.image_bytes_max.saturating_sub(used_bytes).div_ceil(ITEM_COST);
        if self.inboxes as u64 <= room {
            return Ok(());
        }
        let text = format!(
            "the cluster's memory has room for {room} of {} new inboxes: add fewer, receive or drop images, or raise \
             `memory_bytes`, on node {} first",
            self.inboxes, memory.node.0
        );
        Err(unchanged(Cause::NoRoom, &text))
    }
}

/// What a node would say to the step's request.
fn fault_of_values(step: &Step<'_>, present: &Present) -> Option<String> {
    let request = RequestId(1);
    let checked = match step {
        Step::Settings(settings) if settings.copies.map(usize::from) > Some(present.staying_nodes) => {
            return Some("`copies` needs as many nodes that stay: add nodes first, or lower it in the file".to_owned());
        }
        Step::Settings(settings) => {
            ClientRequest::ChangeCluster { request, change: ClusterChange::Set(*settings) }.check()
        }
        Step::Link(action, link) => {
            ClientRequest::ChangeLink { request, change: LinkChange { action: *action, link: link.clone() } }.check()
        }
        Step::Inbox { name, before, after } if after.rules != Rules::default() => {
            let rules = change_between(before.map(|before| before.rules).unwrap_or_default(), after.rules);
            let body = InboxAction::Configure { is_pool: after.is_pool, rules, seal: after.seal.clone() };
            InboxChange { name: (*name).to_owned(), inbox: InboxId(0), body }.check()
        }
        // A route that takes over an inbox's name begins with a default, which counts as a target.
        Step::Route { name, wanted, has_inbox: true, prunes } if !present.routes.contains_key(*name) => {
            let mut first = wanted.applied_to(&Route::new(name), true, *prunes);
            if first.default.is_empty() {
                first.default.push((*name).to_owned());
            }
            first.check()
        }
        _ => Ok(()),
    };
    checked.err().map(|error| error.to_string())
}

/// Each link leads to another cluster.
fn check_links(plan: &Plan<'_>, present: &Present) -> Result<(), Failure> {
    let mut names: BTreeMap<_, _> = present.links.values().map(|link| (link.cluster, &link.name)).collect();
    for change in &plan.changes {
        let Step::Link(LinkAction::Add, link) = &change.step else { continue };
        let first = *names.entry(link.cluster).or_insert(&link.name);
        let fault = if link.cluster == present.cluster {
            "it leads to this cluster itself: name another one".to_owned()
        } else if *first != link.name {
            format!("the link {first} already leads to that cluster: use that name")
        } else {
            continue;
        };
        return Err(unchanged(Cause::Refused, &format!("{}: {fault}", change.subject)));
    }
    Ok(())
}

fn unchanged(cause: Cause, text: &str) -> Failure {
    Failure::new(cause, format!("{text}. Nothing was changed"))
}
