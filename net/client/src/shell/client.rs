//! Blocking calls that ask one question each.

use std::time::{Duration, Instant};

use proto::client::{ClientReply, NodeStatus};
use proto::error::Refusal;
use proto::grants::Grant;
use proto::ids::{ClusterId, InboxId, InboxSeq, LogIndex};
use proto::inboxes::{InboxDrop, InboxDropped, InboxPage, InboxRequest, InboxStatus, PlacedImage, WaitingPage};
use proto::members::ClusterChange;
use proto::search::{Found, Search};
use proto::versions::Version;

use crate::credentials::KeySource;
use crate::error::ClientError;
use crate::limits::POLL_PAUSE;
use crate::request::{Answer, Question, RequestEvent, RequestInput, RequestSession};
use crate::session::{Action, Key, LinkInput, SessionFailure};
use crate::shell::one_node::report_of;
use crate::shell::options::Options;
use crate::shell::wire::{Told, Wire};

/// What a node says about itself, and the certificate that it showed.
#[derive(Debug)]
pub struct Look {
    /// Its state.
    pub status: NodeStatus,
    /// Only over an encrypted connection.
    pub certificate: Option<Vec<u8>>,
}

/// What has become of an accepted image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settled {
    /// For so many receivers it still waits.
    pub missing: u32,
    /// For so many it was deleted, by a limit or from a pool. A node remembers that for the newest images, until it restarts.
    pub deleted: u32,
}

/// Asks the node at `address` for its status, without trying again. See `look_at`.
pub fn status_of(
    address: &str,
    key: Option<&KeySource>,
    cluster: ClusterId,
    timeout: Duration,
) -> Result<NodeStatus, ClientError> {
    look_at(address, key, cluster, timeout).map(|look| look.status)
}

/// Asks the node at `address` for its status, without trying again. Connecting, the handshake and the answer may take
/// `timeout` each.
pub fn look_at(
    address: &str,
    key: Option<&KeySource>,
    cluster: ClusterId,
    timeout: Duration,
) -> Result<Look, ClientError> {
    report_of(address, key, cluster, timeout)
        .map(|report| Look { status: report.status, certificate: report.certificate })
}

/// Registers names, and asks nodes for their status and about inboxes. Each call repeats its question, at other nodes
/// if need be, until the deadline. To ask one certain node, give only that one, with `Routing::Fixed`.
#[derive(Debug)]
pub struct Client {
    wire: Wire<()>,
    session: RequestSession,
    failure: Option<SessionFailure>, // why it has ended
    pub(crate) deadline: Option<Duration>,
    key_last: Key,
    actions: Vec<Action<RequestEvent>>,
    body: Vec<u8>,                    // of the last reply
    placed: Option<Box<PlacedImage>>, // whose bytes those are
    pub(super) enabled: Version,      // as far as it knows
    must_poll: bool,                  // the last node that it reached does not wait for images
}

impl Client {
    /// A client of these nodes; connects with the first call.
    pub fn new(options: Options) -> Result<Client, ClientError> {
        let session = RequestSession::new(options.session()?);
        Ok(Client {
            wire: Wire::new(options.key),
            session,
            failure: None,
            deadline: options.deadline,
            key_last: Key(0),
            actions: Vec::new(),
            body: Vec::new(),
            placed: None,
            enabled: Version::FIRST,
            must_poll: false,
        })
    }

    /// The cluster; unknown until it has answered.
    pub fn cluster(&self) -> ClusterId {
        self.session.cluster()
    }

    /// Registers a name; a known one keeps its inbox. A client of another cluster, as `gallery@east`, can be registered once
    /// there is a link and that cluster knows the client.
    pub fn register(&mut self, name: &str) -> Result<InboxId, ClientError> {
        let invalid = |reason| ClientError::NameInvalid { name: name.to_owned(), reason };
        proto::name::check_receiver(name).map_err(invalid)?;
        // The key of a client of another cluster is the one that it has there.
        let seal = self.remote_seal(name)?.unwrap_or_default();
        self.register_sealed(name, &seal)
    }

    /// Registers a name, and the public key for which images are sealed from then on (`seal::Keys::public`).
    pub fn register_sealed(&mut self, name: &str, public: &str) -> Result<InboxId, ClientError> {
        let Answer::Registered(inbox) =
            self.ask("registering", Question::Register(name.to_owned(), public.to_owned()))?
        else {
            unmatched()
        };
        Ok(inbox)
    }

