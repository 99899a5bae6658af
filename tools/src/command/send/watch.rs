//! `helio send --watch`. See docs/design/watching.md.
//!
//! ```text
//! folder, scan (this thread) --> files: backlog, journal's entries <-- courier (its own thread) --> cluster, journal, removal
//! ```

mod backlog;
mod claims;
mod courier;
mod destination;
mod examining;
mod files;
mod folder;
mod inboxes;
mod journal;
mod metrics;
mod places;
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

use self::claims::{Claim, Claims};
use self::courier::Courier;
use self::files::Shared;
use self::folder::Folder;
use self::journal::{Journal, Record};
use self::metrics::Metrics;
use self::places::{Source, Target, is_same_folder};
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
/// Two watchers that start at the same moment may both miss the claim on their folder.
const CLAIM_TRIES: usize = 5;

/// Watches until a signal comes, or the journal cannot be written. `given` are the user's details for all images.
pub fn run(arguments: &SendArguments, given: Details) -> Result<(), Failure> {
    let stop = signals::on_stop(Arc::new(AtomicBool::new(false)), Second::Exits)?;
    let mut changes = 0;
    let was_admitted = Arc::default();
    while !stop.load(Ordering::Relaxed) {
        changes = watch(arguments, given.clone(), &stop, &was_admitted, changes)?;
    }
    Ok(())
}

/// Also ends when a link leads to another directory, which may have another journal. Returns the new count of such `changes`.
fn watch(
    arguments: &SendArguments,
    given: Details,
    stop: &AtomicBool,
    was_admitted: &Arc<AtomicBool>,
    mut changes: u64,
) -> Result<u64, Failure> {
    let options = &arguments.watching;
    let root = root_of(&arguments.files)?;
    let patterns = Patterns::of(&arguments.include, &arguments.exclude, &root)?;
    let own = journal_directory(&options.journal.clone().map_or_else(|| usual_journal(&root), Ok)?, &root)?;
    let (mut journal, entries) = Journal::open(&own)?;
    let removes = options.remove || options.move_to.is_some();
    let (claims, _claim) = removes.then(|| claim_folder(arguments, &root, &own)).transpose()?.unzip();
    let source = source_of(arguments, &root, &own);
    if source.remember() {
        note!(
            "helio: {}: was unmounted, mounted or replaced; watching what is there now",
            printable_path(&source.named)
        );
        changes += 1;
    }
    let target = options.move_to.as_deref().map(|path| target_of(path, &source)).transpose()?;
    let mut metrics = Metrics::create(options.metrics_file.clone().unwrap_or_else(|| own.join("metrics.prom")), &root)?;
    let known = counted(entries.len() as u64, "file");
    note!("helio: watching {}; the journal in {} knows {known}", printable_path(&root), printable_path(&own));

    let mut ignored = outputs(&mut journal, target.as_ref(), &root)?;
    let own_files = [&own, &source.notes, metrics.path()].into_iter().chain(arguments.nodes.key.as_deref());
    ignored.extend(own_files.filter_map(|path| inside(&root, path)));
    let rules = Rules { is_recursive: arguments.recursive, has_hidden: arguments.hidden, patterns, ignored };
    let shared = Arc::new(Shared::new(root, options, entries));
    shared.lock().success_s = journal.success_s();
    let is_ending = Arc::new(AtomicBool::new(false));
    let courier = thread::spawn({
        let arguments = arguments.clone();
        let shared = shared.clone();
        let is_ending = is_ending.clone();
        let was_admitted = was_admitted.clone();
        let removal = target.clone().map(Removal::MoveTo).or(options.remove.then_some(Removal::Delete));
        move || {
            Courier::new(&arguments, given, &shared, journal, claims).run(removal.as_ref(), &is_ending, &was_admitted)
        }
    });
    let mut folder = Folder::new(&shared, source, target, rules, options.scan_every, changes);
    // Fails only if a service manager has gone.
    let _ = sd_notify::notify(&[NotifyState::Ready]);
    while !stop.load(Ordering::Relaxed) && !courier.is_finished() && !folder.has_moved() {
        if folder.step() {
            courier.thread().unpark();
        }
        metrics.update(&shared, folder.standing());
    }
    is_ending.store(true, Ordering::Relaxed);
    courier.thread().unpark();
    let until = Instant::now() + END_PATIENCE;
    while !courier.is_finished() {
        if stop.load(Ordering::Relaxed) && Instant::now() >= until {
            return Ok(changes);
        }
        thread::sleep(Duration::from_millis(5));
    }
    metrics.write(&shared, folder.standing());
    courier.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    Ok(folder.standing().changes)
}

