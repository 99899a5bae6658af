//! A task that carries the requests of many clients on one connection.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use futures_channel::oneshot;
use proto::ids::ClusterId;
use tokio::sync::Semaphore;

use crate::administering::driver::{RequestDriver, RpcCompletion};
use crate::administering::session::Rpc;
use crate::connecting::actions::RequestKey;
use crate::connecting::driver::{CommandSender, DriverInput};
use crate::connecting::options::Options;
use crate::connecting::runtime::Runtime;
use crate::error::ClientError;
use crate::limits::{COMMANDS_MAX, REQUESTS_MAX};

/// The handle of that task. Dropping it closes the connection.
#[derive(Debug)]
pub(crate) struct Multiplexer {
    commander: CommandSender<MultiplexerCommand>,
    /// One for each open request.
    permits: Semaphore,
    known: Arc<Mutex<MultiplexerStatus>>,
}

/// What the connection has learned.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MultiplexerStatus {
    pub cluster: ClusterId,
    pub restored: u64,
    pub has_failed: bool,
    pub answered_at: Option<Instant>,
}

#[derive(Debug)]
enum MultiplexerCommand {
    Ask(Box<Rpc>, oneshot::Sender<RpcCompletion>),
    MoveTo(ClusterId),
    Stop,
}

impl Multiplexer {
    pub(crate) fn start(options: Options) -> Result<Multiplexer, ClientError> {
        let known =
            Arc::new(Mutex::new(MultiplexerStatus { cluster: options.cluster, ..MultiplexerStatus::default() }));
        let mut requests = RequestDriver::new(Runtime::Tokio, options)?;
        let commander = requests.io.command_sender().map_err(ClientError::Resources)?;
        tokio::spawn(drive(requests, known.clone()));
        Ok(Multiplexer { commander, permits: Semaphore::new(REQUESTS_MAX), known })
    }

    pub(crate) fn known(&self) -> MultiplexerStatus {
        *self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// All later requests go to this cluster.
    pub(crate) fn move_to(&self, cluster: ClusterId) {
        self.commander.send(MultiplexerCommand::MoveTo(cluster));
    }

    pub(crate) async fn ask(&self, rpc: Rpc) -> Result<RpcCompletion, ClientError> {
        let _permit = self.permits.acquire().await;
        let (reply_to, reply) = oneshot::channel();
        self.commander.send(MultiplexerCommand::Ask(Box::new(rpc), reply_to));
        reply.await.map_err(|_| ClientError::ThreadEnded)
    }
}

impl Drop for Multiplexer {
    fn drop(&mut self) {
        self.commander.send(MultiplexerCommand::Stop);
    }
}

async fn drive(mut requests: RequestDriver<MultiplexerCommand>, known: Arc<Mutex<MultiplexerStatus>>) {
    let mut waiting: BTreeMap<RequestKey, oneshot::Sender<RpcCompletion>> = BTreeMap::new();
    loop {
        // Like a client between its calls, an idle task neither pings nor connects.
        let mut input = match waiting.is_empty() {
            true => {
                let input = requests.io.idle().await;
                // What happened to the connection meanwhile comes first.
                while matches!(input, DriverInput::Command(_))
                    && let Some(earlier) = requests.io.read_now()
                {
                    requests.on_driver_input(Some(earlier));
                }
                Some(input)
            }
            false => requests.io.listen(requests.session.wake_at(), None).await,
        };
        // All that has arrived is handled before anything is sent, so that requests leave together.
        for count in 1.. {
            match requests.on_driver_input(input) {
                Some(MultiplexerCommand::Ask(rpc, reply_to)) => _ = waiting.insert(requests.begin(*rpc), reply_to),
                Some(MultiplexerCommand::MoveTo(cluster)) if cluster != requests.session.cluster() => {
                    requests.move_to(cluster)
                }
                Some(MultiplexerCommand::Stop) => return,
                Some(MultiplexerCommand::MoveTo(_)) | None => {}
            }
            input = if count < COMMANDS_MAX { requests.io.listen_now() } else { None };
            if input.is_none() {
                break;
            }
        }
        requests.io.flush();
        for (key, reply) in requests.replies.drain(..) {
            let RpcCompletion { cluster, restored, .. } = reply;
            let mut known = known.lock().unwrap_or_else(PoisonError::into_inner);
            let answered_at = if reply.is_answer() { Some(Instant::now()) } else { known.answered_at };
            *known = MultiplexerStatus { answered_at, cluster, restored, has_failed: requests.failure.is_some() };
            // Sending fails only if the call was cancelled.
            if let Some(reply_to) = waiting.remove(&key) {
                let _ = reply_to.send(reply);
            }
        }
        if waiting.extract_if(.., |_, reply_to| reply_to.is_canceled()).count() > 0 {
            requests.session.forget(|key| !waiting.contains_key(&key));
        }
    }
}
