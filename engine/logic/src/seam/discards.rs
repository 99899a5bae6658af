//! Counts the messages that a core discards, in logic and in the shell.

use proto::discards::{Discard, Discards};

/// Counts so many messages. The first one that shows a bug is also logged; the process tests look for these words.
pub fn count(discards: &mut Discards, reason: Discard, messages: u64) {
    if reason.is_unexpected() && messages > 0 && discards.of(reason) == 0 {
        tracing::error!(reason = %reason.word(), "unexpected discard of a message: this is a bug, please report it");
    }
    discards.add(reason, messages);
}
