//! What a power cut may leave of a flat folder: each name, and the record, as it is or as it was at its last sync.

use std::fs;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use cluster::files::files;
use rustix::fs::{CWD, FileType, Mode, mknodat};

use super::fixture::{RECORD, Step};

/// The two extremes of a disk that reorders its writes.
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
        match survivor {
            Survivor::Record => {
                for file in files(&self.out).iter() {
                    fs::remove_file(file).unwrap();
                }
                for file in files(&self.synced) {
                    fs::rename(&file, self.out.join(file.file_name().unwrap())).unwrap();
                }
            }
            Survivor::Names => fs::write(self.out.join(RECORD), &self.record).unwrap(),
        }
    }

    fn sync_names(&self) {
        fs::create_dir_all(&self.synced).unwrap();
        for file in files(&self.synced).iter() {
            fs::remove_file(file).unwrap();
        }
        for file in files(&self.out) {
            let name = self.synced.join(file.file_name().unwrap());
            // Another thread of the receiver may be renaming it. Only root may link a whiteout, but anybody can make one.
            if fs::hard_link(&file, &name).is_err()
                && file.metadata().is_ok_and(|found| found.file_type().is_char_device())
            {
                mknodat(CWD, name, FileType::CharacterDevice, Mode::empty(), 0).unwrap();
            }
        }
    }
}
