//! The tables of sessions and of their decided images, with indexes by secret and by last use. The order of the columns of the first
//! two is a part of the format.

use std::sync::Arc;

use proto::error::Refusal;
use proto::ids::{Fingerprint, ImageId, LogIndex, Sequence, SessionId};
use proto::limits::SESSION_WINDOW;
use proto::links::is_link;
use proto::snapshot::{ImageItem, SessionItem};
use proto::tracks::is_track;

use super::interned::Interned;
use crate::seam::table::Table;

const SENDER: usize = 1;

/// How long a session is kept unless its sender ends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retention {
    /// Until it has been idle for the configured time.
    Idle,
    /// For ever, unless there are too many: a track.
    Durable,
    /// Until the other cluster is forgotten. That may be away for long, and must find out what was accepted.
    Link,
}

impl Retention {
    /// The protocol tells it by the sender's name and by the secret.
    pub fn of(sender: &str, key: u128) -> Retention {
        match (is_link(sender), is_track(key)) {
            (true, _) => Retention::Link,
            (false, true) => Retention::Durable,
            (false, false) => Retention::Idle,
        }
    }
}

/// See the top of this file.
#[derive(Clone, Debug, Default)]
pub(super) struct SessionRows {
    pub table: Table<1, 7>,
    pub decisions: Table<2, 7>, // of each session those >= low_water, fewer than SESSION_WINDOW
    pub senders: Interned<Arc<str>>,
    by_key: Table<2, 3>,
    by_use: Table<3, 3>,
    tracks: usize,
}

impl SessionRows {
    pub fn len(&self) -> u64 {
        self.table.len()
    }

    pub fn tracks(&self) -> usize {
        self.tracks
    }

    pub fn get(&self, id: SessionId) -> Option<SessionItem> {
        self.table.get([id.0]).map(|row| self.decode(row))
    }

    pub fn of_key(&self, key: u128) -> Option<SessionItem> {
        self.get(SessionId(self.by_key.get(halves(key))?[2]))
    }

    pub fn after(&self, id: SessionId) -> impl Iterator<Item = SessionItem> {
        self.table.from([id.0 + 1]).map(|row| self.decode(row))
    }

    /// The sessions with this retention and the log time of their last use, the least recent first.
    pub fn by_use(&self, retention: Retention) -> impl Iterator<Item = (u64, SessionId)> {
        let rows = self.by_use.range([retention as u64, 0, 0], [retention as u64, u64::MAX, u64::MAX]);
        rows.map(|[_, used_ms, id]| (used_ms, SessionId(id)))
    }

    /// Adds a session. `None` if its secret is in use.
    pub fn open(&mut self, session: &SessionItem) -> Option<()> {
        let sender = self.senders.hold(&session.sender, 0);
        self.table.insert(encode(session, sender));
        self.index(session)
    }

    /// Stores the marks and the last use of a session, and forgets its finished images.
    pub fn update(&mut self, mut session: SessionItem) {
        let id = session.session.0;
        let row = self.table.get([id]).expect("the caller found it");
        let before = self.decode(row);
        session.next = session.next.max(session.low_water);
        while self.decisions.get([id, session.next.0]).is_some() {
            session.next.0 += 1;
        }
        if session.low_water > before.low_water {
            self.forget_upto(session.session, session.low_water.0 - 1);
        }
        if session.used_ms != before.used_ms {
            self.by_use.insert(use_of(&session));
            self.by_use.remove(use_of(&before));
        }
        self.table.insert(encode(&session, row[SENDER]));
    }

    /// Returns how many rows that has removed.
    pub fn end(&mut self, id: SessionId) -> usize {
        let Some(row) = self.table.remove([id.0]) else { return 0 };
        let session = self.decode(row);
        self.senders.release(row[SENDER]);
        self.by_key.remove(halves(session.key));
        self.by_use.remove(use_of(&session));
        self.tracks -= usize::from(is_track(session.key));
        1 + self.forget_upto(id, u64::MAX)
    }

