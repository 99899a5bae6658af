//! Classifies I/O errors: expected ones, faults of the device, and those that end the process.

use std::io;

use glommio::GlommioError;
use logic::io::events::DiskError;

use crate::descriptors::REMEDY;

/// The result of a disk operation. The inner error is expected, and goes to the logic. The outer one ends the process,
/// or retires the drive if that is an extra one beside the data directory: nothing may be confirmed on a disk after a
/// failed write or sync (promise P6 in ARCHITECTURE.md).
pub type DiskOutcome<T> = io::Result<Result<T, DiskError>>;

/// Whether disk space ran out: full filesystem, quota, or maximum size of a file.
#[must_use]
pub fn is_no_space(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOSPC | libc::EDQUOT | libc::EFBIG))
}

/// Whether this process, or the system, has no descriptor left.
#[must_use]
pub fn is_no_descriptor(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
}

/// Whether a file's owner or mode forbids what was tried.
#[must_use]
pub fn is_forbidden(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EACCES | libc::EPERM))
}

/// Whether a device or its filesystem has failed, as opposed to a mistake in the setup. A filesystem turns read-only
/// after errors.
#[must_use]
pub fn is_device_fault(error: &io::Error) -> bool {
    let of_medium =
        [libc::EIO, libc::EROFS, libc::EUCLEAN, libc::EBADMSG, libc::EILSEQ, libc::ENODATA, libc::EREMOTEIO];
    let of_path =
        [libc::ENXIO, libc::ENODEV, libc::ENOMEDIUM, libc::ENOLINK, libc::ENOTCONN, libc::ESTALE, libc::ETIMEDOUT];
    error.raw_os_error().is_some_and(|number| of_medium.contains(&number) || of_path.contains(&number))
}

/// Keeps the system's error number, which the conversion of glommio loses.
pub(crate) fn from_glommio(error: GlommioError<()>) -> io::Error {
    match error.raw_os_error() {
        Some(number) => io::Error::from_raw_os_error(number),
        None => io::Error::from(error),
    }
}

/// Classifies the failure to create a file: no disk space and no descriptor are expected, all else ends the process.
pub(crate) fn outcome<T>(result: io::Result<T>) -> DiskOutcome<T> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(error) if is_no_space(&error) => Ok(Err(DiskError::NoSpace)),
        Err(error) if is_no_descriptor(&error) => {
            tracing::error!(%error, "cannot create a file, the limit of open files is reached: {REMEDY}");
            Ok(Err(DiskError::Refused))
        }
        Err(error) => Err(error),
    }
}
