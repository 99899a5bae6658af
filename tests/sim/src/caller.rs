//! The client's real `RequestSession` in this world, with one question at a time.

use client::request::{Answer, Question, RequestEvent, RequestInput, RequestSession};
use client::session::{Action, Key, Routing, SessionOptions};
use proto::client::ClientReply;
use proto::error::Refusal;
use proto::inboxes::PlacedImage;

use crate::disk::Facts;
use crate::user::{Links, options};
use crate::world::{Heard, World};

/// A simulated client that makes one request at a time.
pub(crate) struct Caller {
    session: RequestSession,
    links: Links,
    /// Questions so far.
    pub asked: u64,
    /// To the last one, until it is taken.
    pub answer: Option<Result<Answer, Refusal>>,
    /// Of the last bytes that came.
    pub facts: Option<Facts>,
    /// The image that they belong to.
    pub placed: Option<Box<PlacedImage>>,
}

impl Caller {
    pub fn new(world: &mut World) -> Caller {
        Caller::with_deadline(world, None)
    }

    /// A question that takes longer is answered with `NoLeader`.
    pub fn with_deadline(world: &mut World, deadline_us: Option<u64>) -> Caller {
        let session = RequestSession::new(SessionOptions { deadline_us, ..options(world, Routing::Rotate) });
        let mut caller = Caller { session, links: Links::default(), asked: 0, answer: None, facts: None, placed: None };
        caller.step(world, RequestInput::Start);
        caller
    }

    pub fn ask(&mut self, world: &mut World, question: Question) {
        self.asked += 1;
        self.step(world, RequestInput::Ask { key: Key(self.asked), question });
    }

    /// Passes on to the session what concerns it, and the time.
    pub fn listen(&mut self, world: &mut World, heard: &[Heard]) {
        for heard in heard {
            let Some(input) = self.links.hear(heard) else { continue };
            if let Heard::Reply(_, ClientReply::Peeked { placed, .. }, facts) = heard {
                self.facts = *facts;
                self.placed.clone_from(placed);
            }
            self.step(world, RequestInput::Link(input));
        }
        if self.session.wake_at().is_some_and(|at| world.now_us >= at) {
            self.step(world, RequestInput::Tick);
        }
    }

    fn step(&mut self, world: &mut World, input: RequestInput) {
        let mut actions = Vec::new();
        self.session.step(world.now_us, input, &mut actions);
        for action in actions {
            match action {
                Action::Connect { link, address, target, cluster } => {
                    self.links.connect(world, link, &address, target, cluster)
                }
                Action::Close { link } => self.links.close(world, link),
                Action::Send { link, request } => self.links.send(world, link, request),
                Action::Event(RequestEvent::Answered { answer, .. }) => self.answer = Some(Ok(answer)),
                Action::Event(RequestEvent::Refused { refusal, .. }) => self.answer = Some(Err(refusal)),
                Action::Event(RequestEvent::GaveUp { .. }) => self.answer = Some(Err(Refusal::NoLeader)),
                Action::Event(event) => panic!("a question got no answer: {event:?}"),
            }
        }
    }
}
