//! Walks the watched folder a few entries at a time, and filters out those that are not to be sent.

use std::collections::{BTreeSet, HashSet};
use std::fs::{self, DirEntry, ReadDir};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use crate::files::SharedFiles;
use crate::mount::MountId;
use crate::patterns::Patterns;
use crate::removal;
use crate::siblings::final_name;

/// Entries that one step looks at.
const STEP_ENTRIES: usize = 256;
/// At most this many paths are reported, each once.
const REPORTED_MAX: usize = 1000;
// A watcher leaves out these names, in upper or lower case, since systems leave them behind.
const SYSTEM_NAMES: [&str; 6] =
    ["lost+found", "System Volume Information", "$RECYCLE.BIN", "Thumbs.db", "desktop.ini", "@eaDir"];

/// Decides which entries of the folder are to be sent.
pub struct PathFilter {
    pub is_recursive: bool,
    pub has_hidden: bool,
    pub patterns: Patterns,
    /// The files that this command writes itself, and its key file.
    pub ignored: Vec<PathBuf>,
}

impl PathFilter {
    /// Whether a path is allowed, and so are all folders above it.
    pub fn allow_with_parents(&self, path: &Path, is_folder: bool) -> bool {
        let mut folders = path.ancestors().skip(1).filter(|folder| !folder.as_os_str().is_empty());
        self.allow(path, is_folder) && folders.all(|folder| self.allow(folder, true))
    }

    /// Whether a path is left out because its name begins with a dot.
    pub fn hide(&self, path: &Path) -> bool {
        !self.has_hidden && path.file_name().unwrap_or_default().as_encoded_bytes().starts_with(b".")
    }

    fn allow(&self, path: &Path, is_folder: bool) -> bool {
        let name = path.file_name().unwrap_or_default().as_encoded_bytes();
        let is_temporary = final_name(path) != path || name.starts_with(b"~$") || name.starts_with(b".heliograph-");
        (self.is_recursive || !is_folder)
            && !self.hide(path)
            && !is_temporary
            && !SYSTEM_NAMES.iter().any(|system| name.eq_ignore_ascii_case(system.as_bytes()))
            && !self.ignored.iter().any(|ignored| ignored == path)
            && self.patterns.allow(path, is_folder)
    }
}

/// The folders that are still to be listed.
#[derive(Default)]
pub struct FolderWalk {
    folders: BTreeSet<PathBuf>,
    open: Option<(PathBuf, ReadDir)>,
    /// The mount of the folder that is being listed.
    mount: Option<MountId>,
    reported: HashSet<PathBuf>,
}

impl FolderWalk {
    /// Queues a folder for listing, with all folders in it. The empty path is the watched folder.
    pub fn add(&mut self, folder: PathBuf) {
        self.folders.insert(folder);
    }

    pub fn is_over(&self) -> bool {
        self.open.is_none() && self.folders.is_empty()
    }

    pub fn step(&mut self, shared: &SharedFiles<'_>, filter: &PathFilter) {
        let mut found = Vec::new();
        for _ in 0..STEP_ENTRIES {
            let Some((path, entry)) = self.next(shared) else { break };
            let metadata = entry.metadata();
            if let Some(metadata) = metadata.as_ref().ok().filter(|found| found.is_file() && !filter.hide(&path)) {
                shared.see_sibling(&path, metadata);
            }
            match metadata {
                Ok(metadata) if metadata.is_file() && filter.allow(&path, false) => {
                    found.push((self.mount, path, metadata))
                }
                Ok(metadata) if metadata.is_file() => self.on_left_out(shared, filter, &path),
                Ok(metadata) if metadata.is_dir() && filter.allow(&path, true) => self.add(path),
                Ok(metadata) if metadata.is_dir() && !filter.is_recursive && filter.allow(&path, false) => {
                    self.report(shared, &path, "left out: it is a directory; add --recursive to send what is in it");
                }
                Ok(metadata) if !metadata.is_dir() && filter.allow(&path, false) => {
                    // Symbolic links, pipes and devices are left out, and each is reported once.
                    self.report(shared, &path, "left out: it is not a regular file");
                }
                Ok(_) => {}
                Err(error) => self.on_error(shared, &path, &error),
            }
        }
        let mut files = shared.lock();
        for (mount, path, metadata) in &found {
            files.see_on(*mount, path.as_os_str(), metadata);
        }
    }

    fn next(&mut self, shared: &SharedFiles<'_>) -> Option<(PathBuf, DirEntry)> {
        loop {
            let (folder, error) = match self.open.as_mut().and_then(|(folder, entries)| Some((folder, entries.next()?)))
            {
                Some((folder, Ok(entry))) => return Some((folder.join(entry.file_name()), entry)),
                Some((folder, Err(error))) => (folder.clone(), error),
                None => {
                    self.open = None;
                    let folder = self.folders.pop_first()?;
                    let (listing, mount) =
                        MountId::during(&shared.root, &folder, || fs::read_dir(shared.root.join(&folder)));
                    self.mount = mount;
                    match listing {
                        Ok(entries) => {
                            self.open = Some((folder, entries));
                            continue;
                        }
                        Err(error) => (folder, error),
                    }
                }
            };
            self.open = None;
            self.on_error(shared, &folder, &error);
        }
    }

    fn on_left_out(&mut self, shared: &SharedFiles<'_>, filter: &PathFilter, path: &Path) {
        match removal::recover(&shared.root, path) {
            Ok(None) => {}
            Ok(Some((former, restored))) => {
                shared.lock().on_renamed(former.as_os_str(), restored.as_os_str());
                if filter.allow(&restored, false) {
                    shared.refresh(restored.as_os_str());
                }
            }
            Err(error) => self.report(
                shared,
                path,
                &format!("an earlier run began to remove it, and it cannot get its name back: {error}"),
            ),
        }
    }

    fn on_error(&mut self, shared: &SharedFiles<'_>, path: &Path, error: &io::Error) {
        if error.kind() != ErrorKind::NotFound {
            self.report(shared, path, &format!("cannot be looked at: {error}; it is tried again at each scan"));
        }
    }

    fn report(&mut self, shared: &SharedFiles<'_>, path: &Path, text: &str) {
        if self.reported.len() < REPORTED_MAX && self.reported.insert(path.to_owned()) {
            shared.events.note_on(&shared.root.join(path), text);
        }
    }
}
