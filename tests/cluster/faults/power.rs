//! All machines lose their power at once, and drives fail to flush, or hang. There are three nodes, each on an ext4 filesystem of its
//! own on a simulated drive (`cluster::drive` says what that covers), with sectors of 512 or 4096 bytes.
//!
//! After a power cut a node may find its log torn in a way that it cannot judge alone, and so may all nodes. They resolve
//! that together and continue by themselves (ARCHITECTURE.md, P4).

use std::time::Duration;

use cluster::drive::{Cut, Volume};
use cluster::nodes::NodeLocation;
use cluster::timeout::LONG_TIMEOUT;
use cluster::timeout::SHORT_TIMEOUT;
use cluster::{Cluster, Problem, problem};

use crate::case::{Case, Rights};
use crate::load::{Load, Plan};
use crate::upgrade::upgrade;
use cluster::random::Random;

const NODES: u64 = 3;
/// Space for the reserve of 64 MiB, the log, and some chunk files.
const DRIVE_BYTES: u64 = 640 << 20;
/// The ways to flush the log, used in turn.
const FLUSHES: [&str; 2] = ["direct", "mmap"];
/// Exit code of a node that ended itself after a failed write or sync.
const CODE_FATAL: i32 = 8;

/// Why this cannot run here, if it cannot.
pub fn forbidden(case: &Case) -> Option<String> {
    let device = std::fs::OpenOptions::new().read(true).write(true).open("/dev/fuse");
    if case.rights < Rights::Root {
        Some("needs a loop device and FUSE: run as root".to_owned())
    } else if let Err(error) = device {
        Some(format!("needs FUSE: /dev/fuse: {error}; load the kernel module fuse"))
    } else if !std::path::Path::new("/dev/loop-control").exists() {
        Some("needs loop devices: /dev/loop-control is missing; load the kernel module loop".to_owned())
    } else {
        None
    }
}

/// A cluster and its drives, by node number minus one; `None` while a drive is not mounted.
struct Machines {
    // First, so that it is dropped first and no longer uses the filesystems.
    cluster: Cluster,
    volumes: Vec<Option<Volume>>,
    generation: u64,
}

impl Machines {
    fn start(case: &mut Case, generation: u64) -> Result<Machines, Problem> {
        let mut volumes = Vec::new();
        let mut places = Vec::new();
        for number in 1..=NODES {
            Volume::format(&case.path(&format!("drive-{generation}-{number}")), DRIVE_BYTES)?;
            volumes.push(Some(mount(case, generation, number)?));
            // Not the root of the filesystem, which has `lost+found`.
            let data = case.path(&format!("mounted-{number}/data"));
            places.push(NodeLocation { data: Some(data), ..NodeLocation::default() });
        }
        let mut setup = case.setup(NODES, places);
        let flush = FLUSHES[generation as usize % FLUSHES.len()];
        setup.settings.push(format!("flush = {flush:?}"));
        case.count_seen(&format!("cluster that flushes its log by {flush}"));
        let cluster = case.start(setup)?;
        Ok(Machines { cluster, volumes, generation })
    }

    fn volume(&self, number: u64) -> &Volume {
        self.volumes[number as usize - 1].as_ref().expect("a running node has its drive")
    }

    /// Cuts the power of all nodes, or of one, at a moment when some of them wait for a flush.
    fn cut(&mut self, case: &mut Case) -> Result<(), Problem> {
        let mut victims = self.cluster.running();
        // Has its own generator: how much is unsynced must not change the schedule of a seed.
        let mut random = Random::new(case.random.number(), "power cut");
        random.shuffle(&mut victims);
        if random.percent(20) {
            victims.truncate(1);
        }
        let waiting = victims[..random.between(0, victims.len() as u64) as usize].to_vec();
        for &number in &waiting {
            self.volume(number).drive().hold_flush();
        }
        for (at, &number) in waiting.iter().enumerate() {
            // While the first one waits, the others may have nothing to flush.
            let timeout = if at == 0 { SHORT_TIMEOUT } else { Duration::from_millis(300) };
            if !self.volume(number).drive().wait_held(timeout) && at == 0 {
                return Err(Problem(format!("node {number} flushed nothing for {SHORT_TIMEOUT:?} under load")));
            }
        }
        // Of the unflushed sectors none survive, half of them, or most.
        for &number in &victims {
            let share = random.one(&[0, 0, 50, 90]);
            let cut = self.volume(number).drive().cut(|| random.percent(share)).map_err(problem("power cut"))?;
            match cut {
                Cut { unsynced: 0, .. } => case.count_seen("drive with nothing unsynced"),
                Cut { unsynced, lost } if unsynced == lost => case.count_seen("drive that lost all unsynced sectors"),
                Cut { lost: 0, .. } => case.count_seen("drive that kept all unsynced sectors"),
                Cut { .. } => case.count_seen("drive that lost a part of the unsynced sectors"),
            }
        }
        case.count(if victims.len() == 1 { "power cut of one node" } else { "power cut of all nodes at once" });
        self.cluster.kill_together(&victims)?;
        for &number in victims.iter() {
            self.switch_on(case, number)?;
        }
        case.wait_back(&mut self.cluster, "its power was cut")
    }

