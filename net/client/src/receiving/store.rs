//! Stores the images of an inbox as files in a directory.
//!
//! ```text
//! DIR/000000000042-photo.jpg     image 42 of the inbox: durable, whole, its checksum verified
//! DIR/000000000043-b.jpg.damaged image 43, of which no node has the bytes any more: a text that says so
//! DIR/.heliograph-partial-*      images that are being received, or the proof of their delivery: `proofs`
//! DIR/.heliograph-inbox          whose images these are, and what was received: `record`
//! DIR/DCIM/photo.jpg             an image under its own path, if the user wants that: `naming`
//! DIR/DCIM/photo.jpg.json        its details, if the user wants that: `sidecar_file`
//! ```
//! An image is written under a partial name. A `FileBatch` makes those that are whole durable under their own names;
//! only then may they be acknowledged. One that comes again counts as received only if the record names it, and its
//! file has the right bytes or its draft is proven to have been renamed. All of that is synced before the
//! acknowledgement.
//!
//! A sealed image is received whole, and then replaced by its plaintext. If it cannot be opened, it is not
//! acknowledged.

use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use proto::checksum::{ChunkChecksums, crc64};
use proto::client::ImageHead;
use proto::history::ERASED_TYPE;
use proto::ids::{Fingerprint, InboxSeq};
use rustix::fs::OFlags;
use seal::{Keys, OpenError};

use crate::connecting::actions::SessionFailure;
use crate::connecting::credentials::warn_if_public;
use crate::connecting::options::SealOptions;
use crate::error::ClientError;
use crate::limits::{BATCH_BYTES_MAX, BATCH_IMAGES_MAX, READ_BUFFER_BYTES};
use crate::receiving::acceptance::{self, AcceptanceTimes};
pub use crate::receiving::batch::StoredFile;
use crate::receiving::batch::{CompleteDraft, FileBatch};
use crate::receiving::directory::LockedDirectory;
use crate::receiving::filesystem::AtomicRenames;
use crate::receiving::inbox::{ImageSink, opened_head};
use crate::receiving::layout::Layout;
use crate::receiving::naming::Naming;
use crate::receiving::proofs::DeliveryProofs;
use crate::receiving::record::{DirectoryOwner, DraftId, RECORD, ReceiveRecord, RecordEntry};
use crate::receiving::sidecar_file::{self, SidecarFile};

/// The directory of one receiver.
#[derive(Debug)]
pub(crate) struct FileStore {
    directory: Arc<LockedDirectory>,
    pub naming: Naming,
    /// Only with `Naming::Paths`.
    pub layout: Option<Layout>,
    pub has_sidecars: bool,
    pub acceptances: AcceptanceTimes,
    /// None before `bind`.
    record: Option<Arc<ReceiveRecord>>,
    current: Option<(ImageHead, File)>,
    /// The name of the current file, if there is one.
    partial: String,
    /// The current file's id, if a whiteout proves anything on this filesystem.
    draft: Option<DraftId>,
    proofs: DeliveryProofs,
    inherited_upto: Option<InboxSeq>,
    /// Complete drafts: at most BATCH_IMAGES_MAX, in the order of the inbox.
    whole: Vec<(CompleteDraft, File)>,
    seals: SealOptions,
    /// To open sealed images.
    keys: Option<Keys>,
}

