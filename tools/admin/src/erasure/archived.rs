//! An erasure with archives: lists the images as erased, erases them in the cluster, and then deletes objects and rows.

use std::collections::BTreeSet;
use std::time::Duration;

use archive::{Archive, Damage, ErasureReach, Family, IndexRow, ObjectName, OpenMode};
use heliograph::{FoundImage, Overturned, Query};
use proto::checksum::crc64;
use proto::time::WallTime;

use super::cluster::ClusterErasure;
use super::counterparts;
use super::report::ArchiveReport;
use super::request::ErasureOptions;
use crate::access::archives;
use crate::error::{ErasureError, Error, RemainingWork};
use crate::observer::{Notice, Observer, Task};
use crate::text::numbers::counted;
use crate::text::utc_time::now_ms;

/// What arrives during an erasure was accepted after its start, by a clock that may be this far behind.
const CLOCK_SLACK: Duration = Duration::from_hours(1);

pub struct ArchiveErasure {
    pub cluster: Option<ClusterErasure>,
    pub reports: Vec<ArchiveReport>,
    pub overturned: Vec<Overturned>,
    pub damage: Damage,
}

/// Erases in the cluster and the archives. It changes nothing before `confirm` has agreed to the number of images. An
/// image that both have counts once.
// All stages that the cluster still knows of one image count as one, whereas each stage that only an archive knows
// counts separately. So a frame with two stages counts as two once it has left the history, and with `--archive-only`.
pub fn with_archives<E: From<Error>>(
    request: &ErasureOptions<'_>,
    query: Query,
    confirm: impl FnOnce(u64, &[Overturned]) -> Result<(), E>,
) -> Result<ArchiveErasure, E> {
    let began = WallTime::from_millis(now_ms());
    let opened = request.archive.iter().map(|address| archives::open(address, OpenMode::Open, request.nodes));
    let mut opened = opened.collect::<Result<Vec<_>, _>>().map_err(Error::from)?;
    let mut names = BTreeSet::new();
    opened.retain(|archive| names.insert(archive.name().to_owned()));
    if !request.everywhere {
        request.observer.on_notice(Notice::TimeRanges { name: "archive", query: &query });
    }
    let ErasureSelection { mut cluster, mut plans, known, overturned, spared } = select(request, &query, &opened)?;
    let all = BTreeSet::from_iter(plans.iter().flat_map(|plan| plan.rounds.iter().flatten()));
    if !request.all {
        check_id(&all, &query)?;
    }
    let in_cluster = cluster.as_ref().map_or(0, |cluster| cluster.erasure.distinct_images());
    // All stages of an image that the cluster still knows count as one. Each stage that only an archive knows counts
    // separately, and so does every stage with --archive-only.
    let images = in_cluster + (all.len() - known) as u64;
    confirm(images, &overturned)?;
    if !request.dry_run {
        execute(request, &query, &mut plans, cluster.as_mut())?;
        for plan in &mut plans {
            plan.count_arrivals(query.clone(), began, &spared).map_err(unfinished)?;
        }
    }
    // Only now, so that the repetition of an erasure that has no rows left still finishes it.
    if images == 0 {
        if let Some(cluster) = &mut cluster {
            cluster.client.check_path(&query).map_err(Error::from)?;
        }
        for archive in &opened {
            archives::check_path(archive, &query)?;
        }
    }
    let damage = Damage::from_iter(plans.iter().flat_map(|plan| plan.damage.clone()));
    let reports = Vec::from_iter(plans.into_iter().map(ArchivePlan::into_report));
    Ok(ArchiveErasure { cluster, reports, overturned, damage })
}

/// What an erasure takes, and which images it keeps.
struct ErasureSelection<'a> {
    cluster: Option<ClusterErasure>,
    plans: Vec<ArchivePlan<'a>>,
    /// How many images the cluster erases.
    known: usize,
    overturned: Vec<Overturned>,
    /// All stages of the images that stay because a later stage contradicts the filter, where it takes an archive to
    /// show that.
    spared: BTreeSet<ObjectName>,
}

