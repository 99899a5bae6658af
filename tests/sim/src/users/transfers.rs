//! Users: senders and receivers that run the real client sessions against the world, and check what they get.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use heliograph::connecting::actions::{
    BodyFacts, ConnectFailure, ConnectionId, ConnectionInput, RequestKey, Routing, SessionAction, SessionFailure,
    SessionOptions, Welcome,
};
use heliograph::receiving::session::{InboxEvent, InboxInput, InboxSession};
use heliograph::sending::events::{ImageJob, PoolInput, SenderEvent, SenderInput, SenderSession};
use logic::io::events::ConnId;
use proto::bundles::Bundle;
use proto::client::{Begin, ChunkHead, ClientReply, ClientRequest, CoreSelector, ImageHead};
use proto::description::{Description, Details};
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, InboxId, InboxSeq, LogIndex, NodeId, Sequence, SessionId,
};
use proto::limits::{CHUNK_BYTES_MAX, PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN, UPLOAD_CREDIT_BYTES};
use proto::pools::PoolPlace;
use proto::refusal::Refusal;
use proto::ring::serving_core;
use proto::time::Timestamp;

use crate::bundle_cases::BundleCase;
use crate::environment::disk::ChunkFacts;
use crate::faults::Fault;
use crate::random::Random;
use crate::users::bursts::FilledBundle;
use crate::users::keyed::KeyedImages;
use crate::world::{ClientEvent, World};

/// The connections of a user, by the link ids of its session.
#[derive(Default)]
pub(crate) struct UserConnections {
    /// The node beside which the user stands, if that matters.
    site: Option<NodeId>,
    by_conn: BTreeMap<ConnId, (ConnectionId, bool)>, // whether the handshake is done
    by_id: BTreeMap<ConnectionId, ConnId>,
}

/// A sender with its images.
pub struct SenderUser {
    name: String,
    routing: Routing,
    ignores_queues: bool,
    session: SenderSession,
    connections: UserConnections,
    images: BTreeMap<RequestKey, u64>, // length; the key is the content
    begun: BTreeMap<RequestKey, Begin>,
    changed: BTreeSet<RequestKey>, // images whose file does not match its checksum
    chain: Option<KeyedImages>,    // if each image has an idempotency key
    /// The next image's file changes after its checksum was taken.
    pub changes_next: bool,
    /// One file of its next bundle cannot be read.
    pub loses_a_file: bool,
    /// Its session gets no turn meanwhile.
    is_in_burst: bool,
    /// The images of its last bundles.
    pub(crate) last_bundles: Option<FilledBundle>,
    /// How many `Begin`s it has sent.
    pub begins: u64,
    /// The next image is the result of this one.
    pub input: Option<PoolPlace>,
    /// Unless it is 0, it is that further output instead.
    pub output: u32,
    /// Outcomes of images, not yet taken.
    pub outcomes: Vec<SendOutcome>,
    /// The image accepted last, with its records.
    pub accepted: Option<(u64, Vec<LogIndex>)>,
}

/// The outcome of an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendOutcome {
    /// Accepted.
    Accepted(u64),
    /// Refused, for that reason.
    Refused(u64, Refusal),
    /// The sender or its session ended before it knew whether the image was accepted.
    Unknown(u64),
}

impl SendOutcome {
    /// The content of its image.
    pub fn content(&self) -> u64 {
        let (SendOutcome::Accepted(content) | SendOutcome::Refused(content, _) | SendOutcome::Unknown(content)) = self;
        *content
    }
}

/// A receiver with what it got.
pub struct InboxUser {
    name: String,
    session: InboxSession,
    connections: UserConnections,
    current: Option<(InboxSeq, u64, u64)>, // sequence, length, content taken from the name
    /// Stored images in their order, by content.
    pub stored: Vec<u64>,
    /// Images that waited up to this place may have been deleted.
    pub dropped_upto: InboxSeq,
    /// The name may be unregistered.
    pub may_end: bool,
    last: InboxSeq, // the last place of the inbox that was stored
    inbox: Option<InboxId>,
    last_sequences: BTreeMap<SessionId, Sequence>, // the last image that came of each session
    heads: BTreeMap<InboxSeq, (String, Fingerprint)>,
    asked_at: Option<Timestamp>, // when it wanted to know whether there is more
    remembered: InboxSeq,        // it recognises images up to here when they come again
    came_upto: InboxSeq,         // the last image that came to this process
    confirmed: InboxSeq,         // last acknowledgement that was confirmed
    confirmed_at_open: InboxSeq, // `confirmed` when it last opened its inbox
    /// When its next acknowledgement is confirmed, it opens its inbox again without any memory of it.
    pub reopens: bool,
}

