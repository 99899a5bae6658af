//! What cameras in both languages share.

use std::path::PathBuf;
use std::sync::Arc;

/// What each camera sends.
pub struct Load {
    pub image: Arc<Vec<u8>>,
    pub in_flight: usize,
    pub python: PathBuf,
}

/// Waits until an image is accepted.
pub type Acceptance<'a> = Box<dyn FnOnce() -> Result<(), String> + 'a>;
