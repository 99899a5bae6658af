//! Files in the second format. Every later version must still read them, or refuse them by their version. Those in the
//! first format, in which a record named the receivers of one home, are refused.
//!
//! The files in `second_format/` never change. This test created them, with `MAKE` set in the environment. It never
//! overwrites them.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use logic::group::log::layout::SegmentReader;
use logic::group::log::vote::{LogLoss, Vote};
use logic::group::log::{LogConfig, LogFlush, LogStore, LogVerdict, ROUNDS_BYTES, RecoverInput, SnapshotId, StoreId};
use logic::group::membership::identity::{IdentityState, MemberIdentity, Membership, NodeIdentity};
use logic::group::snapshot::layout::put_piece;
use logic::group::snapshot::{LoadedSnapshot, SnapshotHeader, load};
use logic::group::state::{ApplyOutcome, State};
use logic::image::store::slot::Slot;
use logic::io::events::{Extent, FileId, LogFile, SegmentId};
use logic::io::start::NO_PAGES;
use proto::codec::{Encoder, decode_record, encode_piece, encode_record};
use proto::description::Description;
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    ObjectId, Sequence, SessionId, Term,
};
use proto::record::{Ready, Record, RecordBody};
use proto::refusal::Refusal;
use proto::ring::Member;
use proto::versions::Version;
use raft::Storage;
use raft::eraftpb::Entry;

const CLUSTER: ClusterId = ClusterId(0x1111_2222_3333_4444_5555_6666_7777_8888);
const NONCE: u128 = 0x99aa_bbcc_ddee_ff00_1122_3344_5566_7788;
const SEGMENT_BYTES: u32 = 4096;
/// Of the slots of a chunk file.
const SIGNATURE: u64 = 0x1234_5678_9abc_def0;
/// With this variable set, the test creates the fixtures that are missing.
const MAKE: &str = "HELIO_MAKE_SECOND_FORMAT";
/// The part of the ring of identifiers that is kept: the rest was never used.
const ROUNDS_KEPT: usize = 64 << 10;
/// The last entry that the snapshot covers.
const SNAPSHOT_AT: u64 = 20;
const TERM_2_FROM: u64 = 12;
const ENTRIES: u64 = 30;

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/second_format")
}

