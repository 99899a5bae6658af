//! The journal of an unfinished replay, by which the same command resumes it.
//!
//! ```text
//! {"cluster":"..","key":"..","session":9,"began_ms":1,"places":[[1,500],[502,900]],"skipped":0}   the plan
//! {"upto":256,"missing":[300],"past":[7,90]}                                                      after each step
//! ```
//! Each line is durable before the next request. So a torn last line can be cut off: the cluster answers that step
//! again. The cluster alone prevents duplicates, by the key. Only the journal knows which images were meant, and which
//! were missing.

// So repeating a finished replay under its idempotency key sends nothing, but another machine does not report the
// images that were deleted meanwhile.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use heliograph::administering::replay_plan::PlaceRanges;
use proto::ids::{InboxSeq, LogIndex};
use proto::timelines::TimelinePosition;
use serde::{Deserialize, Serialize};

use crate::access::connect;
use crate::error::{Error, ReplayError};
use crate::secret_file::{make_folder, sync_parent};

/// The plan of a replay, which is fixed at its start.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct JournalHeader {
    pub cluster: String,
    pub key: String,
    /// The replay's session. If the key leads to another one, the cluster has forgotten the progress.
    pub session: u64,
    pub began_ms: u64,
    pub places: PlaceRanges,
    /// How many images did not match when an earlier run under this key passed their places.
    pub skipped: u64,
    /// The timeline and the log index up to which its places were given.
    #[serde(default)]
    pub past: Option<(u64, u64)>,
    /// For an archive: what --since, --until, --modified-since and --modified-until meant.
    #[serde(default)]
    pub times: [Option<i64>; 4],
}

#[derive(Debug, Default, Deserialize, Serialize)]
struct ReplayCheckpoint {
    /// All places up to here are done.
    upto: u64,
    missing: BTreeSet<u64>,
    #[serde(default)]
    /// As `JournalHeader::past`, after this step.
    past: Option<(u64, u64)>,
}

/// The open journal of a replay. Only one process has it at a time.
#[derive(Debug)]
pub struct ReplayJournal {
    path: PathBuf,
    file: File,
    progress: ReplayCheckpoint,
}

impl ReplayJournal {
    /// Opens or creates the journal with this name.
    pub fn open(name: &str) -> Result<ReplayJournal, Error> {
        let folder = connect::user_folder("XDG_STATE_HOME", ".local/state").ok_or(ReplayError::NoHome)?.join("replays");
        ReplayJournal::lock(&folder, name)
    }

    fn lock(folder: &Path, name: &str) -> Result<ReplayJournal, Error> {
        let path = folder.join(name);
        let open = |()| File::options().read(true).append(true).create(true).mode(0o600).open(&path);
        let file = make_folder(folder).and_then(open).map_err(unusable(&path))?;
        match file.try_lock() {
            // Without a name, it is the journal of a command that has just finished.
            Ok(()) if file.metadata().map_err(unusable(&path))?.nlink() > 0 => {
                Ok(ReplayJournal { path, file, progress: ReplayCheckpoint::default() })
            }
            Ok(()) | Err(TryLockError::WouldBlock) => Err(ReplayError::AlreadyRunning.into()),
            Err(TryLockError::Error(error)) => Err(unusable(&path)(error)),
        }
    }

    /// Whether another journal's name begins with this.
    pub fn has_sibling(&self, prefix: &str) -> bool {
        let mut all = self.path.parent().into_iter().flat_map(fs::read_dir).flatten().flatten();
        all.any(|other| other.path() != self.path && other.file_name().to_string_lossy().starts_with(prefix))
    }

