//! Checks a data directory with the code of a start, and compares its chunk files with what its log says.
//!
//! `group` has the log, the snapshots and the small files, and `images` the chunks. A running node changes its files
//! meanwhile, so there a finding counts only if it stays.

// Damage that the node can do without, as in an old snapshot or in entries that a snapshot covers, is named, but the
// exit code stays 0. A missing file that the node does not need is not reported, since the node may have removed it
// itself. In JSON, `faults` has the files, and `images.missing` the ids of the images.

pub mod group;
pub mod images;

use std::path::{Path, PathBuf};
use std::time::Duration;

use disk::{ChunkFiles, DataDir, DataDirView, drives};
use logic::group::consensus::RecoveryPlan;
use node::DirForecast;
use proto::ids::CoreId;

use self::group::GroupReport;
use self::images::{CoreCheck, ImageCheckReport};
use crate::chunks;
use crate::directory::check_named;
use crate::error::{Error, FileFault};

/// How long each attempt waits for the flush of a running node.
const SETTLE_MS: [u64; 5] = [20, 200, 200, 1000, 2000];
/// How often the images that seem to be missing from a running node are looked for again. They may just have been moved
/// or freed.
const RECHECKS: usize = 2;

pub struct VerifyOptions<'a> {
    pub path: &'a Path,
    /// Where its further drives are. Empty: where the node last had them.
    pub drives: &'a [PathBuf],
    /// Whether the bytes of images are read, and not only their slots.
    pub reads_images: bool,
    /// Gets the bytes that were read, and those of all images.
    pub on_progress: &'a dyn Fn(u64, u64),
}

pub struct VerifyReport {
    pub is_running: bool,
    /// The further drives that were read.
    pub drives: Vec<PathBuf>,
    pub group: GroupReport,
    /// `None` if the log cannot tell which the node should have.
    pub images: Option<ImageCheckReport>,
    pub chunk_faults: Vec<FileFault>,
    /// Chunk files that are absent, or cannot be read at all.
    pub lost_files: usize,
    /// What the next start changes, in order.
    pub steps: Vec<String>,
}

pub fn verify(options: &VerifyOptions<'_>) -> Result<VerifyReport, Error> {
    let is_running = DataDir::in_use(options.path).is_some();
    let mut view = match DataDirView::open(options.path) {
        Ok(view) => view,
        Err(error) => {
            let forecast = DirForecast::from_open_error(error).map_err(|error| Error::File(error.to_string()))?;
            return Ok(VerifyReport::new(GroupReport::read(options.path, forecast), is_running));
        }
    };
    check_drives(options, &view, is_running)?;
    drives::relocate(&mut view, options.drives);
    let mut report = VerifyReport::new(settled_group(&view, is_running), is_running);
    report.read_chunks(&view, options);
    for _ in 0..RECHECKS {
        if is_running && (report.lacks_images() || !report.chunk_faults.is_empty()) {
            report = report.recheck(&view, options);
        }
    }
    report.drives = view.drive_paths();
    let forecast = &report.group.forecast;
    if !matches!(forecast.plan, RecoveryPlan::Refuse(_)) {
        // If a node uses the directory there is no plan, but the repairs of the forecast are known.
        let known = |_| forecast.repairs.iter().map(|repair| format!("repairs {repair}")).collect();
        report.steps = node::repair::plan_for(&view).unwrap_or_else(known);
    }
    Ok(report)
}

/// A copy of a data directory lists the drives of the original, and those must not pass for its own.
fn check_drives(options: &VerifyOptions<'_>, view: &DataDirView, is_running: bool) -> Result<(), Error> {
    let listed = Vec::from_iter(view.drive_paths().iter().map(|drive| drive.display().to_string()));
    let path = options.path.display();
    let must_name = !options.drives.is_empty() || options.reads_images && !is_running;
    if must_name && options.drives.len() != listed.len() {
        return Err(Error::Usage(if listed.is_empty() {
            format!("{path}: this node has no further drives: leave --drive out")
        } else {
            format!(
                "{path}: this node keeps images in {}, too. Name each such drive once with --drive: for a backup, its copy",
                listed.join(", ")
            )
        }));
    }
    check_named(options.drives)?;
    let read = if options.drives.is_empty() { view.drive_paths() } else { options.drives.to_vec() };
    match read.iter().find(|drive| !is_running && DataDir::in_use(drive).is_some()) {
        Some(drive) => Err(Error::Usage(format!(
            "{}: a running node uses this drive, but not {path}: name the copy of the drive with --drive",
            drive.display()
        ))),
        None => Ok(()),
    }
}

fn settled_group(view: &DataDirView, is_running: bool) -> GroupReport {
    let mut settles = SETTLE_MS.into_iter().filter(|_| is_running).map(Duration::from_millis).peekable();
    loop {
        let mut group = GroupReport::read(view.path(), DirForecast::from_log(view, settles.next()));
        group.check_small_files(view);
        if group.is_whole() || settles.peek().is_none() {
            return group;
        }
    }
}

impl VerifyReport {
    /// Whether bytes of images are missing, or may be.
    pub fn lacks_images(&self) -> bool {
        self.lost_files > 0 || self.images.as_ref().is_some_and(|images| !images.missing.is_empty())
    }

    /// Every file that was expected and cannot be used as a whole.
    pub fn faults(&self) -> impl Iterator<Item = &FileFault> {
        self.group.faults.iter().chain(&self.chunk_faults)
    }

    fn new(group: GroupReport, is_running: bool) -> VerifyReport {
        VerifyReport {
            is_running,
            drives: Vec::new(),
            group,
            images: None,
            chunk_faults: Vec::new(),
            lost_files: 0,
            steps: Vec::new(),
        }
    }

    fn read_chunks(&mut self, view: &DataDirView, options: &VerifyOptions<'_>) {
        let expected = self.group.forecast.expected.take();
        let all = expected.as_deref().unwrap_or_default();
        let mut images = ImageCheckReport::new(all);
        for core in (0..view.cores()).map(CoreId) {
            let mut check = CoreCheck::new(all, core);
            let absent = chunks::absent(view, core);
            self.lost_files += absent.len();
            self.chunk_faults.extend(absent);
            for file in ChunkFiles::inspect(view, core) {
                self.group.forecast.add_chunk_file(view, core, &file);
                match chunks::slots(view, core, file, &mut self.chunk_faults) {
                    None => self.lost_files += 1,
                    Some((path, slots)) if options.reads_images => {
                        images.read_bytes += check.read(&path, &slots);
                        (options.on_progress)(images.read_bytes, images.bytes);
                    }
                    Some((_, slots)) => check.trust(&slots),
                }
            }
            images.missing.extend(check.missing());
            self.chunk_faults.extend(check.faults());
        }
        self.images = expected.map(|_| images);
    }

    /// Looks again, for those of the missing images that the node should still have.
    fn recheck(self, view: &DataDirView, options: &VerifyOptions<'_>) -> VerifyReport {
        let Some(before) = &self.images else { return self };
        let mut again = VerifyReport::new(settled_group(view, true), true);
        if let Some(expected) = &mut again.group.forecast.expected {
            expected.retain(|object| before.missing.binary_search(object).is_ok());
        }
        again.read_chunks(view, &VerifyOptions { on_progress: &|_, _| {}, ..*options });
        again.images = again.images.map(|now| ImageCheckReport { missing: now.missing, ..*before });
        again
    }
}
