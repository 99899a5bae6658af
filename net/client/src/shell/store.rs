//! Stores the images of an inbox as files in a directory.
//!
//! ```text
//! DIR/000000000042-photo.jpg     image 42 of the inbox: durable, whole, its checksum verified
//! DIR/000000000043-b.jpg.damaged image 43, of which no node has the bytes any more: a text that says so
//! DIR/.heliograph-partial        the image that is being received
//! DIR/.heliograph-inbox          whose images these are, and what was received: `record`
//! DIR/DCIM/photo.jpg             an image under its own path, if the user wants that: `naming`
//! ```
//! An image is written and synced under the partial name, entered in the record, and renamed; then its folders are synced.
//! Only then may it be acknowledged. After a crash between any two of these steps the image comes again. It counts as received
//! only if the record names it and its file has the right bytes, and all of that is synced before the acknowledgement.
//!
//! A sealed image is received whole, and then replaced by the picture in it. If it cannot be opened, it is not acknowledged.
//!
//! Each image costs three syncs: its bytes, its entry in the record, and the directory. Each folder in its path costs one more.

use std::fs::{File, FileTimes};
use std::io::{self, BufReader, ErrorKind, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use proto::checksum::{Sums, crc64};
use proto::client::ImageHead;
use proto::ids::Fingerprint;
use rustix::fs::OFlags;
use seal::{Keys, OpenError};

use crate::credentials::warn_if_public;
use crate::error::ClientError;
use crate::limits::{FILE_NAMES_TRIED_MAX, READ_BUFFER_BYTES};
use crate::session::SessionFailure;
use crate::shell::directory::{Directory, may_be_of_name};
use crate::shell::inbox::{ImageSink, opened_head};
use crate::shell::naming::{self, Naming};
use crate::shell::options::SealOptions;
use crate::shell::record::{Entry, FILE_BYTES_MAX, Owner, RECORD, Record};

/// The file of the image that is being received.
pub(super) const PARTIAL: &str = ".heliograph-partial";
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
    /// Whether the file could not get the name that the sender gave, or with `Naming::Paths` the path. The head has those.
    pub is_renamed: bool,
}

/// The directory of one receiver.
#[derive(Debug)]
pub(super) struct Store {
    directory: Directory,
    pub naming: Naming,
    record: Option<Record>, // none before `bind`
    current: Option<(ImageHead, File)>,
    last: Option<StoredFile>,
    seals: SealOptions,
    keys: Option<Keys>, // to open sealed images
}

impl Store {
    /// Opens (or creates) the directory for this receiver, and makes sure that it can be written to.
    pub fn open(path: &Path, receiver: &str, seals: &SealOptions) -> Result<Store, ClientError> {
        let keys = seals.own.as_deref().map(load_keys).transpose()?.flatten();
        let directory = Directory::open(path)?;
        let record = Record::open(&directory).map_err(|error| directory.at(RECORD, error))?;
        if let Some(found) = record.as_ref().map(|record| &record.owner.receiver).filter(|found| *found != receiver) {
            return Err(ClientError::DirectoryOfOtherReceiver { path: path.to_owned(), found: found.clone() });
        }
        let probe = directory.create(PARTIAL).and_then(|_| directory.remove(PARTIAL));
        probe.map_err(|error| match error.kind() {
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => directory
                .at("", io::Error::new(error.kind(), "cannot be written to by this user: name another directory")),
            _ => directory.at("", error),
        })?;
        Ok(Store { directory, naming: Naming::Places, record, current: None, last: None, seals: seals.clone(), keys })
    }

    /// The inbox whose images are here, if there ever were any.
    pub fn owner(&self) -> Option<&Owner> {
        self.record.as_ref().map(|record| &record.owner)
    }

    /// Makes this the directory of `owner`, for ever.
    pub fn bind(&mut self, owner: Owner) -> Result<(), ClientError> {
        match &self.record {
            Some(record) => assert_eq!(record.owner, owner, "the inbox is opened only if it is the one of the record"),
            None => {
                let made = Record::create(&self.directory, PARTIAL, owner);
                self.record = Some(made.map_err(|error| self.directory.at(RECORD, error))?);
            }
        }
        Ok(())
    }

    /// Turns the session's "wrong cluster" into an error that names this directory, if it belongs to a cluster.
    pub fn explain(&self, error: ClientError) -> ClientError {
        match (error, self.owner()) {
            (ClientError::Session(SessionFailure::WrongCluster { .. }), Some(owner)) => {
                ClientError::DirectoryOfOtherCluster { path: self.directory.path().to_owned(), found: owner.cluster }
            }
            (error, _) => error,
        }
    }

    /// Fails if the path no longer leads to this directory.
    pub fn check_path(&self) -> Result<(), ClientError> {
        self.directory.check_path()
    }

    /// The file of the image that was finished last; given once.
    pub fn take_last(&mut self) -> Option<StoredFile> {
        self.last.take()
    }

