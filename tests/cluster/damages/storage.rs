//! Where the directories lie: in memory if there is space, and on a filesystem with the chosen sectors if that is asked for.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use cluster::drive::Device;
use cluster::{Problem, problem};
use tempfile::TempDir;

/// Free space that a filesystem in memory needs: for chunk files of three nodes, and copies.
const MEMORY_BYTES_MIN: u64 = 4 << 30;
const DEVICE_BYTES: u64 = 3 << 30;
/// Set for the copy of this program that has its own mount namespace.
const INSIDE: &str = "HELIO_DAMAGES_INSIDE";

/// A folder that is removed when this value is dropped.
pub struct Storage {
    // First, so that it is unmounted first.
    device: Option<Device>,
    folder: TempDir,
}

impl Storage {
    /// In memory if there is space: the syncs of ten thousand starts take long on a disk.
    pub fn new() -> Result<Storage, Problem> {
        let mut builder = tempfile::Builder::new();
        builder.prefix("heliograph-damages-");
        let memory = Path::new("/dev/shm");
        let is_refused = |found: &disk::machine::MachineIssue| found.severity == disk::machine::Severity::Refusal;
        if disk::machine::free_bytes(memory).is_ok_and(|free| free >= MEMORY_BYTES_MIN)
            && let Ok(folder) = builder.tempdir_in(memory)
            && !disk::machine::check(folder.path(), 1, 0, 1).iter().any(is_refused)
        {
            return Ok(Storage { device: None, folder });
        }
        Ok(Storage { device: None, folder: builder.tempdir().map_err(problem("no folder"))? })
    }

    /// Puts ext4 on a loop device with these sectors into the folder, or says why that cannot be done here.
    pub fn mount(&mut self, sector_bytes: u64) {
        let device = match std::env::var_os(INSIDE) {
            Some(_) => Device::new("ext4", sector_bytes, DEVICE_BYTES, &self.folder.path().join("mounted")),
            None => Err(Problem("needs root".to_owned())),
        };
        match device {
            Ok(device) => self.device = Some(device),
            Err(error) => println!("not run: a real disk with sectors of {sector_bytes} bytes: {error}"),
        }
    }

    /// Where to make directories.
    pub fn path(&self) -> PathBuf {
        if self.device.is_some() { self.folder.path().join("mounted") } else { self.folder.path().to_owned() }
    }
}

/// Runs this program again in its own mount namespace, so that no mount outlives it. `None` if this is that run, or if the
/// user may not do that.
pub fn run_inside() -> Option<ExitCode> {
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--mount", "--"]).env(INSIDE, "1");
        command
    };
    if std::env::var_os(INSIDE).is_some() || !unshare().arg("true").stderr(Stdio::null()).status().ok()?.success() {
        return None;
    }
    let status = unshare().arg(std::env::current_exe().ok()?).args(std::env::args_os().skip(1)).status().ok()?;
    Some(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
