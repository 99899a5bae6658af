//! `helio salvage`: gets the waiting images out of whatever is left of stopped nodes. It only reads their files.
//!
//! `inspect::salvage` finds them. They go into a `folder`, unless `admin::migration` sends them; `report` prints the
//! outcome.
//!
//! It reads every chunk file once, and each image twice more. The logs and the lists of images and chunks stay in
//! memory, but no whole image does. The images on a drive of another cluster go to `unknown`, because chunk files do
//! not name their cluster.

mod folder;
mod report;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use admin::migration::inboxes::{self, DestinationArguments, check_outside};
use admin::migration::transfer::{OldImage, OldInbox, StoppedCluster, TransferOutcome};
use admin::text::numbers::counted;
use clap::Args;
use heliograph::{Description, Details, ImageSource};
use inspect::salvage::catalog::InboxCopy;
use inspect::salvage::directory::{self, SalvageDirectory};
use inspect::salvage::inventory::{Salvage, SalvageScope, SalvagedInbox, UNKNOWN, label_of};
use proto::limits::NAME_BYTES_MAX;

use self::folder::SalvageFolder;
use self::report::{SalvageReport, title_of};
use crate::output::routes::text_of_route;
use crate::terminal::exit::{Cause, Failure, check_finished};
use crate::terminal::notices::Stderr;

#[derive(Args, Debug)]
#[command(after_help = "\
Stop the nodes, and name every data directory, drive and before-rejoin-N that is left, however damaged. The \
command only reads them. It writes each waiting image to DIR/INBOX/PATH under --out, or else sends it to a new \
cluster. Images whose record is lost go to the inbox `unknown`. If the command is interrupted, run it again.

No file is overwritten, and sealed images stay sealed. Routes are listed, but not carried over. The command saves \
all that it can, and then exits with 16 if some images have no intact copy, or else 12 if some may be unknown. A new \
cluster with keys needs an administrator's key.

In JSON, `outcome` is `saved`, `lost`, or `intact` in a dry run. `maybe_received` marks an image that may have been \
received, deleted or never accepted, and `retained` one that is or may be in the history. `old_place` and `stage` \
are its state in the old cluster, `original` is the id under which its bytes were stored, and `id` identifies it \
across runs. With --out, DIR/@salvaged.jsonl has the same line for each file.

Examples:
  helio salvage d1 d3 --dry-run
  helio salvage d1 /mnt/drive --out saved
  helio salvage d1 d3 --nodes 10.0.0.1:7400

Manual: docs/operate/recovery.md")]
pub struct SalvageArguments {
    /// Data directories and drives of one cluster.
    #[arg(required = true, value_name = "DIR")]
    directories: Vec<PathBuf>,
    /// Write the images into this directory, instead of sending them to a cluster.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["progress", "append", "in_doubt", "cluster"])]
    out: Option<PathBuf>,
    /// Read and check every image, but write and send nothing.
    #[arg(long)]
    dry_run: bool,
    /// Also save received images that their inbox retains. In a new cluster they wait again.
    #[arg(long)]
    retained: bool,
    /// Also save received, deleted and refused images whose bytes are still there. Those known to be erased are left
    /// out.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    destination: DestinationArguments,
    /// Print one JSON object for each image and receiver.
    #[arg(long)]
    json: bool,
}

