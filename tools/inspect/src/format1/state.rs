//! What snapshots and log records mean. Every node judged a record again when it applied it, so this judges in the same
//! way.
//!
//! The flatbuffers, with their fields in order. Inboxes and sessions have the index of the record that made them as
//! their id.
//!
//! ```text
//! Record         time_ms, kind, body
//! 1 Genesis      cluster, members, copies, image_bytes_max
//! 2 Register     name
//! 3 OpenSession  sender
//! 4 Ready        name, receivers, holders, image, fingerprint, low_water
//! 5 Acked        [(inbox, place)]
//! 6 RingChange   node, incarnation, cores, up, client_address, peer_address, rejoin
//! 7 Expire       idle_since_ms
//! 8 Probe        payload
//! 9 Lost         holder, records
//!
//! Piece          head, inboxes, sessions, images, undelivered
//! head           cluster, copies, image_bytes_max, log_time_ms, ring (epoch, members (node, incarnation, ...)),
//!                rejoined
//! inbox          inbox, name, acked, acked_record
//! session        session, sender, low_water, used_ms
//! image          image, fingerprint, [(inbox, record)]
//! undelivered    record, image, fingerprint, sender, name, receivers, holders
//!
//! image: (session, sequence)     fingerprint: (length, CRC-64)
//! holder: node u64, incarnation u32, core u16, padding u16
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::fields::{FlatTable, pair, u16_at, u32_at, u64_at};

const SESSION_WINDOW: u64 = 1024;
const HOLDER_BYTES: usize = 16;
/// The sender of images whose session was opened by a missing entry.
const SENDER_UNKNOWN: &str = "unknown";

/// Node, incarnation and core.
type OldHolder = (u64, u32, u16);

/// A registered name.
pub struct Format1Inbox {
    /// Unique in the old cluster.
    pub id: u64,
    pub name: String,
    /// The receiver has acknowledged all places up to this one.
    pub acked: u64,
    /// The images at the following places.
    pub waiting: Vec<Format1Image>,
}

/// An image that waits in an inbox.
#[derive(Clone)]
pub struct Format1Image {
    /// Session and sequence.
    pub id: (u64, u64),
    pub length: u64,
    /// CRC-64/NVME of its bytes.
    pub checksum: u64,
    pub sender: Arc<str>,
    pub name: Arc<str>,
    /// This place only tells the sender that the cluster lost its image for somebody else.
    pub is_notice: bool,
}

struct OldQueue {
    name: String,
    acked: u64,
    /// Only as the snapshot has it.
    acked_record: u64,
    records: VecDeque<u64>,
}

struct OldSession {
    sender: Arc<str>,
    low_water: u64,
    used_ms: u64,
    /// By sequence, from `low_water` on.
    images: BTreeMap<u64, OldSessionImage>,
}

struct OldSessionImage {
    fingerprint: (u64, u64),
    /// Inbox and record.
    ready: Vec<(u64, u64)>,
}

struct OldUndelivered {
    image: Format1Image,
    receivers: Vec<u64>,
    holders: Vec<OldHolder>,
    /// Receivers that have not acknowledged.
    left: usize,
}

#[derive(Default)]
pub struct OldState {
    applied: u64,
    /// An entry was skipped. From then on a doubtful image is kept: better that it arrives twice than never.
    has_gap: bool,
    image_bytes_max: Option<u64>,
    time_ms: u64,
    incarnations: BTreeMap<u64, u32>,
    names: BTreeMap<String, u64>,
    queues: BTreeMap<u64, OldQueue>,
    sessions: BTreeMap<u64, OldSession>,
    undelivered: BTreeMap<u64, OldUndelivered>,
}

impl OldState {
    /// An empty state for the pieces of the snapshot at `index`.
    pub fn from_index(index: u64) -> OldState {
        OldState { applied: index, ..OldState::default() }
    }

