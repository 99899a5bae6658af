//! Which routes and rules chose the image's receivers.

use proto::routes::Routed;

use super::{EventKind, ImageTrace, LogLocation};

impl ImageTrace {
    pub(super) fn emit_routes(&mut self, at: &LogLocation, routed: &Routed) {
        for (position, name) in routed.names.iter().enumerate() {
            let rules = match self.state.as_ref().map(|state| state.routes().rules().get(name)) {
                Some(Some(route)) => {
                    Some(routed.rules_of(position).filter_map(|rule| Some(route.rules.get(rule)?.number)).collect())
                }
                // The sender named an inbox beside the route.
                Some(None) => continue,
                None => None,
            };
            self.emit(at, EventKind::Routed { name: name.clone(), revision: routed.revision.0, rules });
        }
    }
}
