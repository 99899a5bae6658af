//! What a client with a valid key can do to others. Each attack was harmful once. A victim sends small images meanwhile: none may be
//! refused, the nodes may not grow without bound, and its latency is printed.
//!
//! The attacker runs on the same two CPUs as the nodes, whenever they have nothing else to do: its own work is not the point.

use std::collections::BTreeMap;
use std::fs;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cluster::{Problem, problem};
use heliograph::connecting::actions::Welcome;
use heliograph::connecting::connection::Connection;
use heliograph::{Credentials, Image, MemorySource, Sender};
use proto::client::{Begin, ChunkHead, ClientReply, ClientRequest, CoreSelector};
use proto::codec::{Encoder, encode_client_request};
use proto::description::Description;
use proto::ids::{ClusterId, Fingerprint, ImageId, InboxSeq, RequestId, Sequence, SessionId};
use proto::limits::{CHUNK_BYTES_MAX, PROTOCOL_VERSION_MAX, PROTOCOL_VERSION_MIN};
use proto::tls::ANY_NODE;

use crate::fixture::{Fixture, TIMEOUT, Wire, ensure};

/// How long the victim is watched, before and during an attack.
const WATCH: Duration = Duration::from_secs(4);
/// A victim that waits for so long is shut out. Smaller differences may come from the machine.
const SHUT_OUT: Duration = Duration::from_millis(500);
/// All nodes together may grow by so much.
const GROWTH_MIB_MAX: u64 = 1000;

/// The attacker: as long as `is_on`, it does its worst. Returns what it reached.
type Attack = fn(&Fixture, &AtomicBool) -> Result<String, Problem>;

const ATTACKS: [(&str, Attack); 9] = [
    ("announces images for invented receivers", announce),
    ("sends in the victim's session", steal_session),
    ("announces chunks that never come", promise_chunks),
    ("asks for the status without end", ask),
    ("opens idle connections", idle),
    ("opens inboxes and does not read", hoard),
    ("invents names and sessions", invent),
    ("fills an inbox that nobody reads", fill_inbox),
    ("fills the log with probes", probe),
];

/// Runs all of them.
pub fn run(_: bool) -> Result<String, Problem> {
    let fixture = Fixture::make(&["client_percent = 25"])?;
    fixture.helio(&["cluster", "set", "--inbox-images-max", "20000"])?;
    fixture.client("victim", &[])?;
    fixture.client("attacker", &["--send-to", "*", "--send-as", "attacker*", "--receive", "attacker*"])?;
    let mut administrator = fixture.administrator()?;
    for name in ["victim", "attacker"] {
        administrator.register(name).map_err(problem("register"))?;
    }
    let sender =
        Sender::connect(fixture.options(&fixture.file("victim.pem")), "victim").map_err(problem("the victim"))?;
    prepare(&fixture)?;
    let mut said = Vec::new();
    let mut worst = Ok(());
    for (what, attack) in ATTACKS {
        let before = watch(&sender)?;
        let memory = memory(&fixture)?;
        let is_on = AtomicBool::new(true);
        let (during, reached) = thread::scope(|scope| {
            let attacking = scope.spawn(|| {
                give_way()?;
                attack(&fixture, &is_on)
            });
            let during = watch(&sender);
            is_on.store(false, Ordering::Relaxed);
            (during, attacking.join().map_err(|_| Problem("the attacker panicked".into())))
        });
        let during = during?;
        let reached = reached??;
        let grown = self::memory(&fixture)?.saturating_sub(memory) >> 20;
        let line = format!(
            "{what}: {reached}; the victim's p99 {:.1} ms, before {:.1} ms; nodes grew by {grown} MiB",
            during.as_secs_f64() * 1e3,
            before.as_secs_f64() * 1e3
        );
        println!("{line}");
        if during > SHUT_OUT || grown > GROWTH_MIB_MAX {
            worst = Err(Problem(format!("too much: {line}")));
        }
        said.push(line);
    }
    worst.map(|()| format!("{} attacks", said.len()))
}