    /// Takes the next piece of a snapshot. `None` if it makes no sense.
    pub fn add_piece(&mut self, bytes: &[u8]) -> Option<()> {
        let piece = FlatTable::root(bytes)?;
        if let Some(head) = piece.table(0) {
            self.image_bytes_max = Some(head.u64(2)?);
            self.time_ms = head.u64(3)?;
            for member in head.table(4)?.tables(1)? {
                self.incarnations.insert(member.u64(0)?, member.u32(1)?);
            }
        }
        for inbox in piece.tables(1)? {
            self.register(inbox.u64(0)?, inbox.text(1)?, inbox.u64(2)?, inbox.u64(3)?);
        }
        for session in piece.tables(2)? {
            self.open_session(session.u64(0)?, session.text(1)?, session.u64(2)?, session.u64(3)?);
        }
        for image in piece.tables(3)? {
            let (session, sequence) = image.pair(0)?;
            let ready = image.items(2, 16)?.map(pair).collect::<Option<_>>()?;
            self.sessions
                .get_mut(&session)?
                .images
                .insert(sequence, OldSessionImage { fingerprint: image.pair(1)?, ready });
        }
        for item in piece.tables(4)? {
            let image = Format1Image::new(item.pair(1)?, item.pair(2)?, item.text(3)?.into(), item.text(4)?);
            self.enqueue(item.u64(0)?, image, item.numbers(5)?, holders(item, 6)?)?;
        }
        Some(())
    }

    /// Applies a log entry. `None` if it is no record of format 1.
    pub fn apply(&mut self, index: u64, payload: &[u8]) -> Option<()> {
        self.has_gap |= index != self.applied + 1;
        self.applied = index;
        if payload.is_empty() {
            return Some(()); // The first entry of a term.
        }
        let record = FlatTable::root(payload)?;
        self.time_ms = self.time_ms.max(record.u64(0)?);
        let body = record.table(2)?;
        match record.inline(1)?.first()? {
            1 => self.image_bytes_max = self.image_bytes_max.or(body.u64(3)),
            2 => self.register(index, body.text(0)?, 0, 0),
            3 => self.open_session(index, body.text(0)?, 1, self.time_ms),
            4 => self.make_ready(index, body)?,
            // After a gap, places may have shifted, and an acknowledgement would remove the wrong images.
            5 | 7 | 9 if self.has_gap => {}
            5 => self.acknowledge(&body.items(0, 16)?.map(pair).collect::<Option<Vec<_>>>()?)?,
            6 if body.inline(6).is_some() => {
                let incarnation = self.incarnations.entry(body.u64(0)?).or_default();
                *incarnation = body.u32(1)?.max(*incarnation);
            }
            7 => {
                let idle_since_ms = body.u64(0)?;
                self.sessions.retain(|_, session| session.used_ms >= idle_since_ms);
            }
            6 | 8 => {}
            9 => self.lose(index, holder(body.inline(0)?)?, &body.numbers(1)?)?,
            _ => return None,
        }
        Some(())
    }

    /// The last incarnation of a node; 0 or 1 if it never rejoined.
    pub fn incarnation_of(&self, node: u64) -> u32 {
        self.incarnations.get(&node).copied().unwrap_or(0)
    }

    pub fn into_inboxes(self) -> Vec<Format1Inbox> {
        let inbox = |(id, queue): (u64, OldQueue)| {
            let image = |record| {
                let OldUndelivered { image, holders, .. } = &self.undelivered[record];
                Format1Image { is_notice: holders.is_empty() && *image.sender == queue.name, ..image.clone() }
            };
            let waiting = queue.records.iter().map(image).collect();
            Format1Inbox { id, name: queue.name, acked: queue.acked, waiting }
        };
        self.queues.into_iter().map(inbox).collect()
    }

    fn register(&mut self, id: u64, name: &str, acked: u64, acked_record: u64) {
        if !self.names.contains_key(name) {
            self.names.insert(name.to_owned(), id);
            self.queues.insert(id, OldQueue { name: name.to_owned(), acked, acked_record, records: VecDeque::new() });
        }
    }

    fn open_session(&mut self, id: u64, sender: &str, low_water: u64, used_ms: u64) {
        self.sessions.insert(id, OldSession { sender: sender.into(), low_water, used_ms, images: BTreeMap::new() });
    }

