//! An operator runs `helio cluster take-back`, perhaps before the cluster knows what it has lost. If the command finds
//! nothing missing, the operator wipes the last copies.

use std::time::Duration;

use heliograph::administering::losses::{CoreQueries, LossSurvey, MissingImages, is_up};
use logic::io::limits::REPORT_INTERVAL;
use proto::client::{ClientReply, ClientRequest};
use proto::ids::{CoreAddress, CoreId, ImageId, ObjectId, RequestId};
use proto::limits::CHUNK_BYTES_MAX;

use crate::environment::disk::CoreDisk;
use crate::environment::paths::NetworkPath;
use crate::faults::Fault;
use crate::scenario::Run;

const REQUEST: RequestId = RequestId(1);
const DECISION_TIMEOUT: Duration = Duration::from_secs(120);

/// How all copies of some images go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyLoss {
    /// Their only holder rejoins on an empty volume.
    Rejoin,
    /// All nodes start without their chunk files, and ask each other for the images.
    ChunkFiles,
}

impl Run {
    /// Whenever the command takes its list for complete, that has every lost image.
    pub fn take_back_follows_at_once(&mut self, loss: CopyLoss) {
        self.until_all_take_part();
        self.set_copies(if loss == CopyLoss::Rejoin { 1 } else { 2 });
        let fullest = self.keep_images(4);
        let victims = if loss == CopyLoss::Rejoin { vec![fullest] } else { self.world.nodes() };
        let copies = self.sound_copies();
        let lost = copies.values().filter(|nodes| nodes.iter().all(|node| victims.contains(node))).count();
        assert!(lost > 0, "{victims:?} have no last copy: {copies:?}");
        self.world.lines.nodes = NetworkPath {
            delay: self.fault_random.duration(Duration::ZERO, Duration::from_millis(20)),
            bytes_per_second: 0,
        };
        let mut disks = Vec::new();
        for id in victims {
            self.world.crash(id, Fault::Kill);
            let node = self.node(id);
            disks.extend(node.cores.clone());
            if loss == CopyLoss::Rejoin {
                self.world.empty(id, true);
                assert!(self.world.rejoin(id));
            } else {
                node.cores.fill_with(CoreDisk::default);
                node.has_corrupt_chunks = true;
                node.directory_history.lacks_copies = true;
                assert!(self.world.start(id));
            }
        }
        let deadline = self.world.now + DECISION_TIMEOUT;
        let missing = loop {
            assert!(self.world.now < deadline, "the cluster never knows what it misses");
            let pause = self.fault_random.duration(Duration::from_micros(1), Duration::from_millis(50));
            self.pass(pause);
            if let Some((missing, 0)) = self.find_missing() {
                break missing;
            }
        };
        assert_eq!(missing.len(), lost, "take-back overlooks lost images");
        self.eventually("the images are taken back", |run| {
            run.take_back(&disks);
            run.find_missing() == Some((MissingImages::new(), 0))
        });
        self.set_receivers_away(false);
        assert_eq!(self.settle().damaged, 0, "images without bytes arrived");
    }

    /// The images are given once, to a node whose log does not say yet that they are lost. Needs five nodes.
    pub fn lagging_node_takes_back(&mut self) {
        self.until_all_take_part();
        self.set_copies(1);
        let holder = self.keep_images(4);
        let disks = self.node(holder).cores.clone();
        self.world.crash(holder, Fault::Kill);
        self.pass(Duration::from_secs(5));
        let leader = self.world.leader().expect("a majority runs");
        let nodes = self.world.nodes();
        let lagging = *nodes.iter().find(|node| ![holder, leader].contains(node)).expect("there are five");
        let lag = self.fault_random.duration(REPORT_INTERVAL, 2 * REPORT_INTERVAL);
        for &node in nodes.iter().filter(|node| **node != lagging) {
            self.world.clog(node, lagging, lag);
        }
        self.world.empty(holder, true);
        assert!(self.world.rejoin(holder));
        self.eventually("the images are lost", |run| run.world.checks.state().images().damaged() > 0);
        let lost = self.world.checks.state().images().lost_after(ImageId::default());
        self.offer(CoreAddress { node: lagging, core: CoreId(0) }, &disks, lost);
        self.pass(Duration::from_secs(5));
        self.world.heal_network();
        self.set_receivers_away(false);
        assert_eq!(self.settle().damaged, 0, "images without bytes arrived");
    }

    /// As `helio cluster take-back`, at one core. It offers an image that nobody misses, too.
    pub(crate) fn take_back(&mut self, disks: &[CoreDisk]) {
        let nodes = self.world.nodes();
        let node = nodes[self.fault_random.within(0, nodes.len() as u64) as usize];
        let at =
            CoreAddress { node, core: CoreId(self.fault_random.within(0, self.world.cores_of(node).into()) as u16) };
        let first = self.world.checks.holders.values().next();
        let mut offered = Vec::from_iter(first.map(|&(image, fingerprint, _)| ObjectId { image, fingerprint }));
        for is_stranded in [false, true] {
            offered.extend(self.list(at, is_stranded).unwrap_or_default());
        }
        self.offer(at, disks, offered);
    }

    fn offer(&mut self, at: CoreAddress, disks: &[CoreDisk], objects: Vec<ObjectId>) {
        for object @ ObjectId { image, fingerprint } in objects {
            let Some(disk) = disks.iter().find(|disk| disk.has(object)) else {
                continue;
            };
            for (offset, number) in (0..fingerprint.length).step_by(CHUNK_BYTES_MAX).zip(0..) {
                let facts = disk.chunk(object, number).expect("it has all of them");
                let request =
                    ClientRequest::TakeBack { request: REQUEST, image, fingerprint, offset, crc32: facts.crc32 };
                self.ask_core(at, request, Some(facts));
            }
        }
    }

    /// `None` where the command would fail.
    fn find_missing(&mut self) -> Option<(MissingImages, u64)> {
        let answers = self.collect_statuses();
        let conditions = answers.iter().map(|(status, own)| (status.node, own.clone())).collect();
        let mut nodes = Vec::from_iter(answers.into_iter().map(|(status, _)| status));
        let ring = nodes.iter().max_by_key(|status| status.applied)?.ring.clone();
        nodes.retain(|status| is_up(&ring, status));
        nodes.first()?;
        LossSurvey { ring: &ring, nodes: &nodes, conditions: &conditions }.survey(self).ok()
    }

    /// All fit on the first page.
    fn ask_missing(&mut self, at: CoreAddress, is_stranded: bool) -> Result<(Vec<ObjectId>, u64), ()> {
        let request = ClientRequest::Missing { request: REQUEST, after: ImageId::default(), is_stranded };
        let ClientReply::Missing { objects, unconfirmed, .. } = self.ask_core(at, request, None) else {
            return Err(());
        };
        Ok((objects, unconfirmed))
    }
}

impl CoreQueries for Run {
    type Error = ();

    fn list(&mut self, at: CoreAddress, is_stranded: bool) -> Result<Vec<ObjectId>, ()> {
        Ok(self.ask_missing(at, is_stranded)?.0)
    }

    fn count_unconfirmed(&mut self, at: CoreAddress, is_stranded: bool) -> Result<u64, ()> {
        Ok(self.ask_missing(at, is_stranded)?.1)
    }
}
