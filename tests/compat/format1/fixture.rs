//! The directories in the archives, what waits in them, and ways to damage them. `make` says how they came about.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::Read;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use tempfile::TempDir;

/// Everything that was ever written to a chunk file of the fixture lies before this offset.
const USED_BYTES_MAX: u64 = 16 << 20;

/// Sender, bytes and name of an image.
pub type Listed = (String, u64, String);
/// The images of each receiver, in order.
pub type Inboxes = BTreeMap<String, Vec<Listed>>;

pub struct Fixture {
    folder: TempDir,
}

impl Fixture {
    pub fn unpack() -> Fixture {
        Fixture::from_archive(include_bytes!("cluster.tar.gz"))
    }

    pub fn rejoined() -> Fixture {
        Fixture::from_archive(include_bytes!("rejoined.tar.gz"))
    }

    fn from_archive(archive: &[u8]) -> Fixture {
        let folder = tempfile::tempdir().unwrap();
        tar::Archive::new(GzDecoder::new(archive)).unpack(folder.path()).unwrap();
        Fixture { folder }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// What the senders of the old cluster heard accepted, and nobody received.
    pub fn waiting(&self) -> Inboxes {
        let mut inboxes = Inboxes::new();
        for line in fs::read_to_string(self.path("waiting")).unwrap().lines() {
            let [receiver, sender, bytes, name] = line.split('\t').collect::<Vec<_>>()[..] else { panic!("{line}") };
            inboxes.entry(receiver.into()).or_default().push((sender.into(), bytes.parse().unwrap(), name.into()));
        }
        assert_eq!((inboxes.len(), inboxes.values().map(Vec::len).sum()), (5, 1000));
        inboxes
    }

    /// The files under `name` with this extension, sorted.
    pub fn files(&self, name: &str, extension: &str) -> Vec<PathBuf> {
        let files = cluster::files::files_with(&self.path(name), extension);
        assert!(!files.is_empty(), "{name} has no file *.{extension}");
        files
    }

    /// Flips a bit wherever `text` first occurs in such a file. Returns how many had it.
    pub fn damage(&self, name: &str, extension: &str, text: &str) -> usize {
        let damage = |path: &&PathBuf| {
            let mut bytes = Vec::new();
            File::open(path).unwrap().take(USED_BYTES_MAX).read_to_end(&mut bytes).unwrap();
            memchr::memmem::find(&bytes, text.as_bytes())
                .inspect(|at| overwrite(path, *at as u64, &[bytes[*at] ^ 1]))
                .is_some()
        };
        self.files(name, extension).iter().filter(damage).count()
    }

    pub fn set_writable(&self, name: &str, is_writable: bool) {
        for path in tree(&self.path(name)) {
            let mode = if path.is_dir() { 0o555 } else { 0o444 } | if is_writable { 0o200 } else { 0 };
            fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        }
    }

    /// Every file and folder under `name`, with its times and checksum.
    pub fn picture(&self, name: &str) -> Vec<String> {
        let describe = |path: PathBuf| {
            let found = fs::metadata(&path).unwrap();
            let crc = found.is_file().then(|| crc32fast::hash(&fs::read(&path).unwrap()));
            format!("{path:?} {:?} {} {} {crc:?}", found.modified().unwrap(), found.ctime(), found.ctime_nsec())
        };
        tree(&self.path(name)).into_iter().map(describe).collect()
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.set_writable("", true);
    }
}

/// The bytes that `make` sent under this name.
pub fn content(name: &str, bytes: u64) -> Vec<u8> {
    let line = format!("{name}\n");
    let mut content = line.repeat((bytes as usize).div_ceil(line.len())).into_bytes();
    content.truncate(bytes as usize);
    content
}

pub fn overwrite(path: &Path, offset: u64, bytes: &[u8]) {
    File::options().write(true).open(path).unwrap().write_all_at(bytes, offset).unwrap();
}

fn tree(path: &Path) -> Vec<PathBuf> {
    let inner = fs::read_dir(path).into_iter().flatten().flat_map(|entry| tree(&entry.unwrap().path()));
    let mut paths: Vec<PathBuf> = inner.chain([path.to_owned()]).collect();
    paths.sort();
    paths
}