/// Facts of one chunk of a made-up image: two checksums stand for its bytes.
pub fn chunk_facts(content: u64, offset: u64, length: u32) -> ChunkFacts {
    let mut bytes = [0u8; 20];
    bytes[..8].copy_from_slice(&content.to_le_bytes());
    bytes[8..16].copy_from_slice(&offset.to_le_bytes());
    bytes[16..].copy_from_slice(&length.to_le_bytes());
    ChunkFacts { length, crc32: proto::checksum::crc32(&bytes), crc64: proto::checksum::crc64(&bytes) }
}

/// The fingerprint of a made-up image.
pub fn fingerprint(content: u64, length: u64) -> Fingerprint {
    let mut whole = proto::checksum::CRC64_EMPTY;
    let mut offset = 0;
    while offset < length {
        let part = (length - offset).min(CHUNK_BYTES_MAX as u64) as u32;
        let facts = chunk_facts(content, offset, part);
        whole = proto::checksum::crc64_combine(whole, facts.crc64, u64::from(part));
        offset += u64::from(part);
    }
    Fingerprint { length, checksum: whole }
}

pub(crate) fn options(world: &mut World, routing: Routing) -> SessionOptions {
    let mut nodes: Vec<String> = world.nodes().iter().map(|node| format!("node{}:1", node.0)).collect();
    let first = world.random.within(0, nodes.len() as u64) as usize;
    nodes.rotate_left(first);
    let session_key = u128::from(world.random.draw()) << 64 | u128::from(world.random.draw());
    SessionOptions {
        nodes,
        cluster: ClusterId::UNKNOWN,
        routing,
        seed: world.random.draw(),
        session_key,
        deadline: None,
        is_repeated: false,
    }
}

/// A sender's session. It sends bundles only if the world's plan has them.
pub(crate) fn sender_session(world: &World, options: SessionOptions, name: &str) -> SenderSession {
    let mut session = SenderSession::new(options, name).expect("a valid name");
    if !world.plan.has_bundles {
        session.forgo_bundles();
    }
    session
}

impl UserConnections {
    pub fn connect(
        &mut self,
        world: &mut World,
        connection_id: ConnectionId,
        address: &str,
        target: CoreSelector,
        cluster: ClusterId,
    ) {
        let node = address.trim_start_matches("node").split(':').next().and_then(|id| id.parse().ok());
        let node = NodeId(node.expect("an address of this world"));
        let cores = world.cores_of(node);
        let core = match &target {
            CoreSelector::Any => CoreId((world.random.draw() % u64::from(cores)) as u16),
            CoreSelector::Core(core) => CoreId(core.0 % cores),
            // A node deals out the connections of a name that has many.
            CoreSelector::Client(_) if cores > 1 && world.random.chance(40) => {
                CoreId(world.random.within(0, cores.into()) as u16)
            }
            CoreSelector::Client(name) => serving_core(name, cores),
        };
        let hello = ClientRequest::Hello {
            version_min: PROTOCOL_VERSION_MIN,
            version_max: PROTOCOL_VERSION_MAX,
            cluster,
            target,
            credentials: Vec::new(),
        };
        let conn = world.connect(CoreAddress { node, core }, hello);
        if let Some(site) = self.site {
            world.place_client(conn, site);
        }
        self.by_conn.insert(conn, (connection_id, false));
        self.by_id.insert(connection_id, conn);
    }

    pub fn send(&self, world: &mut World, connection_id: ConnectionId, request: ClientRequest) {
        if let Some(&conn) = self.by_id.get(&connection_id) {
            world.request(conn, request, None);
        }
    }

    pub fn send_chunk(
        &self,
        world: &mut World,
        connection_id: ConnectionId,
        head: ChunkHead,
        facts: Option<ChunkFacts>,
    ) {
        if let Some(&conn) = self.by_id.get(&connection_id) {
            world.request(conn, ClientRequest::Chunk(head), facts);
        }
    }

    /// All connections break, at both ends.
    pub fn break_all(&mut self, world: &mut World) {
        for &conn in self.by_conn.keys() {
            world.break_conn(conn);
        }
    }

    pub fn close(&mut self, world: &mut World, connection_id: ConnectionId) {
        if let Some(conn) = self.by_id.remove(&connection_id) {
            self.by_conn.remove(&conn);
            world.hang_up(conn);
        }
    }

