//! People who make, restrict and revoke keys, and sign in with them. Each link is redeemed twice at the same moment.
//!
//! Nobody repeats a request or waits for another, so the records come in any order. `key_checks` judges them.

use std::collections::BTreeMap;

use logic::seam::io::ConnId;
use proto::client::{ClientReply, ClientRequest, Target};
use proto::grants::Grant;
use proto::ids::{Address, CoreId, RequestId};
use proto::members::ClusterChange;
use proto::terms::{Secret, SignInStep};

use crate::random::Random;
use crate::user::hello;
use crate::world::{Heard, World};

const REQUEST: RequestId = RequestId(1);
/// Each round has keys of its own.
const ROUNDS: u8 = 30;
const STEPS_PER_ROUND: u8 = 8;

/// See the top of this file.
pub(crate) struct Keyholders {
    random: Random,
    steps: u8,
    next_us: u64,
    open: BTreeMap<ConnId, ClientRequest>,
}

impl Keyholders {
    pub fn new(seed: u64) -> Keyholders {
        Keyholders { random: Random::new(seed ^ 0x6b65_7973), steps: 0, next_us: 0, open: BTreeMap::new() }
    }

    pub fn go_on(&mut self, world: &mut World, heard: &[Heard]) {
        for heard in heard {
            if let Heard::Reply(conn, reply, _) = heard {
                self.hear(world, *conn, reply);
            }
        }
        if world.now_us >= self.next_us && self.steps < ROUNDS * STEPS_PER_ROUND {
            self.next_us = world.now_us + self.random.within(0, 100_000);
            self.act(world);
            self.steps += 1;
        }
    }

    pub fn leave(self, world: &mut World) {
        self.open.into_keys().for_each(|conn| world.hang_up(conn));
    }

    fn hear(&mut self, world: &mut World, conn: ConnId, reply: &ClientReply) {
        let Some(request) = self.open.get(&conn) else { return };
        match (reply, request) {
            (ClientReply::Welcome { .. }, _) => world.request(conn, request.clone(), None),
            (ClientReply::ProbeDone { .. }, ClientRequest::SignIn { step: SignInStep::Redeem, secret, .. }) => {
                assert!(world.checks.keys.tokens.values().any(|token| *token == secret.id()), "{secret:?} did not win");
            }
            _ => {}
        }
    }

    fn act(&mut self, world: &mut World) {
        let round = self.steps / STEPS_PER_ROUND;
        let secrets = [0, 1, 2, 3, 4].map(|role| Secret([round * 5 + role; 32]));
        let [client, link, first, second, spare] = secrets;
        let certificate = [round];
        let maker = if round % 4 == 3 { &certificate[..] } else { &client.0 };
        let receive = vec![format!("gallery-{}", self.random.within(0, 2))];
        let grant = Grant { key: client.id(), name: "reviewer".to_owned(), receive, ..Grant::default() };
        let change = |change| ClientRequest::ChangeCluster { request: REQUEST, change };
        let sign_in = |step, secret| ClientRequest::SignIn { request: REQUEST, step, secret };
        let anyone = secrets[self.random.within(0, 5) as usize];
        let choice = match self.steps % STEPS_PER_ROUND {
            0 => self.random.within(0, 2),
            1 => 2,
            2 => 3,
            _ => self.random.within(0, 8),
        };
        match choice {
            0 => self.ask(world, &certificate, change(ClusterChange::Grant(grant))),
            1 => self.ask(world, &certificate, ClientRequest::Restrict { request: REQUEST, grant }),
            2 => self.ask(world, maker, sign_in(SignInStep::Link, link)),
            3 => {
                self.ask(world, &link.0, sign_in(SignInStep::Redeem, first));
                self.ask(world, &link.0, sign_in(SignInStep::Redeem, second));
            }
            4 => self.ask(world, &anyone.0, sign_in(SignInStep::Token, spare)),
            5 => self.ask(world, maker, sign_in(SignInStep::End, anyone)),
            6 => self.ask(world, &first.0, sign_in(SignInStep::End, anyone)),
            _ => self.ask(world, &certificate, change(ClusterChange::Revoke(client.id()))),
        }
    }

    fn ask(&mut self, world: &mut World, key: &[u8], request: ClientRequest) {
        let nodes = world.nodes();
        let node = nodes[self.random.within(0, nodes.len() as u64) as usize];
        let core = CoreId(self.random.within(0, world.cores().into()) as u16);
        let mut first = hello(Target::Any);
        if let ClientRequest::Hello { credentials, .. } = &mut first {
            *credentials = key.to_vec();
        }
        self.open.insert(world.connect(Address { node, core }, first), request);
    }
}
