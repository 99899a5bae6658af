//! A store that makes one request at a time, and asks a hook before each. A hook that does other work freezes it.

use std::ops::Range;
use std::slice;
use std::sync::{Arc, Mutex};

use archive::{Bytes, Entry, Error, Object, Store};

const PAGE_ENTRIES: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Verb {
    Put,
    Delete,
    Read,
    List,
}

pub struct Request<'a> {
    pub number: usize,
    pub verb: Verb,
    pub name: &'a str,
}

impl Request<'_> {
    pub fn is_change(&self) -> bool {
        matches!(self.verb, Verb::Put | Verb::Delete)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Verdict {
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
pub enum Listing {
    Whole,
    Paged,
    /// It reads the names, and then leaves out those that were deleted meanwhile.
    NamesFirst,
}

pub trait Hook: FnMut(&Request<'_>) -> Verdict + Send + 'static {}

impl<T: FnMut(&Request<'_>) -> Verdict + Send + 'static> Hook for T {}

pub struct Hooked {
    real: Arc<dyn Store>,
    listing: Listing,
    state: Mutex<State>,
}

struct State {
    hook: Box<dyn Hook>,
    requests: usize,
    is_killed: bool,
}

impl Hooked {
    pub fn new(real: Arc<dyn Store>, listing: Listing, hook: impl Hook) -> Hooked {
        Hooked { real, listing, state: Mutex::new(State { hook: Box::new(hook), requests: 0, is_killed: false }) }
    }

    fn request<T: Default>(&self, verb: Verb, name: &str, call: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        let mut state = self.state.lock().unwrap();
        let request = Request { number: state.requests, verb, name };
        let verdict = if state.is_killed { Verdict::Kill } else { (state.hook)(&request) };
        state.requests += 1;
        match verdict {
            Verdict::Pass => return call(),
            Verdict::Skip => return Ok(T::default()),
            Verdict::LoseAnswer => _ = call(),
            Verdict::Kill => state.is_killed = true,
            Verdict::Fail => {}
        }
        Err(Error::Unavailable(format!("{verdict:?} at {verb:?} {name}")))
    }
}

impl Store for Hooked {
    /// The last one first, since a store keeps no order.
    fn put(&self, objects: &[Object]) -> Result<(), Error> {
        let put = |object: &Object| self.request(Verb::Put, &object.name, || self.real.put(slice::from_ref(object)));
        objects.iter().rev().try_for_each(put)
    }

    fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes, Error> {
        self.request(Verb::Read, name, || self.real.read(name, range))
    }

    fn size(&self, name: &str) -> Result<Option<u64>, Error> {
        self.request(Verb::Read, name, || self.real.size(name))
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>, Error> {
        let list = || self.request(Verb::List, folder, || self.real.list(folder));
        let mut entries = list()?;
        match self.listing {
            Listing::Whole => {}
            Listing::NamesFirst => {
                let later = list()?;
                entries.retain(|entry| later.iter().any(|other| other.name == entry.name));
            }
            Listing::Paged => {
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
        self.request(Verb::List, folder, || self.real.folders(folder))
    }

    fn delete(&self, names: &[String]) -> Result<(), Error> {
        names.iter().try_for_each(|name| self.request(Verb::Delete, name, || self.real.delete(slice::from_ref(name))))
    }

    fn remove_partials(&self) -> Result<(), Error> {
        self.real.remove_partials()
    }
}
