//! What a migration remembers between its runs: a folder for each pair of clusters, with a journal for each inbox.
//!
//! ```text
//! OLD-NEW/INBOX-INBOX    lines of text, only appended; the ids are those in the old and in the new cluster
//!     begin IMAGE SESSION END     durable before the image is sent in this session; the inbox had END images
//!     done IMAGE                  the new cluster has accepted it
//! OLD-NEW/sealed/        images that were sealed for a receiver, until they are accepted
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use heliograph::files::text_file;
use proto::ids::InboxId;

use crate::error::{Error, MigrationError};
use crate::secret_file::{StagedFile, make_folder};

/// The folder of one migration. One process uses it at a time.
pub struct ProgressFolder {
    path: PathBuf,
    _lock: File,
}

/// An attempt to send an image, which is recorded before it begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SendAttempt {
    /// The attempt's session. If its key leads to another one later, the cluster has forgotten the attempt.
    pub session: u64,
    pub inbox_end: u64,
}

/// What earlier runs recorded for one inbox. Its file is made with the first line.
pub struct InboxJournal {
    path: PathBuf,
    file: Option<File>,
    /// The length of the complete lines that earlier runs wrote.
    whole_bytes: u64,
    attempts: BTreeMap<String, SendAttempt>,
    done: BTreeSet<String>,
}

impl ProgressFolder {
    pub fn open(path: &Path) -> Result<ProgressFolder, Error> {
        let lock = make_folder(path).and_then(|()| File::open(path)).map_err(journal_error(path))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(MigrationError::AlreadyRunning.into()),
            Err(TryLockError::Error(error)) => return Err(journal_error(path)(error)),
        }
        let progress = ProgressFolder { path: path.to_owned(), _lock: lock };
        File::open(progress.parent()).and_then(|parent| parent.sync_all()).map_err(journal_error(path))?;
        Ok(progress)
    }

    /// The folder that the user named.
    pub fn parent(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    pub fn sealed_folder(&self) -> PathBuf {
        self.path.join("sealed")
    }

    pub fn journal(&self, old: u64, new: InboxId) -> Result<InboxJournal, Error> {
        let path = self.path.join(format!("{old}-{}", new.0));
        let mut bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            read => read.map_err(journal_error(&path))?,
        };
        // An editor may have saved it in its own way. What a crash left need not be text at all.
        let decoded = text_file::decode(&bytes).ok();
        let is_text = decoded.is_some();
        if let Some(text) = decoded.filter(|text| text.as_bytes() != bytes) {
            StagedFile::new(&path, &text).and_then(StagedFile::replace).map_err(journal_error(&path))?;
            bytes = text.into_bytes();
        }
        // A crash may have cut off the last line.
        let whole = &bytes[..bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1)];
        let attempts = BTreeMap::new();
        let done = BTreeSet::new();
        let mut journal = InboxJournal { path, file: None, whole_bytes: whole.len() as u64, attempts, done };
        match String::from_utf8_lossy(whole).lines().position(|line| journal.parse(line).is_none()) {
            Some(line) => Err(MigrationError::JournalDamaged { path: journal.path, line: line + 1, is_text }.into()),
            None => Ok(journal),
        }
    }
}

impl InboxJournal {
    pub fn is_empty(&self) -> bool {
        self.whole_bytes == 0
    }

    pub fn is_done(&self, image: &str) -> bool {
        self.done.contains(image)
    }

    /// The last attempt for an image that is not done.
    pub fn attempt(&self, image: &str) -> Option<SendAttempt> {
        self.attempts.get(image).copied()
    }

    /// Records an attempt. On return this line and all before it are durable.
    pub fn begin(&mut self, image: &str, attempt: SendAttempt) -> Result<(), Error> {
        self.append(&format!("begin {image} {} {}\n", attempt.session, attempt.inbox_end))
            .map_err(journal_error(&self.path))?;
        self.sync()
    }

    pub fn finish(&mut self, image: &str) -> Result<(), Error> {
        self.append(&format!("done {image}\n")).map_err(journal_error(&self.path))
    }

    pub fn sync(&self) -> Result<(), Error> {
        self.file.iter().try_for_each(File::sync_data).map_err(journal_error(&self.path))
    }

    fn parse(&mut self, line: &str) -> Option<()> {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["begin", image, session, end] => {
                self.attempts.insert(
                    image.to_owned(),
                    SendAttempt { session: session.parse().ok()?, inbox_end: end.parse().ok()? },
                );
            }
            ["done", image] => {
                self.attempts.remove(image);
                self.done.insert(image.to_owned());
            }
            _ => return None,
        }
        Some(())
    }

    fn append(&mut self, line: &str) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            None => {
                let file = OpenOptions::new().append(true).create(true).open(&self.path)?;
                file.set_len(self.whole_bytes)?;
                File::open(self.path.parent().unwrap_or(&self.path))?.sync_all()?;
                self.file.insert(file)
            }
        };
        file.write_all(line.as_bytes())
    }
}

fn journal_error(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| MigrationError::JournalIo { path: path.to_owned(), error }.into()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proto::ids::InboxId;

    use super::ProgressFolder;

    #[test]
    fn journal_in_an_unknown_encoding_is_refused_with_the_remedy() {
        let folder = tempfile::tempdir().unwrap();
        let unmarked: Vec<u8> = "a b\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        std::fs::write(folder.path().join("1-2"), unmarked).unwrap();
        let error = ProgressFolder::open(folder.path()).unwrap().journal(1, InboxId(2)).err().unwrap();
        assert!(error.to_string().contains("save it as UTF-8"), "{error:?}");
    }
}