fn read(name: &str) -> Vec<u8> {
    fs::read(folder().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// The image of the record at `index`: records 10, 12 and 25 have none.
fn image(index: u64) -> ImageId {
    let others = 8 + [10, 12, 25].iter().filter(|&&other| other < index).count() as u64;
    ImageId { session: SessionId(4), sequence: Sequence(index - others) }
}

fn holder(node: u64) -> Holder {
    Holder { address: CoreAddress { node: NodeId(node), core: CoreId(0) }, incarnation: Incarnation(1) }
}

fn member(node: u64) -> Member {
    Member {
        cores: 2,
        client_address: format!("10.0.0.{node}:7400"),
        peer_address: format!("10.0.0.{node}:7500"),
        ..Member::new(NodeId(node))
    }
}

/// The record at an index; `None` for the first entry of a term.
fn record(index: u64) -> Option<Record> {
    let body = match index {
        1 | TERM_2_FROM => return None,
        2 => RecordBody::Genesis {
            cluster: CLUSTER,
            members: (1..=3).map(member).collect(),
            copies: 2,
            image_bytes_max: 64 << 20,
            is_new: false,
        },
        3 => RecordBody::Register { name: "gallery".into(), seal: String::new() },
        4 => RecordBody::OpenSession { sender: "camera".into(), key: NONCE },
        5 => RecordBody::Register { name: "album".into(), seal: String::new() },
        6 => RecordBody::RingChange {
            node: NodeId(3),
            incarnation: Incarnation(1),
            cores: 2,
            up: false,
            client_address: String::new(),
            peer_address: "10.0.0.3:7599".into(),
            rejoin: None,
        },
        7 => RecordBody::Probe { payload: b"probe".to_vec() },
        8 => RecordBody::ExpireSessions { idle_since_ms: 1 },
        10 | 25 => RecordBody::Acked { upto: vec![(InboxId(3), InboxSeq(index / 10))] },
        27 => RecordBody::Refused {
            image: image(index),
            low_water: Sequence(8),
            fingerprint: Fingerprint { length: 0, checksum: 0 },
            refusal: Refusal::ImageEmpty,
            text: "the image has no bytes".into(),
        },
        index => RecordBody::Ready(Ready {
            image: image(index),
            low_water: Sequence(image(index).sequence.0.saturating_sub(5).max(1)),
            fingerprint: Fingerprint { length: 1000 + index, checksum: index * 0x0101_0101 },
            description: Description::named(&format!("picture {index}.jpg")),
            receivers: vec![InboxId(3), InboxId(5)],
            holders: vec![holder(1), holder(2)],
            origin: None,
            after: None,
            input: None,
            routed: None,
            output: None,
            worker: 0,
        }),
    };
    Some(Record { time_ms: 1_763_800_000_000 + index, behind_s: 0, body, by: None })
}

fn vote() -> Vote {
    Vote {
        counter: 7,
        term: Term(2),
        voted: NodeId(3),
        cluster: CLUSTER,
        node: NodeId(1),
        log_loss: LogLoss::Nothing,
        others_vote: false,
    }
}

fn identity() -> NodeIdentity {
    let members =
        (1..=3).map(|node| MemberIdentity { node: NodeId(node), nonce: NONCE + u128::from(node) - 1, cores: 2 });
    let membership = Membership {
        cluster: CLUSTER,
        incarnation: Incarnation(1),
        members: members.collect(),
        voters: (1..=3).map(NodeId).collect(),
    };
    NodeIdentity {
        has_diverged: false,
        node: NodeId(1),
        cores: 2,
        nonce: NONCE,
        state: IdentityState::Member(membership),
        min_version: Version::FIRST,
    }
}

fn slot() -> Slot {
    Slot {
        object: ObjectId { image: image(9), fingerprint: Fingerprint { length: (3 << 20) + 70_000, checksum: 9 } },
        chunk: 3,
        length: 70_000,
        crc32: 0xdead_beef,
        crc64: 0x0123_4567_89ab_cdef,
        extent: Extent { file: FileId(5), block: 40, blocks: 18 },
        birth: 77,
    }
}

fn apply(state: &mut State, index: u64, payload: &[u8]) -> Option<ApplyOutcome> {
    if payload.is_empty() {
        state.apply_empty(LogIndex(index));
        return None;
    }
    Some(state.apply(LogIndex(index), &decode_record(payload).unwrap()))
}

/// Checks a state to which all records were applied.
fn check_state(state: &State) {
    assert_eq!(
        (state.cluster().id(), state.cluster().copies(), state.cluster().image_bytes_max()),
        (CLUSTER, 2, 64 << 20)
    );
    assert_eq!(state.inboxes().inbox_of("gallery"), Some((InboxId(3), InboxSeq(2))));
    assert_eq!(state.inboxes().inbox_of("album"), Some((InboxId(5), InboxSeq(0))));
    let down: Vec<NodeId> =
        state.ring().members().iter().filter(|member| !member.up).map(|member| member.node).collect();
    assert_eq!(down, [NodeId(3)]);
    let waiting = state.reader().entries_after(InboxId(3), InboxSeq(2), 100);
    assert_eq!(
        (waiting[0].seq, waiting[0].image, waiting[0].description.name()),
        (InboxSeq(3), image(13), "picture 13.jpg")
    );
    assert_eq!((waiting[0].index, &waiting[0].holders[..]), (LogIndex(13), &[holder(1), holder(2)][..]));
    // The images are 9, 11, 13 to 24, 26 and 28 to 30. One of the two receivers has acknowledged the first two.
    assert_eq!(state.counts(), (2, 1, 18));
}

#[test]
fn identity_vote_and_slot_are_read() {
    assert_eq!(NodeIdentity::decode(&read("identity")).unwrap(), identity());
    let bytes = read("vote");
    let copy = |at: usize| -> [u8; 512] { bytes[at..at + 512].try_into().unwrap() };
    assert_eq!(Vote::choose([&copy(0), &copy(4096)]), Ok(Some(vote())));
    assert_eq!(Slot::decode(&read("slot"), FileId(5), 40, SIGNATURE), Some(slot()));
}

#[test]
fn log_is_read_entry_by_entry() {
    let (log, content) = recover(&[]);
    assert_eq!((log.judgement(), content.len() as u64), (LogVerdict::Clean, ENTRIES));
    let mut state = State::default();
    for (index, (term, payload)) in (1..).zip(&content) {
        assert_eq!(*term, if index < TERM_2_FROM { 1 } else { 2 });
        let found = (!payload.is_empty()).then(|| decode_record(payload).unwrap());
        assert_eq!(found, record(index), "entry {index}");
        apply(&mut state, index, payload);
    }
    check_state(&state);
}

#[test]
fn snapshot_and_the_log_after_it_give_the_same_state() {
    let (last_entry, mut state) = load(&read("snapshot"), CLUSTER, &NO_PAGES).unwrap();
    assert_eq!(last_entry, SnapshotId { index: LogIndex(SNAPSHOT_AT), term: Term(2) });
    let (_, content) = recover(&[last_entry]);
    for (index, (_, payload)) in (SNAPSHOT_AT + 1..).zip(&content) {
        apply(&mut state, index, payload);
    }
    check_state(&state);
}

#[test]
fn snapshot_that_was_loaded_ahead_counts_only_if_it_is_whole_and_the_right_one() {
    let bytes = read("snapshot");
    let ahead = |bytes: &[u8]| LoadedSnapshot::new(bytes.chunks(600), &NO_PAGES);
    let digest = |(last_entry, state): (SnapshotId, State)| (last_entry, state.digest());
    let expected = digest(load(&bytes, CLUSTER, &NO_PAGES).unwrap());
    let loaded = ahead(&bytes).filter(|loaded| loaded.is_of(&bytes, CLUSTER)).unwrap();
    assert_eq!(digest((loaded.header.id, loaded.state)), expected);
    assert!(!ahead(&bytes).unwrap().is_of(&bytes, ClusterId::UNKNOWN), "another cluster");
    assert!(!ahead(&bytes).unwrap().is_of(&[], CLUSTER), "the file became unreadable");
    for at in (0..bytes.len()).step_by(97) {
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        for damaged in [&changed[..], &bytes[..at]] {
            assert_eq!(ahead(damaged).is_some(), load(damaged, CLUSTER, &NO_PAGES).is_ok(), "byte {at}");
        }
    }
}

/// Terms and payloads of the entries after the snapshot.
fn recover(snapshots: &[SnapshotId]) -> (LogStore, Vec<(u64, Vec<u8>)>) {
    let files: Vec<(SegmentId, Vec<u8>)> =
        (1..).map_while(|id| Some((SegmentId(id), fs::read(folder().join(format!("{id}.seg"))).ok()?))).collect();
    let segments: Vec<(SegmentId, &[u8])> = files.iter().map(|(id, bytes)| (*id, &bytes[..])).collect();
    let mut rounds = read("rounds");
    rounds.resize(ROUNDS_BYTES as usize, 0);
    let (config, accepted_loss) = (config(), LogLoss::Nothing);
    let input = RecoverInput {
        segments: &segments,
        rounds: &rounds,
        vote_term: vote().term,
        config,
        snapshots,
        covered: LogIndex(0),
        accepted_loss,
    };
    let mut content = Vec::new();
    let log = LogStore::recover(input, |_, term, payload| content.push((term.0, payload.to_vec()))).unwrap();
    let (low, high) = (log.commit().0 + 1, log.last_index().unwrap() + 1);
    let above = log.entries(low, high, None, raft::GetEntriesContext::empty(false)).unwrap();
    content.extend(above.into_iter().map(|entry| (entry.term, entry.data.to_vec())));
    (log, content)
}

fn config() -> LogConfig {
    LogConfig { store: StoreId { cluster: CLUSTER, nonce: NONCE }, segment_bytes: SEGMENT_BYTES }
}

#[test]
fn all_files_are_there() {
    if !folder().exists() && std::env::var_os(MAKE).is_some() {
        make();
    }
    let mut names: Vec<String> =
        fs::read_dir(folder()).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    assert_eq!(names, ["1.seg", "2.seg", "3.seg", "identity", "rounds", "slot", "snapshot", "vote"]);
}

fn make() {
    let folder = folder();
    fs::create_dir(&folder).expect("a format is never made again");
    let write = |name: &str, bytes: &[u8]| fs::write(folder.join(name), bytes).unwrap();
    write("identity", &identity().encode());
    let mut bytes = vec![0; 8192];
    for at in [0, 4096] {
        bytes[at..at + 512].copy_from_slice(&vote().encode()[..]);
    }
    write("vote", &bytes);
    write("slot", &slot().encode(SIGNATURE));
    let (segments, rounds) = written_log();
    for (id, bytes) in segments {
        write(&format!("{id}.seg"), &bytes);
    }
    write("rounds", &rounds[..ROUNDS_KEPT]);
    let mut state = State::default();
    for index in 1..=SNAPSHOT_AT {
        apply(&mut state, index, &record(index).map(|record| encode_record(&record)).unwrap_or_default());
    }
    let last_entry = SnapshotId { index: LogIndex(SNAPSHOT_AT), term: Term(2) };
    let header = SnapshotHeader { id: last_entry, cluster: CLUSTER };
    let (mut file, mut encoder, mut number) = (header.encode().to_vec(), Encoder::new(), 0);
    state.freeze();
    while let Some(piece) = state.take_piece() {
        put_piece(header.seed(), number, Some(encode_piece(&mut encoder, &piece)), &mut file);
        number += 1;
    }
    put_piece(header.seed(), number, None, &mut file);
    write("snapshot", &file);
}

/// Segments and ring of a log with all records, two in each round.
fn written_log() -> (BTreeMap<u64, Vec<u8>>, Vec<u8>) {
    let (mut segments, mut rounds) = (BTreeMap::<u64, Vec<u8>>::new(), vec![0; ROUNDS_BYTES as usize]);
    let empty = RecoverInput {
        segments: &[],
        rounds: &rounds,
        vote_term: vote().term,
        config: config(),
        snapshots: &[],
        covered: LogIndex(0),
        accepted_loss: LogLoss::Nothing,
    };
    let mut log = LogStore::recover(empty, |_, _, _| {}).unwrap();
    for first in (1..=ENTRIES).step_by(2) {
        let entries: Vec<Entry> = (first..first + 2)
            .map(|index| {
                let data = record(index).map(|record| encode_record(&record)).unwrap_or_default();
                let term = if index < TERM_2_FROM { 1 } else { 2 };
                Entry { index, term, data: data.into(), ..Entry::default() }
            })
            .collect();
        log.append(&entries, first - 1);
        loop {
            if let Some((segment, header)) = log.take_prepare() {
                let mut bytes = vec![0; SEGMENT_BYTES as usize];
                bytes[..512].copy_from_slice(&header[..]);
                segments.insert(segment.0, bytes);
                log.on_prepared(segment, Ok(()));
            }
            let Some(LogFlush { round, writes, .. }) = log.take_flush() else { break };
            for write in writes {
                let file = match write.file {
                    LogFile::Rounds => &mut rounds,
                    LogFile::Segment(segment) => segments.get_mut(&segment.0).unwrap(),
                };
                file[write.offset as usize..][..write.bytes.len()].copy_from_slice(&write.bytes);
            }
            log.on_flushed(round);
        }
    }
    (segments, rounds)
}

#[test]
fn files_in_the_first_format_are_refused_by_their_version() {
    let old = |name: &str| fs::read(folder().join("../first_format").join(name)).unwrap();
    for error in [
        NodeIdentity::decode(&old("identity")).unwrap_err().to_string(),
        SegmentReader::new(&old("1.seg")).map(|_| ()).unwrap_err().to_string(),
        load(&old("snapshot"), CLUSTER, &NO_PAGES).map(|_| ()).unwrap_err().to_string(),
    ] {
        assert!(error.contains("format version 1, this program supports 2"), "{error}");
    }
}
