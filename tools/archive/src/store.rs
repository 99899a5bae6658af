//! Where an archive is: a bucket or a folder.

mod answers;
mod bucket;
mod connector;
mod evidence;
mod folder;
mod line;
mod location;
mod requests;
mod settings;

pub use self::location::Location;
pub use self::requests::{Entry, Intent, Object, Store};