/// From now on this thread and those that it starts run only when a CPU has nothing else to do.
fn give_way() -> Result<(), Problem> {
    let own = rustix::thread::gettid().as_raw_nonzero().to_string();
    let status = Command::new("chrt").args(["--idle", "--pid", "0", &own]).stdout(Stdio::null()).status();
    let is_done = status.is_ok_and(|status| status.success());
    ensure(is_done, || "cannot lower the attacker's priority: is chrt (util-linux) installed?".into())
}

/// The 99th percentile of the time that an image takes to be accepted.
fn watch(sender: &Sender) -> Result<Duration, Problem> {
    let start = Instant::now();
    let mut times = Vec::new();
    while start.elapsed() < WATCH {
        let begun = Instant::now();
        let source = Arc::new(MemorySource(Arc::new(vec![5; 1000])));
        let pending = sender.start(Image::new(source).named("a.png").to(["victim"])).map_err(problem("submit"))?;
        pending.wait().map_err(problem("the victim's image"))?;
        times.push(begun.elapsed());
        thread::sleep(Duration::from_millis(2));
    }
    times.sort_unstable();
    Ok(times[times.len() * 99 / 100])
}

/// Bytes that all nodes have in memory.
fn memory(fixture: &Fixture) -> Result<u64, Problem> {
    let cluster = &fixture.cluster;
    let of = |number: u64| {
        let status = fs::read_to_string(format!("/proc/{}/status", cluster.process_id(number)?)).ok()?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
        line.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok()
    };
    let all: Option<Vec<u64>> = cluster.numbers().into_iter().map(of).collect();
    Ok(all.ok_or_else(|| Problem("no memory of a node".into()))?.iter().sum::<u64>() * 1024)
}

fn connect(fixture: &Fixture, number: u64) -> Result<(Connection, Welcome), Problem> {
    let options = fixture.options(&fixture.file("attacker.pem"));
    let address = &fixture.cluster.address(number).client;
    Connection::open(address, options.key.as_ref(), CoreSelector::Any, ClusterId::UNKNOWN, TIMEOUT)
        .map_err(|error| Problem(format!("the attacker cannot connect: {error:?}")))
}

/// Sends without waiting, reads what has come, and counts answers by kind.
fn flood(
    fixture: &Fixture,
    is_on: &AtomicBool,
    mut next: impl FnMut(u64, &Welcome) -> ClientRequest,
) -> Result<BTreeMap<&'static str, u64>, Problem> {
    let mut answers = BTreeMap::new();
    let mut sent = 0;
    while is_on.load(Ordering::Relaxed) {
        let (mut connection, welcome) = connect(fixture, 1 + sent % 3)?;
        let mut body = Vec::new();
        'open: while is_on.load(Ordering::Relaxed) {
            for _ in 0..200 {
                sent += 1;
                if connection.send(&next(sent, &welcome), &[]).is_err() {
                    break 'open;
                }
            }
            if connection.flush().is_err() {
                break;
            }
            while let Ok(Some(reply)) = connection.receive(&mut body, Some(Duration::from_millis(1))) {
                *answers.entry(kind(&reply)).or_default() += 1;
                if !connection.has_buffered() {
                    break;
                }
            }
        }
        *answers.entry("sent").or_default() = sent;
    }
    Ok(answers)
}

fn kind(reply: &ClientReply) -> &'static str {
    match reply {
        ClientReply::Failure { .. } | ClientReply::Refused { .. } => "refused",
        ClientReply::Registered { .. } | ClientReply::SessionOpened { .. } => "opened",
        ClientReply::Status { .. } | ClientReply::Done { .. } => "answered",
        _ => "other",
    }
}

fn begin(session: u64, key: u128, sequence: u64, receiver: String, cluster: ClusterId) -> ClientRequest {
    ClientRequest::Begin(Begin {
        proof: 0,
        key,
        cluster,
        image: ImageId { session: SessionId(session), sequence: Sequence(sequence) },
        low_water: Sequence(if sequence > 1 << 30 { sequence } else { 1 }),
        sender: "attacker".to_owned(),
        receivers: vec![receiver],
        fingerprint: Fingerprint { length: 1000, checksum: sequence },
        description: Description::named("a.png"),
        resumes: true,
        origin: None,
        seals: 0,
        after: None,
        input: None,
        reuses_input: false,
        output: 0,
    })
}

