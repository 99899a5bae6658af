//! Sessions: the queues in which senders' images are decided.
//!
//! An image is decided when it is accepted (`Ready`), refused for good (`Refused`), or its session has ended. Images of
//! a session are accepted in the order of their sequences: `next` is the first one that is not decided, and only it can
//! be accepted. What is decided is remembered until the sender's low-water mark passes it, so that a retry gets the
//! same answer. Images with idempotency keys have a session each; there, `Ready::after` keeps the order.
//!
//! | file | decides |
//! |---|---|
//! | `mod` | what a session remembers, and when it ends. The order of its tables' columns is a part of the format |
//! | `content` | whether two attempts are the same image |
//! | `deduplication` | whether an upload without a session of its own, as S3 clients make them, is a repetition |

mod content;
mod deduplication;

use std::sync::Arc;

use proto::history::Forwarded;
use proto::ids::{ClusterId, Fingerprint, ImageId, InboxSeq, LogIndex, Sequence, SessionId};
use proto::limits::SESSION_WINDOW;
use proto::links::{is_link, session_sender};
use proto::refusal::Refusal;
use proto::snapshot::{ImageItem, SessionItem};
use proto::time::LogTime;
use proto::tracks::{TRACKS_MAX, is_track};
use proto::versions::Version;

pub use self::content::{content_checksum, earlier_content_checksum, with_input};
pub(crate) use self::deduplication::{Deduplication, EtagUpload};
use super::shared::{ApplyOutcome, Interned, id_at};
use crate::group::state::shared::ApplyRule;
use crate::io::limits::EXPIRED_ROWS_MAX;
use crate::io::mutant::{Mutant, sized};
use crate::io::page::PackedPage;
use crate::io::table::PackedTable;

const SENDER: usize = 1;
const NEXT: usize = 5;

/// How long a session is kept unless its sender ends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SessionLifetime {
    /// Until it has been idle for the configured time.
    Idle,
    /// For ever, unless there are too many: a track.
    Durable,
    /// Until the other cluster is forgotten. That may be away for long, and must find out what was accepted.
    Link,
}

impl SessionLifetime {
    /// Derives the lifetime from the sender's name and the session's secret.
    fn new(sender: &str, key: u128) -> SessionLifetime {
        match (is_link(sender), is_track(key)) {
            (true, _) => SessionLifetime::Link,
            (false, true) => SessionLifetime::Durable,
            (false, false) => SessionLifetime::Idle,
        }
    }
}

/// The open sessions and their decided images, with indexes by secret and by last use.
#[derive(Clone, Debug, Default)]
pub struct SessionTable {
    table: PackedTable<1, 7>,
    decisions: PackedTable<2, 7>, // of each session those >= low_water, fewer than SESSION_WINDOW
    senders: Interned<Arc<str>>,
    by_key: PackedTable<2, 3>,
    by_use: PackedTable<3, 3>,
    tracks: usize,
}

impl SessionTable {
    /// The first image of a session that is not decided.
    pub fn next_of(&self, session: SessionId) -> Option<Sequence> {
        self.get(session).map(|session| session.next)
    }

    /// Whether a session was opened with this key. Also true for an ended session, which nobody can harm.
    pub fn is_key_of(&self, session: SessionId, key: u128) -> bool {
        self.get(session).is_none_or(|session| session.key == key || Mutant::SessionOfOthers.is_planted())
    }

    /// Every open session with its sender.
    pub fn all_senders(&self) -> impl Iterator<Item = (SessionId, Arc<str>)> {
        self.table.from([0]).map(|row| (SessionId(row[0]), self.decode(row).sender))
    }

    /// Who has opened a session with this key.
    pub fn sender_of_key(&self, key: u128) -> Option<Arc<str>> {
        self.find_by_key(key).map(|session| session.sender)
    }

    /// Whether another cluster sends its images in this session. Nothing is refused for good there: its queue would
    /// stop.
    pub fn is_link_session(&self, session: SessionId) -> bool {
        self.get(session).is_some_and(|session| is_link(&session.sender))
    }

