//! A filesystem on a simulated `Drive`, mounted in this process's mount namespace.

use std::fs::{self, File, OpenOptions};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

use super::device::with_loop;
use super::{Drive, SECTOR_BYTES, filesystem, fuse};
use crate::network::run;
use crate::timeout::SHORT_TIMEOUT;
use crate::wait::poll;
use crate::{Problem, problem};

/// Something mounted in this process's mount namespace. Dropping it unmounts, even while it is in use.
#[derive(Debug)]
pub struct Mounted(PathBuf);

impl Mounted {
    /// Takes over what is mounted at `point`.
    pub fn at(point: &Path) -> Mounted {
        Mounted(point.to_owned())
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        // It fails only if nothing is mounted there any more.
        let _ = unmount(&self.0, UnmountFlags::DETACH);
    }
}

/// Restores the length of a loop device's queue, which would outlast the volume.
#[derive(Debug)]
pub struct ShortQueue {
    setting: PathBuf,
    former: String,
}

impl Drop for ShortQueue {
    fn drop(&mut self) {
        // It fails only if the device is gone.
        let _ = fs::write(&self.setting, &self.former);
    }
}

/// The filesystem, while it is mounted. Dropping it unmounts, whatever state the drive is in.
#[derive(Debug)]
pub struct Volume {
    drive: Drive,
    // Where the file of the drive is.
    point: PathBuf,
    // Where the filesystem is.
    mounted: PathBuf,
    loop_device: String,
    is_gone: bool,
}

impl Volume {
    /// Makes the file `base` of `bytes` with an empty filesystem on it.
    pub fn format(base: &Path, bytes: u64) -> Result<(), Problem> {
        filesystem::format(filesystem::kind(), base, bytes)
    }

    /// Powers up a drive backed by `base`, and mounts its filesystem at `mounted`; `point` is a folder for the drive
    /// itself. The filesystem replays its journal if the power was cut before.
    pub fn mount(base: &Path, point: &Path, mounted: &Path) -> Result<Volume, Problem> {
        Volume::mount_with_sectors(base, point, mounted, SECTOR_BYTES as u64)
    }

    /// Like `mount`, with logical sectors of this size.
    pub fn mount_with_sectors(base: &Path, point: &Path, mounted: &Path, sector_bytes: u64) -> Result<Volume, Problem> {
        for folder in [point, mounted] {
            fs::create_dir_all(folder).map_err(problem(format!("cannot make {}", folder.display())))?;
        }
        let mut options = OpenOptions::new();
        options.read(true).write(true);
        let file = options.open(base).map_err(problem(format!("cannot open {}", base.display())))?;
        let drive =
            Drive::over(file, filesystem::kind()).map_err(problem(format!("cannot read {}", base.display())))?;
        let device = options.open("/dev/fuse").map_err(problem("cannot open /dev/fuse"))?;
        let data = format!("fd={},rootmode=40000,user_id=0,group_id=0\0", device.as_raw_fd());
        let data = std::ffi::CString::from_vec_with_nul(data.into_bytes()).expect("one zero, at the end");
        mount("heliograph-drive", point, "fuse", MountFlags::NOSUID | MountFlags::NODEV, data.as_c_str())
            .map_err(problem(format!("cannot mount FUSE at {}", point.display())))?;
        let served = drive.clone();
        // The thread ends with the last use of the mount, which may be after this volume is gone.
        thread::spawn(move || {
            if let Err(error) = fuse::serve(device, &served) {
                eprintln!("the drive ended: {error}");
            }
        });
        let mut volume = Volume {
            drive,
            point: point.to_owned(),
            mounted: mounted.to_owned(),
            loop_device: String::new(),
            is_gone: false,
        };
        // The loop device disappears with the mount.
        let file = point.join(fuse::FILE_NAME);
        with_loop(&file, sector_bytes, |device| {
            device.clone_into(&mut volume.loop_device);
            run("mount", &["-t", filesystem::kind(), device, &mounted.to_string_lossy()])
        })?;
        Ok(volume)
    }

    /// The drive, to cut its power or make it fail.
    pub fn drive(&self) -> &Drive {
        &self.drive
    }

    /// From now on the sectors that begin with these bytes cannot be read: all of them if there are no bytes. `None` ends that.
    pub fn fail_reads(&self, start: Option<&[u8]>) -> Result<(), Problem> {
        self.drive.lock().unreadable = start.map(<[u8]>::to_vec);
        // Opening a FUSE file drops what the kernel has cached of it.
        File::open(self.point.join(fuse::FILE_NAME)).map(drop).map_err(problem("cannot open the drive"))
    }

    /// The next read that finds these bytes does not end until `Drive::release`. All other requests go on.
    pub fn hold_read(&self, bytes: &[u8]) -> Result<(), Problem> {
        // Otherwise a loop device waits for each request before it passes on the next one.
        run("losetup", &["--direct-io=on", &self.loop_device])?;
        self.drive.lock().read_to_hold = Some(bytes.to_vec());
        Ok(())
    }

    /// Shortens the device's queue to this many requests, until the result is dropped.
    pub fn shorten_queue(&self, requests: u32) -> Result<ShortQueue, Problem> {
        let setting = PathBuf::from(self.loop_device.replace("/dev/", "/sys/block/")).join("queue/nr_requests");
        let former = fs::read_to_string(&setting).map_err(problem(setting.display()))?;
        fs::write(&setting, requests.to_string()).map_err(problem(setting.display()))?;
        Ok(ShortQueue { setting, former })
    }

    /// Unmounts the filesystem, which nothing may use any more. This works without power, too.
    pub fn unmount(mut self) -> Result<(), Problem> {
        self.is_gone = true;
        self.drive.release();
        // The kernel lets go of a killed process's files some moments after the process itself (io_uring).
        let attempt = || unmount(&self.mounted, UnmountFlags::empty());
        poll(SHORT_TIMEOUT, Duration::from_millis(2), attempt, |outcome| *outcome != Err(rustix::io::Errno::BUSY))
            .map_err(problem(format!("cannot unmount {}", self.mounted.display())))?;
        unmount(&self.point, UnmountFlags::DETACH).map_err(problem(format!("cannot unmount {}", self.point.display())))
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        if !self.is_gone {
            // Both fail only if nothing is mounted.
            self.drive.release();
            let _ = unmount(&self.mounted, UnmountFlags::DETACH);
            let _ = unmount(&self.point, UnmountFlags::DETACH);
        }
    }
}
