//! `bench state`: the memory that a node needs for each client, idempotency key, undelivered image and stored chunk, and what a
//! snapshot of all that costs.

mod chunks;
mod snapshots;

use std::path::PathBuf;
use std::time::Instant;

use clap::Args;
use logic::group::state::{ApplyOutcome, State};
use logic::io::limits::DESCRIPTIONS_UNSTORED_BYTES;
use proto::description::Description;
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    ObjectId, Sequence, SessionId,
};
use proto::record::{Ready, Record, RecordBody};
use proto::ring::Member;
use proto::versions::Version;

use self::snapshots::SnapshotFolder;
use crate::failure::{BenchError, failed};
use crate::measure::load;
use crate::report::numbers::{print_table, shown};
use crate::report::progress;

const NODES: u64 = 3;
const COPIES: u8 = 2;
const SENDERS: u64 = 64;
/// Images before the snapshot that is measured.
const FURTHER: u64 = 100_000;
const KEYS_MAX: u64 = 5_000_000;

#[derive(Args, Debug)]
pub struct StateArguments {
    /// Undelivered images.
    #[arg(long, default_value_t = 1_000_000, value_name = "N")]
    images: u64,
    /// Registered clients.
    #[arg(long, default_value_t = 100_000, value_name = "N")]
    clients: u64,
    /// Those of them that get images, in turn.
    #[arg(long, default_value_t = 50, value_name = "N")]
    receivers: usize,
    /// Directory for the page files, which are removed afterwards. They take about 130 bytes for each image.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
}

/// A state, and the index of the last record applied to it.
struct GrowingState {
    state: State,
    index: u64,
}

impl GrowingState {
    fn apply(&mut self, body: RecordBody) -> ApplyOutcome {
        self.index += 1;
        self.state.apply(
            LogIndex(self.index),
            &Record { time_ms: 1_763_800_000_000 + self.index, behind_s: 0, body, by: None },
        )
    }
}

/// Builds a state from records, and prints its size.
pub fn run(arguments: &StateArguments) -> Result<(), BenchError> {
    let mut growing = GrowingState { state: State::default(), index: 0 };
    growing.apply(RecordBody::Genesis {
        cluster: ClusterId(1),
        members: (1..=NODES).map(member).collect(),
        copies: COPIES,
        image_bytes_max: 64 << 20,
        is_new: false,
    });
    growing.apply(RecordBody::Enable { version: Version::CURRENT, is_new: false });
    let mut snapshots = SnapshotFolder::new(&arguments.dir).map_err(failed("--dir"))?;
    let mut rows = Vec::new();
    let mut inboxes = measured(&mut rows, "clients", arguments.clients.max(1), |count| {
        Ok((0..count).filter_map(|number| register(&mut growing, number)).collect::<Vec<_>>())
    })?;
    inboxes.truncate(arguments.receivers.max(1));
    let sessions: Vec<SessionId> = (0..SENDERS).filter_map(|number| open_session(&mut growing, number)).collect();
    let object = |number: u64| object_of(number, sessions[(number % SENDERS) as usize], number / SENDERS + 1);
    let _core =
        measured(&mut rows, "stored chunks", arguments.images, |count| chunks::core_with((0..count).map(object)))?;
    measured(&mut rows, "idempotency keys", arguments.images.min(KEYS_MAX), |count| {
        (SENDERS..SENDERS + count).try_for_each(|number| {
            let session = open_session(&mut growing, number).ok_or("a key was refused")?;
            accept(&mut growing, number, object_of(number, session, 1), inboxes[0])?;
            growing.apply(RecordBody::Acked { upto: vec![(inboxes[0], InboxSeq(u64::MAX))] });
            Ok(())
        })
    })?;
    let mut send = |numbers: std::ops::Range<u64>| {
        for number in numbers {
            if growing.state.unstored_bytes() >= DESCRIPTIONS_UNSTORED_BYTES {
                snapshots.make(&mut growing.state).map_err(failed("a snapshot"))?;
            }
            accept(&mut growing, number, object(number), inboxes[number as usize % inboxes.len()])?;
        }
        snapshots.make(&mut growing.state).map_err(failed("a snapshot"))
    };
    measured(&mut rows, "undelivered images", arguments.images, |count| send(0..count))?;
    print_table(&["what", "count", "bytes each", "MB", "seconds"], rows);
    let further = arguments.images.clamp(1, FURTHER);
    let (bytes, longest) = send(arguments.images..arguments.images + further)?;
    say!(
        "a snapshot after {further} more images writes {:.1} MB; its longest step takes {} ms",
        bytes as f64 / 1e6,
        longest.as_millis()
    );
    let counts = std::mem::take(&mut growing.state).counts();
    let began = Instant::now();
    let loaded = snapshots.load(ClusterId(1)).map_err(failed("loading"))?;
    say!("loading it takes {:.1} s", began.elapsed().as_secs_f64());
    if loaded.counts() == counts && counts.2 == arguments.images + further {
        Ok(())
    } else {
        Err(BenchError::Check(format!(
            "clients, sessions and images: {counts:?} in the state, {:?} in its snapshot",
            loaded.counts()
        )))
    }
}