    /// Reads the plan and the progress, if a replay has begun.
    pub fn load(&mut self) -> Result<Option<JournalHeader>, Error> {
        let mut bytes = Vec::new();
        self.file.read_to_end(&mut bytes).map_err(unusable(&self.path))?;
        bytes.truncate(bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1));
        let damaged = |error| ReplayError::JournalDamaged { path: self.path.clone(), error };
        let mut lines = bytes.split_inclusive(|byte| *byte == b'\n');
        let plan: Option<JournalHeader> = lines.next().map(serde_json::from_slice).transpose().map_err(damaged)?;
        self.progress.past = plan.as_ref().and_then(|plan| plan.past);
        for line in lines {
            let step: ReplayCheckpoint = serde_json::from_slice(line).map_err(damaged)?;
            self.progress.upto = step.upto;
            self.progress.past = step.past;
            self.progress.missing.extend(step.missing);
        }
        // The process that wrote it may have been killed before it synced.
        let cut = self.file.set_len(bytes.len() as u64).and_then(|()| self.file.sync_data());
        cut.and_then(|()| sync_parent(&self.path)).map_err(unusable(&self.path))?;
        Ok(plan)
    }

    /// Writes the plan, in place of whatever the journal held.
    pub fn begin(&mut self, plan: &JournalHeader) -> Result<(), Error> {
        self.file.set_len(0).and_then(|()| sync_parent(&self.path)).map_err(unusable(&self.path))?;
        self.progress = ReplayCheckpoint { past: plan.past, ..ReplayCheckpoint::default() };
        self.append(plan)
    }

    /// Records the progress after a step: the places that are left, and those that it found missing.
    pub fn checkpoint(
        &mut self,
        left: &[InboxSeq],
        missing: &[InboxSeq],
        past: Option<TimelinePosition>,
    ) -> Result<(), Error> {
        let step = ReplayCheckpoint {
            upto: left.first().map_or(u64::MAX, |next| next.0 - 1),
            missing: missing.iter().map(|place| place.0).collect(),
            past: past.map(|past| (past.timeline, past.index.0)),
        };
        self.append(&step)?;
        self.progress.past = step.past;
        self.progress.upto = step.upto;
        self.progress.missing.extend(step.missing);
        Ok(())
    }

    /// The position in the cluster's log on which the plan and the progress depend.
    pub fn past(&self) -> Option<TimelinePosition> {
        self.progress.past.map(|(timeline, index)| TimelinePosition { timeline, index: LogIndex(index) })
    }

    pub fn is_left(&self, place: u64) -> bool {
        place > self.progress.upto && !self.progress.missing.contains(&place)
    }

    /// The first place that no step has passed.
    #[cfg(feature = "engine")]
    pub fn next_place(&self) -> InboxSeq {
        InboxSeq(self.progress.upto.saturating_add(1))
    }

    pub fn missing(&self) -> &BTreeSet<u64> {
        &self.progress.missing
    }

    /// Deletes the journal, so that the same command starts a new replay.
    pub fn remove(self) -> Result<(), Error> {
        fs::remove_file(&self.path).and_then(|()| sync_parent(&self.path)).map_err(unusable(&self.path))
    }

    fn append(&mut self, line: &impl Serialize) -> Result<(), Error> {
        let line = serde_json::to_string(line).expect("it has only texts and numbers") + "\n";
        self.file.write_all(line.as_bytes()).and_then(|()| self.file.sync_data()).map_err(unusable(&self.path))
    }
}

impl Drop for ReplayJournal {
    fn drop(&mut self) {
        if self.file.metadata().is_ok_and(|found| found.len() == 0) {
            let _ = fs::remove_file(&self.path); // An empty one that stays does no harm.
        }
    }
}

fn unusable(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| ReplayError::JournalIo { path: path.to_owned(), error }.into()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn journal_that_is_cut_anywhere_keeps_its_whole_lines() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("journal");
        let lock = || ReplayJournal::lock(folder.path(), "journal").unwrap();
        let mut journal = lock();
        journal
            .begin(&JournalHeader { places: serde_json::from_str("[[1,4]]").unwrap(), ..JournalHeader::default() })
            .unwrap();
        journal.checkpoint(&[InboxSeq(2), InboxSeq(4)], &[InboxSeq(3)], None).unwrap();
        let whole = fs::read_to_string(&path).unwrap();
        for length in 0..=whole.len() {
            // Each has its own file: the child of another test may hold a lock for a moment.
            let name = length.to_string();
            fs::write(folder.path().join(&name), &whole[..length]).unwrap();
            let mut journal = ReplayJournal::lock(folder.path(), &name).unwrap();
            let places = journal.load().unwrap().unwrap_or_default().places;
            let left: Vec<u64> = places.iter().filter(|place| journal.is_left(*place)).collect();
            let lines = whole[..length].matches('\n').count();
            assert_eq!(left, [&[][..], &[1, 2, 3, 4], &[2, 4]][lines]);
            assert_eq!(fs::read_to_string(&journal.path).unwrap().lines().count(), lines);
        }
        journal.remove().unwrap();
        fs::write(&path, whole.replace("upto", "u")).unwrap();
        assert!(lock().load().unwrap_err().to_string().contains("--restart"));
    }
}
