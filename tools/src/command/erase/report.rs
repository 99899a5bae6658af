//! Prints what an erasure has removed, or would remove, and what remains.

use std::collections::BTreeSet;

use admin::erasure::{ArchiveReport, ErasureOutcome};
use admin::inboxes::history;
use admin::inboxes::relatives::Separated;
use admin::text::numbers::counted;
use heliograph::{Overturned, Whereabouts};
use proto::archives::KnownArchive;
use serde_json::{Value, json};

use super::arguments::EraseArguments;
use crate::terminal::exit::{Cause, Failure};

/// The most images that a line of text names.
const NAMED_MAX: usize = 10;

/// Prints the outcome. Fails if a place stays, or if --everywhere has left out an archive that the cluster knows.
pub fn print(
    cluster: &ErasureOutcome,
    archives: &[ArchiveReport],
    overturned: &[Overturned],
    arguments: &EraseArguments,
) -> Result<(), Failure> {
    let is_left = |known: &&KnownArchive| !archives.iter().any(|named| known.matches(&named.name, named.id));
    let left = BTreeSet::from_iter(cluster.archives.iter().filter(is_left).map(|known| known.address.as_str()));
    ErasureSummary { cluster, archives, left: &left, overturned, is_dry_run: arguments.dry_run }.print(arguments.json);
    let text = match cluster.erasure.kept().len() as u64 {
        0 if left.is_empty() || !arguments.everywhere || arguments.dry_run => return Ok(()),
        0 => format!(
            "copies may be left in {}: run it again with --archive for each. `helio archive --forget` removes an archive \
             that is gone",
            Vec::from_iter(left).join(", ")
        ),
        kept => format!("the image stays in {}", counted(kept, "place")),
    };
    Err(Failure::new(Cause::Refused, text))
}

struct ErasureSummary<'a> {
    cluster: &'a ErasureOutcome,
    archives: &'a [ArchiveReport],
    /// Known archives that were not named.
    left: &'a BTreeSet<&'a str>,
    overturned: &'a [Overturned],
    is_dry_run: bool,
}

impl ErasureSummary<'_> {
    fn print(&self, is_json: bool) {
        let erasure = &self.cluster.erasure;
        let erased: Vec<&Whereabouts> = erasure.places().map(|(_, at)| at).collect();
        for at in erasure.kept() {
            let reason = if erasure.is_read_only(at) {
                "the key may only read this inbox: ask an administrator"
            } else if erasure.is_held(at) {
                "a result could not be erased, and the same command needs this image to find it again"
            } else {
                "it waits behind other images in an ordered inbox: receive or drop those first, or ask an administrator"
            };
            note!("{}, place {}: not erased: {reason}", at.name, at.place);
        }
        if is_json {
            let line = json!({
                "everywhere": erasure.is_everywhere(),
                "dry_run": self.is_dry_run,
                "images": erasure.distinct_images(),
                "erased": Vec::from_iter(erased.into_iter().map(history::json_of_fate)),
                "kept": Vec::from_iter(erasure.kept().map(history::json_of_fate)),
                "results": Vec::from_iter(self.cluster.results.iter().map(ToString::to_string)),
                "linked": erasure.linked(),
                "sealed": self.cluster.sealed,
                "other_spelling": self.cluster.other_spelling,
                "separated": Vec::from_iter(self.cluster.separated.images.iter().map(ToString::to_string)),
                "separated_incomplete": self.cluster.separated.is_incomplete,
                "overturned": json_of_overturned(self.overturned),
                "archives": self.archives,
                "archives_left": self.left,
            });
            return say!("{line}");
        }
        for archive in self.archives {
            say!("{}", headline(archive, self.is_dry_run));
        }
        let images = counted(erasure.distinct_images(), "image");
        let places = counted(erased.len() as u64, "place");
        let images = if self.archives.is_empty() { images } else { format!("In the cluster, {images}") };
        if self.is_dry_run {
            say!("{images} would be erased from {places}. What would remain:");
        } else {
            say!("{images} erased from {places}. What remains:");
        }
        self.print_remains();
    }

    fn print_remains(&self) {
        let erasure = &self.cluster.erasure;
        if !erasure.is_everywhere() {
            say!("  the image and its results in inboxes of other keys, if any: an administrator can erase those");
        }
        for result in &self.cluster.results {
            say!(
                "  its result {result}: `helio erase {result}`{}",
                if self.is_dry_run { ", or add --derived" } else { "" }
            );
        }
        print_other_spelling(self.cluster.other_spelling, "image");
        self.print_separated();
        for name in &self.cluster.sealed {
            say!("  the images of {name}, which are sealed: no filter sees their paths and labels");
        }
        for name in erasure.linked() {
            say!("  the copy for {name}, if it has crossed the link: erase it in that cluster");
        }
        for archive in self.left {
            say!("  every copy in the archive {archive}: erase there with --everywhere --archive");
        }
        print_remains_in(self.archives);
        say!("  whatever senders, receivers, workers and linked clusters have got");
        say!("  its path and labels in logs and snapshots, until those are overwritten");
    }

    fn print_separated(&self) {
        let Separated { images, is_incomplete } = &self.cluster.separated;
        let remedy = "erase with --everywhere and a label, or by id";
        if !images.is_empty() {
            let named = first_of(images);
            let count = counted(images.len() as u64, "image");
            say!(
                "  warning: {count} that may be copies or results ({named}). A salvage, a replay from an \
                 archive, another upload or an older archiver has separated them: {remedy}"
            );
        }
        if *is_incomplete {
            say!("  copies and results that a salvage has separated, if any; not all images were looked at: {remedy}");
        }
    }
}

