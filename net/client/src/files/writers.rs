//! Asks the kernel whether somebody has a file open for writing.

use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::AsRawFd;
use std::thread;
use std::time::{Duration, Instant};

/// A file that stays open for writing for this long is not sent. A closed one can seem open for a moment: a process
/// that was just forked has a copy of every descriptor.
pub const OPEN_MAX: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The same on every architecture but PA-RISC; the crate `libc` lacks it.
const F_SETSIG: libc::c_int = 10;
/// NFS, SMB, CIFS and SMB2 refuse a lease whenever their server has granted none.
const NETWORK_FILESYSTEMS: [u32; 4] = [0x6969, 0x517b, 0xff53_4d42, 0xfe53_4d42];

/// Fails if the kernel says for `OPEN_MAX` that the file is open for writing.
pub(crate) fn wait_until_closed(file: &File) -> io::Result<()> {
    let start = Instant::now();
    while is_open_for_writing(file) == Some(true) {
        if start.elapsed() >= OPEN_MAX {
            let text = "a program has it open for writing, so it may be incomplete: close it first";
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, text));
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Whether any process of this machine has the file open or mapped for writing. `file` must be open for reading only.
///
/// `None` if the kernel does not say: on a network filesystem, or for another user's file without `CAP_LEASE`. On a
/// share or a stacked filesystem, `Some(false)` speaks only of descriptors that were opened through that filesystem.
#[allow(unsafe_code)]
pub fn is_open_for_writing(file: &File) -> Option<bool> {
    // SAFETY: these commands take an integer, and `file` keeps the descriptor open.
    let control = |command, argument: libc::c_int| unsafe { libc::fcntl(file.as_raw_fd(), command, argument) } == 0;
    // A writer that comes while the lease is held sends a signal. The usual one would end this process; this one is
    // ignored.
    if !control(F_SETSIG, libc::SIGURG) {
        return None;
    }
    if control(libc::F_SETLEASE, libc::F_RDLCK) {
        control(libc::F_SETLEASE, libc::F_UNLCK);
        return Some(false);
    }
    if io::Error::last_os_error().raw_os_error() != Some(libc::EAGAIN) {
        return None;
    }
    let mut facts = MaybeUninit::<libc::statfs>::uninit();
    // SAFETY: `facts` has room for what the kernel writes, and is read only if it did.
    let kind = unsafe {
        if libc::fstatfs(file.as_raw_fd(), facts.as_mut_ptr()) != 0 {
            return None;
        }
        facts.assume_init().f_type
    };
    if NETWORK_FILESYSTEMS.contains(&(kind as u32)) { None } else { Some(true) }
}
