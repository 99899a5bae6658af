//! Finds the changes of a plan that need consent: those that cannot be undone, or that shut senders out.

use heliograph::{Client, Options, Retention, Route, Rules};
use proto::cluster_change::ClusterSettings;
use proto::grants::KeyId;
use proto::inboxes::InboxStatus;
use ring::digest::{SHA256, digest};

use super::current::{CurrentDefinitions, InboxDefinition};
use super::plan::ApplyPlan;
use super::step::{ApplyStep, change_between};
use crate::error::{ApplyError, Error};
use crate::inboxes::history;
use crate::inboxes::limit_changes::{DeletionEstimate, explain_cluster_limits};
use crate::observer::{Notice, Observer};
use crate::routing::effects::{risk, starvation_warning};
use crate::settings;
use crate::text::numbers::counted;
use crate::text::utc_time::now_ms;

/// Refuses a plan that takes the rights of its own key: it could neither finish nor be repeated.
pub fn check_own_key(plan: &ApplyPlan<'_>, options: &Options) -> Result<(), Error> {
    let Some(Ok(own)) = options.key.as_ref().map(|key| key.load()) else { return Ok(()) };
    let hash = digest(&SHA256, own.certificate().map_or(own.token(), |certificate| certificate.as_ref()));
    let is_own = |id: &KeyId| id.0 == hash.as_ref();
    for change in &plan.changes {
        let ends_own_key = match &change.step {
            ApplyStep::Key(key) => {
                is_own(&key.grant.key) && (!key.grant.administer || (1..=now_ms()).contains(&key.grant.until_ms))
            }
            ApplyStep::RemoveKey(id) => is_own(id),
            _ => false,
        };
        if ends_own_key {
            return Err(ApplyError::EndsOwnKey { subject: change.subject.clone() }.into());
        }
    }
    Ok(())
}

/// Lists each reason to ask the user before the plan is applied.
pub fn risks(
    client: &mut Client,
    plan: &ApplyPlan<'_>,
    current: &CurrentDefinitions,
    observer: &dyn Observer,
) -> Result<Vec<String>, Error> {
    let mut set = ClusterSettings::default();
    let mut default_ms = current.retain_ms;
    for change in &plan.changes {
        match &change.step {
            ApplyStep::Settings(more) => set = settings::changed(&set, more),
            ApplyStep::DefaultRetention(ms) => default_ms = *ms,
            _ => {}
        }
    }
    let limits = Rules { max_images: set.inbox_images_max, max_bytes: set.inbox_bytes_max, ..Rules::default() };
    let mut images =
        explain_cluster_limits(client, limits, observer)?.images + trimmed(client, plan, default_ms, observer)?;
    let mut risks = Vec::new();
    let mut keys = 0;
    for change in &plan.changes {
        match &change.step {
            ApplyStep::Inbox { name, before: Some(before), after } => {
                images += over_limits(client, name, before, after, limits, observer)?;
                if !before.seal.is_empty() && before.seal != after.seal {
                    risks.push(format!("'{name}' would get another public key"));
                }
            }
            ApplyStep::RemoveInbox { name, seen } => {
                let inbox = client.inbox(name)?;
                images += removed_with(client, seen.get_or_init(|| inbox), observer)?;
            }
            ApplyStep::Route { name, desired, has_inbox, prunes } => {
                let known = current.routes.get(*name);
                let before = known.map_or_else(|| Route::new(name), |known| Route::clone(&known.route));
                let after = desired.applied_to(&before, *has_inbox, *prunes);
                risks.extend(known.and_then(|known| risk(known, &after)));
                let is_fed = plan.is_in_use(name) && (known.is_none() || before.feeds_own_inbox());
                if *has_inbox && is_fed && !after.feeds_own_inbox() {
                    risks.push(starvation_warning(name));
                }
            }
            ApplyStep::RemoveRoute(name) if !plan.has_inbox(name) => {
                risks.extend(risk(&current.routes[*name], &Route::new(name)));
            }
            ApplyStep::RemoveKey(_) => keys += 1,
            _ => {}
        }
    }
    if keys > 0 {
        risks.push(format!("{} would be revoked for good", counted(keys, "key")));
    }
    if images > 0 {
        risks.push(format!("up to {} would be deleted", counted(images, "image")));
    }
    Ok(risks)
}

/// What an inbox loses by its new limits. If it begins to drop, the cluster's new `limits` count, too.
fn over_limits(
    client: &mut Client,
    name: &str,
    before: &InboxDefinition,
    after: &InboxDefinition,
    limits: Rules,
    observer: &dyn Observer,
) -> Result<u64, Error> {
    let mut change = change_between(before.rules, after.rules).limits();
    if change == Rules::default() {
        return Ok(0);
    }
    if change.is_dropping() {
        let lower = |own: Option<u64>, most: Option<u64>| most.map(|most| own.map_or(most, |own| own.min(most)));
        change.max_images = lower(after.rules.max_images, limits.max_images).or(change.max_images);
        change.max_bytes = lower(after.rules.max_bytes, limits.max_bytes).or(change.max_bytes);
    }
    let inbox = client.inbox(name)?;
    let mut loss = DeletionEstimate::default();
    loss.add(client, &inbox, change, observer)?;
    loss.add_expiring(client, &inbox, change, observer)?;
    Ok(loss.images + loss.retained())
}

/// What inboxes lose by their own new retention, or by the cluster's.
fn trimmed(client: &mut Client, plan: &ApplyPlan<'_>, default_ms: u64, observer: &dyn Observer) -> Result<u64, Error> {
    let all = client.histories()?;
    let mut loss = DeletionEstimate::default();
    for inbox in all.inboxes.iter().filter(|inbox| inbox.images > 0 && plan.has_inbox(&inbox.name)) {
        let planned = plan.changes.iter().find_map(|change| match &change.step {
            ApplyStep::Inbox { name, after, .. } if *name == inbox.name => Some(after.retention),
            _ => None,
        });
        let after = planned.unwrap_or(inbox.retention);
        if after != inbox.retention {
            loss.add_trimmed(client, inbox, after, observer)?;
        }
        if after.is_none() && default_ms < all.default_ms {
            loss.add_trimmed(client, inbox, Some(Retention::new(Some(default_ms), None)), observer)?;
        }
    }
    Ok(loss.retained())
}

/// The images that go with an inbox that is removed. As for `helio unregister`, the default history needs no consent.
fn removed_with(client: &mut Client, inbox: &InboxStatus, observer: &dyn Observer) -> Result<u64, Error> {
    let history = history::for_inbox(client, &inbox.name)?.unwrap_or_default();
    if inbox.images + history.images > 0 {
        observer.on_notice(Notice::RemovalDeletes {
            inbox: &inbox.name,
            waiting: inbox.images,
            retained: history.images,
        });
    }
    Ok(inbox.images + history.retention.map_or(0, |_| history.images))
}
