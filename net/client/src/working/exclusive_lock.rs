//! A lock that runs a suspected poison image alone in its process. Otherwise its crash would cost the images beside it
//! their attempts, too. Any job may hang, so each wait has a bound; but two suspect images never run at once.

use std::time::Duration;

use proto::time::Timestamp;

use crate::limits::EXCLUSIVE_WAIT_MAX;

/// All workers of a process share one lock. A call that returns `Err` is repeated after that time, or after any change.
#[derive(Debug, Default)]
pub struct ExclusiveLock {
    permits: usize,
    /// Set while a permit has a suspect image.
    closed_until: Option<Timestamp>,
}

/// A worker's share of the lock, from asking for an image until its job has ended.
#[derive(Debug, Default)]
pub struct JobPermit {
    has_suspect: bool,
    /// Until when a suspect image waits for the other permits to end.
    waits_until: Option<Timestamp>,
}

impl ExclusiveLock {
    pub(crate) const EMPTY: ExclusiveLock = ExclusiveLock { permits: 0, closed_until: None };

    /// Waits while another worker has a suspect image.
    pub fn begin(&mut self, now: Timestamp) -> Result<JobPermit, Duration> {
        if let Some(left) = self.closed_for(now) {
            return Err(left);
        }
        self.permits += 1;
        Ok(JobPermit::default())
    }

    /// Whether a job may run. A suspect image waits for the other jobs, and is refused beside another suspect one.
    pub fn admit(&mut self, now: Timestamp, permit: &mut JobPermit, is_suspect: bool) -> Result<bool, Duration> {
        let until = match permit.waits_until.take() {
            Some(until) => until,
            None if !is_suspect || self.has_suspect() => return Ok(!is_suspect),
            None => now + EXCLUSIVE_WAIT_MAX,
        };
        permit.has_suspect = true;
        if self.permits > 1 && now < until {
            permit.waits_until = Some(until);
            self.closed_until = Some(until + EXCLUSIVE_WAIT_MAX);
            return Err(until - now);
        }
        self.closed_until = Some(now + EXCLUSIVE_WAIT_MAX);
        Ok(true)
    }

    /// Must be called once for each permit.
    pub fn end(&mut self, permit: &JobPermit) {
        self.permits -= 1;
        if permit.has_suspect {
            self.closed_until = None;
        }
    }

    /// Whether any worker has a suspect image.
    pub fn has_suspect(&self) -> bool {
        self.closed_until.is_some()
    }

    /// How long `begin` would wait at most.
    pub fn closed_for(&self, now: Timestamp) -> Option<Duration> {
        let until = self.closed_until?;
        if now <= until { Some(until - now) } else { None }
    }
}
