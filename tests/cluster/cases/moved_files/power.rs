//! What a power cut may leave of a flat folder: each name, and the record, as it is or as it was at its last sync.

use std::fs;
use std::path::{Path, PathBuf};

use cluster::files::files;

use super::site::{RECORD, Step};

/// The two extremes of a disk that reorders its writes. Witness files survive both, which is the dangerous case.
#[derive(Clone, Copy)]
pub enum Survivor {
    Record,
    Names,
}

pub struct Disk {
    out: PathBuf,
    synced: PathBuf, // a hard link for each durable name
    record: Vec<u8>, // as it was synced
}

impl Disk {
    /// The folder is durable as it is.
    pub fn new(out: &Path) -> Disk {
        let disk = Disk {
            out: out.to_owned(),
            synced: out.with_extension("synced"),
            record: fs::read(out.join(RECORD)).unwrap(),
        };
        disk.sync_names();
        disk
    }

    /// This step will succeed.
    pub fn on_step(&mut self, step: &Step) {
        let is_sync_of = |file: &Path| step.call == "syncfs" || step.call.ends_with("sync") && step.file == file;
        if is_sync_of(&self.out) {
            self.sync_names();
        }
        if is_sync_of(&self.out.join(RECORD)) {
            self.record = fs::read(self.out.join(RECORD)).unwrap();
        }
    }

    pub fn cut(self, survivor: Survivor) {
        let mut back = files(&self.synced);
        match survivor {
            Survivor::Record => {
                files(&self.out)
                    .iter()
                    .filter(|file| !is_witness(file))
                    .for_each(|file| fs::remove_file(file).unwrap());
            }
            Survivor::Names => {
                fs::write(self.out.join(RECORD), &self.record).unwrap();
                back.retain(|file| is_witness(file));
            }
        }
        for file in back {
            let name = self.out.join(file.file_name().unwrap());
            if !name.exists() {
                fs::hard_link(file, name).unwrap();
            }
        }
    }

    fn sync_names(&self) {
        fs::create_dir_all(&self.synced).unwrap();
        files(&self.synced).iter().for_each(|file| fs::remove_file(file).unwrap());
        for file in files(&self.out) {
            // Another thread of the receiver may be renaming it.
            let _ = fs::hard_link(&file, self.synced.join(file.file_name().unwrap()));
        }
    }
}

pub fn is_witness(file: &Path) -> bool {
    let name = file.file_name().unwrap().to_str().unwrap();
    name.strip_prefix(".heliograph-partial-").is_some_and(|run| !run.contains('-'))
}
