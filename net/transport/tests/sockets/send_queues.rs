//! The outgoing queue of a connection: its limits, how it ends, its credit.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use futures_lite::future;
use proto::client::ClientRequest;
use proto::frame::FrameLimits;
use proto::limits::{CHUNK_BYTES_MAX, CHUNK_HEADER_BYTES};
use transport::{ConnectionEnd, FreshBuffers, OutBody, ReadError, SendQueue, SendQueueError, SendQueueLimits};

use crate::support::{body, buffer, chunk, encode, ends, pause, payload, run, until};

fn ping(send_queue: &SendQueue) -> Result<(), SendQueueError> {
    send_queue.try_send(None, |out| out.extend_from_slice(&encode(&ClientRequest::Ping, 0)))
}

fn send_chunk(send_queue: &SendQueue, bytes: &[u8], body: OutBody) -> Result<(), SendQueueError> {
    send_queue.try_send(Some(body), |out| out.extend_from_slice(&encode(&chunk(0, bytes), bytes.len())))
}

#[test]
fn queue_is_bounded_in_frames_and_in_bytes() {
    run(async {
        let send_queue = SendQueue::new(SendQueueLimits { bytes: 1 << 20, frames: 3 });
        for _ in 0..3 {
            assert_eq!(ping(&send_queue), Ok(()));
        }
        assert_eq!(ping(&send_queue), Err(SendQueueError::Full));
        assert_eq!(send_queue.queued_frames(), 3);

        let send_queue = SendQueue::new(SendQueueLimits { bytes: 1 << 20, frames: 1000 });
        let bytes = payload(CHUNK_BYTES_MAX, 1);
        let shared = buffer(&bytes).await;
        let length = bytes.len() as u32;
        assert_eq!(
            send_chunk(&send_queue, &bytes, OutBody::new(Rc::clone(&shared) as _, CHUNK_HEADER_BYTES, length)),
            Ok(())
        );
        assert_eq!(
            send_chunk(&send_queue, &bytes, OutBody::new(Rc::clone(&shared) as _, CHUNK_HEADER_BYTES, length)),
            Err(SendQueueError::Full)
        );
        assert_eq!(ping(&send_queue), Err(SendQueueError::Full));
        assert_eq!(Rc::strong_count(&shared), 2, "a refused body is not kept");
        send_queue.abort();
        assert_eq!(Rc::strong_count(&shared), 1, "an aborted queue keeps nothing");
        assert_eq!(ping(&send_queue), Err(SendQueueError::Closed));
    });
}

#[test]
fn closed_queue_is_written_completely_even_if_the_other_end_sends_too() {
    run(async {
        let (here, there) = ends();
        let send_queue = SendQueue::new(SendQueueLimits::CLIENT);
        let bytes = payload(CHUNK_BYTES_MAX, 1);
        send_chunk(&send_queue, &bytes, body(&bytes).await).unwrap();
        for _ in 0..100 {
            ping(&send_queue).unwrap();
        }
        send_queue.close();
        assert_eq!(ping(&send_queue), Err(SendQueueError::Closed));
        // `here` never reads these bytes. When it closes, they must not reset the connection: the other end reads late
        // and would lose the last frames.
        there.write_first(&[7; 100_000]).await.unwrap();
        let reading = async {
            until(|| send_queue.queued_bytes() == 0).await;
            pause().await;
            let mut reader = there.reader(FrameLimits::CLIENT_REQUEST);
            for _ in 0..101 {
                reader.next(&FreshBuffers).await.unwrap();
            }
            let end = reader.next(&FreshBuffers).await.err().unwrap();
            assert!(matches!(end, ReadError::Closed), "{end:?}");
            drop((reader, there));
        };
        let (end, ()) = future::zip(here.serve(&send_queue, future::pending()), reading).await;
        assert!(matches!(end, ConnectionEnd::Finished), "{end:?}");
    });
}

