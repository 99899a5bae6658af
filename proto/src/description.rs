//! What a sender says about an image. It travels unchanged through the record and the snapshot to the receiver.

use std::sync::Arc;

/// The file name of an image. Cloning it allocates nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    name: Arc<str>,
}

impl Description {
    /// An image with this file name.
    pub fn named(name: &str) -> Description {
        Description { name: name.into() }
    }

    /// The file name: at most `FILE_NAME_BYTES_MAX` bytes, never a path, and empty if the sender gave none.
    pub fn name(&self) -> &str {
        &self.name
    }
}
