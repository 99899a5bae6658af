//! Simulated users who search inboxes and ask any node for dedup records, public keys, grants, links and inboxes.
//! `invariants::queries` checks the answers.

use std::collections::BTreeMap;
use std::time::Duration;

use logic::group::state::State;
use logic::io::events::ConnId;
use proto::client::{ClientReply, ClientRequest};
use proto::grants::KeyId;
use proto::ids::{InboxSeq, RequestId};
use proto::search::InboxSearch;
use proto::time::Timestamp;

use crate::random::Random;
use crate::users::pipeline::dedup_query;
use crate::users::transfers::connect_anywhere;
use crate::users::watcher::RECEIVER;
use crate::world::{ClientEvent, World};

const BARRIER: RequestId = RequestId(1);
const QUERY: RequestId = RequestId(2);
/// Beyond this number the oldest query is given up.
const OPEN_MAX: usize = 8;

/// Simulated clients that only make queries.
pub(crate) struct Readers {
    random: Random,
    next_at: Timestamp,
    open: BTreeMap<ConnId, ClientRequest>,
}

impl Readers {
    pub fn new(seed: u64) -> Readers {
        Readers { random: Random::new(seed ^ 0x7265_6164), next_at: Timestamp::ZERO, open: BTreeMap::new() }
    }

    pub fn step_with(&mut self, world: &mut World, client_events: &[ClientEvent]) {
        for event in client_events {
            match event {
                ClientEvent::Reply(conn, reply, _) => self.hear(world, *conn, reply),
                ClientEvent::Closed(conn) => self.close(world, *conn),
            }
        }
        if world.now < self.next_at {
            return;
        }
        self.next_at = world.now + self.random.duration(Duration::ZERO, Duration::from_millis(200));
        if let Some(&oldest) = self.open.keys().nth_back(OPEN_MAX - 1) {
            self.close(world, oldest);
        }
        let query = self.draw(world.checks.state());
        let (_, conn) = connect_anywhere(world, &mut self.random, &[]);
        world.checks.queried(conn, query.clone());
        self.open.insert(conn, query);
    }

    pub fn leave(mut self, world: &mut World) {
        while let Some(&conn) = self.open.keys().next() {
            self.close(world, conn);
        }
    }

    fn hear(&mut self, world: &mut World, conn: ConnId, reply: &ClientReply) {
        let Some(query) = self.open.get(&conn) else { return };
        // These promise only what the node has applied, so a fresh query makes it catch up first.
        let may_lag = matches!(
            query,
            ClientRequest::Search { .. } | ClientRequest::Inboxes { .. } | ClientRequest::Grants { .. }
        );
        match reply {
            ClientReply::Welcome { .. } if may_lag => {
                world.request(conn, ClientRequest::Links { request: BARRIER, is_fresh: true }, None);
            }
            ClientReply::Welcome { .. } | ClientReply::Links { request: BARRIER, .. } => {
                world.request(conn, query.clone(), None);
            }
            ClientReply::HomeInfo(_) => {}
            ClientReply::Failure { refusal, .. } if refusal.is_transient() => self.close(world, conn),
            _ => {
                world.checks.queries.check(conn, reply);
                self.close(world, conn);
            }
        }
    }

    fn close(&mut self, world: &mut World, conn: ConnId) {
        if self.open.remove(&conn).is_some() {
            world.checks.queries.forget(conn);
            world.hang_up(conn);
        }
    }

    fn draw(&mut self, state: &State) -> ClientRequest {
        let random = &mut self.random;
        match random.within(0, 12) {
            0 => ClientRequest::Links { request: QUERY, is_fresh: true },
            1 => {
                let after = if random.chance(50) { Some(KeyId([random.draw() as u8; 32])) } else { None };
                ClientRequest::Grants { request: QUERY, after }
            }
            2 => {
                let prefix = random.pick(&["", "gallery", "gallery1"]).to_string();
                let after = random.pick(&["", "detect", "gallery1"]).to_string();
                ClientRequest::Inboxes { request: QUERY, prefix, after }
            }
            3 | 4 => dedup_query(QUERY),
            5..=9 => ClientRequest::Search { request: QUERY, search: draw_search(random, state) },
            _ => ClientRequest::Seals { request: QUERY, names: vec!["gallery0".to_owned(), RECEIVER.to_owned()] },
        }
    }
}

/// The filters are taken from a waiting image, so that they admit some images and not others.
fn draw_search(random: &mut Random, state: &State) -> InboxSearch {
    let (mut inboxes, _) = state.inboxes_after("", "");
    inboxes.retain(|inbox| inbox.images > 0);
    let mut search = InboxSearch {
        name: "gallery3".to_owned(), // Not every run has it.
        is_backwards: random.chance(50),
        limit: random.within(1, 5) as u32,
        stages: if random.chance(30) { random.within(1, 16) as u8 } else { 0 },
        ..InboxSearch::default()
    };
    if inboxes.is_empty() {
        return search;
    }
    search.name.clone_from(&random.pick(&inboxes).name);
    let images = state.reader().waiting_after(&search.name, InboxSeq(0)).expect("it was listed").images;
    let model = random.pick(&images);
    if random.chance(50) {
        search.past = InboxSeq(random.pick(&images).seq.0 + random.within(0, 3) - 1);
    }
    if random.chance(25) {
        search.sender.clone_from(&model.sender);
    }
    if random.chance(25) {
        search.text = random.pick(&["Card/", "1", &model.name]).to_string();
    }
    if let Some((key, value)) = model.details.labels().next()
        && random.chance(25)
    {
        search.details = search.details.with_label(key, value).expect("an image has this label");
    }
    search
}