    /// The public keys of these receivers, in their order; empty for those that want images as they are.
    pub fn seals(&mut self, names: &[String]) -> Result<Vec<String>, ClientError> {
        let Answer::Seals(seals) = self.ask("asking for the receivers' keys", Question::Seals(names.to_vec()))? else {
            unmatched()
        };
        Ok(seals)
    }

    /// The state of one of the nodes.
    pub fn status(&mut self) -> Result<NodeStatus, ClientError> {
        let Answer::Status(status) = self.ask("asking for the status", Question::Status)? else { unmatched() };
        Ok(*status)
    }

    /// Changes the cluster's settings, or gives up a node that is down.
    pub fn change_cluster(&mut self, change: ClusterChange) -> Result<(), ClientError> {
        let Answer::Probed(_) = self.ask("changing the cluster", Question::ChangeCluster(change))? else { unmatched() };
        Ok(())
    }

    /// What each key allows, in the order of their ids.
    pub fn grants(&mut self) -> Result<Vec<Grant>, ClientError> {
        Ok(self.keys()?.into_iter().map(|key| key.grant).collect())
    }

    /// Commits a record that does nothing.
    pub fn probe(&mut self, payload: &[u8]) -> Result<LogIndex, ClientError> {
        let Answer::Probed(index) = self.ask("committing a probe", Question::Probe(payload.to_vec()))? else {
            unmatched()
        };
        Ok(index)
    }

    /// Inboxes whose names begin with `prefix` and come after `after`, sorted by name, as one of the nodes knows them.
    /// The answer may lag; see `InboxPage`.
    pub fn inboxes(&mut self, prefix: &str, after: &str) -> Result<InboxPage, ClientError> {
        let Answer::Inboxes(page) =
            self.ask("listing inboxes", Question::Inboxes(prefix.to_owned(), after.to_owned()))?
        else {
            unmatched()
        };
        Ok(page)
    }

    /// The images that wait for `name` after the place `after`. They stay there, and the receiver does not notice.
    ///
    /// If `is_fresh`, images that were accepted before the call are in the list. Otherwise it is as one of the nodes knows it, which costs
    /// less.
    pub fn waiting(&mut self, name: &str, after: InboxSeq, is_fresh: bool) -> Result<WaitingPage, ClientError> {
        let Answer::Waiting(page) = self.ask("listing images", Question::Waiting(name.to_owned(), after, is_fresh))?
        else {
            unmatched()
        };
        Ok(page)
    }

    /// As `waiting` without `is_fresh`. If no image is past `after`, it first waits until one comes or images leave the inbox, at
    /// most for `timeout` or a few seconds. Call it in a loop: a node of the first release cannot wait, so calls to one begin with
    /// a pause.
    pub fn watch(&mut self, name: &str, after: InboxSeq, timeout: Duration) -> Result<WaitingPage, ClientError> {
        if self.must_poll {
            std::thread::sleep(POLL_PAUSE.min(timeout));
        }
        let question = Question::Watch(name.to_owned(), after, self.wait_ms(timeout));
        let Answer::Waiting(page) = self.ask("waiting for images", question)? else { unmatched() };
        Ok(page)
    }

    /// Some of the images that wait, as one of the nodes knows them. They stay there.
    pub fn search(&mut self, search: &Search) -> Result<Found, ClientError> {
        // An older node would close the connection without a word.
        if self.enabled < Version::SEARCH {
            let status = self.status()?;
            self.enabled = self.enabled.max(status.enabled);
            if status.version < Version::SEARCH {
                let text = format!("searching needs a newer version: upgrade {}", status.node);
                return Err(ClientError::Refused { refusal: Refusal::VersionUnsupported, text });
            }
        }
        let Answer::Found(found) = self.ask("searching the inbox", Question::Search(search.clone()))? else {
            unmatched()
        };
        Ok(found)
    }

    /// Reads a piece of an image that waits for `name`: from `offset`, a multiple of `CHUNK_BYTES_MAX`, to the next one or the
    /// image's end. The image stays there.
    pub fn peek(&mut self, name: &str, seq: InboxSeq, offset: u64) -> Result<Vec<u8>, ClientError> {
        let Answer::Peeked = self.ask("reading an image", Question::Peek(name.to_owned(), seq, offset))? else {
            unmatched()
        };
        Ok(std::mem::take(&mut self.body))
    }

    /// As `peek`, and tells which image the bytes are of, unless the node is of the first release.
    pub fn peek_placed(
        &mut self,
        name: &str,
        seq: InboxSeq,
        offset: u64,
    ) -> Result<(Vec<u8>, Option<PlacedImage>), ClientError> {
        Ok((self.peek(name, seq, offset)?, self.placed.take().map(|placed| *placed)))
    }

