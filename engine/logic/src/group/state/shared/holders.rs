//! The cores that are concerned with the bytes of an image.

use proto::ids::Holder;

/// The cores that store an image's bytes, or are to get or free them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Holders {
    pub whole: Vec<Holder>,  // they have all bytes
    pub coming: Vec<Holder>, // they are getting them
}

impl Holders {
    /// All that keep bytes for the image.
    pub fn all(&self) -> impl Iterator<Item = Holder> {
        self.whole.iter().chain(&self.coming).copied()
    }

    pub fn without(&self, holder: Holder) -> Holders {
        let others = |list: &[Holder]| list.iter().copied().filter(|other| *other != holder).collect();
        Holders { whole: others(&self.whole), coming: others(&self.coming) }
    }
}