impl FileStore {
    /// Opens (or creates) the directory for this receiver, and makes sure that it can be written to.
    pub(crate) fn open(path: &Path, receiver: &str, seals: &SealOptions) -> Result<FileStore, ClientError> {
        let keys = seals.own.as_deref().map(load_keys).transpose()?.flatten();
        let mut directory = LockedDirectory::open(path)?;
        let record = ReceiveRecord::open(&directory).map_err(|error| directory.at(RECORD, error))?;
        if let Some(found) = record.as_ref().map(|record| &record.owner.receiver).filter(|found| *found != receiver) {
            return Err(ClientError::DirectoryOfOtherReceiver { path: path.to_owned(), found: found.clone() });
        }
        let mut proofs = DeliveryProofs::new(AtomicRenames::detect(directory.handle()));
        let scratch = proofs.scratch_name();
        let probed = directory.probe(&scratch).and_then(|()| directory.remove(&scratch));
        let inherited = probed.and_then(|()| proofs.inherit(&directory, record.as_ref()));
        let inherited_upto = inherited.map_err(|error| match error.kind() {
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => directory
                .at("", io::Error::new(error.kind(), "cannot be written to by this user: name another directory")),
            _ => directory.at("", error),
        })?;
        Ok(FileStore {
            directory: Arc::new(directory),
            naming: Naming::Places,
            layout: None,
            has_sidecars: false,
            acceptances: AcceptanceTimes::default(),
            record: record.map(Arc::new),
            current: None,
            partial: String::new(),
            draft: None,
            proofs,
            inherited_upto,
            whole: Vec::new(),
            seals: seals.clone(),
            keys,
        })
    }

    /// The inbox whose images are here, if there ever were any.
    pub(crate) fn owner(&self) -> Option<&DirectoryOwner> {
        self.record.as_ref().map(|record| &record.owner)
    }

    /// Makes this the directory of `owner`, for ever.
    pub(crate) fn bind(&mut self, owner: DirectoryOwner) -> Result<(), ClientError> {
        match &self.record {
            Some(record) => assert_eq!(record.owner, owner, "the inbox is opened only if it is the one of the record"),
            None => {
                let made = ReceiveRecord::create(&self.directory, &self.proofs.scratch_name(), owner);
                let record = made.map_err(|error| self.directory.at(RECORD, error))?;
                self.proofs.bind(&record);
                self.record = Some(Arc::new(record));
            }
        }
        Ok(())
    }

    /// The inbox goes on after `acked_upto`. Returns the last place before that which this directory knows.
    pub(crate) fn resume_after(&self, acked_upto: InboxSeq) -> Result<InboxSeq, ClientError> {
        if acked_upto == InboxSeq(0) {
            return Ok(acked_upto);
        }
        let record = self.record.as_ref().expect("`bind` was first");
        let last = record.last_place(acked_upto).map_err(|error| self.directory.at(RECORD, error))?;
        if last < acked_upto {
            // If this is lost, the gap is only reported again.
            let _ = record.skip(acked_upto);
        }
        Ok(last)
    }

    /// The last place that an earlier receiver has delivered here without seeing its acknowledgement committed.
    pub(crate) fn inherited_upto(&self) -> Option<InboxSeq> {
        self.inherited_upto
    }

    /// No image up to this place will come again. Must not be called while a batch is being committed.
    pub(crate) fn on_confirmed(&mut self, upto: InboxSeq) {
        self.proofs.release(&self.directory, upto);
    }

    /// As `on_confirmed`, for all images that were stored here.
    pub(crate) fn on_all_confirmed(&mut self) {
        self.on_confirmed(InboxSeq(u64::MAX));
    }

    /// Turns the session's "wrong cluster" into an error that names this directory, if it belongs to a cluster.
    pub(crate) fn explain(&self, error: ClientError) -> ClientError {
        match (error, self.owner()) {
            (ClientError::Session(SessionFailure::WrongCluster { .. }), Some(owner)) => {
                ClientError::DirectoryOfOtherCluster { path: self.directory.path().to_owned(), found: owner.cluster }
            }
            (error, _) => error,
        }
    }

    /// Fails if the path no longer leads to this directory.
    pub(crate) fn check_path(&self) -> Result<(), ClientError> {
        self.directory.check_path()
    }

    /// Whether another image may be received before `commit`.
    pub(crate) fn has_capacity(&self) -> bool {
        let bytes: u64 = self.whole.iter().map(|(image, _)| image.content.length).sum();
        self.whole.len() < BATCH_IMAGES_MAX && bytes < BATCH_BYTES_MAX
    }