    /// Makes the written file durable and gives it its name. `content` is the fingerprint of the file.
    fn keep(&mut self, content: Fingerprint, ending: &str) -> Result<(), ClientError> {
        let (head, file) = self.current.take().expect("`begin` was first");
        let directory = &self.directory;
        let time = head.details.modified().filter(|_| self.naming == Naming::Paths && !head.is_damaged);
        let time_error = time.and_then(|time| set_modified(&file, time).err());
        file.sync_all().map_err(|error| directory.at(PARTIAL, error))?;
        drop(file); // Some network shares do not rename an open file.
        directory.check_path()?;
        let name = self.name_file(&head, content, ending)?;
        directory.sync(&name).map_err(|error| self.disown(&name, error))?;
        let (path, is_renamed) = (directory.path_of(&name), naming::is_renamed(&head, &name, ending, self.naming));
        if let Some(error) = time_error {
            tracing::warn!(?path, %error, "the file does not have the image's modification time");
        }
        self.last = Some(StoredFile { head, path, content, is_renamed });
        Ok(())
    }

    /// Gives the partial file the first name that it can have, and returns that. The record has it before the file does.
    fn name_file(&self, head: &ImageHead, content: Fingerprint, ending: &str) -> Result<String, ClientError> {
        let (directory, record) = (&self.directory, self.record.as_ref().expect("`bind` was before any image"));
        let by_place = || naming::place_names(head, ending, self.naming);
        let mut refusal = None;
        for file in self.own_names(head, ending)?.into_iter().chain(by_place()) {
            // The record must not name another file: after a crash it would count if it had the same bytes.
            let renamed = match directory.has(&file) {
                Ok(false) => {
                    let (seq, image, checksum) = (head.seq, head.image, head.fingerprint.checksum);
                    let written = record.write(&Entry { seq, image, checksum, content, file: file.clone() });
                    written.and_then(|()| record.sync()).map_err(|error| directory.at(RECORD, error))?;
                    directory.rename_new(PARTIAL, &file)
                }
                taken => taken.map(|_| false),
            };
            refusal = match renamed {
                Ok(true) => return Ok(file),
                Ok(false) => None,
                // A network share may have renamed the file in spite of the error. Then the entry must stay.
                Err(error) if may_be_of_name(&error) && directory.has(PARTIAL).unwrap_or(false) => Some(error),
                Err(error) => return Err(directory.at(&file, error)),
            };
        }
        let text = format!("{FILE_NAMES_TRIED_MAX} files have such names already: move them elsewhere");
        let error = refusal.unwrap_or_else(|| io::Error::new(ErrorKind::AlreadyExists, text));
        Err(directory.at(&by_place().next().unwrap_or_default(), error))
    }

    /// The paths that are closest to the image's own, if that is wanted. Creates their folder; none if that cannot be done.
    fn own_names(&self, head: &ImageHead, ending: &str) -> Result<Vec<String>, ClientError> {
        if self.naming == Naming::Places {
            return Ok(Vec::new());
        }
        let path = naming::own_path(head);
        let mut parts = path.split('/');
        let name = format!("{}{ending}", parts.next_back().unwrap_or_default());
        let folder = match self.directory.make_folders(parts.map(naming::folder_names)) {
            Ok(folder) => folder,
            Err(error) if may_be_of_name(&error) => return Ok(Vec::new()),
            Err(error) => return Err(self.directory.at(&path, error)),
        };
        let files = naming::file_names(&name, head.seq.0).map(|name| format!("{folder}{name}"));
        Ok(files.filter(|file| file.len() <= FILE_BYTES_MAX).collect())
    }

