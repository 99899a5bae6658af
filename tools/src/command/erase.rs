//! `helio erase`: removes images for good, and says what remains.

mod report;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Args;
use client::file_name::printable;
use client::{Client, Erasure, Query, Reach};
use indicatif::{ProgressBar, ProgressFinish};

use self::report::Report;
use super::filters::{self, Filters};
use super::reference::{Reference, ReferenceArguments};
use super::tightening::need_consent;
use crate::connect::{self, Nodes, Watch};
use crate::exit::{Cause, Failure};
use crate::table::{counted, grouped};

/// Images with one path that a command takes.
const IMAGES_MAX: usize = 10_000;
/// Between two lines of progress, where no bar is shown.
const PROGRESS_PAUSE: Duration = Duration::from_secs(5);

#[derive(Args, Debug)]
#[command(
    override_usage = "helio erase [OPTIONS] <IMAGE> [PLACE]\n       helio erase [OPTIONS] <NAME | --everywhere> <FILTERS>",
    mut_arg("image", |image| image.required(false).required_unless_present("everywhere")),
    after_help = "\
Name one image, or take the filters of `helio find` with a receiver or --everywhere. The command says what would go, and \
asks; a script needs --yes. It cannot be undone. If it is killed, run it again.

With an administrator's key, or in a cluster without keys, an image leaves every inbox in which it waits or is retained, and \
so do its original and all replayed copies. Any other key erases them only in the inboxes that it may manage.

Results and outputs of an image are named, and go only with --derived. What receivers and linked clusters have got stays. \
Freed disk blocks are not overwritten at once.

Examples:
  helio erase s109.1
  helio erase gallery 17 --derived --yes
  helio erase DCIM/100/cat.png --all --yes
  helio erase --everywhere --label customer=acme --derived --dry-run
  helio erase --everywhere --label customer=acme --derived --at-most 500 --yes"
)]
pub struct EraseArguments {
    #[command(flatten)]
    pub image: ReferenceArguments,
    /// Erase what fits the filters in any inbox.
    #[arg(long, conflicts_with = "image")]
    pub everywhere: bool,
    /// Also erase all that workers have made of the images: results and outputs, through any number of pools.
    #[arg(long)]
    pub derived: bool,
    /// If several images have that path, erase them all. Results have the path of their input.
    #[arg(long)]
    pub all: bool,
    /// Erase nothing if more images than this would go. With --derived, results count too.
    #[arg(long, value_name = "COUNT")]
    pub at_most: Option<u64>,
    /// Only say what would go, and what would remain.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub filters: Filters,
}

impl EraseArguments {
    fn reach(&self) -> Reach {
        if self.derived { Reach::Derived } else { Reach::Copies }
    }

    /// `None` if they name an image.
    fn query(&self) -> Result<Option<Query>, Failure> {
        self.filters.check_ends()?;
        let usage = |text| Err(Failure::new(Cause::Usage, text));
        match (self.filters.is_empty(), self.image.word()) {
            (true, _) if self.everywhere => usage("--everywhere needs a filter, such as --label customer=acme"),
            (true, _) if self.image.is_number() => usage(
                "a plain number could mean another image: give its id (s109.1), its receiver and place, or ./NAME for a file",
            ),
            (true, _) => Ok(None),
            (false, _) if self.everywhere => self.filters.query_everywhere().map(Some),
            (false, Some(name)) => self.filters.query(name).map(Some),
            (false, None) => usage("with filters, write the place as --place"),
        }
    }

    fn check_count(&self, erasure: &Erasure) -> Result<(), Failure> {
        Ok(self.at_most.map_or(Ok(()), |expected| erasure.check_at_most(expected))?)
    }

    fn need_consent(&self, erasure: &Erasure) -> Result<(), Failure> {
        self.check_count(erasure)?;
        let question = format!("Erase {} for good?", counted(erasure.pictures(), "image"));
        need_consent(self.yes || self.dry_run || erasure.left() == 0, &question, "nothing was erased")
    }
}

