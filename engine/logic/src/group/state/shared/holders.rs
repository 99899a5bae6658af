//! The list of an image's holders: the cores that have its bytes, and those that are fetching them.

use proto::ids::Holder;

/// The cores that store an image's bytes, or are to get or free them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HolderList {
    pub complete: Vec<Holder>, // holders that have all bytes
    pub incoming: Vec<Holder>, // holders that are fetching the bytes
}

impl HolderList {
    /// All that keep bytes for the image.
    pub fn all(&self) -> impl Iterator<Item = Holder> {
        self.complete.iter().chain(&self.incoming).copied()
    }

    pub fn without(&self, holder: Holder) -> HolderList {
        let others = |list: &[Holder]| list.iter().copied().filter(|other| *other != holder).collect();
        HolderList { complete: others(&self.complete), incoming: others(&self.incoming) }
    }
}
