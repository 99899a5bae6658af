//! A simulated drive with a volatile write cache: what was not flushed can be lost, and a flush can fail.
//!
//! ```text
//! node -> ext4 -> loop device -> file of a FUSE filesystem that this process serves -> cache (memory) -> base file
//!                 flush of the device = FSYNC of the file = the cache goes to the base file
//! ```
//!
//! In a power cut, the processes, the page cache, the filesystem's memory and the cache of the drive are lost at the same
//! moment. Of the sectors (512 bytes) written since the last flush of the drive, any subset survives, as chosen by the
//! caller; each is old or new, never mixed. Everything flushed survives. This finds programs and filesystems that forget
//! a sync or rely on the order of writes.
//!
//! The loop device may show larger sectors. They are still torn in parts of 512 bytes, as LUKS2 on such a drive would have it.
//! But a cut never tears what the filesystem needs whole in order to mount: see `filesystem::atomic_unit`.
//!
//! Not covered are drives that lie about their flushes, mix old and new bytes in one sector, or lose data that was flushed
//! long ago. That is corruption, not a power cut.
//!
//! Needs root (loop devices, mounts in this mount namespace) and `/dev/fuse`; no kernel module of its own. The base file
//! itself is never synced: the machine that runs the test keeps its power.

mod device;
pub mod filesystem;
mod fuse;
mod volume;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

pub use device::Device;
pub use volume::{Mounted, ShortQueue, Volume};

/// Unit of the crash model.
pub const SECTOR_BYTES: usize = 512;

type Sector = [u8; SECTOR_BYTES];

/// What a power cut did to one drive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cut {
    /// Sectors written and not flushed at that moment.
    pub unsynced: usize,
    /// How many of them kept their old bytes.
    pub lost: usize,
}

/// One drive, shared by those who use it and the thread that serves it.
#[derive(Clone, Debug)]
pub struct Drive {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    base: File,
    length: u64,
    // The filesystem on it.
    kind: &'static str,
    // The unflushed sectors by number, which are newer than the base file.
    cache: BTreeMap<u64, Sector>,
    power: Power,
    hold: Hold,
    flushes: u64,
    flush_takes: Duration,
    // Sectors that begin like this cannot be read.
    unreadable: Option<Vec<u8>>,
    // The next read that finds these bytes gets no answer until `release`.
    read_to_hold: Option<Vec<u8>>,
    holds_read: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Power {
    On,
    // Reads and writes work; a flush fails and loses what is in the cache.
    FlushesFail,
    Off,
}

/// `-> Armed` by `hold_flush`, `Armed -> Held` by the next flush, `-> No` by `cut`, `fail_flushes` or `release`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hold {
    No,
    Armed,
    Held,
}

impl Drive {
    fn over(base: File, kind: &'static str) -> io::Result<Drive> {
        let length = base.metadata()?.len();
        let state = State {
            base,
            length,
            kind,
            cache: BTreeMap::new(),
            power: Power::On,
            hold: Hold::No,
            flushes: 0,
            flush_takes: Duration::ZERO,
            unreadable: None,
            read_to_hold: None,
            holds_read: false,
        };
        Ok(Drive { shared: Arc::new(Shared { state: Mutex::new(state), changed: Condvar::new() }) })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Flushes that succeeded so far.
    pub fn flushes(&self) -> u64 {
        self.lock().flushes
    }

    /// From now on every flush, and so every durable write, takes this much longer. The drive does nothing else meanwhile.
    pub fn delay_flushes(&self, by: Duration) {
        self.lock().flush_takes = by;
    }

    /// Blocks the next flush until `cut`, `fail_flushes` or `release`, so that something is unsynced at that moment. A flush
    /// that is held already continues.
    pub fn hold_flush(&self) {
        self.lock().hold = Hold::Armed;
        self.shared.changed.notify_all();
    }

    /// Waits until a flush is held. `false` if none came within `timeout`.
    pub fn wait_held(&self, timeout: Duration) -> bool {
        let start = Instant::now();
        let mut state = self.lock();
        while state.hold != Hold::Held {
            let Some(left) = timeout.checked_sub(start.elapsed()) else { return false };
            (state, _) = self.shared.changed.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner);
        }
        true
    }