/// Adds a row with the memory that `grow` takes for this many items.
fn measured<T>(
    rows: &mut Vec<Vec<String>>,
    what: &str,
    count: u64,
    grow: impl FnOnce(u64) -> Result<T, BenchError>,
) -> Result<T, BenchError> {
    let resident = || load::memory_kib(std::process::id()) << 10;
    progress::stage(what);
    let before = resident();
    let began = Instant::now();
    let grown = grow(count)?;
    rows.push(row(what, count, resident().saturating_sub(before), began));
    Ok(grown)
}

fn scrambled(number: u64) -> u64 {
    number.wrapping_mul(0x9E37_79B9_7F4A_7C15)
}

/// An image of 128 to 384 KiB.
fn object_of(number: u64, session: SessionId, sequence: u64) -> ObjectId {
    let checksum = scrambled(number);
    ObjectId {
        image: ImageId { session, sequence: Sequence(sequence) },
        fingerprint: Fingerprint { length: (128 << 10) + (checksum >> 46), checksum },
    }
}

fn accept(
    growing: &mut GrowingState,
    number: u64,
    ObjectId { image, fingerprint }: ObjectId,
    inbox: InboxId,
) -> Result<(), BenchError> {
    let ready = Ready {
        image,
        // As if the sender had eight images in flight.
        low_water: Sequence(image.sequence.0.saturating_sub(8).max(1)),
        fingerprint,
        description: Description::named(&format!("IMG_{number:08}.jpg")),
        receivers: vec![inbox],
        holders: holders(number),
        origin: None,
        after: None,
        input: None,
        routed: None,
        output: None,
    };
    match growing.apply(RecordBody::Ready(ready)) {
        ApplyOutcome::Ready(_) => Ok(()),
        outcome => Err(BenchError::Check(format!("image {number} was not accepted: {outcome:?}"))),
    }
}

fn row(what: &str, count: u64, bytes: u64, start: Instant) -> Vec<String> {
    // A few rows fit into memory that is resident already.
    let each = if bytes > 0 { Some(bytes as f64 / count as f64) } else { None };
    vec![
        what.into(),
        count.to_string(),
        shown(each, 1),
        (bytes >> 20).to_string(),
        shown(Some(start.elapsed().as_secs_f64()), 1),
    ]
}

fn register(growing: &mut GrowingState, number: u64) -> Option<InboxId> {
    match growing.apply(RecordBody::Register { name: format!("receiver-{number:08}"), seal: String::new() }) {
        ApplyOutcome::Registered(inbox) => Some(inbox),
        _ => None,
    }
}

fn open_session(growing: &mut GrowingState, number: u64) -> Option<SessionId> {
    let key = u128::from(scrambled(number)) << 64 | u128::from(scrambled(!number));
    match growing.apply(RecordBody::OpenSession { sender: format!("camera-{}", number % SENDERS), key }) {
        ApplyOutcome::SessionOpened(session, ..) => Some(session),
        _ => None,
    }
}

fn member(node: u64) -> Member {
    Member {
        cores: 2,
        client_address: format!("10.0.0.{node}:7401"),
        peer_address: format!("10.0.0.{node}:7402"),
        ..Member::new(NodeId(node))
    }
}

fn holders(number: u64) -> Vec<Holder> {
    let holder = |copy: u64| Holder {
        address: CoreAddress { node: NodeId(1 + (number + copy) % NODES), core: CoreId((number % 2) as u16) },
        incarnation: Incarnation(1),
    };
    (0..u64::from(COPIES)).map(holder).collect()
}