    /// How far the session with this secret has forwarded.
    pub fn forwarded_by(&self, key: u128) -> Option<Forwarded> {
        let SessionItem { session, next, .. } = self.find_by_key(key)?;
        let last = ImageId { session, sequence: Sequence(next.0 - 1) };
        let mut forwarded = Forwarded::default();
        forwarded.session = session;
        forwarded.upto = InboxSeq(last.sequence.0);
        if let Some(decided) = self.decision(last) {
            forwarded.record = decided.index;
            forwarded.images = decided.content;
        }
        Some(forwarded)
    }

    /// The log time at which the session unused for the longest was last used, of those that expire in this version.
    pub fn oldest_use(&self, enabled: Version) -> Option<LogTime> {
        self.expiring(enabled).filter_map(|lifetime| Some(self.by_use(lifetime).next()?.0)).min()
    }

    pub(crate) fn len(&self) -> u64 {
        self.table.len()
    }

    /// How many decided images the sessions remember.
    pub(crate) fn decisions(&self) -> u64 {
        self.decisions.len()
    }

    /// How many names have sessions.
    pub(crate) fn senders(&self) -> u64 {
        self.senders.len()
    }

    pub(crate) fn get(&self, id: SessionId) -> Option<SessionItem> {
        self.table.get([id.0]).map(|row| self.decode(row))
    }

    /// The sender of a session; empty if the session has ended.
    pub(crate) fn sender_of(&self, id: SessionId) -> Arc<str> {
        self.get(id).map(|session| session.sender).unwrap_or_default()
    }

    pub(crate) fn after(&self, id: SessionId) -> impl Iterator<Item = SessionItem> {
        self.table.from([id.0 + 1]).map(|row| self.decode(row))
    }

    pub(crate) fn decision(&self, image: ImageId) -> Option<ImageItem> {
        self.decisions.get([image.session.0, image.sequence.0]).map(decision_of)
    }

    /// The decided images from this one on, up to the last one of a session.
    pub(crate) fn decided(&self, first: ImageId, last: SessionId) -> impl DoubleEndedIterator<Item = ImageItem> {
        self.decisions.range([first.session.0, first.sequence.0], [last.0, u64::MAX]).map(decision_of)
    }

    /// Whether an image is decided, finished, or of a session that is not open.
    pub(crate) fn is_closed(&self, image: ImageId) -> bool {
        self.get(image.session)
            .is_none_or(|session| image.sequence < session.low_water || self.decision(image).is_some())
    }

    /// The record that accepted this very image; `None` if nothing is decided. Without `content` only the bytes must be
    /// the same.
    pub(crate) fn accepted(
        &self,
        image: ImageId,
        low_water: Sequence,
        fingerprint: Fingerprint,
        content: Option<u64>,
    ) -> Result<Option<LogIndex>, Refusal> {
        self.accepted_in(
            &self.get(image.session).ok_or(Refusal::SessionUnknown)?,
            image,
            low_water,
            fingerprint,
            content,
        )
    }

    /// As `accepted`, for a session that the caller has already looked up.
    pub(crate) fn accepted_in(
        &self,
        session: &SessionItem,
        image: ImageId,
        low_water: Sequence,
        fingerprint: Fingerprint,
        content: Option<u64>,
    ) -> Result<Option<LogIndex>, Refusal> {
        let low_water = session.low_water.max(low_water);
        if image.sequence < low_water {
            return Err(Refusal::AlreadyFinished);
        }
        let is_other = |known: &ImageItem| {
            known.fingerprint != fingerprint || content.is_some_and(|content| known.content != content)
        };
        match self.decision(image) {
            None if image.sequence.0 - low_water.0 >= SESSION_WINDOW => Err(Refusal::OutOfWindow),
            None => Ok(None),
            Some(ImageItem { refusal: Some(refusal), .. }) => Err(refusal),
            Some(known) if is_other(&known) => Err(Refusal::DifferentBytes),
            Some(known) => Ok(Some(known.index)),
        }
    }

