//! An archive in a folder. A file is written in `.partial`, synced, and then renamed.
//!
//! A folder lists its files in no order, so a listing could miss both the input and the output of a merge. Listing the
//! index and deleting from it therefore exclude each other, through the file `.lock`.

use std::collections::BTreeSet;
use std::fs::{self, DirEntry, File, TryLockError};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use heliograph::files::folder::{KnownFolders, OpenFolder};
use heliograph::receiving::syncing::sync_all;

use super::requests::{ArchiveStore, ListedObject, NewObject, OpenMode};
use crate::error::Error;
use crate::names::{INDEX, MARKER};

const PARTIAL: &str = ".partial";
const LOCK: &str = ".lock";
/// How many files are open at once, and synced together.
const FILES_MAX: usize = 64;
const LOCK_PAUSE: Duration = Duration::from_millis(5);

pub struct FolderStore {
    root: PathBuf,
    /// `None` while the folder is unmounted or replaced.
    folder: Mutex<Option<Arc<OpenFolder>>>,
    timeout: Duration,
}

impl FolderStore {
    pub fn open(root: &Path, mode: OpenMode, timeout: Duration) -> Result<FolderStore, Error> {
        let known = KnownFolders::for_user();
        let folder = match mode {
            OpenMode::Open => known.open(root),
            OpenMode::Create => known.create(root).and_then(|folder| sync_parents(root).map(|()| folder)),
        };
        let folder = folder.map_err(|error| {
            let remedy = "; check the path, and that its drive is mounted. `helio archive --create` begins one";
            let remedy = if error.kind() == ErrorKind::NotFound { remedy } else { "" };
            Error::Folder(format!("the archive {}: {error}{remedy}", root.display()))
        })?;
        Ok(FolderStore { root: root.to_owned(), folder: Mutex::new(Some(Arc::new(folder))), timeout })
    }

    /// Runs `request`, and fails unless the path led to the archive both before and after.
    fn guarded<T>(&self, verb: &str, name: &str, request: impl FnOnce() -> io::Result<T>) -> Result<T, Error> {
        let lost = |error| Error::Folder(format!("the archive {}: {error}", self.root.display()));
        let folder = self.current().map_err(lost)?;
        let outcome = request();
        folder.check().map_err(lost)?;
        outcome.map_err(|error| Error::Folder(format!("cannot {verb} {}: {error}", self.root.join(name).display())))
    }

    fn current(&self) -> io::Result<Arc<OpenFolder>> {
        let mut slot = self.folder.lock().unwrap_or_else(PoisonError::into_inner);
        let folder = match slot.take() {
            Some(folder) => folder.check().map(|()| folder)?,
            None if self.root.join(MARKER).try_exists()? => Arc::new(KnownFolders::for_user().open(&self.root)?),
            None => return Err(io::Error::other("is gone: mount it again, or move it back")),
        };
        Ok(slot.insert(folder).clone())
    }

    fn write(&self, objects: &[NewObject]) -> io::Result<()> {
        let names = objects.iter().map(|object| object.name.as_str());
        let folders = BTreeSet::from_iter(names.flat_map(|name| Path::new(name).ancestors().skip(1)));
        // Never create the root: if it is missing, the drive is not mounted.
        for folder in folders.iter().skip(1).chain([&Path::new(PARTIAL)]) {
            match fs::create_dir(self.root.join(folder)) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                created => created?,
            }
        }
        let mut paths = Vec::new();
        let mut files = Vec::new();
        for object in objects {
            let (path, mut file) = self.create_partial()?;
            file.write_all(&object.bytes)?;
            paths.push(path);
            files.push(file);
        }
        sync_all(&files)?;
        for (path, object) in paths.iter().zip(objects) {
            fs::rename(path, self.root.join(&object.name))?;
        }
        for folder in folders.iter().rev() {
            sync_folder(&self.root.join(folder))?;
        }
        Ok(())
    }

    /// Creates a file in `.partial` and locks it, to show that its writer is alive.
    fn create_partial(&self) -> io::Result<(PathBuf, File)> {
        for _ in 0..100 {
            let random = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
            let path = self.root.join(format!("{PARTIAL}/{random:016x}"));
            let file = File::create_new(&path)?;
            if has_acquired(file.try_lock())? && file.metadata()?.nlink() > 0 {
                return Ok((path, file));
            }
        }
        Err(io::Error::other("another program removes new files at once"))
    }

    fn open_lock(&self) -> io::Result<File> {
        File::options().append(true).create(true).open(self.root.join(LOCK))
    }

    fn lock(&self, file: File, attempt: fn(&File) -> Result<(), TryLockError>) -> io::Result<File> {
        let began = Instant::now();
        while !has_acquired(attempt(&file))? {
            if began.elapsed() > self.timeout {
                return Err(io::Error::other(format!("another process holds {LOCK}: resume or end it")));
            }
            thread::sleep(LOCK_PAUSE);
        }
        Ok(file)
    }

    fn children(&self, folder: &str) -> io::Result<Vec<DirEntry>> {
        match if_present(fs::read_dir(self.root.join(folder)))? {
            Some(children) => children.collect(),
            None => self.check_links(Path::new(folder)).map(|()| Vec::new()),
        }
    }

    /// A missing folder counts as empty, unless it was moved elsewhere and its link leads nowhere.
    fn check_links(&self, folder: &Path) -> io::Result<()> {
        let mut paths = folder.ancestors().map(|part| self.root.join(part));
        match paths.find(|path| path.is_symlink() && !path.exists()) {
            Some(link) => Err(io::Error::other(format!("the link {} leads nowhere: mount its drive", link.display()))),
            None => Ok(()),
        }
    }
}

