//! Keeps a worker's function in the order of each key, also among images that were leased ahead.
//!
//! A worker has leased images 1 to 3 of a key, and 1 fails. The cluster ends the other two leases, but the worker has
//! their bytes already. So an image that was leased behind another one begins only if the function has just had that.

use std::collections::BTreeMap;

use proto::ids::InboxSeq;

use super::job::Job;

/// With more keys, some are forgotten. The function then begins with those anew.
const KEYS_MAX: usize = 65_536;

/// How far the function is with each key, unless a job of that key has failed.
#[derive(Debug, Default)]
pub(super) struct KeyProgress {
    streaks: BTreeMap<String, Streak>,
    streaks_begun: u64,
}

/// The jobs of one key since its last failure.
#[derive(Debug)]
struct Streak {
    number: u64,
    last: InboxSeq,
}

impl KeyProgress {
    /// Notes that a job is next for the function, and sets `Job::begins_key`. False if the job is out of turn.
    pub fn begin(&mut self, job: &mut Job) -> bool {
        let Some(turn) = &job.turn else { return true };
        job.begins_key = self.streaks.get(&turn.key).is_none_or(|streak| streak.last != turn.previous);
        if job.begins_key && turn.is_ahead {
            return false;
        }
        if let Some(streak) = self.streaks.get_mut(&turn.key) {
            streak.last = job.head.seq;
            job.streak = streak.number;
        } else {
            if self.streaks.len() == KEYS_MAX {
                self.streaks.pop_first();
            }
            self.streaks_begun += 1;
            job.streak = self.streaks_begun;
            self.streaks.insert(turn.key.clone(), Streak { number: job.streak, last: job.head.seq });
        }
        true
    }

    /// Whether no job of its key has failed since `begin`.
    pub fn is_unbroken(&self, job: &Job) -> bool {
        job.order_key().is_none_or(|key| self.streaks.get(key).is_some_and(|streak| streak.number == job.streak))
    }

    /// A job has not finished its image, so nothing continues from it.
    pub fn forget(&mut self, job: &Job) {
        if let Some(key) = job.order_key() {
            self.streaks.remove(key);
        }
    }
}
