//! A node's counters and latency histograms since its start, for status and metrics.

use wire_derive::Wire;

use crate::refusal::Refusal;

/// Buckets of a histogram.
pub const HISTOGRAM_BUCKETS: usize = 16;
/// The upper bound of the first bucket, in microseconds; each further one is twice as wide. The last one has no bound.
pub const FIRST_BUCKET_US: u64 = 250;

/// How long something took, in buckets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::Histogram)]
pub struct Histogram {
    /// How often, by bucket.
    pub buckets: [u64; HISTOGRAM_BUCKETS],
    /// All times together, in microseconds.
    pub sum_us: u64,
}

impl Histogram {
    /// The upper bound of a bucket; `None` for the last one.
    pub fn bound_us(bucket: usize) -> Option<u64> {
        if bucket + 1 < HISTOGRAM_BUCKETS { Some(FIRST_BUCKET_US << bucket) } else { None }
    }

    /// Records one duration, in microseconds.
    pub fn add(&mut self, us: u64) {
        let bucket = (0..HISTOGRAM_BUCKETS).find(|&bucket| Histogram::bound_us(bucket).is_none_or(|bound| us <= bound));
        self.buckets[bucket.expect("the last bucket has no bound")] += 1;
        self.sum_us += us;
    }

    fn merge(&mut self, other: &Histogram) {
        for (own, more) in self.buckets.iter_mut().zip(other.buckets) {
            *own += more;
        }
        self.sum_us += other.sum_us;
    }
}

/// The counts of a core, or of all cores of a node together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = reply::Counts)]
pub struct NodeCounters {
    /// Images that were sent here and accepted.
    pub accepted_images: u64,
    /// Their bytes.
    pub accepted_bytes: u64,
    /// Images that were sent from here to their receivers, as often as they were.
    pub delivered_images: u64,
    /// Their bytes.
    pub delivered_bytes: u64,
    /// From the first message about an image to its acceptance.
    pub acceptance: Histogram,
    /// From a small request for the leader to its committed record.
    pub commit: Histogram,
    /// Images that were refused, by reason.
    pub refused: Vec<(Refusal, u64)>,
}

impl NodeCounters {
    /// Counts an image that was accepted so many microseconds after it began.
    pub fn count_accepted(&mut self, bytes: u64, waited_us: u64) {
        self.accepted_images += 1;
        self.accepted_bytes += bytes;
        self.acceptance.add(waited_us);
    }

    /// Counts `times` refusals with this reason.
    pub fn count_refusals(&mut self, refusal: Refusal, times: u64) {
        match self.refused.iter_mut().find(|(known, _)| *known == refusal) {
            Some((_, count)) => *count += times,
            None => self.refused.push((refusal, times)),
        }
    }

    /// Adds the counts of another core.
    pub fn merge(&mut self, other: &NodeCounters) {
        self.accepted_images += other.accepted_images;
        self.accepted_bytes += other.accepted_bytes;
        self.delivered_images += other.delivered_images;
        self.delivered_bytes += other.delivered_bytes;
        for &(refusal, times) in &other.refused {
            self.count_refusals(refusal, times);
        }
        self.acceptance.merge(&other.acceptance);
        self.commit.merge(&other.commit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_fall_into_buckets_that_double() {
        let mut times = Histogram::default();
        for us in [0, 250, 251, 500, 501, u64::MAX >> 8] {
            times.add(us);
        }
        assert_eq!((times.buckets[..3].to_vec(), times.buckets[HISTOGRAM_BUCKETS - 1]), (vec![2, 2, 1], 1));
        assert_eq!(Histogram::bound_us(HISTOGRAM_BUCKETS - 2), Some(4_096_000));
        let mut both = NodeCounters::default();
        both.count_refusals(Refusal::Busy, 2);
        both.merge(&both.clone());
        assert_eq!(both.refused, [(Refusal::Busy, 4)]);
    }
}