    /// Turns something heard into an input of the session, if it concerns one of its connections.
    pub fn hear(&mut self, event: &ClientEvent) -> Option<ConnectionInput> {
        match event {
            ClientEvent::Reply(conn, reply, facts) => {
                let (connection_id, ready) = self.by_conn.get_mut(conn)?;
                let connection_id = *connection_id;
                if *ready {
                    let body = facts.map(|facts| BodyFacts { length: u64::from(facts.length), crc64: facts.crc64 });
                    return Some(ConnectionInput::Reply { connection: connection_id, reply: reply.clone(), body });
                }
                *ready = true;
                Some(match Welcome::from_reply(reply.clone()).map_err(|other| *other) {
                    Ok(welcome) => ConnectionInput::Connected { connection: connection_id, welcome: Box::new(welcome) },
                    Err(ClientReply::Failure { refusal, text, .. }) => {
                        self.forget(*conn);
                        ConnectionInput::ConnectFailed {
                            connection: connection_id,
                            failure: ConnectFailure::Refused { refusal, text },
                        }
                    }
                    Err(other) => panic!("a handshake was answered by {other:?}"),
                })
            }
            ClientEvent::Closed(conn) => {
                let (connection_id, ready) = *self.by_conn.get(conn)?;
                self.forget(*conn);
                let text = "closed".to_owned();
                Some(if ready {
                    ConnectionInput::Disconnected { connection: connection_id, text }
                } else {
                    ConnectionInput::ConnectFailed {
                        connection: connection_id,
                        failure: ConnectFailure::Unreachable { text },
                    }
                })
            }
        }
    }

    /// The user's process ended: closes all its connections.
    pub fn close_all(&mut self, world: &mut World) {
        for conn in std::mem::take(self).by_conn.into_keys() {
            world.hang_up(conn);
        }
    }

    fn forget(&mut self, conn: ConnId) {
        if let Some((connection_id, _)) = self.by_conn.remove(&conn) {
            self.by_id.remove(&connection_id);
        }
    }
}

impl SenderUser {
    /// A sender that begins to connect.
    pub fn new(world: &mut World, name: &str, routing: Routing) -> SenderUser {
        let options = options(world, routing);
        SenderUser::with(world, name, options, None)
    }

    /// One that is given only this node, and stands beside it.
    pub fn at(world: &mut World, name: &str, routing: Routing, node: NodeId) -> SenderUser {
        let options = SessionOptions { nodes: vec![format!("node{}:1", node.0)], ..options(world, routing) };
        SenderUser::with(world, name, options, Some(node))
    }

    fn with(world: &mut World, name: &str, options: SessionOptions, site: Option<NodeId>) -> SenderUser {
        let routing = options.routing;
        let session = sender_session(world, options, name);
        let mut user = SenderUser {
            name: name.to_owned(),
            routing,
            ignores_queues: false,
            session,
            connections: UserConnections { site, ..UserConnections::default() },
            images: BTreeMap::new(),
            begun: BTreeMap::new(),
            changed: BTreeSet::new(),
            chain: None,
            changes_next: false,
            loses_a_file: false,
            is_in_burst: false,
            last_bundles: None,
            begins: 0,
            input: None,
            outcomes: Vec::new(),
            accepted: None,
            output: 0,
        };
        user.step(world, SenderInput::Start);
        user
    }

    /// It begins all images that it has, like a sender of 0.5.0.
    pub fn ignore_queues(&mut self) {
        self.ignores_queues = true;
        self.session.ignore_queues();
    }

    /// Ends its session for good.
    pub fn leave(&mut self, world: &mut World) {
        if let Some((connection_id, request)) = self.session.end() {
            self.connections.send(world, connection_id, request);
        }
    }

    /// Images under way.
    pub fn unfinished(&self) -> usize {
        self.images.len()
    }

    /// Gives each of its images an idempotency key.
    #[must_use]
    pub fn with_keys(self) -> SenderUser {
        SenderUser { chain: Some(KeyedImages::default()), ..self }
    }

    /// Sends an image whose content is `content`.
    pub fn submit(&mut self, world: &mut World, content: u64, receivers: &[String], length: u64) {
        let key = RequestKey(content);
        self.images.insert(key, length);
        if std::mem::take(&mut self.changes_next) {
            self.changed.insert(key);
        }
        let is_detailed = content.is_multiple_of(3);
        let name = format!("{}{content}.img", if is_detailed { "0" } else { "" });
        let fingerprint = fingerprint(content, length);
        let details = details_of(&name);
        let job = ImageJob { key, receivers: receivers.to_vec(), fingerprint, name, seals: 0 };
        let input = match (&mut self.chain, self.input.take()) {
            (Some(chain), _) => chain.open(job, details, world.plan.has_bundles && content.is_multiple_of(2)),
            (None, Some(place)) => {
                let output = std::mem::take(&mut self.output);
                let input = PoolInput { place: Box::new(place), is_passed: false, output, proof: 0 };
                SenderInput::Submit { job, details, keyed: None, input: Some(input) }
            }
            (None, None) => SenderInput::Submit { job, details, keyed: None, input: None },
        };
        self.step(world, input);
    }

    /// What is submitted until `end_burst` reaches the session in one turn.
    pub fn begin_burst(&mut self) {
        self.is_in_burst = true;
    }

    /// See `begin_burst`.
    pub fn end_burst(&mut self, world: &mut World) {
        self.is_in_burst = false;
        let mut actions = Vec::new();
        self.session.turn(world.now, &mut actions);
        self.carry_out(world, actions);
    }

