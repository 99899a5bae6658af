//! The load of the soak. Each node has five flows, each a thread that works in rounds.
//!
//! A round takes a few new images from their sender to their receiver and checks them, so memory and disks stay bounded. No
//! flow waits for another one, and none rests for longer than `ROUND`: a route that stalls is soon asked, and timed.

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use cluster::ledger::LedgerFindings;
use cluster::random::Random;
use cluster::{ArrivedImage, Problem, problem};
use heliograph::{Client, Routing, Sender};
use proto::ids::InboxSeq;
use proto::links::inbox_for;
use proto::ring::Ring;

use super::backlogs::{self, Backlogs, WaitingImages};
use super::meter::{Meter, Route};
use super::routes::{self, Receiver, Web};
use crate::hosts::Site;
use crate::images::judge;
use crate::nodes::{CLIENT_PORT, Nodes, User, name_at};

const ROUND: Duration = Duration::from_millis(400);
/// A flow that is behind catches up with rounds of this many images.
const ROUND_IMAGES_MAX: usize = 12;
/// Four flows of each of three nodes send.
const SENDING_FLOWS: f64 = 12.0;
/// Flows send a little faster than they must, so that the total is reached although the last rounds are cut off.
const PACE_MARGIN: f64 = 1.02;

/// How much all flows send together, and in which time.
#[derive(Clone, Copy)]
pub struct Plan {
    pub bytes: u64,
    pub length: Duration,
}

/// What one thread does.
pub struct Flow<'a> {
    node: u64,
    user: User<'a>,
    kind: Kind<'a>,
    plan: Plan,
}

enum Kind<'a> {
    /// Sends and peeks at the node, and receives at the home. For two inboxes in turn, each with its home: the node is the
    /// home of the first, and stores nothing of the second.
    Native { inboxes: [(String, u64); 2] },
    /// Sends, lists, reads and acknowledges at the node, for two such inboxes.
    Http { inboxes: [String; 2] },
    /// Sends under the name `from` over a link, and receives in the other cluster.
    Link { route: Route, from: String, to: String, receiver: User<'a> },
    /// Reads the node's backlog, by peek and by HTTP.
    Browse { backlog: Arc<Mutex<WaitingImages>> },
}

/// Makes the keys and inboxes of all flows.
pub fn prepare<'a>(
    west: &mut Nodes<'a>,
    east: &Nodes<'a>,
    site: &Site,
    backlogs: &Backlogs<'_>,
    plan: Plan,
) -> Result<Vec<Flow<'a>>, Problem> {
    let ring = west.wait_ready()?.ring;
    let mut flows = Vec::new();
    for node in west.numbers() {
        let host = site.host()?;
        let key = format!("clients-{node}");
        let user = west.user(&host, &key)?;
        let abroad = east.user(&host, &key)?;
        let inboxes = |stem: &str| [0, 2].map(|rank| name_at(&ring, &format!("{stem}-{node}"), rank, node));
        let native = inboxes("native");
        let http = inboxes("http");
        let outgoing = format!("outgoing-{node}");
        let incoming = name_at(&ring, "incoming", 0, node);
        let to_east = format!("{outgoing}@east");
        let to_west = format!("{incoming}@west");
        west.administrator().register(&[&native[..], &http, &[incoming]].concat())?;
        east.administrator().register(&[outgoing, to_west.clone()])?;
        west.administrator().register(std::slice::from_ref(&to_east))?;

        // Its own node comes first, and is the only one for sending and peeking.
        let mut user = user;
        user.nodes.rotate_left(node as usize - 1);
        assert_eq!(user.nodes[0], west.address(node, CLIENT_PORT));
        let local = User { host: west.host(node).clone(), ..user.clone() };
        let from = sender_through(&ring, &to_east, node)?;
        let kinds = [
            (user.clone(), Kind::Native { inboxes: native.map(|name| (name.clone(), home(&ring, &name))) }),
            (local.clone(), Kind::Http { inboxes: http }),
            (user.clone(), Kind::Link { route: Route::LinkOut, from, to: to_east, receiver: abroad.clone() }),
            (abroad, Kind::Link { route: Route::LinkIn, from: key, to: to_west, receiver: user }),
            (local, Kind::Browse { backlog: backlogs.not_stored_on(node) }),
        ];
        flows.extend(kinds.map(|(user, kind)| Flow { node, user, kind, plan }));
    }
    Ok(flows)
}

fn home(ring: &Ring, name: &str) -> u64 {
    ring.home(name).expect("all nodes are up").node.0
}

/// The name of a sender whose images for `to` wait in an outbox that `node` serves.
fn sender_through(ring: &Ring, to: &str, node: u64) -> Result<String, Problem> {
    let mut names = (0..1000).map(|number| format!("camera-{number}"));
    names
        .find(|name| home(ring, &inbox_for(to, name)) == node)
        .ok_or_else(|| Problem(format!("node {node} has no outbox")))
}

