//! Cameras that send to a pool: which nodes they use, and how often their bytes cross the network.

use std::time::Duration;

use heliograph::connecting::actions::Routing;
use proto::client::{ClientReply, ClientRequest};
use proto::ids::{InboxId, RequestId};
use proto::pools::{InboxAction, InboxChange};
use proto::rules::Rules;

use crate::environment::paths::NetworkPath;
use crate::faults::Fault;
use crate::scenario::Run;
use crate::users::pipeline::POOLS;
use crate::users::transfers::{SendOutcome, SenderUser};

/// One at each node.
struct Cameras {
    users: Vec<SenderUser>,
    submitted: u64,
}

impl Cameras {
    fn submit(&mut self, run: &mut Run, camera: usize, length: u64) {
        self.submitted += 1;
        self.users[camera].submit(&mut run.world, self.submitted, &[POOLS[0].to_owned()], length);
    }

    /// Each has always two images of this length in flight.
    fn stream(&mut self, run: &mut Run, length: u64, duration: Duration) {
        let end = run.world.now + duration;
        let mut submitted = Vec::from_iter(self.users.iter().map(|user| user.outcomes.len()));
        while run.world.now < end {
            for (camera, count) in submitted.iter_mut().enumerate() {
                if *count < self.users[camera].outcomes.len() + 2 {
                    *count += 1;
                    self.submit(run, camera, length);
                }
            }
            self.step(run);
        }
        self.finish(run);
    }

    fn step(&mut self, run: &mut Run) {
        let client_events = run.step();
        for user in &mut self.users {
            for event in client_events.iter() {
                user.hear(&mut run.world, event);
            }
            user.tick(&mut run.world);
        }
    }

    fn finish(&mut self, run: &mut Run) {
        let deadline = run.world.now + Duration::from_secs(60);
        let is_accepted = |outcome: &&SendOutcome| matches!(outcome, SendOutcome::Accepted(_));
        while (self.users.iter().flat_map(|user| &user.outcomes).filter(is_accepted).count() as u64) < self.submitted {
            assert!(run.world.now < deadline, "not all images are accepted");
            self.step(run);
        }
    }
}

impl Run {
    /// After a rolling restart, each camera is back at its node, which stores one of the copies.
    pub fn cameras_spread_again(&mut self) {
        let mut cameras = self.cameras();
        self.world.lines.nodes = NetworkPath { delay: Duration::from_millis(40), bytes_per_second: 0 };
        cameras.stream(self, 1000, Duration::from_secs(1));
        for node in self.world.nodes() {
            self.world.crash(node, Fault::Kill);
            cameras.stream(self, 1000, Duration::from_secs(4));
        }
        cameras.stream(self, 1000, Duration::from_secs(10));
        let further = u64::from(self.world.checks.copies()) - 1;
        for length in [1000, 3 << 20] {
            let before = (self.accepted_by_nodes(), self.world.lines.node_bytes, cameras.submitted);
            cameras.stream(self, length, Duration::from_secs(2));
            let carried = self.world.lines.node_bytes - before.1;
            let copied = (cameras.submitted - before.2) * length * further;
            // Now and then the world refuses a new chunk file, and another node takes that copy.
            assert!(carried < copied + copied / 8, "{carried} bytes between the nodes, for {copied}");
            cameras.stream(self, 1000, Duration::from_secs(1));
            let after = self.accepted_by_nodes();
            assert!(after.iter().zip(&before.0).all(|(now, then)| now > then), "{after:?} after {:?}", before.0);
        }
    }

    /// The connection breaks late in a large upload, and the camera continues at another node.
    pub fn upload_to_a_pool_is_resumed(&mut self) {
        const LENGTH: u64 = 48 << 20;
        let mut cameras = self.cameras();
        let before = self.world.lines.client_bytes;
        cameras.submit(self, 0, LENGTH);
        while self.world.lines.client_bytes < before + LENGTH / 4 * 3 {
            cameras.step(self);
        }
        cameras.users[0].break_connection(&mut self.world);
        cameras.finish(self);
        let sent = self.world.lines.client_bytes - before;
        assert!(sent < LENGTH / 4 * 5, "{sent} bytes were sent");
    }

    pub(crate) fn register_pool(&mut self) -> InboxId {
        self.pass(Duration::from_secs(3));
        let body = InboxAction::Configure {
            is_pool: true,
            rules: Rules::default(),
            seal: String::new(),
            order_by: String::new(),
        };
        let change = InboxChange { name: POOLS[0].to_owned(), inbox: InboxId(0), body };
        let request = ClientRequest::ChangeInbox { request: RequestId(1), change, worker: None };
        let reply = self.ask_node(self.world.nodes()[0], request);
        let ClientReply::InboxChanged { changed, .. } = reply else { panic!("{reply:?}") };
        self.pass(Duration::from_secs(1));
        changed.inbox
    }

    fn cameras(&mut self) -> Cameras {
        self.register_pool();
        let nodes = self.world.nodes();
        let at = |node| SenderUser::at(&mut self.world, &format!("camera-{node}"), Routing::Home, node);
        Cameras { users: nodes.into_iter().map(at).collect(), submitted: 0 }
    }

    /// The cameras hear nothing meanwhile, so they must be idle.
    fn accepted_by_nodes(&mut self) -> Vec<u64> {
        let nodes = self.world.nodes();
        let accepted = |node| match self.ask_node(node, ClientRequest::Status { request: RequestId(1) }) {
            ClientReply::Status { status, .. } => status.counts.accepted_images,
            other => panic!("{other:?}"),
        };
        nodes.into_iter().map(accepted).collect()
    }
}
