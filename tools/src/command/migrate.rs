//! `helio migrate`: reads a stopped cluster of format 1, and sends what waits there to a running one, as an ordinary
//! client.
//!
//! Each inbox is migrated by itself (`transfer`), several at a time. So an image for three receivers becomes three
//! images, and a receiver that is refused stops nobody else.

pub(super) mod arguments;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use admin::error::{Error, MigrationError};
use admin::migration::inboxes;
use admin::migration::transfer::{OldImage, OldInbox, StoppedCluster, TransferOutcome};
use admin::text::numbers::{counted, grouped};
use heliograph::{Description, ImageSource};
use inspect::format1::{self, Format1Image, Format1Inbox, OldCluster, OldImageBytes};
use proto::ids::{ClusterId, Fingerprint};
use serde_json::json;

pub use self::arguments::MigrateArguments;
use crate::terminal::exit::{Cause, Failure, check_finished};
use crate::terminal::notices::Stderr;
use crate::terminal::table::Table;

/// Time between two lines about the progress.
const PRINT_INTERVAL: Duration = Duration::from_secs(5);

const FOR_RECEIVERS: &str = "\
What receivers must do:
- Use this version of helio or its libraries, and the nodes of the new cluster.
- Receive into a new directory. The old directory and its file .heliograph-inbox belong to the old cluster;
  keep the images in it.
- Forget stored places and image ids: the new cluster has its own.
- Compare the first images with the old directory. A file there whose number is at least the first old place above
  was received but not acknowledged, so it comes again.
Never start the old nodes again: they would deliver the same images. Keep their directories until the receivers have everything.";

/// Migrates every inbox as far as it can, and says what is left.
pub fn run(arguments: &MigrateArguments) -> Result<(), Failure> {
    let old = OldCluster::read(&arguments.directories).map_err(unread)?;
    for warning in &old.warnings {
        note!("warning: {warning}");
    }
    check_gaps(&old, arguments.incomplete)?;
    let report = MigrationReport::new(&old, arguments.json);
    let failures = migrate(&old, arguments, &report)?;
    let counts = report.counts.into_inner().unwrap_or_else(PoisonError::into_inner);
    if !arguments.json {
        say!("{}", counts.table(&old, if arguments.dry_run { "intact" } else { "migrated" }).render());
    }
    check_finished("the migration", &failures)?;
    match (arguments.dry_run, arguments.json) {
        (true, _) => {}
        (false, true) => note!("{FOR_RECEIVERS}"),
        (false, false) => say!("\n{FOR_RECEIVERS}"),
    }
    match counts.inboxes.iter().map(|count| count.lost).sum() {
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
    for gap in &old.gaps {
        note!("warning: images may be missing, and received ones may come again, because {gap}");
    }
    Ok(())
}

/// Migrates all inboxes. Returns the errors of those that are unfinished.
fn migrate(old: &OldCluster, arguments: &MigrateArguments, report: &MigrationReport<'_>) -> Result<Vec<Error>, Error> {
    let paths: Vec<&Path> = old.paths().map(PathBuf::as_path).collect();
    let source = StoppedCluster {
        cluster: ClusterId(old.id),
        paths: &paths,
        inboxes: old.inboxes.iter().map(old_inbox).collect(),
        has_sealed: false,
        bytes_of: Box::new(|number, position| {
            let bytes = bytes_of(old, &old.inboxes[number].waiting[position])?;
            Ok(bytes.map(|bytes| Arc::new(OldBytes(bytes)) as Arc<dyn ImageSource>))
        }),
        on_image: Box::new(|number, position, outcome| report.on_image(number, position, outcome)),
    };
    if arguments.dry_run { inboxes::dry_run(&source) } else { inboxes::send(&source, &arguments.destination, &Stderr) }
}

fn old_inbox(inbox: &Format1Inbox) -> OldInbox {
    let images = inbox.waiting.iter().enumerate().map(|(position, image)| OldImage {
        label: format!("{}.{}-{:016x}", image.id.0, image.id.1, image.checksum),
        title: title(inbox, position),
        sender: image.sender.to_string(),
        description: Description::named(&image.name),
        // Both formats have the same checksum, so the new cluster checks the bytes against what the first sender had.
        fingerprint: Fingerprint { length: image.length, checksum: image.checksum },
    });
    OldInbox {
        id: inbox.id,
        name: inbox.name.clone(),
        seal: String::new(),
        pool: None,
        order_by: String::new(),
        images: images.collect(),
    }
}

struct OldBytes(OldImageBytes);

impl ImageSource for OldBytes {
    fn length(&self) -> u64 {
        self.0.length()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_at(offset, buffer)
    }
}

/// The bytes that the receiver is to get, if they exist.
fn bytes_of(old: &OldCluster, image: &Format1Image) -> Result<Option<OldImageBytes>, Error> {
    if image.is_notice { Ok(None) } else { old.bytes_of(image).map_err(unread) }
}

/// Names an image for people.
fn title(inbox: &Format1Inbox, position: usize) -> String {
    let Format1Image { name, sender, length, .. } = &inbox.waiting[position];
    format!("{name:?} from {sender} ({} bytes, old place {})", grouped(*length), place(inbox, position))
}

fn place(inbox: &Format1Inbox, position: usize) -> u64 {
    inbox.acked + 1 + position as u64
}

fn unread(error: format1::Error) -> Error {
    match error {
        format1::Error::System { .. } => MigrationError::SourceUnreadable(error.into()).into(),
        _ => MigrationError::SourceDamaged(error.into()).into(),
    }
}

/// Prints and counts what becomes of the images.
struct MigrationReport<'a> {
    old: &'a OldCluster,
    is_json: bool,
    counts: Mutex<MigrationCounts>,
}

