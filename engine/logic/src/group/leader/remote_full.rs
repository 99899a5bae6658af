//! Backpressure across links: refuses new images for remote receivers whose cluster has reported a full inbox.
//!
//! Like a half-open circuit breaker, it now and then lets one image through. If no new report follows, there is space
//! again. Nothing is persisted: a new leader gets a report with the next image.

use std::collections::BTreeMap;

use proto::time::Timestamp;

use crate::io::limits::{REMOTE_FULL_MAX, REMOTE_FULL_RETRY};

/// Remote receivers whose cluster has reported a full inbox.
#[derive(Debug, Default)]
pub(super) struct RemoteFullInboxes {
    clients: BTreeMap<String, FullReport>,
}

#[derive(Debug)]
struct FullReport {
    until: Timestamp,
    /// An image was let through.
    is_tried: bool,
}

impl RemoteFullInboxes {
    /// Notes that another cluster has no space for these receivers.
    pub fn on_reported(&mut self, receivers: Vec<String>, now: Timestamp) {
        for name in receivers {
            if self.clients.len() >= REMOTE_FULL_MAX {
                self.clients.retain(|_, report| now < report.until);
            }
            if self.clients.len() < REMOTE_FULL_MAX {
                self.clients.insert(name, FullReport { until: now + REMOTE_FULL_RETRY, is_tried: false });
            }
        }
    }

    /// The first of `receivers` whose inbox is full. On `None` the image must be let through, since it may count as the
    /// probe.
    pub fn find<'a>(&mut self, receivers: &'a [String], now: Timestamp) -> Option<&'a str> {
        let is_full = |name: &&String| self.clients.get(*name).is_some_and(|report| now < report.until);
        if let Some(name) = receivers.iter().find(is_full) {
            return Some(name);
        }
        for name in receivers {
            if self.clients.get(name).is_some_and(|report| report.is_tried) {
                self.clients.remove(name);
            } else if let Some(report) = self.clients.get_mut(name) {
                *report = FullReport { until: now + REMOTE_FULL_RETRY, is_tried: true };
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {

    use proto::time::micros;

    use super::*;

    /// So many retry intervals and microseconds after the start.
    fn at(intervals: u64, offset_us: i64) -> Timestamp {
        Timestamp::from_micros((intervals * micros(REMOTE_FULL_RETRY)).saturating_add_signed(offset_us))
    }

    #[test]
    fn one_image_finds_out_whether_there_is_space_again() {
        let mut full = RemoteFullInboxes::default();
        let gallery = ["gallery@east".to_owned()];
        let both = ["gallery@west".to_owned(), gallery[0].clone()];
        assert_eq!(full.find(&gallery, at(0, 0)), None);
        full.on_reported(gallery.to_vec(), at(0, 0));
        assert_eq!(full.find(&both, at(1, -1)), Some("gallery@east"));
        assert_eq!(full.find(&both[..1], at(0, 1)), None);
        // One is let through, and the other cluster complains again.
        assert_eq!(full.find(&both, at(1, 0)), None);
        assert_eq!(full.find(&gallery, at(1, 0)), Some("gallery@east"));
        full.on_reported(gallery.to_vec(), at(1, 1));
        // This time it does not.
        assert_eq!(full.find(&gallery, at(2, 1)), None);
        assert_eq!(full.find(&gallery, at(3, 0)), Some("gallery@east"));
        assert_eq!(full.find(&gallery, at(3, 1)), None);
        assert_eq!(full.find(&gallery, at(3, 1)), None);
    }
}
