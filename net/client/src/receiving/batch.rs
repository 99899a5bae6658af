//! Group commit for received files: many share the syncs that make them durable under their final names.
//!
//! ```text
//! sync and close the drafts -> enter them and their names in the record, sync it -> rename each -> sync their folders -> check the path
//! ```
//! So a name always has all its bytes, and the record has every name. After a crash at any point the images come again.
//! One counts as received only if the record names it, and that file has the right bytes or `proofs` proves the rename.
//!
//! A large batch in one folder costs four syncs: two for the drafts, one for the record, one for the names. A small one
//! syncs its drafts side by side, in place of the first two.

use std::collections::HashSet;
use std::fs::{File, FileTimes};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime};

use jiff::civil::DateTime;
use proto::client::ImageHead;
use proto::ids::Fingerprint;

use crate::error::ClientError;
use crate::limits::FILE_NAMES_TRIED_MAX;
use crate::receiving::directory::{LockedDirectory, is_name_error};
use crate::receiving::layout::Layout;
use crate::receiving::naming::{self, Naming};
use crate::receiving::record::{DraftId, FILE_BYTES_MAX, RECORD, ReceiveRecord, RecordEntry};
use crate::receiving::sidecar_file::{self, SidecarFile};
use crate::receiving::syncing::sync_all;

/// Some filesystems round times by up to this.
const TIME_STEP_MAX: Duration = Duration::from_secs(2);

/// A received image as a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredFile {
    /// Its id, size, sender and name.
    pub head: ImageHead,
    /// Where it is.
    pub path: PathBuf,
    /// Length and checksum of the file. They are those of the head, unless the image was sealed.
    pub content: Fingerprint,
    /// Whether the file could not get the name that the sender gave, or with `Naming::Paths` the path. The head has
    /// those. With a `Layout`: whether its path differs from what the unchanged values give.
    pub is_renamed: bool,
}

/// An image that is whole under a partial name, and not durable yet.
#[derive(Debug)]
pub(super) struct CompleteDraft {
    pub head: ImageHead,
    /// The time of acceptance, if the path or sidecar needs it.
    pub accepted: Option<DateTime>,
    pub partial: String,
    /// `None` on filesystems where a whiteout proves nothing: see `proofs`.
    pub draft: Option<DraftId>,
    /// The file's length and checksum.
    pub content: Fingerprint,
    /// A suffix for the file's name, such as `.damaged`.
    pub ending: &'static str,
    pub sidecar: Option<SidecarFile>,
}

impl CompleteDraft {
    /// The names that the image and its sidecar take if the image gets `file_name`.
    fn names_with(&self, file_name: &str) -> impl Iterator<Item = String> {
        [file_name.to_owned()].into_iter().chain(self.sidecar.as_ref().map(|_| sidecar_file::name_for(file_name)))
    }
}

/// Complete drafts, and where they go. Another thread may commit them while the next ones are received.
pub(crate) struct FileBatch {
    pub(super) directory: Arc<LockedDirectory>,
    pub(super) record: Arc<ReceiveRecord>,
    pub(super) naming: Naming,
    pub(super) layout: Option<Layout>,
    pub(super) images: Vec<CompleteDraft>,
    pub(super) files: Vec<File>,
}

/// Names that the record has and no file has yet, in lower case: some filesystems ignore case.
type ReservedNames = HashSet<String>;

impl FileBatch {
    /// Adds the images to `stored` in their order, each once it is durable under its name. After an error the others
    /// are thrown away.
    pub(crate) fn commit(&mut self, stored: &mut Vec<StoredFile>) -> Result<(), ClientError> {
        let files = std::mem::take(&mut self.files);
        let before = stored.len();
        let kept = self.sync_drafts(files).and_then(|()| self.name_all(stored));
        kept.inspect_err(|_| self.remove_drafts(&self.images[stored.len() - before..]))
    }