impl Flow<'_> {
    /// Works until the meter is stopped.
    pub fn run(self, meter: &Meter) -> Result<(), Problem> {
        self.user.host.enter()?;
        match &self.kind {
            Kind::Native { inboxes } => self.native(meter, inboxes),
            Kind::Http { inboxes } => self.http(meter, inboxes),
            Kind::Link { route, from, to, receiver } => self.link(meter, *route, from, to, receiver),
            Kind::Browse { backlog } => self.browse(meter, backlog),
        }
    }

    fn native(&self, meter: &Meter, inboxes: &[(String, u64); 2]) -> Result<(), Problem> {
        let sender = Sender::connect(self.fixed(), &format!("native-{}", self.node)).map_err(problem("sender"))?;
        let mut client = Client::new(self.fixed()).map_err(problem("client"))?;
        let receivers = inboxes.iter().map(|(name, home)| Receiver::open(&self.user, name, Route::Receive, *home));
        let mut receivers = receivers.collect::<Result<Vec<_>, _>>()?;
        self.rounds(meter, &inboxes[0].0, |round, lengths| {
            let receiver = &mut receivers[round % 2];
            let route = [Route::Peek, Route::PeekFar][round % 2];
            let note = |since, _: &_| meter.note(Route::Send, self.node, since);
            let ledger = routes::send(meter, &sender, &receiver.name, lengths, note)?;
            let mut copies = Vec::new();
            for before in (receiver.upto.0..).take(lengths.len()) {
                let since = Instant::now();
                copies.push(routes::peek(meter, &mut client, &receiver.name, InboxSeq(before))?);
                meter.note(route, self.node, since);
            }
            meter.on_checked(judge(&ledger, &receiver.name, receiver.upto, &copies))?;
            receiver.take(meter, &ledger)
        })
    }

    fn http(&self, meter: &Meter, inboxes: &[String; 2]) -> Result<(), Problem> {
        let web = Web::new(&self.user, self.node)?;
        let mut places = [InboxSeq(0); 2];
        self.rounds(meter, &inboxes[0], |round, lengths| {
            let name = &inboxes[round % 2];
            let upto = &mut places[round % 2];
            let ledger = web.send(meter, name, lengths)?;
            let route = [Route::HttpRead, Route::HttpReadFar][round % 2];
            let (received, link) = web.read(meter, route, name, *upto, 2 * ROUND_IMAGES_MAX)?;
            meter.on_checked(judge(&ledger, name, *upto, &received))?;
            upto.0 += received.len() as u64;
            link.map_or(Ok(()), |link| web.acknowledge(meter, &link))
        })
    }

    fn link(&self, meter: &Meter, route: Route, from: &str, to: &str, receiver: &User<'_>) -> Result<(), Problem> {
        let sender = Sender::connect(self.user.options(Routing::Home), from).map_err(problem(from))?;
        let mut receiver = Receiver::open(receiver, to.split('@').next().unwrap_or(to), route, self.node)?;
        self.rounds(meter, to, |_, lengths| {
            let ledger =
                routes::send(meter, &sender, to, lengths, |since, _| meter.note_many(route, self.node, since, 0))?;
            receiver.take(meter, &ledger)
        })
    }

    fn browse(&self, meter: &Meter, backlog: &Mutex<WaitingImages>) -> Result<(), Problem> {
        let web = Web::new(&self.user, self.node)?;
        let mut client = Client::new(self.fixed()).map_err(problem("client"))?;
        self.rounds(meter, "browse", |round, _| {
            let backlog = backlogs::lock(backlog);
            let before = round * 2 % backlog.ledger.sent().len();
            let since = Instant::now();
            let peeked = routes::peek(meter, &mut client, &backlog.name, InboxSeq(before as u64))?;
            meter.note(Route::PeekFar, self.node, since);
            meter.on_checked(compare(&backlog, before, Some(&peeked)))?;
            let (read, _) = web.read(meter, Route::HttpReadFar, &backlog.name, InboxSeq(before as u64 + 1), 1)?;
            meter.on_checked(compare(&backlog, before + 1, read.first()))
        })
    }

    /// Options of a client that uses only the flow's node.
    fn fixed(&self) -> heliograph::Options {
        User { nodes: self.user.nodes[..1].to_vec(), ..self.user.clone() }.options(Routing::Fixed)
    }

    /// Calls `round` with its number and the lengths of the images that are due, at least one.
    fn rounds(
        &self,
        meter: &Meter,
        purpose: &str,
        mut round: impl FnMut(usize, &[usize]) -> Result<(), Problem>,
    ) -> Result<(), Problem> {
        let mut random = Random::new(self.node, purpose);
        let bytes_per_second = self.plan.bytes as f64 / self.plan.length.as_secs_f64() / SENDING_FLOWS * PACE_MARGIN;
        let start = Instant::now();
        let mut sent = 0;
        for number in (0..).take_while(|_| !meter.is_stopped()) {
            let begun = Instant::now();
            let due = ((start.elapsed() + ROUND).as_secs_f64() * bytes_per_second) as usize;
            let mut lengths = vec![random.between(1, 4096) as usize];
            while sent + lengths.iter().sum::<usize>() < due && lengths.len() < ROUND_IMAGES_MAX {
                lengths.push(draw_length(&mut random));
            }
            sent += lengths.iter().sum::<usize>();
            round(number, &lengths)?;
            thread::sleep(ROUND.saturating_sub(begun.elapsed()));
        }
        Ok(())
    }
}

/// Thumbnails, photographs, and some images of several chunks.
fn draw_length(random: &mut Random) -> usize {
    let length = match random.between(0, 99) {
        0..30 => random.between(4 << 10, 64 << 10),
        30..85 => random.between(64 << 10, 1 << 20),
        _ => random.between(1 << 20, 7 << 19),
    };
    length as usize
}

/// Whether `copy` is the image with this index in the backlog.
fn compare(backlog: &WaitingImages, index: usize, copy: Option<&ArrivedImage>) -> LedgerFindings {
    let sent = &backlog.ledger.sent()[index];
    let wrong = |what: &str| Some(format!("{}: {} {what}", backlog.name, sent.name));
    match copy.filter(|copy| copy.name == sent.name) {
        None => LedgerFindings { lost: 1, first: wrong("is not at its place"), ..LedgerFindings::default() },
        Some(copy) if copy.bytes != *sent.bytes => LedgerFindings {
            wrong_bytes: 1,
            first: wrong("has other bytes than were sent"),
            ..LedgerFindings::default()
        },
        Some(_) => LedgerFindings::default(),
    }
}
