//! `helio where`: asks the running cluster for an image's delivery status.

use std::collections::BTreeSet;

use admin::access::connect::{self, Nodes};
use admin::inboxes::history::{self, PagedSearch};
use admin::text::numbers::counted;
use admin::text::{details, local_time};
use clap::Args;
use heliograph::files::file_name::printable;
use heliograph::{Client, Fate, FoundImage, Query, Whereabouts};
use proto::ids::{ImageId, LogIndex, NodeId};
use proto::links::is_remote;
use proto::query::RELATED_MAX;
use serde_json::{Value, json};

use crate::arguments::reference::{ImageReference, ReferenceArguments, at_records};
use crate::terminal::exit::Failure;
use crate::terminal::notices::Stderr;

#[derive(Args, Debug)]
#[command(after_help = "\
For each receiver, this shows whether the image waits, is leased, has failed or was received. It also names \
the nodes that store its bytes, whether they are up or down, and lists the image's input, and the copies and \
results made from it.

The cluster knows an image only while an inbox has or retains it. Otherwise the exit code is 15, which does not \
mean that the image never arrived.

Examples:
  helio where s109.1
  helio where DCIM/100/cat.png
  helio where gallery 17

Manual: docs/guides/history.md")]
pub struct WhereArguments {
    #[command(flatten)]
    pub image: ReferenceArguments,
    /// If several images have that path, show only this many of the newest.
    #[arg(long, default_value_t = 20, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    pub limit: u16,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each image.
    #[arg(long)]
    pub json: bool,
}

/// Looks the image up, and prints it with those that are related.
pub fn run(arguments: &WhereArguments) -> Result<(), Failure> {
    let reference = arguments.image.read();
    let limit = usize::from(arguments.limit);
    let (_monitor, mut client) = connect::monitored(&arguments.nodes, &Stderr)?;
    let mut images = reference.look_up(&mut client, limit + 1)?;
    match reference {
        ImageReference::Path(path) if images.is_empty() => images = match_local_file(&mut client, path, limit + 1)?,
        ImageReference::Id(image) if images.is_empty() => note_results(&mut client, image)?,
        _ => {}
    }
    if images.is_empty() {
        return Err(reference.unknown());
    }
    if images.len() > limit {
        note!("More images have this path; --limit shows older ones.");
    }
    images.truncate(limit);
    if arguments.json {
        return images.iter().rev().try_for_each(|image| show_json(&mut client, image));
    }
    // Results and forwards have the same path, and are printed below their image.
    let mut shown = BTreeSet::new();
    images.iter().rev().try_for_each(|image| show(&mut client, image, &mut shown))
}

/// Finds the images of a local file. A sender's file has a longer path than its image, and a receiver's has the place
/// in front of its name.
fn match_local_file(client: &mut Client, path: &str, count: usize) -> Result<Vec<FoundImage>, Failure> {
    let file = path.rsplit('/').next().unwrap_or(path);
    let received = file.split_once('-').filter(|(digits, _)| digits.len() == 12);
    let received = received.and_then(|(digits, name)| Some((digits.parse::<u64>().ok()?, name)));
    let fits = |image: &FoundImage| {
        path.ends_with(&format!("/{}", image.description.shown()))
            || received.is_some_and(|(place, name)| {
                image.description.name() == name && image.receivers.iter().any(|at| at.place.0 == place)
            })
    };
    let mut query = Query::everywhere();
    query.path = received.map_or(file, |(_, name)| name).to_owned();
    query.is_exact = true;
    query.is_backwards = true;
    let mut images = Vec::new();
    if query.path.is_empty() || query.path == path || query.check().is_err() {
        return Ok(images);
    }
    let mut search = PagedSearch::new(query);
    while images.len() < count
        && let Some(image) = search.next(client)?
    {
        images.extend(Some(image).filter(fits));
    }
    if !images.is_empty() {
        note!("No image has this whole path. These fit its end; compare their senders and times.");
    }
    Ok(images)
}

/// Points out the results of an image. A result may outlive its input, whose id it has as a label.
fn note_results(client: &mut Client, input: ImageId) -> Result<(), Failure> {
    let mut query = Query::everywhere();
    query.details = details::from_labels(&[format!("input={input}")])?;
    for result in client.find_first(&query, RELATED_MAX)? {
        note!("Image {} from {} names {input} as its input.", result.image, result.sender);
    }
    Ok(())
}