/// Refuses a second watcher that would remove the very same files. Those that only overlap claim each file.
fn claim_folder(arguments: &SendArguments, root: &Path, journal: &Path) -> Result<(Claims, Claim), Failure> {
    let shown = printable_path(root);
    let unusable = |error| Failure::new(Cause::File, format!("{shown}: cannot be watched: {error}"));
    let claims = Claims::open(journal).map_err(unusable)?;
    let selection =
        format!("{:?}", (root, &arguments.include, &arguments.exclude, arguments.recursive, arguments.hidden));
    for _ in 0..CLAIM_TRIES {
        if let Some(claim) = claims.take(root, selection.as_bytes()).map_err(unusable)? {
            return Ok((claims, claim));
        }
        thread::sleep(Duration::from_millis(getrandom::u64().unwrap_or(0) % 50));
    }
    let text = format!("another process already empties {shown}: end it first; one --to can name several receivers");
    Err(Failure::new(Cause::Data, text))
}

fn source_of(arguments: &SendArguments, root: &Path, journal: &Path) -> Source {
    let options = &arguments.watching;
    let named = absolute(&arguments.files[0]);
    // Which of the usual journals is used depends on where links lead, so the notes are beside them all.
    let notes = if options.journal.is_some() { journal.join("folders") } else { journal.with_file_name("folders") };
    let is_inside =
        |path: &PathBuf| (path.starts_with(&named) || path.starts_with(root)) && !path.iter().any(|part| part == "..");
    let inner_target = options.move_to.as_deref().map(absolute).filter(is_inside);
    Source { named, root: root.to_owned(), notes, inner_target }
}

fn target_of(path: &Path, source: &Source) -> Result<Target, Failure> {
    let target = source.target(absolute(path));
    target.open().map_err(|error| Failure::new(Cause::File, error))?;
    check_apart("--move-to", path, &source.root)?;
    Ok(target)
}

/// The subfolders to which this run or an earlier one moves files.
fn outputs(journal: &mut Journal, target: Option<&Target>, root: &Path) -> Result<Vec<PathBuf>, Failure> {
    let present = target.and_then(|target| inside(root, &target.path));
    if let Some(folder) = &present {
        journal.add(Record::Output(folder.as_os_str()));
        journal.commit()?;
    }
    let all: Vec<PathBuf> = journal.outputs().iter().map(|folder| Path::new(folder).to_owned()).collect();
    for folder in all.iter().filter(|&folder| Some(folder) != present.as_ref()) {
        note!(
            "helio: {}: left out: an earlier run moved sent files there; rename it to send them",
            printable_path(&root.join(folder))
        );
    }
    Ok(all)
}

/// The path below `root`, if it leads there.
fn inside(root: &Path, path: &Path) -> Option<PathBuf> {
    let real = path.canonicalize().ok()?;
    let start = real.ancestors().find(|start| is_same_folder(start, root))?;
    Some(real.strip_prefix(start).ok()?.to_owned())
}

/// A path that has no absolute form fails when it is opened.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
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

/// Makes the directory. It may lie in the watched one, which then leaves it out.
fn journal_directory(path: &Path, root: &Path) -> Result<PathBuf, Failure> {
    let unusable = |error| Failure::new(Cause::File, format!("--journal {}: {error}", printable_path(path)));
    let path = places::make_folder(&absolute(path)).and_then(|()| path.canonicalize()).map_err(unusable)?;
    check_apart("--journal", &path, root)?;
    Ok(path)
}

fn check_apart(flag: &str, path: &Path, root: &Path) -> Result<(), Failure> {
    if is_same_folder(path, root) {
        return Err(Failure::new(Cause::Usage, format!("{flag} names the watched directory: choose another")));
    }
    Ok(())
}
