//! Bits flip on the disks of two nodes of five: in their logs, their chunks, their snapshots, under load, with restarts.
//!
//! It is always the same two nodes: a minority of the five voters, and fewer than the three copies of each image. Some
//! images are fetched only at the end, after all damage.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster::ledger::{bytes_of, receive_some};
use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, Ledger, Problem, problem};
use heliograph::{Image, MemorySource, Routing, Sender};

use crate::HELIO;
use crate::case::Case;
use crate::filesystems::outrun;
use crate::load::{Load, Plan, register};
use crate::upgrade::upgrade;

const BACKLOG: &str = "shelf";
/// Sectors in which a round flips a bit.
const FLIPS_MAX: u64 = 24;
/// Chunk files in which a round flips bits. Each core has one on each drive, and searching them all would take minutes.
const CHUNK_FILES_MAX: usize = 2;
/// Files are searched for data in units of this size.
const SECTOR: usize = 512;
/// What direct reads and writes are aligned to.
const BLOCK: usize = 4096;

/// What rots.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Log,
    Chunks,
    LiveChunks,
    Snapshots,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Kind::Log => "flipped bits in the logs of two nodes of five",
            Kind::Chunks => "flipped bits in chunk files of a dead node",
            Kind::LiveChunks => "flipped bits in chunk files of a running node",
            Kind::Snapshots => "flipped bits in snapshots of a dead node",
        }
    }

    /// Whether a file is of this kind.
    fn is_of(self, path: &Path) -> bool {
        let extension = path.extension().and_then(|extension| extension.to_str());
        match self {
            Kind::Log => extension == Some("seg") || path.ends_with("log/rounds"),
            Kind::Chunks | Kind::LiveChunks => extension == Some("chk"),
            Kind::Snapshots => extension == Some("snap"),
        }
    }
}

/// Corrupts the disks of two nodes of five under load.
pub fn corruption(case: &mut Case) -> Result<(), Problem> {
    let counts = case.scale([5, 3, 4, 3], [2, 1, 2, 1]);
    let kinds = [Kind::Log, Kind::Chunks, Kind::LiveChunks, Kind::Snapshots];
    let mut rounds: Vec<Kind> =
        kinds.iter().zip(counts).flat_map(|(&kind, count)| std::iter::repeat_n(kind, count)).collect();
    case.random.shuffle(&mut rounds);
    let mut setup = case.setup(5, Vec::new());
    setup.settings.push("scrub_seconds = 1".to_owned());
    let mut cluster = case.start(setup)?;
    let mut victims = cluster.numbers();
    case.random.shuffle(&mut victims);
    victims.truncate(2);
    let load = case.load(&cluster, Plan::usual(60))?;
    register(&cluster, &[BACKLOG.to_owned()])?;
    let mut backlog = Ledger::new();
    for (round, &kind) in rounds.iter().enumerate() {
        if round == rounds.len() / 2 {
            wait_whole(case, &mut cluster)?;
            upgrade(case, &mut cluster)?;
        }
        // Otherwise the log would be too short for a snapshot.
        if matches!(kind, Kind::Snapshots) {
            outrun(&cluster)?;
        }
        store(&cluster, &mut backlog, round, case)?;
        load.wait_accepted(case.random.between(10, 60) as usize, "before bits flip")?;
        hit(case, &mut cluster, &load, kind, &victims)?;
    }
    wait_whole(case, &mut cluster)?;
    let images = case.scale(1_500, 300);
    case.settle(load, images)?;
    let options = cluster.options(Routing::Any, LONG_TIMEOUT);
    let received = receive_some(options, BACKLOG, backlog.due(BACKLOG), LONG_TIMEOUT)?;
    case.outcome.findings.add(backlog.findings(BACKLOG, &received));
    case.outcome.accepted += backlog.sent().len();
    cluster.check_alive()?;
    compare_logs(&mut cluster)
}

/// Stores some images that wait until the end.
fn store(cluster: &Cluster, backlog: &mut Ledger, round: usize, case: &mut Case) -> Result<(), Problem> {
    let options = cluster.options(Routing::Any, LONG_TIMEOUT);
    let sender = Sender::connect(options, "keeper").map_err(problem("the shelf's sender"))?;
    let mut in_flight = Vec::new();
    for image in 0..8 {
        let bytes = bytes_of(case.random.number(), case.random.between(1, 2_500_000) as usize);
        let name = format!("kept-{round}-{image}");
        let receivers = vec![BACKLOG.to_owned()];
        let number = backlog.begin(&name, &receivers, bytes.clone());
        let pending = sender.start(Image::new(Arc::new(MemorySource(bytes))).named(&name).to(&receivers));
        in_flight.push((number, pending.map_err(problem("an image for the shelf"))?));
    }
    for (number, pending) in in_flight {
        pending.wait().map_err(problem("an image for the shelf"))?;
        backlog.accepted(number);
    }
    Ok(())
}