/// Selects what is erased. Only a complete family shows which images a later stage has overturned. If there are some,
/// the selection is made again without them.
fn select<'a>(
    request: &ErasureOptions<'_>,
    query: &Query,
    archives: &'a [Archive],
) -> Result<ErasureSelection<'a>, Error> {
    let mut overturned = Vec::new();
    let mut spared = BTreeSet::<ObjectName>::new();
    loop {
        let ids = BTreeSet::from_iter(spared.iter().map(|name| (name.image(), name.checksum())));
        let is_erasable = |image: &FoundImage| !ids.contains(&(image.image, image.fingerprint.checksum));
        // Images move from the cluster to an archive, so in this order no image passes between the searches.
        let mut cluster = None;
        if request.everywhere {
            cluster = Some(ClusterErasure::search_among(request, query.clone(), is_erasable)?);
        }
        let mut family = Family::new(archives, request.derived).with_labels(&query.details);
        let (plans, known) = plan(request, query, archives, &spared, &mut family, cluster.as_mut())?;
        let contradictions = family.overturned();
        if contradictions.is_empty() {
            overturned.extend(cluster.iter().flat_map(|cluster| cluster.overturned.clone()));
            return Ok(ErasureSelection { cluster, plans, known, overturned, spared });
        }
        let is_repeated = !spared.is_empty();
        for contradiction in contradictions {
            let stage = Overturned::new(contradiction.image, contradiction.path, contradiction.label);
            if !is_repeated {
                spared.extend(contradiction.stages);
                overturned.push(stage);
            } else if request.derived && contradiction.stages.iter().any(|name| spared.contains(name)) {
                return Err(stage.refusal().into());
            } else {
                return Err(ErasureError::LabelsChanged.into());
            }
        }
        request.observer.on_notice(Notice::SearchingAgain);
    }
}

/// Plans the erasure in each archive. Also returns how many images the cluster erases.
fn plan<'a>(
    request: &ErasureOptions<'_>,
    query: &Query,
    archives: &'a [Archive],
    spared: &BTreeSet<ObjectName>,
    family: &mut Family<'_>,
    mut cluster: Option<&mut ClusterErasure>,
) -> Result<(Vec<ArchivePlan<'a>>, usize), Error> {
    let mut known = cluster.as_mut().map_or(Ok(BTreeSet::new()), |it| counterparts::take_planned(it, family))?;
    let plans =
        archives.iter().enumerate().map(|(at, archive)| ArchivePlan::search(archive, at, query, spared, family));
    let mut plans = plans.collect::<Result<Vec<_>, _>>()?;
    family.complete()?;
    // Either side can lead to more relatives on the other.
    let mut settled = known.clone();
    while let Some(cluster) = cluster.as_deref_mut()
        && let more = counterparts::unplanned(cluster, family, &mut settled)?
        && !more.is_empty()
    {
        cluster.add(more, request, &heliograph::describe_query(query)?)?;
        known = counterparts::take_planned(cluster, family)?;
        settled.extend(&known);
        family.complete()?;
    }
    for (at, plan) in plans.iter_mut().enumerate() {
        plan.extend(family.reached(at), &known, request.observer)?;
    }
    if let Some(damage) = plans.iter().flat_map(|plan| plan.damage.values()).next()
        && family.has_later_stages()
    {
        return Err(ErasureError::IndexDamaged { damage: damage.clone() }.into());
    }
    Ok((plans, known.len()))
}

/// Carries out the plans. The audit trail gets one event before anything is erased, and one when an archive is
/// finished.
fn execute(
    request: &ErasureOptions<'_>,
    query: &Query,
    plans: &mut [ArchivePlan<'_>],
    mut cluster: Option<&mut ClusterErasure>,
) -> Result<(), Error> {
    let derived = if request.derived { "--derived " } else { "" };
    let audit = |cluster: &mut Option<&mut ClusterErasure>, plan: &ArchivePlan<'_>, state: &str, images| {
        let Some(ClusterErasure { client, .. }) = cluster else { return Ok(()) };
        let audit_detail = format!("{derived}{} --archive {}", heliograph::describe_query(query)?, plan.archive.name());
        // For each archive, the first event says `begun`, and the second says `finished` and has the count. Their
        // `selection` is a checksum of the erased names, which tells one erasure from another.
        client.note_erasure(&format!("{state} (selection {:08x}): {audit_detail}", plan.digest()), images)
    };
    for plan in &*plans {
        audit(&mut cluster, plan, &format!("begun for {}", counted(plan.report.images, "image")), 0)?;
    }
    // All lists come first: afterwards the cluster no longer knows the results. The last round goes first, since a
    // repetition finds relatives only while the rows that led to them exist.
    for round in (0..plans[0].rounds.len()).rev() {
        plans.iter().try_for_each(|plan| plan.archive.list_as_erased(&plan.rounds[round])).map_err(unfinished)?;
    }
    if let Some(cluster) = &mut cluster {
        cluster.execute(request.observer)?;
    }
    for plan in plans {
        plan.execute(request.observer).map_err(unfinished)?;
        let state = match (plan.damage.is_empty(), plan.archive.store().has_versions()) {
            (false, _) => "incomplete",
            (true, true) => "hidden, not destroyed",
            (true, false) => "finished",
        };
        audit(&mut cluster, plan, state, plan.report.images).map_err(unfinished)?;
    }
    Ok(())
}

