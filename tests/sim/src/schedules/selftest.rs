//! An administrator runs the self-test while images wait.

use proto::client::{ClientReply, ClientRequest};
use proto::ids::{CoreAddress, CoreId, RequestId};
use proto::selftest::SelfTestPart;

use crate::environment::disk::ChunkFacts;
use crate::scenario::Run;

impl Run {
    /// Each node answers both requests. No filler is stored or keeps its buffer, and the images still arrive.
    pub fn self_test_touches_no_image(&mut self) {
        self.pile_up(5);
        let request = RequestId(1);
        for node in self.world.nodes() {
            let at = CoreAddress { node, core: CoreId(0) };
            let test = ClientRequest::SelfTest { request, part: SelfTestPart::Drives, duration_ms: 100 };
            let reply = self.ask_core(at, test, None);
            assert!(matches!(reply, ClientReply::SelfTested { .. }), "{reply:?}");
            let facts = ChunkFacts { length: 4096, crc32: 7, crc64: 8 };
            let reply = self.ask_core(at, ClientRequest::Filler { request, crc32: facts.crc32 }, Some(facts));
            assert!(matches!(reply, ClientReply::Done { .. }), "{reply:?}");
        }
        self.receive_all();
    }
}
