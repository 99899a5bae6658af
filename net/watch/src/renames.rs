//! Opens a renamed file in the thread that receives the event, before the next rename to that name can destroy it.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use notify::event::{ModifyKind, RenameMode};
use notify::{Event, EventKind};

use crate::filesystem::FilesystemKind;
use crate::removal;
use crate::source_file::SourceFile;

/// At most this many open files wait in the queue of events. Further ones are opened when their event is taken.
const QUEUED_MAX: usize = 64;
/// The most tags that are remembered: more than files are ever being removed at once.
const TAGS_MAX: usize = 64;

/// A file that was just renamed.
pub struct Renamed {
    /// The open file, with a token that counts it towards `QUEUED_MAX`.
    opened: Option<(SourceFile, Arc<()>)>,
}

impl Renamed {
    /// `None` unless it is a regular file of a local filesystem.
    pub fn into_opened(self, path: &Path) -> Option<SourceFile> {
        self.opened.map(|(opened, _)| opened).or_else(|| open(path))
    }
}

/// Opens each file as soon as it is renamed into the folder.
#[derive(Default)]
pub struct Renames {
    queued: Arc<()>,
    /// The tags of the files that were last renamed for their removal.
    tags: VecDeque<String>,
}

impl Renames {
    pub fn on_event(&mut self, event: &Event) -> Option<Renamed> {
        let EventKind::Modify(ModifyKind::Name(mode)) = event.kind else { return None };
        let path = event.paths.first()?;
        if let Some(tag) = removal::tag_in(path) {
            if mode == RenameMode::From {
                self.tags.truncate(TAGS_MAX - 1);
                self.tags.push_front(tag);
            }
            return None;
        }
        if mode != RenameMode::To {
            return None;
        }
        // A removal that fails gives the file its name back. That is no reason to try again.
        if self.tags.contains(&removal::tag_of(&path.symlink_metadata().ok()?)) {
            return None;
        }
        if Arc::strong_count(&self.queued) > QUEUED_MAX {
            return Some(Renamed { opened: None });
        }
        Some(Renamed { opened: Some((open(path)?, self.queued.clone())) })
    }
}

fn open(path: &Path) -> Option<SourceFile> {
    // Opening a device may have effects, and a share would keep an open file under another name.
    if !path.symlink_metadata().ok()?.is_file()
        || FilesystemKind::from_statfs(rustix::fs::statfs(path)) == FilesystemKind::Share
    {
        return None;
    }
    SourceFile::new(path).ok().filter(|opened| opened.metadata.is_file())
}
