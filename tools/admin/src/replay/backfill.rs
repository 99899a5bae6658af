//! Which replays carry out `--before-route`.
//!
//! Each target of the route has missed other images, and gets a replay of its own. Version 0.2.0 made one *joint*
//! replay instead, of all earlier images to all receivers, under another key. That is still right where the rules
//! cannot be applied, and what it has sent must not be sent again.

use std::slice;

use client::ClientError;
use proto::error::Refusal;
use terminal::exit::{Cause, Failure};

use super::journal::Journal;
use super::replayer::Replayer;
use super::request::Request;

type Replays<'a> = Vec<Replayer<'a>>;

/// Divides the `joint` replay among its receivers, unless it has begun and can go on. `journals` are removed once
/// all replays have ended.
pub fn divide<'a>(mut joint: Replayer<'a>, name: &str, journals: &mut Vec<Journal>) -> Result<Replays<'a>, Failure> {
    let request = joint.request;
    let text = format!("--before-route: {name:?} is none of the routes that your key may read: see `helio route list`");
    let route = joint.client.route(name)?.ok_or_else(|| Failure::new(Cause::Usage, text))?;
    joint.query.before = Some(route.revision);
    let mut replays = Replays::new();
    let mut others = Vec::new();
    for receiver in &joint.receivers {
        let missed = joint.query.clone().missed_by(&route, receiver);
        match joint.client.find(&missed.clone().at(0)) {
            Ok(_) => replays.push(Replayer::connect(request, slice::from_ref(receiver), missed)?),
            Err(ClientError::Refused {
                refusal: Refusal::BadRequest | Refusal::NotPermitted | Refusal::VersionUnsupported,
                text,
            }) => {
                note!("{receiver} gets every image from before the route's last change, by no rule: {text}.");
                others.push(receiver.clone());
            }
            Err(error) => return Err(error.into()),
        }
    }
    if replays.is_empty() {
        return Ok(vec![joint]);
    }
    if !others.is_empty() {
        replays.push(Replayer::connect(request, &others, joint.query.clone())?);
    }
    if request.dry_run { Ok(replays) } else { after_joint(joint, replays, journals) }
}

/// Continues the joint replay if it alone has begun. Otherwise `replays` leave out what it has sent.
fn after_joint<'a>(
    mut joint: Replayer<'a>,
    mut replays: Replays<'a>,
    journals: &mut Vec<Journal>,
) -> Result<Replays<'a>, Failure> {
    let Request { idempotency_key, restart, .. } = joint.request;
    // With one receiver, both kinds have the same journal.
    let mut journal = if replays.len() > 1 { Some(joint.journal()?) } else { None };
    let unfinished = match &mut journal {
        Some(journal) if !restart => journal.load()?,
        _ => None,
    };
    let key = match &unfinished {
        Some(plan) => Some(plan.key.clone()),
        None => idempotency_key.as_ref().map(|key| joint.identity_under(key)),
    };
    if let Some(key) = key {
        let sent = joint.progress(&key)?;
        let is_route_unchanged = joint.query.before.is_some_and(|revision| revision.0 < sent.session.0);
        let can_go_on = unfinished.is_some() || sent.upto.0 > 0 && is_route_unchanged;
        if can_go_on && !has_begun(&mut replays)? {
            return Ok(vec![joint]);
        }
        if sent.upto.0 > 0 {
            note!("An earlier run of this command has come to place {}: only later images are replayed.", sent.upto);
        }
        replays.iter_mut().for_each(|replayer| replayer.sent_upto = sent.upto.0);
    }
    match journal {
        Some(journal) if *restart => journal.remove()?,
        journal => journals.extend(journal),
    }
    Ok(replays)
}

fn has_begun(replays: &mut Replays<'_>) -> Result<bool, Failure> {
    for replayer in replays {
        let key = replayer.key()?;
        if replayer.progress(&key)?.upto.0 > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}