    /// Applies `RecordBody::OpenSession`.
    pub(crate) fn open(&mut self, index: LogIndex, sender: &str, key: u128, now: LogTime) -> ApplyOutcome {
        if let Some(SessionItem { session, sender: known, low_water, next, .. }) = self.find_by_key(key) {
            if *known != *sender {
                return ApplyOutcome::Ignored;
            }
            let is_accepted = |decided: &ImageItem| decided.refusal.is_none() || Mutant::TrackTellsRefused.is_planted();
            let mut decided = self.decided(ImageId { session, sequence: low_water }, session);
            let last = if is_track(key) { decided.rfind(is_accepted) } else { None };
            return ApplyOutcome::SessionOpened(session, next, last.map_or(Sequence(0), |last| last.image.sequence));
        }
        let session = SessionId(id_at(index, Mutant::SessionIdTwice));
        let first = Sequence(1);
        self.insert(&SessionItem {
            session,
            sender: sender.into(),
            key,
            low_water: first,
            next: first,
            used_ms: now.as_millis(),
        });
        ApplyOutcome::SessionOpened(session, first, Sequence(0))
    }

    /// Notes that a record used a session, and returns the session if it is open. Writes only if the time or the
    /// low-water mark has changed.
    pub(crate) fn touch(&mut self, id: SessionId, low_water: Sequence, now: LogTime) -> Option<SessionItem> {
        let session = self.get(id)?;
        if session.used_ms == now.as_millis() && session.low_water >= low_water {
            return Some(session);
        }
        Some(self.update(SessionItem {
            used_ms: now.as_millis(),
            low_water: session.low_water.max(low_water),
            ..session
        }))
    }

    /// Decides an image of a session that was just touched.
    pub(crate) fn decide(&mut self, session: &SessionItem, decided: &ImageItem) {
        self.insert_decision(decided);
        if decided.image.sequence == session.next {
            let mut next = Sequence(session.next.0 + 1);
            while self.decisions.get([session.session.0, next.0]).is_some() {
                next.0 += 1;
            }
            self.table.update([session.session.0], |row| row[NEXT] = next.0);
        }
    }

    /// Accepts a forward. Only the last decision is kept, and its `content` counts the session's forwards.
    pub(crate) fn decide_forward(&mut self, index: LogIndex, image: ImageId, fingerprint: Fingerprint, now: LogTime) {
        let session = self.get(image.session).expect("the caller found it");
        let content = self.forwarded_by(session.key).map_or(0, |before| before.images).wrapping_add(1);
        self.insert_decision(&ImageItem { image, fingerprint, content, index, refusal: None });
        self.update(SessionItem { low_water: image.sequence, used_ms: now.as_millis(), ..session });
    }

    /// Applies `RecordBody::Refused`.
    pub(crate) fn refuse(&mut self, refused: &ImageItem, low_water: Sequence, now: LogTime) -> ApplyOutcome {
        let Some(session) = self.touch(refused.image.session, low_water, now) else { return ApplyOutcome::Ignored };
        if self.accepted_in(&session, refused.image, low_water, refused.fingerprint, None) != Ok(None) {
            return ApplyOutcome::Ignored;
        }
        self.decide(&session, refused);
        ApplyOutcome::Refused
    }

    /// Ends a session. Returns the number of rows removed.
    pub(crate) fn end(&mut self, id: SessionId) -> usize {
        let Some(row) = self.table.remove([id.0]) else { return 0 };
        let session = self.decode(row);
        self.senders.release(row[SENDER]);
        self.by_key.remove(halves(session.key));
        self.by_use.remove(last_use_key(&session));
        self.tracks -= usize::from(is_track(session.key));
        1 + self.forget_upto(id, u64::MAX)
    }