    /// Mounts the drive of a node that was ended, and starts the node.
    fn switch_on(&mut self, case: &mut Case, number: u64) -> Result<(), Problem> {
        let slot = number as usize - 1;
        if let Some(volume) = self.volumes[slot].take() {
            volume.unmount()?;
        }
        self.volumes[slot] = Some(mount(case, self.generation, number)?);
        self.cluster.start_node(number)
    }

    /// Settles and judges the images of this cluster, and ends it.
    fn finish(self, case: &mut Case, load: Load, images: usize) -> Result<(), Problem> {
        case.settle(load, images)?;
        let Machines { mut cluster, volumes, generation } = self;
        let running = cluster.running();
        cluster.kill_together(&running)?;
        volumes.into_iter().flatten().try_for_each(Volume::unmount)?;
        for number in 1..=NODES {
            let base = case.path(&format!("drive-{generation}-{number}"));
            std::fs::remove_file(&base).map_err(problem(format!("cannot remove {}", base.display())))?;
        }
        Ok(())
    }
}

fn mount(case: &Case, generation: u64, number: u64) -> Result<Volume, Problem> {
    let base = case.path(&format!("drive-{generation}-{number}"));
    let point = case.path(&format!("point-{number}"));
    let mounted = case.path(&format!("mounted-{number}"));
    let sector_bytes = if number > 1 { 4096 } else { 512 };
    Volume::mount_with_sectors(&base, &point, &mounted, sector_bytes)
}

/// Cuts the power of all nodes at once, repeatedly.
pub fn cuts(case: &mut Case) -> Result<(), Problem> {
    repeat_on_new_clusters(case, "power cuts", (16, 8), (4, 2), |case, machines, load| {
        load.wait_accepted(case.random.between(5, 60) as usize, "before a power cut")?;
        machines.cut(case)
    })
}

/// A flush fails: the node ends at once with its own exit code and confirms nothing more. The others work without it.
pub fn failed_flushes(case: &mut Case) -> Result<(), Problem> {
    repeat_on_new_clusters(case, "failed flushes", (6, 3), (2, 1), |case, machines, load| {
        load.wait_accepted(case.random.between(5, 60) as usize, "before a failed flush")?;
        let victim = case.random.one(&machines.cluster.numbers());
        fail_flush(case, machines, load, victim)
    })
}

/// A drive hangs: its node says nothing until it works again, and the others go on without it.
pub fn hung_drives(case: &mut Case) -> Result<(), Problem> {
    repeat_on_new_clusters(case, "hung drives", (4, 2), (2, 1), |case, machines, load| {
        load.wait_accepted(case.random.between(5, 60) as usize, "before a drive hangs")?;
        let victim = case.random.one(&machines.cluster.numbers());
        let drive = machines.volume(victim).drive().clone();
        drive.hold_flush();
        if !drive.wait_held(SHORT_TIMEOUT) {
            return Err(Problem(format!("node {victim} flushed nothing for {SHORT_TIMEOUT:?} under load")));
        }
        // More than may be on their way already.
        let others_go_on = load.wait_accepted(200, "while the drive of one node hangs");
        drive.release();
        others_go_on?;
        case.count("drive that hung");
        case.wait_back(&mut machines.cluster, "its drive hung")
    })
}

/// Repeats a fault. `full` and `short` say how often in all, and how often at most with one cluster. Then the cluster is
/// settled, judged and followed by a new one, which flushes its log in the other way. `what` names the faults if they cannot run here.
/// The last cluster of two versions is upgraded, and gets the fault once more.
fn repeat_on_new_clusters(
    case: &mut Case,
    what: &str,
    full: (u64, u64),
    short: (u64, u64),
    mut fault: impl FnMut(&mut Case, &mut Machines, &Load) -> Result<(), Problem>,
) -> Result<(), Problem> {
    if let Some(reason) = forbidden(case) {
        case.outcome.not_run.push(format!("{what}: {reason}"));
        return Ok(());
    }
    let (mut left, at_most) = case.scale(full, short);
    let images = case.scale(300, 100);
    for generation in 0.. {
        let mut machines = Machines::start(case, generation)?;
        let load = case.load(&machines.cluster, Plan { bytes_max: 1 << 20, ..Plan::usual(60) })?;
        let end = left.saturating_sub(at_most);
        while left > end && machines.cluster.is_whole() {
            fault(case, &mut machines, &load)?;
            left -= 1;
        }
        if left == 0 && !case.others.is_empty() {
            upgrade(case, &mut machines.cluster)?;
            fault(case, &mut machines, &load)?;
        }
        machines.finish(case, load, images)?;
        if left == 0 {
            return Ok(());
        }
    }
    unreachable!("the lives end with the last fault")
}

fn fail_flush(case: &mut Case, machines: &mut Machines, load: &Load, victim: u64) -> Result<(), Problem> {
    machines.volume(victim).drive().fail_flushes();
    let status = machines.cluster.wait_ended(victim, LONG_TIMEOUT).map_err(problem("after a failed flush"))?;
    let said = machines.cluster.log_tail(victim, 2);
    if status.code() != Some(CODE_FATAL) {
        return Err(Problem(format!("node {victim} after a failed flush: {status}, not code {CODE_FATAL}: {said}")));
    }
    case.count("flush that failed with EIO");
    load.wait_accepted(10, "with one node ended by a failed flush")?;
    machines.volume(victim).drive().cut(|| false).map_err(problem("switching the drive off"))?;
    machines.switch_on(case, victim)?;
    case.wait_back(&mut machines.cluster, "a flush failed")
}
