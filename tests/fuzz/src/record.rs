//! The record decoder, and the replicated state that applies records.
//!
//! ```text
//! input  even, bytes    bytes of a log entry
//!        odd, script    records with small numbers, so that they refer to each other
//!        255, script    records about history and routes: see `history`
//! ```
//! Properties: a decoded record keeps the rules and encodes to the same again; two nodes that apply the same records
//! give the same answers; the state agrees with a small model of it (`Model`): an image is decided once, those of a
//! session are accepted in its order, an inbox has no gap, bytes are freed once, when the last receiver acknowledged.

mod history;

use std::collections::{BTreeMap, BTreeSet};

use logic::group::state::{ApplyOutcome, State};
use proto::cluster_change::{ClusterSettings, LeaveMode, SeatChange};
use proto::codec::{Encoder, decode_record, encode_record, encode_record_with};
use proto::description::Description;
use proto::grants::{Grant, KeyId};
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    Sequence, SessionId,
};
use proto::limits::{DROP_IMAGES_MAX, SEQUENCE_MAX, WEIGHT_MAX};
use proto::record::{HolderCopies, Ready, Record, RecordBody};
use proto::refusal::Refusal;
use proto::ring::Member;

use crate::memory;
use crate::script::Script;

const HEAP_PER_BYTE: usize = 16;
const HEAP_BYTES: usize = 16 << 10;
const HISTORY_FORM: u8 = 255;
const RECORDS_MAX: usize = 200;

/// Runs one input.
pub fn check(data: &[u8]) {
    let Some((form, rest)) = data.split_first() else { return };
    if *form == HISTORY_FORM {
        history::check(&mut Script::new(rest));
    } else if form % 2 == 0 {
        check_bytes(rest);
    } else {
        check_script(&mut Script::new(rest));
    }
}

fn check_bytes(bytes: &[u8]) {
    let decoded = memory::within(HEAP_PER_BYTE * bytes.len() + HEAP_BYTES, || decode_record(bytes).ok());
    let Some(record) = decoded else { return };
    assert_eq!(record.check(), Ok(()));
    check_codec(&record);
    let mut model = Model::default();
    for name in ["gallery", "archive"] {
        model.apply(Record {
            time_ms: 1,
            behind_s: 0,
            by: None,
            body: RecordBody::Register { name: name.to_owned(), seal: String::new() },
        });
    }
    use RecordBody::{Capacity, ChangeInbox, ChangeLink, ChangeRoute, Postpone, Restrict, SignIn, Slow};
    if matches!(
        record.body,
        Capacity(_)
            | ChangeInbox(..)
            | ChangeLink(_)
            | ChangeRoute(_)
            | Postpone(_)
            | RecordBody::Elected { .. }
            | RecordBody::RepairRate { .. }
            | Restrict(_)
            | SignIn(_)
            | Slow { .. }
            | RecordBody::Far { .. }
    ) {
        // The model does not follow these.
        let [one, other] = &mut model.states;
        for index in [model.index + 1, model.index + 2].map(LogIndex) {
            assert_eq!(one.apply(index, &record), other.apply(index, &record), "two nodes differ");
        }
        return;
    }
    model.apply(record.clone());
    model.apply(record);
}

/// The record as it comes back from the log.
fn check_codec(record: &Record) -> Record {
    let bytes = encode_record(record);
    assert_eq!(encode_record_with(&mut Encoder::new(), record), bytes);
    let again = decode_record(&bytes).expect("what was encoded is decoded");
    assert_eq!(&again, record);
    again
}

fn check_script(script: &mut Script<'_>) {
    let mut model = Model::default();
    for _ in 0..RECORDS_MAX {
        if script.is_done() {
            return;
        }
        if script.byte() == 0xff {
            model.skip();
            continue;
        }
        let record = Record { time_ms: script.number(u64::MAX), behind_s: 0, by: None, body: body(script, &model) };
        if record.check().is_ok() {
            model.apply(check_codec(&record));
        }
    }
}

fn name(script: &mut Script<'_>) -> String {
    ["gallery", "archive", "a", "b", "camera-1", "x.y_z"][script.below(6)].to_owned()
}