/// Saves what it can, and says what it could not.
pub fn run(arguments: &SalvageArguments) -> Result<(), Failure> {
    let directories = directory::open_all(&arguments.directories, directory::InUsePolicy::Refuse)?;
    let paths: Vec<&Path> = directories.iter().map(|directory| directory.path.as_path()).collect();
    if let Some(out) = &arguments.out {
        check_outside(out, "--out", &paths)?;
    }
    let remains = Salvage::read(&directories, SalvageScope { retained: arguments.retained, all: arguments.all })?;
    let report = SalvageReport::new(&remains, arguments.json);
    let source = || StoppedCluster {
        cluster: remains.cluster,
        paths: &paths,
        inboxes: remains.inboxes.iter().map(old_inbox).collect(),
        has_sealed: true,
        bytes_of: Box::new(|number, position| {
            let bytes = remains.chunks.verify(&remains.inboxes[number].copies[position].image.bytes());
            Ok(bytes.map(|bytes| Arc::new(bytes) as Arc<dyn ImageSource>))
        }),
        on_image: Box::new(|number, position, outcome| _ = report.on_image(number, position, outcome, None)),
    };
    let failures = match &arguments.out {
        _ if arguments.dry_run => inboxes::dry_run(&source())?,
        Some(out) => write(&remains, &directories, out, &report).map(|()| Vec::new())?,
        None => inboxes::send(&source(), &arguments.destination, &Stderr).map_err(|error| {
            let failure = Failure::from(error);
            Failure::new(
                failure.cause,
                format!("{failure}. To save the images into a directory instead, add --out DIR"),
            )
        })?,
    };
    if !arguments.all && remains.inboxes.iter().all(|inbox| inbox.copies.is_empty()) {
        note!("No image waits here. --all also saves those that count as received or deleted.");
    }
    if !arguments.all && !arguments.retained && remains.retained_left_out > 0 {
        note!(
            "Left out: {} in history. --retained saves those, too.",
            counted(remains.retained_left_out, "received image")
        );
    }
    if remains.has_erased {
        note!("Erased images are left out.");
    }
    if arguments.out.is_none() {
        note!(
            "Salvaged images get new ids, and each copy and result stands alone. Repeat recent erasures with \
             `helio erase --everywhere` and a label, and add --archive if you have one."
        );
    }
    if !remains.routes.is_empty() {
        note!("The old cluster had these routes. Add them with `helio route add` once the new one has all images:");
        for route in &remains.routes {
            note!("  {}", text_of_route(route));
        }
    }
    let verdict = report.finish(if arguments.dry_run { "intact" } else { "saved" });
    check_finished("the salvage", &failures).and(verdict)
}

fn write(
    remains: &Salvage,
    directories: &[SalvageDirectory],
    out: &Path,
    report: &SalvageReport<'_>,
) -> Result<(), Failure> {
    // Senders choose the paths in an inbox's folder.
    for inbox in
        remains.inboxes.iter().filter_map(|inbox| out.join(folder::name_of(&inbox.receiver.name)).canonicalize().ok())
    {
        if let Some(input) = directories.iter().find(|directory| directory.path.starts_with(&inbox)) {
            let text = format!(
                "images could land in {}, which must not change: name another directory with --out",
                input.path.display()
            );
            return Err(Failure::new(Cause::Usage, text));
        }
    }
    let mut folder = SalvageFolder::open(out, remains.cluster)?;
    for (number, SalvagedInbox { receiver, copies: images }) in remains.inboxes.iter().enumerate() {
        for (position, InboxCopy { image, .. }) in images.iter().enumerate() {
            let mut file = folder.find(&receiver.name, image);
            if file.is_none()
                && let Some(bytes) = remains.chunks.verify(&image.bytes())
            {
                file = folder.save(&receiver.name, image, &bytes)?;
            }
            match file {
                Some(file) => folder.record(&report.on_image(number, position, TransferOutcome::Moved, Some(&file)))?,
                None => _ = report.on_image(number, position, TransferOutcome::Lost, None),
            }
        }
    }
    folder.close()
}

fn old_inbox(SalvagedInbox { receiver, copies: images }: &SalvagedInbox) -> OldInbox {
    OldInbox {
        // Two histories may have two ids for a name, so only the new inbox tells journals apart.
        id: 0,
        name: receiver.name.clone(),
        seal: receiver.seal.clone(),
        // Limits would delete or refuse what is being saved.
        pool: receiver.is_pool.then(|| receiver.rules.without_limits()),
        order_by: receiver.order_by.clone(),
        images: images.iter().map(old_image).collect(),
    }
}

fn old_image(InboxCopy { image, .. }: &InboxCopy) -> OldImage {
    // Only a link may send as `camera@west`.
    let sender = image.sender.as_deref().unwrap_or(UNKNOWN).replace('@', ".").chars().take(NAME_BYTES_MAX).collect();
    // This leaves out the ETag, by which the new cluster would refuse a second upload of a file as a retry.
    let details = Details::from_fields(&image.description.details().to_fields());
    let details = details.and_then(|details| image.origin().into_iter().try_fold(details, Details::with_origin));
    let description = details.and_then(|details| Description::new(image.description.name(), details));
    OldImage {
        label: label_of(image),
        title: title_of(image),
        sender,
        description: description.unwrap_or_else(|_| image.description.clone()),
        fingerprint: image.object.fingerprint,
    }
}
