//! `helio link`: manages the links to the clusters to which this one sends images.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use admin::access::connect::{self, Nodes};
use admin::status::survey;
use admin::text::numbers::{counted, grouped};
use admin::text::utc_time::{age, now_ms};
use clap::{Args, Subcommand};
use heliograph::files::text_file;
use heliograph::{Client, ClientError, find_link, warn_if_public};
use proto::client::RelayStatus;
use proto::ids::ClusterId;
use proto::inboxes::InboxStatus;
use proto::links::{Link, LinkAction, is_outbox, link_of, set_aside_prefix};
use proto::refusal::Refusal;
use serde_json::json;

use crate::terminal::exit::{Cause, Failure};
use crate::terminal::notices::{Stderr, warn_if_outdated};
use crate::terminal::table::Table;

/// While images wait, their rate is measured for this long.
const RATE_TIME: Duration = Duration::from_secs(1);

#[derive(Subcommand, Debug)]
pub enum LinkCommand {
    /// Link another cluster, or update its addresses, key file and size limit
    #[command(after_help = "\
Images for `gallery@east` wait in this cluster until `east` has accepted them, for days if need be. `east` \
delivers them to its own receivers, and never sends them on.

Examples (link a cluster, and send an image to it):
  helio link add east 10.1.0.1:7400
  helio register gallery@east
  helio send cat.png --to gallery@east

Manual: docs/guides/routes-and-links.md")]
    Add(LinkAddArguments),
    /// List the links, what waits for each, and what the other cluster answers
    List(LinkListArguments),
    /// Accept no new images for a cluster; those that wait are still sent
    #[command(after_help = "\
Examples:
  helio link remove east
  helio link remove east --nodes 10.0.0.1:7400")]
    Remove(LinkNameArguments),
    /// Link a cluster again after one of the two was recreated or restored from a backup
    #[command(after_help = "\
Run this when `helio link list` asks for it. Images that the other cluster had accepted without this one knowing \
then arrive twice.

Examples:
  helio link reset east 10.1.0.1:7400
  helio link reset east 10.1.0.1:7400 --access west.pem

Manual: docs/guides/routes-and-links.md, docs/reference/guarantees.md")]
    Reset(LinkAddArguments),
    /// Forget a cluster that sent images to this one and is gone
    #[command(after_help = "\
Examples:
  helio link forget west
  helio link forget 5f1c09ab5f1c09ab5f1c09ab5f1c09ab")]
    Forget(LinkNameArguments),
}

