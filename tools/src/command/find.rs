//! `helio find`: lists or saves images that wait or are retained. All stay where they are.

#[cfg(feature = "engine")]
mod archived;
mod save;
mod source;

use std::path::{Path, PathBuf};

use admin::access::connect::{self, Nodes};
use admin::inboxes::filters::{self, Filters, parse_label_key};
use admin::inboxes::history::{self, PagedSearch};
use admin::text::details::{self, SidecarFormat};
use admin::text::local_time;
use admin::text::numbers::{counted, grouped};
use clap::Args;
use heliograph::files::file_name::printable_path;
use heliograph::{Fate, FoundImage, Layout, Whereabouts};
use serde_json::json;

use self::save::ImageSaver;
use self::source::{ClusterSearch, SearchSource};
use crate::terminal::exit::{Cause, Failure, is_output_closed};
use crate::terminal::notices::Stderr;
use crate::terminal::table::Table;

/// A longer list is printed as several tables.
const ROWS_MAX: u64 = 1000;
/// The table's header. A search of one inbox leaves out the first column.
const HEAD: [&str; 9] = ["inbox", "place", "image", "state", "accepted", "from", "name", "bytes", "labels"];

#[derive(Args, Debug)]
#[command(after_help = "\
This searches the images that wait in an inbox and those that it retains, without affecting its receiver. With \
--out, it saves them as `helio inbox` would, and never replaces a file.

Examples:
  helio find detect --since yesterday --label serial=4711 --out found
  helio find --everywhere --path '*.tif' --newest --limit 10
  helio find --archive s3://plant/images --latest=review,verdict --label verdict=fail

Manual: docs/guides/history.md, docs/guides/archive.md")]
pub struct FindArguments {
    /// The inbox or pool.
    #[arg(required_unless_present_any = ["everywhere", "archive"])]
    pub name: Option<String>,
    /// Search all inboxes that your key may read. An image is listed once for each inbox that has it.
    #[arg(long, conflicts_with = "name")]
    pub everywhere: bool,
    /// Search this archive instead: s3://BUCKET/PREFIX or a directory. It needs no cluster.
    #[arg(long, value_name = "ARCHIVE", conflicts_with_all = ["name", "everywhere"])]
    pub archive: Option<PathBuf>,
    /// Take each archived image once, at its last stage. --label then tests the newest stage that set the label. With
    /// --latest=review,verdict, a filter on either label tests `review` if any stage set it, and otherwise `verdict`.
    /// Write the labels after `=`, without a space.
    #[arg(long, requires = "archive", conflicts_with_all = ["name", "everywhere"])]
    #[arg(value_name = "LABEL,...", num_args = 0..=1, require_equals = true, value_delimiter = ',', value_parser = parse_label_key)]
    pub latest: Option<Vec<String>>,
    /// Begin with the newest image.
    #[arg(long)]
    pub newest: bool,
    /// Stop after this many images.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Save the images in this directory; created if missing. The default file name begins with the place, so an image
    /// that a later run finds in another inbox is saved again; --layout '{path}' avoids that.
    #[arg(long, value_name = "DIR", help_heading = "Saving files")]
    pub out: Option<PathBuf>,
    /// Make the path of each file from a template, as `helio inbox` does: '{origin}/{label.verdict}/{name}'.
    #[arg(long, requires = "out", value_name = "TEMPLATE", help_heading = "Saving files")]
    pub layout: Option<Layout>,
    /// Write each image's sender, path, time, type and labels beside it, to FILE.json.
    #[arg(
        long,
        requires = "out",
        value_enum,
        ignore_case = true,
        value_name = "FORMAT",
        help_heading = "Saving files"
    )]
    pub sidecar: Option<SidecarFormat>,
    /// File with the private keys for sealed images [default: ~/.config/heliograph/NAME.seal-key, if it exists]
    #[arg(long, requires = "out", value_name = "FILE", help_heading = "Saving files")]
    pub seal_key: Option<PathBuf>,
    /// If a sealed image cannot be opened, save it encrypted.
    #[arg(long, requires = "out", help_heading = "Saving files")]
    pub keep_sealed: bool,
    /// Print one JSON object for each image.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub filters: Filters,
    #[command(flatten)]
    pub nodes: Nodes,
}

/// Searches, and lists or saves.
pub fn run(arguments: &FindArguments) -> Result<(), Failure> {
    let filters = &arguments.filters;
    let mut query = match &arguments.name {
        Some(name) => filters.query(name)?,
        None if arguments.everywhere => filters.query_everywhere()?,
        None => filters.query_of_archive()?,
    };
    query.is_backwards = arguments.newest;
    let show = |source: &mut dyn SearchSource| match &arguments.out {
        Some(folder) => save(source, arguments, folder),
        None => list(source, arguments),
    };
    if let Some(address) = &arguments.archive {
        #[cfg(feature = "engine")]
        return archived::search(address, &arguments.nodes, &query, arguments.latest.as_deref(), show);
        #[cfg(not(feature = "engine"))]
        return Err(crate::terminal::exit::needs_full_program());
    }
    let (_monitor, mut client) = connect::monitored(&arguments.nodes, &Stderr)?;
    if let Some(name) = &arguments.name {
        query.inbox = client.inbox(name)?.inbox;
    }
    filters::explain(&mut client, &query, &Stderr)?;
    let search = if arguments.everywhere { PagedSearch::in_all(query) } else { PagedSearch::new(query) };
    show(&mut ClusterSearch { client, search })
}

