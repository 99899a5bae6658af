//! The source of the images that `helio find` lists or saves.

use admin::inboxes::history::PagedSearch;
use heliograph::{Client, ClientError, FoundImage};
use proto::refusal::Refusal;

use crate::terminal::exit::{Cause, Failure};

pub type ChunkSink<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), ClientError>;

/// A search that is under way.
pub trait SearchSource {
    fn next(&mut self) -> Result<Option<FoundImage>, Failure>;

    /// Gives the bytes of the last image to `take`. `Cause::Damaged` concerns only that image.
    fn read(&mut self, image: &FoundImage, take: ChunkSink<'_>) -> Result<(), Failure>;

    /// The object of the last image, if it is an archived one.
    fn object(&self) -> Option<String> {
        None
    }

    /// Whether the original of the last image is known.
    fn knows_original(&self) -> bool {
        true
    }
}

pub struct ClusterSearch {
    pub client: Client,
    pub search: PagedSearch,
}

impl SearchSource for ClusterSearch {
    fn next(&mut self) -> Result<Option<FoundImage>, Failure> {
        Ok(self.search.next(&mut self.client)?)
    }

    fn read(&mut self, image: &FoundImage, take: ChunkSink<'_>) -> Result<(), Failure> {
        let gone = if image.is_erased { "it was erased" } else { "the cluster no longer has its bytes" };
        let gone = Err(Failure::new(Cause::Damaged, gone));
        if image.is_damaged {
            return gone;
        }
        match self.client.read_found(image, |piece| take(&piece)) {
            Err(ClientError::Refused { refusal: Refusal::NotWaiting | Refusal::Damaged, .. }) => gone,
            read => Ok(read?),
        }
    }
}
