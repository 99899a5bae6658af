//! The test oracle: records what users have sent, and checks that each accepted image arrives once, in order and
//! intact.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::refusal::Refusal;
use proto::time::Timestamp;

use crate::users::transfers::{InboxUser, SendOutcome};

/// Something a user wants delivered. It may take several images until one is accepted.
#[derive(Clone, Debug)]
pub(crate) struct WantedDelivery {
    pub sender: usize,
    pub receivers: Vec<usize>,
    pub length: u64,
}

#[derive(Debug)]
struct SentImage {
    want: usize,
    submitted_at: Timestamp,
    accepted_at: Option<Timestamp>,
    refused: Option<Refusal>,
    impostor: Option<u64>, // the image whose id it reuses
}

/// The oracle: what users have sent, and what became of it.
#[derive(Debug, Default)]
pub(crate) struct Oracle {
    pub wants: Vec<WantedDelivery>,
    fulfilled: Vec<bool>,
    images: BTreeMap<u64, SentImage>, // by content
    retries: Vec<(Timestamp, usize)>, // when, which want
    // By receiver: images submitted up to this time may have been deleted.
    deleted_until: BTreeMap<usize, Timestamp>,
}

impl Oracle {
    /// Adds a want, not yet sent.
    pub fn want(&mut self, want: WantedDelivery) -> usize {
        self.wants.push(want);
        self.fulfilled.push(false);
        self.wants.len() - 1
    }

    /// Checks that an operator may have deleted this image.
    pub fn check_deleted(&self, content: u64) {
        let image = &self.images[&content];
        let is_forgiven = |receiver| self.deleted_until.get(receiver).is_some_and(|&until| image.submitted_at <= until);
        assert!(self.wants[image.want].receivers.iter().any(is_forgiven), "image {content} counts as deleted");
    }

    /// Adds an image that is submitted for a want. Returns the image's content.
    pub fn submit(&mut self, want: usize, now: Timestamp) -> u64 {
        let content = self.images.len() as u64;
        self.images
            .insert(content, SentImage { want, submitted_at: now, accepted_at: None, refused: None, impostor: None });
        content
    }

    /// Adds an image with other bytes under the id of `of`. At most one of the two may be delivered. Returns its
    /// content.
    pub fn impostor(&mut self, of: u64, now: Timestamp) -> u64 {
        let content = self.images.len() as u64;
        let want = self.images[&of].want;
        let impostor = Some(of);
        self.images.insert(content, SentImage { want, submitted_at: now, accepted_at: None, refused: None, impostor });
        content
    }

    /// Adds an image for the receivers of `like`, from a client that ignores replies. Returns its content.
    pub fn stray(&mut self, like: u64, now: Timestamp) -> u64 {
        self.submit(self.images[&like].want, now)
    }

    /// Notes the outcome of an image. If it was not accepted, its want is retried after `pause`.
    pub fn note(&mut self, outcome: &SendOutcome, now: Timestamp, pause: Duration) {
        let content = outcome.content();
        let image = self.images.get_mut(&content).expect("it was submitted");
        match outcome {
            SendOutcome::Accepted(_) => {
                assert!(image.accepted_at.is_none() && image.refused.is_none(), "{content} has two outcomes");
                image.accepted_at = Some(now);
                self.fulfilled[image.want] = true;
            }
            SendOutcome::Refused(_, refusal) => {
                assert!(image.accepted_at.is_none() && image.refused.is_none(), "{content} has two outcomes");
                image.refused = Some(*refusal);
                self.retries.push((now + pause, image.want));
            }
            SendOutcome::Unknown(_) => self.retries.push((now + pause, image.want)),
        }
    }

    /// Takes the wants that are due for a retry.
    pub fn take_retries(&mut self, now: Timestamp) -> Vec<usize> {
        let (due, later): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.retries).into_iter().partition(|&(retry_at, _)| retry_at <= now);
        self.retries = later;

