//! Files that were renamed into the folder, and are held open until they are sent.
//!
//! Backlog and journal know one file for each name. So the files of one name form a queue, and while it has any, the
//! backlog's entry stands for the oldest.

// A file that has lost its name lives only as long as it is held, and never reaches `--move-to`. Its loss is reported,
// unless the watcher is killed. Only unique names outlast a restart or a long outage. The rules have these reasons:
// - At the limit, a file that still has its name is closed first. Otherwise a backlog of unique names would leave no
//   place for the files that need one.
// - A file that is deleted or moved away is closed. Otherwise it would be sent against the user's will, or after
//   another watcher has sent it.
// - A file that is written to after its rename must settle, or a writer that opens it again would have parts sent.
// - A file keeps the sidecar that was closest in time, or after an outage all images would get the newest labels.
// - An image and its sidecar wait as long as they were apart, but at most `--settle`. Otherwise the image could take
//   the sidecar of the shot before or after it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::OsStr;
use std::fs::Metadata;
use std::ops::Bound;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::{Resource, getrlimit};

use crate::backlog::Backlog;
use crate::sidecar::LoadedSidecar;
use crate::source_file::SourceFile;
use crate::stamp::{FileStamp, RelativePath, changed_apart};

/// The most files that are held open, including their sidecars. They also get at most a quarter of the process's
/// descriptors.
const OPEN_MAX: u64 = 4096;
/// A sidecar goes to the next image instead if it was written this many times closer to that.
const CLOSER_FACTOR: u32 = 4;

/// A renamed file that is held open until it is sent.
#[derive(Clone)]
pub struct HeldFile {
    /// The open file, with the attributes that it had just after the rename.
    pub opened: Arc<SourceFile>,
    /// Whether another file has taken its name. Then this may be the only copy.
    pub is_replaced: bool,
    /// Of the sidecars that it had while it had its name, the one closest in time.
    pub sidecar: Option<Arc<LoadedSidecar>>,
    /// Whether the uploader has inspected it, so that the next outcome for its name is about it.
    is_taken: bool,
}

impl HeldFile {
    pub fn is(&self, metadata: &Metadata) -> bool {
        self.opened.metadata.dev() == metadata.dev() && self.opened.metadata.ino() == metadata.ino()
    }

    /// Whether it was written to after the rename.
    pub fn differs_from(&self, stamp: FileStamp) -> bool {
        FileStamp { change_id: stamp.change_id, ..self.opened.stamp() } != stamp
    }

    fn distance_to(&self, sidecar: &LoadedSidecar) -> Duration {
        changed_apart(&self.opened.metadata, &sidecar.opened.metadata)
    }
}

/// Open descriptors of renamed files, in a queue for each name.
pub struct HeldFiles {
    /// No queue is empty, and all but the last file of each have been replaced.
    queues: BTreeMap<RelativePath, VecDeque<HeldFile>>,
    /// Names whose oldest file is to be inspected as soon as the uploader is done with that name.
    due: BTreeSet<RelativePath>,
    count: usize,
    count_max: usize,
    /// The stamps of the sidecars that were last renamed into the folder; at most `OPEN_MAX`.
    sidecars: VecDeque<FileStamp>,
}

impl HeldFiles {
    pub fn new(have_sidecars: bool) -> HeldFiles {
        let open_max = getrlimit(Resource::Nofile).current.map_or(OPEN_MAX, |limit| OPEN_MAX.min(limit / 4));
        HeldFiles::with_bound(open_max as usize / if have_sidecars { 2 } else { 1 })
    }

    fn with_bound(count_max: usize) -> HeldFiles {
        HeldFiles { queues: BTreeMap::new(), due: BTreeSet::new(), count: 0, count_max, sidecars: VecDeque::new() }
    }

    /// Holds a file that `backlog` has seen. Returns false if the limit is reached, and all held files have lost their
    /// names.
    pub fn add(&mut self, name: &OsStr, opened: SourceFile, backlog: &mut Backlog) -> bool {
        if self.queues.get(name).is_some_and(|queue| queue.iter().any(|held| held.is(&opened.metadata))) {
            return true;
        }
        self.on_seen(name, &opened.metadata);
        if backlog.stamp_of(name) == Some(opened.stamp()) {
            backlog.make_ready(name, opened.stamp());
        }
        if self.count >= self.count_max && !self.evict(backlog) {
            return false;
        }
        let held = HeldFile { opened: Arc::new(opened), is_replaced: false, sidecar: None, is_taken: false };
        self.queues.entry(name.into()).or_default().push_back(held);
        self.count += 1;
        self.wake(name);
        true
    }

    /// Closes a file that still has its name. The oldest is the least likely to lose that.
    fn evict(&mut self, backlog: &Backlog) -> bool {
        let is_safe = |name: &RelativePath, held: &HeldFile| {
            !held.is_replaced && !backlog.is_taken(name) && backlog.stamp_of(name) == Some(held.opened.stamp())
        };
        let mut oldest: Option<(RelativePath, Instant)> = None;
        for (name, queue) in &self.queues {
            let held = &queue[0];
            if oldest.as_ref().is_none_or(|(_, at)| held.opened.at < *at) && is_safe(name, held) {
                oldest = Some((name.clone(), held.opened.at));
            }
        }
        oldest.and_then(|(name, _)| self.remove(&name, 0)).is_some()
    }

