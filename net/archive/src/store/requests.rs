//! The trait `ArchiveStore`: what an archive needs of its storage.

use std::ops::Range;
use std::time::SystemTime;

use bytes::Bytes;

use crate::error::Error;
use crate::names::Day;

/// Whether a missing archive is an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// The archive must exist.
    Open,
    /// An empty bucket prefix or folder becomes an archive.
    Create,
}

/// An object to store.
#[derive(Clone, Debug)]
pub struct NewObject {
    /// The name, relative to the archive's root.
    pub name: String,
    /// Its content.
    pub bytes: Bytes,
}

/// An object as a listing shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    /// The name, relative to the archive's root.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    /// When it was written, by the store's clock.
    pub modified: SystemTime,
}

/// An object store. A change is durable when its call returns: the store itself has confirmed it. After an error any
/// part of the change may have happened, but no object is partial.
pub trait ArchiveStore: Send + Sync {
    /// Creates or replaces objects, in any order.
    fn put(&self, objects: &[NewObject]) -> Result<(), Error>;

    /// As `put`, but `on_answer` gets the position and outcome of each object that was tried. Those hold even after an
    /// error. Once one is `Unavailable`, others may be left untried.
    fn put_each(
        &self,
        objects: &[NewObject],
        on_answer: &mut dyn FnMut(usize, Result<(), Error>),
    ) -> Result<(), Error> {
        self.put(objects)?;
        for at in 0..objects.len() {
            on_answer(at, Ok(()));
        }
        Ok(())
    }

    /// These bytes of an object, or fewer if it ends earlier.
    fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes, Error>;

    /// The length of an object, if it exists.
    fn size(&self, name: &str) -> Result<Option<u64>, Error>;

    /// Like `size` for several objects, in their order, but reliable: no proxy's error page can pass for the answer.
    fn proven_sizes(&self, names: &[&str]) -> Result<Vec<Option<u64>>, Error> {
        names.iter().map(|name| self.size(name)).collect()
    }

    /// The objects directly in a folder, by name.
    fn list(&self, folder: &str) -> Result<Vec<ListedObject>, Error>;

    /// The names of a folder's direct subfolders, without their path.
    fn folders(&self, folder: &str) -> Result<Vec<String>, Error>;

    /// Deletes objects. Missing ones count as deleted.
    fn delete(&self, names: &[String]) -> Result<(), Error>;

    /// Removes the temporary files that killed writers have left.
    fn remove_partials(&self) -> Result<(), Error> {
        Ok(())
    }

    /// Whether a response has shown that the store keeps versions, so that deleting only hides an object.
    fn has_versions(&self) -> bool {
        false
    }

    /// The days in a folder, ascending.
    fn days(&self, folder: &str) -> Result<Vec<Day>, Error> {
        let mut days = Vec::from_iter(self.folders(folder)?.iter().filter_map(|name| Day::parse(name)));
        days.sort();
        Ok(days)
    }
}
