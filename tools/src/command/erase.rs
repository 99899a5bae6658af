//! `helio erase`: removes an image and its forwards for good, and says what remains.

use std::collections::BTreeSet;

use clap::Args;
use client::file_name::printable;
use client::{Client, ClientError, Fate, FoundImage, Query, Whereabouts};
use proto::error::Refusal;
use proto::finding::RELATED_MAX;
use proto::grants::Grant;
use proto::ids::LogIndex;
use proto::inboxes::InboxStatus;
use proto::links::is_remote;
use serde_json::json;

use super::reference::{Reference, ReferenceArguments, at_records};
use super::tightening::need_consent;
use crate::connect::{self, Nodes};
use crate::exit::{Cause, Failure};
use crate::history::{self, Search};
use crate::table::counted;

/// Images with one path that a command takes.
const IMAGES_MAX: usize = 10_000;

#[derive(Args, Debug)]
#[command(after_help = "\
With an administrator's key, or in a cluster without keys, the image leaves every inbox in which it waits or is retained, and \
so do its original and all replayed copies. Any other key erases them only in its own inboxes.

The command lists the places and asks; a script needs --yes. It cannot be undone. Results of the image stay, and so does what \
receivers and linked clusters have got. Freed disk blocks are not overwritten at once.

Examples:
  helio erase s109.1
  helio erase gallery 17 --yes
  helio erase DCIM/100/cat.png --all --yes")]
pub struct EraseArguments {
    #[command(flatten)]
    pub image: ReferenceArguments,
    /// If several images have that path, erase them all. Results have the path of their input.
    #[arg(long)]
    pub all: bool,
    /// Do not ask.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Lists, asks, erases and reports.
pub fn run(arguments: &EraseArguments) -> Result<(), Failure> {
    if arguments.image.is_number() {
        let text = "a plain number could mean another image: give its id (s109.1), its receiver and place, or ./NAME for a file";
        return Err(Failure::new(Cause::Usage, text));
    }
    let reference = arguments.image.read();
    let (_watch, mut client) = connect::watched(&arguments.nodes)?;
    let named = reference.look_up(&mut client, IMAGES_MAX + 1)?;
    if named.is_empty() {
        return Err(reference.unknown());
    }
    if named.len() > IMAGES_MAX {
        return Err(Failure::new(
            Cause::Refused,
            format!("more than {IMAGES_MAX} images have this path: name its folders, too"),
        ));
    }
    let grant = client.status()?.grant.filter(|grant| !grant.administer);
    let images = sharing_bytes(&mut client, &named)?;
    let places = places_of(&images, grant.as_ref());
    if places.is_empty() && grant.is_some() {
        return Err(Failure::new(Cause::Refused, "the image is in no inbox of your key: ask an administrator"));
    }
    for (image, at) in &places {
        note!(
            "{}, place {}: image {}, {}, {}",
            at.name,
            at.place,
            image.image,
            printable(image.description.shown()),
            at.fate
        );
    }
    if matches!(reference, Reference::Path(_)) {
        note!("Sealing hides paths, so no sealed image is among these: name those by their ids.");
    }
    let originals = named.iter().map(|image| image.original).collect::<BTreeSet<_>>().len() as u64;
    if originals > 1 && !arguments.all {
        return Err(Failure::new(
            Cause::Refused,
            format!("{originals} different images have this path: name one by its id, or add --all"),
        ));
    }
    need_consent(arguments.yes, &format!("Erase {} for good?", counted(originals, "image")), "nothing was erased")?;
    // Workers and replays went on while the user was thinking.
    let images = sharing_bytes(&mut client, &named)?;
    let mut report = Report { is_everywhere: grant.is_none(), ..Report::default() };
    if report.is_everywhere {
        named.iter().try_for_each(|image| client.erase(image).map(drop))?;
    }
    for (image, at) in places_of(&images, grant.as_ref()) {
        let is_erased = report.is_everywhere || erase_at(&mut client, image, at)?;
        if is_erased { &mut report.erased } else { &mut report.kept }.push(at.clone());
    }
    report.add_remains(&mut client, &images)?;
    report.print(arguments.json);
    match report.kept.len() as u64 {
        0 => Ok(()),
        kept => Err(Failure::new(Cause::Refused, format!("the image stays in {}", counted(kept, "place")))),
    }
}

/// The originals of these images and all their forwards, as far as the key sees them, from the oldest on.
fn sharing_bytes(client: &mut Client, named: &[FoundImage]) -> Result<Vec<FoundImage>, Failure> {
    let records = Vec::from_iter(named.iter().map(|image| image.original_record).collect::<BTreeSet<_>>());
    let mut images = at_records(client, &records)?;
    if images.len() == records.len() && images.iter().all(|image| image.forwards.len() < RELATED_MAX) {
        let forwards: Vec<LogIndex> = images.iter().flat_map(|image| image.forwards.clone()).collect();
        images.extend(at_records(client, &forwards)?);
        images.sort_by_key(|image| image.record);
        return Ok(images);
    }
    // An original is hidden from this key, or does not list all its forwards.
    images.clear();
    let mut query = Query::everywhere();
    query.first = records[0].0;
    let mut search = Search::new(query);
    while let Some(image) = search.next(client)? {
        images.extend(Some(image).filter(|image| records.binary_search(&image.original_record).is_ok()));
    }
    Ok(images)
}

/// Where they wait or are retained; with a grant, only in its inboxes.
fn places_of<'a>(images: &'a [FoundImage], grant: Option<&Grant>) -> Vec<(&'a FoundImage, &'a Whereabouts)> {
    let all = images.iter().flat_map(|image| image.receivers.iter().map(move |at| (image, at)));
    all.filter(|(_, at)| match grant {
        Some(grant) => at.place.0 > 0 && grant.may_read(&at.name),
        None => at.place.0 > 0 || at.fate == Fate::Waiting,
    })
    .collect()
}