struct MigrationCounts {
    inboxes: Vec<InboxCounts>,
    printed_at: Instant,
}

#[derive(Clone, Copy, Default)]
struct InboxCounts {
    done: u64,
    lost: u64,
}

impl<'a> MigrationReport<'a> {
    fn new(old: &'a OldCluster, is_json: bool) -> MigrationReport<'a> {
        let counts =
            MigrationCounts { inboxes: vec![InboxCounts::default(); old.inboxes.len()], printed_at: Instant::now() };
        MigrationReport { old, is_json, counts: Mutex::new(counts) }
    }

    fn on_image(&self, number: usize, position: usize, outcome: TransferOutcome) {
        let inbox = &self.old.inboxes[number];
        let image = &inbox.waiting[position];
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let count = &mut counts.inboxes[number];
        *if outcome == TransferOutcome::Lost { &mut count.lost } else { &mut count.done } += 1;
        if outcome == TransferOutcome::Lost {
            let why = if image.is_notice {
                "the old cluster had lost this image of its own"
            } else {
                "no directory has an intact copy"
            };
            note!("lost for {}: {}: {why}", inbox.name, title(inbox, position));
        }
        if self.is_json {
            let outcome = match outcome {
                TransferOutcome::Intact => "intact",
                TransferOutcome::Moved => "migrated",
                TransferOutcome::Lost => "lost",
            };
            let line = json!({ "receiver": inbox.name, "old_place": place(inbox, position), "sender": *image.sender,
                "name": *image.name, "bytes": image.length, "outcome": outcome });
            say!("{line}");
        } else if counts.printed_at.elapsed() >= PRINT_INTERVAL {
            counts.printed_at = Instant::now();
            let done = counts.inboxes.iter().map(|count| count.done + count.lost).sum();
            let all = self.old.inboxes.iter().map(|inbox| inbox.waiting.len() as u64).sum();
            note!("{} of {}", grouped(done), counted(all, "image"));
        }
    }
}

impl MigrationCounts {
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
