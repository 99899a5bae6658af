//! Where images go that are not sent straight to an inbox of this cluster.
//!
//! | file | decides |
//! |---|---|
//! | `routes` | the names whose rules choose inboxes |
//! | `links` | which other clusters can be reached |

mod links;
mod routes;

pub(crate) use self::links::sender_of;
pub use self::links::{Links, text_of_unknown};
pub use self::routes::RouteTable;