    /// Its connection breaks, at both ends.
    pub fn break_connection(&mut self, world: &mut World) {
        self.connections.break_all(world);
    }

    /// Sends a file as the S3 API does. Each length makes other bytes under the same path.
    pub fn upload(&mut self, world: &mut World, content: u64, receiver: &str, length: u64) {
        let key = RequestKey(content);
        self.images.insert(key, length);
        let name = format!("0{content}.img");
        let details = details_of(&name).with_etag(&format!("{length:x}")).expect("hex digits are an ETag");
        let job = ImageJob {
            key,
            receivers: vec![receiver.to_owned()],
            fingerprint: fingerprint(content, length),
            name,
            seals: 0,
        };
        self.step(world, SenderInput::Submit { job, details, keyed: None, input: None });
    }

    /// Passes an image of a pool on, with a new label. Every other one leaves its origin to the cluster.
    pub fn pass_on(&mut self, world: &mut World, input: PoolPlace, receiver: &str) {
        let image = world.checks.history.image_at((input.inbox, input.place));
        let name = image.description.name().to_owned();
        let key = RequestKey(name.trim_end_matches(".img").parse().expect("a name of this world"));
        // The rules have the composed form.
        let passed = "re\u{301}ussi";
        let verdict = ["raté", passed, "True", passed, "true", "TRUE"][key.0 as usize % 6];
        let mut details = details_of(&name).with_label("verdict", verdict);
        if input.place.0.is_multiple_of(2) {
            details = details.and_then(|details| details.with_origin(&image.sender));
        }
        self.images.insert(key, image.fingerprint.length);
        let job =
            ImageJob { key, receivers: vec![receiver.to_owned()], fingerprint: image.fingerprint, name, seals: 0 };
        let details = details.expect("both are valid");
        let input = PoolInput { place: Box::new(input), is_passed: true, output: 0, proof: 0 };
        self.step(world, SenderInput::Submit { job, details, keyed: None, input: Some(input) });
    }

    /// Whether no image is under way.
    pub fn is_idle(&self) -> bool {
        self.images.is_empty()
    }

    /// The newest image under way, with its content.
    pub fn newest_begin(&self) -> Option<(u64, Begin)> {
        let (key, begin) = self.begun.iter().rfind(|(key, _)| self.images.contains_key(key))?;
        Some((key.0, begin.clone()))
    }

    /// Ends, abruptly if images are under way; a successor starts, which knows nothing of them.
    pub fn vanish(&mut self, world: &mut World) {
        match self.session.end() {
            Some((connection_id, request)) => {
                self.connections.send(world, connection_id, request);
                self.connections = UserConnections::default(); // Its end closes the connection after that.
            }
            None => self.connections.close_all(world),
        }
        self.outcomes.extend(self.images.keys().map(|key| SendOutcome::Unknown(key.0)));
        self.images.clear();
        self.begun.clear();
        if let Some(chain) = &mut self.chain {
            *chain = KeyedImages::default();
        }
        let options = options(world, self.routing);
        self.session = sender_session(world, options, &self.name);
        if self.ignores_queues {
            self.session.ignore_queues();
        }
        self.step(world, SenderInput::Start);
    }

    /// Passes on to the session what concerns it.
    pub fn hear(&mut self, world: &mut World, event: &ClientEvent) {
        if let Some(input) = self.connections.hear(event) {
            self.step(world, SenderInput::Connection(input));
        }
    }

    /// Time passed.
    pub fn tick(&mut self, world: &mut World) {
        if self.session.wake_at().is_some_and(|at| world.now >= at) {
            self.step(world, SenderInput::Tick);
        }
    }

    fn step(&mut self, world: &mut World, input: SenderInput) {
        let mut actions = Vec::new();
        self.session.take(world.now, input, &mut actions);
        if !self.is_in_burst {
            self.session.turn(world.now, &mut actions);
        }
        self.carry_out(world, actions);
    }