    /// What the cluster remembers of the last image with an ETag that `sender` sent to `name` under that path: see `proto::slips`.
    pub fn slip(&mut self, sender: &str, name: &str, path: &str) -> Result<Option<proto::slips::Slip>, ClientError> {
        let invalid = |reason| ClientError::NameInvalid { name: sender.to_owned(), reason };
        proto::name::check_name(sender).map_err(invalid)?;
        if self.enabled < Version::SLIPS && self.ask_enabled()? < Version::SLIPS {
            let text = "this needs a newer version on all nodes: upgrade those that `helio status` names".to_owned();
            return Err(ClientError::Refused { refusal: Refusal::VersionUnsupported, text });
        }
        // No image has a longer one, or an empty one.
        let path = if path.len() > proto::limits::PATH_BYTES_MAX { "" } else { path };
        let question = Question::Slip(sender.to_owned(), name.to_owned(), path.to_owned());
        let Answer::Slip(slip) = self.ask("asking for an image", question)? else { unmatched() };
        Ok(slip)
    }

    /// The status of the inbox of `name`, from the leader.
    pub fn inbox(&mut self, name: &str) -> Result<InboxStatus, ClientError> {
        Ok(self.ask_about_inbox(InboxRequest::LookUp(name))?.left)
    }

    /// Deletes the images that wait in an inbox up to and including `upto`, as if their receiver had acknowledged them.
    /// Their other receivers still get them. `on_progress` gets the total so far after each part.
    pub fn drop_images(
        &mut self,
        inbox: &InboxStatus,
        upto: InboxSeq,
        on_progress: impl FnMut(&InboxDropped),
    ) -> Result<InboxDropped, ClientError> {
        self.drop_all(inbox, upto, false, on_progress)
    }

    /// Removes an inbox and its name. If images wait there and `with_images` is not set, nothing happens, and the answer says
    /// how many are left. The name may be registered again; what was accepted before never arrives there.
    pub fn unregister(
        &mut self,
        inbox: &InboxStatus,
        with_images: bool,
        on_progress: impl FnMut(&InboxDropped),
    ) -> Result<InboxDropped, ClientError> {
        let upto = if with_images { InboxSeq(u64::MAX) } else { InboxSeq(0) };
        self.drop_all(inbox, upto, true, on_progress)
    }

    /// Waits until all receivers of an image have acknowledged it, at most for `timeout`, and returns how many have
    /// not. Receivers that were unregistered, or whose copy was dropped, do not count. `records` are those of the
    /// image's `Receipt`.
    pub fn wait_received(&mut self, records: &[LogIndex], timeout: Duration) -> Result<u32, ClientError> {
        Ok(self.wait_settled(records, timeout)?.missing)
    }

    /// As `wait_received`, and also tells for how many receivers the image was deleted instead.
    pub fn wait_settled(&mut self, records: &[LogIndex], timeout: Duration) -> Result<Settled, ClientError> {
        let until = Instant::now().checked_add(timeout);
        loop {
            let left = until.map_or(Duration::MAX, |until| until.saturating_duration_since(Instant::now()));
            let wait_ms = self.wait_ms(left);
            let settled = match self.ask("waiting for the receivers", Question::Received(records.to_vec(), wait_ms))? {
                Answer::Received(missing) => Settled { missing, deleted: 0 },
                Answer::Deleted(missing, deleted) => Settled { missing, deleted },
                _ => unmatched(),
            };
            if settled.missing == 0 || left.is_zero() {
                return Ok(settled);
            }
        }
    }

    /// For the next calls.
    pub(super) fn set_deadline(&mut self, deadline: Option<Duration>) {
        self.deadline = deadline;
        self.session.deadline_us = deadline.map(|deadline| u64::try_from(deadline.as_micros()).unwrap_or(u64::MAX));
    }

    /// How long a node may wait. It must answer before this client gives up.
    pub(super) fn wait_ms(&self, wanted: Duration) -> u32 {
        let wait = wanted.min(self.deadline.map_or(wanted, |deadline| deadline / 2));
        u32::try_from(wait.as_millis()).unwrap_or(u32::MAX)
    }

