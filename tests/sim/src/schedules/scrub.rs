//! Senders that never pause: the scrub and the repairs end all the same.

use std::time::Duration;

use proto::client::ClientRequest;
use proto::ids::RequestId;
use proto::time::Timestamp;

use crate::environment::setup::SCRUB_PASS;
use crate::scenario::{Run, RunSummary};

/// A camera sends an image of so many bytes after each pause. That is more than the scrub's least rate.
const IMAGE_BYTES: u64 = 1 << 20;
const PAUSE: Duration = Duration::from_millis(125);
/// It stops when it is so far ahead of the cluster.
const OPEN_MAX: u64 = 16;
/// Three periods of the scrub, and time to repair.
const TIMEOUT: Duration = Duration::from_secs(35);

impl Run {
    /// Old images get corrupted behind the scrub, and then a node loses its disk.
    pub fn senders_never_pause(&mut self) -> RunSummary {
        self.set_receivers_away(true);
        self.pass(Duration::from_secs(3));
        let bytes_per_second = self.fault_random.within(0, 3) * (20 << 20);
        self.send_to_any_node(ClientRequest::RepairRate { request: RequestId(1), bytes_per_second });
        let mid_pass = self.world.now + self.fault_random.duration(Duration::from_secs(8), Duration::from_secs(10));
        self.send_on_until("time passes", |run| run.world.now >= mid_pass);

        let holder = self.world.checks.fullest().0;
        self.world.corrupt_all_chunks(holder);
        self.send_on_until("the scrub has found all rot", |run| run.all_copies_are_sound());

        self.world.empty(holder, true);
        assert!(self.world.rejoin(holder));
        self.send_on_until("all copies are made again", |run| {
            let state = run.world.checks.state();
            let has_rejoined = state.ring().member(holder).is_some_and(|member| member.up && member.incarnation.0 > 1);
            assert_eq!(state.under_replicated() == 0, state.missing_bytes() == 0);
            has_rejoined && state.under_replicated() == 0 && run.world.repairs() == 0
        });
        self.set_receivers_away(false);
        let done = self.settle();
        assert_eq!(done.damaged, 0, "images were damaged");
        done
    }

    /// A camera starts just before the first pass, and is faster than it. A pass that followed it would be late.
    pub fn sender_outruns_the_scrub(&mut self) {
        self.set_receivers_away(true);
        self.pass(Timestamp::ZERO + SCRUB_PASS - Duration::from_millis(1500) - self.world.now);
        self.send_on_until("time passes", |run| run.world.now >= Timestamp::ZERO + 5 * SCRUB_PASS / 2);
        for (status, _) in self.collect_statuses() {
            assert_eq!(status.scrub_seconds, 0, "a scrub is late");
        }
    }

    fn send_on_until(&mut self, what: &str, holds: impl Fn(&Run) -> bool) {
        let deadline = self.world.now + TIMEOUT;
        while !holds(self) {
            assert!(self.world.now < deadline, "not in time, beside a sender: {what}");
            for _ in 0..4 {
                if (self.oracle.open() as u64) < OPEN_MAX {
                    self.submit_one(IMAGE_BYTES);
                }
                self.pass(PAUSE);
            }
        }
    }
}