    fn carry_out(&mut self, world: &mut World, actions: Vec<SessionAction<SenderEvent>>) {
        let mut is_over = false;
        let mut withdrawal = None;
        for action in actions {
            if let (Some(chain), SessionAction::Event(event)) = (&mut self.chain, &action) {
                chain.on_event(event);
            }
            match action {
                SessionAction::Connect { connection: connection_id, address, target, cluster } => {
                    self.connections.connect(world, connection_id, &address, target, cluster);
                }
                SessionAction::Close { connection: connection_id } => self.connections.close(world, connection_id),
                SessionAction::Send { connection: connection_id, request } => {
                    if let ClientRequest::Begin(begin) = &request
                        && let Ok(content) = begin.description.name().trim_end_matches(".img").parse()
                    {
                        self.begun.insert(RequestKey(content), begin.clone());
                        self.begins += 1;
                    }
                    if let Some(&conn) = self.connections.by_id.get(&connection_id) {
                        world.request(conn, request, None);
                    }
                }
                SessionAction::Event(SenderEvent::SendChunk {
                    connection: connection_id,
                    key,
                    image,
                    offset,
                    length,
                }) => {
                    assert!(
                        self.begun.get(&key).is_none_or(|begin| !begin.reuses_input),
                        "{image} is passed on, and uploaded"
                    );
                    let Some(&conn) = self.connections.by_id.get(&connection_id) else { continue };
                    let facts = self.read(key, offset, length);
                    let chunk = ClientRequest::Chunk(ChunkHead { image, offset, crc32: facts.crc32 });
                    world.request(conn, chunk, Some(facts));
                }
                SessionAction::Event(SenderEvent::SendBundle { connection, mut keys, mut bundle }) => {
                    if keys.len() > 1 && std::mem::take(&mut self.loses_a_file) {
                        withdrawal = Some(self.leave_out(world, &mut keys, &mut bundle));
                    }
                    self.send_bundle(world, connection, &keys, bundle);
                }
                SessionAction::Event(SenderEvent::Accepted { key, holders, records, .. }) => {
                    for &index in records.iter() {
                        world.checks.accepted(index);
                    }
                    self.begun.remove(&key).inspect(|begin| world.checks.routes.check_answer(begin, Ok(records[0])));
                    self.accepted = Some((key.0, records));
                    let nodes: BTreeSet<NodeId> = holders.iter().map(|holder| holder.address.node).collect();
                    let copies = world.checks.copies_min;
                    // No holders: everything was acknowledged. A retry may be told of a record whose copies were lost
                    // since with a whole disk; `Checks` verifies that each record names enough holders when it is
                    // committed.
                    let has_lost_copies =
                        world.checks.lost > 0 || world.rejoined > 0 || world.counts.of(Fault::Leave) > 0;
                    let is_enough = nodes.is_empty() || nodes.len() >= copies || has_lost_copies;
                    assert!(is_enough, "accepted with fewer than {copies} copies: {holders:?}");
                    self.images.remove(&key);
                    self.outcomes.push(SendOutcome::Accepted(key.0));
                }
                SessionAction::Event(SenderEvent::Refused { key, refusal, .. }) => {
                    self.begun.remove(&key).inspect(|begin| world.checks.routes.check_answer(begin, Err(refusal)));
                    self.images.remove(&key);
                    self.outcomes.push(SendOutcome::Refused(key.0, refusal));
                }
                // There is no deadline, so this only happens when the session ends.
                SessionAction::Event(SenderEvent::GaveUp { key, .. }) => {
                    self.images.remove(&key);
                    self.outcomes.push(SendOutcome::Unknown(key.0));
                }
                SessionAction::Event(SenderEvent::Failed(SessionFailure::SessionUnknown { .. })) => is_over = true,
                // The session was not opened. People would free space; this sender just starts again.
                SessionAction::Event(SenderEvent::Failed(SessionFailure::Refused {
                    refusal: Refusal::NoSpace,
                    ..
                })) => {
                    is_over = true;
                }
                SessionAction::Event(SenderEvent::Failed(failure)) => panic!("a sender's session failed: {failure:?}"),
                SessionAction::Event(_) => {}
            }
        }
        if is_over {
            self.vanish(world);
        } else if let Some(input) = withdrawal.or_else(|| self.chain.as_mut().and_then(KeyedImages::next_opened)) {
            self.step(world, input);
        }
    }

    fn read(&self, key: RequestKey, offset: u64, length: u32) -> ChunkFacts {
        chunk_facts(if self.changed.contains(&key) { key.0 | 1 << 40 } else { key.0 }, offset, length)
    }

    /// Takes any one image out of a bundle, and returns the input that tells the session.
    fn leave_out(&mut self, world: &mut World, keys: &mut Vec<RequestKey>, bundle: &mut Bundle) -> SenderInput {
        let position = world.random.within(0, keys.len() as u64) as usize;
        let key = keys.remove(position);
        self.images.remove(&key);
        self.outcomes.push(SendOutcome::Refused(key.0, Refusal::Withdrawn));
        world.bundles.add(BundleCase::Unreadable);
        SenderInput::Withdraw { key, unsent: bundle.images.remove(position).fingerprint.length }
    }

    /// Now and then it cuts the bundle in two, which means the same.
    fn send_bundle(&mut self, world: &mut World, connection_id: ConnectionId, keys: &[RequestKey], bundle: Bundle) {
        let mut bytes = Vec::new();
        for (&key, image) in keys.iter().zip(&bundle.images) {
            self.begun.insert(key, bundle.begin(image));
            bytes.push(self.read(key, 0, image.fingerprint.length as u32));
        }
        let Some(&conn) = self.connections.by_id.get(&connection_id) else { return };
        let mut first = FilledBundle { bundle, bytes };
        self.last_bundles = Some(first.clone().behind(self.last_bundles.take()));
        let mut rest = None;
        if keys.len() > 1 && world.random.chance(20) {
            rest = Some(first.split_off(world.random.within(1, keys.len() as u64) as usize));
            world.bundles.add(BundleCase::Cut);
        }
        for part in std::iter::once(first).chain(rest) {
            let (request, facts) = part.into_request(world);
            world.request(conn, request, Some(facts));
        }
    }
}