fn show_json(client: &mut Client, image: &FoundImage) -> Result<(), Failure> {
    let mut line = json_of(image);
    for (kind, records) in
        [("inputs", image.input.as_slice()), ("results", &image.results), ("forwards", &image.forwards)]
    {
        line[kind] = at_records(client, records)?.iter().map(json_of).collect();
    }
    let family = client.family_of(std::slice::from_ref(image))?;
    line["family"] = family.iter().filter(|member| member.record != image.record).map(json_of).collect();
    say!("{line}");
    Ok(())
}

/// Prints the image and its family, apart from the members that are `shown`.
fn show(client: &mut Client, image: &FoundImage, shown: &mut BTreeSet<LogIndex>) -> Result<(), Failure> {
    if !shown.insert(image.record) {
        return Ok(());
    }
    print("", "image", image);
    if let Some(record) = image.input.filter(|record| shown.insert(*record)) {
        match at_records(client, &[record])?.first() {
            Some(input) => print("  ", "input", input),
            None => say!("  1 input: gone, or not shown to your key"),
        }
    }
    let family = client.family_of(std::slice::from_ref(image))?;
    for member in family.iter().filter(|member| shown.insert(member.record)) {
        let kind = match member.input {
            _ if member.record == image.original_record => "original",
            Some(_) => "result",
            None => "forward",
        };
        print("  ", kind, member);
    }
    let hidden =
        BTreeSet::from_iter(image.results.iter().chain(&image.forwards).filter(|record| !shown.contains(record)));
    if !hidden.is_empty() {
        say!("  {}: gone, or not shown to your key", counted(hidden.len() as u64, "other image"));
    }
    Ok(())
}

fn print(indent: &str, kind: &str, image: &FoundImage) {
    let copy = (image.original != image.image).then(|| format!(", a forward of {}", image.original));
    say!(
        "{indent}{kind} {}: {}, {} from {}, accepted {}{}",
        image.image,
        printable(image.description.shown()),
        counted(image.fingerprint.length, "byte"),
        details::sender(&image.sender, image.description.details()),
        local_time::format(image.accepted_ms),
        copy.unwrap_or_default()
    );
    if image.is_damaged {
        say!("{indent}  {}: no node has its bytes any more", if image.is_erased { "erased" } else { "lost" });
    } else if let Some(holders) = &image.holders {
        say!("{indent}  {}", text_of_holders(holders));
    }
    for at in &image.receivers {
        say!("{indent}  {}", printable(&text_of(at)));
    }
}

fn text_of_holders(holders: &[NodeId]) -> String {
    match holders {
        [] => "stored only on nodes that are gone, or have lost their data; see `helio status`".to_owned(),
        nodes => format!("stored on {}", Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(" ")),
    }
}

fn text_of(at: &Whereabouts) -> String {
    let fate = match at.fate {
        Fate::Waiting if is_remote(&at.name) => "waiting for the link".to_owned(),
        Fate::Gone if is_remote(&at.name) => "no longer in this cluster's outbox; ask the other cluster".to_owned(),
        Fate::Gone => "received or deleted, and not retained".to_owned(),
        Fate::Deleted => "deleted before it was received".to_owned(),
        fate if at.since_ms == 0 => fate.to_string(),
        fate @ (Fate::Waiting | Fate::Leased) => format!("{fate} since {}", local_time::format(at.since_ms)),
        fate => format!("{fate} {}", local_time::format(at.since_ms)),
    };
    let parts = [
        Some(fate),
        (at.place.0 > 0).then(|| format!("place {}", at.place)),
        (at.attempts > 0).then(|| counted(at.attempts.into(), "attempt")),
        (!at.worker.is_empty())
            .then(|| format!("{} {}", if at.fate == Fate::Received { "by" } else { "worker" }, at.worker)),
        (!at.reason.is_empty())
            .then(|| format!("last reason: {}", Vec::from_iter(at.reason.split_whitespace()).join(" "))),
    ];
    format!("{}: {}", at.name, Vec::from_iter(parts.into_iter().flatten()).join(", "))
}

fn json_of(image: &FoundImage) -> Value {
    let receivers = Value::from_iter(image.receivers.iter().map(history::json_of_fate));
    let holders = image.holders.as_ref().map(|nodes| Value::from_iter(nodes.iter().map(|node| node.0)));
    history::add_image_to_json(json!({ "receivers": receivers, "holders": holders }), image)
}
