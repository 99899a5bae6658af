//! Bundles in a healthy cluster, on thin lines, amid faults and in a flood. These need `WorldPlan::has_bundles`.

use std::time::Duration;

use logic::io::events::{DriveId, Input};
use proto::bundles::{BUNDLE_IMAGES_MAX, Bundle, BundledImage};
use proto::description::Description;
use proto::ids::{CoreAddress, CoreId, ImageId, Sequence, SessionId};

use crate::bundle_cases::BundleCase;
use crate::environment::node::DiskOperation;
use crate::environment::paths::NetworkPath;
use crate::faults::Fault;
use crate::scenario::{Run, RunSummary};
use crate::users::bursts::FilledBundle;
use crate::users::transfers::{chunk_facts, fingerprint};
use crate::world::WorldEvent;

const IMAGE_BYTES: u64 = 4096;
/// More images than a client may have undecided at once.
const FLOOD_BUNDLES: u64 = 18;

impl Run {
    /// Where nothing fails, no bundle dissolves.
    pub fn bundles_stay_whole(&mut self) -> RunSummary {
        self.set_up_cameras(1);
        let before = self.world.bundles;
        self.carry_bursts(300);
        for case in [BundleCase::TakenSingly, BundleCase::DissolvedStoring, BundleCase::DissolvedAsked] {
            assert_eq!(self.world.bundles.of(case), before.of(case), "{}", self.world.bundles);
        }
        assert!(self.world.bundles.of(BundleCase::Accepted) > before.of(BundleCase::Accepted));
        self.settle()
    }

    /// Bundles take seconds to reach their holders, so they dissolve on the way.
    pub fn bundles_dissolve_on_thin_lines(&mut self) -> RunSummary {
        self.set_up_cameras(1);
        self.world.lines.nodes = NetworkPath { delay: Duration::from_micros(100), bytes_per_second: 100_000 };
        self.carry_bursts(250);
        assert!(self.world.bundles.of(BundleCase::DissolvedStoring) > 0, "{}", self.world.bundles);
        self.settle()
    }

    /// The disks hang for a moment, so bundles dissolve while they wait for their records.
    pub fn bundles_dissolve_before_a_late_commit(&mut self) -> RunSummary {
        self.set_up_cameras(1);
        self.submit_bursts(20);
        self.step_until_asked();
        let bytes = self.world.lines.client_bytes;
        for node in self.world.nodes() {
            self.world.hang(node, Duration::from_millis(600));
        }
        self.eventually("the images are accepted", |run| run.oracle.open() == 0);
        assert!(self.world.bundles.of(BundleCase::DissolvedAsked) > 0, "{}", self.world.bundles);
        assert_eq!(self.world.lines.client_bytes, bytes, "bytes were sent again");
        self.settle()
    }

    /// The power of a holder fails while it writes a bundle.
    pub fn bundle_is_torn(&mut self) -> RunSummary {
        self.set_up_cameras(1);
        self.submit_bursts(20);
        let writer = |event: &WorldEvent| match event {
            WorldEvent::Done { at, done: DiskOperation::ChunkWrite { is_bundled: true, .. }, .. } => Some(at.node),
            _ => None,
        };
        let holder = self.step_until(|run| run.world.events.values().find_map(writer));
        self.world.crash(holder, Fault::Power);
        self.settle()
    }

    /// All further drives of a node fail their next writes, while bundles arrive. It needs nodes with several drives.
    pub fn bundle_meets_a_failing_drive(&mut self) -> RunSummary {
        let node = self.set_up_cameras(1);
        let drives = (1..self.world.plan.drives()).map(DriveId);
        self.node(node).drives.fails_next_write.extend(drives);
        self.submit_bursts(300);
        self.eventually("the images are accepted", |run| run.oracle.open() == 0);
        self.settle()
    }

    /// The leader is killed, or hands over and ends, while bundles wait for their records.
    pub fn leader_leaves_amid_bundles(&mut self, is_killed: bool) -> RunSummary {
        let leader = self.set_up_cameras(1);
        self.submit_bursts(300);
        self.step_until_asked();
        if is_killed {
            self.world.crash(leader, Fault::Kill);
        } else {
            self.world.input(CoreAddress { node: leader, core: CoreId(0) }, Input::End);
        }
        self.settle()
    }

    /// A client floods a core with bundles of a session that never was. The cameras are served, and nothing is left.
    pub fn bundles_flood_a_core(&mut self) -> RunSummary {
        let leader = self.set_up_cameras(1);
        let flood = Vec::from_iter((0..FLOOD_BUNDLES).map(|number| self.stray_bundle(number)));
        self.send_bundles_to(CoreAddress { node: leader, core: CoreId(0) }, flood);
        self.carry_bursts(20);
        assert!(self.world.bundles.of(BundleCase::Overloaded) > 0, "{}", self.world.bundles);
        self.settle()
    }

    fn step_until_asked(&mut self) {
        self.step_until(|run| {
            run.world.up_cores().map(|core| core.shard.usage().asked_bundles).find(|&asked| asked > 0)
        });
    }

    /// Lets events happen until `find` finds something, which must be before all images are accepted.
    fn step_until<T>(&mut self, find: impl Fn(&Run) -> Option<T>) -> T {
        loop {
            if let Some(found) = find(self) {
                return found;
            }
            assert!(self.oracle.open() > 0, "no bundle has reached that stage");
            self.step();
        }
    }

    /// Each camera sends so many images at once. All must be accepted at their first attempt.
    fn carry_bursts(&mut self, images: u64) {
        let bytes = self.world.lines.client_bytes;
        self.submit_bursts(images);
        self.eventually("the images are accepted", |run| run.oracle.open() == 0);
        let begins: u64 = self.senders.iter().map(|sender| sender.begins).sum();
        assert_eq!(begins, 0, "images were announced again");
        let once = images * IMAGE_BYTES * self.senders.len() as u64;
        assert_eq!(self.world.lines.client_bytes - bytes, once, "bytes were sent again");
    }

    fn submit_bursts(&mut self, images: u64) {
        for sender in 0..self.senders.len() {
            self.senders[sender].ignore_queues();
            self.senders[sender].begin_burst();
            for _ in 0..images {
                self.submit_from(sender, sender % self.names.len(), IMAGE_BYTES);
            }
            self.senders[sender].end_burst(&mut self.world);
        }
    }

    fn stray_bundle(&self, number: u64) -> FilledBundle {
        let first = number * BUNDLE_IMAGES_MAX as u64 + 1;
        let sequences = first..first + BUNDLE_IMAGES_MAX as u64;
        let image = |sequence| BundledImage {
            key: 1,
            image: ImageId { session: SessionId(1 << 40), sequence: Sequence(sequence) },
            low_water: Sequence(first),
            fingerprint: fingerprint(sequence, 10),
            description: Description::named("stray.img"),
            after: None,
            input: None,
            output: 0,
            proof: 0,
        };
        let bundle = Bundle {
            cluster: self.world.checks.state().cluster().id(),
            sender: "stray".to_owned(),
            receivers: self.names[..1].to_vec(),
            seals: 0,
            images: sequences.clone().map(image).collect(),
            crc32: 0,
        };
        FilledBundle { bundle, bytes: sequences.map(|sequence| chunk_facts(sequence, 0, 10)).collect() }
    }
}
