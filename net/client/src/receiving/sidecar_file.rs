//! The sidecar of a received image. It gets its name just before the image does, so no image is ever seen without it.
//!
//! A kill between the two leaves a sidecar alone. Its text names the image, which takes it over when it comes again.

// If that sidecar was moved away meanwhile, the image comes with a second, equal one.
//
// If the name of the image or of its sidecar is taken, both change, as to `a~42.jpg` and `a~42.jpg.json`.

use std::fs::File;
use std::io::{self, Read, Write};

use jiff::civil::DateTime;
use proto::client::ImageHead;
use proto::ids::Fingerprint;
use rustix::fs::OFlags;

use crate::files::sidecar::{self, Sidecar};
use crate::receiving::directory::LockedDirectory;

#[derive(Debug)]
pub(super) struct SidecarFile {
    pub partial: String,
    pub text: String,
}

impl SidecarFile {
    /// For the image that is whole under the name `partial`. Nothing is written yet.
    pub(crate) fn new(
        head: &ImageHead,
        accepted: Option<DateTime>,
        content: Fingerprint,
        partial: &str,
    ) -> SidecarFile {
        SidecarFile { partial: format!("{partial}-0"), text: sidecar::text_of(head, accepted, content) }
    }

    /// Writes the sidecar under its partial name, without a sync.
    pub(crate) fn write(&self, directory: &LockedDirectory) -> io::Result<File> {
        let mut file = directory.create(&self.partial)?;
        file.write_all(self.text.as_bytes())?;
        directory.finish(&file)?;
        Ok(file)
    }

    /// Whether the sidecar's name for this image is free, or has the same sidecar already.
    pub(crate) fn fits(&self, directory: &LockedDirectory, image_name: &str) -> io::Result<bool> {
        Ok(!directory.has(&name_for(image_name))? || self.is_beside(directory, image_name))
    }

    /// As `RenameTarget::deliver`, for an image and this sidecar. If the image does not get the name, another may be
    /// tried.
    pub(crate) fn rename_with(
        &self,
        directory: &LockedDirectory,
        partial: &str,
        image_name: &str,
        leaves_whiteout: bool,
    ) -> io::Result<bool> {
        let own = name_for(image_name);
        // The two stay together, even if their folder is moved away meanwhile.
        let folder = directory.destination_of(image_name)?;
        let is_new = folder.rename_in(&self.partial, &own)?;
        if !is_new && !self.is_beside(directory, image_name) {
            return Ok(false);
        }
        let renamed = folder.deliver(partial, image_name, leaves_whiteout);
        if matches!(renamed, Ok(true)) {
            // If it stays, the next start removes it.
            let _ = directory.remove(&self.partial);
        } else if is_new && directory.has(partial)? {
            folder.rename_out(&own, &self.partial)?;
        }
        renamed
    }

    pub(crate) fn is_beside(&self, directory: &LockedDirectory, image_name: &str) -> bool {
        let text = open(directory, image_name).and_then(|file| io::read_to_string(file.take(sidecar::BYTES_MAX)).ok());
        text.is_some_and(|text| sidecar::is_same_image(&text, &self.text))
    }
}

pub(super) fn name_for(image_name: &str) -> String {
    format!("{image_name}.json")
}

/// Whether an image has a sidecar for this content. Its bytes were synced before it got its name.
pub(super) fn exists(directory: &LockedDirectory, image_name: &str, content: Fingerprint) -> bool {
    open(directory, image_name).and_then(|file| Sidecar::read(file).ok()?.content()) == Some(content)
}

fn open(directory: &LockedDirectory, image_name: &str) -> Option<File> {
    directory.open_file(&name_for(image_name), OFlags::RDONLY).ok()?
}