fn body(script: &mut Script<'_>, model: &Model) -> RecordBody {
    match script.below(22) {
        20 => RecordBody::Grant(Grant { key: KeyId([script.byte(); 32]), name: name(script), ..Grant::default() }),
        21 => RecordBody::Revoke { key: KeyId([script.byte(); 32]) },
        0 => RecordBody::Register { name: name(script), seal: String::new() },
        1 => RecordBody::OpenSession { sender: name(script), key: script.below(4) as u128 },
        13 => RecordBody::EndSession { session: model.some_session(script) },
        2..=5 => RecordBody::Ready(ready(script, model)),
        6 => {
            let upto = (0..1 + script.below(3)).map(|_| (model.some_inbox(script), InboxSeq(script.number(u64::MAX))));
            RecordBody::Acked { upto: upto.collect() }
        }
        10 => {
            let holder = some_holder(script.byte());
            let records = (0..1 + script.below(3)).map(|_| LogIndex(script.number(40))).collect();
            let copies = HolderCopies { holder, records };
            let kinds = [RecordBody::Lost, RecordBody::Copying, RecordBody::Copied, RecordBody::Released];
            match script.below(6) {
                4 => RecordBody::Replacing(copies, some_holder(script.byte())),
                5 => RecordBody::Replaced(copies, some_holder(script.byte())),
                kind => kinds[kind](copies),
            }
        }
        12 => {
            let Ready { image, low_water, fingerprint, .. } = ready(script, model);
            let refusal = if script.flag() { Refusal::UnknownReceiver } else { Refusal::Withdrawn };
            RecordBody::Refused { image, low_water, fingerprint, refusal, text: name(script) }
        }
        11 => RecordBody::Dropped {
            inbox: model.some_inbox(script),
            upto: InboxSeq(script.number(u64::MAX)),
            unregister: script.flag(),
        },
        7 => RecordBody::ExpireSessions { idle_since_ms: script.number(u64::MAX) },
        8 => RecordBody::RingChange {
            node: NodeId(script.number(5)),
            incarnation: Incarnation(u32::from(script.byte())),
            cores: u16::from(script.byte()),
            up: script.flag(),
            client_address: if script.flag() { "10.0.0.9:1".to_owned() } else { String::new() },
            peer_address: String::new(),
            rejoin: script.flag().then(|| u128::from(script.number(3))),
        },
        14 => RecordBody::Gone { node: NodeId(script.number(5)), incarnation: Incarnation(u32::from(script.byte())) },
        15 => RecordBody::Set(ClusterSettings { copies: Some(script.byte() % 9), ..ClusterSettings::default() }),
        16 => RecordBody::Seat(SeatChange {
            node: NodeId(script.number(5)),
            weight: script.flag().then(|| script.byte() % (WEIGHT_MAX + 1)),
            zone: script.flag().then(|| ["", "cellar"][script.below(2)].to_owned()),
        }),
        17 => RecordBody::Voters { nodes: vec![NodeId(1 + script.number(4))] },
        18 => RecordBody::Leave { node: NodeId(script.number(5)), leaving: LeaveMode::ALL[script.below(3)] },
        19 => {
            RecordBody::Removed { node: NodeId(script.number(5)), incarnation: Incarnation(u32::from(script.byte())) }
        }
        _ => RecordBody::Genesis {
            cluster: ClusterId(u128::from(script.byte())),
            members: samples::ring().members()[..script.below(4)].iter().map(|member| Member::clone(member)).collect(),
            copies: script.byte() % 9,
            image_bytes_max: script.number(1 << 31),
            is_new: false,
        },
    }
}

fn some_holder(node: u8) -> Holder {
    Holder {
        address: CoreAddress { node: NodeId(u64::from(node % 4)), core: CoreId(u16::from(node / 4)) },
        incarnation: Incarnation(u32::from(node % 4) + 1),
    }
}

