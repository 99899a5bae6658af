//! The ceiling: the highest rate that this machine can reach for the load of `bench images`, with only the unavoidable
//! transfers and durable writes.
//!
//! ```text
//! sender --> first holder --> second holder        each writes all that has arrived, in one request
//! both have it: first holder --> sender, receiver
//! ```
//! It has no consensus, frames or checksums. A thread that ends closes its sockets and channels, and so ends the others.

use std::fs::File;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use cluster::ledger::bytes_of;
use proto::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX};
use rustix::fs::{FallocateFlags, OFlags, fallocate};

use super::loopback::{pair, read_count, write_count};

const FILE_BYTES: usize = 64 << 20;
const FRESH_BYTES_MAX: usize = 1 << 30;
/// More images in flight than fit into this are not modelled.
pub const WINDOW_BYTES_MAX: usize = 128 << 20;
const WRITE_BUFFERS_MAX: usize = 8;
const BUFFERS_MAX: usize = 64;

/// A buffer, and how many of its bytes are whole images.
type Filled<'a> = (&'a mut [u8], usize);

/// What the holders write to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocks {
    /// The same blocks are overwritten again and again.
    Written,
    /// Blocks that are allocated but unwritten, so each write also updates the filesystem's metadata.
    Fresh,
}

/// Measures the ceiling in images per second. Images larger than a chunk travel as chunks.
pub fn rate(dir: &Path, blocks: Blocks, image_bytes: usize, in_flight: usize, time: Duration) -> io::Result<f64> {
    let image_bytes = image_bytes.max(1).next_multiple_of(BLOCK_BYTES);
    let piece = image_bytes.min(CHUNK_BYTES_MAX);
    let window = image_bytes.saturating_mul(in_flight.max(1)).min(WINDOW_BYTES_MAX);
    let mut first = CeilingHolder::new(dir, blocks, piece, window)?;
    let mut second = CeilingHolder::new(dir, blocks, piece, window)?;
    let (sender, from_sender) = pair()?;
    let (to_second, from_first) = pair()?;
    let (to_receiver, mut receiver) = pair()?;
    let sockets = [&sender, &from_sender, &to_second, &from_first, &to_receiver];
    let end = |outcome: io::Result<()>| {
        for socket in sockets {
            _ = socket.shutdown(Shutdown::Both);
        }
        outcome
    };
    let mut bytes_per_second = 0.0;
    thread::scope(|scope| {
        let holders = [
            scope.spawn(|| first.run(&from_sender, Some([&to_second, &to_receiver]), &end)),
            scope.spawn(|| second.run(&from_first, None, &end)),
        ];
        scope.spawn(|| {
            let mut buffer = vec![0; CHUNK_BYTES_MAX];
            while let Ok(1..) = receiver.read(&mut buffer) {}
        });
        let sent = end(send(&sender, piece, window, time).map(|rate| bytes_per_second = rate));
        holders.into_iter().try_for_each(|holder| holder.join().expect("it returns its errors")).and(sent)
    })?;
    Ok(bytes_per_second / image_bytes as f64)
}

/// Returns the accepted bytes a second.
fn send(mut socket: &TcpStream, piece: usize, window: usize, time: Duration) -> io::Result<f64> {
    let image = bytes_of(0, piece);
    let mut sent = 0;
    let mut accepted = 0;
    let began = Instant::now();
    while began.elapsed() < time {
        while sent - accepted < window {
            socket.write_all(&image)?;
            sent += piece;
        }
        accepted = read_count(socket)?;
    }
    Ok(accepted as f64 / began.elapsed().as_secs_f64())
}

struct CeilingHolder {
    file: File,
    blocks: Blocks,
    memory: Vec<u8>,
    piece: usize,
    /// A multiple of the piece size.
    buffer_bytes: usize,
}

impl CeilingHolder {
    /// Creates a holder, whose file is unlinked.
    fn new(dir: &Path, blocks: Blocks, piece: usize, window: usize) -> io::Result<CeilingHolder> {
        let flags = (OFlags::DIRECT | OFlags::DSYNC).bits().cast_signed();
        let file = File::options().write(true).custom_flags(flags).open(tempfile::NamedTempFile::new_in(dir)?)?;
        let mut filler = vec![0xa5; WRITE_BUFFERS_MAX * CHUNK_BYTES_MAX + BLOCK_BYTES];
        let filler = &aligned(&mut filler)[..WRITE_BUFFERS_MAX * CHUNK_BYTES_MAX];
        if blocks == Blocks::Written {
            for at in (0..FILE_BYTES).step_by(filler.len()) {
                file.write_all_at(filler, at as u64)?;
            }
        }
        let buffer_bytes = window.min(CHUNK_BYTES_MAX) / piece * piece;
        let buffers = (window / piece + 1).min(BUFFERS_MAX);
        Ok(CeilingHolder { file, blocks, memory: vec![1; buffers * buffer_bytes + BLOCK_BYTES], piece, buffer_bytes })
    }