impl InboxUser {
    /// A receiver that begins to connect.
    pub fn new(world: &mut World, name: &str) -> InboxUser {
        let session = InboxSession::new(options(world, Routing::Any), name, None);
        let mut user = InboxUser {
            name: name.to_owned(),
            session: session.expect("a valid name"),
            connections: UserConnections::default(),
            current: None,
            stored: Vec::new(),
            dropped_upto: InboxSeq(0),
            may_end: false,
            last: InboxSeq(0),
            inbox: None,
            last_sequences: BTreeMap::new(),
            heads: BTreeMap::new(),
            asked_at: None,
            remembered: InboxSeq(0),
            came_upto: InboxSeq(0),
            confirmed: InboxSeq(0),
            confirmed_at_open: InboxSeq(0),
            reopens: false,
        };
        user.step(world, InboxInput::Start, None);
        user
    }

    /// The name was unregistered, and registered again: it has a new inbox.
    pub fn on_registered_again(&mut self, world: &mut World, inbox: InboxId) {
        self.may_end = false;
        if self.inbox != Some(inbox) {
            self.forget_places(inbox);
            self.vanish(world);
        }
    }

    fn forget_places(&mut self, inbox: InboxId) {
        (self.inbox, self.last, self.dropped_upto) = (Some(inbox), InboxSeq(0), InboxSeq(0));
        (self.remembered, self.came_upto) = (InboxSeq(0), InboxSeq(0));
        (self.confirmed, self.confirmed_at_open) = (InboxSeq(0), InboxSeq(0));
        self.heads.clear();
    }

    /// Ends abruptly and comes back with what it had stored.
    pub fn vanish(&mut self, world: &mut World) {
        self.begin_anew(world, self.last);
    }

    fn begin_anew(&mut self, world: &mut World, remembered: InboxSeq) {
        self.connections.close_all(world);
        self.session = InboxSession::new(options(world, Routing::Any), &self.name, self.inbox).expect("a valid name");
        (self.remembered, self.came_upto) = (remembered, InboxSeq(0));
        (self.current, self.asked_at) = (None, None);
        self.step(world, InboxInput::Start, None);
    }

    /// Asks whether more images wait, unless it is already asking.
    pub fn ask(&mut self, world: &mut World) {
        if self.asked_at.is_none() {
            self.asked_at = Some(world.now);
            self.step(world, InboxInput::AskCaughtUp, None);
        }
    }

    /// If it was told that no more images wait: when it asked. The caller checks that it has all images accepted
    /// before.
    pub fn take_caught_up(&mut self) -> Option<Timestamp> {
        self.asked_at.take_if(|_| self.session.is_caught_up())
    }

    /// Ends abruptly; `vanish` makes it come back.
    pub fn leave(&mut self, world: &mut World) {
        self.connections.close_all(world);
    }

    /// Whether everything stored is acknowledged and committed, and its query was answered.
    pub fn is_settled(&self) -> bool {
        self.session.acked_upto() >= self.last && self.asked_at.is_none()
    }

    /// Where it stands, for reports.
    pub fn progress(&self) -> String {
        let stored = self.stored.len();
        let last = self.last;
        let asked = self.asked_at;
        format!(
            "{stored} stored, last {last}, acknowledged {}, asked at {asked:?}; {:?}",
            self.session.acked_upto(),
            self.session
        )
    }

    /// Passes on to the session what concerns it.
    pub fn hear(&mut self, world: &mut World, event: &ClientEvent) {
        let facts = match event {
            ClientEvent::Reply(_, _, facts) => *facts,
            ClientEvent::Closed(_) => None,
        };
        if let Some(input) = self.connections.hear(event) {
            self.step(world, InboxInput::Connection(input), facts);
        }
        let was_confirmed = self.confirmed;
        self.confirmed = was_confirmed.max(self.session.acked_upto());
        if self.reopens && self.confirmed > was_confirmed {
            self.reopens = false;
            world.counts.add(Fault::Reopen);
            self.begin_anew(world, InboxSeq(0));
        }
    }

    /// Time passed.
    pub fn tick(&mut self, world: &mut World) {
        if self.session.wake_at().is_some_and(|at| world.now >= at) {
            self.step(world, InboxInput::Tick, None);
        }
    }