    /// Ends the sessions in which this other cluster sends.
    pub(crate) fn end_link_sessions(&mut self, cluster: ClusterId) {
        let sender = session_sender(cluster);
        let sessions = self.by_use(SessionLifetime::Link).filter_map(|(_, id)| self.get(id));
        let ended: Vec<SessionId> = sessions.filter(|item| *item.sender == *sender).map(|item| item.session).collect();
        for session in ended {
            self.end(session);
        }
    }

    /// Ends idle sessions, the least recently used first. The leader repeats the record if some are left.
    pub(crate) fn expire(&mut self, idle_since: LogTime, enabled: Version) {
        let mut rows_left =
            if ApplyRule::BoundedExpiry.applies_in(enabled) { sized(EXPIRED_ROWS_MAX, 3) } else { usize::MAX };
        for lifetime in self.expiring(enabled) {
            while rows_left > 0 {
                let oldest = self.by_use(lifetime).next();
                let Some((_, session)) = oldest.filter(|(used_at, _)| *used_at < idle_since) else { break };
                rows_left = rows_left.saturating_sub(self.end(session).max(1));
            }
        }
    }

    /// Forgets the decisions by which retries are recognised. Only a mutant calls this.
    pub(crate) fn forget_decisions(&mut self) {
        self.decisions = PackedTable::default();
        for session in self.after(SessionId(0)).collect::<Vec<_>>() {
            self.update(SessionItem { next: session.low_water, ..session });
        }
    }

    /// Rows that the next snapshot writes.
    pub(crate) fn changed_rows(&self) -> u64 {
        self.table.changed_rows() + self.decisions.changed_rows()
    }

    /// A copy for a snapshot, without the indexes. The methods `take_sender`, `take_page` and `take_decisions_page`
    /// empty it.
    pub(crate) fn freeze(&mut self) -> SessionTable {
        self.table.mark_stored();
        self.decisions.mark_stored();
        let decisions =
            if Mutant::SnapshotForgetsImages.is_planted() { PackedTable::default() } else { self.decisions.clone() };
        SessionTable { table: self.table.clone(), decisions, senders: self.senders.clone(), ..SessionTable::default() }
    }

    pub(crate) fn take_sender(&mut self) -> Option<(u64, Arc<str>)> {
        self.senders.take_first()
    }

    pub(crate) fn take_page(&mut self) -> Option<Arc<PackedPage<7>>> {
        self.table.take_page()
    }

    pub(crate) fn take_decisions_page(&mut self) -> Option<Arc<PackedPage<7>>> {
        self.decisions.take_page()
    }

    /// Adds a session. `None` if its secret is in use.
    pub(crate) fn insert(&mut self, session: &SessionItem) -> Option<()> {
        let sender = self.senders.hold(&session.sender, 0);
        self.table.insert(encode(session, sender));
        self.index(session)
    }

    /// Adds a decision of a snapshot. `None` if its session could not remember it.
    pub(crate) fn restore_decision(&mut self, item: &ImageItem) -> Option<()> {
        if !self.is_in_window(item.image) {
            return None;
        }
        self.insert_decision(item);
        Some(())
    }

    pub(crate) fn restore_sender(&mut self, number: u64, sender: Arc<str>) -> Option<()> {
        self.senders.restore(number, sender)
    }

    /// Checks and adds a page of the snapshot at `upto`. Returns its stamp.
    pub(crate) fn restore_page(&mut self, bytes: &[u8], upto: LogIndex) -> Option<u64> {
        let (stamp, rows) = self.table.push_page(bytes)?;
        for row in rows {
            self.senders.hold_number(row[SENDER])?;
            let session = self.decode(row);
            let is_valid = (1..=upto.0).contains(&row[0]) && (Sequence(1)..=session.next).contains(&session.low_water);
            self.index(&session)?;
            if !is_valid {
                return None;
            }
        }
        Some(stamp)
    }

