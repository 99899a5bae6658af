//! A store that makes one request at a time, and asks a hook before each. A hook that does other work freezes it.

use std::ops::Range;
use std::slice;
use std::sync::{Arc, Mutex};

use archive::{ArchiveStore, Bytes, Error, ListedObject, NewObject};

const PAGE_ENTRIES: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum StoreCall {
    Put,
    Delete,
    Read,
    List,
}

pub struct HookedRequest<'a> {
    pub number: usize,
    pub verb: StoreCall,
    pub name: &'a str,
}

impl HookedRequest<'_> {
    pub fn is_change(&self) -> bool {
        matches!(self.verb, StoreCall::Put | StoreCall::Delete)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum HookAction {
    Pass,
    /// It does not reach the store.
    Fail,
    /// Neither does any later one.
    Kill,
    /// It is carried out, and fails.
    LoseAnswer,
    /// It succeeds without an effect.
    Skip,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ListingMode {
    Whole,
    Paged,
    /// It reads the names, and then leaves out those that were deleted meanwhile.
    NamesFirst,
}

pub trait Hook: FnMut(&HookedRequest<'_>) -> HookAction + Send + 'static {}

impl<T: FnMut(&HookedRequest<'_>) -> HookAction + Send + 'static> Hook for T {}

pub struct HookedStore {
    real: Arc<dyn ArchiveStore>,
    listing: ListingMode,
    state: Mutex<HookState>,
}

struct HookState {
    hook: Box<dyn Hook>,
    requests: usize,
    is_killed: bool,
}

impl HookedStore {
    pub fn new(real: Arc<dyn ArchiveStore>, listing: ListingMode, hook: impl Hook) -> HookedStore {
        HookedStore {
            real,
            listing,
            state: Mutex::new(HookState { hook: Box::new(hook), requests: 0, is_killed: false }),
        }
    }

    fn request<T: Default>(
        &self,
        verb: StoreCall,
        name: &str,
        call: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut state = self.state.lock().unwrap();
        let request = HookedRequest { number: state.requests, verb, name };
        let verdict = if state.is_killed { HookAction::Kill } else { (state.hook)(&request) };
        state.requests += 1;
        match verdict {
            HookAction::Pass => return call(),
            HookAction::Skip => return Ok(T::default()),
            HookAction::LoseAnswer => _ = call(),
            HookAction::Kill => state.is_killed = true,
            HookAction::Fail => {}
        }
        Err(Error::Unavailable(format!("{verdict:?} at {verb:?} {name}")))
    }
}

impl ArchiveStore for HookedStore {
    /// The last one first, since a store keeps no order.
    fn put(&self, objects: &[NewObject]) -> Result<(), Error> {
        let put =
            |object: &NewObject| self.request(StoreCall::Put, &object.name, || self.real.put(slice::from_ref(object)));
        objects.iter().rev().try_for_each(put)
    }

    fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes, Error> {
        self.request(StoreCall::Read, name, || self.real.read(name, range))
    }

    fn size(&self, name: &str) -> Result<Option<u64>, Error> {
        self.request(StoreCall::Read, name, || self.real.size(name))
    }

    fn list(&self, folder: &str) -> Result<Vec<ListedObject>, Error> {
        let list = || self.request(StoreCall::List, folder, || self.real.list(folder));
        let mut entries = list()?;
        match self.listing {
            ListingMode::Whole => {}
            ListingMode::NamesFirst => {
                let later = list()?;
                entries.retain(|entry| later.iter().any(|other| other.name == entry.name));
            }
            ListingMode::Paged => {
                let mut given = PAGE_ENTRIES;
                while entries.len() > given {
                    entries.truncate(given);
                    let last = entries[given - 1].name.clone();
                    entries.extend(list()?.into_iter().filter(|entry| entry.name > last));
                    given += PAGE_ENTRIES;
                }
            }
        }
        Ok(entries)
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, Error> {
        self.request(StoreCall::List, folder, || self.real.folders(folder))
    }

    fn delete(&self, names: &[String]) -> Result<(), Error> {
        names
            .iter()
            .try_for_each(|name| self.request(StoreCall::Delete, name, || self.real.delete(slice::from_ref(name))))
    }

    fn remove_partials(&self) -> Result<(), Error> {
        self.real.remove_partials()
    }
}
