//! O_DIRECT reads and writes through glommio. A short transfer is an error; errors keep the system's numbers.
//!
//! Every transfer is whole blocks of 4096 bytes, whatever the disk. So one code path serves disks with sectors of 512
//! and of 4096 bytes, and files can be copied between them.
//!
//! No transfer is polled. glommio would poll every drive that has polling queues, and has no setting against it. A core
//! then spins while it waits, and on Linux 6.1 a polled read never ends if the drive needs two requests for it.

use std::future::{Future, poll_fn};
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;

use glommio::allocate_dma_buffer;
use glommio::io::{DmaBuffer, DmaFile, OpenOptions, ReadResult};
use proto::limits::BLOCK_BYTES;

use crate::error::{from_glommio, is_no_descriptor};

/// A file that glommio never polls. It lies on a tmpfs, also in containers and under systemd's `PrivateDevices`.
const NEVER_POLLED: &str = "/dev/null";

/// A zeroed buffer of whole blocks, from io_uring's registered memory while that lasts. For small and medium I/O.
pub(crate) fn zeroed(bytes: usize) -> DmaBuffer {
    assert!(bytes > 0 && bytes.is_multiple_of(BLOCK_BYTES), "{bytes} bytes are not whole blocks");
    let mut buffer = allocate_dma_buffer(bytes);
    buffer.as_bytes_mut().fill(0);
    buffer
}

/// A copy of `bytes`, with zeros up to a whole block.
pub(crate) fn padded(bytes: &[u8]) -> DmaBuffer {
    let mut buffer = zeroed(bytes.len().next_multiple_of(BLOCK_BYTES));
    buffer.as_bytes_mut()[..bytes.len()].copy_from_slice(bytes);
    buffer
}

/// Opens an existing file for reading and writing; `flags` as for open(2).
pub(crate) async fn open(path: &Path, flags: i32) -> io::Result<DmaFile> {
    open_existing(OpenOptions::new().read(true).write(true), path, flags).await
}

/// Opens an existing file only for reading.
pub(crate) async fn open_to_read(path: &Path) -> io::Result<DmaFile> {
    open_existing(OpenOptions::new().read(true), path, 0).await
}

/// Opens with O_NOATIME if permitted. The kernel updates a file's access time on the thread that submits the read, and
/// may wait for the filesystem's journal there. A drive that hangs would stop the whole core.
async fn open_existing(options: &mut OpenOptions, path: &Path, flags: i32) -> io::Result<DmaFile> {
    match open_unpolled(options.custom_flags(flags | libc::O_NOATIME), path).await {
        // Only the file's owner may use that flag.
        Err(error) if error.raw_os_error() == Some(libc::EPERM) => {
            open_unpolled(options.custom_flags(flags), path).await
        }
        opened => opened,
    }
}

/// Creates an empty file, which must not exist yet.
pub(crate) async fn create(path: &Path) -> io::Result<DmaFile> {
    open_unpolled(OpenOptions::new().read(true).write(true).create_new(true), path).await
}

/// Opens a file so that glommio never polls it. glommio decides by a file's device, once, whether to poll it. So this
/// opens `NEVER_POLLED`, too, and moves the real file under that descriptor. The result's `path` and `inode` mean
/// nothing.
#[allow(unsafe_code)]
async fn open_unpolled(options: &OpenOptions, path: &Path) -> io::Result<DmaFile> {
    // First, so that no file is created if descriptors run out.
    let unpolled = match DmaFile::open(NEVER_POLLED).await.map_err(from_glommio) {
        Ok(unpolled) => unpolled,
        Err(error) if is_no_descriptor(&error) => return Err(error),
        // A chroot without the usual /dev.
        Err(_) => return options.dma_open(path).await.map_err(from_glommio),
    };
    let file = match options.dma_open(path).await {
        Ok(file) => file,
        Err(error) => return unpolled.close().await.and(Err(error)).map_err(from_glommio),
    };
    // SAFETY: both descriptors are open and ours. `unpolled` keeps its number, and has no operation under way.
    if unsafe { libc::dup3(file.as_raw_fd(), unpolled.as_raw_fd(), libc::O_CLOEXEC) } < 0 {
        return Err(io::Error::last_os_error());
    }
    file.close().await.map_err(from_glommio)?;
    Ok(unpolled)
}

/// Writes the whole buffer. A short write is a failure.
pub(crate) async fn write(file: &DmaFile, buffer: DmaBuffer, offset: u64) -> io::Result<()> {
    let expected = buffer.len();
    assert_aligned(offset, expected);
    whole(file.write_at(buffer, offset).await.map_err(from_glommio)?, expected)
}

/// As `write`, with a buffer that others read meanwhile.
pub(crate) async fn write_shared(file: &DmaFile, buffer: Rc<DmaBuffer>, offset: u64) -> io::Result<()> {
    let expected = buffer.len();
    assert_aligned(offset, expected);
    whole(file.write_rc_at(buffer, offset).await.map_err(from_glommio)?, expected)
}

/// Reads that many bytes. A short read is a failure. Offset and length are whole blocks.
pub(crate) async fn read(file: &DmaFile, offset: u64, bytes: usize) -> io::Result<ReadResult> {
    assert_aligned(offset, bytes);
    let result = file.read_at_aligned(offset, bytes).await.map_err(from_glommio)?;
    if result.len() != bytes {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, format!("{} of {bytes} bytes read", result.len())));
    }
    Ok(result)
}

/// A disk with small sectors would accept a finer alignment, and hide the mistake.
fn assert_aligned(offset: u64, bytes: usize) {
    assert!(offset.is_multiple_of(BLOCK_BYTES as u64), "transfer at {offset}");
    assert!(bytes.is_multiple_of(BLOCK_BYTES), "transfer of {bytes} bytes");
}

fn whole(written: usize, expected: usize) -> io::Result<()> {
    if written == expected {
        return Ok(());
    }
    Err(io::Error::new(io::ErrorKind::WriteZero, format!("{written} of {expected} bytes written")))
}

/// Runs all futures at the same time and waits for every one. Returns the first error.
///
/// Waiting for the rest matters: after an error the caller must not reuse buffers that the kernel still reads.
pub(crate) async fn join_all<F: Future<Output = io::Result<()>>>(futures: Vec<F>) -> io::Result<()> {
    let mut running: Vec<Pin<Box<F>>> = futures.into_iter().map(Box::pin).collect();
    let mut first_error = None;
    poll_fn(|cx| {
        running.retain_mut(|future| match future.as_mut().poll(cx) {
            Poll::Pending => true,
            Poll::Ready(result) => {
                first_error = first_error.take().or(result.err());
                false
            }
        });
        if running.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    first_error.map_or(Ok(()), Err)
}