    /// The places of the images that are whole and not committed yet.
    pub(crate) fn places(&self) -> Vec<InboxSeq> {
        self.whole.iter().map(|(image, _)| image.head.seq).collect()
    }

    /// Takes the complete drafts. They must be committed before the next batch is taken.
    pub(crate) fn take_batch(&mut self) -> FileBatch {
        for (image, _) in &self.whole {
            if let Some(draft) = image.draft {
                self.proofs.track_rename(&self.directory, image.head.seq, draft);
            }
        }
        let (images, files) = self.whole.drain(..).unzip();
        let record = self.record.clone().expect("`bind` was before any image");
        FileBatch {
            directory: self.directory.clone(),
            record,
            naming: self.naming,
            layout: self.layout.clone(),
            images,
            files,
        }
    }

    /// Commits the complete drafts now: see `FileBatch::commit`.
    pub(crate) fn commit(&mut self, stored: &mut Vec<StoredFile>) -> Result<(), ClientError> {
        self.take_batch().commit(stored)
    }

    /// Throws away the images that are whole.
    pub(crate) fn discard(&mut self) {
        for (image, _) in self.whole.drain(..) {
            let _ = self.directory.remove(&image.partial);
        }
    }

    /// The current image is whole. `content` is the fingerprint of its file.
    fn finish_draft(&mut self, content: Fingerprint, ending: &'static str) -> Result<(), ClientError> {
        let (head, file) = self.current.take().expect("`begin` was first");
        // The `.damaged` file that stands for a lost image gets no sidecar.
        let has_sidecar = self.has_sidecars && ending.is_empty();
        let is_wanted = acceptance::is_wanted(&head, self.layout.as_ref(), has_sidecar);
        let accepted = if is_wanted { self.acceptances.look_up(&head)? } else { None };
        let partial = std::mem::take(&mut self.partial);
        let sidecar = if has_sidecar { Some(SidecarFile::new(&head, accepted, content, &partial)) } else { None };
        self.whole.push((CompleteDraft { head, accepted, partial, draft: self.draft, content, ending, sidecar }, file));
        Ok(())
    }

    /// Replaces the received file by its plaintext, if it is a sealed image. Returns the fingerprint of what is there
    /// then.
    fn unseal(&mut self) -> Result<Fingerprint, ClientError> {
        let (head, sealed) = self.current.as_ref().expect("`begin` was first");
        let fingerprint = head.fingerprint;
        let is_ours = head.name == seal::OUTER_NAME;
        let mut start = [0; seal::MAGIC.len()];
        let is_sealed = sealed.read_exact_at(&mut start, 0).is_ok() && start == seal::MAGIC;
        if is_sealed && self.keys.is_none() {
            self.reload_keys();
        }
        // Without keys, a file that was encrypted by hand is a file like any other.
        if !is_sealed || self.keys.is_none() && !is_ours {
            return Ok(fingerprint);
        }
        let (head, mut sealed) = self.current.take().expect("looked at above");
        let mut opened = self.open_sealed(&mut sealed)?;
        if matches!(opened, Some(Err(_))) && self.reload_keys() {
            opened = self.open_sealed(&mut sealed)?;
        }
        let error = match opened.transpose() {
            Ok(Some((name, plaintext))) => {
                self.current = Some((opened_head(head, name), plaintext.file));
                return Ok(Fingerprint { length: plaintext.length, checksum: plaintext.sums.finish().1 });
            }
            Ok(None) => None,
            Err(error) => Some(error),
        };
        let directory = &self.directory;
        let failed = |error| directory.at(&self.partial, error);
        if !self.seals.keeps_unopened {
            let seq = head.seq;
            let sender = head.sender;
            let own = self.seals.own.clone();
            return Err(ClientError::Unopened { seq, sender, own, error });
        }
        let mut file = directory.create(&self.partial).map_err(failed)?;
        sealed.rewind().and_then(|()| io::copy(&mut sealed, &mut file)).map_err(failed)?;
        self.current = Some((head, file));
        Ok(fingerprint)
    }

