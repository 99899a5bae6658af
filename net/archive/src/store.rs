//! The storage behind an archive: an S3 bucket or a local folder.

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
