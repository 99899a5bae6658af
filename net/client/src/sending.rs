//! Sending images. `session` decides without I/O, `driver` executes, and `sender` is what programs call.
//!
//! | file | has |
//! |---|---|
//! | `sender`, `pending`, `shared` | the public calls; an image's outcome; the state shared with the driver |
//! | `image`, `source`, `identity` | what is sent; where its bytes come from; idempotency keys and tracks |
//! | `numbering` | how an image gets its id, and waits for its key |
//! | `session`, `events` | ordering, retries and flow control; their inputs and events |
//! | `in_flight`, `session_opens`, `window` | one image's progress; requests that open sessions; congestion control |
//! | `bundling` | which small images travel together |
//! | `driver` | the thread or task that reads images and writes the socket |
//! | `sealer`, `known_receivers`, `sealed_cache` | encryption; trusted public keys; the same ciphertext for a retry |

mod bundling;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod bundling_test;
pub(crate) mod driver;
pub mod events;
pub(crate) mod identity;
pub(crate) mod image;
pub(crate) mod in_flight;
pub(crate) mod known_receivers;
pub(crate) mod numbering;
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