    /// Whether the answer to a read that has found these bytes must wait for `wait_released`.
    fn holds_read(&self, found: &[u8]) -> bool {
        let mut state = self.lock();
        let is_wanted = |bytes: &mut Vec<u8>| found.windows(bytes.len()).any(|window| window == bytes);
        let holds = state.read_to_hold.take_if(is_wanted).is_some();
        state.holds_read |= holds;
        holds
    }

    fn wait_released(&self) {
        drop(self.shared.changed.wait_while(self.lock(), |state| state.holds_read));
    }

    /// Lets a held flush or read continue.
    pub fn release(&self) {
        self.lock().hold = Hold::No;
        self.lock().holds_read = false;
        self.shared.changed.notify_all();
    }

    /// From now on every flush fails with EIO and loses what was written since the last good one, like a drive that cannot
    /// write its cache. Reads and writes still work.
    pub fn fail_flushes(&self) {
        self.lock().power = Power::FlushesFail;
        self.release();
    }

    /// Cuts the power. `survives` decides for each unflushed sector, in their order on the drive, whether it was written.
    /// Those of one `filesystem::atomic_unit` share the first decision. From now on every request fails.
    pub fn cut(&self, mut survives: impl FnMut() -> bool) -> io::Result<Cut> {
        let mut state = self.lock();
        assert!(state.power != Power::Off, "the power is off");
        state.power = Power::Off;
        let cache = std::mem::take(&mut state.cache);
        let mut cut = Cut { unsynced: cache.len(), lost: 0 };
        let mut decisions = BTreeMap::new();
        for (number, sector) in cache {
            let unit = filesystem::atomic_unit(state.kind, number);
            if *decisions.entry(unit).or_insert(survives()) {
                state.base.write_all_at(&sector, number * SECTOR_BYTES as u64)?;
            } else {
                cut.lost += 1;
            }
        }
        drop(state);
        self.release();
        Ok(cut)
    }

