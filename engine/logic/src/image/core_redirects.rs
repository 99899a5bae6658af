//! Redirects images from a full core to another core of the same node, for a short time. Without this cache, every
//! image would be sent twice.

use proto::ids::{CoreAddress, CoreId};
use proto::time::Timestamp;

use crate::io::events::Now;
use crate::io::limits::REDIRECT_TTL;
use crate::io::small_map::SmallMap;

/// Maps each full core to the core of the same node that takes its images. At most one entry for each core of the
/// cluster.
#[derive(Debug, Default)]
pub(super) struct CoreRedirects {
    /// The substitute core, and when the redirect expires.
    by_planned: SmallMap<CoreAddress, (CoreId, Timestamp)>,
}

impl CoreRedirects {
    pub fn add(&mut self, planned: CoreAddress, other: CoreId, now: Now) {
        self.by_planned.insert(planned, (other, now.mono + REDIRECT_TTL));
    }

    /// Where images for that core go now.
    pub fn resolve(&self, planned: CoreAddress) -> CoreAddress {
        self.by_planned.get(&planned).map_or(planned, |&(core, _)| CoreAddress { core, ..planned })
    }

    pub fn on_tick(&mut self, now: Now) {
        self.by_planned.retain(|_, (_, until)| now.mono < *until);
    }
}