/// `helio link add` and `helio link reset`.
#[derive(Args, Debug)]
pub struct LinkAddArguments {
    /// What this cluster calls the other one; at most 32 characters.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Where clients reach any node of the other cluster. The nodes of this one must reach it, too.
    #[arg(value_name = "HOST:PORT")]
    pub address: String,
    /// The key file that the other cluster made for this one with `helio keys client NAME --link`, if it has keys.
    #[arg(long, value_name = "FILE")]
    pub access: Option<PathBuf>,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Images for another cluster wait in 16 outboxes, chosen by the sender's name. The columns are:
  places  the first and the last waiting image, for `helio link drop`
  sent    images that the other cluster has accepted since the sending node started
  answer  what the other cluster says, or why it cannot be reached

Examples:
  helio link list
  helio link list --json")]
pub struct LinkListArguments {
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each link.
    #[arg(long)]
    pub json: bool,
}

/// `helio link remove` and `helio link forget`.
#[derive(Args, Debug)]
pub struct LinkNameArguments {
    /// The link. `forget` also takes the id of a cluster, 32 hex digits.
    #[arg(value_name = "NAME")]
    pub name: String,
    #[command(flatten)]
    pub nodes: Nodes,
}

/// Runs the subcommand.
pub fn run(command: &LinkCommand) -> Result<(), Failure> {
    match command {
        LinkCommand::Add(arguments) => add(arguments, LinkAction::Add),
        LinkCommand::Reset(arguments) => add(arguments, LinkAction::Reset),
        LinkCommand::List(arguments) => list(arguments),
        LinkCommand::Remove(arguments) => remove(arguments),
        LinkCommand::Forget(arguments) => forget(arguments),
    }
}

/// Adds a link, or resets it.
fn add(arguments: &LinkAddArguments, action: LinkAction) -> Result<(), Failure> {
    let LinkAddArguments { name, address, access, nodes, json } = arguments;
    let unreadable = |error| Failure::new(Cause::File, format!("--access: {error}"));
    if let Some(path) = access {
        warn_if_public(path);
    }
    let access = access.as_deref().map(text_file::read).transpose().map_err(unreadable)?.unwrap_or_default();
    let (_monitor, mut client) = connect::monitored(nodes, &Stderr)?;
    let link = find_link(name, address, &access, nodes.deadline()).map_err(|error| match error {
        ClientError::Refused { refusal: Refusal::NotPermitted, .. } if access.is_empty() => {
            let text = format!("{name} admits only clusters with a key: make one there with `helio keys client NAME --link`, and name its file with --access");
            Failure::new(Cause::Refused, text)
        }
        error => error.into(),
    })?;
    let waiting: u64 = match action {
        LinkAction::Reset => outboxes(&mut client, name)?.iter().map(|outbox| outbox.images).sum(),
        _ => 0,
    };
    client.change_link(action, link.clone())?;
    if *json {
        say!("{}", json_of(&link));
        return Ok(());
    }
    say!("{name}: cluster {}, images up to {}", link.cluster, counted(link.image_bytes_max, "byte"));
    match action {
        LinkAction::Reset => {
            say!("{} waiting; those that {name} had accepted already arrive twice", counted(waiting, "image"))
        }
        _ => say!("Now register receivers, for example: helio register gallery@{name}"),
    }
    Ok(())
}

fn remove(arguments: &LinkNameArguments) -> Result<(), Failure> {
    let mut client = connect::client(&arguments.nodes)?;
    let link = Link { name: arguments.name.clone(), ..Link::default() };
    client.change_link(LinkAction::Remove, link)?;
    let images: u64 = outboxes(&mut client, &arguments.name)?.iter().map(|outbox| outbox.images).sum();
    let left = if images == 0 { String::new() } else { format!("; {} still to be sent", counted(images, "image")) };
    say!("{}: no new images are accepted{left}", arguments.name);
    Ok(())
}

/// Ends the sessions of a cluster that sent images to this one.
fn forget(arguments: &LinkNameArguments) -> Result<(), Failure> {
    let LinkNameArguments { name, nodes } = arguments;
    let mut client = connect::client(nodes)?;
    let known = client.link(name)?;
    let id = u128::from_str_radix(name, 16).ok().filter(|_| name.len() == 32).map(ClusterId);
    let Some(cluster) = known.map(|link| link.cluster).or(id) else {
        let text = format!("there is no link {name:?}; a cluster without one is named by its id, 32 hex digits");
        return Err(Failure::new(Cause::Usage, text));
    };
    let link = Link { name: "forgotten".to_owned(), cluster, ..Link::default() };
    client.change_link(LinkAction::Forget, link)?;
    say!("{name}: its sessions have ended. If it sends again, images may arrive twice");
    Ok(())
}

/// The outboxes of a link, or of all links.
fn outboxes(client: &mut Client, link: &str) -> Result<Vec<InboxStatus>, Failure> {
    let prefix = if link.is_empty() { "@".to_owned() } else { format!("@{link}/") };
    Ok(inboxes(client, &prefix)?.into_iter().filter(|inbox| is_outbox(&inbox.name)).collect())
}

fn inboxes(client: &mut Client, prefix: &str) -> Result<Vec<InboxStatus>, Failure> {
    let mut all = Vec::new();
    let mut after = String::new();
    loop {
        let page = client.inboxes(prefix, &after)?;
        after = page.inboxes.last().map(|last| last.name.clone()).unwrap_or_default();
        all.extend(page.inboxes);
        if !page.more {
            return Ok(all);
        }
    }
}

fn list(arguments: &LinkListArguments) -> Result<(), Failure> {
    let mut client = connect::client(&arguments.nodes)?;
    let links = client.links()?;
    warn_if_outdated(&mut client);
    let before = outboxes(&mut client, "")?;
    let began = Instant::now();
    if before.iter().any(|outbox| outbox.images > 0) {
        thread::sleep(RATE_TIME);
    }
    let outboxes = outboxes(&mut client, "")?;
    let seconds = began.elapsed().as_secs_f64();
    let relays = survey::relays(&connect::options(&arguments.nodes)?);
    for link in &links {
        let its: Vec<&InboxStatus> =
            outboxes.iter().filter(|outbox| link_of(&outbox.name) == Some(link.name.as_str())).collect();
        let sent = |all: &[InboxStatus]| -> u64 {
            all.iter().filter(|outbox| link_of(&outbox.name) == Some(&link.name)).map(|outbox| outbox.acked.0).sum()
        };
        let rate = sent(&outboxes).saturating_sub(sent(&before)) as f64 / seconds;
        let mut aside = inboxes(&mut client, &set_aside_prefix(&link.name))?;
        aside.retain(|inbox| inbox.images > 0);
        if arguments.json {
            let mut json = link_json(link, &its, rate, &relays);
            json["set_aside"] =
                aside.iter().map(|inbox| json!({ "name": inbox.name, "images": inbox.images })).collect();
            say!("{json}");
        } else {
            print(link, &its, rate, &relays);
            for InboxStatus { name, images, .. } in &aside {
                let images = counted(*images, "image");
                say!(
                    "{images} set aside, since a receiver wants them sealed: save them with `helio inbox {name}`, and send them again"
                );
            }
        }
    }
    if links.is_empty() && !arguments.json {
        say!("no links; `helio link add NAME HOST:PORT` adds one");
    }
    Ok(())
}

fn print(link: &Link, outboxes: &[&InboxStatus], rate: f64, relays: &BTreeMap<String, RelayStatus>) {
    let state = if link.is_open { "" } else { ", removed" };
    say!("{}{state}: cluster {} at {}", link.name, link.cluster, link.addresses.join(","));
    let mut table = Table::new(&["outbox", "waiting", "bytes", "places", "oldest", "sent", "answer"]);
    let mut waiting = 0;
    for outbox in outboxes {
        let relay = relays.get(&outbox.name);
        let is_wrong = relay.is_some_and(|relay| !relay.text.is_empty());
        if outbox.images == 0 && !is_wrong {
            continue;
        }
        waiting += outbox.images;
        let first = outbox.acked.0 + 1;
        let last = outbox.acked.0 + outbox.images;
        let answer = match relay {
            None => "no node sends it: is there a leader?".to_owned(),
            Some(relay) if relay.text.is_empty() => "accepted".to_owned(),
            Some(relay) => relay.text.clone(),
        };
        table.row(vec![
            outbox.name.clone(),
            grouped(outbox.images),
            grouped(outbox.bytes),
            if outbox.images == 0 { "-".to_owned() } else { format!("{first}-{last}") },
            if outbox.images == 0 { "-".to_owned() } else { age(now_ms().saturating_sub(outbox.oldest_ms)) },
            grouped(relay.map_or(0, |relay| relay.images)),
            answer,
        ]);
    }
    if waiting > 0 || !table.is_empty() {
        say!("{}", table.render());
        say!("{rate:.1} images a second arrive there");
    } else {
        say!("nothing waits");
    }
}

fn json_of(link: &Link) -> serde_json::Value {
    json!({
        "name": link.name, "cluster": link.cluster.to_string(), "addresses": link.addresses,
        "image_bytes_max": link.image_bytes_max, "open": link.is_open,
    })
}

fn link_json(
    link: &Link,
    outboxes: &[&InboxStatus],
    rate: f64,
    relays: &BTreeMap<String, RelayStatus>,
) -> serde_json::Value {
    let outbox_json = |outbox: &&InboxStatus| {
        let relay = relays.get(&outbox.name);
        json!({
            "outbox": outbox.name, "images": outbox.images, "bytes": outbox.bytes, "sent_upto": outbox.acked.0,
            "oldest_ms": (outbox.images > 0).then_some(outbox.oldest_ms), "up": relay.map(|relay| relay.up),
            "answer": relay.map(|relay| relay.text.clone()), "sent_images": relay.map(|relay| relay.images),
            "sent_bytes": relay.map(|relay| relay.bytes),
        })
    };
    let mut value = json_of(link);
    value["images"] = outboxes.iter().map(|outbox| outbox.images).sum::<u64>().into();
    value["bytes"] = outboxes.iter().map(|outbox| outbox.bytes).sum::<u64>().into();
    value["images_per_s"] = rate.into();
    value["outboxes"] = outboxes.iter().map(outbox_json).collect();
    value
}