    /// Bytes of the drive.
    fn length(&self) -> u64 {
        self.lock().length
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<usize> {
        let state = self.lock();
        state.check_power()?;
        let left = usize::try_from(state.length.saturating_sub(offset)).unwrap_or(usize::MAX);
        let length = out.len().min(left);
        let out = &mut out[..length];
        state.base.read_exact_at(out, offset)?;
        let end = offset + length as u64;
        let first = offset / SECTOR_BYTES as u64;
        for (&number, sector) in state.cache.range(first..end.div_ceil(SECTOR_BYTES as u64)) {
            let at = number * SECTOR_BYTES as u64;
            let from = at.max(offset);
            let to = (at + SECTOR_BYTES as u64).min(end);
            out[(from - offset) as usize..(to - offset) as usize]
                .copy_from_slice(&sector[(from - at) as usize..(to - at) as usize]);
        }
        if state
            .unreadable
            .as_ref()
            .is_some_and(|start| out.chunks(SECTOR_BYTES).any(|sector| sector.starts_with(start)))
        {
            return Err(failed());
        }
        Ok(length)
    }

    /// A loop device writes whole sectors.
    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.lock();
        state.check_power()?;
        let is_whole = offset.is_multiple_of(SECTOR_BYTES as u64) && bytes.len().is_multiple_of(SECTOR_BYTES);
        if !is_whole || offset + bytes.len() as u64 > state.length {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let (sectors, _) = bytes.as_chunks::<SECTOR_BYTES>();
        let first = offset / SECTOR_BYTES as u64;
        state.cache.extend((first..).zip(sectors.iter().copied()));
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        let takes = self.lock().flush_takes;
        std::thread::sleep(takes);
        let mut state = self.lock();
        if state.hold == Hold::Armed {
            state.hold = Hold::Held;
            self.shared.changed.notify_all();
        }
        while state.hold == Hold::Held {
            state = self.shared.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        match state.power {
            Power::On => {}
            Power::FlushesFail => {
                state.cache.clear();
                return Err(failed());
            }
            Power::Off => return Err(failed()),
        }
        let cache = std::mem::take(&mut state.cache);
        let mut run: Vec<u8> = Vec::new();
        let mut run_end = 0; // in sectors
        for (number, sector) in cache {
            if number != run_end && !run.is_empty() {
                state.write_base(run_end, &run)?;
                run.clear();
            }
            run.extend_from_slice(&sector);
            run_end = number + 1;
        }
        state.write_base(run_end, &run)?;
        state.flushes += 1;
        Ok(())
    }
}

impl State {
    fn check_power(&self) -> io::Result<()> {
        if self.power == Power::Off { Err(failed()) } else { Ok(()) }
    }

    fn write_base(&self, end: u64, bytes: &[u8]) -> io::Result<()> {
        self.base.write_all_at(bytes, end * SECTOR_BYTES as u64 - bytes.len() as u64)
    }
}

/// EIO.
fn failed() -> io::Error {
    rustix::io::Errno::IO.into()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::os::unix::fs::FileExt;

    use super::{Cut, Drive, SECTOR_BYTES};

    const LENGTH: usize = 16 * SECTOR_BYTES;

    fn drive() -> (Drive, std::fs::File) {
        drive_with("ext4")
    }

    fn drive_with(kind: &'static str) -> (Drive, std::fs::File) {
        let base = tempfile::tempfile().unwrap();
        base.set_len(LENGTH as u64).unwrap();
        (Drive::over(base.try_clone().unwrap(), kind).unwrap(), base)
    }

    /// The first byte of each sector of the base file, and of the drive if it has power.
    fn check(drive: &Drive, base: &std::fs::File, on_base: &str, seen: &str) {
        let firsts =
            |bytes: &[u8]| bytes.chunks(SECTOR_BYTES).map(|sector| char::from(b'0' + sector[0])).collect::<String>();
        let mut bytes = vec![0; LENGTH];
        base.read_exact_at(&mut bytes, 0).unwrap();
        assert_eq!(firsts(&bytes), on_base);
        assert_eq!(drive.read(0, &mut bytes).map_or("off".to_owned(), |_| firsts(&bytes)), seen);
    }

    #[test]
    fn flushed_sectors_survive_a_cut_and_unflushed_ones_as_chosen() {
        let (drive, base) = drive();
        drive.write(0, &[1; 3 * SECTOR_BYTES]).unwrap();
        drive.write(8 * SECTOR_BYTES as u64, &[2; SECTOR_BYTES]).unwrap();
        check(&drive, &base, "0000000000000000", "1110000020000000");
        drive.flush().unwrap();
        check(&drive, &base, "1110000020000000", "1110000020000000");
        drive.write(SECTOR_BYTES as u64, &[3; 4 * SECTOR_BYTES]).unwrap();
        check(&drive, &base, "1110000020000000", "1333300020000000");
        let mut survives = [true, false, false, true].into_iter();
        let cut = drive.cut(|| survives.next().unwrap()).unwrap();
        assert_eq!(cut, Cut { unsynced: 4, lost: 2 });
        assert!(drive.flush().is_err() && drive.write(0, &[4; SECTOR_BYTES]).is_err());
        check(&drive, &base, "1310300020000000", "off");
    }

    #[test]
    fn a_cut_never_tears_what_the_filesystem_needs_whole() {
        for (kind, first, expected) in [
            ("ext4", true, "1000001001001000"),
            ("ext4", false, "0111110110110100"),
            ("xfs", true, "1111111100000000"),
            ("xfs", false, "0000000011111100"),
        ] {
            let (drive, base) = drive_with(kind);
            drive.write(0, &[1; 14 * SECTOR_BYTES]).unwrap();
            let mut survives = [first, !first, !first].into_iter().cycle();
            drive.cut(|| survives.next().unwrap()).unwrap();
            check(&drive, &base, expected, "off");
        }
    }

    #[test]
    fn a_failed_flush_loses_what_was_written_since_the_last_good_one() {
        let (drive, base) = drive();
        drive.write(0, &[1; SECTOR_BYTES]).unwrap();
        drive.flush().unwrap();
        drive.write(0, &[2; 2 * SECTOR_BYTES]).unwrap();
        drive.fail_flushes();
        assert_eq!(drive.flush().unwrap_err().raw_os_error(), Some(5));
        check(&drive, &base, "1000000000000000", "1000000000000000");
        assert_eq!(drive.flushes(), 1);
    }

    #[test]
    fn a_held_flush_is_not_durable_when_the_power_goes() {
        let (drive, base) = drive();
        drive.write(0, &[1; SECTOR_BYTES]).unwrap();
        drive.hold_flush();
        let flushing = std::thread::spawn({
            let drive = drive.clone();
            move || drive.flush().is_err()
        });
        assert!(drive.wait_held(crate::timeout::SHORT_TIMEOUT));
        assert_eq!(drive.cut(|| false).unwrap(), Cut { unsynced: 1, lost: 1 });
        assert!(flushing.join().unwrap(), "the flush reported success");
        check(&drive, &base, "0000000000000000", "off");
    }
}
