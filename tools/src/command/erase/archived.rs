//! `helio erase --archive`: lists the images as erased, erases them in the cluster, and then deletes objects and rows.

use std::collections::BTreeSet;

use archive::{Archive, Damage, Error, Intent, ObjectName, Row};
use client::Query;

use super::arguments::EraseArguments;
use super::cluster::InCluster;
use super::relatives;
use super::report::{self, ArchiveReport};
use crate::archives;
use crate::command::filters;
use crate::command::tightening::need_consent;
use crate::exit::{Cause, Failure};
use crate::moment::now_ms;
use crate::steps::Steps;
use crate::table::counted;

/// As in the cluster.
const IMAGES_MAX: usize = 1_000_000;
/// What arrives during an erasure was accepted after its start, by a clock that may be this far behind.
const CLOCK_SLACK_MS: u64 = 3_600_000;

pub fn run(arguments: &EraseArguments) -> Result<(), Failure> {
    let query = arguments.query_of_archive()?;
    let began_ms = now_ms();
    let opened = arguments.archive.iter().map(|address| archives::open(address, Intent::Open, &arguments.nodes));
    let opened = opened.collect::<Result<Vec<_>, _>>()?;
    // Images move from the cluster to an archive, so in this order no image passes between the searches.
    let mut cluster = arguments.everywhere.then(|| InCluster::search(arguments, query.clone())).transpose()?;
    let known = cluster.as_mut().map_or(Ok(Vec::new()), names_in)?;
    if cluster.is_none() {
        filters::echo_times("archive", &query);
    }
    let mut plans = opened.iter().map(|archive| Plan::new(archive, &query, &known)).collect::<Result<Vec<_>, _>>()?;
    let all = BTreeSet::from_iter(plans.iter().flat_map(|plan| &plan.names));
    if !arguments.all {
        check_id(&all, &query)?;
    }
    let in_cluster = cluster.as_ref().map_or(0, |cluster| cluster.erasure.pictures());
    ask(arguments, in_cluster + (all.len() - known.len()) as u64)?;
    if !arguments.dry_run {
        // All lists come first: afterwards the cluster no longer knows the results.
        plans.iter().try_for_each(|plan| plan.archive.list_as_erased(&plan.names)).map_err(unfinished)?;
        cluster.as_mut().map_or(Ok(()), InCluster::carry_out)?;
        for plan in &mut plans {
            plan.carry_out().and_then(|()| plan.count_arrivals(query.clone(), began_ms)).map_err(unfinished)?;
        }
    }
    let damage = Damage::from_iter(plans.iter().flat_map(|plan| plan.damage.clone()));
    let reports = Vec::from_iter(plans.into_iter().map(Plan::into_report));
    match cluster {
        Some(cluster) => cluster.report(arguments, &reports)?,
        None => report::print_without_cluster(&reports, arguments.dry_run, arguments.json),
    }
    archives::check_damage(&damage)?;
    if reports.iter().any(|report| report.versioned) && !arguments.dry_run {
        let text = "the images are hidden, not destroyed: the bucket keeps old versions. Let it expire noncurrent \
                    versions, or delete them with the store's own tools";
        return Err(Failure::new(Cause::Refused, text));
    }
    Ok(())
}

/// The names that the cluster's images have in any archive, or would get there. They ascend.
fn names_in(cluster: &mut InCluster) -> Result<Vec<ObjectName>, Failure> {
    if !cluster.erasure.is_everywhere() {
        let text =
            "nothing was erased: only an administrator's key sees all images that are on their way to the archive";
        return Err(Failure::new(Cause::Refused, text));
    }
    let id = cluster.client.cluster();
    let mut names = BTreeSet::new();
    relatives::describe(&mut cluster.client, &cluster.erasure, |image| _ = names.insert(ObjectName::of(id, image)))?;
    Ok(Vec::from_iter(names))
}

