//! Data directories of nodes that were killed under load, kept in memory without their zeros.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster::ledger::bytes_of;
use cluster::nodes::READY_TIMEOUT;
use cluster::random::Random;
use cluster::timeout::TIMEOUT;
use cluster::{Cluster, Problem, Setup, Shape, problem};
use heliograph::{Client, Image, Inbox, MemorySource, PendingImage, ProbeLoad, ProbePlan, Routing, Sender};
use proto::client::CoreSelector;

use crate::HELIO;

/// Bytes read at once; blocks of zeros are not kept.
const BLOCK_BYTES: usize = 4096;
const ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

/// What a file of a data directory is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileKind {
    Marker,
    Lock,
    Identity,
    Vote,
    Segment,
    Rounds,
    Spare,
    Snapshot,
    ChunkFile,
    /// Never finished, or ignored by the node.
    Other,
}

impl FileKind {
    fn from_path(path: &Path) -> FileKind {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        match (name.as_str(), path.extension().map(|extension| extension.to_string_lossy()).as_deref()) {
            ("HELIOGRAPH", _) => FileKind::Marker,
            ("LOCK", _) => FileKind::Lock,
            ("identity", _) => FileKind::Identity,
            ("vote", _) => FileKind::Vote,
            ("rounds", _) => FileKind::Rounds,
            ("spare", _) => FileKind::Spare,
            (_, Some("seg")) => FileKind::Segment,
            (_, Some("snap")) => FileKind::Snapshot,
            (_, Some("chk")) => FileKind::ChunkFile,
            _ => FileKind::Other,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            FileKind::Marker => "marker",
            FileKind::Lock => "lock",
            FileKind::Identity => "identity",
            FileKind::Vote => "vote",
            FileKind::Segment => "log segment",
            FileKind::Rounds => "ring of rounds",
            FileKind::Spare => "spare segment",
            FileKind::Snapshot => "snapshot",
            FileKind::ChunkFile => "chunk file",
            FileKind::Other => "other",
        }
    }
}

/// A sparse file.
#[derive(Clone, Debug)]
pub struct Stored {
    /// Relative to the directory.
    pub path: PathBuf,
    pub kind: FileKind,
    pub length: u64,
    /// Parts that are not all zeros, with their offsets; ascending, with gaps between them.
    pub pieces: Vec<(u64, Vec<u8>)>,
}

impl Stored {
    fn read(path: PathBuf, file: &File) -> std::io::Result<Stored> {
        let length = file.metadata()?.len();
        let mut pieces: Vec<(u64, Vec<u8>)> = Vec::new();
        let mut block = vec![0; BLOCK_BYTES];
        let mut offset = 0;
        while offset < length {
            let there = (length - offset).min(BLOCK_BYTES as u64) as usize;
            file.read_exact_at(&mut block[..there], offset)?;
            if block[..there] != ZEROS[..there] {
                match pieces.last_mut() {
                    Some((start, bytes)) if *start + bytes.len() as u64 == offset => {
                        bytes.extend_from_slice(&block[..there]);
                    }
                    _ => pieces.push((offset, block[..there].to_vec())),
                }
            }
            offset += there as u64;
        }
        Ok(Stored { kind: FileKind::from_path(&path), path, length, pieces })
    }

    /// Reads `length` bytes at `offset`.
    pub fn bytes(&self, offset: u64, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        for (start, piece) in &self.pieces {
            let from = offset.max(*start);
            let to = (offset + length as u64).min(start + piece.len() as u64);
            if from < to {
                let target = (from - offset) as usize;
                let source = (from - start) as usize;
                let count = (to - from) as usize;
                bytes[target..target + count].copy_from_slice(&piece[source..source + count]);
            }
        }
        bytes
    }

    /// Writes the file below `directory`, and replaces an old one.
    pub fn lay_out(&self, directory: &Path) -> std::io::Result<()> {
        let path = directory.join(&self.path);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent)?;
        }
        let file = File::create(path)?;
        file.set_len(self.length)?;
        self.pieces.iter().try_for_each(|(offset, bytes)| file.write_all_at(bytes, *offset))
    }
}

/// The node that a data directory belongs to.
#[derive(Clone, Copy, Debug)]
pub struct Member {
    pub node: u64,
    /// The size of its cluster.
    pub nodes: u64,
}

/// A whole data directory.
#[derive(Clone, Debug)]
pub struct Template {
    pub member: Member,
    /// Its files, by path.
    pub files: Vec<Stored>,
}

