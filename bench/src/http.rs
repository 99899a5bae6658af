//! `bench http`: images sent through HTTP, beside the same images sent by our own client, turn by turn.
//!
//! Both keep the same number of images in flight. After each turn everything that waits is deleted, so that every turn begins with the same
//! room.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use ::node::units;
use clap::Args;
use client::{Client, MemorySource, Options, Routing, Sender};
use cluster::Cluster;
use gateway::{Gateway, serve};
use proto::ids::InboxSeq;
use serde_json::json;

use crate::failure::failed;
use crate::node;
use crate::numbers::{median, table};

const PATIENCE: Duration = Duration::from_secs(60);
const RECEIVER: &str = "bench";
/// Part of the client's rate that HTTP must reach.
const BAR: f64 = 0.5;

/// `bench http`. Starts three nodes and a gateway on loopback.
#[derive(Args, Debug)]
pub struct HttpArguments {
    /// Size of each image.
    #[arg(long, default_value_t = 256 << 10, value_name = "SIZE", value_parser = units::size::<usize>)]
    size: usize,
    /// Images in flight.
    #[arg(long, default_value_t = 64, value_name = "N")]
    in_flight: usize,
    /// Turns of each.
    #[arg(long, default_value_t = 3, value_name = "N")]
    rounds: usize,
    /// Length of each turn.
    #[arg(long, default_value_t = 3.0, value_name = "SECONDS", value_parser = units::seconds)]
    seconds: f64,
    /// Directory for the nodes' data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR")]
    dir: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Measures and prints.
pub fn run(arguments: &HttpArguments) -> Result<(), String> {
    let setup = node::setup(&arguments.dir, 1)?;
    let cluster = Cluster::start(setup).map_err(|problem| problem.to_string())?;
    let options = cluster.options(Routing::Home, PATIENCE);
    let mut client = Client::new(options.clone()).map_err(|error| error.to_string())?;
    client.register(RECEIVER).map_err(|error| error.to_string())?;
    let listener = TcpListener::bind("127.0.0.1:0").map_err(failed("listen"))?;
    let (spool, report) = (cluster.folder().to_owned(), Arc::new(|| json!({})));
    let gateway = Gateway { options: options.clone(), spool, names: Vec::new(), report, node: None, metrics: None };
    let door = serve(listener, gateway).map_err(|error| error.to_string())?;
    let image = cluster::ledger::bytes_of(1, arguments.size.max(1));
    let duration = Duration::from_secs_f64(arguments.seconds.clamp(0.1, 3600.0));
    let in_flight = arguments.in_flight.max(1);
    let (mut own, mut http) = (Vec::new(), Vec::new());
    for round in 0..=arguments.rounds.max(1) {
        let rates =
            [by_client(&options, &image, in_flight, duration)?, by_http(door.address(), &image, in_flight, duration)?];
        let inbox = client.inbox(RECEIVER).map_err(|error| error.to_string())?;
        client.drop_images(&inbox, InboxSeq(u64::MAX), |_| {}).map_err(|error| error.to_string())?;
        // The first round only warms up.
        if round > 0 {
            own.push(rates[0]);
            http.push(rates[1]);
        }
    }
    let (own, http) = (median(&mut own), median(&mut http));
    if arguments.json {
        println!("{:#}", json!({ "image_bytes": arguments.size, "client": own, "http": http, "bar": BAR }));
        return Ok(());
    }
    println!("images of {} bytes, {in_flight} in flight; medians of {} rounds", arguments.size, arguments.rounds);
    let verdict = format!("{:.0} %: {}", BAR * 100.0, if http >= BAR * own { "met" } else { "NOT met" });
    let rows = [
        vec!["client".to_owned(), format!("{own:.0}"), "-".to_owned(), "-".to_owned()],
        vec!["HTTP".to_owned(), format!("{http:.0}"), format!("{:.0} %", http / own * 100.0), verdict],
    ];
    println!("{}", table(&["", "images/s", "of the client", "bar"], &rows));
    Ok(())
}

/// Accepted images a second.
fn by_client(options: &Options, image: &Arc<Vec<u8>>, in_flight: usize, duration: Duration) -> Result<f64, String> {
    let sender = Sender::connect(options.clone(), "bench").map_err(|error| error.to_string())?;
    let submit = || sender.submit(Arc::new(MemorySource(image.clone())), "a.png", &[RECEIVER.to_owned()]);
    let (start, mut count) = (Instant::now(), 0);
    let mut flying = std::collections::VecDeque::new();
    while start.elapsed() < duration || !flying.is_empty() {
        while flying.len() < in_flight && start.elapsed() < duration {
            flying.push_back(submit().map_err(|error| error.to_string())?);
        }
        if let Some(first) = flying.pop_front() {
            first.wait().map_err(|error| error.to_string())?;
            count += 1;
        }
    }
    Ok(f64::from(count) / start.elapsed().as_secs_f64())
}

/// The same with one connection for each image in flight.
fn by_http(address: SocketAddr, image: &Arc<Vec<u8>>, in_flight: usize, duration: Duration) -> Result<f64, String> {
    let start = Instant::now();
    let sending = |_| {
        let image = image.clone();
        thread::spawn(move || post(address, &image, start + duration))
    };
    let threads: Vec<_> = (0..in_flight).map(sending).collect();
    let mut count = 0;
    for thread in threads {
        count += thread.join().map_err(|_| "a sender panicked".to_owned())??;
    }
    Ok(f64::from(count) / start.elapsed().as_secs_f64())
}

/// Sends until the time is up. Returns how many images were accepted.
fn post(address: SocketAddr, image: &[u8], until: Instant) -> Result<u32, String> {
    let stream = TcpStream::connect(address).map_err(failed("connect"))?;
    stream.set_nodelay(true).map_err(failed("connect"))?;
    let (mut writer, mut reader) = (stream.try_clone().map_err(failed("connect"))?, BufReader::new(stream));
    let head = format!(
        "POST /v1/images?from=bench-http&to={RECEIVER}&name=a.png HTTP/1.1\r\nHost: {address}\r\nContent-Length: {}\r\n\r\n",
        image.len()
    );
    let mut count = 0;
    while Instant::now() < until {
        writer.write_all(head.as_bytes()).and_then(|()| writer.write_all(image)).map_err(failed("send"))?;
        let (mut status, mut length) = (String::new(), 0);
        reader.read_line(&mut status).map_err(failed("receive"))?;
        loop {
            let mut line = String::new();
            reader.read_line(&mut line).map_err(failed("receive"))?;
            let Some((name, value)) = line.trim().split_once(':') else { break };
            if name.eq_ignore_ascii_case("content-length") {
                length = value.trim().parse().map_err(|_| "no length".to_owned())?;
            }
        }
        let mut body = vec![0; length];
        reader.read_exact(&mut body).map_err(failed("receive"))?;
        if !status.contains(" 201 ") {
            return Err(format!("{} {}", status.trim(), String::from_utf8_lossy(&body)));
        }
        count += 1;
    }
    Ok(count)
}
