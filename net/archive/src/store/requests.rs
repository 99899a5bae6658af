//! The trait `ArchiveStore`: what an archive needs of its storage.

use std::ops::Range;
use std::time::SystemTime;

use bytes::Bytes;

use crate::error::Error;
use crate::names::Day;

/// Whether a missing archive is an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// It is.
    Open,
    /// An empty place becomes an archive.
    Create,
}

/// Something to store.
#[derive(Clone, Debug)]
pub struct NewObject {
    /// Below the archive's root.
    pub name: String,
    /// Its content.
    pub bytes: Bytes,
}

/// An object as a listing shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    /// Below the archive's root.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    /// When it was written, by the store's clock.
    pub modified: SystemTime,
}

/// A change is durable when its call returns: the store itself has confirmed it. After an error any part of it may
/// have happened, but no object is partial.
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

    /// The same for several, in their order, and as proof: no proxy's page can pass for the answer.
    fn proven_sizes(&self, names: &[&str]) -> Result<Vec<Option<u64>>, Error> {
        names.iter().map(|name| self.size(name)).collect()
    }

    /// The objects directly in a folder, by name.
    fn list(&self, folder: &str) -> Result<Vec<ListedObject>, Error>;

    /// The last parts of the names of the folders in it.
    fn folders(&self, folder: &str) -> Result<Vec<String>, Error>;

    /// Objects that are missing count as deleted.
    fn delete(&self, names: &[String]) -> Result<(), Error>;

    /// Removes what killed writers have left outside of objects.
    fn remove_partials(&self) -> Result<(), Error> {
        Ok(())
    }

    /// Whether an answer has shown that deleting only hides an object.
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
