//! Counts the messages that a core discards, in logic and in the shell.

use proto::discards::{DiscardReason, Discards};

/// Counts so many messages. The first one that shows a bug is also logged; the process tests look for these words.
pub fn count(discards: &mut Discards, reason: DiscardReason, messages: u64) {
    if reason.is_unexpected() && messages > 0 && discards.get(reason) == 0 {
        tracing::error!(reason = %reason.as_str(), "unexpected discard of a message: this is a bug, please report it");
    }
    discards.add(reason, messages);
}
