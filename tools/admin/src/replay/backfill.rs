//! Which replays carry out `--before-route`.
//!
//! Each target of the route has missed other images, and gets a replay of its own.

use std::slice;

use terminal::exit::{Cause, Failure};

use super::replayer::Replayer;

/// Divides the `joint` replay among its receivers. It fails if the rules cannot be applied for one of them.
pub fn divide<'a>(mut joint: Replayer<'a>, name: &str) -> Result<Vec<Replayer<'a>>, Failure> {
    let request = joint.request;
    let text = format!("--before-route: {name:?} is none of the routes that your key may read: see `helio route list`");
    let route = joint.client.route(name)?.ok_or_else(|| Failure::new(Cause::Usage, text))?;
    let mut replays = Vec::new();
    for receiver in &joint.receivers {
        let missed = joint.query.clone().missed_by(&route, receiver);
        // No image has place 0, but the node checks the rights and the target.
        joint.client.find(&missed.clone().at(0))?;
        replays.push(Replayer::connect(request, slice::from_ref(receiver), missed)?);
    }
    Ok(replays)
}
