//! Makes the thumbnails that are not kept, a few at a time.

use axum::http::StatusCode;
use proto::inboxes::WaitingImage;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::cache::Cache;
use super::decoder::{Decoded, Decoder};
use crate::shared::limits::PATIENCE;
use crate::shared::problem::Problem;
use crate::shared::reader::Reader;
use crate::shared::sizes::Sizes;
use crate::shared::viewer::Viewer;

/// Makes and keeps the thumbnails of one gateway.
pub struct Thumbnails {
    decoder: Option<Decoder>,
    turns: Semaphore, // a permit for each decoder that runs
    cache: Cache,
}

impl Thumbnails {
    /// Without a decoder, there are none.
    pub fn new(decoder: Option<Decoder>, sizes: &Sizes) -> Thumbnails {
        Thumbnails { decoder, turns: Semaphore::new(sizes.decoders()), cache: Cache::new(sizes.thumbnail_bytes()) }
    }

    /// The thumbnail of an image that `viewer` has found.
    pub(super) async fn of(&self, viewer: Viewer, image: WaitingImage, side: u32) -> Result<Decoded, Problem> {
        let Some(decoder) = &self.decoder else {
            return Err(Problem::new(StatusCode::NOT_FOUND, "this gateway makes no thumbnails: read the image itself"));
        };
        // Not by the checksum alone: a sender can choose that.
        let (key, length) = ((image.image, image.fingerprint.checksum, side), image.fingerprint.length);
        if let Some(known) = self.cache.get(&key) {
            return Ok(known);
        }
        let busy =
            |_| Problem::new(StatusCode::SERVICE_UNAVAILABLE, "too many thumbnails are being made here; try again");
        let _turn = timeout(PATIENCE, self.turns.acquire()).await.map_err(busy)?;
        if let Some(known) = self.cache.get(&key) {
            return Ok(known);
        }
        let decoded = decoder.run(Reader::new(viewer, image, (0, length)).with_history(), side).await?;
        self.cache.put(key, decoded.clone());
        Ok(decoded)
    }
}
