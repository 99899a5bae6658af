//! Clients of other clusters for whom too much waits there, as those clusters say. New images for them are refused.
//!
//! Now and then one image is let through. If nobody complains about it, there is room again. All of this is memory: a new
//! leader hears of it with the next image.

use std::collections::BTreeMap;

use crate::seam::limits::{FULL_THERE_MAX, FULL_THERE_US};

/// Remote receivers whose cluster has reported a full inbox.
#[derive(Debug, Default)]
pub(super) struct FullThere {
    clients: BTreeMap<String, Mark>,
}

#[derive(Debug)]
struct Mark {
    until_us: u64,
    is_tried: bool, // an image was let through
}

impl FullThere {
    /// Another cluster has no room for more images for these.
    pub fn on_told(&mut self, receivers: Vec<String>, now_us: u64) {
        for name in receivers {
            if self.clients.len() >= FULL_THERE_MAX {
                self.clients.retain(|_, mark| now_us < mark.until_us);
            }
            if self.clients.len() < FULL_THERE_MAX {
                self.clients.insert(name, Mark { until_us: now_us + FULL_THERE_US, is_tried: false });
            }
        }
    }

    /// Who of `receivers` gets no new image. If nobody is returned, the image must be let through.
    pub fn find<'a>(&mut self, receivers: &'a [String], now_us: u64) -> Option<&'a str> {
        let is_full = |name: &&String| self.clients.get(*name).is_some_and(|mark| now_us < mark.until_us);
        if let Some(name) = receivers.iter().find(is_full) {
            return Some(name);
        }
        for name in receivers {
            if self.clients.get(name).is_some_and(|mark| mark.is_tried) {
                self.clients.remove(name);
            } else if let Some(mark) = self.clients.get_mut(name) {
                *mark = Mark { until_us: now_us + FULL_THERE_US, is_tried: true };
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_image_finds_out_whether_there_is_room_again() {
        let (mut full, gallery) = (FullThere::default(), ["gallery@east".to_owned()]);
        let both = ["gallery@west".to_owned(), gallery[0].clone()];
        assert_eq!(full.find(&gallery, 0), None);
        full.on_told(gallery.to_vec(), 0);
        assert_eq!(full.find(&both, FULL_THERE_US - 1), Some("gallery@east"));
        assert_eq!(full.find(&both[..1], 1), None);
        // One is let through, and the other cluster complains again.
        assert_eq!(full.find(&both, FULL_THERE_US), None);
        assert_eq!(full.find(&gallery, FULL_THERE_US), Some("gallery@east"));
        full.on_told(gallery.to_vec(), FULL_THERE_US + 1);
        // This time it does not.
        assert_eq!(full.find(&gallery, 2 * FULL_THERE_US + 1), None);
        assert_eq!(full.find(&gallery, 3 * FULL_THERE_US), Some("gallery@east"));
        assert_eq!(full.find(&gallery, 3 * FULL_THERE_US + 1), None);
        assert_eq!(full.find(&gallery, 3 * FULL_THERE_US + 1), None);
    }
}
