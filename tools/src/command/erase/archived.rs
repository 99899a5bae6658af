//! `helio erase --archive`: lists the images as erased, erases them in the cluster, and then deletes objects and rows.

use std::collections::BTreeSet;
use std::path::Path;

use archive::{Archive, Damage, Intent, ObjectName, Row};
use client::Query;

use super::arguments::EraseArguments;
use super::cluster::InCluster;
use super::relatives;
use super::report::ArchiveReport;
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

pub fn run(address: &Path, arguments: &EraseArguments) -> Result<(), Failure> {
    let query = arguments.query_of_archive()?;
    let began_ms = now_ms();
    let archive = archives::open(address, Intent::Open, &arguments.nodes)?;
    // Images move from the cluster to the archive, so in this order no image passes between the two searches.
    let mut cluster = arguments.everywhere.then(|| InCluster::search(arguments, query.clone())).transpose()?;
    let mut plan = Plan::default();
    match &mut cluster {
        Some(cluster) => plan.add_cluster(cluster)?,
        None => filters::echo_times(archive.name(), &query),
    }
    plan.add_archive(&archive, &query)?;
    note!("{}: {}", archive.name(), counted(plan.report.images, "image"));
    if !arguments.all {
        plan.check_id(&query)?;
    }
    plan.need_consent(arguments)?;
    let mut outcome = Ok(());
    if !arguments.dry_run {
        plan.carry_out(&archive, cluster.as_mut())?;
        plan.count_arrivals(&archive, query, began_ms)?;
    }
    plan.report.name = archive.name().to_owned();
    plan.report.versioned = archive.store().has_versions();
    plan.report.unreadable = plan.damage.keys().cloned().collect();
    plan.report.is_derived = arguments.derived;
    match cluster {
        Some(cluster) => outcome = cluster.report(arguments, Some(&plan.report)),
        None => plan.report.print_alone(arguments.dry_run, arguments.json),
    }
    outcome.and(archives::check_damage(&plan.damage))?;
    if plan.report.versioned && !arguments.dry_run {
        let text = "the images are hidden, not destroyed: the bucket keeps old versions. Let it expire noncurrent \
                    versions, or delete them with the store's own tools";
        return Err(Failure::new(Cause::Refused, text));
    }
    Ok(())
}

#[derive(Default)]
struct Plan {
    names: Vec<ObjectName>, // ascending; those of the cluster may be on their way
    images: u64,            // one that cluster and archive have counts once
    damage: Damage,
    report: ArchiveReport,
}

impl Plan {
    fn add_cluster(&mut self, cluster: &mut InCluster) -> Result<(), Failure> {
        if !cluster.erasure.is_everywhere() {
            let text =
                "nothing was erased: only an administrator's key sees all images that are on their way to the archive";
            return Err(Failure::new(Cause::Refused, text));
        }
        let id = cluster.client.cluster();
        relatives::describe(&mut cluster.client, &cluster.erasure, |image| self.names.push(ObjectName::of(id, image)))?;
        self.names.sort_unstable();
        self.images = cluster.erasure.pictures();
        Ok(())
    }

    fn add_archive(&mut self, archive: &Archive, query: &Query) -> Result<(), Failure> {
        let mut found = Vec::new();
        let mut search = archive.search(query)?.with_erased();
        while let Some(row) = search.next_row()? {
            if !is_exact(&row, query) {
                self.report.other_spelling += 1;
            } else if found.len() < IMAGES_MAX {
                found.push(row.object);
            } else {
                let text =
                    format!("that concerns more than {IMAGES_MAX} images: take one range of time after the other");
                return Err(Failure::new(Cause::Refused, text));
            }
        }
        archive.look_for_versions(&found)?;
        self.report.sealed = search.has_hidden();
        self.damage = search.damage().clone();
        // Copies and results need not fit the filters.
        let others = Vec::from_iter(self.names.iter().filter(|name| found.binary_search(name).is_err()));
        let sizes = archive::in_parallel(&others, |name| archive.store().size(&name.to_string()))?;
        self.report.images = (found.len() + sizes.iter().flatten().count()) as u64;
        found.retain(|name| self.names.binary_search(name).is_err());
        self.images += found.len() as u64;
        self.names.extend(found);
        self.names.sort_unstable();
        Ok(())
    }

    /// A rebuilt or restored cluster uses ids again, and several clusters may share an archive.
    fn check_id(&self, query: &Query) -> Result<(), Failure> {
        let count = self.names.iter().filter(|name| Some(name.image()) == query.image).count();
        if count < 2 {
            return Ok(());
        }
        let text = format!(
            "{count} different images have this id, so nothing was erased: tell them apart with --since, --until or \
             --path, or add --all"
        );
        Err(Failure::new(Cause::Refused, text))
    }

    fn need_consent(&self, arguments: &EraseArguments) -> Result<(), Failure> {
        if let Some(expected) = arguments.at_most
            && self.images > expected
        {
            let text = format!(
                "this would erase more images than the {expected} expected, namely {}, so nothing was erased: check the \
                 filters, or raise the number",
                self.images
            );
            return Err(Failure::new(Cause::Refused, text));
        }
        let question = format!("Erase {} for good?", counted(self.images, "image"));
        need_consent(arguments.yes || arguments.dry_run || self.images == 0, &question, "nothing was erased")
    }

    fn carry_out(&mut self, archive: &Archive, cluster: Option<&mut InCluster>) -> Result<(), Failure> {
        let unfinished = |error| {
            let failure = Failure::from(error);
            Failure::new(failure.cause, format!("{failure}. The erasure is not finished: the same command continues"))
        };
        archive.list_as_erased(&self.names).map_err(unfinished)?;
        cluster.map_or(Ok(()), InCluster::carry_out)?;
        // An earlier run may have listed results that only the cluster knew.
        let mut days = BTreeSet::from_iter(self.names.iter().map(ObjectName::day));
        days.extend(archive.recently_erased_days().map_err(unfinished)?);
        let mut steps = Steps::new(days.len() as u64, "day", "of the archive done");
        for (done, day) in days.into_iter().enumerate() {
            match archive.apply_erasures(day) {
                Ok(damage) => self.damage.extend(damage),
                Err(error) => error.note_in(&mut self.damage).map_err(unfinished)?,
            }
            steps.show(done as u64 + 1);
        }
        Ok(())
    }

    /// Cameras and workers went on after the search. Nobody has agreed to erase what they added.
    fn count_arrivals(&mut self, archive: &Archive, mut query: Query, began_ms: u64) -> Result<(), Failure> {
        query.since_ms = query.since_ms.max(Some(began_ms.saturating_sub(CLOCK_SLACK_MS) as i64));
        let mut search = archive.search(&query)?.with_erased();
        while let Some(row) = search.next_row()? {
            self.report.arrived += u64::from(is_exact(&row, &query) && self.names.binary_search(&row.object).is_err());
        }
        Ok(())
    }
}

fn is_exact(row: &Row, query: &Query) -> bool {
    row.description.details().has_exact_labels_of(&query.details)
}
