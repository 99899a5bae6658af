//! Which replays carry out `--before-route`.
//!
//! Each target of the route has missed other images, and gets a replay of its own. Receivers for which the rules cannot
//! be applied share one replay of all earlier images.

use std::slice;

use client::ClientError;
use proto::error::Refusal;
use terminal::exit::{Cause, Failure};

use super::replayer::Replayer;

/// Divides the `joint` replay among its receivers.
pub fn divide<'a>(mut joint: Replayer<'a>, name: &str) -> Result<Vec<Replayer<'a>>, Failure> {
    let request = joint.request;
    let text = format!("--before-route: {name:?} is none of the routes that your key may read: see `helio route list`");
    let route = joint.client.route(name)?.ok_or_else(|| Failure::new(Cause::Usage, text))?;
    joint.query.before = Some(route.revision);
    let mut replays = Vec::new();
    let mut others = Vec::new();
    for receiver in &joint.receivers {
        let missed = joint.query.clone().missed_by(&route, receiver);
        match joint.client.find(&missed.clone().at(0)) {
            Ok(_) => replays.push(Replayer::connect(request, slice::from_ref(receiver), missed)?),
            Err(ClientError::Refused { refusal: Refusal::BadRequest | Refusal::NotPermitted, text }) => {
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
    Ok(replays)
}
