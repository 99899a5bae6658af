//! A directory that is opened once and stays the same, even if its path leads elsewhere later.
//!
//! All names are relative to the open directory, so nothing is written into another one that took over the path. A name
//! may have folders before it. They are opened one by one and never through a symbolic link, so no name leads outside.
//! No existing file is replaced. A lock keeps out other receivers, except those that reach a share through another
//! mount.

use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind};
use std::ops::Deref;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use proto::client::ImageHead;
use rustix::fs::{
    AtFlags, Dir, FileType, Mode, OFlags, RenameFlags, linkat, mkdirat, openat, renameat, renameat_with, statat,
    syncfs, unlinkat,
};
use rustix::io::Errno;

use crate::error::ClientError;
use crate::files::folder::{self, KnownFolders, Replaced};
use crate::files::permissions::DraftPermissions;
use crate::receiving::naming;

/// The directory itself, or a folder in it.
enum FolderHandle<'a> {
    Top(&'a File),
    Inner(File),
}

impl Deref for FolderHandle<'_> {
    type Target = File;

    fn deref(&self) -> &File {
        match self {
            FolderHandle::Top(file) => file,
            FolderHandle::Inner(file) => file,
        }
    }
}

/// An open folder into which top-level files are renamed. It stays valid if another program moves it. Only the last
/// component of a target name counts.
pub(super) struct RenameTarget<'a> {
    top: &'a File,
    folder: FolderHandle<'a>,
}

impl RenameTarget<'_> {
    /// Renames a top-level file into this folder. Returns false if the new name is taken.
    pub(crate) fn rename_in(&self, from: &str, to: &str) -> io::Result<bool> {
        let source = NameIn { folder: self.top, name: from };
        let target = NameIn { folder: &self.folder, name: last_part(to) };
        is_renamed(rename_new(source, target))
    }

    /// As `rename_in`. With `leaves_whiteout`, the old name becomes a whiteout in the same step, where that is
    /// possible.
    pub(crate) fn deliver(&self, from: &str, to: &str, leaves_whiteout: bool) -> io::Result<bool> {
        if leaves_whiteout {
            let flags = RenameFlags::NOREPLACE | RenameFlags::WHITEOUT;
            match renameat_with(self.top, from, &*self.folder, last_part(to), flags) {
                // Before Linux 5.8 a whiteout needs a privilege, and a security module may forbid it.
                Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP | Errno::PERM | Errno::ACCESS) => {}
                renamed => return is_renamed(renamed),
            }
        }
        self.rename_in(from, to)
    }

    /// The reverse of `rename_in`.
    pub(crate) fn rename_out(&self, from: &str, to: &str) -> io::Result<bool> {
        let source = NameIn { folder: &self.folder, name: last_part(from) };
        let target = NameIn { folder: self.top, name: to };
        is_renamed(rename_new(source, target))
    }
}

#[derive(Debug)]
pub(super) struct LockedDirectory {
    path: PathBuf,
    // On a share, machines may not see each other's locks. One receiver may then make the other stop with an error.
    /// Holds the lock.
    top: folder::OpenFolder,
    drafts: DraftPermissions,
}

impl Drop for LockedDirectory {
    fn drop(&mut self) {
        // Closing is not enough while another thread starts a process, which shares the descriptor for a moment.
        let _ = self.top.handle().unlock();
    }
}

