//! One data directory: whose it is, and which files it has.
//!
//! ```text
//! LOCK                         a running node holds its flock
//! identity                     0 "HELIOIDY"   8 version u16   16 node   24 nonce u128   40 is member u8
//!                              44 incarnation u32   48 cluster u128   64 members u16   66 voters u16
//!                              68 members, 26 bytes each; voters; CRC-32
//! vote                         a sector at 0 and at 4096: 0 "HELIOVOT"   16 counter   64 healing u8
//! log/N.seg, log/rounds        see `log`
//! snapshots/N.snap             see `snapshot`
//! core-C/N.chk                 see `chunks`
//! ```
//! The marker file is not needed, so a folder `before-rejoin-N` can be read like a directory.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::fields::{SECTOR_BYTES, is_whole, sector, u16_at, u32_at, u64_at, u128_at};

/// Why directories cannot be read. The text names the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{path}: cannot be read: {error}; check the path, and run this as the user of the old node")]
    System { path: PathBuf, error: io::Error },
    #[error("{path}: is not the data directory of a cluster's member in format 1: check the path, or leave it out")]
    Foreign { path: PathBuf },
    #[error("{path}: has a later format, which needs no migration: start a node on it")]
    Newer { path: PathBuf },
    #[error("{path}: its node is running: stop all nodes of the old cluster first")]
    InUse { path: PathBuf },
    #[error("{first} and {other} belong to different clusters: migrate one cluster at a time")]
    Clusters { first: PathBuf, other: PathBuf },
    #[error("log entry {index} is whole, but not of format 1: use the program that wrote these directories")]
    Record { index: u64 },
}

/// Identity, vote and round identifiers are smaller than this.
pub const SMALL_FILE_BYTES_MAX: u64 = 1 << 20;

/// Files by the number in their names, ascending.
pub type Numbered = Vec<(u64, PathBuf)>;

pub struct OldDirectory {
    pub path: PathBuf,
    pub cluster: u128,
    /// Drawn when the directory was made; part of the log's checksums.
    pub nonce: u128,
    /// `None` if the identity file is lost. The other files are still of use.
    pub member: Option<OldMember>,
    pub segments: Numbered,
    pub snapshots: Numbered,
    /// The chunk files of each core.
    pub chunk_files: Vec<Numbered>,
    _lock: Option<File>,
}

pub struct OldMember {
    pub node: u64,
    pub incarnation: u32,
    pub voters: Vec<u64>,
    /// The node knew that its log lacked entries.
    pub is_repairing_log: bool,
}

impl OldDirectory {
    pub fn open(path: &Path) -> Result<OldDirectory, Error> {
        let mut cores = entries(path).map_err(system(path))?;
        cores.retain(|core| core.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"core-")));
        let identity = read(&path.join("identity"), SMALL_FILE_BYTES_MAX)?;
        let identity = is_whole(&identity, b"HELIOIDY").then_some(identity);
        if identity.as_ref().is_some_and(|bytes| u16_at(bytes, 8) != Some(1)) {
            return Err(Error::Newer { path: path.to_owned() });
        }
        let lock = lock(path)?;
        let segments = numbered(&path.join("log"), "seg")?;
        let is_repairing_log = is_repairing_log(&read(&path.join("vote"), SMALL_FILE_BYTES_MAX)?);
        let (owner, member) = match identity.and_then(|bytes| parse_identity(&bytes, is_repairing_log)) {
            Some((owner, member)) => (Some(owner), Some(member)),
            None => (owner_of(&segments)?, None),
        };
        let (cluster, nonce) = owner.ok_or_else(|| Error::Foreign { path: path.to_owned() })?;
        let snapshots = numbered(&path.join("snapshots"), "snap")?;
        let chunk_files = cores.iter().map(|core| numbered(core, "chk")).collect::<Result<_, _>>()?;
        Ok(OldDirectory {
            path: path.to_owned(),
            cluster,
            nonce,
            member,
            segments,
            snapshots,
            chunk_files,
            _lock: lock,
        })
    }
}

