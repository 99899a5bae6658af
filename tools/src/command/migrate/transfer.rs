//! Migrates one inbox: one image after the other, each exactly once, however often the command is killed.
//!
//! Each image has an idempotency key, so the new cluster recognises a repetition. It forgets keys after `session_idle_seconds`, so a
//! journal also records what was accepted. That leaves the image that was under way when a run ended, if the next run comes after
//! its key is forgotten: see `has_arrived`.

use std::io;
use std::sync::Arc;

use client::{Client, ClientError, ImageSource, Options, Sender};
use proto::error::Refusal;
use proto::ids::{Fingerprint, InboxSeq};
use proto::inboxes::InboxStatus;

use super::arguments::{InDoubt, MigrateArguments};
use super::progress::{Attempt, Journal, Progress};
use crate::exit::{Cause, Failure, send_failure};
use crate::format1::{self, Bytes, Image, Inbox, OldCluster};
use crate::table::{counted, grouped};

/// What became of an image.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// A dry run found all its bytes.
    Intact,
    /// The new cluster has accepted it.
    Migrated,
    /// No directory has all its bytes.
    Lost,
}

pub struct Transfer<'a> {
    old: &'a OldCluster,
    source: &'a Inbox,
    target: InboxStatus,
    in_doubt: Option<InDoubt>,
    options: &'a Options,
    client: Client,
    journal: Journal,
}

impl<'a> Transfer<'a> {
    /// Registers the name, unless the new cluster has it.
    pub fn begin(
        old: &'a OldCluster,
        source: &'a Inbox,
        arguments: &MigrateArguments,
        options: &'a Options,
        progress: &Progress,
    ) -> Result<Transfer<'a>, Failure> {
        let mut client = Client::new(options.clone())?;
        let target = match client.inbox(&source.name) {
            Err(ClientError::Refused { refusal: Refusal::UnknownReceiver, .. }) => {
                client.register(&source.name).and_then(|_| client.inbox(&source.name))
            }
            found => found,
        };
        let target = target?;
        let journal = progress.journal(source.id, target.inbox)?;
        if journal.is_empty() && end_of(&target) > 0 && !source.waiting.is_empty() && !arguments.append {
            let text = format!(
                "has got {} in the new cluster already, and {} has no record of them. If an earlier migration sent them, name its \
                 folder with --progress. Otherwise add --append: the old images then come after those",
                counted(end_of(&target), "image"),
                progress.parent().display()
            );
            return Err(Failure::new(Cause::Refused, text));
        }
        Ok(Transfer { old, source, target, in_doubt: arguments.in_doubt, options, client, journal })
    }

    /// Stops at the first image that the cluster does not accept, so that no later one overtakes it.
    pub fn run(mut self, on_image: impl Fn(usize, Outcome)) -> Result<(), Failure> {
        for (position, image) in self.source.waiting.iter().enumerate() {
            let named =
                |failure: Failure| Failure::new(failure.cause, format!("{}: {failure}", title(self.source, position)));
            on_image(position, self.migrate(image).map_err(named)?);
        }
        self.journal.sync()
    }

    fn migrate(&mut self, image: &Image) -> Result<Outcome, Failure> {
        // Not its place: that may differ if a later run is given other directories.
        let label = format!("{}.{}-{:016x}", image.id.0, image.id.1, image.checksum);
        if self.journal.is_done(&label) {
            return Ok(Outcome::Migrated);
        }
        let Some(bytes) = bytes_of(self.old, image)? else { return Ok(Outcome::Lost) };
        let key = format!("migrate {:032x} {} {label}", self.old.id, self.target.inbox.0);
        let options = Options { idempotency_key: Some(key), ..self.options.clone() };
        let sender = Sender::connect(options, &image.sender)?;
        if image.length > sender.image_bytes_max() {
            let text = format!(
                "is too large for the new cluster: run `helio cluster set --image-bytes-max {}`",
                self.largest()
            );
            return Err(Failure::new(Cause::Refused, text));
        }
        let session = sender.session().0;
        match self.journal.attempt(&label) {
            Some(earlier) if earlier.session == session => {}
            Some(earlier) if self.has_arrived(image, earlier)? => {
                return self.journal.finish(&label).map(|()| Outcome::Migrated);
            }
            _ => {
                let inbox_end = end_of(&self.client.inbox(&self.source.name)?);
                self.journal.begin(&label, Attempt { session, inbox_end })?;
            }
        }
        let (source, receivers) = (Arc::new(bytes), [self.source.name.clone()]);
        let pending = match self.target.seal.is_empty() {
            true => sender.submit_known(source, fingerprint_of(image), &image.name, &receivers),
            false => sender.submit(source, &image.name, &receivers),
        };
        pending.and_then(|pending| pending.wait()).map_err(|error| send_failure(&error))?;
        self.journal.finish(&label).map(|()| Outcome::Migrated)
    }

    /// Whether an attempt succeeded that the cluster has forgotten. If so, the image got a place after `inbox_end`.
    fn has_arrived(&mut self, image: &Image, attempt: Attempt) -> Result<bool, Failure> {
        let (mut after, mut is_hidden) = (InboxSeq(attempt.inbox_end), false);
        loop {
            let page = self.client.waiting(&self.source.name, after, true)?;
            is_hidden |= page.inbox.acked > after;
            for found in page.images.iter().filter(|found| found.sender == *image.sender) {
                if found.fingerprint == fingerprint_of(image) && found.name == *image.name {
                    return Ok(true);
                }
                is_hidden |= found.name == seal::OUTER_NAME;
            }
            match page.images.last().filter(|_| page.has_more()) {
                Some(last) => after = last.seq,
                None => break,
            }
        }
        match (is_hidden, self.in_doubt) {
            (false, _) | (true, Some(InDoubt::Send)) => Ok(false),
            (true, Some(InDoubt::Skip)) => Ok(true),
            (true, None) => Err(Failure::new(
                Cause::Refused,
                "was under way when an earlier run ended, too long ago for the cluster to tell whether it arrived: ask the receiver, \
                 then add `--in-doubt skip` if it has the image, or `--in-doubt send`",
            )),
        }
    }

    fn largest(&self) -> u64 {
        self.old.inboxes.iter().flat_map(|inbox| &inbox.waiting).map(|image| image.length).max().unwrap_or(0)
    }
}

impl ImageSource for Bytes {
    fn length(&self) -> u64 {
        Bytes::length(self)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        Bytes::read_at(self, offset, buffer)
    }
}

/// The bytes that the receiver is to get, if they exist.
pub fn bytes_of(old: &OldCluster, image: &Image) -> Result<Option<Bytes>, Failure> {
    if image.is_notice { Ok(None) } else { old.bytes_of(image).map_err(unread) }
}

/// Names an image for people.
pub fn title(inbox: &Inbox, position: usize) -> String {
    let Image { name, sender, length, .. } = &inbox.waiting[position];
    format!("{name:?} from {sender} ({} bytes, old place {})", grouped(*length), place(inbox, position))
}

pub fn place(inbox: &Inbox, position: usize) -> u64 {
    inbox.acked + 1 + position as u64
}

pub fn unread(error: format1::Error) -> Failure {
    Failure::new(if matches!(error, format1::Error::System { .. }) { Cause::File } else { Cause::Data }, error)
}

/// The last place that the inbox has given to an image.
fn end_of(inbox: &InboxStatus) -> u64 {
    inbox.acked.0 + inbox.images
}

/// Both formats have the same checksum, so the new cluster checks the bytes against what the first sender had.
fn fingerprint_of(image: &Image) -> Fingerprint {
    Fingerprint { length: image.length, checksum: image.checksum }
}
