//! Workers that ask once, and leave if they hear "no image". Their nodes repeat the requests while answers are late
//! and leaders change. A lease that began all the same would run out, and cost its image an attempt.

use std::time::Duration;

use heliograph::connecting::actions::Routing;
use proto::client::{ClientReply, ClientRequest};
use proto::ids::{InboxId, InboxSeq, RequestId};
use proto::pools::{InboxAction, InboxChange};
use proto::workers::WorkerInfo;

use crate::environment::paths::NetworkPath;
use crate::faults::Fault;
use crate::random::Random;
use crate::scenario::Run;
use crate::users::pipeline::POOLS;
use crate::users::transfers::{SenderUser, connect_anywhere};
use crate::world::ClientEvent;

const WORKERS: u64 = 300;
const WORKERS_PER_FAULT: u64 = 50;

impl Run {
    /// Returns how many workers have heard "no image", and how many were told to ask again.
    pub fn workers_ask_once(&mut self, faults: &[Fault]) -> (usize, usize) {
        let inbox = self.register_pool();
        let mut random = Random::new(self.fault_random.draw());
        let mut camera = SenderUser::new(&mut self.world, "camera", Routing::Any);
        self.world.lines.nodes = NetworkPath {
            delay: random.duration(Duration::from_millis(1), Duration::from_millis(60)),
            bytes_per_second: 0,
        };
        let mut conns = Vec::new();
        let mut dismissed = Vec::new();
        let mut refused = 0;
        for lease in 1..=WORKERS {
            if lease % WORKERS_PER_FAULT == 10 {
                self.inject(*random.pick(faults));
            }
            if random.chance(40) {
                camera.submit(&mut self.world, lease, &[POOLS[0].to_owned()], 100);
            }
            let (_, conn) = connect_anywhere(&mut self.world, &mut random, &[]);
            self.world.request(conn, request(inbox, lease, &mut random), None);
            conns.push(conn);
            let next_at = self.world.now + random.duration(Duration::from_micros(1), Duration::from_millis(200));
            while self.world.now < next_at {
                for event in self.step() {
                    camera.hear(&mut self.world, &event);
                    let ClientEvent::Reply(conn, reply, _) = event else { continue };
                    match reply {
                        _ if !conns.contains(&conn) => continue,
                        ClientReply::InboxChanged { request, changed } => {
                            if changed.leased.is_none() {
                                dismissed.push(request.0);
                            }
                        }
                        ClientReply::Failure { .. } => refused += 1,
                        _ => continue,
                    }
                    self.world.hang_up(conn);
                }
                camera.tick(&mut self.world);
            }
        }
        let pools = &self.world.checks.pools;
        assert!(pools.leased > 0, "no worker has got an image");
        assert_eq!(dismissed.iter().find(|lease| pools.has_leased(**lease)), None, "nobody has heard of this lease");
        (dismissed.len(), refused)
    }
}

fn request(inbox: InboxId, lease: u64, random: &mut Random) -> ClientRequest {
    let wait_ms = *random.pick(&[0, 300, 900, 1000, 2000]);
    let body = InboxAction::Lease { lease, lease_ms: 60_000, place: InboxSeq(0), done: InboxSeq(0), wait_ms };
    let worker = if random.chance(90) { Some(Box::new(WorkerInfo::new("once", 0))) } else { None };
    let change = InboxChange { name: POOLS[0].to_owned(), inbox, body };
    ClientRequest::ChangeInbox { request: RequestId(lease), change, worker }
}