    /// A record that was refused, or that repeats another, changes nothing.
    fn make_ready(&mut self, index: u64, body: FlatTable<'_>) -> Option<()> {
        let id @ (session_id, sequence) = body.pair(3)?;
        let fingerprint = body.pair(4)?;
        let low_water = body.u64(5)?;
        let mut receivers = body.numbers(1)?;
        if self.has_gap {
            self.add_placeholders(session_id, &receivers);
        }
        let is_valid = (1..=self.image_bytes_max.unwrap_or(u64::MAX)).contains(&fingerprint.0)
            && receivers.iter().all(|inbox| self.queues.contains_key(inbox));
        let Some(session) = self.sessions.get_mut(&session_id).filter(|_| is_valid) else { return Some(()) };
        let low_water = session.low_water.max(low_water);
        if sequence.checked_sub(low_water).is_none_or(|ahead| ahead >= SESSION_WINDOW) {
            return Some(());
        }
        if let Some(known) = session.images.get(&sequence) {
            let is_damaged = |record| self.undelivered.get(record).is_some_and(|found| found.holders.is_empty());
            let repeats_damaged =
                known.ready.iter().any(|(inbox, record)| receivers.contains(inbox) && is_damaged(record));
            if known.fingerprint != fingerprint || repeats_damaged {
                return Some(());
            }
            receivers.retain(|receiver| known.ready.iter().all(|(inbox, _)| inbox != receiver));
        }
        if receivers.is_empty() {
            return Some(());
        }
        session.used_ms = self.time_ms;
        session.low_water = low_water;
        session.images = session.images.split_off(&low_water);
        let known = session.images.entry(sequence).or_insert(OldSessionImage { fingerprint, ready: Vec::new() });
        known.ready.extend(receivers.iter().map(|inbox| (*inbox, index)));
        let image = Format1Image::new(id, fingerprint, session.sender.clone(), body.text(0)?);
        self.enqueue(index, image, receivers, holders(body, 2)?)
    }

    /// Creates placeholders for a session and inboxes whose records may have been in a gap.
    fn add_placeholders(&mut self, session: u64, receivers: &[u64]) {
        if !self.sessions.contains_key(&session) {
            self.open_session(session, SENDER_UNKNOWN, 1, self.time_ms);
        }
        for &inbox in receivers {
            if !self.queues.contains_key(&inbox) {
                self.register(inbox, &format!("unknown-{inbox}"), 0, 0);
            }
        }
    }

    fn enqueue(
        &mut self,
        record: u64,
        image: Format1Image,
        receivers: Vec<u64>,
        holders: Vec<OldHolder>,
    ) -> Option<()> {
        let mut left = 0;
        for inbox in &receivers {
            let queue = self.queues.get_mut(inbox)?;
            if record > queue.acked_record {
                queue.records.push_back(record);
                left += 1;
            }
        }
        match self.undelivered.insert(record, OldUndelivered { image, receivers, holders, left }) {
            Some(_duplicate) => None,
            None => Some(()),
        }
    }

    fn acknowledge(&mut self, upto: &[(u64, u64)]) -> Option<()> {
        for (inbox, place) in upto {
            let Some(queue) = self.queues.get_mut(inbox) else { continue };
            while queue.acked < *place
                && let Some(record) = queue.records.pop_front()
            {
                queue.acked += 1;
                let undelivered = self.undelivered.get_mut(&record)?;
                undelivered.left -= 1;
                if undelivered.left == 0 {
                    self.undelivered.remove(&record);
                }
            }
        }
        Some(())
    }

    /// One record takes the last holder from at most one image. Its sender is told in its own inbox, and that takes a
    /// place there.
    fn lose(&mut self, index: u64, holder: OldHolder, records: &[u64]) -> Option<()> {
        let mut damaged = None;
        for record in records {
            let Some(undelivered) = self.undelivered.get_mut(record) else { continue };
            if undelivered.holders == [holder] {
                if damaged.is_some() {
                    continue;
                }
                damaged = Some((undelivered.image.clone(), undelivered.receivers.clone()));
            }
            undelivered.holders.retain(|other| *other != holder);
        }
        let Some((image, receivers)) = damaged else { return Some(()) };
        match self.names.get(&*image.sender).filter(|inbox| !receivers.contains(inbox)) {
            Some(&inbox) => self.enqueue(index, image, vec![inbox], Vec::new()),
            None => Some(()),
        }
    }
}

impl Format1Image {
    fn new(id: (u64, u64), (length, checksum): (u64, u64), sender: Arc<str>, name: &str) -> Format1Image {
        Format1Image { id, length, checksum, sender, name: name.into(), is_notice: false }
    }
}

fn holders(table: FlatTable<'_>, field: usize) -> Option<Vec<OldHolder>> {
    table.items(field, HOLDER_BYTES)?.map(holder).collect()
}

fn holder(bytes: &[u8]) -> Option<OldHolder> {
    Some((u64_at(bytes, 0)?, u32_at(bytes, 8)?, u16_at(bytes, 12)?))
}
