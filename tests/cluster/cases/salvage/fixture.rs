//! Real nodes with known images, and what `helio salvage` makes of them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use cluster::files::files;
use cluster::random::Random;
use cluster::{Cluster, Setup, json_lines};
use heliograph::{Description, Details, Forward, FoundImage, Image, MemorySource, Query, Routing, Sender};

use crate::setup::{Ran, TIMEOUT, helio, names, run, shaped, start, wait_settled};

pub const MODIFIED_NS: i64 = 1_500_000_000_123_456_789;

/// Receivers and paths.
pub type Pictures = BTreeSet<(String, String)>;

pub struct Fixture {
    pub cluster: Cluster,
    /// By path.
    pub sent: BTreeMap<String, Vec<u8>>,
    pub waiting: Pictures,
}

impl Fixture {
    /// Has the receivers `gallery` and `album`, and the pool `detect`.
    pub fn new(nodes: u64) -> Fixture {
        Fixture::bare(nodes).with_receivers()
    }

    /// One node that retains what was received, with the same receivers.
    pub fn retaining() -> Fixture {
        Fixture::start_bare(Setup { nodes: 1, has_history: true, ..shaped() }).with_receivers()
    }

    pub fn bare(nodes: u64) -> Fixture {
        Fixture::start_bare(Setup { nodes, ..shaped() })
    }

    /// The tests damage and move data directories as whole nodes. Those that need a further drive add it themselves.
    fn start_bare(setup: Setup) -> Fixture {
        Fixture { cluster: start(Setup { drives: 1, ..setup }, &[]), sent: BTreeMap::new(), waiting: Pictures::new() }
    }

    fn with_receivers(self) -> Fixture {
        self.helio(&["register", "gallery", "album"]).ok();
        self.helio(&["register", "detect", "--pool"]).ok();
        self
    }

    pub fn nodes(&self) -> String {
        self.cluster.client_addresses().join(",")
    }

    /// Runs a command whose home is in the cluster's folder.
    pub fn helio(&self, arguments: &[&str]) -> Ran {
        run(self.cluster.helio_command(arguments.iter().copied()))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.cluster.folder().join(name)
    }

    pub fn directories(&self) -> Vec<PathBuf> {
        self.cluster.numbers().into_iter().map(|number| self.cluster.data_path(number)).collect()
    }

    /// Sends `BATCH/0.png` and so on, in one session.
    pub fn send(&mut self, batch: &str, receivers: &[&str], lengths: &[usize]) {
        let sender = self.cluster.camera(Routing::Any);
        for (number, &length) in lengths.iter().enumerate() {
            let path = format!("{batch}/{number}.png");
            let mut random = Random::new(0, &path);
            let bytes: Vec<u8> = (0..length).map(|_| random.number() as u8).collect();
            send_as(&sender, &path, receivers, &bytes);
            self.waiting.extend(names(receivers).into_iter().map(|receiver| (receiver, path.clone())));
            self.sent.insert(path, bytes);
        }
    }

    pub fn find(&self, name: &str, path: &str) -> FoundImage {
        let mut query = Query::of(name);
        query.path = path.to_owned();
        self.cluster.client().find_first(&query, 1).unwrap().remove(0)
    }

    pub fn forward(&mut self, name: &str, path: &str, receiver: &str) {
        let mut client = self.cluster.client();
        let forward = Forward::new(&client.inbox(name).unwrap(), "operator", [receiver], path);
        assert_eq!(client.forward(&forward, &[self.find(name, path).place()]).unwrap().missing, []);
        self.waiting.insert((receiver.to_owned(), path.to_owned()));
    }

    pub fn erase(&mut self, name: &str, path: &str) {
        self.cluster.client().erase(&self.find(name, path)).unwrap();
        self.waiting.retain(|(_, other)| other != path);
    }

    /// Receives all that waits for a name, and compares it with what was sent.
    pub fn receive(&mut self, name: &str) {
        self.helio(&["inbox", name, "--out", name, "--keep-paths"]).ok();
        let folder = self.path(name);
        for (_, path) in self.waiting.extract_if(.., |(receiver, _)| receiver == name) {
            assert!(fs::read(folder.join(&path)).unwrap() == self.sent[&path], "{path}");
        }
    }

    /// Writes about a segment of the log, so that a snapshot follows.
    pub fn fill_log(&self) {
        std::thread::scope(|scope| {
            for _ in 0..8 {
                let mut client = self.cluster.client();
                scope.spawn(move || (0..128).for_each(|_| _ = client.probe(&[7; 1024]).unwrap()));
            }
        });
    }