fn ready(script: &mut Script<'_>, model: &Model) -> Ready {
    Ready {
        image: ImageId { session: model.some_session(script), sequence: Sequence(script.number(SEQUENCE_MAX)) },
        low_water: Sequence(script.number(u64::MAX)),
        fingerprint: Fingerprint { length: script.number(1 << 31), checksum: u64::from(script.byte() % 2) },
        description: Description::named(&name(script)),
        receivers: (0..1 + script.below(3)).map(|_| model.some_inbox(script)).collect(),
        holders: (0..1 + script.below(2)).map(|_| some_holder(script.byte())).collect(),
        origin: None,
        after: None,
        input: None,
        routed: None,
        output: None,
        worker: 0,
    }
}

#[derive(Debug, Default, PartialEq)]
struct Inbox {
    name: String,
    acked: u64,
    /// The record of each image assigned so far, acknowledged or not.
    assigned: Vec<LogIndex>,
}

/// The effects of the records, computed independently and with unbounded memory.
#[derive(Default)]
struct Model {
    states: [State; 2],
    index: u64,
    inboxes: BTreeMap<InboxId, Inbox>,
    sessions: Vec<SessionId>,
    /// Every image that was ever decided, and the last one of each session that was accepted.
    decided: BTreeSet<ImageId>,
    accepted: BTreeMap<SessionId, Sequence>,
    /// Records with receivers that have not acknowledged, and how many these are.
    waiting: BTreeMap<LogIndex, (ImageId, usize)>,
}

impl Model {
    fn some_inbox(&self, script: &mut Script<'_>) -> InboxId {
        let any = script.byte();
        let known = self.inboxes.keys().nth(usize::from(any) % 8);
        known.copied().unwrap_or(InboxId(u64::from(any)))
    }

    fn some_session(&self, script: &mut Script<'_>) -> SessionId {
        let any = script.byte();
        let known = self.sessions.get(usize::from(any) % 8);
        known.copied().unwrap_or(SessionId(u64::from(any)))
    }

    /// The first entry of a term.
    fn skip(&mut self) {
        self.index += 1;
        self.states.iter_mut().for_each(|state| state.apply_empty(LogIndex(self.index)));
        self.check();
    }

