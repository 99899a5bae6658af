//! `helio cluster take-back`: gives the cluster the bytes that it misses, from a former data directory.
//!
//! The cluster says what it misses, before and afterwards. So nothing else is sent, and only its word counts as
//! success.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use client::{ImageSource, KeySource, TakingBack};
use inspect::salvage::chunks::{Bytes, Chunks};
use inspect::salvage::directory::{self, InUse};
use proto::client::NodeStatus;
use proto::ids::{Address, ClusterId, CoreId, ObjectId};
use proto::limits::CHUNK_BYTES_MAX;
use proto::ring::serving_core;
use proto::versions::Version;

use super::maintenance::survey;
use crate::connect::{self, Nodes};
use crate::exit::{Cause, Failure};
use crate::survey::Survey;
use crate::table::counted;

/// Between two looks at what is still missing.
const PAUSE: Duration = Duration::from_millis(500);

/// The missing images, each with the core on which it is stranded. Damaged ones have none.
type Missing = BTreeMap<ObjectId, Option<Address>>;

pub(super) fn run(nodes: &Nodes, paths: &[PathBuf]) -> Result<(), Failure> {
    let directories = directory::open_all(paths, InUse::Read)?;
    let cluster = Cluster::reach(nodes)?;
    if ![ClusterId::UNKNOWN, cluster.takers[0].cluster].contains(&directory::cluster_of(&directories)?) {
        let text =
            "these directories belong to another cluster: check --nodes, or send their images with `helio salvage`";
        return Err(Failure::new(Cause::Refused, text));
    }
    let unconfirmed = cluster.wait_for_none(|| Ok(cluster.open_any()?.unconfirmed()?))?;
    let before = cluster.missing()?;
    let mut sent = BTreeSet::new();
    if !before.is_empty() {
        note!("the cluster misses {}; reading the directories", counted(before.len() as u64, "image"));
        let chunks = Chunks::find_only(&directories, Some(before.keys().copied().collect()));
        // That may have taken hours.
        sent = Cluster::reach(nodes)?.send_all(&chunks)?;
    }
    let cluster = Cluster::reach(nodes)?;
    let left = cluster.wait_for(&sent)?;
    say!("took back {}", counted(sent.len() as u64, "image"));
    if unconfirmed > 0 {
        let text = format!(
            "the cluster cannot tell yet whether it misses {}: start all nodes, and run this again",
            counted(unconfirmed, "further image")
        );
        return Err(Failure::new(Cause::Damaged, text));
    }
    if left > 0 {
        let text = format!(
            "the cluster still misses {}: name the other former directories and drives, too",
            counted(left as u64, "image")
        );
        return Err(Failure::new(Cause::Damaged, text));
    }
    note!("Keep the directories until `helio status` says healthy. Run this again if it reports more damaged images.");
    Ok(())
}

struct Cluster {
    survey: Survey,
    takers: Vec<NodeStatus>, // never empty; the best for new bytes first
    key: Option<KeySource>,
    timeout: Duration,
}

impl Cluster {
    fn reach(nodes: &Nodes) -> Result<Cluster, Failure> {
        let survey = survey(nodes)?;
        let is_up = |status: &&NodeStatus| survey.ring.member(status.node).is_some_and(|member| member.up);
        let mut takers: Vec<NodeStatus> =
            survey.nodes.values().map(|(_, status)| status).filter(is_up).cloned().collect();
        takers.retain(|status| status.version >= Version::LAST_COPIES && status.enabled >= Version::TIMELINES);
        if takers.is_empty() {
            let text = format!(
                "this needs version {}: finish the upgrade, see `helio cluster upgraded`",
                Version::LAST_COPIES
            );
            return Err(Failure::new(Cause::Refused, text));
        }
        takers.sort_by_key(|status| {
            let is_sound = survey.conditions.get(&status.node).is_some_and(|it| it.failed_drives.is_empty());
            Reverse((is_sound, status.cores.first().map(|core| core.room_bytes)))
        });
        Ok(Cluster { survey, takers, key: connect::options(nodes)?.key, timeout: Duration::from_secs(nodes.timeout) })
    }

