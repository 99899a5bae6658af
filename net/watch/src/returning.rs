//! Where a file goes when the courier is done with it: back into the backlog, or out of the folder.

use std::fs::Metadata;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, Scope};
use std::time::{Duration, Instant};

use crate::event::Event;
use crate::examining::Examined;
use crate::files::Shared;
use crate::pair_removal;
use crate::removal::Removal;
use crate::stamp::{Name, Stamp};

/// A file that is passed over is tried again after this long, or when it changes.
pub const UNFIT_AGAIN: Duration = Duration::from_secs(300);
/// Deleting a file waits for the disk, often longer than sending it takes.
const REMOVERS: usize = 8;
const QUEUE_FILES: usize = 64;

/// Takes the files whose acceptance the journal proves.
pub type Removers = SyncSender<Examined>;

/// The threads end when the result is dropped. They unpark the caller when a held file has waited for a removal.
pub fn start_removers<'s>(scope: &'s Scope<'s, '_>, shared: &'s Shared<'s>, removal: &'s Removal) -> Removers {
    let (removers, queue) = sync_channel(QUEUE_FILES);
    let queue: Arc<Mutex<Receiver<Examined>>> = Arc::new(Mutex::new(queue));
    let courier = thread::current();
    for queue in std::iter::repeat_n(queue, REMOVERS) {
        let courier = courier.clone();
        scope.spawn(move || {
            for file in std::iter::from_fn(|| queue.lock().unwrap_or_else(PoisonError::into_inner).recv().ok()) {
                remove(shared, removal, &file);
                let has_next = shared.lock().held.has(&file.name);
                // Its claim must end first.
                drop(file);
                if has_next {
                    courier.unpark();
                }
            }
        });
    }
    removers
}

fn remove(shared: &Shared<'_>, removal: &Removal, Examined { name, entry, .. }: &Examined) {
    let removed = match &shared.siblings {
        Some(siblings) => pair_removal::remove(removal, siblings, &shared.root, Path::new(name), entry),
        None => removal.remove(&shared.root, Path::new(name), entry.version),
    };
    match removed {
        Ok(true) if shared.has_spent_sidecar(name) => look_again(shared, name),
        Ok(true) => {
            let mut files = shared.lock();
            files.forget(name);
            files.backlog.remove(name);
            drop(files);
            shared.look(name);
        }
        Ok(false) => look_again(shared, name),
        Err(error) => {
            shared.lock().removal_failures += 1;
            if let Ok(metadata) = shared.path(name).symlink_metadata() {
                shared.lock().backlog.restamp(name, Stamp::of(&metadata));
            }
            put_back(shared, name, UNFIT_AGAIN, Some(format!("was sent, but cannot be removed: {error}")));
        }
    }
}

/// Whatever is under that name now is judged anew. It stays claimed, since it may have been sent.
pub fn look_again(shared: &Shared<'_>, name: &Name) {
    let found = shared.path(name).symlink_metadata().ok().filter(Metadata::is_file);
    let mut files = shared.lock();
    files.held.wake(name);
    let claim = files.backlog.remove(name).and_then(|(_, known)| known.findings.claim);
    if let Some((claim, metadata)) = claim.zip(found) {
        files.see(name, &metadata);
        if let Some(findings) = files.backlog.findings(name) {
            findings.claim = Some(claim);
        }
    }
    drop(files);
    shared.look(name);
}

/// A file cannot be sent. If it is held and has lost its name, it must not block the next ones, and is given up.
pub fn pass_over(shared: &Shared<'_>, name: &Name, pause: Duration, fault: String) {
    let held = shared.lock().held.taken(name);
    match held {
        Some(held) if held.is_replaced && !pause.is_zero() => {
            shared.release(name);
            let text = format!("a file was replaced by the next of this name, and is lost ({fault})");
            shared.events.note_on(&shared.path(name), &text);
            return look_again(shared, name);
        }
        // An open file keeps its drive from being unmounted.
        Some(held) if held.opened.at.elapsed() >= UNFIT_AGAIN && !held.is_replaced => _ = shared.release(name),
        Some(_) | None => {}
    }
    put_back(shared, name, pause, Some(fault));
}

/// The file waits again. A fault is told once.
pub fn put_back(shared: &Shared<'_>, name: &Name, pause: Duration, fault: Option<String>) {
    let told = shared.lock().backlog.put_back(name, Instant::now() + pause, fault.clone());
    if let Some(fault) = fault.filter(|fault| Some(fault) != told.as_ref()) {
        shared.events.emit(Event::PassedOver { path: &shared.path(name), reason: &fault });
    }
}
