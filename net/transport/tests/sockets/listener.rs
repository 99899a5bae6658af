//! Ports, connections, and how a connection moves to its core.

use std::cell::RefCell;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::rc::Rc;
use std::sync::mpsc;
use std::thread;

use futures_lite::future;
use proto::client::ClientRequest;
use proto::codec::decode_client_request;
use proto::frame::FrameLimits;
use proto::ids::CoreId;
use proto::limits::CHUNK_BYTES_MAX;
use transport::{
    AcceptedConnection, BoundPort, FreshBuffers, ListenError, ReadError, SendQueue, SendQueueLimits, mesh, yield_to_io,
};

use crate::support::{TIMEOUT, chunk_frame, encode, hello, listener, loopback, pause, payload, run, until};

#[test]
fn error_about_a_port_in_use_names_the_remedy() {
    let first = BoundPort::bind(loopback()).unwrap();
    let error = BoundPort::bind(first.address()).err().unwrap();
    assert!(matches!(error, ListenError::PortTaken { address } if address == first.address()));
    let text = error.to_string();
    assert!(text.contains(&first.address().to_string()) && text.contains("configure another port"), "{text}");
    // The port is also taken while it is served, and free as soon as its listener is dropped.
    let address = first.address();
    run(async {
        let listener = first.adopt(1, None).unwrap();
        assert!(matches!(BoundPort::bind(address), Err(ListenError::PortTaken { .. })));
        drop(listener);
        for _ in 0..1000 {
            if BoundPort::bind(address).is_ok() {
                return;
            }
            yield_to_io().await;
        }
        panic!("the port stays taken");
    });
}

#[test]
fn address_of_another_machine_is_refused() {
    let error = BoundPort::bind("192.0.2.1:0".parse().unwrap()).err().unwrap();
    assert!(matches!(error, ListenError::NotOurs { .. }), "{error:?}");
}

#[test]
fn connections_over_the_limit_are_closed_and_closed_ones_free_their_place() {
    run(async {
        let listener = listener(2);
        let address = listener.address();
        let held = Rc::new(RefCell::new(Vec::new()));
        let holding = Rc::clone(&held);
        let serving = listener.run(move |accepted: AcceptedConnection| {
            holding.borrow_mut().push(accepted);
            future::ready(())
        });
        let (reported, client_reported) = mpsc::channel();
        let (client_tells, tells) = mpsc::channel();
        let client = thread::spawn(move || {
            let dial = || {
                let mut stream = TcpStream::connect(address).unwrap();
                let _ = stream.write_all(&encode(&hello(), 0));
                stream
            };
            let kept = [dial(), dial()];
            client_reported.recv().unwrap(); // The listener holds both.
            client_tells.send(dial().read(&mut [0]).unwrap_or(0)).unwrap();
            client_reported.recv().unwrap(); // It has dropped one.
            let third = dial();
            client_reported.recv().unwrap(); // It holds the third instead.
            drop((kept, third));
        });
        let controlling = async {
            until(|| held.borrow().len() == 2).await;
            reported.send(()).unwrap();
            let mut read = None;
            until(|| {
                read = tells.try_recv().ok();
                read.is_some()
            })
            .await;
            assert_eq!(read, Some(0), "the connection over the limit was not closed");
            assert_eq!((held.borrow().len(), listener.connections()), (2, 2));
            let dropped = held.borrow_mut().pop();
            drop(dropped);
            reported.send(()).unwrap();
            until(|| held.borrow().len() == 2).await;
            reported.send(()).unwrap();
            until(|| client.is_finished()).await;
        };
        future::or(serving, controlling).await;
        client.join().unwrap();
        held.borrow_mut().clear();
        listener.stop().await;
        assert_eq!(listener.connections(), 0);
    });
}