    /// Replaces the received file by the picture in it, if it is a sealed image. Returns the fingerprint of what is there then.
    fn unseal(&mut self) -> Result<Fingerprint, ClientError> {
        let (head, sealed) = self.current.as_ref().expect("`begin` was first");
        let (fingerprint, is_ours) = (head.fingerprint, head.name == seal::OUTER_NAME);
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
            Ok(Some((name, picture))) => {
                self.current = Some((opened_head(head, name), picture.file));
                return Ok(Fingerprint { length: picture.length, checksum: picture.sums.finish().1 });
            }
            Ok(None) => None,
            Err(error) => Some(error),
        };
        let directory = &self.directory;
        let failed = |error| directory.at(PARTIAL, error);
        if !self.seals.keeps_unopened {
            let (seq, sender, own) = (head.seq, head.sender, self.seals.own.clone());
            return Err(ClientError::Unopened { seq, sender, own, error });
        }
        let mut file = directory.create(PARTIAL).map_err(failed)?;
        sealed.rewind().and_then(|()| io::copy(&mut sealed, &mut file)).map_err(failed)?;
        self.current = Some((head, file));
        Ok(fingerprint)
    }

    /// Writes the picture in a sealed image to a new partial file; `None` without keys.
    fn open_sealed(&self, sealed: &mut File) -> Result<Option<Opened>, ClientError> {
        let Some(keys) = &self.keys else { return Ok(None) };
        let failed = |error| self.directory.at(PARTIAL, error);
        sealed.rewind().map_err(failed)?;
        // The file that was there loses its name, and stays readable.
        let file = self.directory.create(PARTIAL).map_err(failed)?;
        let mut picture = Summing { file, sums: Sums::new(), length: 0 };
        match seal::open_with(keys, BufReader::new(&*sealed), &mut picture) {
            Err(OpenError::Io(error)) => Err(failed(error)),
            opened => Ok(Some(opened.map(|name| (name, picture)))),
        }
    }

    /// Reads the keys again, since their file may have been renewed. Returns whether it could.
    fn reload_keys(&mut self) -> bool {
        let Some(Ok(Some(keys))) = self.seals.own.as_deref().map(load_keys) else { return false };
        self.keys = Some(keys);
        true
    }

    /// Whether the file of `entry` exists with the right content. If so, it is durable on return.
    fn holds(&self, record: &Record, entry: &Entry) -> Result<bool, ClientError> {
        let directory = &self.directory;
        // A file that cannot be read counts as missing: the image comes again, under another name.
        let Ok(Some(mut file)) = directory.open_file(&entry.file, OFlags::RDONLY) else { return Ok(false) };
        if !fingerprint_of(&mut file).is_ok_and(|found| found == entry.content) {
            return Ok(false);
        }
        let synced = file.sync_all().and_then(|()| record.sync()).and_then(|()| directory.sync(&entry.file));
        synced.map_err(|error| self.disown(&entry.file, error))?;
        Ok(true)
    }

    /// Removes a file that could not be synced. Another sync might succeed without having written anything, so the file
    /// must not count when the image comes again.
    fn disown(&self, name: &str, error: io::Error) -> ClientError {
        let _ = self.directory.remove(name);
        self.directory.at(name, error)
    }
}

impl ImageSink for Store {
    fn has(&mut self, head: &ImageHead) -> Result<bool, ClientError> {
        let record = self.record.as_ref().expect("`bind` was before any image");
        let entry = record.entry(head.seq).map_err(|error| self.directory.at(RECORD, error))?;
        let is_this = |entry: &Entry| (entry.image, entry.checksum) == (head.image, head.fingerprint.checksum);
        let Some(entry) = entry.filter(is_this) else { return Ok(false) };
        // The stored image also counts if the cluster has lost it since; a notice of that does not count for the image.
        let is_notice = fingerprint_of_text(&notice(head)) == entry.content;
        Ok((head.is_damaged || !is_notice) && self.holds(record, &entry)?)
    }

    fn begin(&mut self, head: &ImageHead) -> Result<(), ClientError> {
        let file = self.directory.create(PARTIAL).map_err(|error| self.directory.at(PARTIAL, error))?;
        self.current = Some((head.clone(), file));
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), ClientError> {
        let (_, file) = self.current.as_mut().expect("`begin` was first");
        file.write_all(bytes).map_err(|error| self.directory.at(PARTIAL, error))
    }

    fn finish(&mut self) -> Result<(), ClientError> {
        let content = self.unseal()?;
        self.keep(content, "")
    }

    fn damaged(&mut self, head: &ImageHead) -> Result<(), ClientError> {
        let text = notice(head);
        self.begin(head)?;
        self.write(text.as_bytes())?;
        self.keep(fingerprint_of_text(&text), ".damaged")
    }

    fn abort(&mut self) {
        self.current = None;
        // If it stays, the next image or the next start removes it.
        let _ = self.directory.remove(PARTIAL);
    }
}

/// The name and the file of a picture, or why it stays sealed.
type Opened = Result<(Option<seal::Inside>, Summing), OpenError>;

/// A file that is written, and its checksum.
struct Summing {
    file: File,
    sums: Sums,
    length: u64,
}

impl Write for Summing {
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
fn load_keys(path: &Path) -> Result<Option<Keys>, ClientError> {
    match crate::text_file::read(path) {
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
    format!(
        "The image at place {seq} of this inbox was lost: no node of the cluster has its bytes any more.\n\
         image {image}, {} bytes, from {sender}, named {name}\n",
        fingerprint.length
    )
}

/// Fails also if the filesystem takes another time instead, as FAT does for those before 1980.
fn set_modified(file: &File, time: SystemTime) -> io::Result<()> {
    // Some filesystems in FUSE ignore a change of only one of the times.
    file.set_times(FileTimes::new().set_modified(time).set_accessed(SystemTime::now()))?;
    let apart = file.metadata()?.modified()?.duration_since(time).unwrap_or_else(|earlier| earlier.duration());
    if apart <= TIME_STEP_MAX { Ok(()) } else { Err(io::Error::other("the filesystem cannot store it")) }
}

fn fingerprint_of_text(text: &str) -> Fingerprint {
    Fingerprint { length: text.len() as u64, checksum: crc64(text.as_bytes()) }
}

fn fingerprint_of(source: &mut impl Read) -> io::Result<Fingerprint> {
    let (mut sums, mut length, mut buffer) = (Sums::new(), 0, vec![0; READ_BUFFER_BYTES]);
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
