//! A simulated client that drives the real `RequestSession`, one request at a time.

use std::time::Duration;

use heliograph::administering::session::{RequestEvent, RequestInput, RequestSession, Rpc, RpcReply};
use heliograph::connecting::actions::{RequestKey, Routing, SessionAction, SessionOptions};
use proto::client::ClientReply;
use proto::inboxes::PlacedImage;
use proto::refusal::Refusal;

use crate::environment::disk::ChunkFacts;
use crate::users::transfers::{UserConnections, options};
use crate::world::{ClientEvent, World};

/// A simulated client that makes one request at a time.
pub(crate) struct SimCaller {
    session: RequestSession,
    connections: UserConnections,
    /// Queries so far.
    pub asked: u64,
    /// To the last one, until it is taken.
    pub answer: Option<Result<RpcReply, Refusal>>,
    /// Of the last bytes that came.
    pub facts: Option<ChunkFacts>,
    /// The image that they belong to.
    pub placed: Option<Box<PlacedImage>>,
}

impl SimCaller {
    pub fn new(world: &mut World) -> SimCaller {
        SimCaller::with_deadline(world, None)
    }

    /// A query that takes longer is answered with `NoLeader`.
    pub fn with_deadline(world: &mut World, deadline: Option<Duration>) -> SimCaller {
        let session = RequestSession::new(SessionOptions { deadline, ..options(world, Routing::Rotate) });
        let mut caller = SimCaller {
            session,
            connections: UserConnections::default(),
            asked: 0,
            answer: None,
            facts: None,
            placed: None,
        };
        caller.step(world, RequestInput::Start);
        caller
    }

    pub fn ask(&mut self, world: &mut World, query: Rpc) {
        self.asked += 1;
        self.step(world, RequestInput::Ask { key: RequestKey(self.asked), rpc: query });
    }

    /// Passes on to the session what concerns it, and the time.
    pub fn listen(&mut self, world: &mut World, client_events: &[ClientEvent]) {
        for event in client_events {
            let Some(input) = self.connections.hear(event) else { continue };
            if let ClientEvent::Reply(_, ClientReply::Peeked { placed, .. }, facts) = event {
                self.facts = *facts;
                self.placed.clone_from(placed);
            }
            self.step(world, RequestInput::Connection(input));
        }
        if self.session.wake_at().is_some_and(|at| world.now >= at) {
            self.step(world, RequestInput::Tick);
        }
    }

    fn step(&mut self, world: &mut World, input: RequestInput) {
        let mut actions = Vec::new();
        self.session.step(world.now, input, &mut actions);
        for action in actions {
            match action {
                SessionAction::Connect { connection, address, target, cluster } => {
                    self.connections.connect(world, connection, &address, target, cluster)
                }
                SessionAction::Close { connection } => self.connections.close(world, connection),
                SessionAction::Send { connection, request } => self.connections.send(world, connection, request),
                SessionAction::Event(RequestEvent::Answered { answer, .. }) => self.answer = Some(Ok(answer)),
                SessionAction::Event(RequestEvent::Refused { refusal, .. }) => self.answer = Some(Err(refusal)),
                SessionAction::Event(RequestEvent::GaveUp { .. }) => self.answer = Some(Err(Refusal::NoLeader)),
                SessionAction::Event(event) => panic!("a question got no answer: {event:?}"),
            }
        }
    }
}
