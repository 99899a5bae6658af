//! The receiver that stores images as files in a directory.

use std::ops::RangeInclusive;
use std::path::Path;
use std::time::{Duration, Instant};

use proto::client::ImageHead;
use proto::ids::{ClusterId, InboxSeq};
use proto::name::check_name;

use crate::connecting::address_errors::AddressErrors;
use crate::connecting::options::Options;
use crate::error::ClientError;
use crate::limits::{BATCH_LINGER, BATCHES_TIME_MAX, INBOX_RECORD_PLACES};
use crate::receiving::acceptance::AcceptanceTimes;
use crate::receiving::inbox::Inbox;
use crate::receiving::layout::Layout;
use crate::receiving::naming::Naming;
use crate::receiving::record::DirectoryOwner;
use crate::receiving::store::{FileStore, StoredFile};

/// A receiver that stores each image as a file, under a safe name that begins with the image's place in the inbox, or
/// under the image's own path: see `with_naming`.
///
/// A file appears only when it is complete, and its image is acknowledged only when the file is durable. A record in
/// the directory (`.heliograph-inbox`) lists what was received, so that a later receiver neither stores an image twice
/// nor skips one. The directory belongs to one inbox of one cluster for ever. Files that are not in the record are
/// neither counted nor replaced.
///
/// One process at a time uses a directory. If its path leads elsewhere meanwhile, nothing more is acknowledged, and the
/// next call fails.
///
/// On a local filesystem the directory gets each image once, also if files are moved away at any time and the process
/// is killed. A crash can repeat files that were just moved away on a share, FAT or overlayfs, after a power cut, or
/// after the files `.heliograph-partial*` were removed.
///
/// Its location is remembered in `$HELIO_KNOWN_FOLDERS`, or else under `~/.local/state`. If a mount or symbolic link
/// has changed since, `open` fails with a `ClientError::File` that names the remedy.
#[derive(Debug)]
pub struct DirectoryInbox {
    inbox: Inbox,
    store: FileStore,
    /// The last place stored here. Until it is acknowledged, files that are moved away need their proofs.
    delivered_upto: InboxSeq,
}

impl DirectoryInbox {
    /// Fails as `open` would because of the directory, but disturbs no receiver. A standby thus learns of a mistake before
    /// it is needed. It is no error if another receiver writes there now.
    pub fn check(options: &Options, name: &str, directory: &Path) -> Result<(), ClientError> {
        check_name(name).map_err(|reason| ClientError::NameInvalid { name: name.to_owned(), reason })?;
        match FileStore::open(directory, name, &options.seals) {
            Err(ClientError::File { error, .. }) if error.kind() == std::io::ErrorKind::ResourceBusy => Ok(()),
            opened => opened.map(drop),
        }
    }

    /// Opens the directory, or creates it, and then the inbox of `name`. A directory that belongs to another inbox is
    /// refused before anything is acknowledged. If the directory alone shows that, no other receiver is disturbed.
    pub fn open(mut options: Options, name: &str, directory: &Path) -> Result<DirectoryInbox, ClientError> {
        // Check the arguments before a directory is created.
        options.session()?;
        check_name(name).map_err(|reason| ClientError::NameInvalid { name: name.to_owned(), reason })?;
        let mut store = FileStore::open(directory, name, &options.seals)?;
        let expected = store.owner().map(|owner| (owner.cluster, owner.inbox));
        if let Some((cluster, _)) = expected {
            if options.cluster != ClusterId::UNKNOWN && options.cluster != cluster {
                return Err(ClientError::DirectoryOfOtherCluster { path: directory.to_owned(), found: cluster });
            }
            options.cluster = cluster;
        }
        let opened = Inbox::open_as(options.clone(), name, expected.map(|(_, inbox)| inbox));
        let mut inbox = opened.map_err(|error| store.explain(error))?;
        store.bind(DirectoryOwner { cluster: inbox.cluster(), inbox: inbox.inbox(), receiver: name.to_owned() })?;
        store.acceptances = AcceptanceTimes::from_inbox(Options { cluster: inbox.cluster(), ..options }, name)?;
        let acked_upto = inbox.acked_upto();
        let last = store.resume_after(acked_upto)?;
        // A new directory begins wherever the inbox is.
        if expected.is_some() {
            inbox.0.report_gap(last, acked_upto);
        }
        let delivered_upto = store.inherited_upto().unwrap_or(InboxSeq(0));
        let mut opened = DirectoryInbox { inbox, store, delivered_upto };
        opened.release_proofs();
        Ok(opened)
    }

    /// Names the files in another way. Whatever the path of an image is, its file is inside the directory, is reached
    /// through no symbolic link, and replaces nothing. If it cannot have its path, it gets another: see
    /// `StoredFile::is_renamed`.
    #[must_use]
    pub fn with_naming(mut self, naming: Naming) -> DirectoryInbox {
        self.store.naming = naming;
        self.store.layout = None;
        self
    }

    /// As `Naming::Paths`, with the paths that the layout gives.
    #[must_use]
    pub fn with_layout(mut self, layout: Layout) -> DirectoryInbox {
        self.store.naming = Naming::Paths;
        self.store.layout = Some(layout);
        self
    }

    /// Writes each image's details to a sidecar, whose name is that of its file and `.json`. Both are durable
    /// before the image is acknowledged. The notice of a lost image gets none.
    #[must_use]
    pub fn with_sidecars(mut self) -> DirectoryInbox {
        self.store.has_sidecars = true;
        self
    }