    /// As `restore_page`, for a page of decisions.
    pub(crate) fn restore_decisions_page(&mut self, bytes: &[u8], upto: LogIndex) -> Option<u64> {
        let (stamp, rows) = self.decisions.push_page(bytes)?;
        let mut decided = rows.into_iter().map(decision_of);
        if decided.all(|item| item.index <= upto && self.is_in_window(item.image)) { Some(stamp) } else { None }
    }

    fn find_by_key(&self, key: u128) -> Option<SessionItem> {
        self.get(SessionId(self.by_key.get(halves(key))?[2]))
    }

    /// The sessions with this lifetime and the log time of their last use, the least recent first.
    fn by_use(&self, lifetime: SessionLifetime) -> impl Iterator<Item = (LogTime, SessionId)> {
        let rows = self.by_use.range([lifetime as u64, 0, 0], [lifetime as u64, u64::MAX, u64::MAX]);
        rows.map(|[_, used_ms, id]| (LogTime::from_millis(used_ms), SessionId(id)))
    }

    /// Which sessions expire.
    fn expiring(&self, enabled: Version) -> impl Iterator<Item = SessionLifetime> + use<> {
        let keeps_tracks = ApplyRule::DurableTracks.applies_in(enabled)
            && self.tracks <= TRACKS_MAX
            && !Mutant::TrackExpires.is_planted();
        [SessionLifetime::Idle, SessionLifetime::Durable, SessionLifetime::Link].into_iter().filter(move |lifetime| {
            match lifetime {
                SessionLifetime::Idle => true,
                SessionLifetime::Durable => !keeps_tracks,
                SessionLifetime::Link => Mutant::LinkSessionExpires.is_planted(),
            }
        })
    }

    fn is_in_window(&self, image: ImageId) -> bool {
        let distance = self.get(image.session).and_then(|session| image.sequence.0.checked_sub(session.low_water.0));
        distance.is_some_and(|distance| distance < SESSION_WINDOW)
    }

    /// Stores the low-water mark, `next` and the last use of a session, and forgets its finished images.
    fn update(&mut self, mut session: SessionItem) -> SessionItem {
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
            self.by_use.insert(last_use_key(&session));
            self.by_use.remove(last_use_key(&before));
        }
        self.table.insert(encode(&session, row[SENDER]));
        session
    }

    fn insert_decision(&mut self, item: &ImageItem) {
        let ImageItem { image, fingerprint: Fingerprint { length, checksum }, content, index, refusal } = *item;
        let code = refusal.map_or(0, Refusal::code).into();
        self.decisions.insert([image.session.0, image.sequence.0, length, checksum, content, index.0, code]);
    }

    fn index(&mut self, session: &SessionItem) -> Option<()> {
        let [high, low] = halves(session.key);
        self.tracks += usize::from(is_track(session.key));
        self.by_use.insert(last_use_key(session));
        if self.by_key.insert([high, low, session.session.0]).is_some() {
            return None;
        }
        Some(())
    }

    fn forget_upto(&mut self, id: SessionId, sequence: u64) -> usize {
        let finished: Vec<u64> = self.decisions.range([id.0, 0], [id.0, sequence]).map(|row| row[1]).collect();
        // Removing the first row of a page moves no other.
        for &sequence in &finished {
            self.decisions.remove([id.0, sequence]);
        }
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

fn decision_of([session, sequence, length, checksum, content, index, code]: [u64; 7]) -> ImageItem {
    ImageItem {
        image: ImageId { session: SessionId(session), sequence: Sequence(sequence) },
        fingerprint: Fingerprint { length, checksum },
        content,
        index: LogIndex(index),
        // An unknown code must not count as an acceptance.
        refusal: if code != 0 { Some(Refusal::from_code(code as u16).unwrap_or(Refusal::BadRequest)) } else { None },
    }
}

fn last_use_key(session: &SessionItem) -> [u64; 3] {
    [SessionLifetime::new(&session.sender, session.key) as u64, session.used_ms, session.session.0]
}

fn halves(key: u128) -> [u64; 2] {
    [(key >> 64) as u64, key as u64]
}
