//! Many clients, slow clients, and clients that die.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::ledger::bytes_of;
use cluster::timeout::LONG_TIMEOUT;
use cluster::timeout::TIMEOUT;
use cluster::{ArrivedImage, Cluster, Ledger, NodeProcess, Problem, problem};
use heliograph::connecting::connection::Connection;
use heliograph::{Image, Inbox, MemorySource, Routing, Sender};
use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::ids::{ClusterId, ImageId, InboxSeq};

use crate::HELIO;
use crate::case::Case;
use crate::load::{Plan, Tally, register};

/// File descriptors for one busy client, and for everything else.
const FILES_PER_CLIENT: u64 = 4;
const FILES_APART: u64 = 512;

/// Idle connections to all nodes and busy senders, while nodes are killed and paused.
pub fn connections(case: &mut Case) -> Result<(), Problem> {
    let (idle, busy) = case.scale((2_000, 200), (400, 40));
    let needed = idle as u64 + busy as u64 * FILES_PER_CLIENT + FILES_APART;
    if let Err(limit) = cluster::process::allow_files(needed) {
        let remedy = format!("needs {needed} open files, {limit} are allowed: ulimit -Hn {needed}");
        case.outcome.not_run.push(format!("{idle} idle and {busy} busy connections: {remedy}"));
        return Ok(());
    }
    let mut cluster = case.cluster()?;
    let mut idlers: Vec<(u64, Connection)> = Vec::new();
    for at in 0..idle {
        case.check_interrupt()?;
        let number = 1 + at as u64 % 3;
        idlers.push((number, open(&cluster, number)?));
    }
    case.outcome.seen.push(("idle connection".to_owned(), idle as u64));
    case.outcome.seen.push(("busy connection".to_owned(), busy as u64));
    let plan = Plan { senders: busy, window: 2, receivers: 12, pace: 120, bytes_max: 1 << 20 };
    let load = case.load(&cluster, plan)?;
    for round in 0..case.scale(2, 1) {
        load.wait_accepted(busy, "with many connections")?;
        let victim = case.random.one(&cluster.numbers());
        if round % 2 == 0 {
            cluster.kill(victim)?;
            load.wait_accepted(busy / 2, "with many connections and one node down")?;
            cluster.start_node(victim)?;
            case.count("kill -9 with all connections");
        } else {
            cluster.process(victim).pause().map_err(problem("SIGSTOP"))?;
            case.pass(1_500, 3_000)?;
            cluster.process(victim).resume().map_err(problem("SIGCONT"))?;
            case.count("SIGSTOP with all connections");
        }
        case.wait_back(&mut cluster, "kill -9")?;
        for (number, connection) in idlers.iter_mut().filter(|(number, _)| cluster.is_running(*number)) {
            case.check_interrupt()?;
            if round % 2 == 0 && *number == victim {
                *connection = open(&cluster, *number)?;
            } else {
                ping(connection).map_err(problem(format!("an idle connection to node {number}")))?;
            }
        }
    }
    case.outcome.add(load.finish(case.scale(1_500, 200))?);
    cluster.check_alive()
}

fn open(cluster: &Cluster, number: u64) -> Result<Connection, Problem> {
    let address = &cluster.address(number).client;
    Connection::open(address, cluster.administrator().as_ref(), CoreSelector::Any, ClusterId::UNKNOWN, TIMEOUT)
        .map(|(connection, _)| connection)
        .map_err(|failure| Problem(format!("connecting to node {number}: {failure:?}")))
}

fn ping(connection: &mut Connection) -> Result<(), Problem> {
    connection.send(&ClientRequest::Ping, &[]).and_then(|()| connection.flush()).map_err(problem("ping"))?;
    let mut body = Vec::new();
    loop {
        match connection.receive(&mut body, Some(TIMEOUT)).map_err(problem("no answer"))? {
            Some(ClientReply::Pong) => return Ok(()),
            // News of the ring.
            Some(_) => {}
            None => return Err(Problem(format!("no answer within {TIMEOUT:?}"))),
        }
    }
}

