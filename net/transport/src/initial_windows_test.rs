//! The scale and the buffer of real connections, beside those of a plain listener.

#![allow(clippy::unwrap_used)]

use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::thread;
use std::time::{Duration, Instant};

use super::*;
use crate::intake::NodeIntake;
use crate::limits::{INTAKE_COUNT_INTERVAL, INTAKE_SENDERS_MIN};
use crate::tcp_state::tcp_info;

struct Connection {
    sender: TcpStream,
    accepted: TcpStream,
}

impl Connection {
    fn new(listener: &TcpListener) -> Connection {
        let sender = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        Connection { sender, accepted: listener.accept().unwrap().0 }
    }

    fn plain() -> Connection {
        Connection::new(&TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap())
    }

    fn scales(&self) -> u8 {
        tcp_info(&self.sender).unwrap().tcpi_snd_rcv_wscale
    }

    fn buffer_bytes(&self) -> usize {
        SockRef::from(&self.accepted).recv_buffer_size().unwrap()
    }

    /// Uploads until the sender is offered more than a window without a scale can say.
    fn assert_window_grows(mut self) {
        let mut sender = self.sender.try_clone().unwrap();
        let sending = thread::spawn(move || io::copy(&mut io::repeat(0), &mut sender).unwrap_err());
        let mut buffer = vec![0; 1 << 20];
        let has_grown = (0..4096).any(|_| {
            self.accepted.read_exact(&mut buffer).unwrap();
            tcp_info(&self.sender).unwrap().tcpi_snd_wnd as usize > *USUAL_BUFFER_BYTES
        });
        assert!(has_grown, "the buffer has {} bytes", self.buffer_bytes());
        self.sender.shutdown(std::net::Shutdown::Both).unwrap();
        sending.join().unwrap();
    }
}

/// A node's listener, on loopback.
struct Port {
    listener: TcpListener,
    intake: NodeIntake,
    small_bytes: usize,
}

impl Port {
    fn new() -> Port {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let can_shrink = unlock_buffers(&socket).is_ok();
        shrink(&socket).unwrap();
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).unwrap();
        socket.listen(1).unwrap();
        let small_bytes = if can_shrink { INITIAL_RECEIVE_BUFFER_BYTES } else { *USUAL_BUFFER_BYTES };
        Port { listener: socket.into(), intake: NodeIntake::default(), small_bytes }
    }

    /// A new connection, which must have the scale of a plain one, and a buffer of this size.
    #[track_caller]
    fn expect(&self, now: Instant, buffer_bytes: usize) -> Connection {
        let connection = Connection::new(&self.listener);
        self.intake.on_accepted(connection.accepted.as_fd(), now);
        assert_eq!(connection.scales(), Connection::plain().scales());
        assert_eq!(connection.buffer_bytes(), buffer_bytes);
        connection
    }
}

#[test]
fn window_is_small_only_during_a_limit_and_always_has_its_scale_and_grows() {
    let port = Port::new();
    let usual = Connection::plain().buffer_bytes();
    let before = port.expect(Instant::now(), usual);
    port.intake.sample_for_test(INTAKE_SENDERS_MIN, Duration::from_millis(100));
    let during = port.expect(Instant::now(), port.small_bytes);
    for _ in 0..100 {
        port.intake.sample_for_test(0, Duration::ZERO);
    }
    let after = port.expect(Instant::now(), usual);
    for connection in [before, during, after] {
        connection.assert_window_grows();
    }
}

#[test]
fn crowd_that_connects_at_once_keeps_small_windows_before_any_limit() {
    let port = Port::new();
    let usual = Connection::plain().buffer_bytes();
    let start = Instant::now();
    for number in 1..=3 * INTAKE_SENDERS_MIN {
        port.expect(start, if number < INTAKE_SENDERS_MIN { usual } else { port.small_bytes });
    }
    for number in 1..=3 * INTAKE_SENDERS_MIN as u32 {
        port.expect(start + number * INTAKE_COUNT_INTERVAL, usual);
    }
}