    /// Records that this file has the name now, or has changed.
    pub fn on_seen(&mut self, name: &OsStr, metadata: &Metadata) {
        let Some(queue) = self.queues.get_mut(name) else { return };
        // A scan may report what it saw before the last rename.
        if !queue.iter().any(|held| held.is(metadata)) {
            for held in queue.iter_mut() {
                held.is_replaced = true;
            }
        }
        self.wake(name);
    }

    /// The file that had this name when it was last seen.
    pub fn present(&self, name: &OsStr) -> Option<HeldFile> {
        self.queues.get(name)?.back().filter(|held| !held.is_replaced).cloned()
    }

    /// Takes the oldest file of a name, to inspect it.
    pub fn take(&mut self, name: &OsStr) -> Option<HeldFile> {
        let held = self.queues.get_mut(name)?.front_mut()?;
        held.is_taken = true;
        Some(held.clone())
    }

    pub fn has(&self, name: &OsStr) -> bool {
        self.queues.contains_key(name)
    }

    /// The file that was taken, as it stands now.
    pub fn taken(&self, name: &OsStr) -> Option<HeldFile> {
        self.queues.get(name)?.front().filter(|held| held.is_taken).cloned()
    }

    /// Closes the file that was taken, if there is one.
    pub fn release(&mut self, name: &OsStr) -> Option<HeldFile> {
        self.taken(name).and_then(|_| self.remove(name, 0))
    }

    /// Closes a file that was deleted or moved away, unless it is known to be replaced.
    pub fn withdraw(&mut self, name: &OsStr, gone: &HeldFile) {
        if self.present(name).is_some_and(|held| held.is(&gone.opened.metadata)) {
            self.remove(name, self.queues[name].len() - 1);
        }
    }

    fn remove(&mut self, name: &OsStr, at: usize) -> Option<HeldFile> {
        let queue = self.queues.get_mut(name)?;
        let held = queue.remove(at)?;
        self.count -= 1;
        if queue.is_empty() {
            self.queues.remove(name);
            self.due.remove(name);
        }
        self.wake(name);
        Some(held)
    }

    /// Has the oldest file of this name inspected, whatever the backlog has planned.
    pub fn wake(&mut self, name: &OsStr) {
        if let Some((name, _)) = self.queues.get_key_value(name) {
            self.due.insert(name.clone());
        }
    }

    /// Marks the names that were woken as ready in the backlog.
    pub fn advance(&mut self, backlog: &mut Backlog) {
        self.due.retain(|name| !backlog.make_ready(name, self.queues[name][0].opened.stamp()));
    }

    /// How many held files have lost their names.
    pub fn count_replaced(&self) -> usize {
        self.queues.values().flatten().filter(|held| held.is_replaced).count()
    }

    pub fn on_sidecar_renamed(&mut self, stamp: FileStamp) {
        self.sidecars.truncate(OPEN_MAX as usize - 1);
        self.sidecars.push_front(stamp);
    }

    pub fn is_sidecar_renamed(&self, stamp: FileStamp) -> bool {
        self.sidecars.contains(&stamp)
    }

    /// The names that this sidecar may describe.
    pub fn names_for(&self, sidecar: &Path) -> Vec<RelativePath> {
        let stem = sidecar.with_extension("");
        let following = self.queues.range::<OsStr, _>((Bound::Included(stem.as_os_str()), Bound::Unbounded));
        following
            .map(|(name, _)| name)
            .take_while(|name| name.as_encoded_bytes().starts_with(stem.as_os_str().as_encoded_bytes()))
            .filter(|name| Path::new(name) == stem || Path::new(name).with_extension("") == stem)
            .cloned()
            .collect()
    }

    /// The newest file of this name was seen together with this sidecar.
    pub fn offer(&mut self, name: &OsStr, sidecar: LoadedSidecar) {
        self.wake(name);
        let Some([earlier @ .., newest]) = self.queues.get_mut(name).map(VecDeque::make_contiguous) else { return };
        let distance = newest.distance_to(&sidecar);
        if newest.sidecar.as_ref().is_some_and(|own| newest.distance_to(own) < distance) {
            return;
        }
        let has_it = |held: &&mut HeldFile| held.sidecar.as_ref().is_some_and(|own| own.version.is(&sidecar.version));
        if let Some(owner) = earlier.iter_mut().rfind(has_it) {
            if owner.distance_to(&sidecar) <= distance.saturating_mul(CLOSER_FACTOR) {
                return;
            }
            owner.sidecar = None;
        }
        newest.sidecar = Some(Arc::new(sidecar));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bound_is_kept_by_closing_only_files_that_still_have_their_name() {
        let folder = tempfile::tempdir().unwrap();
        let mut held = HeldFiles::with_bound(3);
        let mut backlog = Backlog::default();
        let mut rename_to = |name: &str| {
            let draft = folder.path().join("draft");
            std::fs::write(&draft, "picture").unwrap();
            std::fs::rename(draft, folder.path().join(name)).unwrap();
            let opened = SourceFile::new(&folder.path().join(name)).unwrap();
            backlog.see(name.as_ref(), opened.stamp(), 0, Instant::now);
            held.add(name.as_ref(), opened, &mut backlog)
        };
        let outcomes = ["a", "b", "c", "same", "same", "same", "same", "d"].map(&mut rename_to);
        assert_eq!(outcomes, [true, true, true, true, true, true, false, false]);
        assert_eq!((held.count, held.count_replaced()), (3, 3));
    }
}
