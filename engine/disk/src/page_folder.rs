//! The page files of a data directory, as a start and the tools read them. Blocking.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use logic::io::events::{DiskError, PageFile, SnapshotFile};
use logic::io::start::PageSource;
use proto::ids::LogIndex;

use crate::file_reads;

const COPIES: [&str; 2] = ["a", "b"];

/// The folder of the snapshots, with the page files that it had when it was listed.
#[derive(Debug, Default)]
pub struct PageFolder {
    path: PathBuf,
    files: BTreeMap<SnapshotFile, u64>,
}

impl PageFolder {
    /// A folder that does not exist has no files.
    pub fn list(path: &Path) -> io::Result<PageFolder> {
        let mut folder = PageFolder { path: path.to_owned(), files: BTreeMap::new() };
        let entries = match path.read_dir() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(folder),
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            if let Some(file) = entry.file_name().to_str().and_then(parse) {
                folder.files.insert(file, entry.path().metadata().map_or(0, |found| found.len()));
            }
        }
        Ok(folder)
    }

    /// Where a file is.
    #[must_use]
    pub fn path_of(&self, file: SnapshotFile) -> PathBuf {
        self.path.join(name_of(file))
    }
}

impl PageSource for PageFolder {
    fn files(&self) -> BTreeMap<SnapshotFile, u64> {
        self.files.clone()
    }

    fn read(&self, file: SnapshotFile, offset: u64, length: u32) -> Result<Vec<u8>, DiskError> {
        match read_part(&self.path_of(file), offset, length) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            read => read.map_err(|error| file_reads::classify_error(&error)),
        }
    }
}

pub(crate) fn name_of(file: SnapshotFile) -> String {
    match file {
        SnapshotFile::Root(index) => format!("{:016}.snap", index.0),
        SnapshotFile::Pages(file, copy) => {
            format!("{:016}-{}-{}.pages", file.index.0, file.part, COPIES[usize::from(copy)])
        }
    }
}

fn parse(name: &str) -> Option<SnapshotFile> {
    let mut parts = name.split('-');
    let file = PageFile { index: LogIndex(parts.next()?.parse().ok()?), part: parts.next()?.parse().ok()? };
    file.copies().into_iter().find(|copy| name_of(*copy) == name)
}

/// At most `length` bytes; fewer at the end of the file.
pub(crate) fn read_part(path: &Path, offset: u64, length: u32) -> io::Result<Vec<u8>> {
    let file = file_reads::open(path)?;
    let rest = file.metadata()?.len().saturating_sub(offset).min(u64::from(length));
    let mut bytes = vec![0; usize::try_from(rest).expect("at most `length`")];
    file.read_exact_at(&mut bytes, offset)?;
    Ok(bytes)
}
