//! Merges the logs of all nodes into one.
//!
//! ```text
//! segment  0 "HELIOSEG"   8 version u16   16 number   24 signature   32 cluster u128   48 nonce u128   508 CRC-32
//!          512 entries, each at a multiple of 8
//! entry    0 CRC-32 of bytes 4..64, begun with that of cluster, nonce, number and signature   4 n u32   8 signature
//!          16 flush round   32 term   40 index   48 commit hint   56 offset at which the round began u32
//!          60 kind u8: 1 record, 2 end of the segment   61 flags u8: 2 the round began in the segment before
//!          64 payload of n bytes; its CRC-32, begun with that of the header
//! rounds   a sector for each flush: 0 "HELIORND"   32 segment and 40 offset u32 of its start   48 and 56 of its end
//!          88 nonce u128
//! ```
//! Files are only appended to: an entry replaces all earlier ones with the same or a higher index.
//!
//! Commit hints lag, so they cannot say where the merged log ends. It ends at the entry with the highest term and
//! index, as it would after an election among these nodes: that log has every committed entry (Raft paper, section
//! 5.4.1). It may also have a few that nobody heard a confirmation for. From there the log is followed backwards.
//! Entries with the same index and term are equal, so one that is damaged in one log comes from another.

use std::collections::BTreeMap;

use super::directory::{self, Error, OldDirectory, SMALL_FILE_BYTES_MAX};
use super::fields::{SECTOR_BYTES, crc32_from, sector, u32_at, u64_at, u128_at};

const SEGMENT_BYTES_MAX: u64 = 1 << 30;
const ENTRY_HEADER_BYTES: usize = 64;
const ENTRY_ALIGN_BYTES: usize = 8;
const KIND_SEGMENT_END: u8 = 2;
const FLAG_CONTINUED: u8 = 2;

/// Segment and offset.
type SegmentOffset = (u64, usize);

/// Names an entry. Ordered as an election orders the ends of logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    pub term: u64,
    pub index: u64,
}

/// How a node's log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogEnding {
    Whole,
    /// Its last flush is incomplete, as after a crash.
    Torn,
    /// Entries are missing that were durable.
    Lost,
}

/// The entries after a snapshot, by index.
pub struct MergedEntries<'a> {
    pub payloads: BTreeMap<u64, &'a [u8]>,
    /// The first index that no log has, and how many there are.
    pub missing: Option<(u64, u64)>,
}

/// What all logs say about the entries after a snapshot.
pub struct OldLogs {
    base: EntryId,
    last: EntryId,
    /// See `OldLogScan::broken`.
    torn_ends: Vec<EntryId>,
    /// By index, then by term.
    entries: BTreeMap<u64, BTreeMap<u64, EntryVersion>>,
}

#[derive(Default)]
struct EntryVersion {
    payload: Option<Vec<u8>>,
    term_before: Option<u64>,
    is_committed: bool,
}

/// An entry whose header is intact.
struct OldEntry<'a> {
    id: EntryId,
    round: u64,
    begins_round: bool,
    commit: u64,
    ends_segment: bool,
    payload: Option<&'a [u8]>,
    end: SegmentOffset,
}

/// The state of a scan through one node's log.
#[derive(Default)]
struct OldLogScan {
    /// By index: the node's log at this point, since the last gap.
    terms: BTreeMap<u64, u64>,
    /// The index up to which `terms` is known to be committed.
    committed_upto: u64,
    is_after_gap: bool,
    /// A round with damage, and the last whole entry in it. A power cut leaves any part of the last round, so damage
    /// there is a gap only if another round follows.
    broken: Option<(u64, EntryId)>,
    /// The end of the last whole entry.
    end: SegmentOffset,
    has_damage: bool,
}

impl OldLogs {
    /// Entries up to `base` are not needed.
    pub fn after(base: EntryId) -> OldLogs {
        OldLogs { base, last: base, torn_ends: Vec::new(), entries: BTreeMap::new() }
    }

