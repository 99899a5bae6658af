//! The temporary folder of a job. Only its owner can enter it, and it is locked, so one without a lock was left by a
//! dead worker.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

const PREFIX: &str = "helio-job-";
const RANDOM_BYTES: usize = 12;
const PRIVATE: u32 = 0o700;
/// The attempts to make a folder. Another worker may sweep it away before it is locked.
const TRIES: usize = 3;

/// The temporary folder of a job. Dropping it removes the folder.
pub struct ScratchFolder {
    folder: TempDir,
    _lock: File,
}

impl ScratchFolder {
    pub fn new() -> io::Result<ScratchFolder> {
        (1..TRIES).fold(ScratchFolder::make(), |made, _| made.or_else(|_| ScratchFolder::make()))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// What tells this folder from others: a few letters and digits.
    pub fn name(&self) -> String {
        let whole = self.folder.path().file_name().unwrap_or_default().to_string_lossy();
        whole.trim_start_matches(PREFIX).to_owned()
    }

    pub fn create(&self, name: &str) -> io::Result<File> {
        File::options().read(true).write(true).create_new(true).mode(0o600).open(self.path(name))
    }

    fn make() -> io::Result<ScratchFolder> {
        let mut builder = tempfile::Builder::new();
        let folder =
            builder.prefix(PREFIX).rand_bytes(RANDOM_BYTES).permissions(Permissions::from_mode(PRIVATE)).tempdir()?;
        let lock = File::open(folder.path())?;
        // Where there are no locks, nothing is swept either.
        let _ = lock.lock();
        folder.path().metadata()?;
        Ok(ScratchFolder { folder, _lock: lock })
    }
}

/// The last part of the path of the folder with this [`ScratchFolder::name`].
pub fn folder_name(name: &str) -> String {
    format!("{PREFIX}{name}")
}

/// Removes the folders of this user's dead workers. They hold only copies.
pub fn sweep() {
    for entry in fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten() {
        let path = entry.path();
        if let Some(_lock) = lock_if_left(&path)
            && let Err(error) = fs::remove_dir_all(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            note!("helio: cannot remove {}, which an earlier worker has left: {error}", path.display());
        }
    }
}

fn lock_if_left(path: &Path) -> Option<File> {
    path.file_name()?.to_str()?.strip_prefix(PREFIX).filter(|random| random.len() == RANDOM_BYTES)?;
    let found = path.symlink_metadata().ok()?;
    let is_own =
        found.is_dir() && found.mode() & 0o777 == PRIVATE && found.uid() == rustix::process::geteuid().as_raw();
    if !is_own {
        return None;
    }
    File::open(path).ok().filter(|folder| folder.try_lock().is_ok())
}

/// Writes a file, and keeps its first error to itself: a `Worker` would not count that error against the image.
pub struct DownloadFile(pub io::Result<File>);

impl Write for DownloadFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Ok(file) = &mut self.0
            && let Err(error) = file.write_all(bytes)
        {
            // Other jobs need the space at once. At the latest it is freed with the folder.
            let _ = file.set_len(0);
            self.0 = Err(error);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