/// Cluster and nonce, and the rest of a member's identity.
fn parse_identity(bytes: &[u8], is_repairing_log: bool) -> Option<((u128, u128), OldMember)> {
    let members = usize::from(u16_at(bytes, 64)?);
    let voters = usize::from(u16_at(bytes, 66)?);
    let voters = (0..voters).map(|voter| u64_at(bytes, 68 + 26 * members + 8 * voter)).collect::<Option<_>>()?;
    let member = OldMember { node: u64_at(bytes, 16)?, incarnation: u32_at(bytes, 44)?, voters, is_repairing_log };
    Some(((u128_at(bytes, 48)?, u128_at(bytes, 24)?), member))
}

/// The later whole copy of the vote counts.
fn is_repairing_log(vote: &[u8]) -> bool {
    let copies = [0, 4096].into_iter().filter_map(|at| sector(vote.get(at..)?, b"HELIOVOT"));
    copies.max_by_key(|copy| u64_at(copy, 16)).is_some_and(|copy| copy[64] != 0)
}

/// Cluster and nonce from the first segment with a whole header.
fn owner_of(segments: &Numbered) -> Result<Option<(u128, u128)>, Error> {
    for (_, path) in segments {
        if let Some(header) = sector(&read(path, SECTOR_BYTES as u64)?, b"HELIOSEG") {
            return Ok(u128_at(header, 32).zip(u128_at(header, 48)));
        }
    }
    Ok(None)
}

/// A shared lock needs no right to write, and keeps a node from starting.
fn lock(directory: &Path) -> Result<Option<File>, Error> {
    let path = directory.join("LOCK");
    let Some(file) = open(&path)? else { return Ok(None) };
    match file.try_lock_shared() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(Error::InUse { path: directory.to_owned() }),
        Err(TryLockError::Error(error)) => Err(Error::System { path, error }),
    }
}

fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// The files `<16 digits>.<extension>`.
fn numbered(folder: &Path, extension: &str) -> Result<Numbered, Error> {
    let number = |path: &Path| {
        let digits = path.file_name()?.to_str()?.strip_suffix(extension)?.strip_suffix('.')?;
        digits.parse().ok().filter(|_| digits.len() == 16)
    };
    let paths = unless_lost(entries(folder), folder)?.unwrap_or_default();
    Ok(paths.into_iter().filter_map(|path| Some((number(&path)?, path))).collect())
}

/// `None` if the file is gone.
pub fn open(path: &Path) -> Result<Option<File>, Error> {
    // Without O_NONBLOCK, a pipe under this name would be waited for.
    unless_lost(OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(path), path)
}

/// The beginning of a file, as far as it can be read.
pub fn read(path: &Path, bytes_max: u64) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    if let Some(file) = open(path)? {
        bytes.reserve_exact(file.metadata().map_or(0, |found| found.len().min(bytes_max)) as usize);
        unless_lost(file.take(bytes_max).read_to_end(&mut bytes), path)?;
    }
    Ok(bytes)
}

/// Fills `buffer`. Returns false if those bytes are lost.
pub fn read_at(file: &File, path: &Path, offset: u64, buffer: &mut [u8]) -> Result<bool, Error> {
    Ok(unless_lost(file.read_exact_at(buffer, offset), path)?.is_some())
}

/// Tells lost content, which another directory may have, from errors that say nothing about it, such as missing
/// permissions.
fn unless_lost<T>(result: io::Result<T>, path: &Path) -> Result<Option<T>, Error> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) => Ok(None),
        Err(error) if matches!(error.raw_os_error(), Some(libc::EIO | libc::EUCLEAN | libc::EBADMSG)) => Ok(None),
        Err(error) => Err(system(path)(error)),
    }
}

fn system(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| Error::System { path: path.to_owned(), error }
}