    /// Reads one node's log.
    pub fn add(&mut self, directory: &OldDirectory, warnings: &mut Vec<String>) -> Result<LogEnding, Error> {
        let mut scan = OldLogScan::default();
        for (number, path) in &directory.segments {
            let bytes = directory::read(path, SEGMENT_BYTES_MAX)?;
            let Some(segment) = OldSegment::new(directory, *number, &bytes) else { continue };
            let mut at = SECTOR_BYTES;
            while let Some((found_at, entry)) = segment.next_entry(at) {
                scan.is_after_gap = scan.end != SegmentOffset::default() && scan.end != (*number, found_at);
                self.take(&mut scan, &entry);
                if entry.ends_segment {
                    break;
                }
                at = entry.end.1;
            }
        }
        if scan.has_damage {
            warnings.push(format!("{}: its log is damaged; the intact entries are used", directory.path.display()));
        }
        self.torn_ends.extend(scan.broken.map(|(_, id)| id));
        ending(directory, &scan)
    }

    /// The merged log, which is known to reach at least the index `committed`.
    pub fn merged(&self, committed: u64) -> MergedEntries<'_> {
        // What follows damage in a last round counts if other logs mend that damage.
        let mut longer: Vec<EntryId> = self.torn_ends.iter().copied().filter(|id| *id > self.last).collect();
        longer.sort();
        let mended =
            longer.iter().rev().map(|last| self.merged_upto(*last, committed)).find(|merged| merged.missing.is_none());
        mended.unwrap_or_else(|| self.merged_upto(self.last, committed))
    }

    fn merged_upto(&self, last: EntryId, committed: u64) -> MergedEntries<'_> {
        let mut payloads = BTreeMap::new();
        let mut after = last;
        let mut term_before = None;
        for (&index, terms) in self.entries.range(..=last.index).rev() {
            let found = match term_before.filter(|_| index + 1 == after.index) {
                Some(term) => terms.get_key_value(&term),
                // A log that has a leader's entry has all earlier entries of that leader.
                None => terms.get_key_value(&after.term).or_else(|| terms.iter().find(|(_, known)| known.is_committed)),
            };
            let Some((&term, known)) = found else { continue };
            after = EntryId { term, index };
            term_before = known.term_before;
            payloads.extend(known.payload.as_deref().map(|payload| (index, payload)));
        }
        let count = last.index.max(committed) - self.base.index - payloads.len() as u64;
        let first = (self.base.index + 1..).find(|index| !payloads.contains_key(index));
        MergedEntries { payloads, missing: first.filter(|_| count > 0).map(|first| (first, count)) }
    }

    fn take(&mut self, scan: &mut OldLogScan, entry: &OldEntry<'_>) {
        if let Some((_, id)) = scan.broken.take_if(|(round, _)| *round != entry.round) {
            self.reach(id);
        }
        if scan.is_after_gap {
            scan.terms.clear(); // The gap may have replaced them.
        }
        scan.has_damage |= scan.is_after_gap || entry.payload.is_none();
        if scan.is_after_gap && !entry.begins_round || entry.payload.is_none() {
            scan.broken.get_or_insert((entry.round, EntryId::default()));
        }
        scan.end = entry.end;
        if entry.ends_segment || entry.id.index <= self.base.index {
            return;
        }
        match (&mut scan.broken, entry.payload) {
            (None, _) => self.reach(entry.id),
            (Some((_, last)), Some(_)) => *last = entry.id,
            (Some(_), None) => {}
        }
        self.note(scan, entry);
    }

    fn note(&mut self, scan: &mut OldLogScan, entry: &OldEntry<'_>) {
        let EntryId { term, index } = entry.id;
        scan.terms.split_off(&index);
        let term_before = scan.terms.get(&(index - 1)).copied();
        if term_before.is_none() {
            scan.terms.clear(); // The node installed a snapshot, and its log began anew.
        }
        scan.terms.insert(index, term);
        let known = self.entries.entry(index).or_default().entry(term).or_default();
        known.term_before = known.term_before.or(term_before);
        known.payload = known.payload.take().or_else(|| entry.payload.map(<[u8]>::to_vec));
        for (index, term) in scan.terms.range(scan.committed_upto..).take_while(|(index, _)| **index <= entry.commit) {
            self.entries.entry(*index).or_default().entry(*term).or_default().is_committed = true;
        }
        scan.committed_upto = scan.committed_upto.max(entry.commit);
    }

    fn reach(&mut self, id: EntryId) {
        self.last = self.last.max(id);
    }
}