fn announce(fixture: &Fixture, is_on: &AtomicBool) -> Result<String, Problem> {
    let answers = flood(fixture, is_on, |number, welcome| {
        begin(1 + number % 50, 1, 1 + number / 50, format!("nobody-{number}"), welcome.cluster)
    })?;
    Ok(format!("{answers:?}"))
}

fn steal_session(fixture: &Fixture, is_on: &AtomicBool) -> Result<String, Problem> {
    // All sessions are tried, the victim's among them.
    let answers = flood(fixture, is_on, |number, welcome| {
        begin(1 + number % 100, 1, 1 << 40, "attacker".to_owned(), welcome.cluster)
    })?;
    Ok(format!("{answers:?}"))
}

/// A frame that announces a chunk, without its bytes.
fn promise() -> Vec<u8> {
    let image = ImageId { session: SessionId(1), sequence: Sequence(1) };
    let mut bytes = Vec::new();
    let head = ClientRequest::Chunk(ChunkHead { image, offset: 0, crc32: 1 });
    encode_client_request(&mut Encoder::new(), &head, CHUNK_BYTES_MAX, &mut bytes);
    bytes
}

fn wires(
    fixture: &Fixture,
    count: usize,
    then: &[u8],
    goes_on: impl Fn() -> bool,
) -> Result<(Vec<Wire>, usize), Problem> {
    let credentials = Credentials::load(&fixture.file("attacker.pem")).map_err(problem("the attacker's key"))?;
    let hello = ClientRequest::Hello {
        version_min: PROTOCOL_VERSION_MIN,
        version_max: PROTOCOL_VERSION_MAX,
        cluster: ClusterId::UNKNOWN,
        target: CoreSelector::Any,
        credentials: credentials.token().to_vec(),
    };
    let mut bytes = Vec::new();
    encode_client_request(&mut Encoder::new(), &hello, 0, &mut bytes);
    bytes.extend_from_slice(then);
    let mut open = Vec::new();
    let mut refused = 0;
    for number in 0..count {
        if !goes_on() {
            break;
        }
        let address = &fixture.cluster.address(1 + number as u64 % 3).client;
        match Wire::open(address, &credentials, ANY_NODE).and_then(|mut wire| wire.write(&bytes).map(|()| wire)) {
            Ok(wire) => open.push(wire),
            Err(_) => refused += 1,
        }
    }
    Ok((open, refused))
}

fn hold(is_on: &AtomicBool) {
    while is_on.load(Ordering::Relaxed) {
        thread::sleep(Duration::from_millis(20));
    }
}

fn promise_chunks(fixture: &Fixture, is_on: &AtomicBool) -> Result<String, Problem> {
    // All are opened even on a busy machine, and stay until the nodes count their chunks as slow.
    let (open, refused) = wires(fixture, 780, &promise(), || true)?;
    thread::sleep(WATCH);
    hold(is_on);
    Ok(format!("{} connections, {refused} refused", open.len()))
}

fn idle(fixture: &Fixture, is_on: &AtomicBool) -> Result<String, Problem> {
    let (open, refused) = wires(fixture, 5000, &[], || is_on.load(Ordering::Relaxed))?;
    hold(is_on);
    // The victim can still begin anew.
    let victim =
        Sender::connect(fixture.options(&fixture.file("victim.pem")), "victim").map_err(problem("a new session"))?;
    drop(victim);
    Ok(format!("{} connections, {refused} refused", open.len()))
}

fn ask(fixture: &Fixture, is_on: &AtomicBool) -> Result<String, Problem> {
    let answers = flood(fixture, is_on, |number, _| ClientRequest::Status { request: RequestId(number) })?;
    Ok(format!("{answers:?}"))
}

fn hoarders() -> Vec<String> {
    (0..60).map(|number| format!("attacker-{number}")).collect()
}

