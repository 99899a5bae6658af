//! The failed images of a pool.

use proto::inboxes::{InboxStatus, WaitingImage};
use proto::pools::PoolStage;

use crate::error::{Error, InboxError};

/// Whether it is a failed image of a pool.
pub fn has_failed(image: &WaitingImage) -> bool {
    image.work.as_ref().is_some_and(|work| work.stage == PoolStage::Failed)
}

/// Whether a search for failed images must go on after `last`, when it has `found` so many. A review or a worker may
/// have passed over fresh ones.
pub fn may_have_more_failed(inbox: &InboxStatus, last: &WaitingImage, found: u64) -> bool {
    last.work.is_some() || inbox.pool.is_some_and(|pool| found < pool.failed)
}

/// Fails for an ordered inbox.
pub fn require_pool(inbox: &InboxStatus) -> Result<(), Error> {
    if inbox.pool.is_none() {
        return Err(InboxError::NotAPool { name: inbox.name.clone() }.into());
    }
    Ok(())
}