    /// The next image as a file, durable and acknowledged; `None` if none was whole within `timeout`.
    pub fn receive(&mut self, timeout: Duration) -> Result<Option<StoredFile>, ClientError> {
        Ok(self.receive_upto(1, timeout)?.pop())
    }

    /// As `receive`, and also the images that follow without a pause; none if no image was whole within `timeout`.
    /// Their files share the syncs, which is several times as fast for small ones.
    pub fn receive_many(&mut self, timeout: Duration) -> Result<Vec<StoredFile>, ClientError> {
        self.receive_upto(u64::MAX, timeout)
    }

    fn receive_upto(&mut self, count: u64, timeout: Duration) -> Result<Vec<StoredFile>, ClientError> {
        self.store.check_path()?;
        // The record must keep every image whose acknowledgement is not confirmed.
        if self.inbox.0.unconfirmed() >= INBOX_RECORD_PLACES && !self.flush(timeout)? {
            return Ok(Vec::new());
        }
        let mut left = count;
        let mut outcome = self.take(&mut left, 0, timeout);
        let mut stored = Vec::new();
        let until = Instant::now() + BATCHES_TIME_MAX;
        loop {
            // Nothing can be acknowledged any more, so the next receiver gets these images.
            if matches!(outcome, Err(ClientError::Session(_))) {
                self.store.discard();
            }
            let mut places = self.store.places();
            let before = stored.len();
            if places.is_empty() {
                break;
            }
            let kept = if outcome.is_ok() && !self.store.has_capacity() && Instant::now() < until {
                let whole = self.store.take_batch();
                whole.commit_in_background(&mut stored, || {
                    outcome = self.take(&mut left, places.len() as u64, BATCH_LINGER)
                })
            } else {
                self.store.commit(&mut stored)
            };
            if kept.is_err() {
                places.extend(self.store.places());
                self.store.discard();
            }
            let (durable, lost) = places.split_at(stored.len() - before);
            // In reverse order, so that one message acknowledges all. A second one would have to wait for `ACK_GAP`.
            let acknowledged = durable.iter().rev().try_for_each(|&seq| self.inbox.acknowledge(seq));
            let acknowledged = acknowledged.and_then(|()| lost.iter().try_for_each(|&seq| self.inbox.0.lose(seq)));
            outcome = acknowledged.and(kept).and(outcome);
        }
        self.delivered_upto = stored.iter().map(|file| file.head.seq).fold(self.delivered_upto, InboxSeq::max);
        self.release_proofs();
        // The image that failed is the first of the next call, which reports the error if it lasts.
        outcome.or_else(|error| if stored.is_empty() { Err(self.store.explain(error)) } else { Ok(()) })?;
        Ok(stored)
    }

    /// Writes images until a batch or the record is full, or none are `left`, without syncing them. `taken` earlier
    /// ones are not acknowledged yet.
    fn take(&mut self, left: &mut u64, mut taken: u64, timeout: Duration) -> Result<(), ClientError> {
        let mut wait = timeout;
        while *left > 0 && self.inbox.0.unconfirmed() + taken < INBOX_RECORD_PLACES && self.store.has_capacity() {
            match self.inbox.take_into(&mut self.store, wait) {
                Ok(Some(_)) => {}
                // If no node says when the image was accepted, it comes again. An outage is no error of this call.
                Ok(None) | Err(ClientError::TimedOut { .. }) => break,
                Err(error) => return Err(error),
            }
            *left -= 1;
            taken += 1;
            wait = BATCH_LINGER;
        }
        Ok(())
    }

    /// Removes the proof of each delivery that the cluster has confirmed.
    fn release_proofs(&mut self) {
        self.store.on_confirmed(self.inbox.acked_upto());
        if self.inbox.acked_upto() >= self.delivered_upto {
            self.store.on_all_confirmed();
        }
    }

    /// Waits until all acknowledgements given so far are committed; false if that took longer than `timeout`.
    pub fn flush(&mut self, timeout: Duration) -> Result<bool, ClientError> {
        let is_flushed = self.inbox.flush(timeout).map_err(|error| self.store.explain(error))?;
        self.release_proofs();
        Ok(is_flushed)
    }

    /// Whether there is nothing more: see `Inbox::is_caught_up`.
    pub fn is_caught_up(&mut self, timeout: Duration) -> Result<bool, ClientError> {
        let is_caught_up = self.inbox.is_caught_up(timeout).map_err(|error| self.store.explain(error))?;
        if is_caught_up {
            // A restored cluster may not have the later places any more.
            self.delivered_upto = self.delivered_upto.min(self.inbox.0.stored_upto());
        }
        self.release_proofs();
        Ok(is_caught_up)
    }

    /// The image that is being received, and how many of its bytes have arrived.
    pub fn under_way(&self) -> Option<(&ImageHead, u64)> {
        self.inbox.under_way()
    }

    /// As `Inbox::last_skipped`. After `open`, these are the places that the inbox has passed since the directory's
    /// last image, as when the directory was restored from a backup.
    pub fn last_skipped(&self) -> Option<RangeInclusive<InboxSeq>> {
        self.inbox.last_skipped()
    }

    /// Image bytes received so far, to show progress.
    pub fn received_bytes(&self) -> u64 {
        self.inbox.received_bytes()
    }

    /// As `Inbox::is_connected`.
    pub fn is_connected(&self) -> bool {
        self.inbox.is_connected()
    }

    /// The last problem with each node.
    pub fn last_errors(&self) -> AddressErrors {
        self.inbox.last_errors()
    }
}
