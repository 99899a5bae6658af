//! Sending images.
//!
//! | file | has |
//! |---|---|
//! | `sender` | the sender, and the task that drives its session |
//! | `image`, `source` | what is sent, and where its bytes come from |
//! | `identity` | idempotency keys and tracks |
//! | `sealing`, `known_receivers`, `repeats` | encrypting; whose keys are trusted; the same sealed bytes for a retry |

pub(crate) mod identity;
pub(crate) mod image;
pub(crate) mod known_receivers;
pub(crate) mod repeats;
pub(crate) mod sealing;
pub mod sender;
pub mod source;