    /// Checks an image that arrives: it is the next one that was not deleted, or one that came before and whose
    /// acknowledgement was not confirmed.
    fn note_head(&mut self, head: &ImageHead) {
        let seq = head.seq;
        assert!(head.index.0 > head.inbox.0, "{head:?} was sent before the name had this inbox");
        let is_next = seq.0 <= self.last.0.max(self.dropped_upto.0).saturating_add(1);
        assert!(seq > self.came_upto && is_next, "{seq} comes twice or out of order, after {}", self.last);
        assert!(seq > self.confirmed_at_open, "{seq} was confirmed as acknowledged, but comes again");
        if seq > self.last && !self.heads.contains_key(&seq) {
            let before = self.last_sequences.insert(head.image.session, head.image.sequence).unwrap_or_default();
            assert!(head.image.sequence > before, "{} comes after {before} of its session", head.image);
        }
        let is_dropped = head.details.is_empty() && head.sender.contains('@'); // The gate may have been closed here.
        assert!(is_dropped || head.details == details_of(&head.name), "{head:?} has other details than were sent");
        let what = (head.name.clone(), head.fingerprint);
        let known = self.heads.insert(seq, what.clone()).filter(|_| seq <= self.last);
        assert!(known.is_none_or(|known| known == what), "another image at {seq}");
    }

    /// The image is durable.
    fn store(&mut self, seq: InboxSeq, content: u64) {
        self.came_upto = seq;
        if seq > self.last {
            self.last = seq;
            self.stored.push(content);
        }
    }

    fn step(&mut self, world: &mut World, input: InboxInput, facts: Option<ChunkFacts>) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            let mut actions = Vec::new();
            self.session.step(world.now, input, &mut actions);
            for mut action in actions {
                if let SessionAction::Event(InboxEvent::Begin { head } | InboxEvent::Damaged { head }) = &mut action
                    && let Some(name) = world.checks.history.check_head(head)
                {
                    // From here on it is checked as the image whose bytes it has.
                    head.details = details_of(name);
                    name.clone_into(&mut head.name);
                }
                match action {
                    SessionAction::Connect { connection: connection_id, address, target, cluster } => {
                        self.connections.connect(world, connection_id, &address, target, cluster);
                    }
                    SessionAction::Close { connection: connection_id } => self.connections.close(world, connection_id),
                    SessionAction::Send { connection: connection_id, request } => {
                        if matches!(request, ClientRequest::OpenInbox { .. }) {
                            self.confirmed_at_open = self.confirmed;
                        }
                        if let Some(&conn) = self.connections.by_id.get(&connection_id) {
                            world.request(conn, request, None);
                        }
                    }
                    SessionAction::Event(InboxEvent::Opened { inbox, acked_upto }) => {
                        if self.inbox.is_none() {
                            self.last = acked_upto; // Somebody else received those.
                        }
                        if *self.inbox.get_or_insert(inbox) != inbox {
                            assert!(self.may_end, "{} has another inbox", self.name);
                            self.forget_places(inbox);
                        }
                        let confirmed_at_open = self.confirmed_at_open;
                        assert!(
                            acked_upto >= confirmed_at_open,
                            "opened at {acked_upto}; up to {confirmed_at_open} was confirmed as acknowledged"
                        );
                    }
                    SessionAction::Event(InboxEvent::Begin { head } | InboxEvent::Damaged { head })
                        if head.seq <= self.remembered =>
                    {
                        self.note_head(&head);
                        inputs.push(InboxInput::AlreadyStored(head.seq));
                    }
                    SessionAction::Event(InboxEvent::Begin { head }) => {
                        self.note_head(&head);
                        let content = head.name.trim_end_matches(".img").parse().expect("a name of this world");
                        self.current = Some((head.seq, head.fingerprint.length, content));
                    }
                    SessionAction::Event(InboxEvent::Write { seq, offset }) => {
                        let (current, length, content) = self.current.expect("bytes follow a head");
                        assert_eq!(current, seq);
                        let facts = facts.expect("a write comes with a body");
                        let part = (length - offset).min(CHUNK_BYTES_MAX as u64) as u32;
                        assert_eq!(facts, chunk_facts(content, offset, part), "wrong bytes were delivered");
                    }
                    SessionAction::Event(InboxEvent::Finish { seq }) => {
                        let (name, found) = self.heads[&seq].clone();
                        let content = name.trim_end_matches(".img").parse().expect("a name of this world");
                        assert_eq!(found, fingerprint(content, found.length));
                        self.store(seq, content);
                        inputs.push(InboxInput::Stored(seq));
                    }
                    SessionAction::Event(InboxEvent::Damaged { head }) => {
                        self.note_head(&head);
                        // `Checks` verified that nobody has it any more when the record that says so was committed.
                        let content = head.name.trim_end_matches(".img").parse().expect("a name of this world");
                        world.damaged += 1;
                        self.store(head.seq, content);
                        inputs.push(InboxInput::Stored(head.seq));
                    }
                    SessionAction::Event(InboxEvent::Corrupt { seq, .. }) => {
                        panic!("wrong bytes of {seq:?} were delivered")
                    }
                    SessionAction::Event(InboxEvent::Failed(
                        SessionFailure::UnknownReceiver { .. } | SessionFailure::InboxChanged { .. },
                    )) if self.may_end => {}
                    SessionAction::Event(InboxEvent::Failed(failure)) => {
                        panic!("a receiver's session failed: {failure:?}")
                    }
                    SessionAction::Event(InboxEvent::Abort { .. } | InboxEvent::Acked { .. }) => {}
                }
            }
        }
    }
}

