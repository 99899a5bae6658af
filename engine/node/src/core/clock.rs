//! A core's monotonic and wall clocks, and the timer for its ticks.

use std::io;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use glommio::io::PollableFd;
use rustix::io::Errno;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};

use logic::io::events::Now;
use proto::time::{Timestamp, WallTime};

/// Gives each step its time: monotonic microseconds since the clock was made, and the wall clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CoreClock {
    start: Instant,
}

impl CoreClock {
    pub(crate) fn start() -> CoreClock {
        CoreClock { start: Instant::now() }
    }

    /// Reads both clocks, for a step of logic.
    pub(crate) fn now(&self) -> Now {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
        Now { mono: self.mono(), wall: WallTime::ZERO + since_epoch }
    }

    /// Reads only the monotonic clock.
    pub(crate) fn mono(&self) -> Timestamp {
        Timestamp::ZERO + self.start.elapsed()
    }
}

/// Ticks at a fixed interval. A core that was paused for long gets one tick, not all that it missed: logic relies on
/// the time of its inputs, and a burst would only delay other inputs.
///
/// The kernel keeps this timer. While one of glommio's is set, each sleep of the executor costs two more system calls.
#[derive(Debug)]
pub(crate) struct Ticker {
    timer: PollableFd<OwnedFd>,
}

impl Ticker {
    pub(crate) fn start(every: Duration) -> io::Result<Ticker> {
        assert!(!every.is_zero(), "ticks need an interval");
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK)?;
        let every = Timespec::try_from(every).map_err(io::Error::other)?;
        timerfd_settime(&timer, TimerfdTimerFlags::empty(), &Itimerspec { it_interval: every, it_value: every })?;
        Ok(Ticker { timer: PollableFd::new(timer)? })
    }

    /// Waits for the next tick.
    pub(crate) async fn next(&self) -> io::Result<()> {
        loop {
            self.timer.readable().await?;
            // Takes all ticks that are due.
            match rustix::io::read(self.timer.get_ref(), &mut [0; 8]) {
                Err(Errno::AGAIN) => {}
                read => return Ok(read.map(drop)?),
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::{Duration, Instant};

    use super::{CoreClock, Ticker};

    #[test]
    fn core_that_was_paused_gets_one_tick() {
        executor::run("ticks", async {
            let every = Duration::from_millis(2);
            let ticks = Ticker::start(every).unwrap();
            std::thread::sleep(20 * every); // The pause.
            let resumed = Instant::now();
            for _ in 0..5 {
                ticks.next().await.unwrap();
            }
            assert!(resumed.elapsed() >= 3 * every, "a burst");
        })
        .unwrap();
    }

    #[test]
    fn time_never_runs_backwards() {
        let clock = CoreClock::start();
        let first = clock.now();
        let second = clock.now();
        assert!(first.mono <= second.mono);
        assert!(second.wall.as_millis() > 1_600_000_000_000, "after 2020");
    }
}
