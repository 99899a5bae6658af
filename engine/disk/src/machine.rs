//! Checks the machine before a node starts on it, and says what to change. Blocking.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use proto::limits::BLOCK_BYTES;

use executor::{ExecutorError, MEMLOCK_BYTES_MIN};

use crate::descriptors;
use crate::dir::DataDirView;
use crate::error::is_no_space;
pub use crate::machine_issue::{MachineIssue, Severity};

/// Locked memory that one executor takes of the user's budget (measured: 0.23 MiB).
pub(crate) const MEMLOCK_PER_CORE_BYTES: u64 = 256 << 10;

/// Checks what a node needs beside CPUs: io_uring, locked memory and descriptors for `cores` executors and `clients`,
/// and a filesystem with O_DIRECT and `bytes_needed` free. `data_dir` need not exist yet. Without findings the node can
/// start.
#[must_use]
pub fn check(data_dir: &Path, cores: u16, bytes_needed: u64, clients: u32) -> Vec<MachineIssue> {
    let view = DataDirView::open(data_dir).ok();
    let mut findings: Vec<MachineIssue> = check_memlock(cores).into_iter().collect();
    findings.extend(check_descriptors(cores, clients));
    if let Err(error) = probe_submitting().and_then(|()| executor::probe()) {
        // Its text names the remedy.
        findings.push(MachineIssue { severity: Severity::Refusal, text: error.to_string() });
    }
    findings.extend(check_filesystem(data_dir, bytes_needed, view.is_some()));
    findings
}

/// Checks that `io_uring_enter` is allowed. A seccomp filter may allow rings, and deny their use. An executor would
/// start then, and panic.
#[allow(unsafe_code)]
fn probe_submitting() -> Result<(), ExecutorError> {
    // SAFETY: the call names no ring and no memory, so it can only fail.
    unsafe { libc::syscall(libc::SYS_io_uring_enter, -1, 0, 0, 0, 0_usize, 0_usize) };
    let error = io::Error::last_os_error();
    match error.raw_os_error() {
        Some(libc::EPERM | libc::EACCES | libc::ENOSYS) => Err(ExecutorError::from_io(error)),
        _ => Ok(()),
    }
}

/// Warns if `cpus` are too few. Such a node still starts: tests need that, and a directory cannot change its number of
/// cores.
#[must_use]
pub fn check_cpus(cores: u16, cpus: usize, is_made: bool) -> Option<MachineIssue> {
    if usize::from(cores) <= cpus {
        return None;
    }
    let allowed = format!("this process may use {cpus} (CPUs, or what taskset and the container leave of them)");
    if is_made {
        let remedy = "allow the process more CPUs; a data directory cannot go back to fewer cores";
        return Some(MachineIssue::warning(format!("{cores} cores wait for each other, {allowed}"), remedy));
    }
    let remedy = format!("a data directory cannot go back to fewer cores, so make a new one with --cores {cpus}");
    Some(MachineIssue::warning(format!("{cores} cores will wait for each other, {allowed}"), remedy))
}

fn check_descriptors(cores: u16, clients: u32) -> Option<MachineIssue> {
    match descriptors::limit() {
        Ok(limit) => descriptors::check_limit(limit, cores, clients),
        Err(error) => {
            let what = format!("the limit of open files cannot be read: {error}");
            Some(MachineIssue::warning(what, "check that `ulimit -n` says at least 1024"))
        }
    }
}

/// Warns if the limit of locked memory may be too low for `cores` cores.
#[must_use]
pub fn check_memlock(cores: u16) -> Option<MachineIssue> {
    let limit = match memlock_limit() {
        Ok(limit) => limit,
        Err(error) => {
            let what = format!("the limit of locked memory cannot be read: {error}");
            return Some(MachineIssue::warning(what, "check that `ulimit -l` says at least 8192"));
        }
    };
    // All nodes of one user share the limit, and a node raises its soft limit to the hard one. With the usual 8 MiB, a
    // new node takes at most 16 cores.
    let wanted = MEMLOCK_BYTES_MIN.max(u64::from(cores) * MEMLOCK_PER_CORE_BYTES);
    if limit >= wanted || limit < MEMLOCK_BYTES_MIN {
        // Below the minimum no executor starts, and the probe says so.
        return None;
    }
    let what = format!(
        "the limit of locked memory is {limit} bytes; {cores} cores take about {wanted} (shared by all processes of this user)"
    );
    let kib = wanted.div_ceil(1024);
    let remedy = format!("raise it with `ulimit -l {kib}` or `LimitMEMLOCK={kib}K`");
    Some(MachineIssue::warning(what, format!("{remedy}; for a container, with `--ulimit memlock={wanted}`")))
}

