//! A receiver that is connected while images are sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use heliograph::{Inbox, Options};
use local::{ArrivedImage, Problem};

/// How often the receiver checks whether it should end.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the last acknowledgements may take.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum images that wait between the receiver's thread and `finish`. Then the receiver pauses.
const QUEUE_IMAGES_MAX: usize = 1024;

/// A receiver in a thread of its own.
pub struct LiveInbox {
    images: Receiver<ArrivedImage>,
    done: Arc<AtomicBool>,
    thread: JoinHandle<Result<(), Problem>>,
}

impl LiveInbox {
    /// Opens the inbox of `name` and begins to receive and acknowledge.
    pub fn open(options: Options, name: &str) -> Result<LiveInbox, Problem> {
        let mut inbox = Inbox::open(options, name).map_err(local::problem(format!("inbox {name}")))?;
        let (sender, images) = sync_channel(QUEUE_IMAGES_MAX);
        let done = Arc::new(AtomicBool::new(false));
        let is_done = done.clone();
        let name = name.to_owned();
        let thread = std::thread::spawn(move || {
            while !is_done.load(Ordering::Acquire) {
                let delivery = inbox.receive(POLL_INTERVAL).map_err(local::problem(format!("inbox {name}")))?;
                let Some(delivery) = delivery else { continue };
                let head = delivery.head;
                let bytes = delivery.bytes;
                inbox.acknowledge(head.seq).map_err(local::problem(format!("inbox {name}")))?;
                let image =
                    ArrivedImage { seq: head.seq, image: head.image, name: head.name, bytes, at: Instant::now() };
                if sender.send(image).is_err() {
                    break;
                }
            }
            if inbox.flush(FLUSH_TIMEOUT).map_err(local::problem(format!("inbox {name}")))? {
                Ok(())
            } else {
                Err(Problem(format!("inbox {name}: acknowledgements not committed within {FLUSH_TIMEOUT:?}")))
            }
        });
        Ok(LiveInbox { images, done, thread })
    }

    /// Waits until `count` images have arrived, ends the receiver, and returns all images.
    pub fn finish(self, count: usize, timeout: Duration) -> Result<Vec<ArrivedImage>, Problem> {
        let start = Instant::now();
        let mut received = Vec::with_capacity(count);
        while received.len() < count {
            match self.images.recv_timeout(timeout.saturating_sub(start.elapsed())) {
                Ok(image) => received.push(image),
                Err(RecvTimeoutError::Timeout) => {
                    self.done.store(true, Ordering::Release);
                    return Err(Problem(format!("{} of {count} images within {timeout:?}", received.len())));
                }
                // The thread has ended, and returns the reason below.
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        self.done.store(true, Ordering::Release);
        let ended = self.thread.join().unwrap_or_else(|_| Err(Problem("the receiver ended unexpectedly".into())));
        received.extend(self.images.try_iter());
        ended.map(|()| received)
    }
}
