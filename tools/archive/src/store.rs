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

pub use self::location::ArchiveLocation;
pub use self::requests::{ArchiveStore, ListedObject, NewObject, OpenMode};