/// Lists, asks, erases and reports.
pub fn run(arguments: &EraseArguments) -> Result<(), Failure> {
    let query = arguments.query()?;
    let (watch, mut client) = connect::watched(&arguments.nodes)?;
    let (mut erasure, sealed) = match query.clone() {
        Some(query) => plan_search(&mut client, arguments, query)?,
        None => (plan_image(&mut client, arguments)?, Vec::new()),
    };
    if !arguments.dry_run {
        carry_out(&mut client, &watch, &mut erasure)?;
    }
    let other_spelling = query.map_or(Ok(0), |query| client.count_other_spelling(&query))?;
    Report { erasure: &erasure, sealed, other_spelling, is_dry: arguments.dry_run }.print(arguments.json);
    match erasure.kept().len() as u64 {
        0 => Ok(()),
        kept => Err(Failure::new(Cause::Refused, format!("the image stays in {}", counted(kept, "place")))),
    }
}

/// Also returns the inboxes whose images the filters cannot see.
fn plan_search(
    client: &mut Client,
    arguments: &EraseArguments,
    mut query: Query,
) -> Result<(Erasure, Vec<String>), Failure> {
    if !arguments.everywhere {
        query.inbox = client.inbox(&query.name)?.inbox;
    }
    let sealed = filters::explain(client, &query)?;
    let erasure = client.plan_erasure(&query, arguments.reach())?;
    for (name, places) in report::places_by_inbox(&erasure) {
        note!("{name}: {}", counted(places, "image"));
    }
    arguments.need_consent(&erasure)?;
    Ok((erasure, sealed))
}

fn plan_image(client: &mut Client, arguments: &EraseArguments) -> Result<Erasure, Failure> {
    let reference = arguments.image.read();
    let mut named = reference.look_up(client, IMAGES_MAX + 1)?;
    if named.is_empty() {
        return Err(reference.unknown());
    }
    if named.len() > IMAGES_MAX {
        let text = format!("more than {IMAGES_MAX} images have this path: name its folders, too");
        return Err(Failure::new(Cause::Refused, text));
    }
    if let Reference::Place(name, _) = reference {
        // A repetition finds the image only there, so that place must go last.
        named[0].receivers.retain(|at| at.name == name);
        arguments.image.check_address(client, name)?;
    }
    // The trail keeps the order, so that has no path.
    let order = Vec::from_iter(named.iter().take(3).map(|image| image.image.to_string())).join(" ");
    let order = if named.len() > 3 { format!("{order} and more") } else { order };
    let erasure = client.plan_erasure_of(&named, &order, arguments.reach())?;
    if erasure.left() == 0 && !erasure.is_everywhere() && !named.iter().all(|image| image.is_erased) {
        return Err(Failure::new(Cause::Refused, "the image is in no inbox of your key: ask an administrator"));
    }
    let family = client.family_of(&named)?;
    for (image, at) in erasure.places() {
        let known = family.binary_search_by_key(&image.record, |member| member.record).map(|found| &family[found]);
        let path = printable(known.unwrap_or(image).description.shown());
        note!("{}, place {}: image {}, {path}, {}", at.name, at.place, image.image, at.fate);
    }
    if matches!(reference, Reference::Path(_)) {
        note!("Sealing hides paths, so no sealed image is among these: name those by their ids.");
    }
    let originals = named.iter().map(|image| image.original).collect::<BTreeSet<_>>().len();
    if originals > 1 && !arguments.all {
        let text = format!("{originals} different images have this path: name one by its id, or add --all");
        return Err(Failure::new(Cause::Refused, text));
    }
    arguments.need_consent(&erasure)?;
    // Workers and replays went on while the user was thinking.
    let erasure = client.plan_erasure_of(&named, &order, arguments.reach())?;
    arguments.check_count(&erasure)?;
    Ok(erasure)
}

fn carry_out(client: &mut Client, watch: &Watch, erasure: &mut Erasure) -> Result<(), Failure> {
    let all = erasure.left();
    let bar = ProgressBar::new(all).with_finish(ProgressFinish::AndClear);
    let mut told_at = Instant::now();
    while erasure.left() > 0 {
        if let Err(error) = client.continue_erasure(erasure) {
            let failure = Failure::from(error);
            let left = counted(erasure.left(), "image");
            return Err(Failure::new(
                failure.cause,
                format!("{failure}; up to {left} left: the same command continues"),
            ));
        }
        watch.on_news();
        bar.set_position(all.saturating_sub(erasure.left()));
        if bar.is_hidden() && told_at.elapsed() >= PROGRESS_PAUSE {
            note!("{} of {} erased", grouped(all.saturating_sub(erasure.left())), counted(all, "image"));
            told_at = Instant::now();
        }
    }
    Ok(())
}
