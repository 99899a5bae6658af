use proto::description::Description;
use proto::grants::{Grant, KeyId};
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    Sequence, SessionId,
};
use proto::record::{Ready, Record, RecordBody};
use proto::refusal::Refusal;
use proto::ring::Member;
use proto::snapshot::SnapshotPiece;

use crate::group::state::{ApplyOutcome, BadSnapshot, State, StateBuilder, debug_dump};
use crate::io::mutant::with_tiny_pages;
use crate::io::profile::scaled;

/// Deterministic noise (xorshift64*).
struct TestRandom(u64);

impl TestRandom {
    fn below(&mut self, end: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 11) % end
    }
}

/// A state that lives through random records.
pub(crate) struct RecordGenerator {
    pub state: State,
    noise: TestRandom,
    inboxes: Vec<InboxId>,
    sessions: Vec<SessionId>,
    time_ms: u64,
}

impl RecordGenerator {
    pub fn new(seed: u64) -> RecordGenerator {
        let mut generator = RecordGenerator {
            state: State::default(),
            noise: TestRandom(seed * 77 + 1),
            inboxes: Vec::new(),
            sessions: Vec::new(),
            time_ms: 1000,
        };
        let members = vec![Member::new(NodeId(1))];
        generator.apply(RecordBody::Genesis {
            cluster: ClusterId(7),
            members,
            copies: 1,
            image_bytes_max: 1000,
            is_new: false,
        });
        generator
    }

