//! Readers under a node's limit on uploads. The tests make up the queueing delay.

use std::cell::Cell;
use std::io::Write;
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_lite::future::or;
use proto::client::ClientRequest;
use proto::frame::FrameLimits;
use proto::ids::CoreId;
use transport::limits::{INTAKE_SENDERS_MIN, INTAKE_STEP_INTERVAL};
use transport::{CoreIntake, FrameReader, FreshBuffers, NodeIntake, TcpConnection, sleep};

use crate::support::{chunk_frame, encode, ends, pause, payload, run, sockets, until};

const QUEUED: Duration = Duration::from_millis(100);

/// A client's socket, and the node's reader of it.
struct Client {
    socket: TcpStream,
    reader: FrameReader,
}

impl Client {
    fn new(intake: &Arc<CoreIntake>) -> Client {
        let (socket, accepted) = sockets();
        let peer = accepted.peer_addr().unwrap();
        let connection = TcpConnection::from_fd(OwnedFd::from(accepted), peer).unwrap();
        Client { socket, reader: connection.reader(FrameLimits::CLIENT_REQUEST).with_intake(intake.share()) }
    }

    /// Sends a chunk, and reads it. The reader checks the bytes.
    async fn upload(&mut self, bytes: usize) {
        self.socket.write_all(&chunk_frame(0, &payload(bytes, 1))).unwrap();
        let frame = self.reader.next(&FreshBuffers).await.unwrap();
        assert_eq!(frame.body.unwrap().length as usize, bytes);
    }
}

/// A node with two cores that limits uploads. It grants nothing unless a test calls `step`.
async fn limited_node() -> [Arc<CoreIntake>; 2] {
    let node = NodeIntake::default();
    let cores = [0, 1].map(|core| CoreIntake::new(node.clone(), CoreId(core)));
    while !cores[1].is_limited() {
        // Neither core has enough senders by itself.
        for sender in 0..INTAKE_SENDERS_MIN {
            Client::new(&cores[sender % 2]).upload(1500).await;
        }
        sleep(Duration::from_millis(100)).await;
        for core in [1, 0, 1] {
            cores[core].step(|| Some(QUEUED));
        }
    }
    assert!(cores[0].is_overrun());
    cores
}

async fn keep_granting(cores: &[Arc<CoreIntake>; 2]) {
    loop {
        sleep(INTAKE_STEP_INTERVAL).await;
        for core in cores {
            core.step(|| Some(QUEUED));
        }
    }
}

#[test]
fn sender_that_waits_for_its_turn_gets_keepalives_and_no_timeout() {
    run(async {
        let cores = limited_node().await;
        let keepalives = Rc::new(Cell::new(0));
        let counted = Rc::clone(&keepalives);
        let mut client = Client::new(&cores[1]);
        client.upload(10).await;
        client.reader = client.reader.with_frame_timeout(Duration::from_millis(50));
        client.reader = client.reader.with_keepalive(move |_| counted.update(|count| count + 1));
        or(client.upload(5000), async {
            until(|| keepalives.get() >= 3).await;
            keep_granting(&cores).await;
        })
        .await;
        assert!(keepalives.get() >= 3, "it was read without a grant");
    });
}

#[test]
fn client_that_sends_no_body_never_waits() {
    run(async {
        let cores = limited_node().await;
        let mut client = Client::new(&cores[0]);
        for _ in 0..1000 {
            client.socket.write_all(&encode(&ClientRequest::Ping, 0)).unwrap();
            client.reader.next(&FreshBuffers).await.unwrap();
        }
    });
}

#[test]
fn sender_that_leaves_its_turn_unused_holds_up_nobody() {
    run(async {
        let cores = limited_node().await;
        let mut silent = Client::new(&cores[0]);
        let mut other = Client::new(&cores[1]);
        silent.upload(10).await;
        other.upload(10).await;
        silent.socket.write_all(&chunk_frame(0, &payload(1 << 20, 2))[..200]).unwrap();
        let stuck = async {
            let ended = silent.reader.next(&FreshBuffers).await.err();
            panic!("the rest was never sent: {ended:?}");
        };
        let later = async {
            pause().await;
            other.upload(5000).await;
        };
        or(or(stuck, later), keep_granting(&cores)).await;
    });
}

#[test]
fn gateway_takes_turns_with_the_cores_but_only_for_bodies() {
    run(async {
        let cores = limited_node().await;
        let gateway = CoreIntake::new(cores[0].node().clone(), CoreId(2));
        gateway.step(|| None);
        let mut share = gateway.share();
        let context = Context::from_waker(Waker::noop());
        assert_eq!(share.poll_allowance(&context, 0), Poll::Ready(u64::MAX));
        assert_eq!(share.poll_allowance(&context, 5000), Poll::Pending);
        sleep(INTAKE_STEP_INTERVAL).await;
        gateway.step(|| None);
        let Poll::Ready(granted) = share.poll_allowance(&context, 5000) else { panic!("it was its turn") };
        assert!(granted < 30_000, "{granted}");
        share.on_received(granted);
        assert_eq!(share.poll_allowance(&context, 5000), Poll::Pending);
    });
}

#[test]
fn loopback_passes_no_port() {
    run(async { assert!(!ends().0.is_remote()) });
}
