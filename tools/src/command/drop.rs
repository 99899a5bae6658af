//! `helio drop` and `helio unregister`: delete images that nobody will receive. They end history, too.

use std::io::IsTerminal;

use admin::access::connect::{self, Nodes};
use admin::inboxes::history::{self, PagedSearch};
use admin::routing::routes;
use admin::text::numbers::counted;
use clap::{Args, ValueEnum};
use heliograph::{Client, ClientError, Fate, InboxHistory, Query, RouteStatus};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish};
use proto::ids::InboxSeq;
use proto::inboxes::InboxStatus;
use proto::links::is_outbox;
use proto::refusal::Refusal;
use serde_json::json;

use crate::terminal::consent::require_consent;
use crate::terminal::exit::{Cause, Failure};
use crate::terminal::notices::Stderr;

/// Images that are deleted between two updates of the progress bar.
const STEP_IMAGES: usize = 16_384;

#[derive(Args, Debug)]
#[command(after_help = "\
If images wait for a name, the command needs --yes, and deletes them. Retained images are deleted too. Other \
inboxes keep their copies. From then on, an image that names this receiver is refused for all of its receivers. An \
inbox to which a route sends cannot be removed.

Examples:
  helio unregister gallery
  helio unregister old-camera-1 old-camera-2 --yes")]
