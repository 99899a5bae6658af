//! Exactly once for any length of time, for a sender that keeps a journal. See `proto::tracks`.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};

use proto::description::Description;
use proto::error::Refusal;
use proto::ids::{ImageId, Sequence};
use proto::tracks::track_secret;
use proto::versions::Version;

use super::{Command, PendingImage, Sender};
use crate::error::{ClientError, SendError};
use crate::sender::Keyed;
use crate::shell::source::ImageSource;

/// A track, and the id of one image on it. Record both durably before you send, and use the id for no other image. Whatever
/// happens then, `Sender::open_track` tells whether the image was accepted, until the next one is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Track {
    /// Drawn at random.
    pub name: u128,
    /// The image's id.
    pub image: ImageId,
}

/// What a cluster knows of a track.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrackState {
    /// The first id on it that is neither accepted nor refused. A track that the cluster did not know has a new session.
    pub next: Track,
    /// Its last image, if that was accepted.
    pub accepted: Option<ImageId>,
}

/// A track that the cluster is being asked about.
#[derive(Debug)]
pub struct PendingTrack {
    name: u128,
    answer: Receiver<Result<(ImageId, Sequence), SendError>>,
}

impl Track {
    /// The id after this one.
    pub fn following(self) -> Track {
        Track { image: ImageId { sequence: Sequence(self.image.sequence.0 + 1), ..self.image }, ..self }
    }
}

impl PendingTrack {
    /// Waits for the cluster's answer.
    pub fn wait(self) -> Result<TrackState, SendError> {
        let (image, sequence) = self.answer.recv().map_err(|_| ClientError::Closed)??;
        let accepted = (sequence.0 > 0).then_some(ImageId { sequence, ..image });
        Ok(TrackState { next: Track { name: self.name, image }, accepted })
    }
}

impl Sender {
    /// Opens a track, or asks about one. That takes a commit.
    pub fn open_track(&self, name: u128) -> Result<PendingTrack, SendError> {
        if !self.has_enabled(Version::TRACKS)? {
            let text = "this needs a newer version on all nodes: upgrade those that `helio status` names".to_owned();
            return Err(SendError::Refused { refusal: Refusal::VersionUnsupported, text });
        }
        let (tell, answer) = sync_channel(1);
        if !self.commander.send(Command::OpenKey(self.next_key(), track_secret(&self.name, name), tell)) {
            return Err(self.shared.end_error().into());
        }
        Ok(PendingTrack { name, answer })
    }

    /// As `submit_described`, under the id of a track. Images are accepted in the order of these calls.
    pub fn submit_on(
        &self,
        track: Track,
        source: Arc<dyn ImageSource>,
        description: &Description,
        receivers: &[String],
    ) -> Result<PendingImage, SendError> {
        self.check_length(source.length())?;
        let outgoing = self.sealing().prepare(source, description, receivers, None)?;
        let keyed = Keyed { image: track.image, secret: track_secret(&self.name, track.name), is_recall: false };
        self.hand_over(outgoing, receivers, Some(keyed))
    }

    /// Lets the cluster forget a track. There is no answer, and nothing happens without a connection.
    pub fn close_track(&self, track: Track) {
        self.commander.send(Command::EndSession(track.image.session, track_secret(&self.name, track.name)));
    }
}
