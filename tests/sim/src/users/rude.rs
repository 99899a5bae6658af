//! Misbehaving clients: each of their messages is valid, but the order is not. They must not harm anybody else. They
//! use the inbox of a receiver that nobody else sends to.

use std::collections::{BTreeMap, BTreeSet};

use logic::io::events::ConnId;
use proto::client::{Begin, ChunkHead, ClientReply, ClientRequest, CoreSelector};
use proto::description::Description;
use proto::ids::{ClusterId, CoreAddress, ImageId, InboxId, InboxSeq, RequestId, Sequence, SessionId};
use proto::limits::{CHUNK_BYTES_MAX, SESSION_WINDOW, UPLOAD_CREDIT_BYTES};
use proto::ring::serving_core;

use crate::random::Random;
use crate::users::transfers::{chunk_facts, fingerprint, hello, register};
use crate::world::{ClientEvent, World};

/// The receiver whose inbox they use.
const NAME: &str = "hasty";
/// Another receiver, whose images they only look at.
const PEEKED: &str = "gallery0";
/// A place that no image has.
const FAR: InboxSeq = InboxSeq(1 << 40);
/// The contents of their images are numbered from here.
const CONTENT: u64 = 1 << 50;

/// Simulated clients that send valid messages in invalid orders.
pub(crate) struct RudeClients {
    foreign: BTreeSet<SessionId>, // in which it has begun images
    inbox: InboxId,
    /// Maximum number of images that they sent to it.
    pub images: u64,
    talkers: BTreeSet<ConnId>,
    hasty: BTreeSet<ConnId>, // acknowledge what was never sent, as soon as the inbox is open
    session: Option<(ClusterId, SessionId)>,
    sessions: BTreeMap<SessionId, u128>, // all that they opened, with their keys
    cluster: ClusterId,
    low_water: Sequence,
    sequence: Sequence,
}

impl RudeClients {
    /// Registers their receiver.
    pub fn new(world: &mut World) -> RudeClients {
        RudeClients {
            inbox: register(world, NAME),
            foreign: BTreeSet::new(),
            images: 0,
            talkers: BTreeSet::new(),
            hasty: BTreeSet::new(),
            session: None,
            sessions: BTreeMap::new(),
            cluster: ClusterId::UNKNOWN,
            low_water: Sequence(1),
            sequence: Sequence(0),
        }
    }

    /// Opens the inbox at every node, to acknowledge far more than was ever sent to it.
    pub fn acknowledge(&mut self, world: &mut World) -> Vec<ConnId> {
        let nodes = world.nodes();
        let open = |node| {
            let core = serving_core(NAME, world.cores_of(node));
            let conn = world.connect(CoreAddress { node, core }, hello(CoreSelector::Client(NAME.to_owned())));
            world.request(conn, open_inbox(0, 0, 0), None);
            conn
        };
        let conns: Vec<ConnId> = nodes.into_iter().map(open).collect();
        self.hasty.extend(&conns);
        conns
    }

    /// Sends many messages at once, in random order.
    pub fn talk(&mut self, world: &mut World, random: &mut Random) -> ConnId {
        let nodes = world.nodes();
        let node = nodes[random.within(0, nodes.len() as u64) as usize];
        let core = serving_core(NAME, world.cores_of(node));
        let conn = world.connect(CoreAddress { node, core }, hello(CoreSelector::Client(NAME.to_owned())));
        self.talkers.insert(conn);
        let mut image = None;
        for _ in 0..random.within(2, 16) {
            self.say(world, random, conn, &mut image);
        }
        conn
    }

    fn say(&mut self, world: &mut World, random: &mut Random, conn: ConnId, image: &mut Option<Begin>) {
        let number = [0, 1, 2, random.within(0, 300), u64::MAX][random.within(0, 5) as usize];
        let request = RequestId(random.within(0, 3));
        let message = match random.within(0, 18) {
            0..=4 => open_inbox(random.within(0, 8 << 20), number, random.within(0, 3) * CHUNK_BYTES_MAX as u64),
            5 => ClientRequest::InboxCredit { credit: number },
            6 => ClientRequest::Ack { inbox: self.inbox, upto: InboxSeq(number) },
            7 => ClientRequest::Ack { inbox: InboxId(number.max(1)), upto: FAR },
            8 => ClientRequest::InboxEnd { request },
            9 => ClientRequest::Status { request },
            10 => ClientRequest::Probe { request, payload: vec![1; random.within(0, 100) as usize] },
            11 => ClientRequest::OpenSession {
                request,
                sender: NAME.to_owned(),
                key: key_of(request),
                is_temporary: false,
            },
            12 if random.chance(20) => hello(CoreSelector::Any),
            12 => ClientRequest::Register { request, name: NAME.to_owned(), seal: String::new() },
            13 => match self.begin(random) {
                Some(begin) => {
                    *image = Some(begin.clone());
                    ClientRequest::Begin(begin)
                }
                None => return,
            },
            14 => {
                let after = InboxSeq(number);
                let is_fresh = random.chance(50);
                let wait_ms = [0, 100, u32::MAX][request.0 as usize];
                ClientRequest::Waiting { request, name: PEEKED.to_owned(), after, is_fresh, wait_ms }
            }
            15 => {
                let seq = InboxSeq(number.max(1));
                let offset = random.within(0, 3) * CHUNK_BYTES_MAX as u64;
                ClientRequest::Peek {
                    request,
                    name: PEEKED.to_owned(),
                    seq,
                    offset,
                    with_history: seq.0.is_multiple_of(2),
                }
            }
            _ => {
                let Some(Begin { image, fingerprint, .. }) = image else { return };
                let chunks = fingerprint.length.div_ceil(CHUNK_BYTES_MAX as u64);
                let offset = random.within(0, chunks) * CHUNK_BYTES_MAX as u64;
                let part = (fingerprint.length - offset).min(CHUNK_BYTES_MAX as u64) as u32;
                let facts = chunk_facts(CONTENT + image.sequence.0, offset, part);
                let head = ChunkHead { image: *image, offset, crc32: facts.crc32 };
                return world.request(conn, ClientRequest::Chunk(head), Some(facts));
            }
        };
        world.request(conn, message, None);
    }

