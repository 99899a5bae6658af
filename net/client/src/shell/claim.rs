//! Holds an inbox for a receiver that gets its images by other means, such as `Client::peek`.

use std::time::{Duration, Instant};

use proto::ids::InboxId;

use crate::error::ClientError;
use crate::inbox::{InboxEvent, InboxInput, InboxSession};
use crate::session::{Action, LinkInput};
use crate::shell::options::Options;
use crate::shell::wire::{Told, Wire};

/// Counts as the receiver of a name, and takes no images. Like any receiver, it ends the one before it, and a newer one ends it.
///
/// It lasts as long as one connection. It never connects again by itself, since only its user knows whether the receiver still
/// lives: a claim that nobody uses would end one that somebody does.
#[derive(Debug)]
pub struct InboxClaim {
    wire: Wire<()>,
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
        let session = InboxSession::new(options.session()?, name, Some(inbox))
            .map_err(|reason| ClientError::NameInvalid { name: name.to_owned(), reason })?;
        let mut claim = InboxClaim { wire: Wire::new(options.key.clone()), session: session.without_images() };
        let until = options.deadline.and_then(|deadline| Instant::now().checked_add(deadline));
        let mut input = InboxInput::Start;
        while is_wanted() {
            claim.step(input)?;
            if claim.session.is_open() {
                return Ok(Some(claim));
            }
            if until.is_some_and(|until| Instant::now() >= until) {
                let (seconds, troubles) = (options.deadline_seconds(), claim.session.troubles());
                return Err(ClientError::TimedOut { what: "claiming the inbox", seconds, troubles });
            }
            input = claim.listen(until);
        }
        Ok(None)
    }

    /// Keeps the claim for so long. False as soon as its connection is lost, and from then on. Fails with
    /// `SessionFailure::Superseded` as soon as a newer receiver takes over.
    pub fn keep(&mut self, time: Duration) -> Result<bool, ClientError> {
        let until = Instant::now().checked_add(time);
        while self.session.is_open() && until.is_none_or(|until| Instant::now() < until) {
            let input = self.listen(until);
            self.step(input)?;
        }
        Ok(self.session.is_open())
    }

    fn listen(&mut self, until: Option<Instant>) -> InboxInput {
        match self.wire.listen(self.session.wake_at(), until) {
            Some(Told::Frame { link, reply, facts, .. }) => {
                InboxInput::Link(LinkInput::Reply { link, reply, body: facts })
            }
            Some(Told::Link(input)) => InboxInput::Link(input),
            Some(Told::Command(())) | None => InboxInput::Tick,
        }
    }

    fn step(&mut self, input: InboxInput) -> Result<(), ClientError> {
        let mut actions = Vec::new();
        self.session.step(self.wire.now_us(), input, &mut actions);
        for action in actions {
            match action {
                Action::Connect { link, address, target, cluster } => self.wire.connect(link, address, target, cluster),
                Action::Close { link } => self.wire.close(link),
                Action::Send { link, request } => self.wire.send(link, &request, &[]),
                Action::Event(InboxEvent::Failed(failure)) => return Err(ClientError::Session(failure)),
                Action::Event(_) => {}
            }
        }
        self.wire.flush();
        Ok(())
    }
}