pub struct UnregisterArguments {
    /// Names to remove.
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
    /// Do not ask, even if waiting or retained images are deleted.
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
This deletes the waiting and retained images of NAME up to and including PLACE. In a pool it deletes only the \
image at PLACE, unless a worker has it. Other inboxes keep these images; `helio erase` removes an image \
everywhere. Without --yes, the command only counts, and exits with 3 if some of the images wait.

Examples:
  helio drop gallery 1216
  helio drop gallery 1216 --only waiting --yes

Manual: docs/guides/history.md")]
pub struct DropArguments {
    /// The receiver.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// The last place to delete, as `helio list`, `peek` and `find` show it.
    #[arg(value_name = "PLACE", value_parser = clap::value_parser!(u64).range(1..))]
    pub place: u64,
    /// Delete only the `waiting` images, or only the `retained` ones.
    #[arg(long, value_name = "WHICH", hide_possible_values = true)]
    pub only: Option<Only>,
    /// Delete the images, instead of counting them.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Only {
    /// The history stays.
    Waiting,
    /// The waiting images stay.
    Retained,
}

/// Deletes the images of one inbox up to a place.
pub fn run(arguments: &DropArguments) -> Result<(), Failure> {
    let name = &arguments.name;
    let (_monitor, mut client) = connect::monitored(&arguments.nodes, &Stderr)?;
    let inbox = routes::require_inbox(&mut client, name)?;
    require_receive_right(&mut client, name)?;
    let history = history::for_inbox(&mut client, name)?;
    let mut ending = history.as_ref().filter(|_| arguments.only != Some(Only::Waiting));
    if inbox.pool.is_some() {
        return drop_of_pool(&mut client, arguments, &inbox, ending);
    }
    // Images that arrive while this runs have later places, and stay.
    let waiting = if arguments.only == Some(Only::Retained) { 0 } else { inbox.images };
    let upto = InboxSeq(arguments.place.min(inbox.acked.0 + waiting));
    if let Some(history) = ending
        && let Some(refusal) = refusal_of_managing(&mut client, &inbox)?
    {
        let retained = retained_upto(&mut client, &inbox, history, upto)?;
        if arguments.only == Some(Only::Retained) || retained > 0 && upto <= inbox.acked {
            return Err(refusal.into());
        }
        if retained > 0 {
            note!("{name}: its history stays, since this key was made with --no-manage.");
        }
        ending = None;
    }
    if !arguments.yes {
        preview(&mut client, arguments, &inbox, ending, upto)?;
    }
    let bar = bar(upto.0.saturating_sub(inbox.acked.0));
    let (images, bytes) = if !is_outbox(name) {
        delete_waiting(&mut client, &inbox, upto, &bar)?
    } else {
        client.drop_images(&inbox, upto, |done| bar.set_position(done.images)).map(|done| (done.images, done.bytes))?
    };
    bar.finish_and_clear();
    let retained = if ending.is_some() && arguments.yes { client.delete_retained(&inbox, upto)? } else { 0 };
    if arguments.json {
        say!("{}", json!({ "name": name, "images": images, "bytes": bytes, "upto": upto.0, "retained": retained }));
    } else {
        say!("{name}: {} deleted, up to place {upto}", amount(images, bytes));
        note_erased(&mut client, &inbox);
        note_retained(name, retained);
    }
    Ok(())
}

/// Says how many of the deleted images were only the places of erased ones.
fn note_erased(client: &mut Client, before: &InboxStatus) {
    if before.erased > 0
        && let Ok(after) = client.inbox(&before.name)
        && after.erased < before.erased
    {
        note!("{}: that includes {} erased before.", before.name, counted(before.erased - after.erased, "image"));
    }
}

/// Fails unless the key may take images out of the inbox. The cluster would say so only when there is one to delete.
fn require_receive_right(client: &mut Client, name: &str) -> Result<(), ClientError> {
    let Some(grant) = client.status()?.grant.filter(|grant| !grant.may_receive(name)) else { return Ok(()) };
    let right = if grant.may_read(name) { "may only read" } else { "may not receive for" };
    let text = format!("the key {:?} {right} {name:?}", grant.name);
    Err(ClientError::Refused { refusal: Refusal::NotPermitted, text })
}

/// Why the key may not delete the inbox's history, if it may not. No image has place 0, so this deletes nothing.
fn refusal_of_managing(client: &mut Client, inbox: &InboxStatus) -> Result<Option<ClientError>, ClientError> {
    if client.status()?.grant.is_none() {
        return Ok(None);
    }
    match client.delete_retained(inbox, InboxSeq(0)) {
        Err(refusal @ ClientError::Refused { refusal: Refusal::NotPermitted, .. }) => Ok(Some(refusal)),
        asked => asked.map(|_| None),
    }
}

/// How many images an ordered inbox retains up to a place.
fn retained_upto(
    client: &mut Client,
    inbox: &InboxStatus,
    history: &InboxHistory,
    upto: InboxSeq,
) -> Result<u64, Failure> {
    if upto >= inbox.acked {
        return Ok(history.images);
    }
    let mut query = history::retained_by(history);
    query.last = Some(upto.0);
    Ok(PagedSearch::new(query).total(client)?.0)
}

/// Says what --yes would delete. Retained images alone are no failure unless they were named: scripts ask this way
/// whether images wait.
fn preview(
    client: &mut Client,
    arguments: &DropArguments,
    inbox: &InboxStatus,
    history: Option<&InboxHistory>,
    upto: InboxSeq,
) -> Result<(), Failure> {
    let name = &inbox.name;
    let retained = history.map_or(Ok(0), |history| retained_upto(client, inbox, history, upto))?;
    if retained > 0 {
        let text = format!("--yes would delete {} of '{name}'", counted(retained, "retained image"));
        if arguments.only == Some(Only::Retained) {
            return Err(Failure::new(Cause::Refused, text));
        }
        note!("{text}; --only waiting spares the history.");
    }
    let images = upto.0.saturating_sub(inbox.acked.0);
    if images == 0 {
        return Ok(());
    }
    let all = if images == inbox.images { String::new() } else { format!("{images} of ") };
    let text = format!(
        "{all}{} that wait for '{name}' would be deleted, places {} to {upto}: add --yes to delete them",
        amount(inbox.images, inbox.bytes),
        inbox.acked.0 + 1
    );
    Err(Failure::new(Cause::Refused, text))
}

/// Deletes waiting images, and returns their number and bytes. If the receiver takes some meanwhile, the bytes are an
/// estimate.
fn delete_waiting(
    client: &mut Client,
    inbox: &InboxStatus,
    upto: InboxSeq,
    bar: &ProgressBar,
) -> Result<(u64, u64), Failure> {
    let (planned, bytes) = if upto.0 == inbox.acked.0 + inbox.images {
        (inbox.images, inbox.bytes)
    } else {
        let mut query = Query::of(&inbox.name);
        query.last = Some(upto.0);
        query.fates = Fate::Waiting.bit();
        PagedSearch::new(query).total(client)?
    };
    let mut images = 0;
    for passed in (inbox.acked.0..upto.0).step_by(STEP_IMAGES) {
        images += client.delete_waiting(inbox, upto.min(InboxSeq(passed + STEP_IMAGES as u64)))?;
        bar.set_position(images);
    }
    Ok((images, if images == planned { bytes } else { bytes / planned.max(1) * images }))
}

fn drop_of_pool(
    client: &mut Client,
    arguments: &DropArguments,
    pool: &InboxStatus,
    history: Option<&InboxHistory>,
) -> Result<(), Failure> {
    let DropArguments { name, place, .. } = arguments;
    let found = history.map(|history| client.find_first(&history::retained_by(history).at(*place), 1)).transpose()?;
    let refused = |text: String| Err(Failure::new(Cause::Refused, text));
    let retained = match found.unwrap_or_default().first() {
        Some(image) if arguments.yes => u64::from(client.erase_in(pool, image)?),
        Some(_) if let Some(refusal) = refusal_of_managing(client, pool)? => return Err(refusal.into()),
        Some(_) => {
            return refused(format!(
                "the retained image at place {place} of '{name}' would be deleted: add --yes to delete it"
            ));
        }
        None if arguments.only == Some(Only::Retained) => {
            return refused(format!("'{name}' retains no image at place {place}: see `helio find {name}`"));
        }
        None => return drop_one(client, arguments, pool),
    };
    if arguments.json {
        say!("{}", json!({ "name": name, "images": 0, "bytes": 0, "place": place, "retained": retained }));
    } else {
        say!("{name}: {} deleted, at place {place}", counted(retained, "retained image"));
    }
    Ok(())
}

fn drop_one(client: &mut Client, arguments: &DropArguments, pool: &InboxStatus) -> Result<(), Failure> {
    let name = &pool.name;
    let place = InboxSeq(arguments.place);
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
        say!("{}", json!({ "name": name, "images": 1, "bytes": bytes, "place": place.0, "retained": 0 }));
    } else {
        say!("{name}: {} deleted, at place {place}", amount(1, bytes));
    }
    Ok(())
}

