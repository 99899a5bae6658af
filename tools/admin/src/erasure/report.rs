//! What an erasure has removed from one archive, or would remove, and what remains.

use serde::Serialize;

#[derive(Default, Serialize)]
pub struct ArchiveReport {
    pub name: String,
    #[serde(skip)]
    pub id: u64,
    pub images: u64,
    /// Those of them that do not fit the filters: other stages, and results.
    pub relatives: u64,
    /// The ids of results that stay.
    pub results: Vec<String>,
    /// The same for images whose relation the index does not prove.
    pub suspected: Vec<String>,
    pub other_spelling: u64,
    /// Images that fit, and came after the search.
    pub arrived: u64,
    /// It has images that the filters could not see.
    pub sealed: bool,
    pub versioned: bool,
    /// Files of its index.
    pub unreadable: Vec<String>,
}
