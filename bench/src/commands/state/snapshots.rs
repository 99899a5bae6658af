//! Writes and loads the snapshots of a state as a node does, but without throttling.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use disk::PageFolder;
use logic::group::log::SnapshotId;
use logic::group::snapshot::{Catalog, SnapshotBase, SnapshotWriter, WriteStep, load};
use logic::group::state::State;
use logic::io::events::SnapshotFile;
use proto::ids::{ClusterId, LogIndex, Term};
use tempfile::TempDir;

/// A folder with the newest snapshot.
pub struct SnapshotFolder {
    folder: TempDir,
    catalog: Arc<Catalog>,
    newest: Option<LogIndex>,
}

impl SnapshotFolder {
    pub fn new(parent: &Path) -> io::Result<SnapshotFolder> {
        Ok(SnapshotFolder { folder: tempfile::tempdir_in(parent)?, catalog: Arc::default(), newest: None })
    }

    /// Writes a snapshot. Returns its bytes, and the longest time for which the state was blocked.
    pub fn make(&mut self, state: &mut State) -> io::Result<(u64, Duration)> {
        let folder = PageFolder::list(self.folder.path())?;
        let mark = SnapshotId { index: state.applied(), term: Term(1) };
        let mut began = Instant::now();
        let mut writer =
            SnapshotWriter::new(state, mark, SnapshotBase { catalog: self.catalog.clone(), ..SnapshotBase::default() });
        let mut longest = Duration::ZERO;
        let mut written = 0;
        let mut open = BTreeMap::new();
        loop {
            let step = writer.step(state);
            longest = longest.max(began.elapsed());
            match step {
                WriteStep::Write(file, offset, bytes) => {
                    if offset == 0 {
                        open.insert(file, File::create(folder.path_of(file))?);
                    }
                    (&open[&file]).write_all(&bytes)?;
                    written += bytes.len() as u64;
                }
                WriteStep::Finish(file) => open.remove(&file).expect("it was written").sync_all()?,
                WriteStep::Fetch(..) => unreachable!("no file is carried over"),
                WriteStep::Done => break,
            }
            began = Instant::now();
        }
        self.catalog = Arc::new(writer.finish(state).catalog);
        longest = longest.max(began.elapsed());
        if let Some(older) = self.newest.replace(mark.index) {
            fs::remove_file(folder.path_of(SnapshotFile::Root(older)))?;
        }
        Ok((written, longest))
    }

    pub fn load(&self, cluster: ClusterId) -> io::Result<State> {
        let folder = PageFolder::list(self.folder.path())?;
        let root = fs::read(folder.path_of(SnapshotFile::Root(self.newest.unwrap_or_default())))?;
        load(&root, cluster, &folder).map(|(_, state)| state).map_err(io::Error::other)
    }
}
