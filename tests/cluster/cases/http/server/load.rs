//! Clients that stall or send without end keep nobody else out, and take little memory.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use cluster::http::Answer;
use cluster::process::allow_files;
use flate2::Compression;
use flate2::write::GzEncoder;

use super::fixture::{Fixture, answer, connect, connect_tls, exchange, head};
use super::waits::narrow;
use crate::http::gateways::Judge;

const CROWD: usize = 1000;
const IMAGE_BYTES_MAX: usize = 8 << 20;
const MEMORY_BYTES_MAX: u64 = 256 << 20;

/// The most memory that a process has had.
fn peak_bytes(process: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim_end_matches("kB").trim().parse::<u64>().unwrap() << 10
}

/// Sends `start`, then `piece` again and again. The answer must come before twice the largest image was sent, beside what kernels hold.
fn flood(endpoint: SocketAddr, start: &str, piece: &[u8]) -> Answer {
    let mut stream = connect(endpoint);
    stream.write_all(start.as_bytes()).unwrap();
    for _ in 0..4 * IMAGE_BYTES_MAX / piece.len() {
        if stream.write_all(piece).is_err() {
            break;
        }
    }
    answer(&mut stream)
}

// With `--nocapture`, this also serves to measure the memory that stalled clients take in a gateway.
#[test]
fn thousand_stalled_clients_and_endless_requests_keep_nobody_from_sending() {
    allow_files(4 * CROWD as u64).unwrap();
    let fixture = Fixture::start(1, |_| vec![format!("--image-bytes-max={IMAGE_BYTES_MAX}")]);
    fixture.keys(&["gateway", "localhost"]).ok();
    let (process, endpoint) = fixture.gateway(&["--https-cert", &fixture.file("gateway-localhost.pem")]);
    let picture = cluster::ledger::bytes_of(1, 3_000_000);
    let send = || {
        let sent = exchange(
            &mut connect(endpoint),
            [fixture.post("localhost", picture.len(), "").as_bytes(), &picture].concat(),
        );
        assert_eq!(sent.status, 201, "{sent:?}");
    };
    send();

    // Each has sent a part of its body. Together that is more than the memory that the gateway may take.
    let stall = |number: usize| -> Box<dyn Read> {
        let key = if number % 4 < 2 { format!("Idempotency-Key: {number}\r\n") } else { String::new() };
        let head = fixture.post("localhost", 1_000_000, &key).replace("from=camera", &format!("from=camera-{number}"));
        let request = [head.as_bytes(), &picture[..if number.is_multiple_of(3) { 900_000 } else { 1000 }]].concat();
        if number.is_multiple_of(2) {
            let mut stream = connect_tls(endpoint, "localhost", &fixture.file("camera.pem")).unwrap();
            stream.write_all(&request).unwrap();
            return Box::new(stream);
        }
        let mut stream = connect(endpoint);
        stream.write_all(&request).unwrap();
        Box::new(stream)
    };
    let stalled: Vec<Box<dyn Read>> = (0..CROWD).map(stall).collect();
    let read = format!("GET /v1/inboxes/gallery/1 HTTP/1.1\r\nHost: localhost\r\n{}\r\n", fixture.bearer());
    let mut unread: Vec<TcpStream> = (0..300).map(|_| narrow(endpoint)).collect();
    for stream in &mut unread {
        stream.write_all(read.as_bytes()).unwrap();
    }
    send();
    assert!(unread.iter_mut().all(|stream| [200, 503].contains(&head(stream).status)));

    assert_eq!(flood(endpoint, "GET / HTTP/1.1\r\n", b"Header: value\r\n".repeat(100).as_slice()).status, 431);
    assert_eq!(flood(endpoint, "GET / HTTP/1.1\r\nHeader: ", &[b'a'; 1000]).status, 431);
    assert!([414, 431].contains(&flood(endpoint, "GET /", &[b'a'; 1000]).status));
    exchange(&mut connect(endpoint), fixture.post("localhost", 1 << 40, "")).fails(413, "bytes");
    let chunked = fixture.post("localhost", 0, "").replace("Content-Length: 0", "Transfer-Encoding: chunked");
    flood(endpoint, &chunked, &[b"10000\r\n", &[7; 0x10000][..], b"\r\n"].concat()).fails(413, "bytes");
    // Files of gzip may follow each other. These expand to 1 GiB.
    let mut zeros = GzEncoder::new(Vec::new(), Compression::best());
    zeros.write_all(&vec![0; 2 * IMAGE_BYTES_MAX]).unwrap();
    let bomb = zeros.finish().unwrap().repeat(64);
    let compressed = fixture.post("localhost", bomb.len(), "Content-Encoding: gzip\r\n");
    exchange(&mut connect(endpoint), [compressed.as_bytes(), &bomb].concat()).fails(413, "bytes");

    send();
    let peak = peak_bytes(process.id());
    assert!(peak < MEMORY_BYTES_MAX, "the gateway took {} MiB", peak >> 20);
    println!("the gateway took {} MiB", peak >> 20);
    drop(stalled);
}
