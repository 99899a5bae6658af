//! Checks that the bytes of erased images are overwritten on every disk, and that their neighbours stay intact.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::history::HistoryAction;
use proto::ids::{CoreAddress, CoreId, InboxId, InboxSeq, NodeId, ObjectId};
use proto::time::Timestamp;

use super::draws::{ATTIC, receive};
use super::tasks::HistoryTask;
use crate::environment::node::DiskOperation;
use crate::faults::Fault;
use crate::scenario::Run;
use crate::world::{WorldEvent, WorldPlan};

/// What a running node is allowed.
const DEADLINE: Duration = Duration::from_secs(60);
/// Small images that are written together, and one of several chunks. Every other one is erased.
const LENGTHS: [u64; 7] = [100, 5000, 100, 3 << 20, 70_000, 100, 5000];

impl Run {
    /// Within a minute, no drive that works has a byte of an image that was erased everywhere.
    pub(crate) fn check_erased_bytes_go(&mut self) {
        let deadline = self.world.now + DEADLINE;
        while let Some((at, object)) = self.erased_trace() {
            assert!(self.world.now < deadline, "{at} still has bytes of the erased image {}", object.image);
            self.pass(Duration::from_secs(1));
        }
    }

    /// One holder loses its power while it overwrites. The other is down, learns of the erasures from a snapshot, and
    /// loses its power before it has overwritten anything. With tiny pages, it would remove the file instead.
    pub fn erased_bytes_go_despite_crashes(&mut self) {
        let seed = self.world.plan.seed;
        *self =
            Run::new(WorldPlan { cores: 1 + (seed % 2) as u16, segment_bytes: 16 << 10, ..WorldPlan::quiet(seed, 3) });
        let [_, attic, _] = self.add_history_user();
        self.scan(&[ATTIC], &LENGTHS);
        self.carry_out(receive(ATTIC, (attic, InboxSeq(LENGTHS.len() as u64))));
        let large = self.world.checks.history.image_at((attic, InboxSeq(4))).owner;
        let holders = self.world.checks.state().images().holders_of(large).expect("it is retained");
        let away = holders[0].address.node;
        let struck = holders[1].address.node;

        self.world.crash(away, Fault::Kill);
        self.restarts.insert(away, Timestamp::MAX);
        for place in [2, 6, 4] {
            let task = self.erasure_of(attic, place);
            self.history_user.as_mut().expect("he was hired").tasks.extend([task]);
        }
        let deadline = self.world.now + DEADLINE;
        // A torn log could not repair the log while the other node is down.
        while !self.is_overwriting(struck)
            || self.under_way(struck).any(|done| matches!(done, DiskOperation::Flush { .. }))
        {
            assert!(self.world.now < deadline, "{struck} overwrites nothing");
            self.step();
        }
        self.world.crash(struck, Fault::Power);
        self.carry_out([]);
        self.check_erased_bytes_go();
        self.check_neighbours_stay();

        self.pile_up(400);
        let caught_up = self.world.caught_up;
        self.restarts.remove(&away);
        self.eventually("it installs a snapshot", |run| run.world.caught_up > caught_up);
        assert_eq!(self.erased_trace().map(|(at, _)| at.node), Some(away));
        // For the other seeds, only the snapshot tells.
        if seed % 4 < 2 {
            self.pass(Duration::from_secs(8));
            self.world.crash(away, Fault::Power);
            self.eventually("it runs again", |run| run.world.is_up(away));
        }
        self.check_erased_bytes_go();
        self.check_neighbours_stay();
        self.check_starts_overwrite_nothing(away);
        self.receive_all();
    }

    /// Once the work is done, neither a start nor received images cause any.
    fn check_starts_overwrite_nothing(&mut self, node: NodeId) {
        self.pass(DEADLINE);
        self.world.crash(node, Fault::Kill);
        self.set_receivers_away(false);
        let until = self.world.now + DEADLINE / 2;
        while self.world.now < until {
            self.step();
            assert!(!self.is_overwriting(node), "{node} overwrites without a new erasure");
        }
    }

    fn check_neighbours_stay(&self) {
        let images = self.world.checks.state().images();
        for (record, sound) in self.sound_copies() {
            let holders = images.holders_of(record).expect("it has copies").iter().map(|holder| holder.address.node);
            assert_eq!(sound, holders.collect(), "the intact copies of record {record}");
        }
    }

    fn erasure_of(&self, inbox: InboxId, place: u64) -> HistoryTask {
        let image = self.world.checks.history.image_at((inbox, InboxSeq(place)));
        HistoryTask::change_cluster(HistoryAction::Erase { record: image.owner, original: image.id })
    }

    fn is_overwriting(&self, node: NodeId) -> bool {
        self.under_way(node).any(|done| matches!(done, DiskOperation::Overwrite { .. }))
    }

    fn under_way(&self, node: NodeId) -> impl Iterator<Item = &DiskOperation> {
        self.world.events.values().filter_map(move |event| match event {
            WorldEvent::Done { at, done, .. } if at.node == node => Some(done),
            _ => None,
        })
    }

    /// A core of a running member that has such bytes. Taking a result back is no erasure.
    fn erased_trace(&self) -> Option<(CoreAddress, ObjectId)> {
        let history = &self.world.checks.history;
        let owners = history.erased.keys().filter(|owner| !history.withdrawn.contains_key(owner));
        let images = owners.map(|owner| &history.images[owner]);
        let erased =
            BTreeSet::from_iter(images.map(|image| ObjectId { image: image.id, fingerprint: image.fingerprint }));
        let members = self.world.checks.members();
        let mut nodes = self.world.nodes.iter().filter(|(id, _)| self.world.is_up(**id) && members.contains(id));
        nodes.find_map(|(&id, node)| {
            node.cores.iter().zip((0..).map(CoreId)).find_map(|(disk, core)| {
                let mut traces = disk.traces().filter(|(file, _)| !node.is_retired(core, *file));
                let (_, object) = traces.find(|(_, object)| erased.contains(object))?;
                Some((CoreAddress { node: id, core }, object))
            })
        })
    }
}