/// Judges how a log ends. Rounds are flushed one after the other, so the start of a round proves that everything before
/// it was durable.
fn ending(directory: &OldDirectory, scan: &OldLogScan) -> Result<LogEnding, Error> {
    let Some((first, _)) = directory.segments.first() else { return Ok(LogEnding::Lost) };
    let bytes = directory::read(&directory.path.join("log/rounds"), SMALL_FILE_BYTES_MAX)?;
    let position = |round: &[u8], at| Some((u64_at(round, at)?, u32_at(round, at + 8)? as usize));
    let rounds = bytes.chunks(SECTOR_BYTES).filter_map(|bytes| {
        let round = sector(bytes, b"HELIORND").filter(|round| u128_at(round, 88) == Some(directory.nonce))?;
        // An empty round proves nothing. Nor does one in segments that a snapshot has replaced.
        Some((position(round, 32)?, position(round, 48)?)).filter(|(start, end)| start != end && end.0 >= *first)
    });
    Ok(match rounds.max() {
        Some((start, _)) if start > scan.end.max((*first, SECTOR_BYTES)) => LogEnding::Lost,
        Some((_, end)) if end > scan.end => LogEnding::Torn,
        None if scan.end != SegmentOffset::default() => LogEnding::Torn,
        _ if scan.broken.is_some() => LogEnding::Torn,
        _ => LogEnding::Whole,
    })
}

struct OldSegment<'a> {
    number: u64,
    signature: [u8; 8],
    seed: u32,
    bytes: &'a [u8],
}

