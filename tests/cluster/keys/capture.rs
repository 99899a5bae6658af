//! Listens to all traffic on loopback while an image with a known marker is sent: with keys or a seal, the marker never appears.

use std::io::Read;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cluster::{Cluster, Problem, Setup, problem};
use heliograph::{Client, Image, Inbox, Options, Routing, Sender};
use seal::Keys;
use socket2::{Domain, Protocol, Socket, Type};

use crate::fixture::{Fixture, HELIO, TIMEOUT, ensure};

/// All protocols, in the byte order of the network.
const EVERYTHING: i32 = 0x0300;

/// With keys, and without them, to know that the marker would be found.
pub fn run(_: bool) -> Result<String, Problem> {
    let Ok(listener) = Socket::new(Domain::PACKET, Type::RAW, Some(Protocol::from(EVERYTHING))) else {
        return Ok("not run: only root may listen to the traffic of this machine".to_owned());
    };
    drop(listener);
    let fixture = Fixture::make(&[])?;
    let secret = marked(fixture.cluster.options(Routing::Any, TIMEOUT), "secret", None)?;
    // For comparison.
    let open = Cluster::start(Setup { makes_keys: false, ..Setup::shaped(HELIO) })?;
    let readable = marked(open.options(Routing::Any, TIMEOUT), "open", None)?;
    let sealed = marked(open.options(Routing::Any, TIMEOUT), "sealed", Some(&Keys::generate()))?;
    ensure(sealed == 0, || format!("the marker of a sealed image was sent {sealed} times"))?;
    ensure(readable > 0, || "the marker is not found without encryption either".to_owned())?;
    ensure(secret == 0, || format!("the marker was sent in the clear {secret} times"))?;
    Ok(format!("a marked image appears 0 times in the traffic with keys or a seal, and {readable} times without"))
}

/// How often the marker of an image was seen while it was sent and received.
fn marked(options: Options, purpose: &str, keys: Option<&Keys>) -> Result<usize, Problem> {
    let marker = format!("marker of process {} for {purpose}", std::process::id());
    let mut listener =
        Socket::new(Domain::PACKET, Type::RAW, Some(Protocol::from(EVERYTHING))).map_err(problem("listen"))?;
    listener.set_read_timeout(Some(Duration::from_millis(100))).map_err(problem("listen"))?;
    listener.set_recv_buffer_size(64 << 20).map_err(problem("listen"))?;
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let listening = scope.spawn(|| {
            let mut found = 0;
            let mut frame = vec![0; 256 << 10];
            let mut ends = None;
            // Nodes always talk. What was sent before the end is in the queue of the socket.
            while ends.is_none_or(|ends| Instant::now() < ends) {
                if is_over.load(Ordering::Relaxed) {
                    ends.get_or_insert_with(|| Instant::now() + Duration::from_millis(300));
                }
                let count = listener.read(&mut frame).unwrap_or(0);
                found += frame[..count].windows(marker.len()).filter(|part| *part == marker.as_bytes()).count();
            }
            found
        });
        let passed = pass(options, purpose, &marker, keys);
        is_over.store(true, Ordering::Relaxed);
        let found = listening.join().map_err(|_| Problem("the listener panicked".into()))?;
        passed.map(|()| found)
    })
}

fn pass(options: Options, receiver: &str, marker: &str, keys: Option<&Keys>) -> Result<(), Problem> {
    let seal = keys.map(Keys::public).unwrap_or_default();
    Client::new(options.clone())
        .and_then(|mut client| client.register_sealed(receiver, &seal))
        .map_err(problem("register"))?;
    let sender = Sender::connect(options.clone(), "camera").map_err(problem("connect"))?;
    let bytes = marker.as_bytes().repeat(1000);
    let sent = sender.start(Image::from_bytes(bytes.clone(), marker).to([receiver]));
    sent.map_err(problem("submit"))?.wait().map_err(problem("send"))?;
    let mut inbox = Inbox::open(options, receiver).map_err(problem("open"))?;
    let delivery = inbox.receive(TIMEOUT).map_err(problem("receive"))?;
    let delivery = match keys {
        Some(keys) => delivery.and_then(|delivery| delivery.open(keys).ok()),
        None => delivery,
    };
    ensure(delivery.is_some_and(|delivery| delivery.bytes == bytes), || "another image arrived".to_owned())
}