    /// Runs a holder. The first one forwards to `onward`: the second holder and the receiver. Returns only disk errors,
    /// since socket errors are how a run ends.
    fn run(
        &mut self,
        source: &TcpStream,
        onward: Option<[&TcpStream; 2]>,
        end: &(impl Fn(io::Result<()>) -> io::Result<()> + Sync),
    ) -> io::Result<()> {
        let (free, empty) = channel();
        let (fill, arrived) = channel();
        let (finish, durable) = channel();
        for buffer in aligned(&mut self.memory).chunks_exact_mut(self.buffer_bytes) {
            _ = free.send(buffer);
        }
        let piece = self.piece;
        let file = &self.file;
        let blocks = self.blocks;
        thread::scope(|scope| {
            scope.spawn(move || end(take(source, onward.map(|[second, _]| second), piece, &empty, &fill)));
            if let Some([second, receiver]) = onward {
                scope.spawn(move || end(deliver(durable, &free, [source, second, receiver])));
                return end(store(file, blocks, arrived, move |buffers, _| _ = finish.send(buffers)));
            }
            end(store(file, blocks, arrived, move |buffers, stored| {
                _ = write_count(source, stored);
                for (buffer, _) in buffers {
                    _ = free.send(buffer);
                }
            }))
        })
    }
}

/// Passes bytes on as they come.
fn take<'a>(
    mut source: &TcpStream,
    next: Option<&TcpStream>,
    piece: usize,
    empty: &Receiver<&'a mut [u8]>,
    fill: &Sender<Filled<'a>>,
) -> io::Result<()> {
    for buffer in empty {
        let mut length = 0usize;
        while length == 0 || !length.is_multiple_of(piece) {
            let count @ 1.. = source.read(&mut buffer[length..])? else { return Ok(()) };
            next.map_or(Ok(()), |mut next| next.write_all(&buffer[length..length + count]))?;
            length += count;
        }
        _ = fill.send((buffer, length));
    }
    Ok(())
}

fn store<'a>(
    file: &File,
    blocks: Blocks,
    arrived: Receiver<Filled<'a>>,
    on_durable: impl Fn(Vec<Filled<'a>>, usize),
) -> io::Result<()> {
    let mut stored = 0;
    let mut allocated = 0;
    while let Ok(first) = arrived.recv() {
        let most = WRITE_BUFFERS_MAX * CHUNK_BYTES_MAX / first.0.len();
        let buffers: Vec<Filled<'a>> = [first].into_iter().chain(arrived.try_iter()).take(most).collect();
        let offset = match blocks {
            Blocks::Written => stored % (FILE_BYTES - WRITE_BUFFERS_MAX * CHUNK_BYTES_MAX),
            Blocks::Fresh => stored,
        };
        if blocks == Blocks::Fresh && offset + bytes_in(&buffers) > allocated {
            allocate(file, allocated)?;
            allocated += FILE_BYTES;
        }
        if rustix::io::pwritev(file, &slices_of(&buffers), offset as u64)? != bytes_in(&buffers) {
            return Err(ErrorKind::WriteZero.into());
        }
        stored += bytes_in(&buffers);
        on_durable(buffers, stored);
    }
    Ok(())
}

/// Extends the file by the size of a chunk file, and frees what lies `FRESH_BYTES_MAX` before that.
fn allocate(file: &File, offset: usize) -> io::Result<()> {
    fallocate(file, FallocateFlags::empty(), offset as u64, FILE_BYTES as u64)?;
    if let Some(old) = offset.checked_sub(FRESH_BYTES_MAX) {
        fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, old as u64, FILE_BYTES as u64)?;
    }
    Ok(())
}

fn deliver<'a>(
    durable: Receiver<Vec<Filled<'a>>>,
    free: &Sender<&'a mut [u8]>,
    [sender, second, mut receiver]: [&TcpStream; 3],
) -> io::Result<()> {
    let mut own = 0;
    let mut copied = 0;
    for buffers in durable {
        own += bytes_in(&buffers);
        while copied < own {
            copied = read_count(second)?;
        }
        write_count(sender, own)?;
        let mut slices = slices_of(&buffers);
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            let count = receiver.write_vectored(rest)?;
            IoSlice::advance_slices(&mut rest, count);
        }
        for (buffer, _) in buffers {
            _ = free.send(buffer);
        }
    }
    Ok(())
}

fn slices_of<'a>(buffers: &'a [Filled<'_>]) -> Vec<IoSlice<'a>> {
    buffers.iter().map(|(buffer, length)| IoSlice::new(&buffer[..*length])).collect()
}

fn bytes_in(buffers: &[Filled<'_>]) -> usize {
    buffers.iter().map(|(_, length)| length).sum()
}

fn aligned(memory: &mut [u8]) -> &mut [u8] {
    let skipped = memory.as_ptr().align_offset(BLOCK_BYTES);
    &mut memory[skipped..]
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn images_of_any_size_are_accepted_and_no_file_stays() {
        let dir = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
        for (bytes, in_flight) in [(1, 1000), (300_000, 5), (2_500_000, 1)] {
            for blocks in [Blocks::Written, Blocks::Fresh] {
                assert!(rate(dir.path(), blocks, bytes, in_flight, Duration::from_millis(50)).unwrap() > 0.0);
            }
        }
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    }
}
