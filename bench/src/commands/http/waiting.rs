//! Measures what idle receivers and workers cost a gateway, and how soon all of them are notified of an image.
//!
//! The gateway is a process of its own. Of ten clients, four listen to events and two hold a claim, each for its own inbox, and four
//! wait for a lease in one pool.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::NodeProcess;
use heliograph::{AsyncSender, Image, Rules, SharedConnection};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use crate::failure::{BenchError, failed};
use crate::harness::testbed::{TIMEOUT, Testbed};
use crate::measure::load;
use crate::traffic::sending::Workload;

const POOL: &str = "waiting";
/// Clients that begin at the same time.
const STARTS_MAX: u32 = 64;
/// Each wait is renewed at least once before the gateway is measured.
const IDLE: Duration = Duration::from_secs(5);

/// The gateway's resource use while all clients wait.
pub struct WaitingCost {
    clients: u32,
    threads: u64,
    /// Its peak memory.
    memory_bytes: u64,
    /// From the first image until each client has heard of one.
    served: Duration,
}

impl WaitingCost {
    pub fn text(&self) -> String {
        let WaitingCost { clients, threads, memory_bytes, served } = self;
        let megabytes = memory_bytes / 1_000_000;
        format!(
            "{clients} waiting receivers and workers: the gateway has {threads} threads and {megabytes} MB; an image for each took {served:.1?}"
        )
    }

    pub fn json(&self) -> Value {
        json!({ "clients": self.clients, "threads": self.threads, "memory_bytes": self.memory_bytes, "served_seconds": self.served.as_secs_f64() })
    }
}

/// Fails if this machine cannot hold this many waiting clients.
pub fn check(clients: u32) -> Result<(), BenchError> {
    let needed = u64::from(clients) * 3 / 2 + 256;
    cluster::process::allow_files(needed).map_err(|limit| {
        BenchError::Check(format!("{clients} waiting clients need {needed} open files, and the limit is {limit}"))
    })
}

pub fn measure(testbed: &Testbed, load: &Workload, clients: u32) -> Result<WaitingCost, BenchError> {
    let (printed, output) = std::io::pipe().map_err(failed("pipe"))?;
    let program = std::env::current_exe().map_err(failed("own executable"))?;
    let gateway = NodeProcess::spawn(
        Command::new(program).arg("gateway").args(&testbed.options.nodes).stdin(Stdio::piped()).stdout(output),
    );
    let gateway = gateway.map_err(failed("start a gateway"))?;
    let address =
        BufReader::new(printed).lines().find_map(|line| line.ok()?.parse().ok()).ok_or("the gateway did not start")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed("runtime"))?;
    let measuring = async { tokio::time::timeout(5 * TIMEOUT, crowd(testbed, load, &gateway, address, clients)).await };
    runtime.block_on(measuring).map_err(failed("waiting clients"))?
}

async fn crowd(
    testbed: &Testbed,
    load: &Workload,
    gateway: &NodeProcess,
    address: SocketAddr,
    clients: u32,
) -> Result<WaitingCost, BenchError> {
    let connection = SharedConnection::new(testbed.options.clone()).map_err(failed("connect"))?;
    connection.client().configure(POOL, true, Rules::default(), "").await.map_err(failed("register"))?;
    let starts = Arc::new(Semaphore::new(STARTS_MAX as usize));
    let mut waiting = JoinSet::new();
    for number in 0..clients {
        let start = starts.clone().acquire_owned().await.map_err(failed("start"))?;
        let mut client = connection.client();
        waiting.spawn(async move {
            client.register(&inbox_of(number)).await.map_err(failed("register"))?;
            wait(address, number, start).await.map_err(failed("a waiting client"))
        });
    }
    drop(starts.acquire_many(STARTS_MAX).await);
    tokio::time::sleep(IDLE.min(2 * load.duration)).await;
    if let Some(early) = waiting.try_join_next() {
        return Err(BenchError::Check(format!("a client has stopped waiting: {early:?}")));
    }
    let [threads, memory_kib] = ["Threads:", "VmHWM:"].map(|key| load::figure(gateway.id(), "status", key));
    if threads == 0 {
        return Err(BenchError::Check("the gateway has ended".to_owned()));
    }
    let sender = AsyncSender::connect(testbed.options.clone(), "bench").await.map_err(failed("connect"))?;
    // With its fingerprint, the sender need not ask for the public key of each receiver.
    let bytes = vec![1; 100];
    let fingerprint = proto::ids::Fingerprint { length: bytes.len() as u64, checksum: proto::checksum::crc64(&bytes) };
    let image = Image::from_bytes(bytes, "image").fingerprint(fingerprint);
    let began = Instant::now();
    for number in 0..clients {
        let pending = sender.start(image.clone().to([inbox_of(number)])).await;
        waiting.spawn(async { pending.map_err(failed("send"))?.await.map(drop).map_err(failed("send")) });
    }
    while let Some(ended) = waiting.join_next().await {
        ended.map_err(failed("a task"))??;
    }
    Ok(WaitingCost { clients, threads, memory_bytes: memory_kib * 1024, served: began.elapsed() })
}

fn inbox_of(number: u32) -> String {
    if number % 5 < 3 { format!("receiver-{number}") } else { POOL.to_owned() }
}

/// Returns when this client has heard of an image.
async fn wait(address: SocketAddr, number: u32, start: OwnedSemaphorePermit) -> std::io::Result<()> {
    let name = inbox_of(number);
    let (request, news) = match number % 5 {
        0 | 1 => (format!("GET /v1/inboxes/{name}/events"), "event: image"),
        2 => (format!("POST /v1/inboxes/{name}/claim"), r#""waiting":1"#),
        _ => (format!("PUT /v1/pools/{name}/leases/{number:016x}?wait_ms=20000"), r#""image":{"#),
    };
    let mut start = Some(start);
    loop {
        let mut stream = tokio::net::TcpStream::connect(address).await?;
        stream.write_all(format!("{request} HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes()).await?;
        // A worker gets no byte before its answer.
        start.take_if(|_| name == POOL);
        let mut lines = tokio::io::BufReader::with_capacity(512, stream).lines();
        let status = lines.next_line().await?.unwrap_or_default();
        start = None;
        while let Some(line) = lines.next_line().await? {
            if line.contains(news) {
                return Ok(());
            }
        }
        if !status.contains(" 200 ") || name != POOL {
            return Err(std::io::Error::other(format!("{request} has ended: {status}")));
        }
    }
}