impl LockedDirectory {
    /// Opens the directory, or creates it, and locks it. Refuses one that has taken the place of a known folder.
    pub(crate) fn open(path: &Path) -> Result<LockedDirectory, ClientError> {
        let top = KnownFolders::for_user().create(path).map_err(|error| {
            if Replaced::from_error(&error).is_some() {
                return at(path, error);
            }
            let text = match error.kind() {
                ErrorKind::AlreadyExists => "is a file: name a directory".to_owned(),
                ErrorKind::NotADirectory => "a part of this path is a file: name a directory".to_owned(),
                _ if path.is_dir() => format!("cannot be opened: {error}"),
                ErrorKind::PermissionDenied => "cannot be created by this user: name another directory".to_owned(),
                _ => format!("cannot be created: {error}"),
            };
            at(path, io::Error::new(error.kind(), text))
        })?;
        top.handle().try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => {
                let text = "another receiver writes to this directory: stop it, or choose another directory";
                at(path, io::Error::new(ErrorKind::ResourceBusy, text))
            }
            TryLockError::Error(error) => at(path, error),
        })?;
        Ok(LockedDirectory { path: path.to_owned(), top, drafts: DraftPermissions::default() })
    }

    /// Fails if the path no longer leads to this directory: the user would not find the files there.
    pub(crate) fn check_path(&self) -> Result<(), ClientError> {
        self.top.check().map_err(|error| {
            let text =
                format!("{error}; further images stay in the inbox: check the directory, and start the receiver again");
            self.at("", io::Error::new(error.kind(), text))
        })
    }

    /// The path that it was opened with.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The open directory.
    pub(crate) fn handle(&self) -> &File {
        self.top.handle()
    }

    /// The path of a file here.
    pub(crate) fn path_of(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Creates the first file, to learn the usual permissions here. Later ones are private until `finish`.
    pub(crate) fn probe(&mut self, name: &str) -> io::Result<()> {
        self.drafts = DraftPermissions::from_probe(&self.create(name)?)?;
        Ok(())
    }

    /// Gives a whole file the usual permissions.
    pub(crate) fn finish(&self, file: &File) -> io::Result<()> {
        self.drafts.finish(file)
    }

    /// Creates an empty file at the top, to write and read. A file that has the name is removed.
    pub(crate) fn create(&self, name: &str) -> io::Result<File> {
        let flags = OFlags::CREATE | OFlags::EXCL | OFlags::RDWR | OFlags::CLOEXEC;
        let create = || Ok(openat(self.top.handle(), name, flags, Mode::from_raw_mode(self.drafts.mode()))?.into());
        create().or_else(|error: io::Error| match error.kind() {
            ErrorKind::AlreadyExists => self.remove(name).and_then(|()| create()),
            _ => Err(error),
        })
    }

    /// Opens a regular file for reading and, with `OFlags::RDWR`, for writing. `None` if there is none.
    pub(crate) fn open_file(&self, name: &str, access: OFlags) -> io::Result<Option<File>> {
        let (folder, name) = self.folder_of(name)?;
        // Opening a pipe would wait for its other end.
        let flags = access | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file: File = match openat(&*folder, name, flags, Mode::empty()) {
            Ok(file) => file.into(),
            Err(Errno::NOENT) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        if file.metadata()?.is_file() { Ok(Some(file)) } else { Err(io::Error::other("not a regular file")) }
    }

    /// Whether anything has this name.
    pub(crate) fn has(&self, name: &str) -> io::Result<bool> {
        let (folder, name) = self.folder_of(name)?;
        Ok(exists(&folder, name)?)
    }

    /// Whether this name at the top is a whiteout: a character device with the number 0.
    pub(crate) fn has_whiteout(&self, name: &str) -> bool {
        statat(self.top.handle(), name, AtFlags::SYMLINK_NOFOLLOW).is_ok_and(|found| {
            FileType::from_raw_mode(found.st_mode) == FileType::CharacterDevice && found.st_rdev == 0
        })
    }

    /// The length of a file at the top; `None` if there is none.
    pub(crate) fn length_of(&self, name: &str) -> io::Result<Option<u64>> {
        match statat(self.top.handle(), name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(found) => Ok(Some(found.st_size as u64)),
            Err(Errno::NOENT) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Finds or creates a folder in a folder, and so on. Each level gets the first of its names that works. Returns the
    /// path, with a '/' after each folder. New folders are durable only after `sync`.
    pub(crate) fn make_folders(
        &self,
        levels: impl Iterator<Item = impl Iterator<Item = String>>,
    ) -> io::Result<String> {
        let mut folder = FolderHandle::Top(self.top.handle());
        let mut path = String::new();
        for names in levels {
            let mut made = Err(ErrorKind::NotFound.into());
            for name in names {
                made = make_folder(&folder, &name).map(|inner| (inner, name));
                if !made.as_ref().is_err_and(is_name_error) {
                    break;
                }
            }
            let (inner, name) = made?;
            folder = FolderHandle::Inner(inner);
            path = path + &name + "/";
        }
        Ok(path)
    }

    /// The names that are closest to this path, for the image `head`. Creates their folder; none if that cannot be
    /// done.
    pub(crate) fn names_for(&self, path: &str, head: &ImageHead) -> io::Result<Vec<String>> {
        let mut parts = path.split('/');
        let name = parts.next_back().unwrap_or_default();
        match self.make_folders(parts.map(naming::folder_names)) {
            Ok(folder) => Ok(naming::file_names(name, head).map(|name| format!("{folder}{name}")).collect()),
            Err(error) if is_name_error(&error) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Renames a top-level file. Returns false if the new name is taken.
    pub(crate) fn rename_new(&self, from: &str, to: &str) -> io::Result<bool> {
        self.destination_of(to)?.rename_in(from, to)
    }

    /// The folder in which a file of this name would lie.
    pub(crate) fn destination_of(&self, name: &str) -> io::Result<RenameTarget<'_>> {
        Ok(RenameTarget { top: self.top.handle(), folder: self.folder_of(name)?.0 })
    }

    /// Removes the file, if there is one.
    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        let (folder, name) = self.folder_of(name)?;
        match unlinkat(&*folder, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// The names at the top that match.
    pub(crate) fn names_matching(&self, is_match: fn(&str) -> bool) -> io::Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for entry in Dir::read_from(self.top.handle())? {
            names.extend(entry?.file_name().to_str().ok().filter(|name| is_match(name)).map(str::to_owned));
        }
        Ok(names)
    }

    /// On return the directory itself is durable, and so are its parents, which may be new, too.
    pub(crate) fn sync_path(&self) -> io::Result<()> {
        let device = self.top.handle().metadata()?.dev();
        for above in std::path::absolute(&self.path)?.ancestors().skip(1) {
            // A directory that this user cannot open, or that is on another filesystem, is not new.
            let Ok(above) = File::open(above) else { break };
            if above.metadata()?.dev() != device {
                break;
            }
            sync_folder(&above)?;
        }
        Ok(())
    }

    /// On return the name is durable, with every folder that leads to it. Folders that exist are synced, too: the
    /// process that created them may have been killed before it could.
    pub(crate) fn sync(&self, name: &str) -> io::Result<()> {
        let (folder, _) = self.walk(name, sync_folder)?;
        sync_folder(&folder)
    }

    /// As `sync` for each name, but no folder is synced twice, and another program may have moved one away.
    pub(crate) fn sync_all(&self, names: &[String]) -> io::Result<()> {
        let ends = |name: &'_ String| name.match_indices('/').map(|(at, _)| at + 1).chain([0]).collect::<Vec<_>>();
        let folders: BTreeSet<&str> =
            names.iter().flat_map(|name| ends(name).into_iter().map(|end| &name[..end])).collect();
        let mut is_any_gone = false;
        for folder in folders {
            match self.folder_of(folder) {
                Ok((folder, _)) => sync_folder(&folder)?,
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                    is_any_gone = true;
                }
                Err(error) => return Err(error),
            }
        }
        if is_any_gone {
            syncfs(self.top.handle())?;
            // Without a journal, ext4 writes the last metadata after its flush.
            sync_folder(self.top.handle())?;
        }
        Ok(())
    }

    /// The error of a file here; of the directory itself if `name` is empty.
    pub(crate) fn at(&self, name: &str, error: io::Error) -> ClientError {
        at(&if name.is_empty() { self.path.clone() } else { self.path_of(name) }, error)
    }

    /// The folder that has the file, and the file's name in it.
    fn folder_of<'a>(&self, name: &'a str) -> io::Result<(FolderHandle<'_>, &'a str)> {
        self.walk(name, |_| Ok(()))
    }

    /// As `folder_of`, and calls `on_the_way` with each folder above that one.
    fn walk<'a>(
        &self,
        name: &'a str,
        on_the_way: fn(&File) -> io::Result<()>,
    ) -> io::Result<(FolderHandle<'_>, &'a str)> {
        let mut folder = FolderHandle::Top(self.top.handle());
        let mut rest = name;
        while let Some((first, after)) = rest.split_once('/') {
            on_the_way(&folder)?;
            folder = FolderHandle::Inner(open_folder(&folder, first)?);
            rest = after;
        }
        Ok((folder, rest))
    }
}

/// Whether another name might avoid this error. Filesystems refuse names with all sorts of codes, so this lists the
/// errors that are not about the name.
pub(super) fn is_name_error(error: &io::Error) -> bool {
    !matches!(
        Errno::from_io_error(error),
        Some(Errno::NOSPC | Errno::DQUOT | Errno::NOMEM | Errno::MFILE | Errno::NFILE)
    )
}

fn open_folder(above: &File, name: &str) -> io::Result<File> {
    if name == ".." || name.contains('/') {
        return Err(io::Error::new(ErrorKind::InvalidInput, "leads out of the directory"));
    }
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(openat(above, name, flags, Mode::empty())?.into())
}

fn make_folder(above: &File, name: &str) -> io::Result<File> {
    match open_folder(above, name) {
        Err(error) if error.kind() == ErrorKind::NotFound => match mkdirat(above, name, Mode::from_raw_mode(0o777)) {
            Ok(()) | Err(Errno::EXIST) => open_folder(above, name),
            Err(error) => Err(error.into()),
        },
        opened => opened,
    }
}

fn last_part(name: &str) -> &str {
    name.rsplit_once('/').map_or(name, |(_, last)| last)
}

fn is_renamed(outcome: Result<(), Errno>) -> io::Result<bool> {
    match outcome {
        Ok(()) => Ok(true),
        Err(Errno::EXIST) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// A name in a folder.
#[derive(Clone, Copy)]
struct NameIn<'a> {
    folder: &'a File,
    name: &'a str,
}

/// Renames a file in the safest way that the filesystem has. Fails with `EXIST` if the new name is taken.
fn rename_new(source: NameIn<'_>, target: NameIn<'_>) -> Result<(), Errno> {
    match renameat_with(source.folder, source.name, target.folder, target.name, RenameFlags::NOREPLACE) {
        Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => rename_by_link(source, target),
        renamed => renamed,
    }
}

/// For filesystems that cannot refuse to replace a file, such as NFS.
fn rename_by_link(source: NameIn<'_>, target: NameIn<'_>) -> Result<(), Errno> {
    match linkat(source.folder, source.name, target.folder, target.name, AtFlags::empty()) {
        Ok(()) => {
            // The file has its name. If the old one stays, the next start removes it.
            let _ = unlinkat(source.folder, source.name, AtFlags::empty());
            Ok(())
        }
        Err(Errno::PERM | Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => rename_after_check(source, target),
        Err(error) => Err(error),
    }
}

/// For filesystems that have no links either, such as exFAT through FUSE. The lock keeps other receivers out, but not
/// another program that creates this very name between the two calls.
fn rename_after_check(source: NameIn<'_>, target: NameIn<'_>) -> Result<(), Errno> {
    if exists(target.folder, target.name)? {
        Err(Errno::EXIST)
    } else {
        renameat(source.folder, source.name, target.folder, target.name)
    }
}

fn exists(folder: &File, name: &str) -> Result<bool, Errno> {
    match statat(folder, name, AtFlags::SYMLINK_NOFOLLOW) {
        Ok(_) => Ok(true),
        Err(Errno::NOENT) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Filesystems that cannot sync a folder, such as some network shares, offer nothing safer than going on.
fn sync_folder(folder: &File) -> io::Result<()> {
    match folder.sync_all() {
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
        synced => synced,
    }
}

fn at(path: &Path, error: io::Error) -> ClientError {
    let error = match error.kind() {
        kind @ (ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
            let text = "the disk is full: free some space, and start the receiver again";
            io::Error::new(kind, text)
        }
        _ => error,
    };
    ClientError::File { path: path.to_owned(), error }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::os::unix::fs::symlink;

    use rustix::io::Errno;

    use super::{LockedDirectory, rename_after_check, rename_by_link, rename_new};

    #[test]
    fn the_lock_ends_although_a_starting_process_shares_its_descriptor() {
        let folder = tempfile::tempdir().unwrap();
        let first = LockedDirectory::open(folder.path()).unwrap();
        let _inherited = first.top.handle().try_clone().unwrap();
        assert!(LockedDirectory::open(folder.path()).is_err());
        drop(first);
        LockedDirectory::open(folder.path()).unwrap();
    }

    #[test]
    fn no_way_to_rename_replaces_a_file_or_a_link() {
        for rename in [rename_new, rename_by_link, rename_after_check] {
            let directory = tempfile::tempdir().unwrap();
            let (path, here) = (directory.path(), File::open(directory.path()).unwrap());
            fs::write(path.join("partial"), "new").unwrap();
            fs::write(path.join("file"), "old").unwrap();
            symlink("gone", path.join("link")).unwrap();
            let at = |name| super::NameIn { folder: &here, name };
            for taken in ["file", "link"] {
                assert_eq!(rename(at("partial"), at(taken)), Err(Errno::EXIST));
            }
            rename(at("partial"), at("free")).unwrap();
            let read = |name| fs::read_to_string(path.join(name)).ok();
            assert_eq!(
                ["partial", "file", "link", "free"].map(read),
                [None, Some("old".into()), None, Some("new".into())]
            );
        }
    }
}
