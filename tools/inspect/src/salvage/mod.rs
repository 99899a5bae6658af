//! Finds the waiting images in whatever is left of stopped nodes.
//!
//! ```text
//! directory, files           what is there; reading past errors
//! chunks, log, snapshots     what is intact in those files, by the parsers of `logic` and `disk`
//! replay, estimate, catalog  what the records of one directory mean, before and after a gap
//! rows, forwards, erasures   what damaged snapshots and single records add to that
//! undos                      the results that reviewers have taken back
//! inventory, owners          the images of all directories
//! ```

// Damage costs something only if it hits every directory. What is lost everywhere costs the following:
// - A chunk costs its image.
// - A chunk's slot usually costs nothing. If only one chunk of an image lacks it, the image's checksum finds that
//   chunk.
// - Without its record, an image goes to the inbox `unknown`, and is named by its id and checksum.
// - Without their page of names and labels, images are named by their ids.
// - Without its registration, an inbox is called `unknown-N`. Without the start of a session, the sender is unknown.
// - Without an acknowledgement, its images may come again.
// - After any lost entry, the last received image of each inbox may come again. So may the images that pools finished,
//   or that were dropped, after that entry.
// - Without any log or snapshot, every image on the disks goes to `unknown`, even a received one.
// - Without the record of a forward, `--retained` or `--all` saves its original. An image that was passed on is then
//   saved for its former pool, without its new labels. If an earlier entry is lost, a forward may be saved for the
//   inbox that it came from.
//
// Directories that are out of date, or that have two histories, are each judged by their own log, and give all images
// that wait there. Two histories, lost entries, or the logs of at most half of the voters mean that images may be
// unknown.
//
// An image whose review was undone is saved for its pool. If records are lost, the withdrawn verdict may be saved too.
// An image that was erased from one inbox only is never saved for that inbox. If records are lost, another inbox may
// still need it, so it is saved for `unknown-N`. An image may be saved although its sender never heard that it was
// accepted.
//
// With `--out`, an image becomes one file for each receiver, with its modification time. If its path is taken or cannot
// be used, its id is added to the name. `@salvaged.jsonl` lists the files in the order of their inboxes. There `file`
// is the path in the directory, `origin` is the first sender of a forward or result, and `stage` is `failed` for a
// pool's failed image.

pub mod catalog;
pub mod chunks;
pub mod directory;
mod erasures;
mod estimate;
pub mod files;
mod forwards;
pub mod inventory;
mod log;
mod owners;
mod replay;
mod rows;
mod snapshots;
mod undos;
