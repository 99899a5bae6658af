//! `helio peek`: lists the images that wait for a receiver, or copies one of them into a file. All stay in the inbox.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;
use client::Client;
use proto::checksum::{crc64, crc64_combine};
use proto::ids::InboxSeq;
use proto::inboxes::WaitingImage;
use serde_json::json;

use super::list::age;
use crate::connect::{self, Nodes, Watch};
use crate::exit::{Cause, Failure};
use crate::table::{Table, counted, grouped};

#[derive(Args, Debug)]
#[command(after_help = "\
The receiver does not notice: it still gets every image, in order.

Examples:
  helio peek gallery
  helio peek gallery 17 --out photo.jpg
  helio peek gallery 17 --out - | display")]
pub struct PeekArguments {
    /// The receiver.
    pub name: String,
    /// Copy the image at this place of the inbox. Without it, all are listed.
    #[arg(value_name = "PLACE")]
    pub place: Option<u64>,
    /// The file for the copy; it must not exist yet. - means standard output.
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each image.
    #[arg(long)]
    pub json: bool,
}

/// Lists, or copies one image.
pub fn run(arguments: &PeekArguments) -> Result<(), Failure> {
    let _watch = Watch::start(&arguments.nodes, |text| note!("{text}"))?;
    let mut client = Client::new(connect::options(&arguments.nodes)?).map_err(|error| connect::failure(&error))?;
    match (arguments.place, &arguments.out) {
        (None, None) => list(&mut client, arguments),
        (Some(place), Some(out)) => {
            let before = InboxSeq(place.saturating_sub(1));
            let page = client.waiting(&arguments.name, before, true).map_err(|error| connect::failure(&error))?;
            let Some(image) = page.images.first().filter(|image| image.seq.0 == place) else {
                let text = format!("no image waits at place {place} for '{0}': see `helio peek {0}`", arguments.name);
                return Err(Failure::new(Cause::Refused, text));
            };
            if out == Path::new("-") {
                return copy(&mut client, &arguments.name, image, &mut io::stdout().lock());
            }
            let failed = |error| Failure::new(Cause::File, format!("{}: {error}", out.display()));
            let mut file = OpenOptions::new().write(true).create_new(true).open(out).map_err(failed)?;
            let copied = copy(&mut client, &arguments.name, image, &mut file);
            if copied.is_err() {
                // Part of a picture is worse than none.
                let _ = fs::remove_file(out);
            }
            copied
        }
        _ => {
            let text = "to copy an image, give both its place and --out FILE; --out - writes it to standard output";
            Err(Failure::new(Cause::Usage, text))
        }
    }
}

fn list(client: &mut Client, arguments: &PeekArguments) -> Result<(), Failure> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
    let mut page = client.waiting(&arguments.name, InboxSeq(0), true).map_err(|error| connect::failure(&error))?;
    let (images, bytes) = (page.inbox.images, page.inbox.bytes);
    loop {
        let mut table = Table::new(&["place", "from", "name", "bytes", "waiting since"]);
        for image in &page.images {
            if arguments.json {
                say!("{}", json_of(image));
                continue;
            }
            let since = match image.is_damaged {
                true => "lost: no server has it any more".to_owned(),
                false => age(now_ms.saturating_sub(image.accepted_ms)),
            };
            let (place, length) = (image.seq.to_string(), grouped(image.fingerprint.length));
            table.row(vec![place, image.sender.clone(), image.name.clone(), length, since]);
        }
        if !table.is_empty() {
            say!("{}", table.render());
        }
        let Some(last) = page.images.last().filter(|_| page.has_more()) else { break };
        page = client.waiting(&arguments.name, last.seq, false).map_err(|error| connect::failure(&error))?;
    }
    if !arguments.json {
        say!("{} waiting for '{}', {}", counted(images, "image"), arguments.name, counted(bytes, "byte"));
    }
    Ok(())
}

fn json_of(image: &WaitingImage) -> serde_json::Value {
    json!({
        "place": image.seq.0, "image": image.image.to_string(), "from": image.sender, "name": image.name,
        "bytes": image.fingerprint.length, "checksum": format!("{:016x}", image.fingerprint.checksum),
        "accepted_ms": image.accepted_ms, "is_damaged": image.is_damaged,
    })
}

/// Copies an image piece by piece, and compares its checksum at the end.
fn copy(client: &mut Client, name: &str, image: &WaitingImage, out: &mut impl Write) -> Result<(), Failure> {
    let (mut done, mut checksum) = (0, 0);
    while done < image.fingerprint.length {
        let piece = client.peek(name, image.seq, done).map_err(|error| connect::failure(&error))?;
        out.write_all(&piece).map_err(|error| Failure::new(Cause::File, format!("cannot write the image: {error}")))?;
        checksum = crc64_combine(checksum, crc64(&piece), piece.len() as u64);
        done += piece.len() as u64;
    }
    let flushed = out.flush().map_err(|error| Failure::new(Cause::File, format!("cannot write the image: {error}")));
    if done != image.fingerprint.length || checksum != image.fingerprint.checksum {
        return Err(Failure::new(Cause::Failed, "the image changed while it was read; try again"));
    }
    flushed
}