#[test]
fn panic_in_a_handler_ends_only_its_connection() {
    run(async {
        let listener = listener(8);
        let address = listener.address();
        let serving = listener.run(|accepted: AcceptedConnection| async move {
            let number = accepted.number;
            let connection = accepted.into_connection().unwrap();
            let mut reader = connection.reader(FrameLimits::CLIENT_REQUEST);
            let frame = reader.next(&FreshBuffers).await.unwrap();
            let request = decode_client_request(&frame.header, frame.meta).unwrap();
            assert!(request == ClientRequest::Ping, "connection {number}: meant to panic");
            connection.write_first(b"fine").await.unwrap();
        });
        let client = thread::spawn(move || {
            let ask = |second: &[u8]| {
                let mut stream = TcpStream::connect(address).unwrap();
                stream.write_all(&encode(&hello(), 0)).unwrap();
                stream.write_all(second).unwrap();
                stream.shutdown(Shutdown::Write).unwrap();
                let mut answer = Vec::new();
                let _ = stream.read_to_end(&mut answer);
                answer
            };
            let ping = encode(&ClientRequest::Ping, 0);
            [ask(&encode(&hello(), 0)), ask(&ping), ask(b"rubbish"), ask(&ping)]
        });
        future::or(serving, until(|| client.is_finished())).await;
        let answers = client.join().unwrap();
        assert_eq!(answers.map(|answer| answer == b"fine"), [false, true, false, true]);
        listener.stop().await;
    });
}

/// The client sends everything without waiting, so much of it is in the kernel when the connection moves.
#[test]
fn connection_moves_to_another_core_without_losing_a_byte() {
    const FRAMES: usize = 12;
    let mut seats = mesh::<Option<Box<AcceptedConnection>>>(2);
    let (there, here) = (seats.pop().unwrap(), seats.pop().unwrap());

    let other = executor::spawn("other", move || async move {
        let mut items = std::collections::VecDeque::new();
        let mut sums = Vec::new();
        loop {
            there.receive(&mut items).await;
            for (_, item) in items.drain(..) {
                let Some(accepted) = item else { return sums };
                let connection = accepted.into_connection().unwrap();
                let mut reader = connection.reader(FrameLimits::CLIENT_REQUEST);
                let error = loop {
                    match reader.next(&FreshBuffers).await {
                        Ok(frame) => sums.push(frame.body.map(|body| body.crc32)),
                        Err(error) => break error,
                    }
                };
                assert!(matches!(error, ReadError::Closed), "{error:?}");
                let send_queue = SendQueue::new(SendQueueLimits::CLIENT);
                send_queue.try_send(None, |out| out.extend_from_slice(&encode(&ClientRequest::Ping, 0))).unwrap();
                send_queue.close();
                connection.serve(&send_queue, future::pending()).await;
            }
        }
    })
    .unwrap();

    let expected = run(async move {
        let listener = listener(8);
        let address = listener.address();
        let here = Rc::new(here);
        let seat = Rc::clone(&here);
        let client = thread::spawn(move || {
            let mut stream = TcpStream::connect(address).unwrap();
            stream.set_read_timeout(Some(TIMEOUT)).unwrap();
            let mut bytes = encode(&hello(), 0);
            let mut sums = Vec::new();
            for position in 0..FRAMES {
                let payload = payload(if position % 2 == 0 { 40_000 } else { CHUNK_BYTES_MAX }, position as u64);
                sums.push(Some(proto::checksum::crc32(&payload)));
                bytes.extend_from_slice(&chunk_frame(0, &payload));
            }
            stream.write_all(&bytes).unwrap();
            stream.shutdown(Shutdown::Write).unwrap();
            let mut answer = Vec::new();
            stream.read_to_end(&mut answer).unwrap();
            assert_eq!(answer, encode(&ClientRequest::Ping, 0));
            sums
        });
        let serving = listener.run(move |accepted: AcceptedConnection| {
            let seat = Rc::clone(&seat);
            async move {
                // More of the stream arrives meanwhile.
                pause().await;
                assert!(seat.send(CoreId(1), Some(Box::new(accepted))).is_ok());
            }
        });
        future::or(serving, until(|| client.is_finished())).await;
        listener.stop().await;
        assert!(here.send(CoreId(1), None).is_ok());
        client.join().unwrap()
    });
    assert_eq!(other.join().unwrap(), expected);
}