impl<'a> OldSegment<'a> {
    fn new(directory: &OldDirectory, number: u64, bytes: &'a [u8]) -> Option<OldSegment<'a>> {
        // Every entry repeats the signature, so a damaged header loses nothing.
        let at = if sector(bytes, b"HELIOSEG").is_some() { 24 } else { SECTOR_BYTES + 8 };
        let signature = u64_at(bytes, at).filter(|signature| *signature != 0)?.to_le_bytes();
        let cluster = directory.cluster.to_le_bytes();
        let nonce = directory.nonce.to_le_bytes();
        let seed = crc32fast::hash(&[&cluster[..], &nonce, &number.to_le_bytes(), &signature].concat());
        Some(OldSegment { number, signature, seed, bytes })
    }

    /// The first entry at or after `from`, and its offset.
    fn next_entry(&self, from: usize) -> Option<(usize, OldEntry<'a>)> {
        (from..self.bytes.len()).step_by(ENTRY_ALIGN_BYTES).find_map(|at| Some((at, self.entry(at)?)))
    }

    fn entry(&self, at: usize) -> Option<OldEntry<'a>> {
        let (header, rest) = self.bytes[at..].split_at_checked(ENTRY_HEADER_BYTES)?;
        if header[8..16] != self.signature {
            return None;
        }
        let crc = u32_at(header, 0).filter(|crc| *crc == crc32_from(self.seed, &header[4..]))?;
        let length = u32_at(header, 4)? as usize;
        let ends_segment = header[60] == KIND_SEGMENT_END;
        let next = (at + ENTRY_HEADER_BYTES + length + 4).next_multiple_of(ENTRY_ALIGN_BYTES);
        Some(OldEntry {
            id: EntryId { term: u64_at(header, 32)?, index: u64_at(header, 40)? },
            round: u64_at(header, 16)?,
            begins_round: u32_at(header, 56)? as usize == at && header[61] & FLAG_CONTINUED == 0,
            commit: u64_at(header, 48)?,
            ends_segment,
            payload: rest.get(..length).filter(|payload| u32_at(rest, length) == Some(crc32_from(crc, payload))),
            end: if ends_segment { (self.number + 1, SECTOR_BYTES) } else { (self.number, next) },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{EntryId, OldEntry, OldLogScan, OldLogs};

    /// A log is words `INDEX.TERM`, each a round of its own. `/N` adds a commit hint, `!` damages the payload, `+`
    /// continues the round before, and `?` is an entry that cannot be read at all. The history is the term of each
    /// entry.
    fn check(texts: &[&str], expected: &str) {
        let mut logs = OldLogs::after(EntryId::default());
        for text in texts {
            let mut scan = OldLogScan::default();
            let mut round = 0;
            for word in text.split(' ') {
                round += u64::from(!word.contains('+'));
                let numbers = word.split(|c: char| !c.is_ascii_digit()).filter_map(|number| number.parse().ok());
                let [index, term, commit, ..] = numbers.chain([0]).collect::<Vec<u64>>()[..] else {
                    scan.is_after_gap = true;
                    continue;
                };
                let bytes = [term as u8];
                let id = EntryId { term, index };
                let payload = (!word.contains('!')).then_some(&bytes[..]);
                let begins_round = !word.contains('+');
                logs.take(
                    &mut scan,
                    &OldEntry { id, round, begins_round, commit, ends_segment: false, payload, end: (1, 1) },
                );
                scan.is_after_gap = false;
            }
            logs.torn_ends.extend(scan.broken.map(|(_, id)| id));
        }
        let merged = logs.merged(0);
        let terms = merged.payloads.iter().map(|(index, payload)| format!("{index}.{}", payload[0]));
        let missing = merged.missing.map(|(first, count)| format!("lacks {count} from {first}"));
        assert_eq!(terms.chain(missing).collect::<Vec<_>>().join(" "), expected, "of {texts:?}");
    }

    #[test]
    fn history_reaches_past_the_commit_hints_and_drops_what_a_deposed_leader_wrote() {
        check(&["1.1 2.1/1", "1.1 2.1/1 3.1/1"], "1.1 2.1 3.1");
        check(&["1.1 2.1 3.1 4.1", "1.1 2.2"], "1.1 2.2");
        check(&["1.1 2.1 3.1 2.2", "1.1"], "1.1 2.2");
        // Figure 8 of the Raft paper: the entry with the lower term is the committed one.
        check(&["1.1 2.3", "1.1 2.2 3.4"], "1.1 2.2 3.4");
    }

    #[test]
    fn damaged_entry_comes_from_another_log_only_if_it_is_the_same_entry() {
        check(&["1.1 ? 3.1", "1.1 2.1"], "1.1 2.1 3.1");
        check(&["1.1 2.1! 3.2", "1.1 2.1"], "1.1 2.1 3.2");
        check(&["1.1 ? 3.2", "1.1 2.1 3.1/2"], "1.1 2.1 3.2");
        check(&["1.1 2.2! 3.2", "1.1 2.1"], "1.1 3.2 lacks 1 from 2");
        check(&["1.1/1 ? 3.2", "1.1 2.1"], "1.1 3.2 lacks 1 from 2");
        check(&["3.1 4.1"], "3.1 4.1 lacks 2 from 1");
    }

    #[test]
    fn remains_of_a_torn_round_are_no_gap_unless_another_round_follows() {
        check(&["1.1 ? +3.1", "1.1"], "1.1");
        check(&["1.1 2.1! +3.1", "1.1"], "1.1");
        check(&["1.1 2.1! +3.1", "1.1 2.1"], "1.1 2.1 3.1");
        check(&["1.1 2.1! +3.1 4.1", "1.1"], "1.1 3.1 4.1 lacks 1 from 2");
    }
}
