//! `helio migrate`: reads a stopped cluster of format 1, and sends what waits there to a running one, as an ordinary client.
//!
//! Each inbox is migrated by itself (`transfer`), several at a time. So an image for three receivers becomes three images, and a
//! receiver that is refused stops nobody else.

mod arguments;
mod progress;
mod transfer;

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use client::{Client, Options, Routing};
use serde_json::json;

pub use self::arguments::MigrateArguments;
use self::progress::Progress;
use self::transfer::{Outcome, Transfer, bytes_of, place, title, unread};
use crate::connect::{self, Watch};
use crate::exit::{Cause, Failure};
use crate::format1::OldCluster;
use crate::table::{Table, counted, grouped};

/// Inboxes that are migrated at a time. Each has one image under way, and one chunk in memory.
const INBOXES_AT_ONCE: usize = 8;
/// Time between two lines about the progress.
const TELL_EVERY: Duration = Duration::from_secs(5);

const FOR_RECEIVERS: &str = "\
What receivers must do:
- Use this version of helio or its libraries, and the nodes of the new cluster.
- Receive into a new folder. The old folder and its file .heliograph-inbox belong to the old cluster; keep the pictures in it.
- Forget stored places and image ids: the new cluster has its own.
- Compare the first images with the old folder. A file there whose number is at least the first old place above was received
  but not acknowledged, so it comes again.
Never start the old nodes again: they would deliver the same images. Keep their directories until the receivers have everything.";

/// Migrates every inbox as far as it can, and says what is left.
pub fn run(arguments: &MigrateArguments) -> Result<(), Failure> {
    let old = OldCluster::read(&arguments.directories).map_err(unread)?;
    old.warnings.iter().for_each(|warning| note!("warning: {warning}"));
    check_gaps(&old, arguments.incomplete)?;
    let report = Report::new(&old, arguments.json);
    let failures = if arguments.dry_run { rehearse(&old, &report)? } else { migrate(&old, arguments, &report)? };
    let tally = report.tally.into_inner().unwrap_or_else(PoisonError::into_inner);
    if !arguments.json {
        say!("{}", tally.table(&old, if arguments.dry_run { "intact" } else { "migrated" }).render());
    }
    if let Some(first) = failures.first() {
        failures.iter().for_each(|failure| note!("{failure}"));
        return Err(Failure::new(
            first.cause,
            "the migration is not finished, for the reasons above; run it again to go on",
        ));
    }
    match (arguments.dry_run, arguments.json) {
        (true, _) => {}
        (false, true) => note!("{FOR_RECEIVERS}"),
        (false, false) => say!("\n{FOR_RECEIVERS}"),
    }
    match tally.inboxes.iter().map(|count| count.lost).sum() {
        0 => Ok(()),
        lost => Err(Failure::new(
            Cause::Damaged,
            format!(
                "{} named above cannot be migrated: add the directories of further nodes, or ask the senders",
                counted(lost, "image")
            ),
        )),
    }
}

fn check_gaps(old: &OldCluster, is_allowed: bool) -> Result<(), Failure> {
    let Some(gap) = old.gaps.first() else { return Ok(()) };
    if !is_allowed {
        let remedy = "name the directories of more nodes. If there are none, --incomplete migrates what can be found";
        return Err(Failure::new(Cause::Uncertain, format!("accepted images may be unknown, because {gap}: {remedy}")));
    }
    old.gaps
        .iter()
        .for_each(|gap| note!("warning: images may be missing, and received ones may come again, because {gap}"));
    Ok(())
}

fn rehearse(old: &OldCluster, report: &Report<'_>) -> Result<Vec<Failure>, Failure> {
    for (number, inbox) in old.inboxes.iter().enumerate() {
        for (position, image) in inbox.waiting.iter().enumerate() {
            report.on_image(
                number,
                position,
                if bytes_of(old, image)?.is_some() { Outcome::Intact } else { Outcome::Lost },
            );
        }
    }
    Ok(Vec::new())
}

