//! Holds an inbox for a receiver that gets its images by other means, such as `Client::peek`.

use std::time::{Duration, Instant};

use futures_lite::future::block_on;
use heliograph_macros::blocking;
use proto::ids::InboxId;

use crate::connecting::actions::ConnectionInput;
use crate::connecting::driver::{ConnectionDriver, DriverInput};
use crate::connecting::options::Options;
use crate::connecting::runtime::Runtime;
use crate::error::ClientError;
use crate::receiving::session::{InboxEvent, InboxInput, InboxSession};

/// Counts as the receiver of a name, but takes no images. Like any receiver, it supersedes the previous one, and is
/// superseded by a newer one.
///
/// A claim lasts as long as one connection. It never reconnects by itself, since only its user knows whether the
/// receiver is still alive: an abandoned claim would supersede one that is in use.
#[derive(Debug)]
pub struct InboxClaim(AsyncInboxClaim);

/// An [`InboxClaim`] for tokio.
#[derive(Debug)]
pub struct AsyncInboxClaim {
    io: ConnectionDriver<()>,
    session: InboxSession,
}

impl InboxClaim {
    /// Claims the inbox at its home. Waits until the options' deadline; `None` once `is_wanted` says no.
    pub fn open(
        options: &Options,
        name: &str,
        inbox: InboxId,
        is_wanted: impl Fn() -> bool,
    ) -> Result<Option<InboxClaim>, ClientError> {
        Ok(block_on(AsyncInboxClaim::on(Runtime::Threads, options, name, inbox, is_wanted))?.map(InboxClaim))
    }
}

#[blocking(InboxClaim)]
impl AsyncInboxClaim {
    /// Claims the inbox at its home. Waits until the options' deadline.
    #[cfg(feature = "tokio")]
    pub async fn open(options: &Options, name: &str, inbox: InboxId) -> Result<AsyncInboxClaim, ClientError> {
        Ok(AsyncInboxClaim::on(Runtime::Tokio, options, name, inbox, || true).await?.expect("it is always wanted"))
    }

    async fn on(
        runtime: Runtime,
        options: &Options,
        name: &str,
        inbox: InboxId,
        is_wanted: impl Fn() -> bool,
    ) -> Result<Option<AsyncInboxClaim>, ClientError> {
        let session = InboxSession::new(options.session()?, name, Some(inbox))
            .map_err(|reason| ClientError::NameInvalid { name: name.to_owned(), reason })?;
        let mut claim = AsyncInboxClaim {
            io: ConnectionDriver::new(runtime, options.key.clone()),
            session: session.without_images(),
        };
        let until = options.deadline.and_then(|deadline| Instant::now().checked_add(deadline));
        let mut input = InboxInput::Start;
        while is_wanted() {
            claim.step(input)?;
            if claim.session.is_open() {
                return Ok(Some(claim));
            }
            if until.is_some_and(|until| Instant::now() >= until) {
                let seconds = options.deadline_seconds();
                let last_errors = claim.session.last_errors();
                return Err(ClientError::TimedOut { what: "claiming the inbox", seconds, last_errors });
            }
            input = claim.listen(until).await;
        }
        Ok(None)
    }

    /// Keeps the claim for so long. False as soon as its connection is lost, and from then on. Fails with
    /// `SessionFailure::Superseded` as soon as a newer receiver takes over.
    pub async fn keep(&mut self, time: Duration) -> Result<bool, ClientError> {
        let until = Instant::now().checked_add(time);
        while self.session.is_open() && until.is_none_or(|until| Instant::now() < until) {
            let input = self.listen(until).await;
            self.step(input)?;
        }
        Ok(self.session.is_open())
    }

    async fn listen(&mut self, until: Option<Instant>) -> InboxInput {
        match self.io.listen(self.session.wake_at(), until).await {
            Some(DriverInput::Frame { id: connection, reply, facts, .. }) => {
                InboxInput::Connection(ConnectionInput::Reply { connection, reply, body: facts })
            }
            Some(DriverInput::Connection(input)) => InboxInput::Connection(input),
            Some(DriverInput::Command(())) | None => InboxInput::Tick,
        }
    }

    fn step(&mut self, input: InboxInput) -> Result<(), ClientError> {
        let mut actions = Vec::new();
        self.session.step(self.io.now(), input, &mut actions);
        for action in actions {
            if let Some(InboxEvent::Failed(failure)) = self.io.execute(action) {
                return Err(ClientError::Session(failure));
            }
        }
        self.io.flush();
        Ok(())
    }
}
