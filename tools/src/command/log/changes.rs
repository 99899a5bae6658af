//! Records that change an inbox, as the inspector shows them. Which image a lease gets is not in its record:
//! `helio trace` knows.

use admin::inboxes::rules;
use proto::ids::InboxSeq;
use proto::pools::{InboxAction, InboxChange};
use proto::postponed_limits::{ALL_INBOXES, Postponement};
use proto::workers::WorkerInfo;
use serde_json::{Value, json};

pub fn text_of(change: &InboxChange, worker: Option<&WorkerInfo>) -> String {
    let list = |places: &[InboxSeq]| places.iter().map(InboxSeq::to_string).collect::<Vec<_>>().join(" ");
    let what = match &change.body {
        InboxAction::Configure { is_pool, rules, seal, order_by } => {
            let order = (!order_by.is_empty()).then(|| format!("ordered by {order_by}"));
            let kind = if *is_pool { "registered as a pool" } else { "registered" }.to_owned();
            let sealed = (!seal.is_empty()).then(|| format!("sealed for {seal}"));
            [kind].into_iter().chain(order).chain(rules::text_of(rules)).chain(sealed).collect::<Vec<_>>().join(", ")
        }
        InboxAction::Lease { lease, place, done, .. } => {
            let done = if done.0 == 0 { String::new() } else { format!("place {done} is done, and ") };
            let place = if place.0 == 0 { "the next image".to_owned() } else { format!("place {place}") };
            format!("{done}lease {lease:016x} takes {place}")
        }
        InboxAction::Renew { lease, .. } => format!("lease {lease:016x} is renewed"),
        InboxAction::Done { places } => format!("done at place {}", list(places)),
        InboxAction::GiveBack { lease, how, reason } => format!("lease {lease:016x} gives back ({how:?}): {reason:?}"),
        InboxAction::Retry { places } => format!("new attempts for place {}", list(places)),
        InboxAction::Discard { places, is_received: true, lease: proto::dedup::WITHDRAWAL_LEASE } => {
            format!("taken back by its sender at place {}", list(places))
        }
        InboxAction::Discard { places, is_received, lease } => {
            let under = if *lease == 0 { String::new() } else { format!(", if lease {lease:016x} has it") };
            format!("{} at place {}{under}", if *is_received { "received" } else { "deleted" }, list(places))
        }
        InboxAction::EnforceLimits { .. } => "leases end whose time is over, and limits are kept".to_owned(),
    };
    let who = name_of(worker).map(|name| format!(", worker {name:?}"));
    let batch =
        worker.filter(|worker| worker.batch > 1).map(|worker| format!(", in a batch of up to {}", worker.batch));
    format!("inbox {:?}: {what}{}{}", change.name, batch.unwrap_or_default(), who.unwrap_or_default())
}

pub fn json_of(change: &InboxChange, worker: Option<&WorkerInfo>) -> Value {
    let of_places = |action, places: &[InboxSeq]| json!({ "action": action, "places": Vec::from_iter(places.iter().map(|place| place.0)) });
    let id = |lease: &u64| format!("{lease:016x}");
    let mut body = match &change.body {
        InboxAction::Configure { is_pool, rules, seal, order_by } => {
            let order_by = (!order_by.is_empty()).then_some(order_by);
            json!({ "action": "configure", "pool": is_pool, "rules": rules::json_of(rules), "key": seal, "order_by": order_by })
        }
        InboxAction::Lease { lease, lease_ms, place, done, wait_ms: _ } => {
            json!({ "action": "lease", "lease": id(lease), "lease_ms": lease_ms, "place": place.0, "done": done.0 })
        }
        InboxAction::Renew { lease, lease_ms } => {
            json!({ "action": "renew", "lease": id(lease), "lease_ms": lease_ms })
        }
        InboxAction::Done { places } => of_places("done", places),
        InboxAction::GiveBack { lease, how, reason } => {
            json!({ "action": "give-back", "lease": id(lease), "how": format!("{how:?}").to_lowercase(), "reason": reason })
        }
        InboxAction::Retry { places } => of_places("revive", places),
        InboxAction::Discard { places, is_received, lease } => {
            let mut body = of_places(if *is_received { "receive" } else { "discard" }, places);
            body["lease"] = json!((*lease != 0).then(|| id(lease)));
            body
        }
        InboxAction::EnforceLimits { may_drop } => json!({ "action": "tidy", "may_drop": may_drop }),
    };
    body["name"] = json!(change.name);
    body["inbox"] = json!(change.inbox.0);
    body["worker"] = json!(name_of(worker));
    body["batch"] = json!(worker.map_or(0, |worker| worker.batch));
    body
}

fn name_of(worker: Option<&WorkerInfo>) -> Option<&str> {
    worker.map(|worker| worker.name.as_str()).filter(|name| !name.is_empty())
}

pub fn text_of_postponement(postponement: &Postponement) -> String {
    let Postponement { name, inbox, change, delay_ms } = postponement;
    let whose = if *inbox == ALL_INBOXES { "every inbox".to_owned() } else { format!("inbox {name:?}") };
    format!("{whose}: in {delay_ms} ms, {}", rules::text_of(change).join(", "))
}

pub fn json_of_postponement(postponement: &Postponement) -> Value {
    let Postponement { name, inbox, change, delay_ms } = postponement;
    json!({ "action": "postpone", "name": name, "inbox": inbox.0, "rules": rules::json_of(change), "delay_ms": delay_ms })
}