/// Guards against an id that names several images. A rebuilt or restored cluster uses ids again, and several clusters
/// may share an archive.
fn check_id(names: &BTreeSet<&ObjectName>, query: &Query) -> Result<(), Error> {
    let count = names.iter().filter(|name| Some(name.image()) == query.image).count();
    if count < 2 {
        return Ok(());
    }
    Err(ErasureError::AmbiguousId { images: count }.into())
}

fn unfinished(error: impl Into<Error>) -> Error {
    error.into().unfinished(RemainingWork::Erasure)
}

/// The plan of an erasure in one archive.
struct ArchivePlan<'a> {
    archive: &'a Archive,
    /// The objects that each round of the search has found; see `ErasureReach`.
    rounds: Vec<Vec<ObjectName>>,
    damage: Damage,
    report: ArchiveReport,
}

impl<'a> ArchivePlan<'a> {
    /// Adds the rows that fit to the family, in which the archive has this position.
    fn search(
        archive: &'a Archive,
        at: usize,
        query: &Query,
        spared: &BTreeSet<ObjectName>,
        family: &mut Family<'_>,
    ) -> Result<ArchivePlan<'a>, archive::Error> {
        let mut report =
            ArchiveReport { name: archive.name().to_owned(), id: archive.id(), ..ArchiveReport::default() };
        let mut search = archive.search(query)?.with_erased();
        while let Some(row) = search.next_row()? {
            if spared.contains(&row.object) {
                continue;
            }
            if is_exact(&row, query) {
                family.take(&row, Some(at))?;
                report.images += 1;
            } else {
                report.other_spelling += 1;
            }
        }
        report.sealed = search.has_hidden();
        Ok(ArchivePlan { archive, rounds: Vec::new(), damage: search.damage().clone(), report })
    }

    /// `known` are the cluster's images, which may be archived at any moment.
    fn extend(
        &mut self,
        reached: ErasureReach,
        known: &BTreeSet<ObjectName>,
        observer: &dyn Observer,
    ) -> Result<(), archive::Error> {
        let ids = |names: &[ObjectName]| names.iter().map(|name| name.image().to_string()).collect();
        self.report.results = ids(&reached.results);
        self.report.suspected = ids(&reached.suspects);
        self.damage.extend(reached.damage);
        self.rounds = reached.rounds;
        self.rounds.iter().try_for_each(|names| self.archive.look_for_versions(names))?;
        let others = Vec::from_iter(known.iter().filter(|name| !self.takes(name)));
        // Only an object whose index file is lost has no row.
        let sizes = archive::in_parallel(&others, |name| self.archive.store().size(&name.to_string()))?;
        let images = (self.rounds.iter().map(Vec::len).sum::<usize>() + sizes.iter().flatten().count()) as u64;
        self.report.relatives = images - self.report.images;
        self.report.images = images;
        observer.on_notice(Notice::ToErase { name: self.archive.name(), images });
        self.rounds[0].extend(others);
        self.rounds[0].sort_unstable();
        Ok(())
    }

    fn takes(&self, name: &ObjectName) -> bool {
        self.rounds.iter().any(|names| names.binary_search(name).is_ok())
    }

    /// A digest that tells a repeated erasure from another one with the same filters.
    fn digest(&self) -> u32 {
        self.rounds.iter().flatten().fold(0, |sum, name| sum.wrapping_add(crc64(name.to_string().as_bytes()) as u32))
    }

    fn execute(&mut self, observer: &dyn Observer) -> Result<(), archive::Error> {
        // An earlier run may have listed results that only the cluster knew.
        let days = self.archive.unfinished_days()?;
        let mut progress = observer.on_task(Task::EraseArchiveDays, days.len() as u64);
        for (done, day) in days.into_iter().enumerate() {
            match self.archive.finish_erasures(day) {
                Ok(damage) => self.damage.extend(damage),
                Err(error) => error.note_in(&mut self.damage)?,
            }
            progress.on_progress(done as u64 + 1);
        }
        Ok(())
    }

    /// Counts the matches that cameras and workers have added since the search. Nobody has agreed to erase those.
    fn count_arrivals(
        &mut self,
        mut query: Query,
        began: WallTime,
        spared: &BTreeSet<ObjectName>,
    ) -> Result<(), archive::Error> {
        query.since_ms = query.since_ms.max(Some((began - CLOCK_SLACK).as_millis() as i64));
        let mut search = self.archive.search(&query)?.with_erased();
        while let Some(row) = search.next_row()? {
            let is_known = self.takes(&row.object) || spared.contains(&row.object);
            self.report.arrived += u64::from(is_exact(&row, &query) && !is_known);
        }
        Ok(())
    }

    fn into_report(self) -> ArchiveReport {
        let versioned = self.archive.store().has_versions();
        ArchiveReport { versioned, unreadable: self.damage.into_keys().collect(), ..self.report }
    }
}

fn is_exact(row: &IndexRow, query: &Query) -> bool {
    row.description.details().has_exact_labels_of(&query.details)
}
