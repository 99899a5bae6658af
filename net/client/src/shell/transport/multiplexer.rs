//! A task that carries the requests of many clients on one connection.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use futures_channel::oneshot;
use proto::ids::ClusterId;
use tokio::sync::Semaphore;

use crate::error::ClientError;
use crate::limits::{COMMANDS_MAX, REQUESTS_MAX};
use crate::request::Question;
use crate::session::Key;
use crate::shell::transport::options::Options;
use crate::shell::transport::requests::{Reply, Requests};
use crate::shell::transport::runtime::Runtime;
use crate::shell::transport::wire::{Commander, Told};

/// The handle of that task. Dropping it closes the connection.
#[derive(Debug)]
pub(in crate::shell) struct Multiplexer {
    commander: Commander<Command>,
    permits: Semaphore, // one for each open request
    known: Arc<Mutex<Known>>,
}

/// What the connection has learned.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::shell) struct Known {
    pub cluster: ClusterId,
    pub restored: u64,
    pub has_failed: bool,
    pub answered_at: Option<Instant>,
}

#[derive(Debug)]
enum Command {
    Ask(Box<Question>, oneshot::Sender<Reply>),
    MoveTo(ClusterId),
    Stop,
}

impl Multiplexer {
    pub fn start(options: Options) -> Result<Multiplexer, ClientError> {
        let known = Arc::new(Mutex::new(Known { cluster: options.cluster, ..Known::default() }));
        let mut requests = Requests::new(Runtime::Tokio, options)?;
        let commander = requests.wire.commander().map_err(ClientError::Resources)?;
        tokio::spawn(drive(requests, known.clone()));
        Ok(Multiplexer { commander, permits: Semaphore::new(REQUESTS_MAX), known })
    }

    pub fn known(&self) -> Known {
        *self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// All later requests go to this cluster.
    pub fn move_to(&self, cluster: ClusterId) {
        self.commander.send(Command::MoveTo(cluster));
    }

    pub async fn ask(&self, question: Question) -> Result<Reply, ClientError> {
        let _permit = self.permits.acquire().await;
        let (tell, reply) = oneshot::channel();
        self.commander.send(Command::Ask(Box::new(question), tell));
        reply.await.map_err(|_| ClientError::ThreadEnded)
    }
}

impl Drop for Multiplexer {
    fn drop(&mut self) {
        self.commander.send(Command::Stop);
    }
}

async fn drive(mut requests: Requests<Command>, known: Arc<Mutex<Known>>) {
    let mut waiting: BTreeMap<Key, oneshot::Sender<Reply>> = BTreeMap::new();
    loop {
        // Like a client between its calls, an idle one neither pings nor connects.
        let mut told = match waiting.is_empty() {
            true => {
                let told = requests.wire.idle().await;
                // What happened to the connection meanwhile comes first.
                while matches!(told, Told::Command(_))
                    && let Some(earlier) = requests.wire.read_now()
                {
                    requests.on_told(Some(earlier));
                }
                Some(told)
            }
            false => requests.wire.listen(requests.session.wake_at(), None).await,
        };
        // All that has arrived is handled before anything is sent, so that requests leave together.
        for count in 1.. {
            match requests.on_told(told) {
                Some(Command::Ask(question, tell)) => _ = waiting.insert(requests.begin(*question), tell),
                Some(Command::MoveTo(cluster)) if cluster != requests.session.cluster() => requests.move_to(cluster),
                Some(Command::Stop) => return,
                Some(Command::MoveTo(_)) | None => {}
            }
            told = if count < COMMANDS_MAX { requests.wire.listen_now() } else { None };
            if told.is_none() {
                break;
            }
        }
        requests.wire.flush();
        for (key, reply) in requests.replies.drain(..) {
            let Reply { cluster, restored, .. } = reply;
            let mut known = known.lock().unwrap_or_else(PoisonError::into_inner);
            let answered_at = reply.is_answer().then(Instant::now).or(known.answered_at);
            *known = Known { answered_at, cluster, restored, has_failed: requests.failure.is_some() };
            // It fails only if the call was cancelled.
            if let Some(tell) = waiting.remove(&key) {
                let _ = tell.send(reply);
            }
        }
        if waiting.extract_if(.., |_, tell| tell.is_canceled()).count() > 0 {
            requests.session.forget(|key| !waiting.contains_key(&key));
        }
    }
}