/// Something to receive for all of them.
fn prepare(fixture: &Fixture) -> Result<(), Problem> {
    let names = hoarders();
    let mut administrator = fixture.administrator()?;
    for name in &names {
        administrator.register(name).map_err(problem("register"))?;
    }
    let options = fixture.options(&fixture.file("attacker.pem"));
    let sender = Sender::connect(options, "attacker").map_err(problem("connect"))?;
    let image = Arc::new(MemorySource(Arc::new(vec![9; 12 << 20])));
    let pending = sender.start(Image::new(image).named("a.png").to(&names)).map_err(problem("submit"))?;
    pending.wait().map_err(problem("a large image"))?;
    // Until the inbox is full, this is a load like any other, and slows everybody as such.
    fill(&sender, |refused| refused > 0).map(drop)
}

fn hoard(fixture: &Fixture, is_on: &AtomicBool) -> Result<String, Problem> {
    let names = hoarders();
    let open = |name: &String| {
        let options = fixture.options(&fixture.file("attacker.pem"));
        let target = CoreSelector::Client(name.clone());
        let mut opened = 0;
        let mut held = Vec::new();
        for number in fixture.cluster.numbers() {
            let address = &fixture.cluster.address(number).client;
            let Ok((mut connection, _)) =
                Connection::open(address, options.key.as_ref(), target.clone(), ClusterId::UNKNOWN, TIMEOUT)
            else {
                continue;
            };
            let request = ClientRequest::OpenInbox {
                name: name.clone(),
                credit: 15 << 20,
                resume_seq: InboxSeq(0),
                resume_from: 0,
            };
            opened += usize::from(connection.send(&request, &[]).and_then(|()| connection.flush()).is_ok());
            held.push(connection);
        }
        (opened, held)
    };
    let held: Vec<_> = names.iter().map(open).collect();
    hold(is_on);
    Ok(format!("{} inboxes", held.iter().map(|(opened, _)| opened).sum::<usize>() / 3))
}

fn invent(fixture: &Fixture, is_on: &AtomicBool) -> Result<String, Problem> {
    let answers = flood(fixture, is_on, |number, _| match number % 2 {
        0 => ClientRequest::Register {
            request: RequestId(number),
            name: format!("attacker-x{number}"),
            seal: String::new(),
        },
        _ => ClientRequest::OpenSession {
            request: RequestId(number),
            sender: "attacker".into(),
            key: number.into(),
            is_temporary: false,
        },
    })?;
    let opened = answers.get("opened").copied().unwrap_or_default();
    ensure(opened < 10_000, || format!("{opened} names and sessions in {WATCH:?}"))?;
    Ok(format!("{answers:?}"))
}

fn fill_inbox(fixture: &Fixture, is_on: &AtomicBool) -> Result<String, Problem> {
    let options = fixture.options(&fixture.file("attacker.pem"));
    let sender = Sender::connect(options, "attacker").map_err(problem("connect"))?;
    let (accepted, refused) = fill(&sender, |_| !is_on.load(Ordering::Relaxed))?;
    Ok(format!("{accepted} images, {refused} refused"))
}

/// Sends tiny images, many at a time, until it is enough. Returns how many were accepted and refused.
fn fill(sender: &Sender, is_enough: impl Fn(usize) -> bool) -> Result<(usize, usize), Problem> {
    let mut accepted = 0;
    let mut refused = 0;
    while !is_enough(refused) {
        let submit = |_| sender.start(Image::from_bytes(vec![1], "a.png").to(["attacker"]));
        let in_flight: Result<Vec<_>, _> = (0..256).map(submit).collect();
        for pending in in_flight.map_err(problem("submit"))? {
            match pending.wait() {
                Ok(_) => accepted += 1,
                Err(_) => refused += 1,
            }
        }
    }
    Ok((accepted, refused))
}

fn probe(fixture: &Fixture, is_on: &AtomicBool) -> Result<String, Problem> {
    let payload = vec![7; 1024];
    let answers = flood(fixture, is_on, |number, _| ClientRequest::Probe {
        request: RequestId(number),
        payload: payload.clone(),
    })?;
    ensure(!answers.contains_key("answered"), || format!("probes were committed: {answers:?}"))?;
    Ok(format!("{answers:?}"))
}
