//! Reads old entries from a segment for raft.
//!
//! When a follower lags, raft asks for entries that are no longer in memory. The answer is "not now", and the request
//! is noted here. Once the node has read the entries, raft asks again. A request that does not fit is dropped: raft
//! repeats it with the follower's next heartbeat.

use std::cell::RefCell;
use std::collections::VecDeque;

use proto::ids::LogIndex;
use raft::GetEntriesContext;
use raft::eraftpb::Entry;

use crate::group::log::entry_index::EntrySpan;
use crate::group::log::layout::{EntryCodec, EntryError, EntryKind, LogPosition};
use crate::group::log::segments::Segments;
use crate::io::events::{DiskError, SegmentId};

/// The most concurrent reads.
pub const FETCHES_RUNNING_MAX: usize = 4;
/// Reads that wait: about one for each lagging follower.
pub const FETCHES_WAITING_MAX: usize = 64;
/// Requests that wait for one read.
const CONTEXTS_MAX: usize = 64;
/// Bytes of one read; a little more if an entry is long.
const FETCH_BYTES: u32 = 1 << 20;
/// Results that are kept after a read.
const KEPT_MAX: usize = 16;

/// Identifies a read; its completion carries it. Never reused in one process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct FetchId(pub u64);

/// A part of a segment to read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogFetch {
    /// Pass it to `LogStore::on_fetched`.
    pub id: FetchId,
    /// The segment to read.
    pub segment: SegmentId,
    /// The byte offset in it.
    pub offset: u32,
    /// The number of bytes.
    pub length: u32,
}

/// Old entries cannot be read from the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FetchError {
    /// The device failed to read.
    #[error("{at} cannot be read: {error:?}")]
    Device {
        /// Where the read began.
        at: LogPosition,
        /// The length of the read.
        length: u32,
        /// What the device said.
        error: DiskError,
    },
    /// The bytes are not those that were written.
    #[error("entry at {at} is corrupt ({reason})")]
    Entry {
        /// The entry's position.
        at: LogPosition,
        /// Why it is not an entry.
        reason: EntryError,
    },
    /// An intact entry, but not the expected one.
    #[error("{at} holds entry {found}, expected {expected}")]
    Index {
        /// The entry's position.
        at: LogPosition,
        /// What was expected.
        expected: LogIndex,
        /// What is there.
        found: LogIndex,
    },
}

impl FetchError {
    /// The position at which the read failed.
    pub fn at(self) -> LogPosition {
        match self {
            FetchError::Device { at, .. } | FetchError::Entry { at, .. } | FetchError::Index { at, .. } => at,
        }
    }
}

struct QueuedFetch {
    low: u64,
    contexts: Vec<GetEntriesContext>,
}

struct RunningFetch {
    id: FetchId,
    span: EntrySpan,
    request: QueuedFetch,
}

/// Entries read from a segment: `first..first + entries.len()`.
struct FetchedEntries {
    first: u64,
    entries: Vec<Entry>,
}

/// Requests, and the entries read for them. Raft only has a shared reference to the log while it asks, hence the cells.
#[derive(Default)]
pub(super) struct Fetches {
    waiting: RefCell<VecDeque<QueuedFetch>>,
    running: RefCell<Vec<RunningFetch>>,
    kept: VecDeque<FetchedEntries>,
    last_id: u64,
}

impl Fetches {
    /// The entries of `low..high` that were read already, as far as they go.
    pub fn kept(&self, low: u64, high: u64) -> Option<&[Entry]> {
        let kept = self.kept.iter().find(|kept| (kept.first..kept.first + kept.entries.len() as u64).contains(&low))?;
        let begin = (low - kept.first) as usize;
        let end = ((high - kept.first) as usize).min(kept.entries.len());
        Some(&kept.entries[begin..end])
    }

