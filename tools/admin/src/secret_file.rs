//! Writes files with secrets: private, whole or not at all, and durable on return.
//!
//! A symbolic link stays, and the file that it leads to is written. One that leads nowhere is an error, since the key
//! may be on a drive that is not mounted.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

/// The most copies that `backup` makes of one file.
const COPIES_MAX: u32 = 10_000;

/// A file that is on the disk, but does not have its name yet. Dropping it removes it.
pub struct StagedFile {
    file: NamedTempFile,
    target: PathBuf,
}

impl StagedFile {
    pub fn new(path: &Path, bytes: impl AsRef<[u8]>) -> io::Result<StagedFile> {
        let target = target_of(path)?;
        let mut file = tempfile::Builder::new().prefix(".helio-").suffix(".new").tempfile_in(folder_of(&target))?;
        file.write_all(bytes.as_ref())?;
        file.as_file().sync_all()?;
        Ok(StagedFile { file, target })
    }

    /// Gives the file its name, unless another file has that: then the staged file is returned. Either file's name is
    /// durable afterwards.
    pub fn create(self) -> io::Result<Option<StagedFile>> {
        let StagedFile { file, target } = self;
        let unused = match file.persist_noclobber(&target) {
            Ok(_) => None,
            Err(failed) if exists(&target) => Some(failed.file),
            // exFAT through FUSE has neither hard links nor `RENAME_NOREPLACE`.
            Err(failed) => failed.file.persist(&target).map(|_| None)?,
        };
        sync_parent(&target)?;
        Ok(unused.map(|file| StagedFile { file, target }))
    }

    /// Gives the file its name, in place of any file that has it.
    pub fn replace(self) -> io::Result<()> {
        self.file.persist(&self.target)?;
        sync_parent(&self.target)
    }

    /// As `replace`, and the owner and group that could read the former file can read this one, if this user may
    /// arrange that.
    pub fn renew(self) -> io::Result<()> {
        if let Ok(former) = fs::metadata(&self.target) {
            let file = self.file.as_file();
            // A file that everybody could read was not shared with its group on purpose.
            let permissions = Permissions::from_mode(if former.mode() & 0o044 == 0o040 { 0o640 } else { 0o600 });
            // If it fails, the file stays private.
            let _ =
                fchown(file, Some(former.uid()), Some(former.gid())).and_then(|()| file.set_permissions(permissions));
        }
        self.replace()
    }
}

/// Whether anything has this name, even a link that leads nowhere.
pub fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

/// Copies a file that is about to be replaced, as `cp --backup=numbered` would name it. Returns the copy.
pub fn backup(path: &Path) -> io::Result<PathBuf> {
    let bytes = fs::read(path)?;
    for number in 1..=COPIES_MAX {
        let mut name = path.as_os_str().to_owned();
        name.push(format!(".~{number}~"));
        let copy = PathBuf::from(name);
        if !exists(&copy) && StagedFile::new(&copy, &bytes)?.create()?.is_none() {
            return Ok(copy);
        }
    }
    Err(io::Error::other(format!("it has {COPIES_MAX} numbered copies: remove some")))
}

/// Makes a folder and its parents, durably.
pub fn make_folder(path: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = path.ancestors().take_while(|folder| !folder.exists()).collect();
    fs::create_dir_all(path)?;
    missing.into_iter().try_for_each(sync_parent)
}

/// The regular file that `path` leads to, or `path` if nothing has that name.
fn target_of(path: &Path) -> io::Result<PathBuf> {
    if !exists(path) {
        return Ok(path.to_owned());
    }
    match fs::metadata(path) {
        Ok(found) if found.is_file() => path.canonicalize(),
        Ok(_) => Err(io::Error::other("it is not a regular file: name another one")),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Err(io::Error::other("it is a link that leads nowhere: mount its drive, or remove the link"))
        }
        Err(error) => Err(error),
    }
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Makes it durable that a file has this name, or no longer has it.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    match File::open(folder_of(path)).and_then(|folder| folder.sync_all()) {
        // Some shares cannot sync folders, and a folder may allow writing but not reading.
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::InvalidInput | ErrorKind::PermissionDenied | ErrorKind::Unsupported
            ) =>
        {
            Ok(())
        }
        synced => synced,
    }
}
