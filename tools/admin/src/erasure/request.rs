//! The options of an erasure.

use std::path::PathBuf;

use heliograph::ErasureScope;

use crate::access::connect::Nodes;
use crate::observer::Observer;

/// The fields mean what the flags of `helio erase` mean.
pub struct ErasureOptions<'a> {
    pub nodes: &'a Nodes,
    pub archive: &'a [PathBuf],
    pub everywhere: bool,
    pub derived: bool,
    pub all: bool,
    pub dry_run: bool,
    pub observer: &'static dyn Observer,
}

impl ErasureOptions<'_> {
    pub fn reach(&self) -> ErasureScope {
        if self.derived { ErasureScope::Derived } else { ErasureScope::Copies }
    }
}