fn list(source: &mut dyn SearchSource, arguments: &FindArguments) -> Result<(), Failure> {
    let skipped = usize::from(arguments.name.is_some());
    let head = &HEAD[skipped..];
    let mut table = Table::new(head);
    let mut images = 0;
    let mut erased = 0;
    let mut bytes = 0;
    while Some(images) != arguments.limit
        && !is_output_closed()
        && let Some(image) = source.next()?
    {
        images += 1;
        if image.is_erased {
            erased += 1;
        } else {
            bytes += image.fingerprint.length;
        }
        if arguments.json {
            for at in &image.receivers {
                say!("{}", json_of(source, &image, at));
            }
            continue;
        }
        for at in &image.receivers {
            table.row(row_of(source, &image, at).split_off(skipped));
        }
        if images.is_multiple_of(ROWS_MAX) {
            say!("{}", std::mem::replace(&mut table, Table::new(head)).render());
        }
    }
    if !table.is_empty() {
        say!("{}", table.render());
    }
    if !arguments.json {
        let more =
            if erased > 0 { format!(", and the {} of erased ones", counted(erased, "place")) } else { String::new() };
        say!("{} found, {}{more}", counted(images - erased, "image"), counted(bytes, "byte"));
    }
    Ok(())
}

fn save(source: &mut dyn SearchSource, arguments: &FindArguments, folder: &Path) -> Result<(), Failure> {
    let mut saver = ImageSaver::new(folder, arguments.keep_sealed)?;
    if arguments.layout.is_some() || arguments.sidecar.is_some() {
        saver = saver.with_export(arguments.layout.clone(), arguments.sidecar.is_some())?;
    }
    if let Some(name) = &arguments.name {
        saver.use_keys(arguments.seal_key.as_deref(), name)?;
    }
    let mut found = 0;
    let mut saved = 0;
    let mut first_cause = None;
    while Some(found) != arguments.limit
        && let Some(mut image) = source.next()?
    {
        // What waits only for a link cannot be read.
        image.receivers.retain(|at| at.place.0 > 0);
        let Some(at) = image.receivers.first().cloned() else { continue };
        saver.use_keys(arguments.seal_key.as_deref(), &at.name)?;
        found += 1;
        let file = match saver.save(source, &mut image) {
            Err(failure) if matches!(failure.cause, Cause::Damaged | Cause::Sealed) => {
                let inbox = if arguments.everywhere { format!("{}, ", at.name) } else { String::new() };
                note!("{inbox}place {}: {failure}", at.place);
                if !image.is_erased {
                    first_cause.get_or_insert(failure.cause);
                }
                None
            }
            file => Some(file?),
        };
        saved += u64::from(file.is_some());
        if arguments.json {
            let mut line = json_of(source, &image, &at);
            line["file"] = json!(file.as_deref().map(Path::to_string_lossy));
            say!("{line}");
        } else if let Some(file) = file {
            let more = details::text_suffix(image.description.details());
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

fn row_of(source: &dyn SearchSource, image: &FoundImage, at: &Whereabouts) -> Vec<String> {
    let fate = at.fate;
    let state = match (image.is_erased, image.is_damaged) {
        _ if source.object().is_some() => archived_state(image).to_owned(),
        (true, _) => "erased".to_owned(),
        (false, true) => format!("{fate}, lost"),
        (false, false) if fate == Fate::Received && !at.worker.is_empty() => format!("{fate} by {}", at.worker),
        (false, false) => fate.to_string(),
    };
    vec![
        at.name.clone(),
        if at.place.0 > 0 { at.place.to_string() } else { "-".to_owned() },
        image.image.to_string(),
        state,
        local_time::format(image.accepted_ms),
        details::sender(&image.sender, image.description.details()),
        image.description.shown().to_owned(),
        grouped(image.fingerprint.length),
        details::labels(image.description.details()).unwrap_or_else(|| "-".to_owned()),
    ]
}

fn json_of(source: &dyn SearchSource, image: &FoundImage, at: &Whereabouts) -> serde_json::Value {
    let mut line = history::add_image_to_json(history::json_of_fate(at), image);
    // A search in an archive also prints `object`, the name of the image's object.
    if let Some(object) = source.object() {
        line["object"] = json!(object);
        line["state"] = json!(archived_state(image));
        // An archived image has no log index, and a row of 0.4.0 has no original.
        line["index"] = json!(null);
        line["original"] = json!(source.knows_original().then(|| image.original.to_string()));
    }
    line
}

fn archived_state(image: &FoundImage) -> &'static str {
    if image.is_damaged { "missing" } else { "archived" }
}
