//! Opens files of the data directory for reading, and judges whether a read error is the drive's fault.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use logic::io::events::DiskError;

use crate::error::is_forbidden;

/// Opens a regular file for reading. Anything else is an error; opening a pipe, for example, would wait for ever.
pub(crate) fn open(path: &Path) -> io::Result<File> {
    // O_NONBLOCK has no effect on regular files.
    let file = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
    if file.metadata()?.is_file() {
        Ok(file)
    } else {
        Err(io::Error::new(io::ErrorKind::InvalidInput, "this is not a file"))
    }
}

/// As `open`, and reads all of it.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    io::Read::read_to_end(&mut open(path)?, &mut bytes)?;
    Ok(bytes)
}

/// Whether this process may not open a file for reading, or also for writing. Blocking.
#[must_use]
pub fn is_refused(path: &Path, writes: bool) -> bool {
    let opened = OpenOptions::new().read(true).write(writes).custom_flags(libc::O_NONBLOCK).open(path);
    opened.is_err_and(|error| is_forbidden(&error))
}

/// Classifies a read error while the node runs: a temporary refusal of the system, or unreadable bytes.
pub(crate) fn classify_error(error: &io::Error) -> DiskError {
    const TRANSIENT: [i32; 8] =
        [libc::EACCES, libc::EPERM, libc::EMFILE, libc::ENFILE, libc::ENOMEM, libc::ENOBUFS, libc::EAGAIN, libc::EINTR];
    match error.raw_os_error() {
        Some(number) if TRANSIENT.contains(&number) => DiskError::Refused,
        _ => DiskError::Unreadable,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::test_dir::test_dir;

    #[test]
    fn anything_but_a_regular_file_is_refused_at_once() {
        let temp = test_dir();
        let pipe = temp.path().join("pipe");
        let name = std::ffi::CString::new(pipe.to_str().unwrap()).unwrap();
        #[allow(unsafe_code)]
        // SAFETY: the name ends with zero and outlives the call.
        let made = unsafe { libc::mkfifo(name.as_ptr(), 0o600) };
        assert_eq!(made, 0);
        assert_eq!(open(&pipe).unwrap_err().to_string(), "this is not a file");
        assert!(open(temp.path()).is_err());
        std::fs::write(temp.path().join("file"), [1]).unwrap();
        assert_eq!(read(&temp.path().join("file")).unwrap(), [1]);
    }

    #[test]
    fn shortages_of_the_system_are_not_blamed_on_the_drive() {
        let os_error = io::Error::from_raw_os_error;
        assert_eq!(classify_error(&os_error(libc::ENOMEM)), DiskError::Refused);
        assert_eq!(classify_error(&os_error(libc::EMFILE)), DiskError::Refused);
        for lost in [
            os_error(libc::EIO),
            os_error(libc::ETIMEDOUT),
            os_error(libc::ENOENT),
            io::ErrorKind::UnexpectedEof.into(),
        ] {
            assert_eq!(classify_error(&lost), DiskError::Unreadable, "{lost}");
        }
    }
}
