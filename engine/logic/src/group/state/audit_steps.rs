//! Derives the audit trail's entry for a log record. This runs before the record is applied, so that it can compare the
//! old values with the new ones.
//!
//! Nothing here reads a description: the audit trail must reveal nothing about the images.

use std::fmt::Display;
use std::time::Duration;

use proto::audit::AuditAction;
use proto::cluster_change::{ClusterSettings, LeaveMode, SeatChange};
use proto::grants::Grant;
use proto::history::{HistoryAction, HistoryChange};
use proto::ids::{InboxId, NodeId};
use proto::pools::{InboxAction, InboxChange};
use proto::postponed_limits::Postponement;
use proto::record::{Record, RecordBody};
use proto::routes::{Route, RouteChange, RouteRule};
use proto::rules::Rules;

use crate::group::state::audit_trail::AuditDraft;
use crate::group::state::cluster::ClusterState;
use crate::group::state::history::RetainedImages;
use crate::group::state::images::ImageTable;
use crate::group::state::inboxes::InboxTable;
use crate::group::state::keys::KeyTable;
use crate::group::state::routing::RouteTable;
use crate::group::state::shared::ApplyOutcome;
use crate::group::state::shared::ApplyRule;

/// The parts of the state that a record is compared with.
pub(super) struct StateBefore<'a> {
    pub(super) cluster: &'a ClusterState,
    pub(super) keys: &'a KeyTable,
    pub(super) images: &'a ImageTable,
    pub(super) inboxes: &'a InboxTable,
    pub(super) history: &'a RetainedImages,
    pub(super) routes: &'a RouteTable,
}

/// What a log record does if it succeeds; `None` if that is not audited.
pub(super) fn audit_draft(state: &StateBefore<'_>, record: &Record) -> Option<AuditDraft> {
    let member = |node: &NodeId, detail: &str| Some(step(AuditAction::Member, &format!("node {}", node.0), detail));
    match &record.body {
        RecordBody::RingChange { .. } | RecordBody::Gone { .. } | RecordBody::Removed { .. }
            if !ApplyRule::MemberAudit.applies_in(state.cluster.versions().enabled()) =>
        {
            None
        }
        RecordBody::RingChange { node, rejoin: Some(_), .. } => match state.cluster.members().ring().member(*node) {
            Some(_) => member(node, "rejoined with a new data directory"),
            None => member(node, "joined"),
        },
        RecordBody::Gone { node, .. } => member(node, "given up"),
        RecordBody::Removed { node, .. } => member(node, "removed"),
        _ if record.by.is_none() => None,
        RecordBody::Leave { node, leaving: LeaveMode::No } => member(node, "stays"),
        RecordBody::Leave { node, leaving: LeaveMode::Safely } => member(node, "leaves"),
        RecordBody::Leave { node, leaving: LeaveMode::Anyway } => member(node, "leaves, even if images are lost"),
        RecordBody::Seat(SeatChange { node, weight, zone }) => {
            member(node, &joined([named("weight", weight.as_ref()), named("zone", zone.as_ref())]))
        }
        RecordBody::Set(settings) => Some(step(AuditAction::Setting, "", &settings_text(settings))),
        RecordBody::RepairRate { bytes_per_second } => {
            Some(step(AuditAction::Setting, "", &joined([named("repair-rate-min", Some(bytes_per_second))])))
        }
        RecordBody::Grant(grant) => grant_step(state, grant, false),
        RecordBody::Restrict(grant) => grant_step(state, grant, true),
        RecordBody::Register { name, seal } => registration_step(state, name, false, Rules::default(), seal, ""),
        RecordBody::Postpone(Postponement { name, change, delay_ms, .. }) => {
            let action = if name.is_empty() { AuditAction::Setting } else { AuditAction::Inbox };
            Some(step(action, name, &format!("after {} s: {}", delay_ms / 1000, rules_text(*change))))
        }
        RecordBody::ChangeRoute(change) => route_step(state, change),
        RecordBody::ChangeLink(change) => {
            Some(step(AuditAction::Link, &change.link.name, &format!("{:?}", change.action).to_lowercase()))
        }
        RecordBody::Forward(forward) => {
            let detail = format!("to {}", forward.receivers.join(","));
            Some(AuditDraft {
                images: 1,
                ..step(AuditAction::Replay, state.inboxes.name_of(forward.source.0)?, &detail)
            })
        }
        RecordBody::Dropped { inbox, unregister, .. } => drop_step(state, *inbox, *unregister),
        RecordBody::ChangeInbox(change, _) => inbox_step(state, change),
        RecordBody::ChangeHistory(change) => history_step(state, change),
        _ => None,
    }
}

