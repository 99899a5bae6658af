//! What an erasure has removed from one archive, or would remove, and what remains.

use serde::Serialize;

#[derive(Default, Serialize)]
pub struct ArchiveReport {
    pub name: String,
    #[serde(skip)]
    pub id: u64,
    pub images: u64,
    /// How many of the images do not match the filters: other stages, and results.
    pub relatives: u64,
    /// The ids of results that stay.
    pub results: Vec<String>,
    /// The ids of images that stay because the index does not prove their relation.
    pub suspected: Vec<String>,
    pub other_spelling: u64,
    /// How many matching images arrived after the search.
    pub arrived: u64,
    /// Whether the archive has sealed images, which the filters could not see.
    pub sealed: bool,
    pub versioned: bool,
    /// The index files that could not be read.
    pub unreadable: Vec<String>,
}
