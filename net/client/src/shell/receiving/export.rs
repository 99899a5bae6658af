//! Saves images that were found, with the names and sidecars of a receiver. Nothing is acknowledged, so it keeps no
//! record: a file that has the same bytes and sidecar is the image.

use std::fs::File;
use std::io::{self, Seek};
use std::path::{Path, PathBuf};

use proto::client::ImageHead;
use proto::finding::FoundImage;
use proto::ids::Fingerprint;
use rustix::fs::OFlags;

use crate::error::ClientError;
use crate::shell::receiving::directory::{Directory, may_be_of_name};
use crate::shell::receiving::layout::Layout;
use crate::shell::receiving::naming::{self, Naming};
use crate::shell::receiving::sidecar_file::{SidecarFile, name_for};
use crate::shell::receiving::store::{PARTIAL, fingerprint_of};

/// A directory for found images. It replaces no file, and follows no link.
#[derive(Debug)]
pub struct Export {
    directory: Directory,
    layout: Option<Layout>,
    has_sidecars: bool,
}

impl Export {
    /// Opens or creates it. Without a layout, files are named by their places.
    pub fn open(path: &Path, layout: Option<Layout>, has_sidecars: bool) -> Result<Export, ClientError> {
        let mut directory = Directory::open(path)?;
        let probed = directory.probe(PARTIAL).and_then(|()| directory.remove(PARTIAL));
        probed.and_then(|()| directory.sync_path()).map_err(|error| directory.at("", error))?;
        Ok(Export { directory, layout, has_sidecars })
    }

    /// Copies `picture`, and returns its durable file.
    pub fn keep(&self, image: &FoundImage, picture: &mut File) -> Result<PathBuf, ClientError> {
        let head = head_of(image);
        let kept =
            self.draft(&head, picture).and_then(|(content, sidecar)| self.name(&head, content, sidecar.as_ref()));
        for partial in [PARTIAL, &format!("{PARTIAL}-0")] {
            let _ = self.directory.remove(partial);
        }
        let name = kept.and_then(|name| self.directory.sync(&name).map(|()| name));
        name.map(|name| self.directory.path_of(&name)).map_err(|error| self.directory.at("", error))
    }

    fn draft(&self, head: &ImageHead, picture: &mut File) -> io::Result<(Fingerprint, Option<SidecarFile>)> {
        let mut file = self.directory.create(PARTIAL)?;
        picture.rewind().and_then(|()| io::copy(picture, &mut file))?;
        if let Some(time) = head.details.modified() {
            let _ = file.set_modified(time); // Some shares refuse that, and the picture matters more.
        }
        self.directory.finish(&file).and_then(|()| file.sync_all())?;
        let content = picture.rewind().and_then(|()| fingerprint_of(picture))?;
        let sidecar = self.has_sidecars.then(|| SidecarFile::new(head, content, PARTIAL));
        sidecar.iter().try_for_each(|sidecar| sidecar.write(&self.directory)?.sync_all())?;
        Ok((content, sidecar))
    }

    /// Gives the draft the first name that is free, unless an earlier one has the image.
    fn name(&self, head: &ImageHead, content: Fingerprint, sidecar: Option<&SidecarFile>) -> io::Result<String> {
        let directory = &self.directory;
        for name in self.names(head)? {
            let has_it = |mut file: File| fingerprint_of(&mut file).is_ok_and(|found| found == content);
            if directory.open_file(&name, OFlags::RDONLY).ok().flatten().is_some_and(has_it) {
                // An earlier export may have had no sidecars.
                let add =
                    |sidecar: &SidecarFile| directory.rename_new(&sidecar.partial, &name_for(&name)).unwrap_or(false);
                if sidecar.is_none_or(|sidecar| sidecar.is_beside(directory, &name) || add(sidecar)) {
                    return Ok(name);
                }
            }
            let renamed = match sidecar {
                _ if directory.has(&name).unwrap_or(true) => continue,
                Some(sidecar) => sidecar.rename_with(directory, PARTIAL, &name),
                None => directory.rename_new(PARTIAL, &name),
            };
            match renamed {
                Ok(true) => return Ok(name),
                Err(error) if !may_be_of_name(&error) => return Err(error),
                Ok(false) | Err(_) => {}
            }
        }
        Err(io::Error::other("too many files have such names already: name another directory"))
    }

    fn names(&self, head: &ImageHead) -> io::Result<Vec<String>> {
        let (naming, own) = match &self.layout {
            Some(layout) => (Naming::Paths, self.directory.names_for(&layout.path_of(head), head.seq.0)?),
            None => (Naming::Places, Vec::new()),
        };
        Ok(own.into_iter().chain(naming::place_names(head, "", naming)).collect())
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
