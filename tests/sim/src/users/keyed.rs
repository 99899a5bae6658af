//! Images that have an idempotency key or a track each, and the check that they are accepted in their order.

use std::collections::{BTreeMap, VecDeque};

use heliograph::connecting::actions::RequestKey;
use heliograph::sending::events::{ImageJob, KeyedId, SenderEvent, SenderInput};
use proto::description::Details;
use proto::ids::{ImageId, LogIndex};
use proto::tracks::{is_track, track_secret};

/// The images of one sender.
#[derive(Default)]
pub(crate) struct KeyedImages {
    opening: VecDeque<(ImageJob, Details, Option<ImageId>)>, // with its id, once its key is open
    submitted: Vec<RequestKey>,
    accepted: BTreeMap<usize, LogIndex>, // by position in `submitted`
    secrets: BTreeMap<RequestKey, u128>,
    free_tracks: Vec<u128>, // their last images were accepted
}

impl KeyedImages {
    /// Opens the key of an image, or a track for it.
    pub fn open(&mut self, job: ImageJob, details: Details, is_on_track: bool) -> SenderInput {
        let key = job.key;
        let new_track = || track_secret("", key.0.into());
        let secret = if is_on_track { self.free_tracks.pop().unwrap_or_else(new_track) } else { secret_of(key) };
        self.secrets.insert(key, secret);
        self.opening.push_back((job, details, None));
        SenderInput::OpenKey { key, secret }
    }

    /// Submits the oldest image, if its key is open.
    pub fn next_opened(&mut self) -> Option<SenderInput> {
        let image = self.opening.front()?.2?;
        let (job, details, _) = self.opening.pop_front()?;
        self.submitted.push(job.key);
        let keyed = KeyedId { image, secret: self.secrets[&job.key], is_recall: false };
        Some(SenderInput::Submit { job, details, keyed: Some(keyed), input: None })
    }

    pub fn on_event(&mut self, event: &SenderEvent) {
        match *event {
            SenderEvent::KeyOpened { key, session, next, .. } => {
                let waiting = self.opening.iter_mut().find(|(job, ..)| job.key == key).expect("its key was opened");
                waiting.2 = Some(ImageId { session, sequence: next });
            }
            SenderEvent::Refused { key, .. } | SenderEvent::GaveUp { key, .. } => {
                self.opening.retain(|(job, ..)| job.key != key);
            }
            SenderEvent::Accepted { key, ref records, .. } => {
                let position = self.submitted.iter().position(|other| *other == key).expect("it was submitted");
                self.accepted.insert(position, records[0]);
                self.free_tracks.extend(self.secrets.remove(&key).filter(|&secret| is_track(secret)));
                assert!(
                    self.accepted.values().is_sorted(),
                    "images with keys are accepted out of order: {:?}",
                    self.accepted
                );
            }
            _ => {}
        }
    }
}

fn secret_of(key: RequestKey) -> u128 {
    0x6b65_7965 << 64 | u128::from(key.0)
}
