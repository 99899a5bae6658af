//! `bench state`: the memory that the replicated state takes on every node, for each client and each undelivered image.

use std::fs;
use std::time::Instant;

use clap::Args;
use logic::group::state::{Outcome, State};
use proto::description::Description;
use proto::ids::{
    Address, ClusterId, CoreId, Fingerprint, Holder, ImageId, InboxId, Incarnation, LogIndex, NodeId, Sequence,
    SessionId,
};
use proto::record::{Ready, Record, RecordBody};
use proto::ring::Member;

use crate::failure::failed;
use crate::numbers::{round, table};

const NODES: u64 = 3;
const COPIES: u8 = 2;
const SENDERS: u64 = 64;

#[derive(Args, Debug)]
pub struct StateArguments {
    /// Undelivered images.
    #[arg(long, default_value_t = 1_000_000, value_name = "N")]
    images: u64,
    /// Registered clients.
    #[arg(long, default_value_t = 100_000, value_name = "N")]
    clients: u64,
}

/// A state, and the index of the last record applied to it.
struct Growing {
    state: State,
    index: u64,
}

impl Growing {
    fn apply(&mut self, body: RecordBody) -> Outcome {
        self.index += 1;
        self.state.apply(LogIndex(self.index), &Record { time_ms: 1_763_800_000_000 + self.index, behind_s: 0, body })
    }
}

/// Builds a state from records, and prints its size.
pub fn run(arguments: &StateArguments) -> Result<(), String> {
    let mut growing = Growing { state: State::default(), index: 0 };
    growing.apply(RecordBody::Genesis {
        cluster: ClusterId(1),
        members: (1..=NODES).map(member).collect(),
        copies: COPIES,
        image_bytes_max: 64 << 20,
        is_new: false,
    });
    let mut rows = Vec::new();
    let (before, start) = (resident()?, Instant::now());
    let inboxes: Vec<InboxId> =
        (0..arguments.clients.max(1)).filter_map(|number| register(&mut growing, number)).collect();
    let list = inboxes.len() as u64 * size_of::<InboxId>() as u64;
    rows.push(row("clients", arguments.clients.max(1), resident()?.saturating_sub(before + list), start));
    let sessions: Vec<SessionId> = (0..SENDERS).filter_map(|number| open_session(&mut growing, number)).collect();
    let (before, start) = (resident()?, Instant::now());
    for number in 0..arguments.images {
        let (session, turn) = (sessions[(number % SENDERS) as usize], number / SENDERS + 1);
        let ready = Ready {
            image: ImageId { session, sequence: Sequence(turn) },
            // As if the sender had eight images in flight.
            low_water: Sequence(turn.saturating_sub(8).max(1)),
            fingerprint: Fingerprint { length: 2_000_000, checksum: number.wrapping_mul(0x9E37_79B9_7F4A_7C15) },
            description: Description::named(&format!("IMG_{number:08}.jpg")),
            receivers: vec![inboxes[(number % inboxes.len() as u64) as usize]],
            holders: holders(number),
            origin: None,
            after: None,
            input: None,
        };
        let outcome = growing.apply(RecordBody::Ready(ready));
        if !matches!(&outcome, Outcome::Ready(_)) {
            return Err(format!("image {number} was not accepted: {outcome:?}"));
        }
    }
    rows.push(row("undelivered images", arguments.images, resident()?.saturating_sub(before), start));
    println!("{}", table(&["what", "count", "bytes each", "MB", "seconds"], &rows));
    println!("A node that stores an image needs more memory for its index: see `bench backlog`.");
    let (clients, _, undelivered) = growing.state.counts();
    if (clients, undelivered) == (inboxes.len() as u64, arguments.images) {
        Ok(())
    } else {
        Err(format!("the state has {clients} clients and {undelivered} undelivered images"))
    }
}

fn row(what: &str, count: u64, bytes: u64, start: Instant) -> Vec<String> {
    let each = bytes as f64 / count.max(1) as f64;
    vec![
        what.into(),
        count.to_string(),
        round(each).to_string(),
        (bytes >> 20).to_string(),
        round(start.elapsed().as_secs_f64()).to_string(),
    ]
}

fn register(growing: &mut Growing, number: u64) -> Option<InboxId> {
    match growing.apply(RecordBody::Register { name: format!("receiver-{number:08}"), seal: String::new() }) {
        Outcome::Registered(inbox) => Some(inbox),
        _ => None,
    }
}

fn open_session(growing: &mut Growing, number: u64) -> Option<SessionId> {
    match growing.apply(RecordBody::OpenSession { sender: format!("camera-{number}"), key: number.into() }) {
        Outcome::SessionOpened(session, ..) => Some(session),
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
        address: Address { node: NodeId(1 + (number + copy) % NODES), core: CoreId((number % 2) as u16) },
        incarnation: Incarnation(1),
    };
    (0..u64::from(COPIES)).map(holder).collect()
}

/// Bytes of memory that this process uses.
fn resident() -> Result<u64, String> {
    let text = fs::read_to_string("/proc/self/statm").map_err(failed("/proc/self/statm"))?;
    let pages: Option<u64> = text.split_whitespace().nth(1).and_then(|pages| pages.parse().ok());
    pages.map(|pages| pages * 4096).ok_or_else(|| "cannot read /proc/self/statm".to_owned())
}
