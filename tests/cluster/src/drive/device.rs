//! Loop devices with sectors of a chosen size. Needs root, and a mount namespace that ends with the test.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::Mounted;
use crate::network::run;
use crate::{Problem, problem};

/// An empty filesystem on a loop device. Dropping it unmounts it, and removes its file.
#[derive(Debug)]
pub struct Device {
    _mounted: Mounted,
    file: PathBuf,
}

impl Device {
    /// Makes a filesystem of `bytes` with `mkfs.KIND` in a sparse file beside `mounted`, and mounts it.
    pub fn new(kind: &str, sector_bytes: u64, bytes: u64, mounted: &Path) -> Result<Device, Problem> {
        let file = mounted.with_extension("device");
        fs::create_dir_all(mounted).map_err(problem(format!("cannot make {}", mounted.display())))?;
        File::create(&file).and_then(|made| made.set_len(bytes)).map_err(problem(file.display()))?;
        // Small ext4 filesystems would get smaller blocks.
        let options: &[&str] = if kind == "ext4" { &["-b", "4096", "-N", "2048"] } else { &[] };
        with_loop(&file, sector_bytes, |device| {
            run(&format!("mkfs.{kind}"), &[&["-q"], options, &[device]].concat())?;
            run("mount", &["-t", kind, device, &mounted.to_string_lossy()])
        })?;
        Ok(Device { _mounted: Mounted::at(mounted), file })
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        // If this fails, the file is removed with its folder.
        let _ = fs::remove_file(&self.file);
    }
}

/// Calls `mount` with a loop device over `file`. The device disappears when nothing uses it any more.
pub(super) fn with_loop(
    file: &Path,
    sector_bytes: u64,
    mount: impl FnOnce(&str) -> Result<(), Problem>,
) -> Result<(), Problem> {
    let mut command = Command::new("losetup");
    command.args(["--find", "--show", "--sector-size", &sector_bytes.to_string()]).arg(file);
    let output = command.output().map_err(problem("cannot run losetup"))?;
    if !output.status.success() {
        return Err(Problem(format!("losetup: {}", String::from_utf8_lossy(&output.stderr).trim())));
    }
    let device = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    let mounted = mount(&device);
    // The kernel puts this off while the device is mounted.
    mounted.and(run("losetup", &["--detach", &device]))
}
