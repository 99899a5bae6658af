//! Saves images that were found, with the names and sidecars of a receiver. Nothing is acknowledged, so it keeps no
//! record: a file that has the same bytes and sidecar is the image.

use std::fs::File;
use std::io::{self, Seek};
use std::path::{Path, PathBuf};

use jiff::civil::DateTime;
use proto::client::ImageHead;
use proto::ids::Fingerprint;
use proto::query::FoundImage;
use rustix::fs::OFlags;

use crate::error::ClientError;
use crate::receiving::acceptance;
use crate::receiving::directory::{LockedDirectory, is_name_error};
use crate::receiving::layout::Layout;
use crate::receiving::naming::{self, Naming};
use crate::receiving::proofs::PARTIAL;
use crate::receiving::sidecar_file::{SidecarFile, name_for};
use crate::receiving::store::fingerprint_of;

/// A directory for found images. It replaces no file, and follows no link.
#[derive(Debug)]
pub struct Export {
    directory: LockedDirectory,
    layout: Option<Layout>,
    has_sidecars: bool,
}

impl Export {
    /// Opens or creates it. Without a layout, files are named by their places.
    pub fn open(path: &Path, layout: Option<Layout>, has_sidecars: bool) -> Result<Export, ClientError> {
        let mut directory = LockedDirectory::open(path)?;
        let probed = directory.probe(PARTIAL).and_then(|()| directory.remove(PARTIAL));
        probed.and_then(|()| directory.sync_path()).map_err(|error| directory.at("", error))?;
        Ok(Export { directory, layout, has_sidecars })
    }

    /// Copies `source`, and returns its durable file.
    pub fn keep(&self, image: &FoundImage, source: &mut File) -> Result<PathBuf, ClientError> {
        let head = head_of(image);
        let is_wanted = acceptance::is_wanted(&head, self.layout.as_ref(), self.has_sidecars);
        let accepted = if is_wanted { acceptance::time_of(image.accepted_ms) } else { None };
        let kept = self
            .draft(&head, accepted, source)
            .and_then(|(content, sidecar)| self.name(image, accepted, content, sidecar.as_ref()));
        for partial in [PARTIAL, &format!("{PARTIAL}-0")] {
            let _ = self.directory.remove(partial);
        }
        let name = kept.and_then(|name| self.directory.sync(&name).map(|()| name));
        name.map(|name| self.directory.path_of(&name)).map_err(|error| self.directory.at("", error))
    }

    fn draft(
        &self,
        head: &ImageHead,
        accepted: Option<DateTime>,
        source: &mut File,
    ) -> io::Result<(Fingerprint, Option<SidecarFile>)> {
        let mut file = self.directory.create(PARTIAL)?;
        source.rewind().and_then(|()| io::copy(source, &mut file))?;
        if let Some(time) = head.details.modified() {
            let _ = file.set_modified(time); // Some shares refuse that, and the image matters more.
        }
        self.directory.finish(&file).and_then(|()| file.sync_all())?;
        let content = source.rewind().and_then(|()| fingerprint_of(source))?;
        if !self.has_sidecars {
            return Ok((content, None));
        }
        let sidecar = SidecarFile::new(head, accepted, content, PARTIAL);
        sidecar.write(&self.directory)?.sync_all()?;
        Ok((content, Some(sidecar)))
    }

    /// Gives the draft a name, unless a file has the image already.
    fn name(
        &self,
        image: &FoundImage,
        accepted: Option<DateTime>,
        content: Fingerprint,
        sidecar: Option<&SidecarFile>,
    ) -> io::Result<String> {
        let head = head_of(image);
        let mut naming = Naming::Places;
        if let Some(layout) = &self.layout {
            let path = layout.path_of(&head, accepted);
            let names = self.directory.names_for(&path, &head)?;
            // An earlier export may have found the image in another inbox, and a better name may be free by now.
            let mut earlier = names.clone();
            for at in image.receivers.iter().filter(|at| at.place != head.seq) {
                let more = self.directory.names_for(&path, &ImageHead { seq: at.place, ..head.clone() })?;
                earlier.extend(more.into_iter().filter(|name| !names.contains(name)));
            }
            if let Some(name) = earlier.into_iter().find(|name| self.holds(name, content, sidecar)) {
                return Ok(name);
            }
            for name in names {
                if self.rename(&name, sidecar)? {
                    return Ok(name);
                }
            }
            tracing::warn!(?path, "this path cannot be used, so the image is saved at the top of the directory");
            naming = Naming::Paths;
        }
        let by_id = naming::place_names(&head, "", naming).next().map(|name| naming::with_id(&name, &head));
        for name in naming::place_names(&head, "", naming).chain(by_id) {
            if self.holds(&name, content, sidecar) || self.rename(&name, sidecar)? {
                return Ok(name);
            }
        }
        Err(io::Error::other("too many files have such names already: name another directory"))
    }

    /// Whether this file has the image. It gets the sidecar if an earlier export wrote none.
    fn holds(&self, name: &str, content: Fingerprint, sidecar: Option<&SidecarFile>) -> bool {
        let directory = &self.directory;
        let has_it = |mut file: File| fingerprint_of(&mut file).is_ok_and(|found| found == content);
        let add = |sidecar: &SidecarFile| directory.rename_new(&sidecar.partial, &name_for(name)).unwrap_or(false);
        directory.open_file(name, OFlags::RDONLY).ok().flatten().is_some_and(has_it)
            && sidecar.is_none_or(|sidecar| sidecar.is_beside(directory, name) || add(sidecar))
    }

    /// Returns whether the draft got this name.
    fn rename(&self, name: &str, sidecar: Option<&SidecarFile>) -> io::Result<bool> {
        let renamed = match sidecar {
            _ if self.directory.has(name).unwrap_or(true) => Ok(false),
            Some(sidecar) => sidecar.rename_with(&self.directory, PARTIAL, name, false),
            None => self.directory.rename_new(PARTIAL, name),
        };
        renamed.or_else(|error| if is_name_error(&error) { Ok(false) } else { Err(error) })
    }
}

fn head_of(image: &FoundImage) -> ImageHead {
    ImageHead {
        inbox: image.receivers.first().map(|at| at.inbox).unwrap_or_default(),
        seq: image.place(),
        image: image.image,
        fingerprint: image.fingerprint,
        receivers: Vec::new(),
        sender: image.sender.clone(),
        name: image.description.name().to_owned(),
        details: image.description.details().clone(),
        index: image.record,
        is_damaged: false,
    }
}