/// One receiver is slow, another opens its inbox and never reads. The others still get their images, and the memory of the
/// nodes stays bounded.
pub fn slow_receivers(case: &mut Case) -> Result<(), Problem> {
    // Resident memory of a node with one core. Its cache has 8 MiB; the images for the stalled receiver are many times that.
    const MEMORY_BYTES_MAX: u64 = 400 << 20;
    // What each further core may add.
    const CORE_BYTES_MAX: u64 = 32 << 20;
    let mut cluster = case.any_cluster()?;
    let names = ["slow".to_owned(), "stalled".to_owned()];
    register(&cluster, &names)?;
    let load = case.load(&cluster, Plan::usual(50))?;
    let mut ledger = Ledger::new();
    let mut slow = Inbox::open(cluster.options(Routing::Any, LONG_TIMEOUT), "slow").map_err(problem("inbox slow"))?;
    let mut stalled = Some(open_stalled(&cluster)?);
    case.count("receiver that never reads");
    case.count("slow receiver");
    let sender =
        Sender::connect(cluster.options(Routing::Rotate, LONG_TIMEOUT), "patient").map_err(problem("sender"))?;
    let mut taken = Vec::new();
    for image in 0..case.scale(220, 30) {
        case.check_interrupt()?;
        let name = format!("slow-{image}");
        let bytes = bytes_of(case.random.number(), case.random.between(500_000, 1_500_000) as usize);
        let number = ledger.begin(&name, &names, bytes.clone());
        let sent = sender
            .start(Image::new(Arc::new(MemorySource(bytes))).named(&name).to(&names))
            .and_then(|pending| pending.wait());
        let receipt = sent.map_err(problem(format!("sending {name} to slow receivers")))?;
        ledger.accepted_as(number, receipt.image);
        load.wait_accepted(2, "beside slow receivers")?;
        if image % 4 == 0 {
            case.pass(50, 150)?;
            taken.extend(take(&mut slow, Duration::from_millis(500))?);
        }
    }
    let mut memory = 0;
    for number in cluster.numbers() {
        memory = memory.max(resident_bytes(cluster.process(number).id())?);
    }
    case.outcome.notes.push(format!("largest node beside slow receivers: {} MiB of memory", memory >> 20));
    if memory > MEMORY_BYTES_MAX + u64::from(case.shape.cores - 1) * CORE_BYTES_MAX {
        return Err(Problem(format!("a node takes {memory} bytes of memory beside slow receivers")));
    }
    // The stalled receiver leaves, and another one takes over its inbox.
    drop(stalled.take());
    let mut tally = Tally { accepted: ledger.sent().len(), ..Tally::default() };
    while ledger.findings("slow", &taken).lost > 0 {
        match take(&mut slow, LONG_TIMEOUT)? {
            Some(received) => taken.push(received),
            None => break,
        }
    }
    tally.findings.add(ledger.findings("slow", &taken));
    let options = cluster.options(Routing::Any, LONG_TIMEOUT);
    let received = cluster::ledger::receive_some(options, "stalled", ledger.due("stalled"), LONG_TIMEOUT)?;
    tally.findings.add(ledger.findings("stalled", &received));
    case.outcome.add(tally);
    case.outcome.add(load.finish(case.scale(600, 150))?);
    cluster.check_alive()
}

fn take(inbox: &mut Inbox, timeout: Duration) -> Result<Option<ArrivedImage>, Problem> {
    let Some(delivery) = inbox.receive(timeout).map_err(problem("inbox slow"))? else { return Ok(None) };
    let head = delivery.head;
    inbox.acknowledge(head.seq).map_err(problem("inbox slow"))?;
    let at = Instant::now();
    Ok(Some(ArrivedImage { seq: head.seq, image: head.image, name: head.name, bytes: delivery.bytes, at }))
}

/// Opens the inbox at its home with unlimited credit, and then does nothing.
fn open_stalled(cluster: &Cluster) -> Result<Connection, Problem> {
    for number in cluster.numbers() {
        let mut connection = open(cluster, number)?;
        let request = ClientRequest::OpenInbox {
            name: "stalled".to_owned(),
            credit: u64::MAX / 2,
            resume_seq: InboxSeq(0),
            resume_from: 0,
        };
        connection.send(&request, &[]).and_then(|()| connection.flush()).map_err(problem("opening an inbox"))?;
        let mut body = Vec::new();
        if let Ok(Some(ClientReply::InboxOpened { .. })) = connection.receive(&mut body, Some(TIMEOUT)) {
            return Ok(connection);
        }
    }
    Err(Problem("no node opens the inbox \"stalled\"".into()))
}