    /// Begins the next image, the last one again, or one far ahead after declaring that all before it but one are
    /// finished. Some are of a session that never was, or of another sender's.
    fn begin(&mut self, random: &mut Random) -> Option<Begin> {
        let (cluster, mut session) = self.session?;
        if self.images == 0 || random.chance(70) {
            self.images += 1;
            self.sequence.0 += 1;
        }
        if random.chance(10) {
            self.images += 1;
            self.low_water = Sequence(self.sequence.0 + 2 * SESSION_WINDOW);
            self.sequence = Sequence(self.low_water.0 + 1);
        }
        let key = self.sessions.get(&session).copied().unwrap_or_default();
        if random.chance(10) {
            session.0 += 1 << 40;
        }
        let mut sequence = self.sequence;
        let mut low_water = self.low_water;
        if random.chance(10) {
            // One that perhaps belongs to somebody else, whose images would all count as finished.
            session.0 = random.within(1, 100);
            self.foreign.insert(session);
            (sequence, low_water) = (Sequence(1 << 40), Sequence(1 << 40));
            self.images += 1;
        }
        let length = [10, 100_000, CHUNK_BYTES_MAX as u64 + 1][sequence.0 as usize % 3];
        assert!(length <= UPLOAD_CREDIT_BYTES);
        Some(Begin {
            key,
            cluster,
            image: ImageId { session, sequence },
            low_water,
            receivers: vec![NAME.to_owned()],
            fingerprint: fingerprint(CONTENT + sequence.0, length),
            description: Description::named(&format!("{}.img", CONTENT + sequence.0)),
            resumes: random.chance(50),
            sender: "rude".to_owned(),
            origin: None,
            seals: 0,
            after: None,
            input: None,
            reuses_input: false,
            output: 0,
            proof: 0,
        })
    }

    /// Ends their sessions. Until then the bytes of an image far ahead stay: its sender may still declare those before
    /// it finished.
    pub fn end_sessions(&mut self, world: &mut World) -> ConnId {
        let nodes = world.nodes();
        let node = nodes.iter().copied().find(|&node| world.is_up(node)).unwrap_or(nodes[0]);
        let address = CoreAddress { node, core: serving_core(NAME, world.cores_of(node)) };
        let conn = world.connect(address, hello(CoreSelector::Any));
        for (&session, &key) in &self.sessions {
            world.request(conn, ClientRequest::EndSession { session, key }, None);
        }
        conn
    }

    /// Bytes that were stored far ahead in another sender's session stay until that ends. `end_sessions` then ends
    /// those, too.
    pub fn adopt_foreign_sessions(&mut self, world: &World) {
        self.sessions.extend(world.checks.secrets.iter().filter(|(session, _)| self.foreign.contains(session)));
    }

    /// Reacts to a reply.
    pub fn hear(&mut self, world: &mut World, event: &ClientEvent) {
        let ClientEvent::Reply(conn, reply, _) = event else { return };
        match reply {
            ClientReply::InboxOpened { inbox, .. } if self.hasty.contains(conn) => {
                world.request(*conn, ClientRequest::Ack { inbox: *inbox, upto: FAR }, None);
            }
            ClientReply::Welcome { cluster, .. } if self.talkers.contains(conn) => self.cluster = *cluster,
            ClientReply::SessionOpened { request, session, .. } if self.talkers.contains(conn) => {
                self.sessions.insert(*session, key_of(*request));
                self.session = self.session.max(Some((self.cluster, *session)));
            }
            _ => {}
        }
    }
}

/// The same request finds the session again.
fn key_of(request: RequestId) -> u128 {
    0x4e5b << 100 | u128::from(request.0)
}

fn open_inbox(credit: u64, resume_seq: u64, resume_from: u64) -> ClientRequest {
    ClientRequest::OpenInbox { name: NAME.to_owned(), credit, resume_seq: InboxSeq(resume_seq), resume_from }
}
