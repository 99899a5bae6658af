//! Logs that clusters of each protocol version have written give the states that the releases computed from them.
//! `tests/sim/logs/README.md` says how they were recorded.

use std::fs::File;
use std::io::Read;

use flate2::read::GzDecoder;
use logic::group::state::State;
use logic::io::mutant::with_tiny_pages;
use proto::checksum::crc64;
use proto::codec::decode_record;
use proto::ids::LogIndex;
use proto::versions::Version;

/// A wrong state may become right again, when its images are gone. So the digest is taken at every so many entries.
const DIGEST_EVERY: u64 = 16;

fn entries_of(name: &str) -> Vec<Vec<u8>> {
    let file = File::open(format!("{}/logs/{name}.log.gz", env!("CARGO_MANIFEST_DIR"))).expect("a listed log exists");
    let mut bytes = Vec::new();
    GzDecoder::new(file).read_to_end(&mut bytes).expect("it is compressed with gzip");
    let mut entries = Vec::new();
    let mut rest = &bytes[..];
    while let Some((length, after)) = rest.split_first_chunk() {
        let (entry, after) = after.split_at(u32::from_le_bytes(*length) as usize);
        entries.push(entry.to_vec());
        rest = after;
    }
    entries
}

/// A checksum over the digests of the states on the way.
fn replay(entries: &[Vec<u8>]) -> u64 {
    let mut state = State::default();
    let mut digests = Vec::new();
    for (index, entry) in (1..).zip(entries) {
        let before = state.enabled();
        if entry.is_empty() {
            state.apply_empty(LogIndex(index));
        } else {
            state.apply(LogIndex(index), &decode_record(entry).expect("an old record decodes"));
        }
        state.extend_checksum_chain(before, entry);
        if index % DIGEST_EVERY == 0 || index == entries.len() as u64 {
            digests.extend(state.digest().to_le_bytes());
        }
    }
    crc64(&digests)
}

#[test]
fn recorded_logs_give_the_pinned_states() {
    let pinned = include_str!("../logs/digests");
    for version in Version::FIRST.0..=Version::BASE.0 {
        assert!(pinned.lines().any(|line| line.starts_with(&format!("{version}-"))), "no log of version {version}");
    }
    for line in pinned.lines() {
        let (name, _) = line.split_once(' ').expect("a name and two digests");
        let entries = entries_of(name);
        let usual = replay(&entries);
        let tiny = with_tiny_pages(|| replay(&entries));
        assert_eq!(format!("{name} {usual:016x} {tiny:016x}"), line, "an old record is applied in another way");
    }
}
