//! Tells the leader the lag of this node: that of its slowest core. A node without any says nothing.

use proto::ids::{CoreId, NodeId};
use proto::peer::PeerMessage;
use proto::versions::Version;

use crate::group::consensus::group_address;
use crate::seam::context::Context;
use crate::seam::io::CoreLag;
use crate::seam::lag::of_node_us;
use crate::seam::limits::LAG_US_MIN;
use crate::seam::small_map::SmallMap;

/// See the top of this file.
#[derive(Debug, Default)]
pub(crate) struct Lags {
    of_cores: SmallMap<CoreId, CoreLag>, // their last reports
    told_us: u64,
}

impl Lags {
    /// A core reports. The leader hears of all cores when core 0 does.
    pub fn on_core(&mut self, cx: &mut Context<'_>, core: CoreId, lag: CoreLag) {
        self.of_cores.insert(core, lag);
        if core != CoreId(0) || cx.view.leader == NodeId(0) || cx.view.enabled < Version::SLOW {
            return;
        }
        let lag_us = of_node_us(self.of_cores.values().copied());
        // One more report says that it is over.
        if lag_us.max(std::mem::replace(&mut self.told_us, lag_us)) >= LAG_US_MIN {
            cx.send(group_address(cx.view.leader), PeerMessage::Lag { lag_us });
        }
    }
}
