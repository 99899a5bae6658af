//! An operator asks how fast a pool and its worker are.

use std::time::Duration;

use heliograph::connecting::actions::Routing;
use proto::client::{ClientReply, ClientRequest};
use proto::ids::{InboxId, InboxSeq, RequestId};
use proto::pools::{InboxAction, InboxChange};
use proto::workers::WorkerInfo;

use crate::scenario::Run;
use crate::users::pipeline::POOLS;
use crate::users::transfers::SenderUser;

const JOB_TIME: Duration = Duration::from_secs(2);

impl Run {
    /// A worker takes two seconds for an image. Every node passes on what the leader has measured.
    pub fn every_node_reports_a_worker(&mut self) {
        let inbox = self.register_pool();
        let mut camera = SenderUser::new(&mut self.world, "camera", Routing::Any);
        camera.submit(&mut self.world, 1, &[POOLS[0].to_owned()], 100);
        let sent_at = self.world.now + JOB_TIME;
        while self.world.now < sent_at {
            for event in self.step().iter() {
                camera.hear(&mut self.world, event);
            }
            camera.tick(&mut self.world);
        }
        let request = RequestId(1);
        let nodes = self.world.nodes();
        let work = |body| {
            let change = InboxChange { name: POOLS[0].to_owned(), inbox, body };
            ClientRequest::ChangeInbox { request, change, worker: Some(WorkerInfo::new("slow", 0).into()) }
        };
        let place = InboxSeq(0);
        let done = InboxSeq(0);
        self.ask_node(nodes[0], work(InboxAction::Lease { lease: 1, lease_ms: 0, place, done, wait_ms: 0 }));
        self.pass(JOB_TIME);
        self.ask_node(nodes[1], work(InboxAction::Done { places: vec![InboxSeq(1)] }));
        for node in nodes {
            let query = ClientRequest::Activity { request, name: POOLS[0].to_owned(), first: InboxId(0) };
            let reply = self.ask_node(node, query);
            let ClientReply::Activity { page, .. } = reply else { panic!("{reply:?}") };
            let pool = &page.pools[0];
            let worker = &page.pools[0].workers[0];
            assert_eq!((pool.arrived, pool.finished, &*worker.name, worker.finished), (1, 1, "slow", 1));
            assert!((JOB_TIME..JOB_TIME * 5 / 4).contains(&Duration::from_micros(worker.job_us)), "{worker:?}");
        }
    }
}
