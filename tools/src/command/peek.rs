//! `helio peek`: lists the images that wait for a receiver, or copies one of them into a file. All stay in the inbox.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use admin::access::connect::{self, Nodes};
use admin::inboxes::failed::{has_failed, may_have_more_failed, require_pool};
use admin::text::details;
use admin::text::numbers::{counted, grouped};
use admin::text::utc_time::{self, age};
use clap::Args;
use heliograph::{Client, Details};
use proto::checksum::{crc64, crc64_combine};
use proto::ids::InboxSeq;
use proto::inboxes::WaitingImage;
use serde_json::json;

use crate::output::new_file::NewFile;
use crate::terminal::exit::{Cause, Failure};
use crate::terminal::notices::Stderr;
use crate::terminal::table::Table;

#[derive(Args, Debug)]
#[command(after_help = "\
The receiver still gets every image, in order. `helio find` also shows received images.

Examples:
  helio peek gallery --label verdict=bad
  helio peek detect --failed
  helio peek gallery 17 --out copy.jpg")]
pub struct PeekArguments {
    /// The inbox or pool.
    pub name: String,
    /// Copy the image at this place of the inbox. Without it, all are listed.
    #[arg(value_name = "PLACE")]
    pub place: Option<u64>,
    /// The file for the copy; it must not exist yet. - means standard output.
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// List only images with this label; may be repeated, and all must match.
    #[arg(long = "label", value_name = "KEY=VALUE", conflicts_with = "place")]
    pub labels: Vec<String>,
    /// List only the failed images of a pool: its dead-letter queue.
    #[arg(long, conflicts_with = "place")]
    pub failed: bool,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each image.
    #[arg(long)]
    pub json: bool,
}

/// Lists, or copies one image.
pub fn run(arguments: &PeekArguments) -> Result<(), Failure> {
    let wanted = details::from_labels(&arguments.labels)?;
    let (_monitor, mut client) = connect::monitored(&arguments.nodes, &Stderr)?;
    match (arguments.place, &arguments.out) {
        (None, None) => list(&mut client, arguments, &wanted),
        (Some(place), Some(out)) => {
            let before = InboxSeq(place.saturating_sub(1));
            let page = client.waiting(&arguments.name, before, true)?;
            let Some(image) = page.images.first().filter(|image| image.seq.0 == place) else {
                let text = format!("no image waits at place {place} for '{0}': see `helio peek {0}`", arguments.name);
                return Err(Failure::new(Cause::Refused, text));
            };
            if is_erased(image) {
                return Err(Failure::new(Cause::Refused, format!("the image at place {place} was erased")));
            }
            if out == Path::new("-") {
                return copy(&mut client, &arguments.name, image, &mut io::stdout().lock());
            }
            save(out, |file| copy(&mut client, &arguments.name, image, file))
        }
        _ => {
            let text = "to copy an image, give both its place and --out FILE; --out - writes it to standard output";
            Err(Failure::new(Cause::Usage, text))
        }
    }
}

fn list(client: &mut Client, arguments: &PeekArguments, wanted: &Details) -> Result<(), Failure> {
    let now_ms = utc_time::now_ms();
    let mut page = client.waiting(&arguments.name, InboxSeq(0), true)?;
    let inbox = page.inbox.clone();
    if arguments.failed {
        require_pool(&inbox)?;
    }
    let mut matching = 0;
    let mut sealed = 0;
    let mut failed = 0;
    let mut head = vec!["place", "from", "name", "bytes", "waiting since", "modified", "type", "labels"];
    head.extend(inbox.pool.iter().flat_map(|_| ["stage", "attempts", "last reason"]));
    head.extend(inbox.order.iter().map(|_| "key"));
    loop {
        let mut table = Table::new(&head);
        // Images that come later are not listed, or a busy inbox would have no end.
        let is_listed = |image: &&WaitingImage| image.seq.0 <= inbox.acked.0 + inbox.images;
        failed += page.images.iter().filter(|image| has_failed(image)).count() as u64;
        for image in page.images.iter().filter(is_listed).filter(|image| !arguments.failed || has_failed(image)) {
            if image.details.is_withdrawn() {
                continue;
            }
            if !image.details.has_labels_of(wanted) {
                sealed += u64::from(image.name == seal::OUTER_NAME);
                continue;
            }
            matching += 1;
            if arguments.json {
                say!("{}", json_of(image));
            } else {
                table.row(row_of(image, now_ms).into_iter().take(head.len()).collect());
            }
        }
        if !table.is_empty() {
            say!("{}", table.render());
        }
        let goes_on = |last: &&WaitingImage| !arguments.failed || may_have_more_failed(&inbox, last, failed);
        let Some(last) = page.images.last().filter(|last| page.has_more() && is_listed(last) && goes_on(last)) else {
            break;
        };
        page = client.waiting(&arguments.name, last.seq, false)?;
    }
    if sealed > 0 {
        note!("helio: {} not listed: sealing hides the labels", counted(sealed, "sealed image"));
    }
    if !arguments.json {
        let images = counted(inbox.waiting_images(), "image");
        let bytes = counted(inbox.waiting_bytes(), "byte");
        let found = details::labels(wanted).map(|labels| format!("; {} with {labels}", grouped(matching)));
        let found = if arguments.failed { Some(format!("; {} failed", grouped(matching))) } else { found };
        say!("{images} waiting for '{}', {bytes}{}", arguments.name, found.unwrap_or_default());
    }
    Ok(())
}

