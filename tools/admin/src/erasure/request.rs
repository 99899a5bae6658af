//! How far an erasure is asked to go.

use std::path::PathBuf;

use client::Reach;

use crate::access::connect::Nodes;

/// The fields mean what the flags of `helio erase` mean.
pub struct Request<'a> {
    pub nodes: &'a Nodes,
    pub archive: &'a [PathBuf],
    pub everywhere: bool,
    pub derived: bool,
    pub all: bool,
    pub dry_run: bool,
}

impl Request<'_> {
    pub fn reach(&self) -> Reach {
        if self.derived { Reach::Derived } else { Reach::Copies }
    }
}
