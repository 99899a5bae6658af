//! The rules of one inbox: its limits, and how a pool leases its images.

use wire_derive::Wire;

/// The shortest lease. Its renewal needs time for a commit.
pub const LEASE_MS_MIN: u64 = 1000;
/// The longest lease, attempt or wait before a further attempt: a day.
pub const WORK_MS_MAX: u64 = 86_400_000;
/// The most attempts.
pub const ATTEMPTS_MAX: u32 = 1000;
/// The longest time for which an inbox can be told to keep images: a hundred years.
pub const KEEP_MS_MAX: u64 = 36_525 * 86_400_000;

/// The settings of an inbox, such as its limits, or a change of them. For routing, see `RouteRule`. In a change, `None`
/// leaves a rule as it is, and 0 or `false` removes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Rules)]
pub struct Rules {
    /// With this many images the inbox is full. The cluster's limit also applies.
    pub max_images: Option<u64>,
    /// With this many bytes the inbox is full.
    pub max_bytes: Option<u64>,
    /// Images are deleted when they have waited for this long, by log time.
    pub keep_ms: Option<u64>,
    /// When the inbox is full, its oldest images are deleted. Otherwise new ones are refused.
    pub drops_oldest: Option<bool>,
    /// How long a lease lasts unless it is renewed.
    pub lease_ms: Option<u64>,
    /// How long one attempt lasts at most, with all renewals.
    pub attempt_ms: Option<u64>,
    /// An image fails after so many attempts.
    pub attempts: Option<u32>,
    /// The wait after the first attempt. Each further one is four times as long.
    pub delay_ms: Option<u64>,
    /// In an ordered pool, an image that fails for good stops its key. Otherwise it is set aside, and the key goes on.
    pub stops_key: Option<bool>,
}

impl Rules {
    /// These rules after a change.
    #[must_use]
    pub fn changed_by(self, change: Rules) -> Rules {
        fn either<T: Default + PartialEq>(new: Option<T>, old: Option<T>) -> Option<T> {
            new.or(old).filter(|value| *value != T::default())
        }
        Rules {
            max_images: either(change.max_images, self.max_images),
            max_bytes: either(change.max_bytes, self.max_bytes),
            keep_ms: either(change.keep_ms, self.keep_ms),
            drops_oldest: either(change.drops_oldest, self.drops_oldest),
            lease_ms: either(change.lease_ms, self.lease_ms),
            attempt_ms: either(change.attempt_ms, self.attempt_ms),
            attempts: either(change.attempts, self.attempts),
            delay_ms: either(change.delay_ms, self.delay_ms),
            stops_key: either(change.stops_key, self.stops_key),
        }
    }

    /// Only the rules that can delete images.
    #[must_use]
    pub fn limits(self) -> Rules {
        self.limits_without(Rules::default())
    }

    /// All but the limits.
    #[must_use]
    pub fn without_limits(self) -> Rules {
        Rules { max_images: None, max_bytes: None, keep_ms: None, drops_oldest: None, ..self }
    }

    /// The limits of this change that `other` does not name.
    #[must_use]
    pub fn limits_without(self, other: Rules) -> Rules {
        Rules {
            max_images: self.max_images.filter(|_| other.max_images.is_none()),
            max_bytes: self.max_bytes.filter(|_| other.max_bytes.is_none()),
            keep_ms: self.keep_ms.filter(|_| other.keep_ms.is_none()),
            drops_oldest: self.drops_oldest.filter(|_| other.drops_oldest.is_none()),
            ..Rules::default()
        }
    }

    /// One change that does to the limits what this one does, and then `later`.
    #[must_use]
    pub fn followed_by(self, later: Rules) -> Rules {
        Rules {
            max_images: later.max_images.or(self.max_images),
            max_bytes: later.max_bytes.or(self.max_bytes),
            keep_ms: later.keep_ms.or(self.keep_ms),
            drops_oldest: later.drops_oldest.or(self.drops_oldest),
            ..Rules::default()
        }
    }

    /// The limits by which `change` deletes sooner than these rules do, once `postponed` has begun: the age, the size
    /// of an inbox that drops, both or neither.
    #[must_use]
    pub fn tightened_by(self, postponed: Rules, change: Rules) -> Rules {
        let is_lower =
            |new: Option<u64>, old: Option<u64>| new.is_some_and(|new| (1..old.unwrap_or(u64::MAX)).contains(&new));
        let after = self.changed_by(postponed).changed_by(change);
        let is_smaller = is_lower(change.max_images, self.max_images) || is_lower(change.max_bytes, self.max_bytes);
        let drops_more = after.is_dropping() && (is_smaller || change.is_dropping() && !self.is_dropping());
        let sizes = if drops_more { after.limits() } else { Rules::default() };
        Rules { keep_ms: change.keep_ms.filter(|_| is_lower(change.keep_ms, self.keep_ms)), ..sizes }
    }

    /// Whether one of them means something only for a pool.
    pub fn is_for_pool(&self) -> bool {
        self.lease_ms.or(self.attempt_ms).or(self.delay_ms).is_some()
            || self.attempts.is_some()
            || self.stops_key.is_some()
    }

    /// Whether the cluster deletes images by itself.
    pub fn deletes(&self) -> bool {
        self.keep_ms.is_some() || self.is_dropping()
    }

    /// Whether a full inbox loses its oldest images.
    pub fn is_dropping(&self) -> bool {
        self.drops_oldest == Some(true)
    }

    /// Whether a failed image stops its key.
    pub fn is_stopping_keys(&self) -> bool {
        self.stops_key == Some(true)
    }

    /// `lease_ms`, or its default.
    pub fn lease_ms(&self) -> u64 {
        self.lease_ms.unwrap_or(15_000)
    }

    /// `attempt_ms`, or its default.
    pub fn attempt_ms(&self) -> u64 {
        self.attempt_ms.unwrap_or(3_600_000)
    }

    /// `attempts`, or its default.
    pub fn attempts(&self) -> u32 {
        self.attempts.unwrap_or(5)
    }

    /// The wait after so many attempts.
    pub fn delay_ms(&self, attempts: u32) -> u64 {
        let factor = 4u64.saturating_pow(attempts.saturating_sub(1));
        self.delay_ms.unwrap_or(1000).saturating_mul(factor).min(WORK_MS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_sets_removes_or_leaves_each_rule() {
        let rules = Rules { max_images: Some(5), keep_ms: Some(7), drops_oldest: Some(true), ..Rules::default() };
        let change = Rules { max_images: Some(0), drops_oldest: Some(false), attempts: Some(2), ..Rules::default() };
        assert_eq!(rules.changed_by(change), Rules { keep_ms: Some(7), attempts: Some(2), ..Rules::default() });
    }

    #[test]
    fn waits_grow_fourfold_up_to_a_day() {
        assert_eq!([1, 2, 3, 4, 999].map(|n| Rules::default().delay_ms(n)), [1000, 4000, 16_000, 64_000, WORK_MS_MAX]);
    }
}
