//! An operator asks how fast a pool and its worker are.

use heliograph::connecting::actions::Routing;
use proto::client::{ClientReply, ClientRequest};
use proto::ids::{InboxId, InboxSeq, RequestId};
use proto::pools::{InboxAction, InboxChange};
use proto::workers::WorkerInfo;

use crate::crew::POOLS;
use crate::scenario::Run;
use crate::user::SenderUser;

const JOB_US: u64 = 2_000_000;

impl Run {
    /// A worker takes two seconds for an image. Every node passes on what the leader has measured.
    pub fn every_node_reports_a_worker(&mut self) {
        let inbox = self.register_pool();
        let mut camera = SenderUser::new(&mut self.world, "camera", Routing::Any);
        camera.submit(&mut self.world, 1, &[POOLS[0].to_owned()], 100);
        let sent_us = self.world.now_us + JOB_US;
        while self.world.now_us < sent_us {
            self.step().iter().for_each(|client_events| camera.hear(&mut self.world, client_events));
            camera.tick(&mut self.world);
        }
        let (request, nodes) = (RequestId(1), self.world.nodes());
        let work = |body| {
            let change = InboxChange { name: POOLS[0].to_owned(), inbox, body };
            ClientRequest::ChangeInbox { request, change, worker: Some(WorkerInfo::new("slow", 0).into()) }
        };
        let (place, done) = (InboxSeq(0), InboxSeq(0));
        self.ask_node(nodes[0], work(InboxAction::Lease { lease: 1, lease_ms: 0, place, done, wait_ms: 0 }));
        self.pass(JOB_US);
        self.ask_node(nodes[1], work(InboxAction::Done { places: vec![InboxSeq(1)] }));
        for node in nodes {
            let query = ClientRequest::Activity { request, name: POOLS[0].to_owned(), first: InboxId(0) };
            let reply = self.ask_node(node, query);
            let ClientReply::Activity { page, .. } = reply else { panic!("{reply:?}") };
            let (pool, worker) = (&page.pools[0], &page.pools[0].workers[0]);
            assert_eq!((pool.arrived, pool.finished, &*worker.name, worker.finished), (1, 1, "slow", 1));
            assert!((JOB_US..JOB_US * 5 / 4).contains(&worker.job_us), "{worker:?}");
        }
    }
}
