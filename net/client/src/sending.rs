//! Sending images.
//!
//! | file | has |
//! |---|---|
//! | `sender` | the sender, and the task that drives its session |
//! | `image`, `source` | what is sent, and where its bytes come from |
//! | `identity` | idempotency keys and tracks |
//! | `sealer`, `known_receivers`, `sealed_cache` | encrypting; whose keys are trusted; the same sealed bytes for a retry |

pub(crate) mod driver;
pub mod events;
pub(crate) mod identity;
pub(crate) mod image;
pub(crate) mod in_flight;
pub(crate) mod known_receivers;
pub(crate) mod pending;
pub(crate) mod sealed_cache;
pub(crate) mod sealer;
pub(crate) mod sender;
pub(crate) mod session;
pub(crate) mod session_opens;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod session_test;
pub(crate) mod shared;
pub(crate) mod source;
pub mod window;