    pub fn apply(&mut self, body: RecordBody) -> ApplyOutcome {
        let index = LogIndex(self.state.applied().0 + 1);
        self.state.apply(index, &Record { time_ms: self.time_ms, behind_s: 0, body, by: None })
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> Option<T> {
        if from.is_empty() { None } else { Some(from[self.noise.below(from.len() as u64) as usize]) }
    }

    pub fn step(&mut self) {
        self.time_ms += self.noise.below(20);
        match self.noise.below(20) {
            0 => {
                let name = format!("client-{}", self.noise.below(700));
                let seal = ["", "age1a", "age1b"][self.noise.below(3) as usize].to_owned();
                let registered = self.apply(RecordBody::Register { name, seal });
                let ApplyOutcome::Registered(inbox) = registered else { unreachable!() };
                self.inboxes.push(inbox);
            }
            1 => {
                let key = self.noise.below(500);
                let sender = format!("sender-{}", key % 9);
                let key = key.into();
                let ApplyOutcome::SessionOpened(session, ..) = self.apply(RecordBody::OpenSession { sender, key })
                else {
                    unreachable!()
                };
                self.sessions.push(session);
            }
            2 if self.noise.below(20) == 0 => {
                let idle_since_ms = self.time_ms.saturating_sub(self.noise.below(3000));
                // All nodes must agree on how many rows one record ends.
                with_tiny_pages(|| self.apply(RecordBody::ExpireSessions { idle_since_ms }));
            }
            3 if self.noise.below(20) == 0 => self.begin_incarnation(),
            4 if self.noise.below(4) == 0 => self.drop_images(),
            5 if self.noise.below(4) == 0 => self.grant(),
            2..8 => self.acknowledge(),
            _ => self.ready(),
        }
    }

    fn begin_incarnation(&mut self) {
        let node = NodeId(1);
        let rejoin = Some(u128::from(self.noise.below(u64::MAX)));
        let incarnation = self.state.ring().member(node).map(|member| Incarnation(member.incarnation.0 + 1)).unwrap();
        let client_address = String::new();
        let peer_address = String::new();
        let up = self.noise.below(2) == 0;
        self.apply(RecordBody::RingChange { node, incarnation, cores: 1, up, client_address, peer_address, rejoin });
    }

    fn acknowledge(&mut self) {
        let Some(inbox) = self.pick(&self.inboxes.clone()) else { return };
        let upto = InboxSeq(self.noise.below(30));
        self.apply(RecordBody::Acked { upto: vec![(inbox, upto)] });
    }

    fn grant(&mut self) {
        let mut key = KeyId::default();
        key.0[..8].copy_from_slice(&self.noise.below(600).to_be_bytes());
        let name = format!("client-{}", self.noise.below(9));
        let is_over = self.noise.below(3) == 0;
        self.apply(if is_over {
            RecordBody::Revoke { key }
        } else {
            RecordBody::Grant(Grant { key, name, ..Grant::default() })
        });
    }

    fn drop_images(&mut self) {
        let Some(inbox) = self.pick(&self.inboxes.clone()) else { return };
        let upto = InboxSeq(self.noise.below(300));
        let unregister = self.noise.below(2) == 0;
        self.apply(RecordBody::Dropped { inbox, upto, unregister });
    }

    fn ready(&mut self) {
        let inboxes = self.inboxes.clone();
        let mut receivers: Vec<InboxId> = (0..=self.noise.below(3)).filter_map(|_| self.pick(&inboxes)).collect();
        receivers.sort_unstable();
        receivers.dedup();
        let Some(session) = self.pick(&self.sessions.clone()).filter(|_| !receivers.is_empty()) else { return };
        let next = self.state.sessions().next_of(session).map_or(1, |next| next.0);
        // Now and then an image that is decided, or whose turn has not come.
        let sequence = match self.noise.below(10) {
            0 => Sequence(next + 1),
            1 => Sequence(next.saturating_sub(1).max(1)),
            _ => Sequence(next),
        };
        let low_water = Sequence(sequence.0.saturating_sub(self.noise.below(40)).max(1));
        let incarnation = self.state.ring().member(NodeId(1)).map(|member| member.incarnation).unwrap();
        let holders = vec![Holder { address: CoreAddress { node: NodeId(1), core: CoreId(0) }, incarnation }];
        let outcome = self.apply(RecordBody::Ready(Ready {
            image: ImageId { session, sequence },
            low_water,
            fingerprint: Fingerprint { length: 10, checksum: sequence.0 },
            description: Description::named(&format!("{}.png", sequence.0)),
            receivers,
            holders,
            origin: None,
            after: None,
            input: None,
            routed: None,
            output: None,
            worker: 0,
        }));
        if self.noise.below(30) == 0 {
            let image = ImageId { session, sequence };
            let fingerprint = Fingerprint { length: 10, checksum: sequence.0 };
            let refusal = Refusal::Withdrawn;
            let text = String::new();
            self.apply(RecordBody::Refused { image, low_water, fingerprint, refusal, text });
        }
        assert!(matches!(outcome, ApplyOutcome::Ready(_) | ApplyOutcome::Ignored), "{outcome:?}");
    }
}

fn rebuild(upto: LogIndex, pieces: Vec<SnapshotPiece>) -> Result<State, BadSnapshot> {
    let mut rebuild = StateBuilder::new(upto);
    pieces.into_iter().try_for_each(|piece| rebuild.add(piece))?;
    rebuild.finish()
}

#[test]
fn pieces_taken_while_records_are_applied_give_the_state_at_the_freeze() {
    let mut items = [0; 5];
    for seed in 0..scaled(60) {
        let mut generator = RecordGenerator::new(seed);
        for _ in 0..3 {
            for _ in 0..generator.noise.below(6000) {
                generator.step();
            }
            let then = generator.state.clone();
            generator.state.freeze();
            let mut pieces = Vec::new();
            while let Some(piece) = generator.state.take_piece() {
                pieces.push(piece);
                for _ in 0..generator.noise.below(200) {
                    generator.step();
                }
            }
            for piece in &pieces {
                piece.check().unwrap();
                items[0] += piece.inboxes.len();
                items[1] += piece.sessions.len();
                items[2] += piece.images.len();
                items[3] += piece.undelivered.len();
                items[4] += piece.grants.len();
            }
            let rebuilt = rebuild(then.applied(), pieces).unwrap();
            assert_eq!(debug_dump(&rebuilt), debug_dump(&then), "seed {seed}");
        }
    }
    assert!(items.iter().all(|items| *items as u64 > scaled(5_000)), "{items:?}");
}

#[test]
fn a_snapshot_given_up_leaves_nothing_behind() {
    let mut generator = RecordGenerator::new(5);
    for _ in 0..500 {
        generator.step();
    }
    generator.state.freeze();
    assert!(generator.state.take_piece().is_some());
    generator.state.thaw();
    assert_eq!(generator.state.take_piece(), None);
    generator.state.freeze();
    assert!(generator.state.take_piece().unwrap().head.is_some());
}

#[test]
fn invalid_pieces_are_refused() {
    let mut generator = RecordGenerator::new(9);
    for _ in 0..3000 {
        generator.step();
    }
    let upto = generator.state.applied();
    generator.state.freeze();
    let pieces: Vec<SnapshotPiece> = std::iter::from_fn(|| generator.state.take_piece()).collect();
    rebuild(upto, pieces.clone()).unwrap();
    assert_eq!(rebuild(upto, pieces[1..].to_vec()).unwrap_err(), BadSnapshot::Head);
    assert_eq!(rebuild(upto, Vec::new()).unwrap_err(), BadSnapshot::Head);
    let twice = [&pieces[..1], &pieces[..]].concat();
    assert_eq!(rebuild(upto, twice).unwrap_err(), BadSnapshot::Head);
    for left_out in 1..pieces.len() - 1 {
        let has_inboxes = !pieces[left_out].inboxes.is_empty();
        let mut fewer = pieces.clone();
        fewer.remove(left_out);
        assert!(rebuild(upto, fewer).is_err() || !has_inboxes, "without piece {left_out}");
        let mut swapped = pieces.clone();
        swapped.swap(left_out, left_out + 1);
        let is_same = pieces[left_out].items() == 0 || pieces[left_out + 1].items() == 0;
        assert!(rebuild(upto, swapped).is_err() || is_same, "piece {left_out} swapped");
    }
    let early = LogIndex(upto.0 / 2);
    assert!(rebuild(early, pieces.clone()).is_err(), "items above the index");
    // Any number changed gives an error or a state, never a panic.
    for at in 0..pieces.len() {
        let mut changed = pieces.clone();
        let piece = &mut changed[at];
        for item in &mut piece.inboxes {
            item.acked_record = LogIndex(u64::MAX);
        }
        for item in &mut piece.sessions {
            item.low_water = Sequence(u64::MAX);
        }
        for item in &mut piece.images {
            item.image.sequence = Sequence(u64::MAX);
        }
        for item in &mut piece.undelivered {
            item.index = LogIndex(u64::MAX);
        }
        let _ = rebuild(upto, changed);
    }
}