    /// Writes the plaintext of a sealed image to a new partial file; `None` without keys.
    fn open_sealed(&self, sealed: &mut File) -> Result<Option<Unsealed>, ClientError> {
        let Some(keys) = &self.keys else { return Ok(None) };
        let failed = |error| self.directory.at(&self.partial, error);
        sealed.rewind().map_err(failed)?;
        // The file that was there loses its name, and stays readable.
        let file = self.directory.create(&self.partial).map_err(failed)?;
        let mut plaintext = ChecksumWriter { file, sums: ChunkChecksums::new(), length: 0 };
        match seal::open_with(keys, BufReader::new(&*sealed), &mut plaintext) {
            Err(OpenError::Io(error)) => Err(failed(error)),
            opened => Ok(Some(opened.map(|name| (name, plaintext)))),
        }
    }

    /// Reads the keys again, since their file may have been renewed. Returns whether it could.
    fn reload_keys(&mut self) -> bool {
        let Some(Ok(Some(keys))) = self.seals.own.as_deref().map(load_keys) else { return false };
        self.keys = Some(keys);
        true
    }

    /// Whether the file of `entry` exists with the right content. If so, it is durable on return.
    fn holds(&self, record: &ReceiveRecord, entry: &RecordEntry) -> Result<bool, ClientError> {
        // A file that cannot be read counts as missing: the image comes again, under another name.
        let Ok(Some(mut file)) = self.directory.open_file(&entry.file, OFlags::RDONLY) else { return Ok(false) };
        if !fingerprint_of(&mut file).is_ok_and(|found| found == entry.content) {
            return Ok(false);
        }
        self.sync_entry(record, entry, Some(&file)).map(|()| true)
    }

    /// Whether the draft of `entry` was renamed, whatever became of the file. If so, the rename is durable on return.
    fn has_delivered(&self, record: &ReceiveRecord, entry: &RecordEntry) -> Result<bool, ClientError> {
        let draft = record.draft_of(entry).map_err(|error| self.directory.at(RECORD, error))?;
        if !draft.is_some_and(|draft| self.proofs.is_delivered(&self.directory, &draft)) {
            return Ok(false);
        }
        self.sync_entry(record, entry, None).map(|()| true)
    }

    /// Syncs what an earlier receiver may have left unsynced.
    fn sync_entry(&self, record: &ReceiveRecord, entry: &RecordEntry, file: Option<&File>) -> Result<(), ClientError> {
        let directory = &self.directory;
        let synced = file.map_or(Ok(()), File::sync_all).and_then(|()| record.sync());
        if let Err(error) = synced.and_then(|()| directory.sync_all(std::slice::from_ref(&entry.file))) {
            // Another sync might succeed without having written anything, so the file must not count again. But it
            // stays: an earlier run may have acknowledged it, or the cluster may have lost the image.
            let _ = record.erase(entry.seq);
            return Err(directory.at(&entry.file, error));
        }
        directory.check_path()
    }
}

