//! Generation counters, which detect that a further drive and its data directory are from different points in time.
//!
//! ```text
//! GENERATION               on the drive: a number that rises while the drive is written
//! inventory/drive-<id>     in the data directory: the lowest and the highest number that the drive may have
//! ```
//! Each file has two numbers of 20 digits and the CRC-32 of both. It is overwritten in place, which needs no space. All
//! functions here are blocking.
//!
//! The generation rises each second while the drive is written. A data directory without `inventory` counts as older
//! than any generation.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use logic::io::events::DriveId;

use crate::dir::{DataDirView, INVENTORY, make_part, sync_dir};
use crate::{file_reads, stamp};

/// The name of the file on a drive.
pub(crate) const GENERATION: &str = "GENERATION";

/// Which of the two is older than the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outdated {
    Drive,
    DataDirectory,
}

/// Which of the drive and the data directory is outdated. `None` if they match, or if that cannot be determined.
pub(crate) fn compare(dir: &DataDirView, id: &str, drive: &Path) -> Option<Outdated> {
    // No version that counts generations has used this directory, so none may have used its drive.
    if dir.identity_path().exists() && matches!(dir.path().join(INVENTORY).try_exists(), Ok(false)) {
        return if read(&drive.join(GENERATION)).is_ok() { Some(Outdated::DataDirectory) } else { None };
    }
    let (lowest, highest) = read(&expectation(dir, id)).ok()?;
    match read(&drive.join(GENERATION)) {
        Ok((found, _)) if found < lowest => Some(Outdated::Drive),
        Ok((found, _)) if found > highest => Some(Outdated::DataDirectory),
        Err(error) if error.kind() == io::ErrorKind::NotFound && lowest > 0 => Some(Outdated::Drive),
        Ok(_) | Err(_) => None,
    }
}

/// The generation files of this drive that are missing or corrupt. Empty if neither exists, since older versions wrote
/// none.
pub(crate) fn unusable(dir: &DataDirView, id: &str, drive: &Path) -> Vec<PathBuf> {
    let mut paths = vec![drive.join(GENERATION), expectation(dir, id)];
    let has_any = paths.iter().any(|path| path.exists());
    paths.retain(|path| has_any && read(path).is_err());
    paths
}

/// Makes all earlier copies of the drive, and of the data directory, outdated. After a crash at any point the two still
/// match. The data directory itself has a `stamp` in place of a generation.
pub fn advance(dir: &DataDirView, drive: DriveId) -> io::Result<()> {
    let Some(id) = dir.drive_id(drive) else { return stamp::renew(dir) };
    let own = dir.drive_path(drive).join(GENERATION);
    let expected = expectation(dir, id);
    let found = read(&own).map_or(0, |(found, _)| found);
    let next = found.max(read(&expected).map_or(0, |(_, highest)| highest)) + 1;
    make_part(&dir.path().join(INVENTORY)).map_err(io::Error::other)?;
    write(&expected, found, next)?;
    write(&own, next, next)?;
    write(&expected, next, next)
}

fn expectation(dir: &DataDirView, id: &str) -> PathBuf {
    dir.path().join(INVENTORY).join(format!("drive-{id}"))
}

fn encode(lowest: u64, highest: u64) -> String {
    let numbers = format!("{lowest:020} {highest:020}");
    format!("{numbers} {:08x}\n", crc32fast::hash(numbers.as_bytes()))
}

fn read(path: &Path) -> io::Result<(u64, u64)> {
    let mut text = String::new();
    file_reads::open(path)?.take(100).read_to_string(&mut text)?;
    let mut numbers = text.split(' ').map(|number| number.parse().ok());
    let found = numbers.next().flatten().zip(numbers.next().flatten());
    found.filter(|&(lowest, highest)| encode(lowest, highest) == text).ok_or(io::ErrorKind::InvalidData.into())
}

fn write(path: &Path, lowest: u64, highest: u64) -> io::Result<()> {
    let is_new = !path.exists();
    let file = File::options().write(true).create(true).truncate(false).open(path)?;
    let text = encode(lowest, highest);
    file.write_all_at(text.as_bytes(), 0)?;
    file.set_len(text.len() as u64)?;
    file.sync_data()?;
    if is_new && let Some(parent) = path.parent() {
        sync_dir(parent)?;
    }
    Ok(())
}
