//! The identity of an S3 client.

/// Tells one S3 client from all others. Uploads, folder markers and the evidence for deleting are kept for each.
#[derive(Clone, PartialEq, Eq)]
pub struct S3Client {
    /// `None` in a cluster without keys.
    pub token: Option<String>,
    /// The name under which it sends.
    pub sender: String,
}

impl S3Client {
    /// An unambiguous text for this client, to be hashed into the keys of caches. It has the token: never print it.
    pub fn hash_text(&self) -> String {
        format!("({:?}, {:?})", self.token, self.sender)
    }
}
