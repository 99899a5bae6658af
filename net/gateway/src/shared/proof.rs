//! Parses and checks the parameter `proof`, by which a client says which image it saw at a place. A cluster that was
//! restored from a backup may have another image there.
//!
//! ```text
//! 5.89abcdef01234567                      the image at place 5, by its `ImageProof`
//! 5.89abcdef01234567,3.0000000000000000   the same, from an answer that left out place 3, and showed 4 and 5
//! 5.89abcdef01234567,0.0123456789abcdef   the same, leased from an ordered pool by the worker of that id
//! ```

use axum::http::StatusCode;
use proto::ids::InboxSeq;
use proto::inboxes::{InboxStatus, WaitingImage};
use proto::pools::PLACES_MAX;
use proto::timelines::ImageProof;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::shared::problem::Problem;

/// A place further than this past an inbox's last one was never handed out. It is a client's way to say "all".
const LOST_PLACES_MAX: u64 = 100_000_000;
/// Marks a place that was left out. A real digest is never 0.
const LEFT_OUT: u64 = 0;
/// Marks the id of a worker. No image has this place.
const WORKER_PLACE: InboxSeq = InboxSeq(0);

/// A client's proof of which image it saw at a place.
#[derive(Clone, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ProofParams {
    /// The `proof` of each image whose place the request names, separated by commas. If the cluster was restored and
    /// has another image there, nothing happens to that one.
    #[param(nullable = false, pattern = "^[0-9]{1,19}\\.[0-9a-f]{16}(,[0-9]{1,19}\\.[0-9a-f]{16}){0,255}$")]
    proof: Option<String>,
}

// The attribute above repeats this limit, since utoipa takes only a literal.
const _: () = assert!(PLACES_MAX == 256);

impl ProofParams {
    pub fn image_proofs(&self) -> Result<Vec<ImageProof>, Problem> {
        Ok(self.parts()?.into_iter().filter(|part| part.digest != LEFT_OUT && part.place != WORKER_PLACE).collect())
    }

    /// The worker that has leased the images from an ordered pool; 0 if the proofs do not say.
    pub fn worker(&self) -> Result<u64, Problem> {
        Ok(self.parts()?.iter().find(|part| part.place == WORKER_PLACE).map_or(0, |part| part.digest))
    }

    /// The last place that the client was not shown; 0 if there is none.
    pub fn left_out(&self) -> Result<InboxSeq, Problem> {
        let places = self.parts()?.into_iter().filter(|part| part.digest == LEFT_OUT).map(|part| part.place);
        Ok(places.max().unwrap_or_default())
    }

    fn parts(&self) -> Result<Vec<ImageProof>, Problem> {
        let parse = |text: &str| {
            let (place, digest) = text.split_once('.').filter(|(_, digest)| digest.len() == 16)?;
            Some(ImageProof { place: InboxSeq(place.parse().ok()?), digest: u64::from_str_radix(digest, 16).ok()? })
        };
        let all: Option<Vec<ImageProof>> = self.proof.iter().flat_map(|proof| proof.split(',')).map(parse).collect();
        let expected = || Problem::bad(format!("proof is that of 1 to {PLACES_MAX} images, separated by commas"));
        all.filter(|all| all.len() <= PLACES_MAX).ok_or_else(expected)
    }

    /// The proof for this place, if there is one.
    pub fn at(&self, place: u64) -> Result<Option<ImageProof>, Problem> {
        Ok(self.image_proofs()?.into_iter().find(|image_proof| image_proof.place.0 == place))
    }

    /// Fails if there are proofs, but none for the place at or up to which a request deletes. They would go unchecked.
    pub fn check_covers(&self, place: u64) -> Result<(), Problem> {
        if self.proof.is_some() && self.at(place)?.is_none() {
            return Err(Problem::bad(format!(
                "the proof is not for place {place}, so nothing was done: give that image's proof"
            )));
        }
        Ok(())
    }

    /// Whether the client saw another image at the place of this one.
    pub fn contradicts(&self, image: &WaitingImage) -> Result<bool, Problem> {
        Ok(self.at(image.seq.0)?.is_some_and(|image_proof| image_proof != ImageProof::from_image(image)))
    }
}

/// The places of an ordered inbox that a client was shown without a gap. Acknowledging one removes all before it.
pub struct AckCoverage {
    acked: InboxSeq,
    /// The places after this one, up to `last`, were shown.
    left_out: InboxSeq,
    last: InboxSeq,
}

impl AckCoverage {
    /// For a client that has seen nothing yet. `None` for a pool, whose images leave one by one.
    pub fn new(inbox: &InboxStatus) -> Option<AckCoverage> {
        if inbox.pool.is_some() {
            return None;
        }
        Some(AckCoverage { acked: inbox.acked, left_out: InboxSeq(0), last: InboxSeq(0) })
    }

    /// The client has proved that it got this far in an earlier answer.
    pub fn continue_after(&mut self, last: InboxSeq, left_out: InboxSeq) {
        self.last = last;
        self.left_out = left_out;
    }

    /// The image at this place is shown next. Returns what its proof must end with.
    pub fn show(&mut self, place: InboxSeq) -> String {
        let before = InboxSeq(place.0.saturating_sub(1));
        if before != self.last {
            self.left_out = before;
        }
        self.last = place;
        if self.left_out > self.acked { format!(",{}.{LEFT_OUT:016x}", self.left_out) } else { String::new() }
    }
}

/// The proof of one image, as text.
pub fn proof_text(image: &WaitingImage) -> String {
    format!("{}.{:016x}", image.seq.0, ImageProof::from_image(image).digest)
}

/// What the proof of a leased image ends with, so that a worker which loses the image's key cannot finish it.
pub fn worker_text(image: &WaitingImage) -> String {
    image.turn.as_ref().map(|turn| format!(",{WORKER_PLACE}.{:016x}", turn.worker)).unwrap_or_default()
}

/// Fails if an ordered inbox has not reached `place`, which means a restore. Only for a client that names the inbox's
/// id, and so has the place from a list.
pub fn check_reached(inbox: &InboxStatus, place: u64) -> Result<(), Problem> {
    let beyond = place.saturating_sub(inbox.acked.0 + inbox.images);
    if inbox.pool.is_none() && (1..=LOST_PLACES_MAX).contains(&beyond) { Err(restored(&inbox.name)) } else { Ok(()) }
}

/// The error for a place that the cluster lost in a restore.
pub fn restored(name: &str) -> Problem {
    let text = format!(
        "'{name}' does not have the image that was read at that place: the cluster was restored from an older copy. \
         Nothing was changed. Start the receiver again, or begin again with the first image"
    );
    Problem::new(StatusCode::CONFLICT, text)
}
