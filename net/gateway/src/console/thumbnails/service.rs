//! Returns thumbnails from the cache, or runs a bounded number of decoders to make them.

use axum::http::StatusCode;
use proto::inboxes::WaitingImage;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::cache::ThumbnailCache;
use super::decoder::{Decoded, ThumbnailDecoder};
use crate::shared::inbox_view::InboxView;
use crate::shared::limits::CLUSTER_TIMEOUT;
use crate::shared::problem::Problem;
use crate::shared::reader::ImageReader;
use crate::shared::sizes::GatewaySizes;

/// Makes and keeps the thumbnails of one gateway.
pub struct Thumbnails {
    decoder: Option<ThumbnailDecoder>,
    /// A permit for each decoder that runs.
    decoder_permits: Semaphore,
    cache: ThumbnailCache,
}

impl Thumbnails {
    /// Without a decoder, every request for a thumbnail gets 404.
    pub fn new(decoder: Option<ThumbnailDecoder>, sizes: &GatewaySizes) -> Thumbnails {
        Thumbnails {
            decoder,
            decoder_permits: Semaphore::new(sizes.decoders()),
            cache: ThumbnailCache::new(sizes.thumbnail_bytes()),
        }
    }

    /// The thumbnail of an image that `view` has found.
    pub(super) async fn get_or_make(
        &self,
        view: InboxView,
        image: WaitingImage,
        side: u32,
    ) -> Result<Decoded, Problem> {
        let Some(decoder) = &self.decoder else {
            return Err(Problem::new(StatusCode::NOT_FOUND, "this gateway makes no thumbnails: read the image itself"));
        };
        // The key includes the id, since a sender can choose the checksum.
        let key = (image.image, image.fingerprint.checksum, side);

        if let Some(known) = self.cache.get(&key) {
            return Ok(known);
        }
        let busy =
            |_| Problem::new(StatusCode::SERVICE_UNAVAILABLE, "too many thumbnails are being made here; try again");
        let _permit = timeout(CLUSTER_TIMEOUT, self.decoder_permits.acquire()).await.map_err(busy)?;
        if let Some(known) = self.cache.get(&key) {
            return Ok(known);
        }
        let decoded = decoder.run(ImageReader::whole(view, image).with_history(), side).await?;
        self.cache.put(key, decoded.clone());
        Ok(decoded)
    }
}
