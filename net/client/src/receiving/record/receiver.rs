//! Tells other programs whose images a directory receives.

use std::path::Path;

use proto::ids::ClusterId;
use rustix::fs::{Mode, OFlags};

use super::{LINE_BYTES, RECORD, parse_owner, read_line};

/// The cluster and the receiver whose images are stored in this directory, if it has a readable record of that. The receiver may
/// be running.
pub fn receiver_of(directory: &Path) -> Option<(ClusterId, String)> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = rustix::fs::open(directory.join(RECORD), flags, Mode::empty()).ok()?;
    let owner = parse_owner(&read_line::<LINE_BYTES>(&file.into(), 0).ok()??)?;
    Some((owner.cluster, owner.receiver))
}