/// Removes names, one after the other.
pub fn run_unregister(arguments: &UnregisterArguments) -> Result<(), Failure> {
    let (_monitor, mut client) = connect::monitored_for(&arguments.nodes, arguments.names.first(), &Stderr)?;
    check_routes(&mut client, &arguments.names)?;
    for name in &arguments.names {
        let inbox = client.inbox(name)?;
        let history = history::for_inbox(&mut client, name)?.unwrap_or_default();
        let retained = history.images;
        if retained > 0 && history.retention.is_some() {
            let fact = format!("'{name}' retains {}", amount(retained, history.bytes));
            require_consent(
                arguments.yes,
                &format!("{fact}. Delete them?"),
                &format!("{fact}, and is still registered"),
            )?;
        }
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
            say!("{}", json!({ "name": name, "images": dropped.images, "bytes": dropped.bytes, "retained": retained }));
        } else {
            say!("{name}: unregistered, {} deleted", amount(dropped.images, dropped.bytes));
            note_retained(name, retained);
        }
    }
    Ok(())
}

/// Refuses routes and their targets. The cluster would, too, but only after the names before them are gone.
fn check_routes(client: &mut Client, names: &[String]) -> Result<(), Failure> {
    let obstacle = |status: &RouteStatus| {
        let route = &status.route.name;
        if !status.has_inbox && names.contains(route) {
            return Some(format!("'{route}' is a route, not an inbox: `helio route remove {route} --all` removes it"));
        }
        let target = status.route.targets().find(|target| names.iter().any(|name| name == target))?;
        Some(format!("the route '{route}' sends to '{target}': change it first; see `helio route list {route}`"))
    };
    for listed in client.routes()?.iter().filter(|status| obstacle(status).is_some()) {
        // The list may lack the latest change.
        if let Some(text) = client.route(&listed.route.name)?.as_ref().and_then(obstacle) {
            return Err(Failure::new(Cause::Refused, text));
        }
    }
    Ok(())
}

fn note_retained(name: &str, images: u64) {
    if images > 0 {
        note!("{name}: {} deleted from its history", counted(images, "received image"));
    }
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
    ProgressBar::with_draw_target(Some(images), target).with_finish(ProgressFinish::AndClear)
}
