//! `helio find`: lists or saves the images of an inbox that wait or are retained. All stay where they are.

mod saving;

use std::path::{Path, PathBuf};

use clap::Args;
use client::file_name::printable_path;
use client::{Client, FoundImage};
use serde_json::json;

use self::saving::Saver;
use super::filters::{self, Filters};
use crate::connect::{self, Nodes};
use crate::exit::{Cause, Failure, is_output_closed};
use crate::history::{self, Search};
use crate::table::{Table, counted, grouped};
use crate::{details, when};

/// A longer list is printed as several tables.
const ROWS_MAX: u64 = 1000;
const HEAD: [&str; 8] = ["place", "image", "state", "accepted", "from", "name", "bytes", "labels"];

#[derive(Args, Debug)]
#[command(after_help = "\
Searches the images that wait for NAME, and the received ones that it retains. The receiver does not notice.

With --out each becomes a file, named as by `helio inbox` (000000000017-cat.png). No file is replaced, and one that is there \
already is not saved twice. The exit code is 16 if some images had no bytes any more, and 18 if some stayed sealed; the others \
are saved.

Examples:
  helio find detect --since yesterday --label serial=4711 --out found
  helio find gallery --path '*.tif' --sender camera-1
  helio find gallery --state received --newest --limit 10")]
pub struct FindArguments {
    /// The receiver.
    pub name: String,
    /// Begin with the newest image.
    #[arg(long)]
    pub newest: bool,
    /// End after so many images.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Save the images in this directory; created if missing.
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// File with the private keys for sealed images [default: ~/.config/heliograph/NAME.seal-key, if it exists]
    #[arg(long, requires = "out", value_name = "FILE")]
    pub seal_key: Option<PathBuf>,
    /// Save sealed images that cannot be opened as they are.
    #[arg(long, requires = "out")]
    pub keep_sealed: bool,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each image.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub filters: Filters,
}

/// Searches, and lists or saves.
pub fn run(arguments: &FindArguments) -> Result<(), Failure> {
    let mut query = arguments.filters.query(&arguments.name)?;
    query.is_backwards = arguments.newest;
    let (_watch, mut client) = connect::watched(&arguments.nodes)?;
    query.inbox = client.inbox(&arguments.name)?.inbox;
    filters::explain(&mut client, &query)?;
    match &arguments.out {
        Some(folder) => save(&mut client, arguments, Search::new(query), folder),
        None => list(&mut client, arguments, Search::new(query)),
    }
}

fn list(client: &mut Client, arguments: &FindArguments, mut search: Search) -> Result<(), Failure> {
    let mut table = Table::new(&HEAD);
    let mut images = 0;
    let mut bytes = 0;
    while Some(images) != arguments.limit
        && !is_output_closed()
        && let Some(image) = search.next(client)?
    {
        images += 1;
        bytes += image.fingerprint.length;
        if arguments.json {
            say!("{}", json_of(&image));
            continue;
        }
        table.row(row_of(&image));
        if images.is_multiple_of(ROWS_MAX) {
            say!("{}", std::mem::replace(&mut table, Table::new(&HEAD)).render());
        }
    }
    if !table.is_empty() {
        say!("{}", table.render());
    }
    if !arguments.json {
        say!("{} found, {}", counted(images, "image"), counted(bytes, "byte"));
    }
    Ok(())
}

fn save(client: &mut Client, arguments: &FindArguments, mut search: Search, folder: &Path) -> Result<(), Failure> {
    let key_file = connect::own_seal_key(arguments.seal_key.as_deref(), &arguments.name)?;
    let saver = Saver::new(folder, key_file.as_deref(), arguments.keep_sealed)?;
    let mut found = 0;
    let mut saved = 0;
    let mut first_cause = None;
    while Some(found) != arguments.limit
        && let Some(mut image) = search.next(client)?
    {
        found += 1;
        let file = match saver.save(client, &mut image) {
            Err(failure) if matches!(failure.cause, Cause::Damaged | Cause::Sealed) => {
                note!("place {}: {failure}", image.place());
                first_cause = first_cause.or((!image.is_erased).then_some(failure.cause));
                None
            }
            file => Some(file?),
        };
        saved += u64::from(file.is_some());
        if arguments.json {
            let mut line = json_of(&image);
            line["file"] = json!(file.as_deref().map(Path::to_string_lossy));
            say!("{line}");
        } else if let Some(file) = file {
            let more = details::after_comma(image.description.details());
            say!("{}: from {}, image {}{more}", printable_path(&file), image.sender, image.image);
        }
    }
    let summary = format!("{} of {} saved", grouped(saved), counted(found, "image"));
    if let Some(cause) = first_cause {
        return Err(Failure::new(cause, summary));
    }
    if !arguments.json {
        say!("{summary}");
    }
    Ok(())
}

fn row_of(image: &FoundImage) -> Vec<String> {
    let fate = image.receivers.first().map(|at| at.fate).unwrap_or_default();
    let state = match (image.is_erased, image.is_damaged) {
        (true, _) => "erased".to_owned(),
        (false, true) => format!("{fate}, lost"),
        (false, false) => fate.to_string(),
    };
    vec![
        image.place().to_string(),
        image.image.to_string(),
        state,
        when::show(image.accepted_ms),
        details::sender(&image.sender, image.description.details()),
        image.description.shown().to_owned(),
        grouped(image.fingerprint.length),
        details::labels(image.description.details()).unwrap_or_else(|| "-".to_owned()),
    ]
}

fn json_of(image: &FoundImage) -> serde_json::Value {
    history::image_added_to(image.receivers.first().map(history::json_of_fate).unwrap_or_default(), image)
}
