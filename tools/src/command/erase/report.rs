//! What an erasure has removed, or would remove, and what remains.

use std::collections::BTreeMap;

use client::{Erasure, Whereabouts};
use serde_json::json;

use crate::history;
use crate::table::counted;

pub struct Report<'a> {
    pub erasure: &'a Erasure,
    /// The inboxes whose images the filters could not see.
    pub sealed: Vec<String>,
    /// The images that stay since they spell a truth value differently.
    pub other_spelling: u64,
    pub is_dry: bool,
}

impl Report<'_> {
    pub fn print(&self, is_json: bool) {
        let erasure = self.erasure;
        let erased: Vec<&Whereabouts> = erasure.places().map(|(_, at)| at).collect();
        for at in erasure.kept() {
            let reason = if erasure.is_held(at) {
                "a result could not be erased, and the same command needs this image to find it again"
            } else {
                "it waits behind other images in an ordered inbox: receive or drop those first, or ask an administrator"
            };
            note!("{}, place {}: not erased: {reason}", at.name, at.place);
        }
        if is_json {
            let line = json!({
                "everywhere": erasure.is_everywhere(),
                "dry_run": self.is_dry,
                "images": erasure.pictures(),
                "erased": Vec::from_iter(erased.into_iter().map(history::json_of_fate)),
                "kept": Vec::from_iter(erasure.kept().map(history::json_of_fate)),
                "results": Vec::from_iter(erasure.remaining().map(|image| image.image.to_string())),
                "linked": erasure.linked(),
                "sealed": self.sealed,
                "other_spelling": self.other_spelling,
            });
            return say!("{line}");
        }
        let (images, places) = (counted(erasure.pictures(), "image"), counted(erased.len() as u64, "place"));
        match self.is_dry {
            true => say!("{images} would be erased from {places}. What would remain:"),
            false => say!("{images} erased from {places}. What remains:"),
        }
        self.print_remains();
    }

    fn print_remains(&self) {
        let erasure = self.erasure;
        if !erasure.is_everywhere() {
            say!("  the image and its results in inboxes of other keys, if any: an administrator can erase those");
        }
        for image in erasure.remaining() {
            let result = image.image;
            say!(
                "  its result {result}: `helio erase {result}`{}",
                if self.is_dry { ", or add --derived" } else { "" }
            );
        }
        if self.other_spelling > 0 {
            say!(
                "  {} with the other spelling of a label (True or true, False or false): run it again with that one",
                counted(self.other_spelling, "image")
            );
        }
        for name in &self.sealed {
            say!("  the images of {name}, which are sealed: no filter sees their paths and labels");
        }
        for name in erasure.linked() {
            say!("  the copy for {name}, if it has crossed the link: erase it in that cluster");
        }
        say!("  whatever senders, receivers, workers and linked clusters have got");
        say!(
            "  its bytes in freed disk blocks, and its path and labels in logs and snapshots, until those are overwritten"
        );
    }
}

/// How many images each inbox loses.
pub fn places_by_inbox(erasure: &Erasure) -> BTreeMap<&str, u64> {
    let mut counts = BTreeMap::new();
    erasure.places().for_each(|(_, at)| *counts.entry(at.name.as_str()).or_default() += 1);
    counts
}
