//! The part of an erasure that happens in the cluster.

use std::collections::{BTreeMap, BTreeSet};

use heliograph::{Client, Erasure, FoundImage, Overturned, Query};
use proto::archives::KnownArchive;
use proto::ids::ImageId;

use super::request::ErasureOptions;
use crate::access::connect::{self, StallMonitor};
use crate::error::{Error, RemainingWork};
use crate::inboxes::filters;
use crate::inboxes::relatives::{RelativeSearch, Separated};
use crate::observer::{Notice, Observer, Task};

/// A planned erasure in the cluster.
pub struct ClusterErasure {
    pub(super) client: Client,
    pub erasure: Erasure,
    pub overturned: Vec<Overturned>,
    pub(super) orphans: Orphans,
    monitor: StallMonitor,
    query: Option<Query>,
    /// The inboxes whose images the filters cannot see.
    sealed: Vec<String>,
    search: RelativeSearch,
}

/// Images that stay, and whose relative only an archive has.
#[derive(Default)]
pub(super) struct Orphans {
    pub results: Vec<ImageId>,
    pub suspects: Vec<ImageId>,
}

pub struct ErasureOutcome {
    pub erasure: Erasure,
    /// The results and outputs that stay.
    pub results: Vec<ImageId>,
    /// The inboxes whose images the filters could not see.
    pub sealed: Vec<String>,
    /// How many images stay because they spell a truth value differently.
    pub other_spelling: u64,
    pub separated: Separated,
    /// The archives that the cluster knows.
    pub archives: Vec<KnownArchive>,
}

impl ClusterErasure {
    /// Plans the erasure of all matches. The caller must ask for consent.
    pub fn search(request: &ErasureOptions<'_>, query: Query) -> Result<ClusterErasure, Error> {
        let mut cluster = ClusterErasure::search_among(request, query.clone(), |_| true)?;
        if cluster.erasure.left() == 0 {
            cluster.client.check_path(&query)?;
        }
        Ok(cluster)
    }

    /// Takes only the matches that `is_erasable`. It accepts a path that matches nothing here, since an archive may
    /// have it.
    pub(super) fn search_among(
        request: &ErasureOptions<'_>,
        mut query: Query,
        is_erasable: impl Fn(&FoundImage) -> bool,
    ) -> Result<ClusterErasure, Error> {
        let (monitor, mut client) = connect::monitored(request.nodes, request.observer)?;
        if !request.everywhere {
            query.inbox = client.inbox(&query.name)?.inbox;
        }
        heliograph::describe_query(&query)?; // Refuses an empty filter before the search.
        let sealed = filters::explain(&mut client, &query, request.observer)?;
        let mut matches = client.find_all_to_erase(&query)?;
        matches.retain(is_erasable);
        let erasure = client.plan_erasure_among(&query, &matches, request.reach())?;
        erasure.check_inbox()?;
        for (name, places) in places_by_inbox(&erasure) {
            request.observer.on_notice(Notice::ToErase { name, images: places });
        }
        let search = RelativeSearch::new(&mut client, &erasure)?;
        let overturned = erasure.overturned().to_vec();
        let orphans = Orphans::default();
        Ok(ClusterErasure { client, erasure, overturned, orphans, monitor, query: Some(query), sealed, search })
    }

    /// Wraps an erasure that the caller has planned.
    pub fn new(monitor: StallMonitor, mut client: Client, erasure: Erasure) -> Result<ClusterErasure, Error> {
        let search = RelativeSearch::new(&mut client, &erasure)?;
        Ok(ClusterErasure {
            client,
            erasure,
            overturned: Vec::new(),
            orphans: Orphans::default(),
            monitor,
            query: None,
            sealed: Vec::new(),
            search,
        })
    }

    /// Also erases these images.
    #[cfg(feature = "engine")]
    pub(super) fn add(
        &mut self,
        mut images: Vec<FoundImage>,
        request: &ErasureOptions<'_>,
        audit_detail: &str,
    ) -> Result<(), Error> {
        images.extend(self.erasure.images().cloned());
        self.erasure = self.client.plan_erasure_of(&images, audit_detail, request.reach())?;
        if !self.overturned.is_empty() {
            // An archive has a later stage that fits again.
            let taken = BTreeSet::from_iter(self.erasure.images().map(|image| image.image));
            self.overturned.retain(|stage| !taken.contains(&stage.image));
        }
        self.search = RelativeSearch::new(&mut self.client, &self.erasure)?;
        Ok(())
    }

    pub fn execute(&mut self, observer: &dyn Observer) -> Result<(), Error> {
        let all = self.erasure.left();
        let mut progress = observer.on_task(Task::EraseImages, all);
        while self.erasure.left() > 0 {
            if let Err(error) = self.client.continue_erasure(&mut self.erasure) {
                return Err(Error::from(error).unfinished(RemainingWork::ImagesAtMost(self.erasure.left())));
            }
            self.monitor.on_progress();
            progress.on_progress(all.saturating_sub(self.erasure.left()));
        }
        Ok(())
    }

    /// Looks for what the erasure leaves behind.
    pub fn finish(self) -> Result<ErasureOutcome, Error> {
        let ClusterErasure { mut client, erasure, orphans, query, sealed, search, .. } = self;
        let other_spelling = query.map_or(Ok(0), |query| client.count_other_spelling(&query))?;
        let mut results = Vec::from_iter(erasure.remaining().map(|image| image.image));
        let mut separated = search.find_separated(&mut client);
        let mut named = BTreeSet::from_iter(results.iter().copied());
        results.extend(orphans.results.into_iter().filter(|image| named.insert(*image)));
        separated.images.extend(orphans.suspects);
        separated.images.retain(|image| named.insert(*image));
        Ok(ErasureOutcome { erasure, results, sealed, other_spelling, separated, archives: client.archives()? })
    }
}

/// How many images each inbox loses.
fn places_by_inbox(erasure: &Erasure) -> BTreeMap<&str, u64> {
    let mut counts = BTreeMap::new();
    for (_, at) in erasure.places() {
        *counts.entry(at.name.as_str()).or_default() += 1;
    }
    counts
}
