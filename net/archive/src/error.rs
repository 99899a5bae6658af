//! What can go wrong with an archive. No text has credentials.

use std::collections::BTreeMap;

/// The index files that cannot be read, and why.
pub type Damage = BTreeMap<String, String>;

/// A failure of an archive or of its store.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address or an environment variable is wrong, or the location holds no archive of this format.
    #[error("{0}")]
    Setting(String),
    /// The store has refused the credentials or the request.
    #[error("{0}")]
    Refused(String),
    /// The store does not take this object, and may take others.
    #[error("{0}")]
    Rejected(String),
    /// The store has not answered, or has failed.
    #[error("{0}")]
    Unavailable(String),
    /// The folder cannot be read or written.
    #[error("{0}")]
    Folder(String),
    /// The store has no object of this name.
    #[error("{0} is missing: it has expired, was deleted, or is still being archived")]
    Missing(String),
    /// The object is in a storage class such as Glacier.
    #[error("{0} is in cold storage (InvalidObjectState): restore it with the store's own tools, and try again")]
    Cold(String),
    /// The store serves other images, but keeps failing for this one.
    #[error("{0}. Other images can be read, so this one is damaged or blocked")]
    Unreadable(String),
    /// The object has other bytes than were written.
    #[error("{name} is damaged ({reason}): restore it from a backup or an older version")]
    Damaged {
        /// The object's name, relative to the archive's root.
        name: String,
        /// What is wrong.
        reason: String,
    },
}

impl Error {
    /// Whether other objects may still be readable.
    pub fn concerns_one_object(&self) -> bool {
        matches!(self, Error::Missing(_) | Error::Cold(_) | Error::Unreadable(_) | Error::Damaged { .. })
    }

    pub(crate) fn damaged(name: &str, reason: impl ToString) -> Error {
        Error::Damaged { name: name.to_owned(), reason: reason.to_string() }
    }

    /// Notes an unreadable index file, so that work goes on without it. Returns any other error.
    pub fn note_in(self, damage: &mut Damage) -> Result<(), Error> {
        let (Error::Damaged { name, .. } | Error::Cold(name)) = &self else { return Err(self) };
        damage.insert(name.clone(), self.to_string());
        Ok(())
    }
}
