//! A full store whose free space lies in small gaps. It needs a lone node with one core.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logic::io::events::Extent;
use proto::client::{ClientReply, ClientRequest};
use proto::ids::{NodeId, ObjectId, RequestId};
use proto::limits::CHUNK_BYTES_MAX;
use proto::time::{Timestamp, micros};

use crate::environment::node::REFUSED_READS;
use crate::environment::setup::SCRUB_PASS;
use crate::scenario::Run;
use crate::world::START;

const NODE: NodeId = NodeId(1);
const IMAGE_BYTES_MAX: u64 = 64 << 20;

impl Run {
    /// Half of the store is freed, and then an image comes that takes all the space that the status shows. Chunks move
    /// for it while the scrub runs.
    pub fn large_image_follows_small_ones(&mut self) {
        self.fill_store();
        self.node(NODE).cores[0].reads = Some(Vec::new());
        self.set_receivers_away(false);
        self.absent = Some(0);
        self.inboxes[0].leave(&mut self.world);
        self.eventually("the room is free", |run| run.shown_free_bytes() > 16 << 20);
        self.pass(Duration::from_secs(3));
        let first = micros(self.world.now - START).div_ceil(micros(SCRUB_PASS)) + 1;
        self.pass_until(beginning_of(first));
        let kept = self.claimed_chunks();
        assert!(self.moved_chunks() < kept.len() / 4, "gaps were joined that no image needs");

        let delay = self.fault_random.duration(Duration::ZERO, Duration::from_secs(2));
        self.pass(delay);
        let length = self.shown_free_bytes().min(IMAGE_BYTES_MAX);
        self.submit_one(length);
        self.eventually("the large image is accepted", |run| run.oracle.open() == 0);
        assert_eq!(self.oracle.refusals(), [], "room for {length} bytes was shown");
        assert!(self.moved_chunks() >= kept.len() / 4, "too few chunks have moved to test the scrub");

        let end = micros(self.world.now - START).div_ceil(micros(SCRUB_PASS)) + 2;
        self.pass_until(beginning_of(end));
        let reads = self.node(NODE).cores[0].reads.take().expect("set above");
        let reads_of =
            |pass| reads.iter().filter(move |(due, _)| (beginning_of(pass)..beginning_of(pass + 1)).contains(due));
        for pass in first..end {
            let read = BTreeSet::from_iter(reads_of(pass).map(|(_, slot)| (slot.object, slot.chunk)));
            assert_eq!(kept.difference(&read).next(), None, "pass {pass} has missed it");
        }
        let last = Vec::from_iter(reads_of(end - 1).map(|(_, slot)| slot));
        assert_eq!(last.len(), self.claimed_chunks().len(), "a quiet pass reads each chunk once");
        let mut places = BTreeMap::new();
        let is_seek = |Extent { file, block, .. }: &Extent| places.insert(*file, *block) >= Some(*block);
        let seeks = last.iter().map(|slot| slot.extent).filter(is_seek).count() as u64;
        let repeats_max = 1 + last.len() as u64 / (REFUSED_READS - 1);
        assert!(seeks <= repeats_max, "{seeks} chunks are not read in the order of their blocks");
        self.absent = None;
        self.receive_all();
    }

    /// Images for two absent receivers lie in turns.
    fn fill_store(&mut self) {
        self.set_receivers_away(true);
        self.pass(Duration::from_secs(3));
        self.world.leave_space(NODE, 1);
        self.pass(Duration::from_secs(2));
        loop {
            let pairs = self.shown_free_bytes() / (2 * CHUNK_BYTES_MAX as u64);
            if pairs == 0 {
                return;
            }
            for number in 0..2 * pairs as usize {
                let length = self.fault_random.within(300_000, 700_000);
                self.submit_to(number % 2, length);
            }
            self.eventually("the images are accepted", |run| run.oracle.open() == 0);
            self.pass(Duration::from_secs(1));
        }
    }

    fn shown_free_bytes(&mut self) -> u64 {
        match self.ask_node(NODE, ClientRequest::Status { request: RequestId(1) }) {
            ClientReply::Status { status, .. } => status.cores[0].free_bytes,
            other => panic!("{other:?}"),
        }
    }

    fn claimed_chunks(&self) -> BTreeSet<(ObjectId, u32)> {
        let images = self.world.checks.state().images();
        let objects = self.world.checks.history.needed.keys().filter_map(|record| images.image_at(*record));
        let chunks = objects.flat_map(|(image, fingerprint)| {
            let count = fingerprint.length.div_ceil(CHUNK_BYTES_MAX as u64) as u32;
            (0..count).map(move |number| (ObjectId { image, fingerprint }, number))
        });
        chunks.collect()
    }

    /// Those that were written again after a read.
    fn moved_chunks(&mut self) -> usize {
        let disk = &self.node(NODE).cores[0];
        let moved = disk.reads.iter().flatten().filter(|(_, slot)| disk.has_younger(slot));
        BTreeSet::from_iter(moved.map(|(_, slot)| (slot.object, slot.chunk))).len()
    }

    fn pass_until(&mut self, due: Timestamp) {
        self.pass(due - self.world.now);
    }
}

/// A moment before that pass of the scrub, and after the one before it.
fn beginning_of(pass: u64) -> Timestamp {
    START + SCRUB_PASS * pass as u32
}
