//! A receiver stands by while another has the inbox.

use std::time::Duration;

use proto::client::{ClientReply, ClientRequest};
use proto::ids::RequestId;
use proto::standbys::StandbyReceiver;

use crate::faults::Fault;
use crate::scenario::Run;

impl Run {
    /// It gets no turn while the receiver outlives the deaths of the leader and of each other node. It gets one soon
    /// after the receiver has fallen silent, and sooner after it has ended.
    pub fn standby_takes_over(&mut self) {
        self.pass(Duration::from_secs(5));
        assert_eq!(self.stand_by(Duration::from_secs(8)), None, "a standby has overtaken a receiver");
        for node in self.world.nodes() {
            self.world.crash(node, Fault::Kill);
            assert_eq!(
                self.stand_by(Duration::from_secs(12)),
                None,
                "a standby has overtaken a receiver that lost its node"
            );
        }
        self.absent = Some(0);
        let waited = self.stand_by(Duration::from_secs(17)).expect("a silent receiver keeps its inbox");
        assert!(waited >= Duration::from_secs(12), "a silence of {waited:?} has cost a receiver its inbox");
        self.absent = None;
        self.set_receivers_away(false);
        assert_eq!(self.stand_by(Duration::from_secs(8)), None, "a standby has overtaken a receiver that is back");
        self.set_receivers_away(true);
        self.stand_by(Duration::from_secs(7)).expect("an inbox stays without a receiver");
    }

    /// Asks for the first inbox twice a second. Returns how long it took to get the turn, if that came in time.
    fn stand_by(&mut self, time: Duration) -> Option<Duration> {
        let began = self.world.now;
        let standby =
            StandbyReceiver { name: self.names[0].clone(), receiver: "spare".to_owned(), ..Default::default() };
        while self.world.now < began + time {
            self.pass(Duration::from_millis(500));
            let Some(leader) = self.world.leader() else { continue };
            let request = ClientRequest::StandBy { request: RequestId(1), standby: Some(standby.clone()) };
            if matches!(self.ask_node(leader, request), ClientReply::Standbys { standbys, .. } if standbys.has_turn) {
                return Some(self.world.now - began);
            }
        }
        None
    }
}
