//! Predicts what the next start of a node will do with its data directory. Runs the code of the start without changing
//! anything.

use std::path::{Path, PathBuf};

use disk::chunk_files::{ChunkOpenError, FoundChunkFile};
use disk::drives::{self, Wanted};
use disk::{ChunkFiles, DataDirView, DirError, LogFiles, Repair, SnapshotMaps};

use logic::group::consensus::Outlook;
use logic::group::forecast;
use proto::ids::{CoreId, LogIndex};

use crate::error::NodeError;
use crate::recovery::found::GroupFound;

/// What a start on this directory will do, with a configuration that matches it.
#[derive(Debug)]
pub struct Forecast {
    /// Whether it starts, and what it does with the log.
    pub outlook: Outlook,
    /// The repairs that it makes first.
    pub repairs: Vec<Repair>,
    /// The number of damaged slots in each chunk file. Their chunks are fetched from other holders.
    pub damaged_slots: Vec<(PathBuf, usize)>,
    /// Snapshots that it will not use because they are damaged.
    pub unusable_snapshots: Vec<LogIndex>,
    /// The log as judged, if it could be read.
    pub log: Option<LogFiles>,
    /// The snapshots as judged, if they could be read.
    pub snapshots: Option<SnapshotMaps>,
}

/// Examines the directory of a stopped node, or a copy. `Err`: it is not a data directory, or this process cannot read
/// it. Blocking.
pub fn forecast(path: &Path) -> Result<Forecast, DirError> {
    let mut forecast = Forecast {
        outlook: Outlook::Begins,
        repairs: Vec::new(),
        damaged_slots: Vec::new(),
        unusable_snapshots: Vec::new(),
        log: None,
        snapshots: None,
    };
    let opened = DataDirView::open(path).and_then(|dir| dir.check_parts().map(|()| dir));
    let judged = match opened {
        Err(error @ (DirError::Missing { .. } | DirError::Foreign { .. } | DirError::System { .. })) => {
            return Err(error);
        }
        Err(error) => Err(NodeError::Data { text: error.to_string() }),
        Ok(dir) => forecast.judge(&dir),
    };
    if let Err(error) = judged {
        forecast.outlook = Outlook::Refuses(error.to_string());
    }
    Ok(forecast)
}

impl Forecast {
    fn judge(&mut self, dir: &DataDirView) -> Result<(), NodeError> {
        // Errors of chunk files are returned last, so that the log can be shown in spite of them.
        let found = GroupFound::inspect(dir);
        let chunk_files: Result<Vec<Vec<ChunkFileLook>>, NodeError> =
            (0..dir.cores()).map(|core| inspect_chunk_files(dir, CoreId(core))).collect();
        let found = found?;
        let forecast::Forecast { outlook, unusable_snapshots } =
            forecast::forecast(dir.node(), dir.cores(), &found.start());
        self.unusable_snapshots = unusable_snapshots;
        self.repairs = found.repairs().to_vec();
        (self.log, self.snapshots) = (Some(found.log), Some(found.snapshots));
        let wanted = Wanted { paths: &dir.drive_paths(), forget: &[], rejoins: false, accept: &[] };
        drives::check(dir.path(), dir.node(), wanted).map_err(NodeError::of_drive)?;
        for ChunkFileLook { path, repairs, damaged_slots } in chunk_files?.into_iter().flatten() {
            self.repairs.extend(repairs);
            self.damaged_slots.extend((damaged_slots > 0).then_some((path, damaged_slots)));
        }
        self.outlook = outlook;
        Ok(())
    }
}

struct ChunkFileLook {
    path: PathBuf,
    repairs: Vec<Repair>,
    damaged_slots: usize,
}

fn inspect_chunk_files(dir: &DataDirView, core: CoreId) -> Result<Vec<ChunkFileLook>, NodeError> {
    let refuses = |error: ChunkOpenError| NodeError::Data { text: error.to_string() };
    let mut looks = Vec::new();
    // A node starts without the files that a drive fails to read.
    for file in ChunkFiles::inspect(dir, core).filter(|file| !file.as_ref().is_err_and(ChunkOpenError::is_device_fault))
    {
        let FoundChunkFile { start, repairs, damaged_slots, .. } = file.map_err(refuses)?;
        looks.push(ChunkFileLook { path: dir.chunk_path(core, start.file), repairs, damaged_slots });
    }
    Ok(looks)
}