fn grant_step(state: &StateBefore<'_>, grant: &Grant, is_restricted: bool) -> Option<AuditDraft> {
    let was_restricted =
        state.keys.restrictions().get(&grant.key).is_some_and(|restrictions| restrictions.is_restricted);
    if state.keys.grants().get(&grant.key).is_some_and(|known| **known == *grant) && was_restricted >= is_restricted {
        return None;
    }
    let list = |flag, names: &[String]| if names.is_empty() { None } else { named(flag, Some(names.join(","))) };
    let rights = joined([
        grant.administer.then(|| "admin".to_owned()),
        list("send-as", &grant.send_as),
        list("send-to", &grant.send_to),
        list("receive", &Vec::from_iter(grant.receiving().map(str::to_owned))),
        list("read", &Vec::from_iter(grant.reading().map(str::to_owned))),
        grant.may_audit().then(|| "audit".to_owned()),
        (is_restricted || was_restricted).then(|| "no-manage".to_owned()),
        named("until-ms", (grant.until_ms > 0).then_some(grant.until_ms)),
    ]);
    let detail = format!("{}: {}", grant.key.short(), if grant.is_revoked() { "revoked" } else { &rights });
    Some(step(AuditAction::Key, &grant.name, &detail))
}

/// Receivers and workers register at every start. A registration that changes nothing is not audited.
fn registration_step(
    state: &StateBefore<'_>,
    name: &str,
    is_pool: bool,
    change: Rules,
    seal: &str,
    order_by: &str,
) -> Option<AuditDraft> {
    let inbox = state.inboxes.id_of(name);
    let keeps_rules = |inbox| {
        let rules = state.inboxes.rules_of(inbox);
        let postponed = state.inboxes.postponed_change(inbox);
        rules.changed_by(change) == rules && postponed.limits_without(change) == postponed
    };
    let detail = joined([
        inbox.is_none().then(|| if is_pool { "registered as a pool" } else { "registered" }.to_owned()),
        named("order-by", Some(order_by).filter(|order_by| !order_by.is_empty() && inbox.is_none())),
        (change != Rules::default() && !inbox.is_some_and(keeps_rules)).then(|| rules_text(change)),
        named("public-key", Some(seal).filter(|seal| !seal.is_empty() && *seal != state.inboxes.seal_of(name))),
    ]);
    if detail.is_empty() { None } else { Some(step(AuditAction::Inbox, name, &detail)) }
}

fn drop_step(state: &StateBefore<'_>, inbox: InboxId, unregister: bool) -> Option<AuditDraft> {
    let name = state.inboxes.name_of(inbox)?;
    Some(if unregister {
        step(AuditAction::Inbox, name, "unregistered")
    } else {
        step(AuditAction::Drop, name, "waiting")
    })
}

fn inbox_step(state: &StateBefore<'_>, InboxChange { name, body, .. }: &InboxChange) -> Option<AuditDraft> {
    match body {
        InboxAction::Configure { is_pool, rules, seal, order_by } => {
            registration_step(state, name, *is_pool, *rules, seal, order_by)
        }
        InboxAction::Retry { .. } => Some(step(AuditAction::Retry, name, "")),
        InboxAction::Discard { is_received: false, .. } => Some(step(AuditAction::Drop, name, "waiting")),
        _ => None,
    }
}

fn history_step(state: &StateBefore<'_>, HistoryChange { name, inbox, body }: &HistoryChange) -> Option<AuditDraft> {
    match body {
        HistoryAction::Retain { retention } if *retention == state.inboxes.retention_of(*inbox) => None,
        HistoryAction::Retain { retention: None } => Some(step(AuditAction::Inbox, name, "retains by default")),
        HistoryAction::Retain { retention: Some(limits) } => {
            let limits = joined([named("retain-for-ms", limits.for_ms), named("retain-bytes", limits.bytes)]);
            Some(step(AuditAction::Inbox, name, if limits.is_empty() { "retains for ever" } else { &limits }))
        }
        HistoryAction::RetainByDefault { for_ms } => {
            if Duration::from_millis(*for_ms) == state.history.default_retention() {
                return None;
            }
            Some(step(AuditAction::Setting, "", &format!("retain-for-ms={for_ms}")))
        }
        HistoryAction::DeleteWaiting { .. } => Some(step(AuditAction::Drop, name, "waiting")),
        HistoryAction::DeleteRetained { .. } => Some(step(AuditAction::Drop, name, "retained")),
        // The outcome counts places, not images, so the count is set here.
        HistoryAction::Erase { record, .. } if name.is_empty() => {
            let is_new = state.images.owner_of(*record).is_some_and(|owner| !owner.is_erased);
            if is_new { Some(AuditDraft { images: 1, ..step(AuditAction::Erase, "", "") }) } else { None }
        }
        HistoryAction::Erase { .. } => Some(step(AuditAction::Erase, name, "")),
        HistoryAction::EraseAll { order, .. } => Some(step(AuditAction::Erase, name, order)),
        HistoryAction::NoteErasure { order, images } => {
            Some(AuditDraft { images: *images, is_running_total: true, ..step(AuditAction::Erase, "", order) })
        }
        // The detail omits the place, so that undos merge into one event and cannot push all others out of the trail.
        HistoryAction::Undo { reviewer, result, .. } => {
            let decision = if result.is_some() { "sent on" } else { "done" };
            Some(step(AuditAction::Undo, name, &format!("{decision} by {reviewer}")))
        }
        HistoryAction::NoteArchive { address, id } => {
            let is_known =
                state.history.archives().iter().any(|known| known.pool == *name && known.matches(address, *id));
            if is_known { None } else { Some(step(AuditAction::Inbox, name, &format!("archived to {address}"))) }
        }
        HistoryAction::ForgetArchive { address } => {
            let is_known = state.history.archives().iter().any(|known| known.address == *address);
            if is_known { Some(step(AuditAction::Setting, "", &format!("forgot the archive {address}"))) } else { None }
        }
        HistoryAction::Trim { .. } => None,
    }
}

