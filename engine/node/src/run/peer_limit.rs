//! Tells the operator when the other nodes may need more connections than this one accepts. Each of their cores opens
//! one for each lane to each core here, so the number grows with the square of the cores.

use std::rc::Rc;
use std::time::Duration;

use transport::sleep;

use proto::peer::Lane;

use crate::core::Core;

/// Time between two checks of the members.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Peer connections get at least the limit of open files divided by this (`disk::descriptors`).
const FILES_PER_CONNECTION: usize = 8;

/// On core 0: warns once if the other nodes may need more than `peers_max` connections.
pub(super) async fn watch(core: Rc<Core>, peers_max: usize) {
    loop {
        sleep(POLL_INTERVAL).await;
        let view = core.membership.view();
        let others = view.ring.members().iter().filter(|member| member.node != core.me.node);
        let their_cores: usize = others.map(|member| usize::from(member.cores)).sum();
        let needed = their_cores * usize::from(core.cores) * Lane::ALL.len();
        if needed > peers_max {
            let files = (needed * FILES_PER_CONNECTION).next_power_of_two();
            return tracing::warn!(
                "the cores of the other nodes may open {needed} connections to this one, which accepts {peers_max}: raise the limit \
                 of open files with `ulimit -n {files}` or `LimitNOFILE={files}`"
            );
        }
    }
}
