//! The events that a watcher reports to its caller.

use std::path::Path;

use heliograph::{Description, Receipt};
use proto::ids::ImageId;

use crate::error::Error;

/// An event that a watcher reports to its caller. Paths are absolute. A crash may lose or repeat an event, though never
/// an image.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event<'a> {
    /// The journal was read. This happens again when a link on the watched path leads to another directory.
    #[non_exhaustive]
    Opened {
        /// The watched directory, without links.
        folder: &'a Path,
        /// The directory of the journal.
        journal: &'a Path,
        /// How many files the journal knows.
        files: usize,
    },
    /// New files are noticed from now on. The cluster may not have answered yet.
    Ready,
    /// A file was accepted, and the journal says so. It has not been removed yet.
    #[non_exhaustive]
    Accepted {
        /// The file.
        path: &'a Path,
        /// What was sent with it.
        description: &'a Description,
        /// The cluster's answer.
        receipt: Receipt,
    },
    /// An attempt whose answer was lost turns out to be accepted.
    #[non_exhaustive]
    AcceptedEarlier {
        /// The file.
        path: &'a Path,
        /// The id of its image.
        image: ImageId,
    },
    /// A file cannot be sent or removed. It stays, and is tried again later.
    #[non_exhaustive]
    PassedOver {
        /// The file.
        path: &'a Path,
        /// The reason, as a message for the user.
        reason: &'a str,
    },
    /// The cluster takes no images, so the files wait. Reported for each failed attempt.
    HeldUp(&'a Error),
    /// The cluster takes images again.
    Resumed,
    /// The metrics were updated.
    #[non_exhaustive]
    Backlog {
        /// How many files wait to be sent.
        files: usize,
        /// Whether the cluster takes no images.
        is_held_up: bool,
    },
    /// Anything else that belongs in a log.
    #[non_exhaustive]
    Notice {
        /// The file or directory that it concerns.
        path: Option<&'a Path>,
        /// The message for the user.
        text: &'a str,
    },
}

/// The caller's callback for events.
#[derive(Clone, Copy)]
pub struct Events<'a>(pub &'a (dyn Fn(Event<'_>) + Sync));

impl Events<'_> {
    pub fn emit(self, event: Event<'_>) {
        (self.0)(event);
    }

    pub fn note(self, text: &str) {
        self.emit(Event::Notice { path: None, text });
    }

    pub fn note_on(self, path: &Path, text: &str) {
        self.emit(Event::Notice { path: Some(path), text });
    }
}
