//! Keeps a file private while it is written. Once it is complete, it gets the permissions of any new file in its
//! folder.

use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The mode with which programs create files. The umask or a default ACL narrows it.
const USUAL_MODE: u32 = 0o666;

/// The permissions of unfinished and finished files in one folder.
#[derive(Clone, Debug, Default)]
pub struct DraftPermissions {
    /// `None` if the filesystem cannot change permissions.
    finished: Option<Permissions>,
}

impl DraftPermissions {
    /// Learns the folder's permissions from an empty file, which it creates and removes.
    pub fn in_folder(folder: &Path) -> io::Result<DraftPermissions> {
        let mut builder = tempfile::Builder::new();
        builder.prefix(".heliograph-partial.").permissions(Permissions::from_mode(USUAL_MODE));
        DraftPermissions::from_probe(builder.tempfile_in(folder)?.as_file())
    }

    /// `probe` was just created with `USUAL_MODE`.
    pub(crate) fn from_probe(probe: &File) -> io::Result<DraftPermissions> {
        let usual = probe.metadata()?.permissions();
        let can_set = probe.set_permissions(usual.clone()).is_ok();
        Ok(DraftPermissions { finished: if can_set { Some(usual) } else { None } })
    }

    /// The mode with which to create a file.
    pub fn mode(&self) -> u32 {
        // On a filesystem that cannot change permissions, a file has its final ones from the start, so others may read
        // it while it is written.
        if self.finished.is_some() { 0o600 } else { USUAL_MODE }
    }

    /// Gives a complete file its final permissions. Sync it afterwards, so that they are durable, too.
    pub fn finish(&self, file: &File) -> io::Result<()> {
        self.finished.clone().map_or(Ok(()), |usual| file.set_permissions(usual))
    }
}