impl Template {
    /// Reads a directory that nobody uses.
    pub fn capture(member: Member, directory: &Path) -> Result<Template, Problem> {
        let mut files = Vec::new();
        let mut folders = vec![PathBuf::new()];
        while let Some(folder) = folders.pop() {
            let entries = fs::read_dir(directory.join(&folder)).map_err(problem("cannot list a data directory"))?;
            for entry in entries {
                let entry = entry.map_err(problem("cannot list a data directory"))?;
                let path = folder.join(entry.file_name());
                let full = entry.path();
                if full.is_dir() {
                    folders.push(path);
                    continue;
                }
                let stored = File::open(&full).and_then(|file| Stored::read(path, &file));
                files.push(stored.map_err(problem(full.display()))?);
            }
        }
        files.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(Template { member, files })
    }

    /// Writes all files below `directory`, and replaces old ones.
    pub fn lay_out(&self, directory: &Path) -> Result<(), Problem> {
        // Parts of a directory may be empty.
        let cores = (0..Shape::from_environment()?.cores).map(|core| format!("core-{core}"));
        for folder in cores.chain(["log", "snapshots"].map(str::to_owned)) {
            fs::create_dir_all(directory.join(folder)).map_err(problem("cannot make a folder"))?;
        }
        let laid = self.files.iter().try_for_each(|file| file.lay_out(directory));
        laid.map_err(problem("cannot lay out a data directory"))
    }
}

/// Kills a whole cluster under load, `moments` times, and captures the directories of all nodes each time.
pub fn make(folder: &Path, random: &mut Random, nodes: u64, moments: u64) -> Result<Vec<Template>, Problem> {
    // Trials start a copy of one directory elsewhere, without further drives or key files.
    let mut setup = Setup { nodes, drives: 1, makes_keys: false, ..Setup::shaped(HELIO) };
    setup.parent = Some(folder.to_owned());
    let mut cluster = Cluster::start(setup)?;
    let receivers = ["gallery", "archive"].map(str::to_owned);
    let mut client = Client::new(cluster.options(Routing::Any, TIMEOUT)).map_err(problem("client"))?;
    for name in &receivers {
        client.register(name).map_err(problem("registering"))?;
    }
    let mut templates = Vec::new();
    for moment in 0..moments {
        if moment > 0 {
            cluster.start_all()?;
            cluster.wait_ready(READY_TIMEOUT)?;
        }
        strain(&cluster, random, moment, &receivers)?;
        cluster.kill_together(&cluster.numbers())?;
        for number in cluster.numbers() {
            templates.push(Template::capture(Member { node: number, nodes }, &cluster.data_path(number))?);
        }
    }
    Ok(templates)
}

/// Makes several segments, snapshots and stored images, and returns while more images are under way.
fn strain(cluster: &Cluster, random: &mut Random, moment: u64, receivers: &[String]) -> Result<(), Problem> {
    let options = cluster.options(Routing::Any, TIMEOUT);
    let mut probes = ProbeLoad::connect(&options, CoreSelector::Any).map_err(problem("probes"))?;
    let plan = ProbePlan { in_flight: 64, payload_bytes: 1024, duration: TIMEOUT, count_max: Some(3000) };
    probes.run(&plan, |_| {}).map_err(problem("probes"))?;
    let sender = Sender::connect(options.clone(), "camera").map_err(problem("sender"))?;
    let pending = (0..60).map(|image| submit(&sender, random, &format!("{moment}-{image}"), receivers));
    let pending: Vec<PendingImage> = pending.collect::<Result<_, _>>()?;
    pending.into_iter().take(50).try_for_each(|image| image.wait().map(drop)).map_err(problem("sending"))?;
    // Some are received: their extents are free again.
    let mut inbox = Inbox::open(options, &receivers[0]).map_err(problem("inbox"))?;
    for _ in 0..random.between(1, 15) {
        let Some(delivery) = inbox.receive(TIMEOUT).map_err(problem("inbox"))? else { break };
        inbox.acknowledge(delivery.head.seq).map_err(problem("inbox"))?;
    }
    inbox.flush(TIMEOUT).map_err(problem("inbox"))?;
    for image in 60..60 + random.between(5, 40) {
        submit(&sender, random, &format!("{moment}-{image}"), receivers)?;
    }
    // Dropped with images and probes under way.
    let count = random.between(20, 200);
    let plan = ProbePlan { count_max: Some(count), in_flight: 1 + count as usize % 64, ..plan };
    probes.run(&plan, |_| {}).map(drop).map_err(problem("probes"))
}

fn submit(sender: &Sender, random: &mut Random, name: &str, receivers: &[String]) -> Result<PendingImage, Problem> {
    let length = if random.percent(3) { random.between(1_100_000, 2_500_000) } else { random.between(1, 60_000) };
    let bytes = bytes_of(random.number(), length as usize);
    let receiver = random.one(&[0, 1]);
    sender
        .start(Image::new(Arc::new(MemorySource(bytes))).named(name).to(&receivers[receiver..=receiver]))
        .map_err(problem("submitting"))
}
