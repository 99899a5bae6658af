//! Cores without room, and the core of the same node that takes their images meanwhile. Without that memory, every image would be
//! sent twice.

use proto::ids::{Address, CoreId};

use crate::seam::io::Now;
use crate::seam::limits::DETOUR_US;
use crate::seam::small_map::SmallMap;

/// Maps each full core to the core of the same node that takes its images. At most one entry for each core of the cluster.
#[derive(Debug, Default)]
pub(super) struct Detours {
    of_planned: SmallMap<Address, (CoreId, u64)>, // and until when
}

impl Detours {
    pub fn add(&mut self, planned: Address, other: CoreId, now: Now) {
        self.of_planned.insert(planned, (other, now.mono_us + DETOUR_US));
    }

    /// Where images for that core go now.
    pub fn of(&self, planned: Address) -> Address {
        self.of_planned.get(&planned).map_or(planned, |&(core, _)| Address { core, ..planned })
    }

    pub fn on_tick(&mut self, now: Now) {
        self.of_planned.retain(|_, (_, until_us)| now.mono_us < *until_us);
    }
}