/// Checks that a directory for chunk files has O_DIRECT and `bytes_needed` free. It need not exist, unless a node has
/// made it.
#[must_use]
pub fn check_filesystem(data_dir: &Path, bytes_needed: u64, is_made: bool) -> Vec<MachineIssue> {
    let Some(base) = data_dir.ancestors().find(|ancestor| ancestor.is_dir()).map(existing) else {
        return vec![MachineIssue::refusal(
            format!("{}: no part of this path exists", data_dir.display()),
            "correct the path",
        )];
    };
    let at = base.display();
    let mut findings = Vec::new();
    match free_bytes(&base) {
        Ok(free) if free < bytes_needed => findings.push(MachineIssue::refusal(
            format!("{at}: {free} bytes are free, {bytes_needed} are needed to start"),
            "free some space or name another directory",
        )),
        Ok(_) => {}
        Err(error) => {
            let what = format!("{at}: free space cannot be read: {error}");
            findings.push(MachineIssue::refusal(what, "correct its permissions, or name another directory"));
        }
    }
    match filesystem_of(&base) {
        Ok(WarnedFilesystem::Memory) => findings.push(MachineIssue::warning(
            format!("{at}: is in memory (tmpfs), nothing there survives a power cut"),
            "use a directory on a disk",
        )),
        Ok(filesystem) => {
            findings.extend(probe_direct(&base, is_made));
            findings.extend(filesystem_warning(filesystem, &base));
        }
        Err(error) => {
            let what = format!("{at}: cannot tell which filesystem this is: {error}");
            findings.push(MachineIssue::warning(what, "use a directory on ext4 or xfs"));
        }
    }
    findings
}

/// The kind of a directory's filesystem, if its files vanish with the machine's power or with a container. The
/// directory need not exist.
#[must_use]
pub fn volatile_filesystem(directory: &Path) -> Option<&'static str> {
    let directory = std::path::absolute(directory).ok()?;
    match filesystem_of(directory.ancestors().find(|ancestor| ancestor.is_dir())?).ok()? {
        WarnedFilesystem::Memory => Some("tmpfs"),
        WarnedFilesystem::Overlay => Some("overlayfs"),
        WarnedFilesystem::Btrfs | WarnedFilesystem::Other => None,
    }
}

/// What an operator must know about a filesystem on which a node works.
fn filesystem_warning(filesystem: WarnedFilesystem, base: &Path) -> Option<MachineIssue> {
    let at = base.display();
    match filesystem {
        WarnedFilesystem::Btrfs if !is_overwritten_in_place(base) => Some(MachineIssue::warning(
            format!("{at}: is on btrfs with copy on write, so even reserved space can run out, which ends the node"),
            "run `chattr +C` on the directory before the first start, or use ext4 or xfs",
        )),
        WarnedFilesystem::Overlay => Some(MachineIssue::warning(
            format!(
                "{at}: is on overlayfs, which a container loses when it is removed, and which ignores syncs if it is `volatile`"
            ),
            "put the directory on a volume",
        )),
        _ => None,
    }
}

/// An empty path is the current directory.
fn existing(ancestor: &Path) -> PathBuf {
    if ancestor.as_os_str().is_empty() { PathBuf::from(".") } else { ancestor.to_owned() }
}

/// Allocates a small file and writes one block with O_DIRECT, as a node would. A full disk is only a warning for an
/// existing directory: its node must start to free space.
fn probe_direct(base: &Path, is_made: bool) -> Option<MachineIssue> {
    let error = try_direct(base).err()?;
    let at = base.display();
    if is_made && is_no_space(&error) {
        let what = format!("{at}: is full, so stored images are delivered, but no new ones are accepted");
        return Some(MachineIssue::warning(what, "free some space"));
    }
    let (what, remedy) = match error.raw_os_error() {
        Some(libc::EINVAL) => (
            "does not support O_DIRECT writes of 4096 bytes".to_owned(),
            "use ext4 or xfs on a disk with sectors of 512 or 4096 bytes",
        ),
        Some(libc::EOPNOTSUPP) => ("cannot preallocate files".to_owned(), "use ext4 or xfs"),
        Some(libc::EROFS) => (
            "cannot be written by this user, it is read-only".to_owned(),
            "mount it for writing; for a systemd service, name it in `ReadWritePaths=`",
        ),
        Some(libc::EACCES | libc::EPERM) => (
            "cannot be written by this user".to_owned(),
            "if its disk is mounted, change its owner (`chown -R`), or name another directory",
        ),
        _ if is_no_space(&error) => ("is full".to_owned(), "free some space or name another directory"),
        _ => (format!("a test file cannot be written: {error}"), "check the disk, or name another directory"),
    };
    Some(MachineIssue::refusal(format!("{at}: {what}"), remedy))
}

