//! Saves a copy of an image. It has its name only once it is whole and durable, and replaces no file.

use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use admin::secret_file::sync_parent;
use heliograph::files::permissions::DraftPermissions;
use tempfile::NamedTempFile;

/// A file that does not have its final name yet. Dropping it removes it.
pub struct NewFile {
    partial: NamedTempFile,
    drafts: DraftPermissions,
}

impl NewFile {
    pub fn in_folder(folder: &Path) -> io::Result<NewFile> {
        let drafts = DraftPermissions::in_folder(folder)?;
        let mut builder = tempfile::Builder::new();
        builder.prefix(".heliograph-partial.").permissions(Permissions::from_mode(drafts.mode()));
        Ok(NewFile { partial: builder.tempfile_in(folder)?, drafts })
    }

    pub fn file(&mut self) -> &mut File {
        self.partial.as_file_mut()
    }

    /// Gives the file a name in its folder. Fails with `AlreadyExists` if that is taken.
    pub fn publish(self, path: &Path) -> io::Result<()> {
        let (file, partial) = self.partial.into_parts();
        self.drafts.finish(&file)?;
        file.sync_all()?;
        nix::unistd::close(file)?; // Some shares report a failed write only here.
        if let Err(refused) = partial.persist_noclobber(path) {
            // Filesystems such as exFAT through FUSE can only rename by replacing. So the name is claimed first, if it
            // is free.
            File::create_new(path)?;
            refused.path.persist(path)?;
        }
        sync_parent(path)
    }
}