/// Returns why inboxes are unfinished.
fn migrate(old: &OldCluster, arguments: &MigrateArguments, report: &Report<'_>) -> Result<Vec<Failure>, Failure> {
    let folder = progress_folder(old, arguments)?;
    let watch = Watch::start(&arguments.nodes, |text| note!("{text}"))?;
    // Each image has a connection of its own, so looking for the best node would cost more than it saves.
    let mut options = Options { routing: Routing::Any, ..connect::options(&arguments.nodes)? };
    let status = Client::new(options.clone()).and_then(|mut client| client.probe(&[]).and_then(|_| client.status()));
    options.cluster = status?.cluster;
    drop(watch);
    let progress = Progress::open(&folder.join(format!("{:032x}-{}", old.id, options.cluster)))?;
    options.seals.kept = Some(progress.sealed_folder());
    let (inboxes, failures) = (Mutex::new(old.inboxes.iter().enumerate()), Mutex::new(Vec::<Failure>::new()));
    let failed = || failures.lock().unwrap_or_else(PoisonError::into_inner);
    let next = || {
        // Without a cluster, every further inbox would only wait for its timeout.
        let is_hopeless = failed().iter().any(|failure| failure.cause == Cause::Unreachable);
        inboxes.lock().unwrap_or_else(PoisonError::into_inner).next().filter(|_| !is_hopeless)
    };
    let work = || {
        while let Some((number, inbox)) = next() {
            let on_image = |position, outcome| report.on_image(number, position, outcome);
            let transfer = Transfer::begin(old, inbox, arguments, &options, &progress);
            if let Err(failure) = transfer.and_then(|transfer| transfer.run(on_image)) {
                failed().push(Failure::new(failure.cause, format!("{}: {failure}", inbox.name)));
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..INBOXES_AT_ONCE {
            scope.spawn(work);
        }
    });
    Ok(std::mem::take(&mut *failed()))
}

fn progress_folder(old: &OldCluster, arguments: &MigrateArguments) -> Result<PathBuf, Failure> {
    let usual = || Some(connect::own_folder("XDG_STATE_HOME", ".local/state")?.join("migrations"));
    let Some(folder) = arguments.progress.clone().or_else(usual) else {
        return Err(Failure::new(Cause::Usage, "you have no home folder: name a folder with --progress"));
    };
    let real = |path: &Path| std::path::absolute(path).ok()?.ancestors().find_map(|part| part.canonicalize().ok());
    let is_inside = |old: &&PathBuf| real(&folder).zip(real(old)).is_some_and(|(folder, old)| folder.starts_with(old));
    match old.paths().find(is_inside) {
        Some(old) => Err(Failure::new(
            Cause::Usage,
            format!(
                "{} is in {}, which must not change: name another folder with --progress",
                folder.display(),
                old.display()
            ),
        )),
        None => Ok(folder),
    }
}

/// Prints and counts what becomes of the images.
struct Report<'a> {
    old: &'a OldCluster,
    is_json: bool,
    tally: Mutex<Tally>,
}

struct Tally {
    inboxes: Vec<Count>,
    told_at: Instant,
}

#[derive(Clone, Copy, Default)]
struct Count {
    done: u64,
    lost: u64,
}

impl<'a> Report<'a> {
    fn new(old: &'a OldCluster, is_json: bool) -> Report<'a> {
        let tally = Tally { inboxes: vec![Count::default(); old.inboxes.len()], told_at: Instant::now() };
        Report { old, is_json, tally: Mutex::new(tally) }
    }

    fn on_image(&self, number: usize, position: usize, outcome: Outcome) {
        let inbox = &self.old.inboxes[number];
        let image = &inbox.waiting[position];
        let mut tally = self.tally.lock().unwrap_or_else(PoisonError::into_inner);
        let count = &mut tally.inboxes[number];
        *if outcome == Outcome::Lost { &mut count.lost } else { &mut count.done } += 1;
        if outcome == Outcome::Lost {
            let why = if image.is_notice {
                "the old cluster had lost this image of its own"
            } else {
                "no directory has an intact copy"
            };
            note!("lost for {}: {}: {why}", inbox.name, title(inbox, position));
        }
        if self.is_json {
            let outcome = match outcome {
                Outcome::Intact => "intact",
                Outcome::Migrated => "migrated",
                Outcome::Lost => "lost",
            };
            let line = json!({ "receiver": inbox.name, "old_place": place(inbox, position), "sender": *image.sender,
                "name": *image.name, "bytes": image.length, "outcome": outcome });
            say!("{line}");
        } else if tally.told_at.elapsed() >= TELL_EVERY {
            tally.told_at = Instant::now();
            let done = tally.inboxes.iter().map(|count| count.done + count.lost).sum();
            let all = self.old.inboxes.iter().map(|inbox| inbox.waiting.len() as u64).sum();
            note!("{} of {}", grouped(done), counted(all, "image"));
        }
    }
}

impl Tally {
    fn table(&self, old: &OldCluster, done: &str) -> Table {
        let mut table = Table::new(&["name", "first old place", "waiting", "bytes", done, "lost"]);
        for (inbox, count) in old.inboxes.iter().zip(&self.inboxes) {
            let bytes = inbox.waiting.iter().map(|image| image.length).sum();
            let numbers = [place(inbox, 0), inbox.waiting.len() as u64, bytes, count.done, count.lost];
            table.row([inbox.name.clone()].into_iter().chain(numbers.map(grouped)).collect());
        }
        table
    }
}