    fn drop_all(
        &mut self,
        inbox: &InboxStatus,
        upto: InboxSeq,
        unregister: bool,
        mut on_progress: impl FnMut(&InboxDropped),
    ) -> Result<InboxDropped, ClientError> {
        let mut all = InboxDropped { images: 0, bytes: 0, left: inbox.clone() };
        loop {
            let drop = InboxDrop { name: inbox.name.clone(), inbox: inbox.inbox, upto, unregister };
            match self.ask_about_inbox(InboxRequest::Drop(&drop)) {
                Ok(part) => {
                    (all.images, all.bytes) = (all.images + part.images, all.bytes + part.bytes);
                    all.left = part.left;
                }
                // The inbox is already gone: the answer to an earlier attempt was lost.
                Err(ClientError::Refused { refusal: Refusal::UnknownReceiver, .. }) if unregister => {
                    (all.left.images, all.left.bytes) = (0, 0);
                }
                Err(error) => return Err(error),
            }
            if all.left.images == 0 || all.left.acked >= upto {
                return Ok(all);
            }
            on_progress(&all);
        }
    }

    fn ask_about_inbox(&mut self, request: InboxRequest<'_>) -> Result<InboxDropped, ClientError> {
        let Answer::Dropped(dropped) = self.ask("asking for the inbox", Question::Drop(request.into()))? else {
            unmatched()
        };
        Ok(dropped)
    }

    pub(crate) fn ask(&mut self, what: &'static str, question: Question) -> Result<Answer, ClientError> {
        let key = Key(self.key_last.0 + 1);
        self.key_last = key;
        let since = Instant::now();
        // What happened to the connection since the last call comes first: a question must not go to a link that ended.
        while let Some(told) = self.wire.listen_now() {
            self.on_told(told);
        }
        if let Some(failure) = &self.failure {
            return Err(ClientError::Session(failure.clone()));
        }
        let mut outcome = self.step(what, key, RequestInput::Start);
        if outcome.is_none() {
            outcome = self.step(what, key, RequestInput::Ask { key, question });
        }
        loop {
            if let Some(outcome) = outcome {
                tracing::debug!(what, elapsed_us = since.elapsed().as_micros() as u64, "asked");
                return outcome;
            }
            outcome = match self.wire.listen(self.session.wake_at(), None) {
                None => self.step(what, key, RequestInput::Tick),
                Some(told) => match self.input_of(told) {
                    Some(input) => self.step(what, key, input),
                    None => None,
                },
            };
        }
    }

    fn on_told(&mut self, told: Told<()>) {
        if let Some(input) = self.input_of(told) {
            // Nothing is open, so there is no outcome.
            let _ = self.step("", Key(0), input);
        }
    }

    fn input_of(&mut self, told: Told<()>) -> Option<RequestInput> {
        match told {
            Told::Frame { link, mut reply, body, facts } => {
                // Only one question is asked at a time, so this belongs to its answer.
                self.body = body;
                if let ClientReply::Peeked { placed, .. } = &mut reply {
                    self.placed = placed.take();
                }
                Some(RequestInput::Link(LinkInput::Reply { link, reply, body: facts }))
            }
            Told::Link(input) => {
                if let LinkInput::Connected { welcome, .. } = &input {
                    self.must_poll = Version(welcome.version) <= Version::FIRST;
                }
                Some(RequestInput::Link(input))
            }
            Told::Command(()) => None,
        }
    }

    fn step(&mut self, what: &'static str, key: Key, input: RequestInput) -> Option<Result<Answer, ClientError>> {
        let mut actions = std::mem::take(&mut self.actions);
        self.session.step(self.wire.now_us(), input, &mut actions);
        let mut outcome = None;
        for action in actions.drain(..) {
            match action {
                Action::Connect { link, address, target, cluster } => self.wire.connect(link, address, target, cluster),
                Action::Close { link } => self.wire.close(link),
                Action::Send { link, request } => self.wire.send(link, &request, &[]),
                Action::Event(RequestEvent::Answered { key: of, answer }) if of == key => outcome = Some(Ok(answer)),
                Action::Event(RequestEvent::Refused { key: of, refusal, text }) if of == key => {
                    outcome = Some(Err(ClientError::Refused { refusal, text }));
                }
                Action::Event(RequestEvent::GaveUp { key: of, troubles }) if of == key => {
                    let seconds = self.deadline.map_or(0, |deadline| deadline.as_secs());
                    outcome = Some(Err(ClientError::TimedOut { what, seconds, troubles }));
                }
                Action::Event(RequestEvent::Failed(reason)) => self.failure = Some(reason),
                Action::Event(_) => {}
            }
        }
        self.actions = actions;
        self.wire.flush();
        self.failure.clone().map(|failure| Err(ClientError::Session(failure))).or(outcome)
    }
}

/// For an answer of another kind than its question.
pub(super) fn unmatched() -> ! {
    unreachable!("the session matches answers to questions")
}
