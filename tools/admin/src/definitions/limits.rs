//! Checks a plan against the cluster's limits, so that it is not refused halfway.
//!
//! A plan adds before it removes, so what it prunes frees no capacity.

use std::collections::BTreeMap;

use heliograph::{Options, Route, Rules};
use proto::capacity::ITEM_COST_BYTES;
use proto::client::ClientRequest;
use proto::cluster_change::ClusterChange;
use proto::ids::{InboxId, RequestId};
use proto::limits::{GRANTS_MAX, LINKS_MAX};
use proto::links::{LinkAction, LinkChange, OUTBOXES};
use proto::pools::{InboxAction, InboxChange, POOLS_MAX};
use proto::routes::ROUTES_MAX;

use super::current::CurrentDefinitions;
use super::plan::ApplyPlan;
use super::step::{ApplyStep, change_between};
use crate::error::{ApplyError, Error};
use crate::status::survey;

/// How many of each thing a plan adds.
#[derive(Default)]
struct Added {
    /// Includes pools.
    inboxes: usize,
    pools: usize,
    routes: usize,
    links: usize,
    keys: usize,
}

pub fn check(plan: &ApplyPlan<'_>, current: &CurrentDefinitions, options: &Options) -> Result<(), Error> {
    for change in &plan.changes {
        if let Some(reason) = validate_step(&change.step, current) {
            return Err(ApplyError::WouldBeRefused { subject: change.subject.clone(), reason }.into());
        }
    }
    check_links(plan, current)?;
    let added = Added::from_plan(plan, current);
    added.check_counts(current)?;
    added.check_memory(options)
}

impl Added {
    fn from_plan(plan: &ApplyPlan<'_>, current: &CurrentDefinitions) -> Added {
        let mut added = Added::default();
        for change in &plan.changes {
            match &change.step {
                ApplyStep::Inbox { before: None, after, .. } => {
                    added.inboxes += 1;
                    added.pools += usize::from(after.is_pool);
                }
                ApplyStep::Route { name, .. } if !current.routes.contains_key(*name) => added.routes += 1,
                ApplyStep::Link(_, link) if !current.links.contains_key(&link.name) => added.links += 1,
                ApplyStep::Key(key) if !current.keys.contains_key(&key.grant.key) => added.keys += 1,
                _ => {}
            }
        }
        added
    }

    fn check_counts(&self, current: &CurrentDefinitions) -> Result<(), Error> {
        let pools = current.inboxes.values().filter(|inbox| inbox.is_pool).count();
        for (what, count, limit, remedy) in [
            ("pools", pools + self.pools, POOLS_MAX, ", or unregister others first"),
            ("routes", current.routes.len() + self.routes, ROUTES_MAX, ", or remove others first"),
            ("links", current.links.len() + self.links, LINKS_MAX, "; removed links count, too"),
            ("keys", current.keys.len() + current.sign_ins + self.keys, GRANTS_MAX, ", or revoke others first"),
        ] {
            if count > limit {
                return Err(ApplyError::TooMany { what, count, limit, remedy }.into());
            }
        }
        Ok(())
    }

    /// Checks that the nodes have memory for the new names. The leader registers a name while any memory is left. Links
    /// come first, and their outboxes are never refused.
    fn check_memory(&self, options: &Options) -> Result<(), Error> {
        if self.inboxes == 0 {
            return Ok(());
        }
        // No node may have answered in time.
        let Some(memory) = survey::collect_bounded(options).findings().memory() else { return Ok(()) };
        let used_bytes = memory.image_bytes + self.links as u64 * OUTBOXES * ITEM_COST_BYTES;
        let capacity = memory.image_bytes_max.saturating_sub(used_bytes).div_ceil(ITEM_COST_BYTES);
        if self.inboxes as u64 <= capacity {
            return Ok(());
        }
        Err(ApplyError::NoMemory { capacity, inboxes: self.inboxes, node: memory.node }.into())
    }
}

/// Why a node would refuse the step's request, if it would.
fn validate_step(step: &ApplyStep<'_>, current: &CurrentDefinitions) -> Option<String> {
    let request = RequestId(1);
    let checked = match step {
        ApplyStep::Settings(settings) if settings.copies.map(usize::from) > Some(current.staying_nodes) => {
            return Some("`copies` needs as many nodes that stay: add nodes first, or lower it in the file".to_owned());
        }
        ApplyStep::Settings(settings) => {
            ClientRequest::ChangeCluster { request, change: ClusterChange::Set(*settings) }.check()
        }
        ApplyStep::Link(action, link) => {
            ClientRequest::ChangeLink { request, change: LinkChange { action: *action, link: link.clone() } }.check()
        }
        ApplyStep::Inbox { name, before, after } if after.rules != Rules::default() => {
            let rules = change_between(before.map(|before| before.rules).unwrap_or_default(), after.rules);
            let body = InboxAction::Configure {
                is_pool: after.is_pool,
                rules,
                seal: after.seal.clone(),
                order_by: after.order_by.clone(),
            };
            InboxChange { name: (*name).to_owned(), inbox: InboxId(0), body }.check()
        }
        // A route that takes over an inbox's name begins with a default, which counts as a target.
        ApplyStep::Route { name, desired, has_inbox: true, prunes } if !current.routes.contains_key(*name) => {
            let mut first = desired.applied_to(&Route::new(name), true, *prunes);
            if first.default.is_empty() {
                first.default.push((*name).to_owned());
            }
            first.check()
        }
        _ => Ok(()),
    };
    checked.err().map(|error| error.to_string())
}

/// Checks that each link leads to a different cluster.
fn check_links(plan: &ApplyPlan<'_>, current: &CurrentDefinitions) -> Result<(), Error> {
    let mut names: BTreeMap<_, _> = current.links.values().map(|link| (link.cluster, &link.name)).collect();
    for change in &plan.changes {
        let ApplyStep::Link(LinkAction::Add, link) = &change.step else { continue };
        let first = *names.entry(link.cluster).or_insert(&link.name);
        let reason = if link.cluster == current.cluster {
            "it leads to this cluster itself: name another one".to_owned()
        } else if *first != link.name {
            format!("the link {first} already leads to that cluster: use that name")
        } else {
            continue;
        };
        return Err(ApplyError::WouldBeRefused { subject: change.subject.clone(), reason }.into());
    }
    Ok(())
}