        due.into_iter().map(|(_, want)| want).collect()
    }

    /// From now on images for `receiver` may be deleted.
    pub fn begin_deletion(&mut self, receiver: usize) {
        self.end_deletion(receiver, Timestamp::MAX);
    }

    /// The deletion is over: images submitted after `now` must arrive.
    pub fn end_deletion(&mut self, receiver: usize, now: Timestamp) {
        self.deleted_until.insert(receiver, now);
    }

    fn is_due(&self, image: &SentImage, receiver: usize) -> bool {
        self.wants[image.want].receivers.contains(&receiver)
            && self.deleted_until.get(&receiver).is_none_or(|&until| image.submitted_at > until)
    }

    /// Checks a reply that all receivers have an image.
    pub fn check_received(&self, content: u64, inboxes: &[InboxUser]) {
        let image = &self.images[&content];
        let missing = (0..inboxes.len()).find(|&at| self.is_due(image, at) && !inboxes[at].stored.contains(&content));
        assert!(missing.is_none(), "image {content} was reported as received, but receiver {missing:?} lacks it");
    }

    /// Images that were refused for good.
    pub fn refusals(&self) -> Vec<Refusal> {
        self.images.values().filter_map(|image| image.refused).collect()
    }

    /// Images submitted.
    pub fn images(&self) -> u64 {
        self.images.len() as u64
    }

    /// Whether every want has an accepted image, and every receiver has its accepted images.
    pub fn is_settled(&self, inboxes: &[InboxUser]) -> bool {
        self.fulfilled.iter().all(|&is| is) && self.missing(inboxes).is_none()
    }

    /// An accepted image that a receiver lacks. This is asked after every step, so it looks at the newest first.
    pub fn missing(&self, inboxes: &[InboxUser]) -> Option<(u64, usize)> {
        let accepted = self.images.iter().rev().filter(|(_, image)| image.accepted_at.is_some());
        accepted
            .flat_map(|(&content, image)| {
                (0..inboxes.len()).filter(|&inbox| self.is_due(image, inbox)).map(move |inbox| (content, inbox))
            })
            .find(|(content, inbox)| !inboxes[*inbox].stored.contains(content))
    }

    /// Checks a reply that no more images wait: the receiver has every image accepted before it asked.
    pub fn check_caught_up(&self, inbox: usize, user: &InboxUser, asked_at: Timestamp) {
        for (content, image) in &self.images {
            let is_due =
                self.is_due(image, inbox) && image.accepted_at.is_some_and(|accepted_at| accepted_at <= asked_at);
            assert!(
                !is_due || user.stored.contains(content),
                "receiver {inbox} asked at {asked_at:?}, heard that no more images wait, but lacks image {content}, \
                 accepted at {:?}",
                image.accepted_at
            );
        }
    }

    /// Wants without an accepted image.
    pub fn open(&self) -> usize {
        self.fulfilled.iter().filter(|&&is| !is).count()
    }

    /// Checks promise P2 for one receiver: each image arrives once, was meant for it and not refused, and an image
    /// accepted before another was begun comes first. Returns the number of deliveries checked.
    pub fn check_inbox(&self, inbox: usize, user: &InboxUser) -> u64 {
        let mut began = Timestamp::ZERO;
        let mut seen = std::collections::BTreeSet::new();
        for &content in &user.stored {
            assert!(seen.insert(content), "receiver {inbox} got image {content} twice");
            let image = self.images.get(&content).unwrap_or_else(|| panic!("image {content} was never sent"));
            let has_impostor = image.impostor.is_some_and(|of| user.stored.contains(&of));
            assert!(!has_impostor, "receiver {inbox} got two images with one id: {content} and {:?}", image.impostor);
            let want = &self.wants[image.want];
            assert!(want.receivers.contains(&inbox), "image {content} was not for receiver {inbox}");
            // A damaged image was accepted before.
            let is_refused = image.refused.is_some_and(|refusal| refusal != Refusal::Damaged);
            assert!(!is_refused, "image {content} was refused ({:?}) and delivered", image.refused);
            if let Some(accepted_at) = image.accepted_at {
                assert!(
                    accepted_at >= began,
                    "receiver {inbox} got image {content}, accepted at {accepted_at:?}, after one begun at {began:?}"
                );
            }
            began = began.max(image.submitted_at);
        }
        user.stored.len() as u64
    }
}