/// A rebuilt or restored cluster uses ids again, and several clusters may share an archive.
fn check_id(names: &BTreeSet<&ObjectName>, query: &Query) -> Result<(), Failure> {
    let count = names.iter().filter(|name| Some(name.image()) == query.image).count();
    if count < 2 {
        return Ok(());
    }
    let text = format!(
        "{count} different images have this id, so nothing was erased: tell them apart with --since, --until or \
         --path, or add --all"
    );
    Err(Failure::new(Cause::Refused, text))
}

/// An image that cluster and archives have counts once.
fn ask(arguments: &EraseArguments, images: u64) -> Result<(), Failure> {
    if let Some(expected) = arguments.at_most
        && images > expected
    {
        let text = format!(
            "this would erase more images than the {expected} expected, namely {images}, so nothing was erased: check \
             the filters, or raise the number"
        );
        return Err(Failure::new(Cause::Refused, text));
    }
    let question = format!("Erase {} for good?", counted(images, "image"));
    need_consent(arguments.yes || arguments.dry_run || images == 0, &question, "nothing was erased")
}

fn unfinished(error: Error) -> Failure {
    let failure = Failure::from(error);
    Failure::new(failure.cause, format!("{failure}. The erasure is not finished: the same command continues"))
}

/// For one archive.
struct Plan<'a> {
    archive: &'a Archive,
    names: Vec<ObjectName>, // ascending
    damage: Damage,
    report: ArchiveReport,
}

impl<'a> Plan<'a> {
    /// `known` are the cluster's images, which need not fit the filters.
    fn new(archive: &'a Archive, query: &Query, known: &[ObjectName]) -> Result<Plan<'a>, Failure> {
        let mut report = ArchiveReport { name: archive.name().to_owned(), ..ArchiveReport::default() };
        let mut names = Vec::new();
        let mut search = archive.search(query)?.with_erased();
        while let Some(row) = search.next_row()? {
            if !is_exact(&row, query) {
                report.other_spelling += 1;
            } else if names.len() < IMAGES_MAX {
                names.push(row.object);
            } else {
                let text =
                    format!("that concerns more than {IMAGES_MAX} images: take one range of time after the other");
                return Err(Failure::new(Cause::Refused, text));
            }
        }
        archive.look_for_versions(&names)?;
        let others = Vec::from_iter(known.iter().filter(|name| names.binary_search(name).is_err()));
        let sizes = archive::in_parallel(&others, |name| archive.store().size(&name.to_string()))?;
        report.images = (names.len() + sizes.iter().flatten().count()) as u64;
        report.sealed = search.has_hidden();
        note!("{}: {}", archive.name(), counted(report.images, "image"));
        names.extend(others);
        names.sort_unstable();
        Ok(Plan { archive, names, damage: search.damage().clone(), report })
    }

    fn carry_out(&mut self) -> Result<(), Error> {
        // An earlier run may have listed results that only the cluster knew.
        let mut days = self.archive.recently_erased_days()?;
        days.extend(self.names.iter().map(ObjectName::day));
        let mut steps = Steps::new(days.len() as u64, "day", "of the archive done");
        for (done, day) in days.into_iter().enumerate() {
            match self.archive.apply_erasures(day) {
                Ok(damage) => self.damage.extend(damage),
                Err(error) => error.note_in(&mut self.damage)?,
            }
            steps.show(done as u64 + 1);
        }
        Ok(())
    }

    /// Cameras and workers went on after the search. Nobody has agreed to erase what they added.
    fn count_arrivals(&mut self, mut query: Query, began_ms: u64) -> Result<(), Error> {
        query.since_ms = query.since_ms.max(Some(began_ms.saturating_sub(CLOCK_SLACK_MS) as i64));
        let mut search = self.archive.search(&query)?.with_erased();
        while let Some(row) = search.next_row()? {
            self.report.arrived += u64::from(is_exact(&row, &query) && self.names.binary_search(&row.object).is_err());
        }
        Ok(())
    }

    fn into_report(self) -> ArchiveReport {
        let versioned = self.archive.store().has_versions();
        ArchiveReport { versioned, unreadable: self.damage.into_keys().collect(), ..self.report }
    }
}

fn is_exact(row: &Row, query: &Query) -> bool {
    row.description.details().has_exact_labels_of(&query.details)
}