impl ArchiveStore for FolderStore {
    fn put(&self, objects: &[NewObject]) -> Result<(), Error> {
        for some in objects.chunks(FILES_MAX) {
            let write = || {
                self.write(some)?;
                if some[0].name == MARKER { self.open_lock().map(drop) } else { Ok(()) }
            };
            self.guarded("write", &some[0].name, write).inspect_err(|_| _ = self.remove_partials())?;
        }
        Ok(())
    }

    fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let read = || {
            let mut file = File::open(self.root.join(name))?;
            let length = range.end.min(file.metadata()?.len()).saturating_sub(range.start);
            let mut bytes = Vec::with_capacity(length as usize);
            file.seek(SeekFrom::Start(range.start))?;
            file.take(length).read_to_end(&mut bytes)?;
            Ok(Bytes::from(bytes))
        };
        self.guarded("read", name, || match if_present(read()) {
            // A bad sector must not end the reading of all other files.
            Err(error) if rustix::io::Errno::from_io_error(&error) == Some(rustix::io::Errno::IO) => {
                Ok(Err(Error::damaged(name, error)))
            }
            bytes => Ok(bytes?.ok_or_else(|| Error::Missing(name.to_owned()))),
        })?
    }

    fn size(&self, name: &str) -> Result<Option<u64>, Error> {
        self.guarded("read", name, || if_present(self.root.join(name).metadata().map(|found| found.len())))
    }

    fn list(&self, folder: &str) -> Result<Vec<ListedObject>, Error> {
        self.guarded("list", folder, || {
            // A copy of an archive may lack the lock file, and be read-only.
            let lock = if folder.starts_with(INDEX) { if_present(File::open(self.root.join(LOCK)))? } else { None };
            let _held = lock.map(|file| self.lock(file, File::try_lock_shared)).transpose()?;
            let mut entries = Vec::new();
            for child in self.children(folder)? {
                let Some(found) = if_present(child.path().metadata())?.filter(fs::Metadata::is_file) else { continue };
                let name = Path::new(folder).join(child.file_name()).to_string_lossy().into_owned();
                entries.push(ListedObject { name, bytes: found.len(), modified: found.modified()? });
            }
            entries.sort_by(|one, other| one.name.cmp(&other.name));
            Ok(entries)
        })
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, Error> {
        let children = self.guarded("list", folder, || self.children(folder))?;
        let folders = children.iter().filter(|child| !child.path().is_file());
        Ok(folders.map(|child| child.file_name().to_string_lossy().into_owned()).collect())
    }

    fn delete(&self, names: &[String]) -> Result<(), Error> {
        let Some(first) = names.first() else { return Ok(()) };
        self.guarded("delete", first, || {
            let held =
                if first.starts_with(INDEX) { Some(self.lock(self.open_lock()?, File::try_lock)?) } else { None };
            for name in names {
                if_present(fs::remove_file(self.root.join(name)))?;
            }
            drop(held);
            // Also for files that were missing: a killed process may have removed them without a sync.
            let folders = BTreeSet::from_iter(names.iter().filter_map(|name| Path::new(name).parent()));
            for folder in folders {
                if if_present(sync_folder(&self.root.join(folder)))?.is_none() {
                    self.check_links(folder)?;
                }
            }
            Ok(())
        })
    }

    fn remove_partials(&self) -> Result<(), Error> {
        self.guarded("clean", PARTIAL, || {
            for child in self.children(PARTIAL)? {
                // File servers add entries of their own, which cannot be removed.
                if child.file_name().as_encoded_bytes().iter().all(u8::is_ascii_hexdigit)
                    && let Some(file) = if_present(File::open(child.path()))?
                    && has_acquired(file.try_lock_shared())?
                {
                    if_present(fs::remove_file(child.path()))?;
                }
            }
            if_present(sync_folder(&self.root.join(PARTIAL))).map(drop)
        })
    }
}

/// Whether this process has got the lock.
fn has_acquired(attempt: Result<(), TryLockError>) -> io::Result<bool> {
    match attempt {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn if_present<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

fn sync_folder(path: &Path) -> io::Result<()> {
    match File::open(path)?.sync_all() {
        // Some network shares cannot sync a folder. Their server has renamed the file before it answers.
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
        synced => synced,
    }
}

/// Makes the name of a new folder durable. An unreadable parent was not created by this user, and is skipped.
fn sync_parents(root: &Path) -> io::Result<()> {
    root.canonicalize()?.ancestors().skip(1).try_for_each(|parent| match sync_folder(parent) {
        Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem) => Ok(()),
        synced => synced,
    })
}
