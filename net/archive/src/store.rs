//! Where an archive is: a bucket or a folder.

mod bucket;
mod connector;
mod failures;
mod folder;
mod location;
mod requests;
mod response_validator;
mod settings;
mod upload_limiter;

pub use self::location::ArchiveLocation;
pub use self::requests::{ArchiveStore, ListedObject, NewObject, OpenMode};