pub(crate) fn try_direct(base: &Path) -> io::Result<()> {
    let path = base.join(format!(".helio-probe-{}", std::process::id()));
    let result = probe_file(&path);
    // The file may not exist.
    let _ = std::fs::remove_file(&path);
    result
}

fn probe_file(path: &Path) -> io::Result<()> {
    #[repr(align(4096))]
    struct Aligned([u8; BLOCK_BYTES]);
    let mut options = OpenOptions::new();
    let file = options.write(true).create(true).truncate(true).custom_flags(libc::O_DIRECT).open(path)?;
    fallocate(&file, 0, 0..2 * BLOCK_BYTES as u64)?;
    let block = Aligned([0; BLOCK_BYTES]);
    file.write_all_at(&block.0, BLOCK_BYTES as u64)
}

#[allow(unsafe_code)]
pub(crate) fn fallocate(file: &File, mode: libc::c_int, range: std::ops::Range<u64>) -> io::Result<()> {
    let offset = libc::off_t::try_from(range.start).map_err(io::Error::other)?;
    let length = libc::off_t::try_from(range.end - range.start).map_err(io::Error::other)?;
    // SAFETY: a system call on a descriptor that `file` keeps open; it takes no memory of ours.
    if unsafe { libc::fallocate(file.as_raw_fd(), mode, offset, length) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// The limit of locked memory of this process.
pub fn memlock_limit() -> io::Result<u64> {
    read_memlock().map(|limit| limit.rlim_cur)
}

/// How far `raise_memlock` can raise that limit.
pub(crate) fn memlock_hard_limit() -> io::Result<u64> {
    read_memlock().map(|limit| limit.rlim_max)
}

/// Raises the soft limit of locked memory to the hard limit. If that fails and matters, an executor's start says so.
#[allow(unsafe_code)]
pub fn raise_memlock() {
    let Ok(hard) = memlock_hard_limit() else { return };
    let limit = libc::rlimit { rlim_cur: hard, rlim_max: hard };
    // SAFETY: `limit` is a valid value for the call to read.
    unsafe { libc::setrlimit(libc::RLIMIT_MEMLOCK, &limit) };
}

#[allow(unsafe_code)]
fn read_memlock() -> io::Result<libc::rlimit> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` is a valid place for the call to write to.
    if unsafe { libc::getrlimit(libc::RLIMIT_MEMLOCK, &mut limit) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(limit)
}

/// Bytes that an ordinary user may still take on the filesystem of `path`.
#[allow(clippy::useless_conversion, reason = "the fields have other widths on other architectures")]
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    statvfs(path).map(|stat| u64::from(stat.f_bavail) * u64::from(stat.f_frsize))
}

/// Whether a filesystem has run out of inodes. One that reports a total of 0 allocates them on demand. XFS allocates
/// them from free blocks, so a full XFS counts only as full.
pub fn lacks_inodes(path: &Path) -> io::Result<bool> {
    statvfs(path).map(|stat| stat.f_files > 0 && stat.f_favail == 0 && stat.f_bavail > 0)
}

#[allow(unsafe_code)]
fn statvfs(path: &Path) -> io::Result<libc::statvfs> {
    let path = std::ffi::CString::new(path.as_os_str().as_bytes()).map_err(io::Error::other)?;
    // SAFETY: all zeros is a valid value of this plain struct.
    let mut stat: libc::statvfs = unsafe { std::mem::zeroed() };
    // SAFETY: `path` ends with a zero, `stat` is a valid place for the call to write to.
    if unsafe { libc::statvfs(path.as_ptr(), &mut stat) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(stat)
}

/// Whether new files in this directory are exempt from copy on write (`chattr +C`).
#[allow(unsafe_code)]
fn is_overwritten_in_place(directory: &Path) -> bool {
    const FS_NOCOW_FL: libc::c_long = 0x0080_0000;
    let Ok(opened) = File::open(directory) else { return false };
    let mut flags: libc::c_long = 0;
    // SAFETY: `opened` keeps the descriptor open, and `flags` is as large as the request says.
    let result = unsafe { libc::ioctl(opened.as_raw_fd(), libc::FS_IOC_GETFLAGS, &mut flags) };
    result == 0 && flags & FS_NOCOW_FL != 0
}

/// The kinds of filesystem that the operator may be warned about.
#[derive(Clone, Copy)]
enum WarnedFilesystem {
    Memory,
    Btrfs,
    Overlay,
    Other,
}

#[allow(unsafe_code)]
fn filesystem_of(path: &Path) -> io::Result<WarnedFilesystem> {
    let path = std::ffi::CString::new(path.as_os_str().as_bytes()).map_err(io::Error::other)?;
    // SAFETY: all zeros is a valid value of this plain struct.
    let mut stat: libc::statfs = unsafe { std::mem::zeroed() };
    // SAFETY: `path` ends with a zero, `stat` is a valid place for the call to write to.
    if unsafe { libc::statfs(path.as_ptr(), &mut stat) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(match stat.f_type {
        libc::TMPFS_MAGIC => WarnedFilesystem::Memory,
        libc::BTRFS_SUPER_MAGIC => WarnedFilesystem::Btrfs,
        libc::OVERLAYFS_SUPER_MAGIC => WarnedFilesystem::Overlay,
        _ => WarnedFilesystem::Other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_dir::test_dir;

    fn refusals(dir: &Path, bytes: u64) -> Vec<String> {
        let refused = |finding: &MachineIssue| finding.severity == Severity::Refusal;
        check(dir, 1, bytes, 1).into_iter().filter(refused).map(|finding| finding.text).collect()
    }

    #[test]
    fn a_machine_that_runs_these_tests_is_not_refused_and_the_probe_leaves_nothing() {
        let dir = test_dir();
        assert_eq!(refusals(&dir.path().join("not/yet/there"), 1 << 20), [""; 0]);
        assert_eq!(std::fs::read_dir(dir.path()).map(Iterator::count).ok(), Some(0));
    }

    fn check_finding(found: Option<MachineIssue>, expected: Option<(Severity, &str)>) {
        match (&found, expected) {
            (None, None) => {}
            (Some(found), Some((severity, part))) => {
                assert!(found.severity == severity && found.text.contains(part), "{found:?}, expected {part}");
            }
            _ => panic!("{found:?}, expected {expected:?}"),
        }
    }

    #[test]
    fn more_cores_than_cpus_are_only_a_warning() {
        check_finding(check_cpus(2, 2, false), None);
        check_finding(
            check_cpus(3, 2, false),
            Some((Severity::Warning, "3 cores will wait for each other, this process may use 2")),
        );
        check_finding(check_cpus(32, 2, false), Some((Severity::Warning, "make a new one with --cores 2")));
        check_finding(check_cpus(9, 2, true), Some((Severity::Warning, "allow the process more CPUs")));
    }

    #[test]
    fn descriptors_are_counted_for_the_cores() {
        let judge = |limit, cores| descriptors::check_limit(limit, cores, 100);
        check_finding(judge(1024, 4), None);
        check_finding(judge(39, 4), Some((Severity::Refusal, "need 40")));
        check_finding(judge(551, 4), Some((Severity::Warning, "need 40")));
        check_finding(judge(1024, 170), Some((Severity::Refusal, "need 1036")));
        check_finding(
            descriptors::check_limit(1024, 4, 4096),
            Some((Severity::Warning, "256 clients may connect at a time, not 4096")),
        );
        let connections = |limit| {
            let fitting = descriptors::connections(limit, 4, 4096);
            (fitting.clients, fitting.peers)
        };
        assert_eq!(connections(1024), (256, 128), "a quarter, an eighth");
        assert_eq!(connections(1 << 20), (4096, (1 << 18) - 2048), "links get what clients do not need");
        assert_eq!(connections(100), (1, 1));
        assert_eq!(descriptors::chunk_files_max(1024, 4), 102);
        assert_eq!(descriptors::chunk_files_max(100, 4), 0);
    }

    #[test]
    fn too_little_disk_space_is_reported_with_both_figures() {
        let dir = test_dir();
        let texts = refusals(dir.path(), u64::MAX);
        assert!(texts.len() == 1 && texts[0].contains(&u64::MAX.to_string()), "{texts:?}");
    }
}