fn resident_bytes(process: u32) -> Result<u64, Problem> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).map_err(problem("memory of a node"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kibibytes = line.and_then(|line| line.trim().strip_suffix(" kB")).and_then(|number| number.parse::<u64>().ok());
    kibibytes.map(|number| number << 10).ok_or_else(|| Problem(format!("no VmRSS in {status:?}")))
}

/// `helio send` and `helio inbox` are killed in the middle of chunks. An image that its sender did not finish arrives whole
/// or not at all, and its bytes are freed. An image that its receiver did not finish comes again. No file is there twice or
/// in part.
pub fn killed_clients(case: &mut Case) -> Result<(), Problem> {
    const UPLOAD_IDLE: &str = "upload_idle_seconds = 3";
    let mut setup = case.setup(case.shape.nodes, Vec::new());
    setup.settings.push(UPLOAD_IDLE.to_owned());
    let mut cluster = case.start(setup)?;
    // Without history, all bytes that stay are those of unfinished images.
    cluster.stop_retaining()?;
    register(&cluster, &["gallery".to_owned()])?;
    let sent = case.path("sent");
    let out = case.path("received");
    for folder in [&sent, &out] {
        fs::create_dir_all(folder).map_err(problem("cannot make a folder"))?;
    }
    let log = case.path("clients.log");
    let mut ledger = Ledger::new();
    let mut tally = Tally::default();
    for round in 0..case.scale(32, 8) {
        case.check_interrupt()?;
        let name = format!("image-{round}.png");
        let length = case.random.between(6 << 20, 24 << 20) as usize;
        let bytes = bytes_of(case.random.number(), length);
        let path = sent.join(&name);
        fs::write(&path, bytes.as_slice()).map_err(problem("cannot write an image"))?;
        let number = ledger.begin(&name, &["gallery".to_owned()], bytes);
        let mut sending = command(&cluster, &["send", "--from", "camera", "--to", "gallery"]);
        let mut sending = NodeProcess::start(sending.arg(&path), &log).map_err(problem("helio send"))?;
        let mut receiving = command(&cluster, &["inbox", "gallery", "--follow", "--out"]);
        let mut receiving = NodeProcess::start(receiving.arg(&out), &log).map_err(problem("helio inbox"))?;
        case.pass(5, case.scale(150, 250))?;
        match sending.ended().map_err(problem("helio send"))? {
            Some(status) if status.success() => accept(&mut ledger, number, &mut tally),
            Some(status) => return Err(Problem(format!("helio send {name}: {status}; see {}", log.display()))),
            None if round % 4 == 3 => {
                // One in four may finish, so that there is always something to receive.
                let status = sending.wait(LONG_TIMEOUT).map_err(problem("helio send"))?;
                if !status.is_some_and(|status| status.success()) {
                    return Err(Problem(format!("helio send {name}: {status:?}; see {}", log.display())));
                }
                accept(&mut ledger, number, &mut tally);
            }
            None => {
                sending.kill().map_err(problem("helio send"))?;
                case.count("kill -9 of a sender inside an image");
            }
        }
        if let Some(status) = receiving.ended().map_err(problem("helio inbox"))? {
            return Err(Problem(format!("helio inbox ended by itself: {status}; see {}", log.display())));
        }
        receiving.kill().map_err(problem("helio inbox"))?;
        case.count("kill -9 of a receiver");
        fs::remove_file(&path).map_err(problem("cannot remove an image"))?;
    }
    // The last receiver runs until nothing comes any more.
    cluster::run(command(&cluster, &["inbox", "gallery", "--wait", "3", "--out"]).arg(&out)).result()?;
    tally.findings = ledger.findings("gallery", &read_folder(&out)?);
    case.outcome.add(tally);
    cluster.wait_for("bytes of unfinished images are freed", LONG_TIMEOUT, |cluster| {
        for number in cluster.numbers() {
            let held: u64 = cluster.status(number)?.cores.iter().map(|core| core.image_bytes).sum();
            if held > 0 {
                return Err(Problem(format!("node {number} holds {held} bytes")));
            }
        }
        Ok(())
    })?;
    cluster.check_alive()
}

fn accept(ledger: &mut Ledger, number: usize, tally: &mut Tally) {
    ledger.accepted(number);
    tally.accepted += 1;
}

pub fn command(cluster: &Cluster, arguments: &[&str]) -> Command {
    let mut command = cluster.client_command(HELIO);
    command.args(arguments);
    command.stdout(Stdio::null());
    command
}

/// The images in the files of `helio inbox`, in the order of their names: "000000000012-image-3.png".
pub fn read_folder(folder: &Path) -> Result<Vec<ArrivedImage>, Problem> {
    let mut received = Vec::new();
    for entry in fs::read_dir(folder).map_err(problem("the received files"))? {
        let path = entry.map_err(problem("the received files"))?.path();
        let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if file.starts_with('.') {
            continue;
        }
        let parts = file.split_once('-').and_then(|(place, name)| Some((place.parse().ok()?, name.to_owned())));
        let (place, name) = parts.ok_or_else(|| Problem(format!("a file {file:?} among the received ones")))?;
        let bytes = fs::read(&path).map_err(problem(format!("reading {}", path.display())))?;
        let seq = InboxSeq(place);
        let image = ImageId::default();
        let at = Instant::now();
        received.push(ArrivedImage { seq, image, name, bytes, at });
    }
    received.sort_by_key(|received| received.seq);
    Ok(received)
}
