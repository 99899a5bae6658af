//! `helio send --watch`. See docs/design/watching.md.
//!
//! ```text
//! folder, scan (this thread) --> files: backlog, journal's entries <-- courier (its own thread) --> cluster, journal, removal
//! ```

mod backlog;
mod courier;
mod examining;
mod files;
mod folder;
mod journal;
mod metrics;
mod removal;
mod returning;
mod scan;
mod stamp;
mod tracks;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use client::Details;
use client::file_name::printable_path;
use proto::checksum::crc64;
use sd_notify::NotifyState;

use self::courier::Courier;
use self::files::Shared;
use self::folder::Folder;
use self::journal::Journal;
use self::metrics::Metrics;
use self::removal::Removal;
use self::scan::Rules;
use super::arguments::SendArguments;
use super::patterns::Patterns;
use crate::connect;
use crate::exit::{Cause, Failure};
use crate::signals::{self, Second};
use crate::table::counted;

/// How long images that are under way may take after a signal. The next run finds out what became of the rest.
const END_PATIENCE: Duration = Duration::from_secs(3);

/// Watches until a signal comes, or the journal cannot be written. `given` are the user's details for all images.
pub fn run(arguments: &SendArguments, given: Details) -> Result<(), Failure> {
    let (options, root) = (&arguments.watching, root_of(&arguments.files)?);
    let patterns = Patterns::of(&arguments.include, &arguments.exclude)?;
    let own = own_directory("--journal", &options.journal.clone().map_or_else(|| usual_journal(&root), Ok)?, &root)?;
    let target = options.move_to.as_deref().map(|path| own_directory("--move-to", path, &root)).transpose()?;
    let (journal, entries) = Journal::open(&own)?;
    let mut metrics = Metrics::create(options.metrics_file.clone().unwrap_or_else(|| own.join("metrics.prom")), &root)?;
    let known = counted(entries.len() as u64, "file");
    note!("helio: watching {}; the journal in {} knows {known}", printable_path(&root), printable_path(&own));

    let ignored = [Some(own), target.clone(), Some(metrics.path().to_owned())].into_iter().flatten();
    let ignored = ignored.filter_map(|path| Some(path.strip_prefix(&root).ok()?.into())).collect();
    let removal = target.map(Removal::MoveTo).or(options.remove.then_some(Removal::Delete));
    let rules = Rules {
        is_recursive: arguments.recursive,
        has_hidden: arguments.hidden,
        patterns,
        ignored,
        removal: removal.clone(),
    };
    let shared = Arc::new(Shared::new(root, options.settle, removal.is_some(), entries));
    shared.lock().success_s = journal.success_s();
    let stop = signals::on_stop(Arc::new(AtomicBool::new(false)), Second::Exits)?;
    let courier = thread::spawn({
        let (arguments, shared, stop) = (arguments.clone(), shared.clone(), stop.clone());
        move || Courier::new(&arguments, given, &shared, journal).run(removal.as_ref(), &stop)
    });
    let mut folder = Folder::new(&shared, rules, options.scan_every);
    // Fails only if a service manager has gone.
    let _ = sd_notify::notify(&[NotifyState::Ready]);
    while !stop.load(Ordering::Relaxed) && !courier.is_finished() {
        if folder.step() {
            courier.thread().unpark();
        }
        metrics.update(&shared, folder.standing());
    }
    courier.thread().unpark();
    let until = Instant::now() + END_PATIENCE;
    while !courier.is_finished() {
        if Instant::now() >= until {
            return Ok(());
        }
        thread::sleep(Duration::from_millis(5));
    }
    metrics.write(&shared, folder.standing());
    courier.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn root_of(named: &[PathBuf]) -> Result<PathBuf, Failure> {
    let [path] = named else {
        return Err(Failure::new(Cause::Usage, "--watch is for one directory; run the command once for each"));
    };
    let unusable = |error| Failure::new(Cause::File, format!("{}: cannot be watched: {error}", printable_path(path)));
    fs::read_dir(path).and_then(|_| path.canonicalize()).map_err(unusable)
}

fn usual_journal(root: &Path) -> Result<PathBuf, Failure> {
    let missing = || Failure::new(Cause::Usage, "you have no home folder: name a directory with --journal");
    let state = connect::own_folder("XDG_STATE_HOME", ".local/state").ok_or_else(missing)?;
    Ok(state.join(format!("watch/{:016x}", crc64(root.as_os_str().as_encoded_bytes()))))
}

/// Makes a directory that this command writes to. It may lie in the watched one, which then leaves it out.
fn own_directory(flag: &str, path: &Path, root: &Path) -> Result<PathBuf, Failure> {
    let unusable = |error| Failure::new(Cause::File, format!("{flag} {}: {error}", printable_path(path)));
    let path = std::path::absolute(path)
        .and_then(|path| removal::make_folder(&path).and_then(|()| path.canonicalize()))
        .map_err(unusable)?;
    if path == root {
        return Err(Failure::new(Cause::Usage, format!("{flag} names the watched directory: choose another")));
    }
    Ok(path)
}
