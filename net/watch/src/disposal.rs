//! Disposes of a file after an attempt: requeues it in the backlog, or has a pool of threads remove it.

use std::fs::Metadata;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, Scope};
use std::time::{Duration, Instant};

use crate::event::Event;
use crate::files::SharedFiles;
use crate::inspection::InspectedFile;
use crate::pair_removal;
use crate::removal::Removal;
use crate::stamp::{FileStamp, RelativePath};

/// A skipped file is tried again after this long, or when it changes.
pub const SKIP_RETRY_DELAY: Duration = Duration::from_secs(300);
/// The number of threads that remove files. Deleting a file waits for the disk, often longer than sending it takes.
const REMOVERS: usize = 8;
const QUEUE_FILES: usize = 64;

/// The queue of the removal threads. It takes only files whose acceptance the journal proves.
pub type Removers = SyncSender<InspectedFile>;

/// Starts the removal threads, which end when the result is dropped. They unpark the caller when a held file has waited
/// for a removal.
pub fn start_removers<'s>(scope: &'s Scope<'s, '_>, shared: &'s SharedFiles<'s>, removal: &'s Removal) -> Removers {
    let (removers, queue) = sync_channel(QUEUE_FILES);
    let queue: Arc<Mutex<Receiver<InspectedFile>>> = Arc::new(Mutex::new(queue));
    let uploader = thread::current();
    for queue in std::iter::repeat_n(queue, REMOVERS) {
        let uploader = uploader.clone();
        scope.spawn(move || {
            for file in std::iter::from_fn(|| queue.lock().unwrap_or_else(PoisonError::into_inner).recv().ok()) {
                remove(shared, removal, &file);
                let has_next = shared.lock().held.has(&file.name);
                // Its claim must end first.
                drop(file);
                if has_next {
                    uploader.unpark();
                }
            }
        });
    }
    removers
}

fn remove(shared: &SharedFiles<'_>, removal: &Removal, InspectedFile { name, entry, .. }: &InspectedFile) {
    let removed = match &shared.siblings {
        Some(siblings) => pair_removal::remove(removal, siblings, &shared.root, Path::new(name), entry),
        None => removal.remove(&shared.root, Path::new(name), entry.version),
    };
    match removed {
        Ok(true) if shared.has_used_sidecar(name) => reinspect(shared, name),
        Ok(true) => {
            let mut files = shared.lock();
            files.forget(name);
            files.backlog.remove(name);
            drop(files);
            shared.refresh(name);
        }
        Ok(false) => reinspect(shared, name),
        Err(error) => {
            shared.lock().removal_failures += 1;
            if let Ok(metadata) = shared.path(name).symlink_metadata() {
                shared.lock().backlog.restamp(name, FileStamp::from_metadata(&metadata));
            }
            requeue(shared, name, SKIP_RETRY_DELAY, Some(format!("was sent, but cannot be removed: {error}")));
        }
    }
}

/// Has whatever is under this name now inspected again. The name stays claimed, since the file may have been sent.
pub fn reinspect(shared: &SharedFiles<'_>, name: &RelativePath) {
    let found = shared.path(name).symlink_metadata().ok().filter(Metadata::is_file);
    let mut files = shared.lock();
    files.held.wake(name);
    let claim = files.backlog.remove(name).and_then(|(_, known)| known.cache.claim);
    if let Some((claim, metadata)) = claim.zip(found) {
        files.see(name, &metadata);
        if let Some(findings) = files.backlog.cache(name) {
            findings.claim = Some(claim);
        }
    }
    drop(files);
    shared.refresh(name);
}

/// Skips a file that cannot be sent. If it is held and has lost its name, it is given up, so that it does not block the
/// next ones.
pub fn skip(shared: &SharedFiles<'_>, name: &RelativePath, pause: Duration, reason: String) {
    let held = shared.lock().held.taken(name);
    match held {
        Some(held) if held.is_replaced && !pause.is_zero() => {
            shared.release(name);
            let text = format!("a file was replaced by the next of this name, and is lost ({reason})");
            shared.events.note_on(&shared.path(name), &text);
            return reinspect(shared, name);
        }
        // An open file keeps its drive from being unmounted.
        Some(held) if held.opened.at.elapsed() >= SKIP_RETRY_DELAY && !held.is_replaced => _ = shared.release(name),
        Some(_) | None => {}
    }
    requeue(shared, name, pause, Some(reason));
}

/// Returns a file to the backlog. The reason for a skip is reported once.
pub fn requeue(shared: &SharedFiles<'_>, name: &RelativePath, pause: Duration, reason: Option<String>) {
    let reported = shared.lock().backlog.put_back(name, Instant::now() + pause, reason.clone());
    if let Some(reason) = reason.filter(|reason| Some(reason) != reported.as_ref()) {
        shared.events.emit(Event::PassedOver { path: &shared.path(name), reason: &reason });
    }
}
