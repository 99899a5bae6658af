//! Moves the contents of a data directory aside when its node begins a new incarnation. Nothing is deleted.
//!
//! ```text
//! before-rejoin-<n>/    core-<c>/, snapshots/, log/, vote, identity as they were
//! ```
//! Each further drive gets such a folder for its chunk files. Chunk files are moved first and the identity last. After
//! a crash in between, an ordinary start is refused, and the next attempt moves the rest.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use proto::ids::CoreId;

use crate::dir::{CORE, DataDir, DirError, INVENTORY, SET_ASIDE, core_dir_in, make_part, sync_dir, system_error};

impl DataDir {
    /// Moves everything that the node wrote into a new folder in the data directory, durably, and creates the parts of
    /// the directory again. Returns the folder, or none if there was nothing to move. Blocking; call it before any file
    /// is open.
    pub fn set_aside(&self) -> Result<Option<PathBuf>, DirError> {
        let view = self.view();
        for drive in view.drive_paths() {
            if let Some(folder) = chunk_files(&drive)? {
                (0..view.cores()).try_for_each(|core| make_part(&core_dir_in(&drive, CoreId(core))))?;
                sync_both(&drive, &folder)?;
                tracing::warn!(folder = %folder.display(), "set aside the images on a drive");
            }
        }
        // The inventory holds no images, and would make the new directory report the old chunk files as missing.
        let inventory = view.path().join(INVENTORY);
        if inventory.exists() {
            fs::remove_dir_all(&inventory).map_err(system_error(&inventory, "remove it"))?;
        }
        let parts: Vec<PathBuf> = (0..view.cores())
            .map(|core| view.core_dir(CoreId(core)))
            .chain([view.snapshots_dir(), view.log_dir()])
            .collect();
        let files = [view.vote_path(), view.identity_path()];
        let mut is_empty = !files.iter().any(|file| file.exists());
        for part in &parts {
            is_empty &= !has_entries(part)?;
        }
        let folder = if is_empty { None } else { Some(make_folder(view.path())?) };
        for part in &parts {
            if let Some(folder) = &folder
                && part.exists()
            {
                move_into(folder, part)?;
            }
            make_part(part)?;
        }
        let Some(folder) = folder else { return Ok(None) };
        for file in files.iter().filter(|file| file.exists()) {
            sync_both(view.path(), &folder)?;
            move_into(&folder, file)?;
        }
        sync_both(view.path(), &folder)?;
        Ok(Some(folder))
    }
}

/// Moves the directories of all cores on a further drive into a new folder there, durably, unless they are empty.
/// Returns the folder.
pub(crate) fn chunk_files(drive: &Path) -> Result<Option<PathBuf>, DirError> {
    let mut parts = Vec::new();
    for entry in fs::read_dir(drive).map_err(system_error(drive, "list it"))? {
        let entry = entry.map_err(system_error(drive, "list it"))?;
        if entry.file_name().to_string_lossy().starts_with(CORE) && has_entries(&entry.path())? {
            parts.push(entry.path());
        }
    }
    if parts.is_empty() {
        return Ok(None);
    }
    let folder = make_folder(drive)?;
    parts.iter().try_for_each(|part| move_into(&folder, part))?;
    sync_both(drive, &folder)?;
    Ok(Some(folder))
}

/// Whether a directory exists and is not empty.
pub(crate) fn has_entries(path: &Path) -> Result<bool, DirError> {
    match fs::read_dir(path) {
        Ok(mut entries) => Ok(entries.next().is_some()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(system_error(path, "list it")(error)),
    }
}

fn make_folder(dir: &Path) -> Result<PathBuf, DirError> {
    let mut number = 1;
    loop {
        let folder = dir.join(format!("{SET_ASIDE}{number}"));
        match fs::create_dir(&folder) {
            Ok(()) => return Ok(folder),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(system_error(&folder, "create it")(error)),
        }
    }
}

fn move_into(folder: &Path, path: &Path) -> Result<(), DirError> {
    let name = path.file_name().expect("a part of the directory has a name");
    fs::rename(path, folder.join(name)).map_err(system_error(path, "move it"))
}

fn sync_both(dir: &Path, folder: &Path) -> Result<(), DirError> {
    for path in [folder, dir] {
        sync_dir(path).map_err(system_error(path, "sync it"))?;
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proto::ids::NodeId;

    use super::*;
    use crate::test_dir::test_dir;

    #[test]
    fn everything_is_moved_and_nothing_lost_and_the_directory_is_a_new_one() {
        let temp = test_dir();
        let dir = DataDir::open(temp.path(), NodeId(3), 2, true).unwrap();
        assert_eq!(dir.set_aside().unwrap(), None, "nothing to move");
        let files =
            ["identity", "vote", "log/rounds", "core-1/0000000000000001.chk", "snapshots/0000000000000007.snap"];
        for number in 1..=2 {
            for file in files {
                fs::write(temp.path().join(file), format!("{number} {file}")).unwrap();
            }
            let folder = dir.set_aside().unwrap().unwrap();
            assert_eq!(folder, temp.path().join(format!("before-rejoin-{number}")));
            for file in files {
                assert!(!temp.path().join(file).exists(), "{file}");
                assert_eq!(fs::read(folder.join(file)).unwrap(), format!("{number} {file}").into_bytes());
            }
        }
        drop(dir);
        drop(DataDir::open(temp.path(), NodeId(3), 2, false).unwrap());
        fs::remove_file(temp.path().join("HELIOGRAPH")).unwrap();
        drop(DataDir::open(temp.path(), NodeId(3), 2, true).unwrap());
    }

    #[test]
    fn directory_with_a_part_gone_can_be_set_aside() {
        let temp = test_dir();
        drop(DataDir::open(temp.path(), NodeId(3), 2, true).unwrap());
        fs::write(temp.path().join("identity"), b"identity").unwrap();
        fs::remove_dir(temp.path().join("core-1")).unwrap();
        assert!(matches!(DataDir::open(temp.path(), NodeId(3), 2, true), Err(DirError::PartMissing { .. })));
        let (dir, missing) = DataDir::open_incomplete(temp.path(), NodeId(3), 2).unwrap();
        assert!(matches!(missing, Some(DirError::PartMissing { .. })));
        dir.set_aside().unwrap().unwrap();
        drop(dir);
        drop(DataDir::open(temp.path(), NodeId(3), 2, false).unwrap());
    }
}
