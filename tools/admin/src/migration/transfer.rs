//! Sends one inbox of a stopped cluster: one image after the other, each exactly once, however often the command is
//! killed. Eight inboxes are sent at a time.
//!
//! Each image has an idempotency key, so the new cluster recognises a repetition. It forgets keys after
//! `session_idle_seconds`, so a journal also records what was accepted. That leaves the image that was under way when a
//! run ended, if the next run comes after its key is forgotten: see `has_arrived`.

// Each image costs a connection, two commits, and a session that stays for `session_idle_seconds`. If the journal is
// lost, `--append` continues, and the images that the cluster still remembers do not arrive twice.
//
// Images keep their sender and name, and in a salvage also their origin, path, time and labels. A salvage registers a
// missing inbox with its public key, and a pool with its order and rules for leases and attempts. Leased and failed images get
// all their attempts again. A migration seals the images of a receiver that has a public key in the new cluster.

use std::path::Path;
use std::sync::Arc;

use clap::ValueEnum;
use heliograph::{Client, ClientError, Description, Image, ImageSource, Options, Route, Rules, Sender};
use proto::ids::{ClusterId, Fingerprint, InboxSeq};
use proto::inboxes::InboxStatus;
use proto::links::is_remote;
use proto::refusal::Refusal;

use super::progress::{InboxJournal, ProgressFolder, SendAttempt};
use crate::error::{Error, MigrationError};

/// The checked bytes of an image, if they exist.
type ReadResult = Result<Option<Arc<dyn ImageSource>>, Error>;

/// A stopped cluster. Its functions take the number of an inbox, and the position of an image in it.
pub struct StoppedCluster<'a> {
    pub cluster: ClusterId,
    pub paths: &'a [&'a Path],
    pub inboxes: Vec<OldInbox>,
    /// Whether that cluster supported sealed images. Those are not sealed again.
    pub has_sealed: bool,
    pub bytes_of: Box<dyn Fn(usize, usize) -> ReadResult + Sync + 'a>,
    pub on_image: Box<dyn Fn(usize, usize, TransferOutcome) + Sync + 'a>,
}

pub struct OldInbox {
    /// The inbox's id, which is part of its journal's name.
    pub id: u64,
    pub name: String,
    /// Its public key, or empty.
    pub seal: String,
    pub pool: Option<Rules>,
    /// What the pool is ordered by, or empty.
    pub order_by: String,
    pub images: Vec<OldImage>,
}

pub struct OldImage {
    /// One word that identifies it in the journal. Not its place: that may differ if a later run is given other
    /// directories.
    pub label: String,
    pub title: String,
    pub sender: String,
    pub description: Description,
    pub fingerprint: Fingerprint,
}

/// What became of an image.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TransferOutcome {
    /// A dry run found all its bytes.
    Intact,
    /// It is safe in its new place.
    Moved,
    /// No directory has all its bytes.
    Lost,
}

/// The user's options for a migration.
#[derive(Clone, Copy, Debug)]
pub struct TransferOptions {
    /// Also send into an inbox that has got other images already.
    pub append: bool,
    pub in_doubt: Option<InDoubt>,
}

/// The values of `--in-doubt`.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum InDoubt {
    /// The receiver does not have it.
    Send,
    /// The receiver has it.
    Skip,
}

pub struct InboxTransfer<'a> {
    old: &'a StoppedCluster<'a>,
    number: usize,
    source: &'a OldInbox,
    target: InboxStatus,
    /// The route that has taken its name, as of the last image.
    route: Option<Arc<Route>>,
    in_doubt: Option<InDoubt>,
    options: &'a Options,
    client: Client,
    journal: InboxJournal,
}

