//! The real folder or prefix of a test.

use std::collections::BTreeMap;
use std::env;
use std::sync::Arc;

use archive::{Archive, ArchiveLocation, ArchiveStore, Bytes, Error, NewObject, OpenMode};
use tempfile::TempDir;

use crate::hooked::{Hook, HookAction, HookedRequest, HookedStore, ListingMode};
use crate::images::images;

pub use crate::timeout::TIMEOUT;

pub type Files = BTreeMap<String, Bytes>;

#[derive(Clone)]
pub struct TestLocation {
    pub store: Arc<dyn ArchiveStore>,
    pub is_bucket: bool,
    _folder: Arc<TempDir>,
}

impl TestLocation {
    pub fn empty() -> TestLocation {
        TestLocation::in_bucket_of("HELIO_TEST_BUCKET")
    }

    /// A folder, if the variable is not set.
    pub fn in_bucket_of(variable: &str) -> TestLocation {
        // The schedules sync tens of thousands of times.
        let folder = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let location = env::var(variable).map_or(ArchiveLocation::Folder(folder.path().into()), |bucket| {
            let endpoint = env::var("AWS_ENDPOINT_URL_S3").or_else(|_| env::var("AWS_ENDPOINT_URL"));
            assert!(endpoint.is_ok_and(|url| url.starts_with("http://127.0.0.1:")), "the server must be on loopback");
            assert!(env::var_os("HELIO_INSTANCE_CREDENTIALS").is_none(), "tests need explicit credentials");
            ArchiveLocation::Bucket { bucket, prefix: format!("schedules/é +%20&{:016x}", getrandom::u64().unwrap()) }
        });
        let store = location.connect(OpenMode::Create, TIMEOUT).unwrap().into();
        TestLocation { store, is_bucket: matches!(location, ArchiveLocation::Bucket { .. }), _folder: Arc::new(folder) }
    }

    /// The numbers of the requests to interfere with, from 1 on. A bucket is slow, so there each run draws a quarter.
    pub fn requests(&self) -> impl Iterator<Item = usize> + use<> {
        let step = if self.is_bucket { 4 } else { 1 };
        (1 + getrandom::u32().unwrap() as usize % step..).step_by(step)
    }

    /// An archive with an index file for each batch.
    pub fn with(batches: &[&[u64]]) -> TestLocation {
        let location = TestLocation::empty();
        let archive = location.open(OpenMode::Create).unwrap();
        for batch in batches {
            archive.write(images(batch.iter().copied())).unwrap();
        }
        location
    }

    pub fn open(&self, intent: OpenMode) -> Result<Archive, Error> {
        self.hooked(intent, ListingMode::Whole, |_: &HookedRequest<'_>| HookAction::Pass)
    }

    pub fn archive(&self) -> Archive {
        self.open(OpenMode::Open).unwrap()
    }

    pub fn hooked(&self, intent: OpenMode, listing: ListingMode, hook: impl Hook) -> Result<Archive, Error> {
        Archive::from_store(Box::new(HookedStore::new(self.store.clone(), listing, hook)), "the archive", intent)
    }

    /// All objects below a folder, ascending.
    pub fn names(&self, folder: &str) -> Vec<String> {
        let mut names = Vec::from_iter(self.store.list(folder).unwrap().into_iter().map(|entry| entry.name));
        for child in self.store.folders(folder).unwrap() {
            names.extend(self.names(format!("{folder}/{child}").trim_start_matches('/')));
        }
        names.retain(|name| name != ".lock");
        names.sort();
        names
    }

    pub fn files(&self) -> Files {
        self.names("").into_iter().map(|name| (name.clone(), self.get(&name))).collect()
    }

    /// Undoes creations and deletions.
    pub fn restore(&self, files: &Files) {
        let (kept, added): (Vec<_>, Vec<_>) = self.names("").into_iter().partition(|name| files.contains_key(name));
        self.store.delete(&added).unwrap();
        files.iter().filter(|(name, _)| !kept.contains(name)).for_each(|(name, bytes)| self.put(name, bytes));
    }

    pub fn get(&self, name: &str) -> Bytes {
        self.store.read(name, 0..1 << 20).unwrap()
    }

    pub fn put(&self, name: &str, bytes: &[u8]) {
        self.store.put(&[NewObject { name: name.to_owned(), bytes: Bytes::copy_from_slice(bytes) }]).unwrap();
    }

    pub fn delete(&self, name: &str) {
        self.store.delete(&[name.to_owned()]).unwrap();
    }

    pub fn rename(&self, source: &str, target: &str) {
        self.put(target, &self.get(source));
        self.delete(source);
    }
}