/// Returns whether the inbox is rid of the image.
fn erase_at(client: &mut Client, image: &FoundImage, at: &Whereabouts) -> Result<bool, Failure> {
    let inbox = InboxStatus { name: at.name.clone(), inbox: at.inbox, ..InboxStatus::default() };
    match client.erase_in(&inbox, image) {
        Ok(_) => Ok(true),
        Err(ClientError::Refused { refusal: Refusal::BadRequest, text }) => {
            note!("{}, place {}: not erased: {text}", at.name, at.place);
            Ok(false)
        }
        Err(error) => Err(error.into()),
    }
}

#[derive(Default)]
struct Report {
    is_everywhere: bool,
    erased: Vec<Whereabouts>,
    kept: Vec<Whereabouts>,
    results: Vec<String>,
    linked: BTreeSet<String>, // receivers in other clusters
}

impl Report {
    fn add_remains(&mut self, client: &mut Client, images: &[FoundImage]) -> Result<(), Failure> {
        let is_other = |record: &LogIndex| images.binary_search_by_key(record, |image| image.record).is_err();
        let results: Vec<LogIndex> = images.iter().flat_map(|image| image.results.clone()).filter(is_other).collect();
        self.results = at_records(client, &results)?
            .iter()
            .filter(|result| !result.is_erased)
            .map(|result| result.image.to_string())
            .collect();
        self.linked = images
            .iter()
            .flat_map(|image| &image.receivers)
            .map(|at| at.name.clone())
            .filter(|name| is_remote(name))
            .collect();
        Ok(())
    }

    fn print(&self, is_json: bool) {
        if is_json {
            let [erased, kept] =
                [&self.erased, &self.kept].map(|places| Vec::from_iter(places.iter().map(history::json_of_fate)));
            let line = json!({ "everywhere": self.is_everywhere, "erased": erased, "kept": kept, "results": self.results,
                "linked": self.linked });
            return say!("{line}");
        }
        say!("erased from {}. What remains:", counted(self.erased.len() as u64, "place"));
        if !self.is_everywhere {
            say!("  the image and its results in inboxes of other keys, if any: an administrator can erase those");
        }
        self.results.iter().for_each(|result| say!("  its result {result}: `helio erase {result}`"));
        self.linked
            .iter()
            .for_each(|name| say!("  the copy for {name}, if it has crossed the link: erase it in that cluster"));
        say!("  whatever senders, receivers, workers and linked clusters have got");
        say!(
            "  its bytes in freed disk blocks, and its path and labels in logs and snapshots, until those are overwritten"
        );
    }
}