fn headline(report: &ArchiveReport, is_dry_run: bool) -> String {
    let mood = if is_dry_run { "would be " } else { "" };
    let verb = if report.versioned { "hidden, not destroyed," } else { "erased" };
    let line = format!("{} {mood}{verb} in {}.", counted(report.images, "image"), report.name);
    match report.relatives {
        0 => line,
        relatives => format!("{line} Other stages and results among them: {relatives}."),
    }
}

fn print_remains_of(report: &ArchiveReport) {
    let archive = &report.name;
    if report.versioned {
        say!("  old versions of the objects and of the index in {archive}, until the bucket expires them");
    }
    for name in &report.unreadable {
        say!("  the images of {name}, which cannot be read");
    }
    if !report.results.is_empty() {
        let results = counted(report.results.len() as u64, "result");
        say!("  {results} in {archive} ({}): they go with --derived, or later by --image", first_of(&report.results));
    }
    if !report.suspected.is_empty() {
        let images = counted(report.suspected.len() as u64, "image");
        say!(
            "  warning: {images} in {archive} that may be copies or results ({}). The index does not prove it: \
                 look at each, and erase it by --image",
            first_of(&report.suspected)
        );
    }
    if report.arrived > 0 {
        say!("  {} archived after the search: run it again", counted(report.arrived, "image"));
    }
    print_other_spelling(report.other_spelling, "archived image");
    if report.sealed {
        say!("  the archive's sealed images: only --since, --until, --sender and --image find those");
    }
}

pub fn print_without_cluster(archives: &[ArchiveReport], overturned: &[Overturned], is_dry_run: bool, is_json: bool) {
    if is_json {
        return say!(
            "{}",
            json!({ "dry_run": is_dry_run, "overturned": json_of_overturned(overturned), "archives": archives })
        );
    }
    for archive in archives {
        say!("{}", headline(archive, is_dry_run));
    }
    say!("{}", if is_dry_run { "What would remain:" } else { "What remains:" });
    say!("  whatever the cluster has, including images that it has yet to archive: --everywhere erases those");
    print_remains_in(archives);
}

fn print_remains_in(archives: &[ArchiveReport]) {
    if archives.is_empty() {
        return say!("  every copy in an archive that the cluster does not know, in replicas and in backups");
    }
    for archive in archives {
        print_remains_of(archive);
    }
    say!("  archived results whose input is not archived, unless they fit the filters or the cluster knows them");
    say!("  objects whose index file was deleted, if any: `helio archive --verify` names them");
    say!("  every copy in other archives, replicas and backups");
}

fn json_of_overturned(stages: &[Overturned]) -> Value {
    stages
        .iter()
        .map(|stage| json!({ "image": stage.image.to_string(), "path": stage.path, "label": stage.label }))
        .collect()
}

fn first_of(ids: &[impl ToString]) -> String {
    let named = Vec::from_iter(ids.iter().take(NAMED_MAX).map(ToString::to_string)).join(", ");
    if ids.len() > NAMED_MAX { format!("{named}, ...; --json has all") } else { named }
}

fn print_other_spelling(count: u64, noun: &str) {
    if count > 0 {
        let images = counted(count, noun);
        say!(
            "  {images} with the other spelling of a label (True or true, False or false): run it again with that one"
        );
    }
}
