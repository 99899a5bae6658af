//! Weighted fair queueing (Demers, Keshav and Shenker) of requests for bytes, with equal weights.
//!
//! Requests are served one after the other, in the order in which they would end if all were served at once. So each
//! sender gets the same bytes whatever the size of its frames, and one that asks for little hardly waits. Round robin
//! would be as fair, but all images would be complete at the same moment, and their copies would flood the network.

use std::collections::BTreeMap;

/// Requests that wait for bytes. `K` names a sender, which has at most one.
#[derive(Debug)]
pub struct FairQueue<K> {
    /// The bytes that each sender would have got, had it always been waiting.
    virtual_bytes: u64,
    /// The bytes that each request still lacks, by its finish tag.
    requests: BTreeMap<(u64, K), u64>,
}

impl<K> Default for FairQueue<K> {
    fn default() -> FairQueue<K> {
        FairQueue { virtual_bytes: 0, requests: BTreeMap::new() }
    }
}

impl<K: Copy + Ord> FairQueue<K> {
    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    /// Queues a request, and returns its finish tag. `last_tag` is that of the sender's previous request, or 0.
    pub fn push(&mut self, sender: K, last_tag: u64, bytes: u64) -> u64 {
        let tag = last_tag.max(self.virtual_bytes) + bytes;
        self.requests.insert((tag, sender), bytes);
        tag
    }

    pub(crate) fn cancel(&mut self, sender: K, tag: u64) {
        self.requests.remove(&(tag, sender));
    }

    /// Serves the first request whole, and returns its sender. Requests must be for at least one byte.
    pub fn pop(&mut self) -> Option<K> {
        let (&(_, sender), &bytes) = self.requests.first_key_value()?;
        self.serve(bytes, |_, _| {});
        Some(sender)
    }

    /// Hands out up to `budget` bytes. The last request may get only a part.
    pub(crate) fn serve(&mut self, mut budget: u64, mut grant: impl FnMut(K, u64)) {
        while budget > 0 {
            let waiting = self.requests.len() as u64;
            let Some(mut first) = self.requests.first_entry() else { return };
            let (tag, sender) = *first.key();
            let bytes = budget.min(*first.get());
            budget -= bytes;
            *first.get_mut() -= bytes;
            self.virtual_bytes += bytes.div_ceil(waiting);
            if *first.get() == 0 {
                first.remove();
            }
            if self.requests.is_empty() {
                self.virtual_bytes = self.virtual_bytes.max(tag);
            }
            grant(sender, bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::FairQueue;

    /// Senders that ask for frames of these sizes again and again.
    struct Senders {
        queue: FairQueue<usize>,
        frames: Vec<u64>,
        tags: Vec<u64>,
        got: Vec<u64>,
    }

    impl Senders {
        fn new(frames: &[u64]) -> Senders {
            let mut queue = FairQueue::default();
            let tags = frames.iter().enumerate().map(|(sender, bytes)| queue.push(sender, 0, *bytes)).collect();
            Senders { queue, frames: frames.to_vec(), tags, got: vec![0; frames.len()] }
        }

        /// Serves `kilobytes`, one at a time. Returns what went to senders beyond `frames`.
        fn serve(&mut self, kilobytes: u64) -> u64 {
            let mut others = 0;
            for _ in 0..kilobytes {
                let mut grants = Vec::new();
                self.queue.serve(1000, |sender, bytes| grants.push((sender, bytes)));
                for (sender, bytes) in grants {
                    let Some(&frame) = self.frames.get(sender) else {
                        others += bytes;
                        continue;
                    };
                    self.got[sender] += bytes;
                    if self.got[sender].is_multiple_of(frame) {
                        self.tags[sender] = self.queue.push(sender, self.tags[sender], frame);
                    }
                }
            }
            others
        }
    }

    #[test]
    fn senders_get_the_same_bytes_whatever_their_frames() {
        let mut senders = Senders::new(&[2000, 16_000, 100_000]);
        senders.serve(3000);
        assert!(senders.got.iter().all(|got| got.abs_diff(1_000_000) <= 100_000), "{:?}", senders.got);
    }

    #[test]
    fn equal_frames_end_one_after_the_other() {
        let mut senders = Senders::new(&[100_000; 4]);
        senders.serve(250);
        assert_eq!(senders.got, [100_000, 100_000, 50_000, 0]);
    }

    #[test]
    fn small_request_overtakes_a_backlog_but_idling_earns_nothing() {
        let mut senders = Senders::new(&[100_000; 30]);
        senders.serve(6500);
        senders.queue.push(30, 0, 5000);
        assert_eq!(senders.serve(5), 5000);
        senders.queue.push(31, 0, 100_000);
        assert_eq!(senders.serve(2000), 0);
    }

    #[test]
    fn cancelled_request_gets_nothing() {
        let mut senders = Senders::new(&[1000, 1000]);
        senders.queue.cancel(0, senders.tags[0]);
        senders.serve(3);
        assert_eq!(senders.got, [0, 3000]);
    }
}
