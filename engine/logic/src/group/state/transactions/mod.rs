//! The records that change several parts of the state. Each file calls only those above it in this list, and `views`.
//!
//! | file | decides |
//! |---|---|
//! | `configuring` | names, rules, routes, links and settings |
//! | `copying` | who gets, keeps or loses a copy of an image; when a member may go |
//! | `removing` | what follows when an image leaves an inbox or the history |
//! | `undoing` | whether a reviewer's decision can be taken back |
//! | `history_changes` | deleting and erasing on request |
//! | `leasing` | which image of a pool a worker gets, and when it is finished |
//! | `accepting` | whether an image, a result or a forward is accepted |

mod accepting;
mod configuring;
mod copying;
mod history_changes;
mod leasing;
mod removing;
mod undoing;

pub use self::accepting::AcceptanceStatus;
pub use self::configuring::{is_a_pool_text, not_a_pool_text};
pub use self::copying::CopyNeed;
#[cfg(test)]
pub(crate) use self::history_changes::tests::TestCluster;
#[cfg(test)]
pub(crate) use self::leasing::tests::PoolFixture as PoolFeed;
pub use self::undoing::returned_image_id;