fn hit(case: &mut Case, cluster: &mut Cluster, load: &Load, kind: Kind, victims: &[u64]) -> Result<(), Problem> {
    let hit: Vec<u64> = if matches!(kind, Kind::Log) { victims.to_vec() } else { vec![case.random.one(victims)] };
    if !matches!(kind, Kind::LiveChunks) {
        cluster.kill_together(&hit)?;
    }
    let mut flipped = 0;
    for &victim in &hit {
        flipped += flip(case, &cluster.drive_paths(victim), kind)?;
    }
    if flipped > 0 {
        case.count(kind.name());
    }
    if !matches!(kind, Kind::LiveChunks) {
        load.wait_accepted(5, "with nodes of five down")?;
        for &victim in &hit {
            cluster.start_node(victim)?;
        }
        case.wait_back(cluster, kind.name())?;
        if matches!(kind, Kind::Log) {
            // The next round may hit both again. They must have healed before, since only three good nodes have what both lost.
            wait_whole(case, cluster)?;
        }
    }
    Ok(())
}

/// Flips one bit in each of some sectors that hold data.
fn flip(case: &mut Case, drives: &[PathBuf], kind: Kind) -> Result<u64, Problem> {
    let mut files: Vec<PathBuf> = drives.iter().flat_map(|drive| cluster::files::files(drive)).collect();
    files.retain(|path| kind.is_of(path));
    files.sort();
    if matches!(kind, Kind::Chunks | Kind::LiveChunks) {
        case.random.shuffle(&mut files);
        files.truncate(CHUNK_FILES_MAX);
    }
    let mut used = Vec::new();
    for path in &files {
        let bytes = fs::read(path).map_err(problem("cannot read a file that is to rot"))?;
        let sectors = bytes.chunks(SECTOR).enumerate().filter(|(_, sector)| **sector != [0; SECTOR][..sector.len()]);
        used.extend(sectors.map(|(number, _)| (path, number * SECTOR)));
    }
    let count = case.random.between(1, FLIPS_MAX).min(used.len() as u64);
    for _ in 0..count {
        let (path, sector) = case.random.one(&used);
        let at = sector as u64 + case.random.between(0, SECTOR as u64 - 1);
        flip_bit(path, at, 1 << case.random.between(0, 7))?;
    }
    Ok(count)
}

/// Changes the disk directly: a running node does not use the page cache.
fn flip_bit(path: &Path, at: u64, bit: u8) -> Result<(), Problem> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).custom_flags(libc::O_DIRECT);
    let file = options.open(path).map_err(problem("cannot open a file that is to rot"))?;
    let mut memory = vec![0u8; 2 * BLOCK];
    let start = memory.as_ptr().align_offset(BLOCK);
    let block = &mut memory[start..start + BLOCK];
    let offset = at - at % BLOCK as u64;
    let count = file.read_at(block, offset).map_err(problem("cannot read a file that is to rot"))?;
    // The last block of a file may be shorter; files are whole sectors.
    let block = &mut block[..count];
    block[(at - offset) as usize] ^= bit;
    file.write_all_at(block, offset).map_err(problem("cannot flip a bit"))
}

/// Waits until no node heals or repairs images.
fn wait_whole(case: &mut Case, cluster: &mut Cluster) -> Result<(), Problem> {
    case.check_interrupt()?;
    cluster.wait_for("every node to be whole again", LONG_TIMEOUT, |cluster| {
        for number in cluster.numbers() {
            let status = cluster.status(number)?;
            let repairs: u64 = status.cores.iter().map(|core| core.repairs).sum();
            if status.is_repairing_log || repairs > 0 {
                return Err(Problem(format!("node {number} heals: {}, repairs {repairs}", status.is_repairing_log)));
            }
        }
        Ok(())
    })
}

/// Checks that all nodes have the same record at each committed index. If not, there was a split brain.
fn compare_logs(cluster: &mut Cluster) -> Result<(), Problem> {
    let mut committed = u64::MAX;
    for number in cluster.numbers() {
        committed = committed.min(cluster.status(number)?.committed.0);
    }
    cluster.stop_all()?;
    let mut known: BTreeMap<u64, (u64, String)> = BTreeMap::new();
    let mut compared = 0u64;
    for number in cluster.numbers() {
        let data = cluster.data_path(number);
        // A log also has the entries that a later leader has replaced. The last one of an index counts.
        let mut own = BTreeMap::new();
        for line in cluster::run(cluster::command(HELIO).args(["log", "dump", "--json"]).arg(&data)).stdout.lines() {
            let entry: serde_json::Value = serde_json::from_str(line).map_err(problem("a dumped entry"))?;
            let (Some(index), Some(term)) = (entry["index"].as_u64(), entry["term"].as_u64()) else { continue };
            if index <= committed && entry["kind"] != "seal" {
                own.insert(index, (term, entry["record"].to_string()));
            }
        }
        for (index, found) in own {
            let before = known.entry(index).or_insert_with(|| found.clone());
            if *before != found {
                return Err(Problem(format!(
                    "split brain: entry {index} of node {number} is {found:?}, and {before:?}"
                )));
            }
            compared += 1;
        }
    }
    if compared == 0 { Err(Problem("no log has an entry that could be compared".into())) } else { Ok(()) }
}