    pub fn decision(&self, image: ImageId) -> Option<ImageItem> {
        self.decisions.get([image.session.0, image.sequence.0]).map(decision_of)
    }

    /// The decided images from this one on, up to the last one of a session.
    pub fn decided(&self, first: ImageId, last: SessionId) -> impl DoubleEndedIterator<Item = ImageItem> {
        self.decisions.range([first.session.0, first.sequence.0], [last.0, u64::MAX]).map(decision_of)
    }

    pub fn decide(&mut self, item: &ImageItem) {
        let ImageItem { image, fingerprint: Fingerprint { length, checksum }, content, index, refusal } = *item;
        let code = refusal.map_or(0, Refusal::code).into();
        self.decisions.insert([image.session.0, image.sequence.0, length, checksum, content, index.0, code]);
    }

    /// Whether its session could remember this image.
    pub fn is_in_window(&self, image: ImageId) -> bool {
        let distance = self.get(image.session).and_then(|session| image.sequence.0.checked_sub(session.low_water.0));
        distance.is_some_and(|distance| distance < SESSION_WINDOW)
    }

    /// Checks and indexes a session of a page that was loaded.
    pub fn restore(&mut self, row: [u64; 7]) -> Option<()> {
        self.senders.hold_number(row[SENDER])?;
        let session = self.decode(row);
        self.index(&session).filter(|()| (Sequence(1)..=session.next).contains(&session.low_water))
    }

    /// A copy for a snapshot, without the indexes.
    pub fn freeze(&mut self) -> SessionRows {
        self.table.note_stored();
        self.decisions.note_stored();
        SessionRows {
            table: self.table.clone(),
            decisions: self.decisions.clone(),
            senders: self.senders.clone(),
            ..SessionRows::default()
        }
    }

    fn index(&mut self, session: &SessionItem) -> Option<()> {
        let [high, low] = halves(session.key);
        self.tracks += usize::from(is_track(session.key));
        self.by_use.insert(use_of(session));
        self.by_key.insert([high, low, session.session.0]).is_none().then_some(())
    }

    fn forget_upto(&mut self, id: SessionId, sequence: u64) -> usize {
        let finished: Vec<u64> = self.decisions.range([id.0, 0], [id.0, sequence]).map(|row| row[1]).collect();
        finished.iter().rev().for_each(|&sequence| _ = self.decisions.remove([id.0, sequence]));
        finished.len()
    }

    fn decode(&self, [id, sender, high, low, low_water, next, used_ms]: [u64; 7]) -> SessionItem {
        SessionItem {
            session: SessionId(id),
            sender: Arc::clone(self.senders.get(sender)),
            key: u128::from(high) << 64 | u128::from(low),
            low_water: Sequence(low_water),
            next: Sequence(next),
            used_ms,
        }
    }
}

fn encode(session: &SessionItem, sender: u64) -> [u64; 7] {
    let [high, low] = halves(session.key);
    [session.session.0, sender, high, low, session.low_water.0, session.next.0, session.used_ms]
}

pub(super) fn decision_of([session, sequence, length, checksum, content, index, code]: [u64; 7]) -> ImageItem {
    ImageItem {
        image: ImageId { session: SessionId(session), sequence: Sequence(sequence) },
        fingerprint: Fingerprint { length, checksum },
        content,
        index: LogIndex(index),
        // An unknown code must not count as an acceptance.
        refusal: (code != 0).then(|| Refusal::from_code(code as u16).unwrap_or(Refusal::BadRequest)),
    }
}

fn use_of(session: &SessionItem) -> [u64; 3] {
    [Retention::of(&session.sender, session.key) as u64, session.used_ms, session.session.0]
}

fn halves(key: u128) -> [u64; 2] {
    [(key >> 64) as u64, key as u64]
}