    /// As `commit`, on another thread, since that mostly waits for the disk. Runs `meanwhile` on this one.
    pub(crate) fn commit_in_background(
        mut self,
        stored: &mut Vec<StoredFile>,
        meanwhile: impl FnOnce(),
    ) -> Result<(), ClientError> {
        let kept = thread::scope(|scope| {
            let committer = thread::Builder::new().spawn_scoped(scope, || self.commit(stored));
            meanwhile();
            Some(committer.ok()?.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        // The process may have no more threads.
        kept.unwrap_or_else(|| self.commit(stored))
    }

    /// The names and lengths of the images, and then of their sidecars.
    fn partials(&self) -> impl Iterator<Item = (&str, u64)> {
        let files = self.images.iter().map(|image| (&*image.partial, image.content.length));
        files.chain(self.sidecars().map(|sidecar| (&*sidecar.partial, sidecar.text.len() as u64)))
    }

    fn sidecars(&self) -> impl Iterator<Item = &SidecarFile> {
        self.images.iter().flat_map(|image| &image.sidecar)
    }

    /// Removes these drafts, or their whiteouts if they have been renamed.
    fn remove_drafts(&self, images: &[CompleteDraft]) {
        let sidecars = images.iter().flat_map(|image| &image.sidecar).map(|sidecar| &sidecar.partial);
        for partial in images.iter().map(|image| &image.partial).chain(sidecars) {
            let _ = self.directory.remove(partial);
        }
    }

    /// On return the files of these images may be deleted: their whiteouts prove nothing any more.
    fn invalidate_proofs(&self, images: &[CompleteDraft]) -> io::Result<()> {
        let mut proven = images.iter().filter(|image| image.draft.is_some()).peekable();
        if proven.peek().is_none() {
            return Ok(());
        }
        proven.try_for_each(|image| self.record.clear_draft(image.head.seq))?;
        self.record.sync()
    }

    fn sync_drafts(&self, mut files: Vec<File>) -> Result<(), ClientError> {
        for (CompleteDraft { head, partial, .. }, file) in self.images.iter().zip(&files) {
            self.directory.finish(file).map_err(|error| self.directory.at(partial, error))?;
            if self.naming == Naming::Paths
                && !head.is_damaged
                && let Some(time) = head.details.modified()
                && let Err(error) = set_modified(file, time)
            {
                let path = naming::own_path(head);
                tracing::warn!(?path, %error, "the file does not have the image's modification time");
            }
        }
        for sidecar in self.sidecars() {
            files.push(sidecar.write(&self.directory).map_err(|error| self.directory.at(&sidecar.partial, error))?);
        }
        sync_all(&files).map_err(|error| self.directory.at("", error))?;
        self.directory.check_path()?;
        for ((partial, length), file) in self.partials().zip(files) {
            self.close(partial, length, file).map_err(|error| self.directory.at(partial, error))?;
        }
        Ok(())
    }

    fn name_all(&self, stored: &mut Vec<StoredFile>) -> Result<(), ClientError> {
        let mut rest = &self.images[..];
        while !rest.is_empty() {
            rest = &rest[self.commit_first(rest, stored)?..];
        }
        Ok(())
    }

    /// Some shares ignore a sync, and report a failed write only when the file is closed. Some do not rename an open
    /// file.
    fn close(&self, partial: &str, length: u64, file: File) -> io::Result<()> {
        nix::unistd::close(file)?;
        if self.directory.length_of(partial)? == Some(length) {
            return Ok(());
        }
        Err(io::Error::other(
            "was changed or removed while it was written, so its image stays in the inbox: give each receiver its own \
             directory, and keep other programs away from files named .heliograph-*",
        ))
    }

    /// Commits the first images whose names do not depend on each other. Returns how many; at least one.
    fn commit_first(&self, images: &[CompleteDraft], stored: &mut Vec<StoredFile>) -> Result<usize, ClientError> {
        let (planned, reserved) = self.plan(images)?;
        let mut names = Vec::new();
        let renamed = images.iter().zip(planned).try_for_each(|(image, name)| {
            names.push(self.rename(image, name, &reserved)?);
            Ok(())
        });
        self.directory.sync_all(&names).map_err(|error| self.roll_back(&images[..names.len()], &names, error))?;
        // The syncs may have taken long. The files stay, and count if their folder comes back.
        self.directory.check_path()?;
        stored.extend(images.iter().zip(&names).map(
            |(CompleteDraft { head, accepted, content, ending, .. }, name)| StoredFile {
                is_renamed: match &self.layout {
                    Some(layout) => !layout.is_kept(head, *accepted, name, ending),
                    None => naming::is_renamed(head, name, ending, self.naming),
                },
                path: self.directory.path_of(name),
                head: head.clone(),
                content: *content,
            },
        ));
        renamed.map(|()| names.len())
    }

    /// Takes back files whose names could not be synced, and returns the error. Another sync might succeed without
    /// having written anything, so they must not count when their images come again.
    fn roll_back(&self, images: &[CompleteDraft], names: &[String], error: io::Error) -> ClientError {
        let may_remove = self.invalidate_proofs(images).is_ok();
        for (image, name) in images.iter().zip(names) {
            if may_remove {
                for name in image.names_with(name) {
                    let _ = self.directory.remove(&name);
                }
            } else {
                let _ = self.record.erase(image.head.seq);
            }
        }
        self.directory.at(names.first().map_or("", String::as_str), error)
    }

    /// Enters the first free name of each image in the record, up to one that needs a new folder or wants the name of
    /// an earlier one.
    fn plan(&self, images: &[CompleteDraft]) -> Result<(Vec<Option<String>>, ReservedNames), ClientError> {
        let mut planned = Vec::new();
        let mut reserved = ReservedNames::new();
        for image in images {
            // A new folder might take a name that is reserved.
            let lacks_folder = || self.directory.has(&self.wanted_path(image)).is_err();
            if self.naming == Naming::Paths && !planned.is_empty() && lacks_folder() {
                break;
            }
            let name = self.names(image)?.find(|name| self.is_free(image, name).unwrap_or(false));
            if let Some(name) = &name {
                if is_reserved(&reserved, image, name) {
                    break;
                }
                reserved.extend(image.names_with(name).map(|name| name.to_lowercase()));
                self.write_entry(image, name)?;
            }
            planned.push(name);
        }
        self.record.sync().map_err(|error| self.directory.at(RECORD, error))?;
        Ok((planned, reserved))
    }

    /// Gives the file its planned name, or else the first one that works, and returns that. The record has it before
    /// the file does.
    fn rename(
        &self,
        image: &CompleteDraft,
        planned: Option<String>,
        reserved: &ReservedNames,
    ) -> Result<String, ClientError> {
        let directory = &self.directory;
        let mut refusal = None;
        let mut is_done = |name: &str, renamed: io::Result<bool>| match renamed {
            Ok(is_renamed) => Ok(is_renamed),
            // A network share may have renamed the file in spite of the error. Then the entry must stay.
            Err(error) if is_name_error(&error) && directory.has(&image.partial).unwrap_or(false) => {
                refusal = Some(error);
                Ok(false)
            }
            Err(error) => Err(directory.at(name, error)),
        };
        if let Some(name) = planned
            && is_done(&name, self.rename_new(image, &name))?
        {
            return Ok(name);
        }
        for name in self.names(image)?.filter(|name| !is_reserved(reserved, image, name)) {
            // The record must not name another file: after a crash it would count if it had the same bytes.
            let renamed = match self.is_free(image, &name) {
                Ok(true) => {
                    self.write_entry(image, &name)?;
                    self.record.sync().map_err(|error| directory.at(RECORD, error))?;
                    self.rename_new(image, &name)
                }
                taken => taken,
            };
            if is_done(&name, renamed)? {
                return Ok(name);
            }
        }
        let text = format!("{FILE_NAMES_TRIED_MAX} files have such names already: move them elsewhere");
        let error = refusal.unwrap_or_else(|| io::Error::new(ErrorKind::AlreadyExists, text));
        let first = naming::place_names(&image.head, image.ending, self.naming).next();
        Err(directory.at(&first.unwrap_or_default(), error))
    }

    fn is_free(&self, image: &CompleteDraft, name: &str) -> io::Result<bool> {
        if self.directory.has(name)? {
            return Ok(false);
        }
        image.sidecar.as_ref().map_or(Ok(true), |sidecar| sidecar.fits(&self.directory, name))
    }

    fn rename_new(&self, image: &CompleteDraft, name: &str) -> io::Result<bool> {
        let leaves_whiteout = image.draft.is_some();
        match &image.sidecar {
            Some(sidecar) => sidecar.rename_with(&self.directory, &image.partial, name, leaves_whiteout),
            None => self.directory.destination_of(name)?.deliver(&image.partial, name, leaves_whiteout),
        }
    }

    fn wanted_path(&self, CompleteDraft { head, accepted, .. }: &CompleteDraft) -> String {
        self.layout
            .as_ref()
            .map_or_else(|| naming::unhidden(&naming::own_path(head)), |layout| layout.path_of(head, *accepted))
    }

    fn write_entry(
        &self,
        CompleteDraft { head, content, draft, .. }: &CompleteDraft,
        name: &str,
    ) -> Result<(), ClientError> {
        let seq = head.seq;
        let image = head.image;
        let checksum = head.fingerprint.checksum;
        let entry = RecordEntry { seq, image, checksum, content: *content, file: name.to_owned() };
        let failed = |error| self.directory.at(RECORD, error);
        self.record.write(&entry).map_err(failed)?;
        draft.iter().try_for_each(|draft| self.record.write_draft(&entry, draft)).map_err(failed)
    }

    /// All names that the file may get, the best one first.
    fn names(&self, image: &CompleteDraft) -> Result<impl Iterator<Item = String>, ClientError> {
        Ok(self.own_names(image)?.into_iter().chain(naming::place_names(&image.head, image.ending, self.naming)))
    }

    /// The paths that are closest to the image's own, if that is wanted. Creates their folder; none if that cannot be
    /// done.
    fn own_names(&self, image: &CompleteDraft) -> Result<Vec<String>, ClientError> {
        if self.naming == Naming::Places {
            return Ok(Vec::new());
        }
        let path = self.wanted_path(image);
        let names = self.directory.names_for(&format!("{path}{}", image.ending), &image.head);
        let files = names.map_err(|error| self.directory.at(&path, error))?.into_iter();
        Ok(files.filter(|file| file.len() <= FILE_BYTES_MAX).collect())
    }
}

fn is_reserved(reserved: &ReservedNames, image: &CompleteDraft, name: &str) -> bool {
    image.names_with(name).any(|name| reserved.contains(&name.to_lowercase()))
}

/// Fails also if the filesystem takes another time instead, as FAT does for those before 1980.
fn set_modified(file: &File, time: SystemTime) -> io::Result<()> {
    // Some filesystems in FUSE ignore a change of only one of the times.
    file.set_times(FileTimes::new().set_modified(time).set_accessed(SystemTime::now()))?;
    let apart = file.metadata()?.modified()?.duration_since(time).unwrap_or_else(|earlier| earlier.duration());
    if apart <= TIME_STEP_MAX { Ok(()) } else { Err(io::Error::other("the filesystem cannot store it")) }
}