fn is_erased(image: &WaitingImage) -> bool {
    details::is_erased(image.is_damaged, &image.details)
}

fn row_of(image: &WaitingImage, now_ms: u64) -> Vec<String> {
    let since = match image.is_damaged {
        true if is_erased(image) => "erased".to_owned(),
        true => "lost: no server has it any more".to_owned(),
        false => age(now_ms.saturating_sub(image.accepted_ms)),
    };
    let name = image.details.path().unwrap_or(&image.name);
    let shown = &image.details;
    let mut row = vec![
        image.seq.to_string(),
        details::sender(&image.sender, shown),
        name.to_owned(),
        grouped(image.fingerprint.length),
        since,
    ];
    let more = [details::modified(shown), shown.content_type().map(str::to_owned), details::labels(shown)];
    row.extend(more.map(|cell| cell.unwrap_or_else(|| "-".to_owned())));
    row.extend(match &image.work {
        Some(work) => {
            let words: Vec<&str> = work.reason.split_whitespace().collect();
            [
                work.stage.to_string(),
                work.attempts.to_string(),
                if words.is_empty() { "-".to_owned() } else { words.join(" ") },
            ]
        }
        None => ["fresh", "0", "-"].map(str::to_owned),
    });
    row.extend(
        image.turn.iter().map(|turn| format!("{:?}{}", turn.key, if turn.stops_key { ", stopped" } else { "" })),
    );
    row
}

fn json_of(image: &WaitingImage) -> serde_json::Value {
    let line = json!({
        "place": image.seq.0, "image": image.image.to_string(), "from": image.sender, "name": image.name,
        "bytes": image.fingerprint.length, "checksum": format!("{:016x}", image.fingerprint.checksum),
        "accepted_ms": image.accepted_ms, "is_damaged": image.is_damaged, "is_erased": is_erased(image),
        "work": image.work.as_ref().map(|work| json!({
            "stage": work.stage.to_string(), "attempts": work.attempts, "reason": work.reason,
        })),
        "turn": image.turn.as_ref().map(|turn| json!({ "order_key": turn.key, "stops_key": turn.stops_key })),
    });
    details::add_to_json(line, "path", &image.details)
}

/// Writes a new file, which has its name only once it is whole and durable: the user may delete the image next.
fn save(path: &Path, write: impl FnOnce(&mut File) -> Result<(), Failure>) -> Result<(), Failure> {
    let failed = |error: io::Error| {
        let remedy = if error.kind() == ErrorKind::AlreadyExists { "; name another file" } else { "" };
        Failure::new(Cause::File, format!("{}: {error}{remedy}", path.display()))
    };
    if path.symlink_metadata().is_ok() {
        return Err(failed(rustix::io::Errno::EXIST.into()));
    }
    let folder = path.parent().filter(|folder| *folder != Path::new("")).unwrap_or(Path::new("."));
    let mut copy = NewFile::in_folder(folder).map_err(failed)?;
    write(copy.file())?;
    copy.publish(path).map_err(failed)
}

/// Copies an image piece by piece, and compares its checksum at the end.
fn copy(client: &mut Client, name: &str, image: &WaitingImage, out: &mut impl Write) -> Result<(), Failure> {
    let mut done = 0;
    let mut checksum = 0;
    while done < image.fingerprint.length {
        let piece = client.peek(name, image.seq, done)?;
        if piece.is_empty() {
            break;
        }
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

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write;

    use super::save;
    use crate::terminal::exit::{Cause, Failure};

    #[test]
    fn copy_has_its_name_only_when_whole_and_replaces_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.jpg");
        for outcome in [Ok(()), Err(Failure::new(Cause::Failed, "cut off"))] {
            let saved = save(&path, |file| {
                file.write_all(b"copy").unwrap();
                assert!(!path.exists(), "a kill would leave a part of the picture");
                fs::write(&path, "other").unwrap();
                outcome
            });
            assert!(saved.is_err());
            assert!(save(&path, |_| unreachable!()).unwrap_err().text.contains("name another file"));
            assert_eq!(fs::read(&path).unwrap(), b"other");
            fs::remove_file(&path).unwrap();
            assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
        }
    }
}
