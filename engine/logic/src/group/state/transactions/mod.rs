//! The records that change several parts of the state. They read through `views`.
//!
//! | file | decides |
//! |---|---|
//! | `configuration` | names, rules, routes, links and settings |
//! | `copies` | who gets, keeps or loses a copy of an image; when a member may go |
//! | `removal` | what follows when an image leaves an inbox or the history |
//! | `undo` | whether a reviewer's decision can be taken back |
//! | `history_changes` | deleting and erasing on request |
//! | `leases` | which image of a pool a worker gets, and when it is finished |
//! | `key_order` | the same in a pool that is ordered by a key |
//! | `acceptance` | whether an image, a result or a forward is accepted |

mod acceptance;
mod configuration;
mod copies;
mod history_changes;
pub(super) mod key_order;
mod leases;
mod removal;
mod undo;

pub use self::acceptance::AcceptanceStatus;
pub use self::copies::CopyNeed;
#[cfg(test)]
pub(crate) use self::history_changes::tests::TestCluster;
#[cfg(test)]
pub(crate) use self::leases::tests::PoolFixture as PoolFeed;
pub use self::undo::returned_image_id;
