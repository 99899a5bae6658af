//! A watched folder sends numbered files on a track, and is killed at any moment. Its receiver keeps changing its
//! public key.
//!
//! - Each file arrives once and in order, although only the track tells what became of the last one.
//! - A track lasts until it is closed.
//! - No image arrives that is plain, or sealed for a key whose replacement was confirmed before the image was sent.

use std::time::Duration;

use heliograph::connecting::actions::{RequestKey, Routing, SessionAction};
use heliograph::sending::events::{ImageJob, KeyedId, SenderEvent, SenderInput, SenderSession};
use logic::io::events::ConnId;
use proto::client::{ChunkHead, ClientReply, ClientRequest};
use proto::description::Details;
use proto::ids::{ImageId, RequestId, Sequence, SessionId};
use proto::seals::digest;
use proto::time::Timestamp;
use proto::tracks::track_secret;

use crate::random::Random;
use crate::users::transfers::{
    InboxUser, UserConnections, chunk_facts, connect_anywhere, fingerprint, options, sender_session,
};
use crate::world::{ClientEvent, World};

pub(crate) const RECEIVER: &str = "vault";
const SENDER: &str = "watcher";
/// No image has this key.
const OPENING: RequestKey = RequestKey(0);

/// A simulated watcher of a folder, which is killed at any moment.
pub(crate) struct FolderWatcher {
    random: Random,
    journal: WatcherJournal,
    process: Option<SenderSession>,
    connections: UserConnections,
    switch_at: Timestamp,          // when the process starts, or is killed
    seal: String,                  // the public key that it looked up last
    attempts: Vec<SealingAttempt>, // by content, from 1
    receiver: RekeyingReceiver,
    is_ending: bool, // no new files, kills or keys
}

/// What outlives a process.
#[derive(Debug, Default)]
struct WatcherJournal {
    track: Option<SessionId>,
    file: usize,              // all before it were accepted
    unsure: Option<Sequence>, // under which that file was sent
}

/// Sealing a file again gives other bytes.
#[derive(Debug)]
struct SealingAttempt {
    file: usize,
    seal: String,
    retired: usize, // `RekeyingReceiver::retired` when it was sent
}

#[derive(Default)]
struct RekeyingReceiver {
    inbox: Option<InboxUser>, // once it is registered
    checked: usize,
    registering: Option<(ConnId, String)>,
    register_at: Timestamp,
    retired: usize, // so many of its keys are confirmed as replaced
}

impl FolderWatcher {
    pub fn new(seed: u64) -> FolderWatcher {
        FolderWatcher {
            random: Random::new(seed ^ 0x7472_616b),
            journal: WatcherJournal::default(),
            process: None,
            connections: UserConnections::default(),
            switch_at: Timestamp::ZERO,
            seal: String::new(),
            attempts: Vec::new(),
            receiver: RekeyingReceiver::default(),
            is_ending: false,
        }
    }

    /// From now on the last file must arrive.
    pub fn end(&mut self) {
        self.is_ending = true;
    }

    pub fn is_idle(&self) -> bool {
        self.journal.unsure.is_none()
            && self.receiver.checked == self.journal.file
            && self.receiver.inbox.iter().all(InboxUser::is_settled)
    }

    /// Files that have arrived.
    pub fn files(&self) -> u64 {
        self.receiver.checked as u64
    }

    /// Where it stands, for reports.
    pub fn progress(&self) -> String {
        format!("watcher: {:?}, {} files arrived;", self.journal, self.files())
    }

    /// Kills the process. The next one starts after `pause`.
    pub fn kill(&mut self, world: &mut World, pause: Duration) {
        self.connections.close_all(world);
        self.process = None;
        self.switch_at = world.now + pause;
    }

    pub fn step_with(&mut self, world: &mut World, client_events: &[ClientEvent]) {
        if !self.is_ending && world.now >= self.receiver.register_at {
            self.receiver.change_key(world, &mut self.random);
        }
        for event in client_events {
            self.receiver.hear(world, event);
            if let Some(input) = self.connections.hear(event) {
                self.step(world, SenderInput::Connection(input));
            }
        }
        self.receiver.check(world, &self.attempts);
        if self.process.as_ref().and_then(SenderSession::wake_at).is_some_and(|at| world.now >= at) {
            self.step(world, SenderInput::Tick);
        }
        if world.now < self.switch_at || self.receiver.inbox.is_none() {
            return;
        }
        if self.process.is_some() && !self.is_ending {
            self.restart(world);
        } else if self.process.is_none() && (!self.is_ending || self.journal.unsure.is_some()) {
            let options = options(world, Routing::Any);
            self.process = Some(sender_session(world, options, SENDER));
            self.switch_at = world.now + Duration::from_secs(2);
            self.step(world, SenderInput::Start);
            self.step(world, SenderInput::OpenKey { key: OPENING, secret: secret() });
        }
    }

    fn restart(&mut self, world: &mut World) {
        let pause = Duration::from_millis(*self.random.pick(&[1, 50, 600]));
        self.kill(world, pause);
    }

