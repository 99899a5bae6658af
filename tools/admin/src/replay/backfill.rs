//! Splits a backfill (`--before-route`) into one replay for each receiver.
//!
//! Each target of the route has missed other images, and gets a replay of its own.

use std::slice;

use super::replayer::Replayer;
use crate::error::{Error, ReplayError};

/// Divides the `joint` replay among its receivers. It fails if the rules cannot be applied for one of them.
pub fn divide<'a>(mut joint: Replayer<'a>, name: &str) -> Result<Vec<Replayer<'a>>, Error> {
    let request = joint.request;
    let route = joint.client.route(name)?.ok_or_else(|| ReplayError::UnknownRoute { name: name.to_owned() })?;
    let mut replays = Vec::new();
    for receiver in &joint.receivers {
        let missed = joint.query.clone().missed_by(&route, receiver);
        // No image has place 0, but the node checks the rights and the target.
        joint.client.find(&missed.clone().at(0))?;
        replays.push(Replayer::connect(request, slice::from_ref(receiver), missed)?);
    }
    Ok(replays)
}
