//! The file in which a core notes how far its scrub has come. It is never synced: losing it only repeats some reads.

use std::fs::File;
use std::io::{self, Read, Write};

use proto::ids::CoreId;
use proto::limits::BLOCK_BYTES;

use crate::dir::DataDirView;
use crate::file_reads;

const NAME: &str = "scrub";

/// Reads the bookmark; `None` if there is no file. An unreadable one is returned empty, which counts as damaged.
/// Blocking.
#[must_use]
pub fn read(dir: &DataDirView, core: CoreId) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    match file_reads::open(&dir.core_dir(core).join(NAME))
        .and_then(|file| file.take(BLOCK_BYTES as u64).read_to_end(&mut bytes))
    {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(_) => Some(Vec::new()),
        Ok(_) => Some(bytes),
    }
}

/// Overwrites the bookmark in place, which needs no space on a full disk. Blocking.
pub fn write(dir: &DataDirView, core: CoreId, bytes: &[u8]) -> io::Result<()> {
    let mut file =
        File::options().read(true).write(true).create(true).truncate(false).open(dir.core_dir(core).join(NAME))?;
    file.write_all(bytes)?;
    file.set_len(bytes.len() as u64)
}