    fn step(&mut self, world: &mut World, input: SenderInput) {
        let Some(session) = &mut self.process else { return };
        let mut actions = Vec::new();
        session.step(world.now, input, &mut actions);
        let mut events = Vec::new();
        for action in actions {
            match action {
                SessionAction::Connect { connection, address, target, cluster } => {
                    self.connections.connect(world, connection, &address, target, cluster);
                }
                SessionAction::Close { connection } => self.connections.close(world, connection),
                SessionAction::Send { connection, request } => self.connections.send(world, connection, request),
                SessionAction::Event(SenderEvent::SendChunk { connection, key, image, offset, length }) => {
                    let facts = chunk_facts(key.0, offset, length);
                    self.connections.send_chunk(
                        world,
                        connection,
                        ChunkHead { image, offset, crc32: facts.crc32 },
                        Some(facts),
                    );
                }
                SessionAction::Event(SenderEvent::SendBundle { .. }) => panic!("a lone image travels in a bundle"),
                SessionAction::Event(event) => events.push(event),
            }
        }
        for event in events.iter() {
            self.on_event(world, event);
        }
    }

    fn on_event(&mut self, world: &mut World, event: &SenderEvent) {
        match *event {
            SenderEvent::KeyOpened { session, next, accepted, .. } => {
                assert_eq!(*self.journal.track.get_or_insert(session), session, "the cluster forgot a track");
                if self.journal.unsure.take_if(|sequence| *sequence == accepted).is_some() {
                    self.journal.file += 1;
                }
                self.send(world, ImageId { session, sequence: next });
            }
            SenderEvent::Accepted { .. } => {
                self.journal.unsure = None;
                self.journal.file += 1;
                self.restart(world);
            }
            SenderEvent::Refused { .. } | SenderEvent::GaveUp { .. } | SenderEvent::Failed(_) => {
                world.checks.state().inboxes().seal_of(RECEIVER).clone_into(&mut self.seal);
                self.restart(world);
            }
            _ => {}
        }
    }

    fn send(&mut self, world: &mut World, image: ImageId) {
        if self.is_ending && self.journal.unsure.is_none() {
            return self.restart(world);
        }
        self.journal.unsure = Some(image.sequence);
        let file = self.journal.file;
        self.attempts.push(SealingAttempt { file, seal: self.seal.clone(), retired: self.receiver.retired });
        let content = self.attempts.len() as u64;
        let job = ImageJob {
            key: RequestKey(content),
            receivers: vec![RECEIVER.to_owned()],
            fingerprint: fingerprint(content, [300, 70_000, 1_500_000][file % 3]),
            name: format!("{content}.img"),
            seals: digest([self.seal.as_str()]),
        };
        if self.random.chance(50) {
            self.switch_at = world.now + self.random.duration(Duration::ZERO, Duration::from_millis(5));
        }
        let keyed = KeyedId { image, secret: secret(), is_recall: false };
        self.step(world, SenderInput::Submit { job, details: Details::default(), keyed: Some(keyed), input: None });
    }
}

impl RekeyingReceiver {
    fn change_key(&mut self, world: &mut World, random: &mut Random) {
        self.register_at = world.now + random.duration(Duration::from_millis(100), Duration::from_secs(2));
        let seal = format!("age1{:x}", random.draw());
        let (_, conn) = connect_anywhere(world, random, &[]);
        let request = ClientRequest::Register { request: RequestId(1), name: RECEIVER.to_owned(), seal: seal.clone() };
        world.request(conn, request, None);
        if let Some((former, _)) = self.registering.replace((conn, seal)) {
            world.hang_up(former);
        }
    }

    fn hear(&mut self, world: &mut World, event: &ClientEvent) {
        if let Some(inbox) = &mut self.inbox {
            inbox.hear(world, event);
        }
        if let ClientEvent::Reply(from, ClientReply::Registered { .. }, _) = event
            && let Some((conn, seal)) = self.registering.take_if(|(conn, _)| conn == from)
        {
            let position = world.checks.queries.seals_of(RECEIVER).iter().position(|known| *known == seal);
            self.retired = position.expect("a key that is confirmed was committed");
            world.hang_up(conn);
            self.inbox.get_or_insert_with(|| InboxUser::new(world, RECEIVER));
        }
    }

    fn check(&mut self, world: &mut World, attempts: &[SealingAttempt]) {
        let Some(inbox) = &mut self.inbox else { return };
        inbox.tick(world);
        for &content in &inbox.stored[self.checked..] {
            let attempt = &attempts[content as usize - 1];
            assert_eq!(attempt.file, self.checked, "a file on a track was lost or came twice");
            let valid = &world.checks.queries.seals_of(RECEIVER)[attempt.retired..];
            assert!(valid.contains(&attempt.seal), "an image arrived that its receiver cannot open: {attempt:?}");
            self.checked += 1;
        }
    }
}

fn secret() -> u128 {
    track_secret(SENDER, 1)
}
