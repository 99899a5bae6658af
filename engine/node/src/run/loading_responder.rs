//! Answers the other nodes while a long start reads its files, so that the leader does not give this node up.
//!
//! Core 0 is blocked meanwhile. So this needs an executor of its own, which a short start never makes.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, TryRecvError, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use futures_lite::future::or;
use proto::peer::{PeerHello, PeerWelcome};
use proto::refusal::Refusal;
use transport::{BoundPort, IncomingPeer, TlsKeys, sleep, yield_to_io};

use crate::limits::CANCEL_TURNS;

/// For this long, incoming connections simply wait for core 0.
const SHORT_START: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const CONNECTIONS_MAX: usize = 256;

/// A thread that refuses peers with `NotReady`, until this is dropped.
pub(super) struct LoadingResponder {
    done: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl LoadingResponder {
    /// `None` if no descriptor or thread is available. The start then goes on without answering peers.
    pub(super) fn begin(port: &BoundPort, keys: Option<TlsKeys>) -> Option<LoadingResponder> {
        let port = port.try_clone().ok()?;
        let (done, is_done) = channel();
        let thread = thread::Builder::new().name("loading".to_owned()).spawn(move || {
            if is_done.recv_timeout(SHORT_START) == Err(RecvTimeoutError::Timeout) {
                tracing::info!("still reading the data directory");
                if let Err(error) = executor::run("loading", answer(port, keys, is_done)) {
                    tracing::warn!(%error, "cannot tell the other nodes that this one is starting");
                }
            }
        });
        Some(LoadingResponder { done, thread: Some(thread.ok()?) })
    }
}

impl Drop for LoadingResponder {
    fn drop(&mut self) {
        // Both fail only if the thread has ended.
        _ = self.done.send(());
        _ = self.thread.take().map(JoinHandle::join);
    }
}

async fn answer(port: BoundPort, keys: Option<TlsKeys>, is_done: Receiver<()>) {
    let Ok(listener) = port.adopt(CONNECTIONS_MAX, keys) else { return };
    let refusing = listener.run(|accepted| async {
        let text = "this node is still reading its data directory".to_owned();
        _ = IncomingPeer::welcome(accepted, |_: &PeerHello| PeerWelcome::Refused { refusal: Refusal::NotReady, text })
            .await;
    });
    let loading = async {
        while is_done.try_recv() == Err(TryRecvError::Empty) {
            sleep(POLL_INTERVAL).await;
        }
    };
    or(refusing, loading).await;
    listener.stop().await;
    drop(listener);
    for _ in 0..CANCEL_TURNS {
        yield_to_io().await;
    }
}