/// Unlike with other sinks, an image is durable only after `commit`.
impl ImageSink for FileStore {
    fn has(&mut self, head: &ImageHead) -> Result<bool, ClientError> {
        let record = self.record.as_ref().expect("`bind` was before any image");
        let entry = record.entry(head.seq).map_err(|error| self.directory.at(RECORD, error))?;
        let is_this = |entry: &RecordEntry| (entry.image, entry.checksum) == (head.image, head.fingerprint.checksum);
        let entry = entry.filter(is_this);
        // A withdrawn verdict needs no notice, unless its image was stored before.
        if head.is_damaged && head.details.is_withdrawn() && entry.is_none() {
            return record.skip(head.seq).map(|()| true).map_err(|error| self.directory.at(RECORD, error));
        }
        let Some(entry) = entry else { return Ok(false) };
        // The stored image also counts if the cluster has lost it since; a notice of that does not count for the image.
        if !head.is_damaged && fingerprint_of_text(&notice(head)) == entry.content {
            return Ok(false);
        }
        let is_described = !self.has_sidecars || sidecar_file::exists(&self.directory, &entry.file, entry.content);
        Ok((head.is_damaged || is_described) && self.holds(record, &entry)? || self.has_delivered(record, &entry)?)
    }

    fn begin(&mut self, head: &ImageHead) -> Result<(), ClientError> {
        self.abort();
        (self.partial, self.draft) = self.proofs.next_draft();
        let file = self.directory.create(&self.partial).map_err(|error| self.directory.at(&self.partial, error))?;
        self.current = Some((head.clone(), file));
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), ClientError> {
        let (_, file) = self.current.as_mut().expect("`begin` was first");
        file.write_all(bytes).map_err(|error| self.directory.at(&self.partial, error))
    }

    fn finish(&mut self) -> Result<(), ClientError> {
        let content = self.unseal()?;
        self.finish_draft(content, "")
    }

    fn damaged(&mut self, head: &ImageHead) -> Result<(), ClientError> {
        let text = notice(head);
        self.begin(head)?;
        self.write(text.as_bytes())?;
        self.finish_draft(fingerprint_of_text(&text), ".damaged")
    }

    fn abort(&mut self) {
        self.current = None;
        // If it stays, the next start removes it.
        if !self.partial.is_empty() {
            let _ = self.directory.remove(&std::mem::take(&mut self.partial));
        }
    }
}

/// The name and the file of the plaintext, or why it stays sealed.
type Unsealed = Result<(Option<seal::Inside>, ChecksumWriter), OpenError>;

/// A file that is written, and its checksum.
struct ChecksumWriter {
    file: File,
    sums: ChunkChecksums,
    length: u64,
}

impl Write for ChecksumWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.file.write(bytes)?;
        self.sums.update(&bytes[..count]);
        self.length += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// The private keys in a file, if there is one.
pub(crate) fn load_keys(path: &Path) -> Result<Option<Keys>, ClientError> {
    match crate::files::text_file::read(path) {
        Ok(text) => {
            warn_if_public(path);
            let unusable = |error| ClientError::SealKeyUnusable { path: path.to_owned(), error };
            Keys::parse(&text).map(Some).map_err(unusable)
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(ClientError::File { path: path.to_owned(), error }),
    }
}

/// The text in place of an image that was lost.
fn notice(head: &ImageHead) -> String {
    let ImageHead { seq, image, fingerprint, sender, name, .. } = head;
    if head.details.content_type() == Some(ERASED_TYPE) {
        return format!(
            "The image at place {seq} of this inbox was erased by an administrator.\nimage {image}, from {sender}\n"
        );
    }
    format!(
        "The image at place {seq} of this inbox was lost: no node of the cluster has its bytes any more.\n\
         image {image}, {} bytes, from {sender}, named {name}\n",
        fingerprint.length
    )
}

fn fingerprint_of_text(text: &str) -> Fingerprint {
    Fingerprint { length: text.len() as u64, checksum: crc64(text.as_bytes()) }
}

pub(super) fn fingerprint_of(source: &mut impl Read) -> io::Result<Fingerprint> {
    let mut sums = ChunkChecksums::new();
    let mut length = 0;
    let mut buffer = vec![0; READ_BUFFER_BYTES];
    loop {
        match source.read(&mut buffer) {
            Ok(0) => return Ok(Fingerprint { length, checksum: sums.finish().1 }),
            Ok(count) => {
                sums.update(&buffer[..count]);
                length += count as u64;
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