    pub fn stop(&mut self) {
        wait_settled(&mut self.cluster);
        self.cluster.stop_all().unwrap();
    }

    pub fn start(&mut self, numbers: &[u64]) {
        for number in numbers.iter() {
            self.cluster.start_node(*number).unwrap();
        }
        self.cluster.wait_ready(TIMEOUT).unwrap();
    }

    /// Salvages into a new folder, and checks that each file is an image that was sent, with its details.
    pub fn salvage(&self, directories: &[PathBuf], more: &[&str]) -> Saved {
        self.salvage_with(directories, more, Names::Kept)
    }

    /// The same, for directories that may have lost descriptions.
    pub fn salvage_with(&self, directories: &[PathBuf], more: &[&str], names: Names) -> Saved {
        let out = tempfile::tempdir().unwrap();
        let ran = salvage(directories, &[&["--out", text(out.path())], more].concat());
        let mut all = Pictures::new();
        let mut certain = Pictures::new();
        for line in json_lines(&ran.stdout).iter().filter(|line| line["outcome"] == "saved") {
            let bytes = fs::read(out.path().join(line["file"].as_str().unwrap())).unwrap();
            let (path, _) =
                self.sent.iter().find(|(_, sent)| **sent == bytes).unwrap_or_else(|| panic!("wrong bytes: {line}"));
            let receiver = line["receiver"].as_str().unwrap().to_owned();
            let by_id = format!("{receiver}/{}-", line["image"].as_str().unwrap());
            let is_named_by_id = line["path"].is_null() && line["file"].as_str().unwrap().starts_with(&by_id);
            let is_lost = names == Names::MayBeLost && is_named_by_id;
            if receiver != "unknown" && !is_lost {
                assert!(line["file"] == format!("{receiver}/{path}") && line["labels"]["of"] == **path, "{line}");
            }
            if line["maybe_received"] == false {
                certain.insert((receiver.clone(), path.clone()));
            }
            assert!(all.insert((receiver, path.clone())), "twice: {line}");
        }
        assert_eq!(files(out.path()).iter().filter(|file| !file.ends_with("@salvaged.jsonl")).count(), all.len());
        Saved { ran, all, certain }
    }
}

/// Whether an image must be saved under its path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Names {
    Kept,
    MayBeLost,
}

#[derive(Debug)]
pub struct Saved {
    pub ran: Ran,
    pub all: Pictures,
    /// Those that are said to have waited.
    pub certain: Pictures,
}

impl Saved {
    /// Whether an image was saved for this receiver, or for one whose name is lost.
    pub fn has(&self, (receiver, path): &(String, String)) -> bool {
        self.all.iter().any(|(name, saved)| saved == path && (name == receiver || name.starts_with("unknown")))
    }
}

pub fn send_as(sender: &Sender, path: &str, receivers: &[&str], bytes: &[u8]) {
    let details = Details::default().with_modified_ns(MODIFIED_NS).with_path(path).unwrap();
    let description = Description::new("", details.with_label("of", path).unwrap()).unwrap();
    let source = Arc::new(MemorySource(Arc::new(bytes.to_vec())));
    sender.start(Image::new(source).description(description.clone()).to(names(receivers))).unwrap().wait().unwrap();
}

pub fn salvage(directories: &[PathBuf], more: &[&str]) -> Ran {
    let directories: Vec<&str> = directories.iter().map(|path| text(path)).collect();
    helio("", &[&["salvage", "--json"], &directories[..], more].concat())
}

pub fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Flips a bit wherever a file has these bytes, at a distance from their start. Returns how often.
pub fn flip(folder: &Path, bytes: &[u8], distance: isize) -> usize {
    let mut count = 0;
    for path in files(folder) {
        let content = fs::read(&path).unwrap();
        for at in memchr::memmem::find_iter(&content, bytes).map(|at| at.strict_add_signed(distance)) {
            overwrite(&path, at, &[content[at] ^ 1]);
            count += 1;
        }
    }
    count
}

pub fn overwrite(path: &Path, at: usize, bytes: &[u8]) {
    let file = fs::File::options().write(true).open(path).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, bytes, at as u64).unwrap();
}

pub fn shell(folder: &Path, script: &str) {
    let mut command = cluster::command("sh");
    command.args(["-ec", script]).current_dir(folder);
    run(command).ok();
}