fn route_step(state: &StateBefore<'_>, change: &RouteChange) -> Option<AuditDraft> {
    let new = &*change.route;
    let old = state.routes.rules().get(&new.name);
    if change.revision != state.routes.revision() || change.is_removed && old.is_none() {
        return None;
    }
    let none = Route::default();
    let old = old.map_or(&none, |route| route);
    let added = new.rules.iter().filter(|rule| !old.rules.contains(rule));
    let removed = old.rules.iter().filter(|rule| !new.rules.contains(rule));
    let changes = removed
        .map(|rule| format!("removed rule {}", rule.number))
        .chain(added.map(|rule| format!("added rule {}: {}", rule.number, route_rule_text(rule))))
        .chain(named("default", (old.default != new.default).then(|| new.default.join(","))));
    let detail = if change.is_removed { "removed".to_owned() } else { Vec::from_iter(changes).join("; ") };
    if detail.is_empty() { None } else { Some(step(AuditAction::Route, &new.name, &detail)) }
}

impl AuditDraft {
    /// Adds the number of images from the outcome. Returns `None` if the record had no effect.
    pub(crate) fn with_outcome(mut self, outcome: &ApplyOutcome) -> Option<AuditDraft> {
        let images = match outcome {
            ApplyOutcome::Ignored
            | ApplyOutcome::Nothing
            | ApplyOutcome::Inbox(Err(_), _)
            | ApplyOutcome::Dropped(None, _) => return None,
            ApplyOutcome::Inbox(Ok(changed), _) | ApplyOutcome::History(changed, ..) => changed.images,
            ApplyOutcome::Dropped(Some(dropped), _) => dropped.images,
            _ => 0,
        };
        if self.images == 0 {
            self.images = images;
        }
        if self.images > 0 || self.is_running_total || !self.action.counts_images() { Some(self) } else { None }
    }
}

fn step(action: AuditAction, subject: &str, detail: &str) -> AuditDraft {
    AuditDraft { action, subject: subject.to_owned(), detail: detail.to_owned(), images: 0, is_running_total: false }
}

fn named(name: &str, value: Option<impl Display>) -> Option<String> {
    Some(format!("{name}={}", value?))
}

fn joined(parts: impl IntoIterator<Item = Option<String>>) -> String {
    Vec::from_iter(parts.into_iter().flatten()).join(" ")
}

fn settings_text(settings: &ClusterSettings) -> String {
    let ClusterSettings { copies, image_bytes_max, gone_s, voters, inbox_images_max, inbox_bytes_max } = *settings;
    joined([
        named("copies", copies),
        named("image-bytes-max", image_bytes_max),
        named("gone-seconds", gone_s),
        named("voters", voters),
        named("inbox-images-max", inbox_images_max),
        named("inbox-bytes-max", inbox_bytes_max),
    ])
}

fn rules_text(rules: Rules) -> String {
    let Rules { max_images, max_bytes, keep_ms, drops_oldest, lease_ms, attempt_ms, attempts, delay_ms, stops_key } =
        rules;
    joined([
        named("max-images", max_images),
        named("max-bytes", max_bytes),
        named("keep-for-ms", keep_ms),
        named("when-full", drops_oldest.map(|drops| if drops { "drop-oldest" } else { "refuse" })),
        named("lease-ms", lease_ms),
        named("attempt-time-ms", attempt_ms),
        named("attempts", attempts),
        named("retry-after-ms", delay_ms),
        named("when-failed", stops_key.map(|stops| if stops { "stop-key" } else { "set-aside" })),
    ])
}

fn route_rule_text(rule: &RouteRule) -> String {
    let patterns =
        [("from", &rule.sender), ("origin", &rule.origin), ("path", &rule.path), ("content-type", &rule.content_type)];
    let patterns = patterns.map(|(name, pattern)| named(name, Some(pattern).filter(|pattern| !pattern.is_empty())));
    let labels = rule.labels.labels().map(|(key, value)| named(&format!("label.{key}"), Some(value)));
    let times =
        [named("modified-since-ms", rule.modified_since_ms), named("modified-until-ms", rule.modified_until_ms)];
    joined([named("to", Some(rule.to.join(",")))].into_iter().chain(patterns).chain(labels).chain(times))
}