    /// Notes that raft wants entries from `low` on.
    pub fn request(&self, low: u64, context: GetEntriesContext) {
        let mut running = self.running.borrow_mut();
        let mut waiting = self.waiting.borrow_mut();
        let covers = |running: &&mut RunningFetch| running.span.first <= low && low <= running.request.low;
        let has_capacity = waiting.len() < FETCHES_WAITING_MAX;
        let mut requests = running
            .iter_mut()
            .find(covers)
            .map(|running| &mut running.request)
            .into_iter()
            .chain(waiting.iter_mut().filter(|request| request.low == low));
        if let Some(request) = requests.next() {
            if request.contexts.len() < CONTEXTS_MAX {
                request.low = low;
                request.contexts.push(context);
            }
            return;
        }
        drop(requests);
        if has_capacity {
            waiting.push_back(QueuedFetch { low, contexts: vec![context] });
        }
    }

    /// The next span to read, of entries below `end`.
    pub fn take(&mut self, segments: &Segments, end: u64) -> Option<LogFetch> {
        let running = self.running.get_mut();
        if running.len() >= FETCHES_RUNNING_MAX {
            return None;
        }
        let request = self.waiting.get_mut().pop_front()?;
        let span = segments.span(request.low, FETCH_BYTES).expect("what is not in memory is in a segment");
        let span = EntrySpan { last: span.last.min(end - 1), ..span };
        assert!(request.low <= span.last, "entry {} was asked for and is in memory from {end}", request.low);
        self.last_id += 1;
        let id = FetchId(self.last_id);
        running.push(RunningFetch { id, span, request });
        Some(LogFetch { id, segment: span.segment, offset: span.offset, length: span.length })
    }

    /// Entries up to `index` are deleted. Raft asks for them again and learns that.
    pub fn drop_upto(&mut self, index: u64) {
        self.waiting.get_mut().retain(|request| request.low > index);
        self.kept.retain(|kept| kept.first > index);
    }

    /// Stores the entries of a finished read. Returns the requests that waited for it.
    pub fn finish(
        &mut self,
        id: FetchId,
        bytes: Result<&[u8], DiskError>,
        segments: &Segments,
    ) -> Result<Vec<GetEntriesContext>, FetchError> {
        let running = self.running.get_mut();
        let at = running.iter().position(|running| running.id == id).expect("a fetch is finished once");
        let RunningFetch { span, request, .. } = running.swap_remove(at);
        let at = LogPosition { segment: span.segment, offset: span.offset };
        let Some(header) = segments.header_of(span.segment) else {
            return Ok(request.contexts); // Deleted meanwhile.
        };
        let bytes = bytes.map_err(|error| FetchError::Device { at, length: span.length, error })?;
        let entries = decode(span, bytes, EntryCodec::new(header), request.low)?;
        if self.kept.len() == KEPT_MAX {
            self.kept.pop_front();
        }
        self.kept.push_back(FetchedEntries { first: request.low, entries });
        Ok(request.contexts)
    }

    /// Bytes of payload kept.
    pub fn kept_bytes(&self) -> u64 {
        self.kept.iter().flat_map(|kept| &kept.entries).map(|entry| entry.data.len() as u64).sum()
    }
}

/// The entries of `span` from `low` on.
fn decode(span: EntrySpan, bytes: &[u8], codec: EntryCodec, low: u64) -> Result<Vec<Entry>, FetchError> {
    let mut entries = Vec::new();
    let mut offset = 0u32;
    let mut expected = span.first;
    while (offset as usize) < bytes.len() && expected <= span.last {
        let at = LogPosition { segment: span.segment, offset: span.offset + offset };
        let found = codec.decode(bytes, offset).map_err(|reason| FetchError::Entry { at, reason })?;
        let header = found.header;
        if header.index.0 != expected || header.kind != EntryKind::Record {
            return Err(FetchError::Index { at, expected: LogIndex(expected), found: header.index });
        }
        if expected >= low {
            let data = found.payload.to_vec().into();
            entries.push(Entry { term: header.term.0, index: expected, data, ..Entry::default() });
        }
        expected += 1;
        offset = found.next;
    }
    // The span extends past `low` (`EntryIndex::span`), so fewer entries mean that the device returned too few bytes.
    if expected <= low {
        let at = LogPosition { segment: span.segment, offset: span.offset + offset };
        return Err(FetchError::Entry { at, reason: EntryError::DoesNotFit { bytes: u64::from(span.length) } });
    }
    Ok(entries)
}
