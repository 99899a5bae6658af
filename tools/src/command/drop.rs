//! `helio drop` and `helio unregister`: delete images that nobody will receive. Nothing is deleted without --yes.

use std::io::IsTerminal;

use clap::Args;
use client::Client;
use indicatif::{ProgressBar, ProgressDrawTarget};
use proto::ids::InboxSeq;
use proto::inboxes::InboxStatus;
use serde_json::json;

use crate::connect::{self, Nodes};
use crate::exit::{Cause, Failure};
use crate::table::counted;

#[derive(Args, Debug)]
#[command(after_help = "\
If images wait for a name, the command fails without --yes. With --yes it deletes them; other receivers of the same images \
still get them. A connected receiver is told that its name is gone.

An image with a receiver that is not registered is refused for all of its receivers. A name may be registered again. It then \
has a new, empty inbox, where nothing arrives that was accepted before.

Examples:
  helio unregister gallery
  helio unregister old-camera-1 old-camera-2 --yes")]
pub struct UnregisterArguments {
    /// Names to remove.
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
    /// Delete the images that wait for them.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each name.
    #[arg(long)]
    pub json: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Deletes the images that wait for NAME at places up to and including PLACE, as if NAME had received them. `helio list` shows \
the places. Other receivers still get these images; their bytes are freed when nobody waits for them any more. Later images \
stay, and so does the name. Without --yes nothing is deleted: the command says how many images it would delete, and ends with \
exit code 3.

Of a pool, only the image at PLACE is deleted, unless a worker has it. `helio peek` shows the places.

Example:
  helio drop gallery 1216 --yes
  helio link drop @east/3 17 --yes")]
pub struct DropArguments {
    /// The receiver.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// The last place to delete.
    #[arg(value_name = "PLACE", value_parser = clap::value_parser!(u64).range(1..))]
    pub place: u64,
    /// Delete them.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Deletes the images of one inbox up to a place.
pub fn run(arguments: &DropArguments) -> Result<(), Failure> {
    let name = &arguments.name;
    let (_watch, mut client) = connect::watched(&arguments.nodes)?;
    let inbox = client.inbox(name)?;
    if inbox.pool.is_some() {
        return drop_one(&mut client, arguments, &inbox);
    }
    // Images that arrive while this runs have later places, and stay.
    let upto = InboxSeq(arguments.place.min(inbox.acked.0 + inbox.images));
    let images = upto.0.saturating_sub(inbox.acked.0);
    if images > 0 && !arguments.yes {
        let all = if images == inbox.images { String::new() } else { format!("{images} of ") };
        let text = format!(
            "{all}{} that wait for '{name}' would be deleted, places {} to {upto}: add --yes to delete them",
            amount(inbox.images, inbox.bytes),
            inbox.acked.0 + 1
        );
        return Err(Failure::new(Cause::Refused, text));
    }
    let bar = bar(images);
    let dropped = client.drop_images(&inbox, upto, |done| bar.set_position(done.images));
    bar.finish_and_clear();
    let dropped = dropped?;
    if arguments.json {
        say!("{}", json!({ "name": name, "images": dropped.images, "bytes": dropped.bytes, "upto": upto.0 }));
    } else {
        say!("{name}: {} deleted, up to place {upto}", amount(dropped.images, dropped.bytes));
    }
    Ok(())
}

fn drop_one(client: &mut Client, arguments: &DropArguments, pool: &InboxStatus) -> Result<(), Failure> {
    let (name, place) = (&pool.name, InboxSeq(arguments.place));
    let page = client.waiting(name, InboxSeq(place.0 - 1), true)?;
    let refused = |text: String| Err(Failure::new(Cause::Refused, text));
    let Some(image) = page.images.first().filter(|image| image.seq == place) else {
        return refused(format!("no image waits at place {place} for '{name}': see `helio peek {name}`"));
    };
    let bytes = image.fingerprint.length;
    if !arguments.yes {
        return refused(format!(
            "{} at place {place} of '{name}' would be deleted: add --yes to delete it",
            amount(1, bytes)
        ));
    }
    if client.discard(pool, &[place])? == 0 {
        return refused(format!(
            "the image at place {place} of '{name}' was not deleted: a worker has it, or it is gone"
        ));
    }
    if arguments.json {
        say!("{}", json!({ "name": name, "images": 1, "bytes": bytes, "place": place.0 }));
    } else {
        say!("{name}: {} deleted, at place {place}", amount(1, bytes));
    }
    Ok(())
}

/// Removes names, one after the other.
pub fn run_unregister(arguments: &UnregisterArguments) -> Result<(), Failure> {
    let (_watch, mut client) = connect::watched(&arguments.nodes)?;
    for name in &arguments.names {
        let inbox = client.inbox(name)?;
        let bar = bar(inbox.images);
        let dropped = client.unregister(&inbox, arguments.yes, |done| bar.set_position(done.images));
        bar.finish_and_clear();
        let dropped = dropped?;
        let InboxStatus { images, bytes, .. } = dropped.left;
        if images > 0 {
            let text = format!(
                "{} for '{name}', which is still registered: receive them first (helio inbox {name}), or delete them \
                 with --yes",
                waiting(images, bytes)
            );
            return Err(Failure::new(Cause::Refused, text));
        }
        if arguments.json {
            say!("{}", json!({ "name": name, "images": dropped.images, "bytes": dropped.bytes }));
        } else {
            say!("{name}: unregistered, {} deleted", amount(dropped.images, dropped.bytes));
        }
    }
    Ok(())
}

fn waiting(images: u64, bytes: u64) -> String {
    format!("{} {}", amount(images, bytes), if images == 1 { "waits" } else { "wait" })
}

fn amount(images: u64, bytes: u64) -> String {
    format!("{} ({})", counted(images, "image"), counted(bytes, "byte"))
}

/// The progress, shown only on a terminal.
fn bar(images: u64) -> ProgressBar {
    let is_shown = std::io::stderr().is_terminal();
    let target = if is_shown { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
    ProgressBar::with_draw_target(Some(images), target)
}
