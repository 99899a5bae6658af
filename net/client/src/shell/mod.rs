//! Sockets, threads and tasks around the pure sessions.
//!
//! Each call is written once, as an `async fn`. A blocking type wraps its async twin, on a runtime whose waits block
//! the thread.
//!
//! The sources are in the folders `transport`, `administration`, `sending`, `receiving` and `worker`; `pool_directory`
//! joins the last two.

pub(crate) mod administration;
pub mod pool_directory;
pub(crate) mod raw_batch;
pub(crate) mod receiving;
pub(crate) mod sending;
pub(crate) mod transport;
pub mod worker;

pub use self::administration::{client, links, probe, replay_plan};
pub use self::receiving::record::receiver::receiver_of;
#[doc(hidden)]
pub use self::receiving::syncing::sync_all as sync_files;
pub use self::receiving::{claim, directory_inbox, inbox, naming, store};
pub use self::sending::{sender, source};
#[doc(hidden)]
pub use self::transport::affinity::ClusterAffinity;
#[doc(hidden)]
pub use self::transport::own_node::InProcessNode;
pub use self::transport::{connection, options};
