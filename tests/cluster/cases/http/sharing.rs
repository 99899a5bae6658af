//! Senders at one gateway share its line to the cluster.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use cluster::wait::until;
use gateway::RunningGateway;
use heliograph::Options;
use serde_json::json;

use crate::http::gateways::{Judge, alone, ask, gateway_with, options_at};
use crate::http::pools::bundle;
use crate::setup::{one_node, register};

const UPLOADS: usize = 24;
const UPLOAD_BYTES: usize = 1_000_000;
const LINE_BYTES_PER_SECOND: f64 = 2e6;

/// A slow line to a node. The bytes of all connections wait in one queue, as at a router.
#[derive(Default)]
struct Line {
    entered: AtomicUsize,
    carried: AtomicUsize,
    is_fast: AtomicBool,
}

impl Line {
    /// Returns the line, and the address of its near end.
    fn to(node: String) -> (Arc<Line>, String) {
        let line = Arc::new(Line::default());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (queue, queued) = mpsc::channel();
        let carrier = line.clone();
        thread::spawn(move || carrier.carry(queued));
        let entrance = line.clone();
        thread::spawn(move || {
            for near in listener.incoming() {
                let near = Arc::new(near.unwrap());
                let far = Arc::new(TcpStream::connect(&node).unwrap());
                let (line, queue, from, to) = (entrance.clone(), queue.clone(), near.clone(), far.clone());
                thread::spawn(move || line.enter(&from, &to, &queue));
                thread::spawn(move || (io::copy(&mut &*far, &mut &*near), near.shutdown(Shutdown::Both)));
            }
        });
        (line, address)
    }

    fn enter(&self, mut near: &TcpStream, far: &Arc<TcpStream>, queue: &mpsc::Sender<(Arc<TcpStream>, Vec<u8>)>) {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = near.read(&mut buffer) {
            self.entered.fetch_add(length, Ordering::Relaxed);
            queue.send((far.clone(), buffer[..length].to_vec())).unwrap();
        }
    }

    fn carry(&self, queued: mpsc::Receiver<(Arc<TcpStream>, Vec<u8>)>) {
        for (far, bytes) in queued {
            if !self.is_fast.load(Ordering::Relaxed) {
                // This sleep is the slowness under test.
                thread::sleep(Duration::from_secs_f64(bytes.len() as f64 / LINE_BYTES_PER_SECOND));
            }
            // Fails only if the node has closed that connection.
            let _ = (&*far).write_all(&bytes);
            self.carried.fetch_add(bytes.len(), Ordering::Relaxed);
        }
    }
}

/// Sends a frame while the backlog of `upload` waits, and counts the bytes that got into the line before its receipt.
fn check_frame_passes(upload: fn(&RunningGateway, usize, &[u8])) {
    let cluster = one_node();
    register(&cluster, &["gallery"]);
    let options = options_at(&cluster, 1);
    let (line, address) = Line::to(options.nodes[0].clone());
    let gateway = &gateway_with(&cluster, Options { nodes: vec![address], ..options });
    let send_frame =
        || assert_eq!(ask(gateway, "POST /v1/images?from=camera&to=gallery", &[], &[1; 20_000]).status, 201);
    send_frame();
    let entered = thread::scope(|scope| {
        for number in 0..UPLOADS {
            scope.spawn(move || upload(gateway, number, &vec![number as u8; UPLOAD_BYTES]));
        }
        until("the line is busy", || line.carried.load(Ordering::Relaxed) > UPLOAD_BYTES);
        send_frame();
        let entered = line.entered.load(Ordering::Relaxed);
        line.is_fast.store(true, Ordering::Relaxed);
        entered
    });
    assert!(entered < UPLOADS * UPLOAD_BYTES * 3 / 4, "the frame waited for {entered} bytes");
    assert_eq!(ask(gateway, "GET /v1/inboxes/gallery", &[], b"").json()["waiting"], UPLOADS + 2);
}

#[test]
fn frame_passes_a_backlog_of_large_images() {
    alone("http::sharing::frame_passes_a_backlog_of_large_images", || {
        check_frame_passes(|gateway, number, image| {
            let line = format!("POST /v1/images?from=scanner-{number}&to=gallery");
            assert_eq!(ask(gateway, &line, &[("Idempotency-Key", "scan")], image).status, 201);
        });
    });
}

#[test]
fn frame_passes_a_backlog_of_batches() {
    alone("http::sharing::frame_passes_a_backlog_of_batches", || {
        check_frame_passes(|gateway, number, image| {
            let body = bundle(&[(json!({ "key": "scan", "query": "to=gallery" }), image)]);
            let answer = ask(gateway, &format!("POST /v1/batch/images?from=scanner-{number}"), &[], &body).json();
            assert_eq!(answer["answers"][0]["status"], 201, "{answer}");
        });
    });
}