    fn apply(&mut self, record: Record) {
        self.index += 1;
        let index = LogIndex(self.index);
        let before = self.states[0].counts();
        let outcome = self.states[0].apply(index, &record);
        assert_eq!(self.states[1].apply(index, &record), outcome, "two nodes differ");
        match (outcome, &record.body) {
            (ApplyOutcome::Ready(receivers), RecordBody::Ready(ready)) => {
                let ImageId { session, sequence } = ready.image;
                assert_eq!(receivers, ready.receivers);
                assert!(self.decided.insert(ready.image), "{} is decided twice", ready.image);
                let before = self.accepted.insert(session, sequence);
                assert!(before < Some(sequence), "{} comes after a later image of its session", ready.image);
                for id in &receivers {
                    self.inboxes.get_mut(id).expect("judged to exist").assigned.push(index);
                }
                self.waiting.insert(index, (ready.image, receivers.len()));
            }
            (ApplyOutcome::Refused, RecordBody::Refused { image, .. }) => {
                assert!(self.decided.insert(*image), "{image} is decided twice");
            }
            (ApplyOutcome::Ignored, RecordBody::Ready(_) | RecordBody::Refused { .. }) => {
                assert_eq!(self.states[0].counts(), before, "a record that does not count changes nothing");
            }
            (ApplyOutcome::Registered(inbox), RecordBody::Register { name, .. }) => {
                let fresh = Inbox { name: name.clone(), ..Inbox::default() };
                assert_eq!(self.inboxes.entry(inbox).or_insert(fresh).name, *name);
            }
            (ApplyOutcome::SessionOpened(session, ..), _) => {
                if !self.sessions.contains(&session) {
                    assert_eq!(session.0, self.index);
                    self.sessions.push(session);
                }
            }
            (ApplyOutcome::Acked(clamped, freed), RecordBody::Acked { upto }) => {
                let mut expected = self.acknowledge(upto);
                for freed in freed {
                    assert!(expected.remove(&(freed.index, freed.image)), "freed too early or twice: {freed:?}");
                }
                assert!(expected.is_empty(), "not freed: {expected:?}");
                for (inbox, seq) in clamped {
                    assert!(seq.0 <= self.inboxes[&inbox].acked, "acknowledged more than was assigned");
                }
            }
            (ApplyOutcome::Dropped(None, freed), RecordBody::Dropped { inbox, .. }) => {
                assert!(freed.is_empty() && !self.inboxes.contains_key(inbox));
            }
            (ApplyOutcome::Dropped(Some(dropped), freed), RecordBody::Dropped { inbox, upto, unregister }) => {
                let most = self.inboxes[inbox].acked.saturating_add(DROP_IMAGES_MAX);
                let expected = self.acknowledge(&[(*inbox, InboxSeq(upto.0.min(most)))]);
                assert!(freed.iter().map(|freed| (freed.index, freed.image)).eq(expected));
                let Inbox { acked, assigned, .. } = &self.inboxes[inbox];
                assert_eq!((dropped.left.acked.0, dropped.left.images), (*acked, assigned.len() as u64 - acked));
                if *unregister && dropped.left.images == 0 {
                    self.inboxes.remove(inbox);
                }
            }
            (ApplyOutcome::Lost(changed, notified), RecordBody::Lost(lost)) => {
                let mut emptied = 0;
                for freed in &changed {
                    assert!(lost.records.contains(&freed.index) && freed.holders.contains(&lost.holder));
                    emptied += usize::from(self.states[0].images().holders_of(freed.index) == Some(&[]));
                }
                assert!(emptied <= 1, "one record makes at most one image damaged");
                if let Some(inbox) = notified {
                    assert_eq!(emptied, 1);
                    let damaged =
                        changed.iter().find(|freed| self.states[0].images().holders_of(freed.index) == Some(&[]));
                    let image = damaged.expect("one of them is").image;
                    self.inboxes.get_mut(&inbox).expect("a sender that is registered").assigned.push(index);
                    self.waiting.insert(index, (image, 1));
                }
            }
            (outcome, body) => {
                let fits = matches!(
                    (&outcome, body),
                    (ApplyOutcome::Formed | ApplyOutcome::Nothing, RecordBody::Genesis { .. })
                        | (ApplyOutcome::RingChanged, RecordBody::RingChange { .. })
                        | (ApplyOutcome::Copying(..), RecordBody::Copying(_) | RecordBody::Replacing(..))
                        | (ApplyOutcome::Copied(_), RecordBody::Copied(_) | RecordBody::Released(_))
                        | (ApplyOutcome::Copied(_), RecordBody::Replaced(..))
                        | (ApplyOutcome::Changed, RecordBody::Voters { .. } | RecordBody::Enable { .. })
                        | (ApplyOutcome::Changed | ApplyOutcome::Ignored, RecordBody::Leave { .. })
                        | (ApplyOutcome::Removed(_) | ApplyOutcome::Ignored, RecordBody::Removed { .. })
                        | (ApplyOutcome::Changed | ApplyOutcome::Ignored, RecordBody::Gone { .. })
                        | (ApplyOutcome::Changed | ApplyOutcome::Ignored, RecordBody::Set(_) | RecordBody::Seat(_))
                        | (ApplyOutcome::Changed, RecordBody::Grant(_) | RecordBody::Revoke { .. })
                        | (ApplyOutcome::History(..) | ApplyOutcome::Inbox(Err(_), _), RecordBody::ChangeHistory(_))
                        | (ApplyOutcome::Ignored, RecordBody::Forward(_))
                        // Another sender has the key.
                        | (ApplyOutcome::Ignored, RecordBody::OpenSession { .. })
                        | (
                            ApplyOutcome::Nothing,
                            RecordBody::ExpireSessions { .. }
                                | RecordBody::EndSession { .. }
                                | RecordBody::Probe { .. }
                        )
                );
                assert!(fits, "{outcome:?} of {body:?}");
            }
        }
        self.check();
    }