#[test]
fn abort_ends_a_writer_that_is_stuck_in_the_middle_of_a_frame() {
    run(async {
        let (here, there) = ends();
        let send_queue = SendQueue::new(SendQueueLimits::CHUNKS);
        let bytes = payload(CHUNK_BYTES_MAX, 1);
        let shared = buffer(&bytes).await;
        // More than the kernel buffers, and the other end does not read.
        for _ in 0..32 {
            send_chunk(
                &send_queue,
                &bytes,
                OutBody::new(Rc::clone(&shared) as _, CHUNK_HEADER_BYTES, bytes.len() as u32),
            )
            .unwrap();
        }
        let aborting = async {
            let mut before = u64::MAX;
            while send_queue.queued_bytes() < before {
                before = send_queue.queued_bytes();
                pause().await;
            }
            assert!(send_queue.queued_bytes() > 0);
            send_queue.abort();
        };
        let (end, ()) = future::zip(here.serve(&send_queue, future::pending()), aborting).await;
        assert!(matches!(end, ConnectionEnd::Aborted), "{end:?}");
        assert_eq!(Rc::strong_count(&shared), 1);
        drop(there);
    });
}

#[test]
fn body_without_credit_waits_and_so_do_all_later_frames() {
    run(async {
        let (here, there) = ends();
        let send_queue = SendQueue::new(SendQueueLimits::CHUNKS);
        send_queue.limit_credit(50_000);
        let bytes = payload(20_000, 1);
        for _ in 0..4 {
            send_chunk(&send_queue, &bytes, body(&bytes).await).unwrap();
            ping(&send_queue).unwrap();
        }
        let read = Rc::new(Cell::new(0));
        let reading = async {
            let mut reader = there.reader(FrameLimits::CLIENT_REQUEST);
            loop {
                match reader.next(&FreshBuffers).await {
                    Ok(_) => read.set(read.get() + 1),
                    Err(error) => break error,
                }
            }
        };
        let controlling = async {
            // The credit is enough for two chunks; each has a ping after it.
            until(|| read.get() == 4).await;
            pause().await;
            assert_eq!((read.get(), send_queue.queued_frames(), send_queue.credit_left()), (4, 4, 10_000));
            send_queue.limit_credit(60_000);
            until(|| read.get() == 6).await;
            assert_eq!(send_queue.credit_left(), 0);
            send_queue.limit_credit(20_000); // Credit never falls.
            send_queue.limit_credit(80_000);
            send_queue.close();
        };
        let serving = here.serve(&send_queue, future::pending());
        future::zip(future::zip(serving, controlling), reading).await;
        assert_eq!(read.get(), 8);
    });
}

#[test]
fn small_bodies_leave_together_once_there_is_credit_for_all() {
    run(async {
        let (here, there) = ends();
        let send_queue = SendQueue::new(SendQueueLimits::CHUNKS);
        send_queue.limit_credit(3_999);
        let bytes = payload(1_000, 1);
        for _ in 0..4 {
            send_chunk(&send_queue, &bytes, body(&bytes).await).unwrap();
        }
        send_queue.close();
        let controlling = async {
            pause().await;
            assert_eq!((send_queue.queued_frames(), send_queue.credit_left()), (4, 3_999));
            send_queue.limit_credit(4_000);
        };
        let reading = async {
            let mut reader = there.reader(FrameLimits::CLIENT_REQUEST);
            let mut read = 0;
            while let Ok(frame) = reader.next(&FreshBuffers).await {
                assert_eq!(frame.body.unwrap().length, 1_000);
                read += 1;
            }
            read
        };
        let serving = here.serve(&send_queue, future::pending());
        let (_, read) = future::zip(future::zip(serving, controlling), reading).await;
        assert_eq!((read, send_queue.credit_left()), (4, 0));
    });
}

#[test]
fn hook_is_called_when_the_queue_is_writable_again() {
    run(async {
        let (here, there) = ends();
        let send_queue = SendQueue::new(SendQueueLimits { bytes: 1 << 20, frames: 10 });
        let writable = Rc::new(RefCell::new(Vec::new()));
        let reported = Rc::clone(&writable);
        send_queue.on_writable(move |bytes| reported.borrow_mut().push(bytes));
        while ping(&send_queue).is_ok() {}
        assert!(send_queue.queued_bytes() >= 500);
        let waiting = async {
            send_queue.drained_below(1).await;
            send_queue.close();
        };
        let reading = async {
            let mut reader = there.reader(FrameLimits::CLIENT_REQUEST);
            while reader.next(&FreshBuffers).await.is_ok() {}
            drop((reader, there));
        };
        future::zip(future::zip(here.serve(&send_queue, future::pending()), waiting), reading).await;
        assert_eq!(*writable.borrow(), [0]);
    });
}
