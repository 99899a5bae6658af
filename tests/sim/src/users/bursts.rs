//! Bursts of small images, which travel in bundles, and clients that send such bundles again.

use std::time::Duration;

use proto::bundles::{BUNDLE_IMAGE_BYTES_MAX, BUNDLE_IMAGES_MAX, Bundle};
use proto::client::{ClientRequest, CoreSelector};
use proto::ids::{CoreAddress, CoreId};
use proto::limits::CHUNK_BYTES_MAX;

use crate::bundle_cases::BundleCase;
use crate::environment::disk::ChunkFacts;
use crate::faults::{Fault, FaultMask};
use crate::invariants::oracle::WantedDelivery;
use crate::random::Random;
use crate::scenario::Run;
use crate::users::transfers::{chunk_facts, hello};
use crate::world::World;

/// A bundle with the bytes of each image.
#[derive(Clone, Debug)]
pub(crate) struct FilledBundle {
    pub bundle: Bundle,
    pub bytes: Vec<ChunkFacts>,
}

impl FilledBundle {
    /// Takes the images from this position on.
    pub fn split_off(&mut self, position: usize) -> FilledBundle {
        let images = self.bundle.images.split_off(position);
        FilledBundle { bundle: Bundle { images, ..self.bundle.clone() }, bytes: self.bytes.split_off(position) }
    }

    /// These images after those of an earlier bundle, if one frame can have them all.
    pub fn behind(mut self, earlier: Option<FilledBundle>) -> FilledBundle {
        let Some(mut both) = earlier.filter(|earlier| earlier.bundle.receivers == self.bundle.receivers) else {
            return self;
        };
        let bytes: u32 = both.bytes.iter().chain(&self.bytes).map(|facts| facts.length).sum();
        if both.bytes.len() + self.bytes.len() > BUNDLE_IMAGES_MAX || bytes as usize > CHUNK_BYTES_MAX {
            return self;
        }
        both.bundle.images.append(&mut self.bundle.images);
        both.bytes.append(&mut self.bytes);
        both
    }

    /// Its frame.
    pub fn into_request(self, world: &mut World) -> (ClientRequest, ChunkFacts) {
        let facts = world.bundle_bodies.join(&self.bytes);
        (ClientRequest::Bundle(Bundle { crc32: facts.crc32, ..self.bundle }), facts)
    }
}

impl Run {
    /// In a world with bundles, now and then some are at any stage of their way when this returns.
    pub(crate) fn stir_bundles(&mut self, mask: FaultMask) {
        if !self.world.plan.has_bundles || !self.fault_random.chance(40) {
            return;
        }
        let sender = self.fault_random.within(0, self.senders.len() as u64) as usize;
        self.send_burst(sender, mask);
        self.pass_briefly();
        if mask.has(Fault::Rude) && self.fault_random.chance(30) {
            self.repeat_bundle(sender);
            self.pass_briefly();
        }
    }

    fn pass_briefly(&mut self) {
        let pause = self.fault_random.duration(Duration::ZERO, Duration::from_millis(2));
        self.pass(pause);
    }

    fn send_burst(&mut self, sender: usize, mask: FaultMask) {
        let count = if self.fault_random.chance(1) { 130 } else { self.fault_random.within(3, 10) };
        let mut receivers = self.draw_receivers();
        let has_bad_file = mask.has(Fault::ChangedFile) && self.fault_random.chance(15);
        let bad_at = self.fault_random.within(0, count);
        self.senders[sender].begin_burst();
        for position in 0..count {
            if self.fault_random.chance(5) {
                receivers = self.draw_receivers();
            }
            if has_bad_file && position == bad_at {
                let user = &mut self.senders[sender];
                if self.fault_random.chance(70) { user.changes_next = true } else { user.loses_a_file = true }
            }
            let length = draw_length(&mut self.fault_random);
            let want = self.oracle.want(WantedDelivery { sender, receivers: receivers.clone(), length });
            self.send(want);
        }
        self.senders[sender].end_burst(&mut self.world);
    }

    /// Somebody sends a part of the sender's last bundles again, at any core, and ignores the replies.
    fn repeat_bundle(&mut self, sender: usize) {
        let nodes = self.world.nodes();
        let Some(mut last) = self.senders[sender].last_bundles.clone() else { return };
        let random = &mut self.fault_random;
        let mut part = last.split_off(random.within(0, last.bytes.len() as u64) as usize);
        part.split_off(1 + random.within(0, part.bytes.len() as u64) as usize);
        match random.within(0, 10) {
            0 => part.bytes.push(chunk_facts(0, 0, 1)),
            1 if part.bytes.len() > 1 => _ = part.bytes.pop(),
            _ => self.world.bundles.add(BundleCase::Repeated),
        }
        let node = *random.pick(&nodes);
        let core = CoreId(random.within(0, self.world.cores_of(node).into()) as u16);
        self.send_bundles_to(CoreAddress { node, core }, [part]);
    }

    /// Sends bundles on a connection of their own, which ends after a while.
    pub(crate) fn send_bundles_to(&mut self, to: CoreAddress, bundles: impl IntoIterator<Item = FilledBundle>) {
        let conn = self.world.connect(to, hello(CoreSelector::Any));
        for bundle in bundles {
            let (request, facts) = bundle.into_request(&mut self.world);
            self.world.request(conn, request, Some(facts));
        }
        self.hang_up_later(conn);
    }
}

fn draw_length(random: &mut Random) -> u64 {
    match random.within(0, 30) {
        0 => BUNDLE_IMAGE_BYTES_MAX + 1,
        1 | 2 => BUNDLE_IMAGE_BYTES_MAX,
        3 | 4 => 1,
        _ => random.within(2, 9000),
    }
}
