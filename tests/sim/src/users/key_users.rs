//! Simulated users who make, restrict and revoke keys, and sign in with them. Each sign-in link is redeemed twice at
//! the same moment.
//!
//! Nobody repeats a request or waits for another, so the records come in any order. `invariants::keys` checks them.
//! This file checks that a confirmed change took effect, a key gets no more than its grant, and a node that knows of a
//! revocation does not serve that key.

use std::collections::BTreeMap;
use std::time::Duration;

use logic::io::events::ConnId;
use proto::client::{ClientReply, ClientRequest};
use proto::cluster_change::ClusterChange;
use proto::grants::{Grant, KeyId};
use proto::ids::{LogIndex, NodeId, RequestId};
use proto::key_restrictions::{Secret, SignInStep};
use proto::time::Timestamp;

use crate::random::Random;
use crate::users::transfers::connect_anywhere;
use crate::world::{ClientEvent, World};

const REQUEST: RequestId = RequestId(1);
/// Each round has keys of its own.
const ROUNDS: u8 = 30;
const STEPS_PER_ROUND: u8 = 8;
/// Within this time all cores of a node learn what it has applied.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Simulated users who make, restrict and revoke keys concurrently.
pub(crate) struct KeyUsers {
    random: Random,
    steps: u8,
    next_at: Timestamp,
    next_look_at: Timestamp,
    open: BTreeMap<ConnId, KeyConnection>,
}

/// A connection. It stays open after its request.
struct KeyConnection {
    node: NodeId,
    token: Option<KeyId>, // none for a certificate
    request: ClientRequest,
    void_since: Option<LogIndex>, // the record that ended its token, once the node has applied it
}

impl KeyUsers {
    pub fn new(seed: u64) -> KeyUsers {
        KeyUsers {
            random: Random::new(seed ^ 0x6b65_7973),
            steps: 0,
            next_at: Timestamp::ZERO,
            next_look_at: Timestamp::ZERO,
            open: BTreeMap::new(),
        }
    }

    pub fn step_with(&mut self, world: &mut World, client_events: &[ClientEvent]) {
        for event in client_events {
            match event {
                ClientEvent::Reply(conn, reply, _) => self.hear(world, *conn, reply),
                ClientEvent::Closed(conn) => _ = self.open.remove(conn),
            }
        }
        if world.now >= self.next_look_at {
            self.next_look_at = world.now + LOOK_INTERVAL;
            self.look(world);
        }
        if world.now >= self.next_at && self.steps < ROUNDS * STEPS_PER_ROUND {
            self.next_at = world.now + self.random.duration(Duration::ZERO, Duration::from_millis(100));
            self.act(world);
            self.steps += 1;
        }
    }

    pub fn leave(self, world: &mut World) {
        for conn in self.open.into_keys() {
            world.hang_up(conn);
        }
    }

    fn hear(&mut self, world: &mut World, conn: ConnId, reply: &ClientReply) {
        let Some(KeyConnection { node, token, request, void_since }) = self.open.get(&conn) else { return };
        let keys = &world.checks.keys;
        match (reply, request) {
            (ClientReply::Welcome { .. }, _) => {
                assert!(token.is_none_or(|key| keys.allowed.contains_key(&key)), "{node} admits the unknown {token:?}");
                world.request(conn, request.clone(), None);
            }
            (ClientReply::Pong, _) => {
                // It may have been forgotten, and granted again.
                let since = token.and_then(|key| keys.void_since.get(&key).copied());
                assert!(since != *void_since, "{node} serves the revoked {token:?}");
            }
            (ClientReply::Seals { .. }, ClientRequest::Seals { names, .. }) => {
                assert!(token.is_none_or(|key| keys.allowed[&key].contains(&names[0])), "{token:?} exceeds its grant");
            }
            (ClientReply::Done { .. }, ClientRequest::SignIn { step: SignInStep::Redeem, secret, .. }) => {
                assert!(keys.tokens.contains_key(&secret.id()), "{secret:?} did not win");
            }
            (
                ClientReply::Done { index, .. },
                ClientRequest::Restrict { grant: Grant { key, .. }, .. }
                | ClientRequest::ChangeCluster {
                    change: ClusterChange::Grant(Grant { key, .. }) | ClusterChange::Revoke(key),
                    ..
                },
            ) => assert_eq!(keys.changes.get(index), Some(key), "{request:?} is confirmed, but had no effect"),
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
            _ => self.random.within(0, 10),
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
            7 => self.ask(world, &client.0, ClientRequest::Seals { request: REQUEST, names: grant.receive }),
            _ => self.ask(world, &certificate, change(ClusterChange::Revoke(client.id()))),
        }
    }

    fn ask(&mut self, world: &mut World, key: &[u8], request: ClientRequest) {
        let (node, conn) = connect_anywhere(world, &mut self.random, key);
        let token = key.try_into().ok().map(|token| Secret(token).id());
        self.open.insert(conn, KeyConnection { node, token, request, void_since: None });
    }

    /// Pings on connections whose node had applied the end of their key at the last look.
    fn look(&mut self, world: &mut World) {
        for (&conn, visit) in &mut self.open {
            if visit.void_since.is_some() {
                world.request(conn, ClientRequest::Ping, None);
                continue;
            }
            let Some(since) = visit.token.and_then(|token| world.checks.keys.void_since.get(&token)) else { continue };
            let is_applied = world.raft_status(visit.node).is_some_and(|raft_status| raft_status.applied >= *since);
            visit.void_since = if is_applied { Some(*since) } else { None };
        }
    }
}