/// The first message of a connection.
pub fn hello(target: CoreSelector) -> ClientRequest {
    ClientRequest::Hello {
        version_min: PROTOCOL_VERSION_MIN,
        version_max: PROTOCOL_VERSION_MAX,
        cluster: ClusterId::UNKNOWN,
        target,
        credentials: Vec::new(),
    }
}

/// Connects to any core of any node. `key` is empty, one byte for a certificate, or a token.
pub(crate) fn connect_anywhere(world: &mut World, random: &mut Random, key: &[u8]) -> (NodeId, ConnId) {
    let node = *random.pick(&world.nodes());
    let core = CoreId(random.within(0, world.cores_of(node).into()) as u16);
    let mut first = hello(CoreSelector::Any);
    if let ClientRequest::Hello { credentials, .. } = &mut first {
        *credentials = key.to_vec();
    }
    (node, world.connect(CoreAddress { node, core }, first))
}

/// An image has details if its number is written with a leading zero.
fn details_of(name: &str) -> Details {
    if !name.starts_with('0') || name == "0.img" {
        return Details::default();
    }
    let details = Details::default().with_modified_ns(-1).with_path(&format!("card/{name}"));
    details.and_then(|details| details.with_label("of", name)).expect("a name is a path and a label")
}

/// Sends an image under the id of another one, and ignores the replies.
pub fn impostor(world: &mut World, begin: Begin, content: u64) -> ConnId {
    let nodes = world.nodes();
    let node = nodes[world.random.within(0, nodes.len() as u64) as usize];
    let conn = world.connect(CoreAddress { node, core: CoreId(0) }, hello(CoreSelector::Any));
    let length = begin.fingerprint.length;
    let image = begin.image;
    let fingerprint = fingerprint(content, length);
    let description = Description::named(&format!("{content}.img"));
    world.request(conn, ClientRequest::Begin(Begin { fingerprint, description, resumes: false, ..begin }), None);
    for offset in (0..length.min(UPLOAD_CREDIT_BYTES)).step_by(CHUNK_BYTES_MAX) {
        let part = (length - offset).min(CHUNK_BYTES_MAX as u64) as u32;
        let facts = chunk_facts(content, offset, part);
        world.request(conn, ClientRequest::Chunk(ChunkHead { image, offset, crc32: facts.crc32 }), Some(facts));
    }
    conn
}

/// Registers a client: asks random nodes until one answers.
pub fn register(world: &mut World, name: &str) -> InboxId {
    loop {
        if let Ok(ClientReply::Registered { inbox, .. }) = ask_once(world, register_as(name)) {
            return inbox;
        }
    }
}

/// The request that registers a name.
pub fn register_as(name: &str) -> ClientRequest {
    ClientRequest::Register { request: proto::ids::RequestId(1), name: name.to_owned(), seal: String::new() }
}

/// Asks a random node on a new connection and returns the answer or the refusal, if any came. Other users hear nothing
/// meanwhile.
pub fn ask_once(world: &mut World, request: ClientRequest) -> Result<ClientReply, Option<Refusal>> {
    let nodes = world.nodes();
    let node = nodes[world.random.within(0, nodes.len() as u64) as usize];
    ask_at(world, node, request)
}

/// Like `ask_once`, at this node.
pub fn ask_at(world: &mut World, node: NodeId, request: ClientRequest) -> Result<ClientReply, Option<Refusal>> {
    let conn = world.connect(CoreAddress { node, core: CoreId(0) }, hello(CoreSelector::Any));
    world.request(conn, request, None);
    let deadline = world.now + Duration::from_secs(3);
    let mut refusal = None;
    'waiting: while world.now < deadline {
        for event in world.run() {
            match event {
                ClientEvent::Reply(from, ClientReply::Welcome { .. }, _) if from == conn => {}
                ClientEvent::Reply(from, ClientReply::Failure { refusal: found, .. }, _) if from == conn => {
                    refusal = Some(found);
                    break 'waiting;
                }
                ClientEvent::Reply(from, reply, _) if from == conn => return Ok(reply),
                ClientEvent::Closed(from) if from == conn => break 'waiting,
                _ => {}
            }
        }
    }
    world.hang_up(conn);
    let retry_at = world.now + Duration::from_millis(100);
    while world.now < retry_at {
        world.run();
    }
    Err(refusal)
}