impl<'a> InboxTransfer<'a> {
    /// Registers the name, unless the new cluster has it.
    pub fn begin(
        old: &'a StoppedCluster<'a>,
        number: usize,
        choices: TransferOptions,
        options: &'a Options,
        progress: &ProgressFolder,
    ) -> Result<InboxTransfer<'a>, Error> {
        let mut client = Client::new(options.clone())?;
        let source = &old.inboxes[number];
        let target = register(&mut client, source)?;
        let journal = progress.journal(source.id, target.inbox)?;
        if journal.is_empty() && end_of(&target) > 0 && !source.images.is_empty() && !choices.append {
            let progress = progress.parent().to_owned();
            return Err(MigrationError::InboxInUse { images: end_of(&target), progress }.into());
        }
        let route = route_of(&mut client, &source.name)?;
        Ok(InboxTransfer { old, number, source, target, route, in_doubt: choices.in_doubt, options, client, journal })
    }

    /// Sends the images. Stops at the first that the cluster does not accept, so that no later one overtakes it.
    pub fn run(mut self) -> Result<(), Error> {
        for (position, image) in self.source.images.iter().enumerate() {
            let outcome = self.send(position, image).map_err(|error| error.about(&image.title))?;
            (self.old.on_image)(self.number, position, outcome);
        }
        self.journal.sync()
    }

    fn send(&mut self, position: usize, image: &OldImage) -> Result<TransferOutcome, Error> {
        let label = &image.label;
        if self.journal.is_done(label) {
            return Ok(TransferOutcome::Moved);
        }
        let Some(bytes) = (self.old.bytes_of)(self.number, position)? else { return Ok(TransferOutcome::Lost) };
        if self.is_diverted(image) {
            return Err(MigrationError::Routed { route: self.source.name.clone(), was_sent: false }.into());
        }
        let key = format!("migrate {} {} {label}", self.old.cluster, self.target.inbox.0);
        let options = Options { idempotency_key: Some(key), ..self.options.clone() };
        let sender = Sender::connect(options, &image.sender)?;
        if image.fingerprint.length > sender.image_bytes_max() {
            return Err(MigrationError::TooLarge { largest_bytes: self.largest() }.into());
        }
        let session = sender.session().0;
        match self.journal.attempt(label) {
            Some(earlier) if earlier.session == session => {}
            Some(earlier) if self.has_arrived(image, earlier)? => {
                return self.journal.finish(label).map(|()| TransferOutcome::Moved);
            }
            _ => {
                let inbox_end = end_of(&self.client.inbox(&self.source.name)?);
                self.journal.begin(label, SendAttempt { session, inbox_end })?;
            }
        }
        let receivers = [self.source.name.clone()];
        let is_sent_as_it_is = self.target.seal.is_empty() || self.old.has_sealed && is_sealed(&*bytes);
        let mut outgoing = Image::new(bytes).description(image.description.clone()).to(receivers);
        if is_sent_as_it_is {
            outgoing = outgoing.fingerprint(image.fingerprint);
        }
        let pending = sender.start(outgoing);
        pending.and_then(|pending| pending.wait())?;
        self.journal.finish(label)?;
        self.route = route_of(&mut self.client, &self.source.name)?;
        if self.is_diverted(image) {
            return Err(MigrationError::Routed { route: self.source.name.clone(), was_sent: true }.into());
        }
        Ok(TransferOutcome::Moved)
    }

    /// Whether a route would lead the image elsewhere. An old image is for its inbox alone: other targets of a route
    /// have their own copy, or must not get one.
    fn is_diverted(&self, image: &OldImage) -> bool {
        let Some(route) = &self.route else { return false };
        route.choose(&image.sender, &image.description).targets != [&self.source.name]
    }

    /// Whether an attempt succeeded that the cluster has forgotten. If so, the image got a place after `inbox_end`.
    fn has_arrived(&mut self, image: &OldImage, attempt: SendAttempt) -> Result<bool, Error> {
        let mut after = InboxSeq(attempt.inbox_end);
        let mut seen = 0;
        // Images for another cluster wait in an outbox.
        let mut is_hidden = is_remote(&self.source.name);
        let end = loop {
            let page = self.client.waiting(&self.source.name, after, true)?;
            seen += page.images.len() as u64;
            for found in page.images.iter().filter(|found| found.sender == image.sender) {
                if found.fingerprint == image.fingerprint && found.name == image.description.name() {
                    return Ok(true);
                }
                is_hidden |= found.name == seal::OUTER_NAME;
            }
            match page.images.last().filter(|_| page.has_more()) {
                Some(last) => after = last.seq,
                None => break end_of(&page.inbox),
            }
        };
        is_hidden |= attempt.inbox_end + seen < end;
        match (is_hidden, self.in_doubt) {
            (false, _) | (true, Some(InDoubt::Send)) => Ok(false),
            (true, Some(InDoubt::Skip)) => Ok(true),
            (true, None) => Err(MigrationError::InDoubt.into()),
        }
    }

    fn largest(&self) -> u64 {
        self.old.inboxes.iter().flat_map(|inbox| &inbox.images).map(|image| image.fingerprint.length).max().unwrap_or(0)
    }
}

fn register(client: &mut Client, inbox: &OldInbox) -> Result<InboxStatus, ClientError> {
    let OldInbox { name, seal, pool, order_by, .. } = inbox;
    match client.inbox(name) {
        // `helio register` asks the other cluster about a name behind a link.
        Err(ClientError::Refused { refusal: Refusal::UnknownReceiver, .. }) if !is_remote(name) => {}
        found => return found,
    }
    match pool {
        Some(rules) => client.configure_as(name, true, order_by, *rules, seal)?,
        None if seal.is_empty() => client.register(name)?,
        None => client.register_sealed(name, seal)?,
    };
    client.inbox(name)
}

fn route_of(client: &mut Client, name: &str) -> Result<Option<Arc<Route>>, ClientError> {
    if is_remote(name) { Ok(None) } else { Ok(client.route(name)?.map(|status| status.route)) }
}

fn is_sealed(bytes: &dyn ImageSource) -> bool {
    let mut start = [0; seal::MAGIC.len()];
    bytes.read_at(0, &mut start).is_ok() && start == seal::MAGIC
}

/// The last place that the inbox has given to an image.
fn end_of(inbox: &InboxStatus) -> u64 {
    inbox.acked.0 + inbox.images
}
