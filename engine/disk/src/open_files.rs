//! The descriptors of a core's chunk files. A file that takes chunks has one; the others get one when they are read,
//! and the least recently used loses it.

use std::collections::BTreeMap;
use std::rc::Rc;

use glommio::io::DmaFile;
use logic::io::events::FileId;

/// An LRU cache of the descriptors of a core's chunk files. What its methods return is to be closed.
#[derive(Default)]
pub(crate) struct OpenFiles {
    writable: BTreeMap<FileId, Rc<DmaFile>>,
    readable: BTreeMap<FileId, (Rc<DmaFile>, u64)>, // with the number of their last use
    uses: u64,
    count_max: usize,
}

impl OpenFiles {
    pub fn new(count_max: usize) -> OpenFiles {
        OpenFiles { count_max, ..OpenFiles::default() }
    }

    pub fn writable(&self, file: FileId) -> Option<Rc<DmaFile>> {
        self.writable.get(&file).cloned()
    }

    pub fn readable(&mut self, file: FileId) -> Option<Rc<DmaFile>> {
        let Some((opened, used)) = self.readable.get_mut(&file) else { return self.writable(file) };
        self.uses += 1;
        *used = self.uses;
        Some(opened.clone())
    }

    pub fn keep_writable(&mut self, file: FileId, opened: Rc<DmaFile>) -> Option<Rc<DmaFile>> {
        let before = self.remove(file);
        self.writable.insert(file, opened);
        before.or_else(|| self.evict())
    }

    /// Does nothing if the file got a descriptor while this one was opened.
    pub fn keep_readable(&mut self, file: FileId, opened: Rc<DmaFile>) -> Option<Rc<DmaFile>> {
        if self.readable(file).is_none() {
            self.uses += 1;
            self.readable.insert(file, (opened, self.uses));
        }
        self.evict()
    }

    pub fn remove(&mut self, file: FileId) -> Option<Rc<DmaFile>> {
        self.writable.remove(&file).or_else(|| Some(self.readable.remove(&file)?.0))
    }

    pub fn into_all(self) -> impl Iterator<Item = Rc<DmaFile>> {
        self.writable.into_values().chain(self.readable.into_values().map(|(opened, _)| opened))
    }

    fn evict(&mut self) -> Option<Rc<DmaFile>> {
        if self.writable.len() + self.readable.len() <= self.count_max {
            return None;
        }
        let (&oldest, _) = self.readable.iter().min_by_key(|(_, (_, used))| *used)?;
        self.remove(oldest)
    }
}