    fn open(&self, at: Address) -> Result<TakingBack<'_>, Failure> {
        let (address, status) = &self.survey.nodes[&at.node];
        Ok(TakingBack::open(address, at.core, self.key.as_ref(), status.cluster, self.timeout)?)
    }

    fn open_any(&self) -> Result<TakingBack<'_>, Failure> {
        self.open(Address { node: self.takers[0].node, core: CoreId(0) })
    }

    fn missing(&self) -> Result<Missing, Failure> {
        let mut missing = Missing::new();
        for status in &self.takers {
            for core in status.cores.iter().filter(|core| core.repairs > 0) {
                let at = Address { node: status.node, core: core.core };
                missing.extend(self.open(at)?.stranded()?.into_iter().map(|object| (object, Some(at))));
            }
        }
        let damaged = self.open_any()?.damaged()?;
        missing.extend(damaged.into_iter().map(|object| (object, None)));
        Ok(missing)
    }

    /// Sends the missing images that are intact in `chunks`, and returns them.
    fn send_all(&self, chunks: &Chunks) -> Result<BTreeSet<ObjectId>, Failure> {
        let NodeStatus { node, ref cores, .. } = self.takers[0];
        let mut by_core: BTreeMap<Address, Vec<ObjectId>> = BTreeMap::new();
        for (object, stranded_on) in self.missing()? {
            let any = || Address { node, core: serving_core(&object.image.to_string(), cores.len() as u16) };
            if chunks.held.iter().any(|held| held.contains(&object)) {
                by_core.entry(stranded_on.unwrap_or_else(any)).or_default().push(object);
            }
        }
        let mut sent = BTreeSet::new();
        for (at, objects) in by_core {
            let mut core = self.open(at)?;
            for object in objects {
                let Some(bytes) = chunks.verify(&object) else {
                    note!("warning: image {} is incomplete or corrupt in these directories", object.image);
                    continue;
                };
                send(&mut core, object, &bytes)?;
                sent.insert(object);
            }
        }
        Ok(sent)
    }

    /// Waits until none of these is missing. Returns how many others are.
    fn wait_for(&self, sent: &BTreeSet<ObjectId>) -> Result<usize, Failure> {
        let open = self.wait_for_none(|| Ok(self.missing()?.keys().filter(|it| sent.contains(it)).count() as u64))?;
        if open > 0 {
            let text = format!(
                "the cluster has not stored {open} of {}: see `helio status` for full or failed drives, and run this \
                 again",
                counted(sent.len() as u64, "image")
            );
            return Err(Failure::new(Cause::Damaged, text));
        }
        Ok(self.missing()?.len())
    }

    /// Waits until `count` is 0, for as long as it falls. Returns its last value.
    fn wait_for_none(&self, count: impl Fn() -> Result<u64, Failure>) -> Result<u64, Failure> {
        let mut fewest = u64::MAX;
        let mut progress = Instant::now();
        loop {
            let left = count()?;
            if left < fewest {
                fewest = left;
                progress = Instant::now();
            }
            if left == 0 || progress.elapsed() >= self.timeout {
                return Ok(left);
            }
            thread::sleep(PAUSE);
        }
    }
}

fn send(core: &mut TakingBack<'_>, object: ObjectId, bytes: &Bytes) -> Result<(), Failure> {
    for offset in (0..bytes.length()).step_by(CHUNK_BYTES_MAX) {
        let mut chunk = vec![0; (bytes.length() - offset).min(CHUNK_BYTES_MAX as u64) as usize];
        let unread = |error| Failure::new(Cause::Data, format!("image {}: {error}; run this again", object.image));
        bytes.read_at(offset, &mut chunk).map_err(unread)?;
        core.send(object, offset, &chunk)?;
    }
    Ok(())
}
