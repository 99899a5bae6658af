//! What the clients of every system share during a turn.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, timeout_at};

use super::tally::Tally;
use crate::load::Load;

/// The timeout of every call. An image waits for seconds when all cameras share the bandwidth of one server.
pub const WAIT_MAX: Duration = Duration::from_secs(120);
/// Images that a peer's receiver may hold unacknowledged.
// RabbitMQ's manual advises a high prefetch, so that consumers do not wait for their acknowledgements.
pub const PREFETCH: u16 = 64;

/// A camera or a receiver: its queue, and the server to which it connects.
#[derive(Clone)]
pub struct Endpoint {
    pub queue: String,
    pub server: String,
}

impl Endpoint {
    pub fn parse_list(text: &str) -> Result<Vec<Endpoint>> {
        let parse = |part: &str| {
            let (queue, server) = part.split_once('@').with_context(|| format!("{part:?} is not QUEUE@HOST:PORT"))?;
            Ok(Endpoint { queue: queue.to_owned(), server: server.to_owned() })
        };
        text.split(',').map(parse).collect()
    }
}

/// What the clients of a turn share.
pub struct Turn {
    pub cameras: Vec<Endpoint>,
    pub receivers: Vec<Endpoint>,
    pub load: Load,
    pub tally: Arc<Tally>,
    /// A receiver runs until the process ends. If it ends earlier, it reports here, and the turn fails.
    pub ended: UnboundedSender<Result<()>>,
}

/// A camera that is connected, and sends once it is polled.
pub type Camera = std::pin::Pin<Box<dyn Future<Output = Result<()>>>>;

impl Turn {
    /// Whether receivers share a queue. They then keep no order.
    pub fn has_workers(&self) -> bool {
        self.receivers.iter().skip(1).any(|receiver| receiver.queue == self.receivers[0].queue)
    }

    pub fn spawn_receiver(&self, receive: impl Future<Output = Result<()>> + Send + 'static) {
        let ended = self.ended.clone();
        tokio::spawn(async move { ended.send(receive.await) });
    }

    /// `submit` is as in `Load::send`.
    pub fn camera<Accepted>(
        self: &Rc<Self>,
        number: usize,
        submit: impl AsyncFn(u64, Vec<u8>) -> Result<Accepted> + 'static,
    ) -> Camera
    where
        Accepted: Future<Output = Result<()>> + Send + 'static,
    {
        let turn = self.clone();
        Box::pin(async move {
            let end = Instant::now() + turn.load.time();
            let submit = async |id, mut image: Vec<u8>| {
                // Lost images never leave the backlog, so the wait must end with the turn.
                let _ = timeout_at(end, turn.tally.enter_backlog(number)).await;
                Tally::stamp(&mut image, number);
                submit(id, image).await
            };
            turn.load.send(turn.tally.ledger(number), submit).await.map(drop)
        })
    }
}