    /// Returns what must be freed.
    fn acknowledge(&mut self, upto: &[(InboxId, InboxSeq)]) -> BTreeSet<(LogIndex, ImageId)> {
        let mut freed = BTreeSet::new();
        for (inbox, seq) in upto {
            let Some(inbox) = self.inboxes.get_mut(inbox) else { continue };
            while inbox.acked < seq.0.min(inbox.assigned.len() as u64) {
                let index = inbox.assigned[inbox.acked as usize];
                inbox.acked += 1;
                let (image, left) = self.waiting.get_mut(&index).expect("a record waits for each of its receivers");
                *left -= 1;
                if *left == 0 {
                    freed.insert((index, *image));
                    self.waiting.remove(&index);
                }
            }
        }
        freed
    }

    /// Checks that the state agrees with the model.
    fn check(&self) {
        let state = &self.states[0];
        assert_eq!(state.applied().0, self.index);
        let (clients, sessions, undelivered) = state.counts();
        assert_eq!((clients, undelivered), (self.inboxes.len() as u64, self.waiting.len() as u64));
        assert!(sessions <= self.sessions.len() as u64);
        let live: Vec<(LogIndex, ImageId)> = state.images().undelivered().collect();
        let expected: Vec<(LogIndex, ImageId)> =
            self.waiting.iter().map(|(index, (image, _))| (*index, *image)).collect();
        assert_eq!(live, expected);
        for (id, inbox) in &self.inboxes {
            assert_eq!(state.inboxes().inbox_of(&inbox.name), Some((*id, InboxSeq(inbox.acked))));
            let entries = state.reader().entries_after(*id, InboxSeq(0), usize::MAX);
            let found: Vec<(u64, LogIndex)> = entries.iter().map(|entry| (entry.seq.0, entry.index)).collect();
            let expected = (inbox.acked + 1..).zip(inbox.assigned[inbox.acked as usize..].iter().copied());
            assert_eq!(found, expected.collect::<Vec<_>>(), "the inbox has a gap");
            let after = inbox.acked + entries.len() as u64 / 2;
            let later = state.reader().entries_after(*id, InboxSeq(after), 2);
            assert!(later.iter().map(|entry| entry.seq.0).eq((after + 1..=inbox.assigned.len() as u64).take(2)));
        }
    }
}

/// A sample of each record, and a script in which images are sent, repeated, acknowledged and forgotten; and some about
/// history.
pub fn seeds() -> Vec<Vec<u8>> {
    let raw = samples::records().into_iter().map(|record| [&[0], &encode_record(&record)[..]].concat());
    let walk: &[&[u8]] = &[
        &[1],
        &[0, 1, 9, 5, 3, 2, 50],                                   // genesis
        &[0, 1, 0, 0, 0, 1, 0, 1, 0, 2, 1, 4, 1],                  // two clients and a session
        &[0, 3, 2, 0, 1, 1, 40, 0, 1, 1, 0, 1, 1, 1, 2],           // an image for both
        &[0, 3, 2, 0, 1, 1, 40, 0, 1, 0, 0, 1, 1, 2],              // again, for one
        &[0, 3, 3, 0, 2, 1, 40, 0, 1, 0, 0, 1, 1, 2],              // the next
        &[0, 3, 3, 0, 2, 1, 40, 1, 1, 0, 0, 1, 1, 2],              // with other bytes
        &[0, 3, 6, 0, 0, 1, 0, 4, 6, 0, 1, 9],                     // acknowledged by one, then by the other
        &[0, 5, 2, 0, 7, 7, 40, 0, 1, 0, 0, 1, 1, 2],              // the low-water mark rises
        &[0, 5, 2, 0, 1, 1, 40, 0, 1, 0, 0, 1, 1, 2],              // a late retry
        &[0, 6, 8, 2, 3, 4, 1, 1, 0xff],                           // the ring changes; a new term
        &[0, 9, 13, 0, 0, 9, 2, 0, 8, 1, 40, 0, 1, 0, 0, 1, 1, 2], // the session ends; an image of it
    ];
    let of_history = history::seeds().map(|script| [&[HISTORY_FORM], &script[..]].concat());
    raw.chain([walk.concat()]).chain(of_history).collect()
}
