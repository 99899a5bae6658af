//! One replay to some receivers: its key, its plan, and its steps.

use std::thread;
use std::time::{Duration, Instant};

use heliograph::administering::replay_plan::ReplayPlan;
use heliograph::{Client, ClientError, Fate, Forward, Query, Replay};
use proto::checksum::session_key;
use proto::history::Forwarded;
use proto::ids::{InboxSeq, LogIndex};
use proto::inboxes::InboxStatus;
use proto::name::check_receiver;
use proto::pools::PLACES_MAX;
use proto::refusal::Refusal;
use proto::time::WallTime;
use proto::timelines::{TimelinePosition, Timelines};
use serde_json::{Value, json};

use super::journal::{JournalHeader, ReplayJournal};
use super::report::ReplayReport;
use super::request::ReplayOptions;
use super::stages::StageDetector;
use crate::access::connect::{self, StallMonitor};
use crate::error::{Error, ErrorKind, RemainingWork, ReplayError};
use crate::inboxes::filters;
use crate::observer::{Notice, Observer, Task};
use crate::routing::routes;
use crate::text::utc_time::now_ms;

/// The pause before a full receiver is tried again.
const FULL_PAUSE: Duration = Duration::from_millis(100);

/// Plans or continues one replay. Adds its journal, which must stay until the outcome is reported.
pub fn execute(mut replayer: Replayer<'_>, journals: &mut Vec<ReplayJournal>) -> Result<ReplayReport, Error> {
    let observer = replayer.request.observer;
    let mut journal = replayer.journal()?;
    let unfinished = if replayer.request.restart { None } else { journal.load()? };
    let plan = match unfinished {
        Some(plan) => {
            observer.on_notice(Notice::ContinuingInboxReplay { began: WallTime::from_millis(plan.began_ms) });
            plan
        }
        None => {
            if journal.has_sibling(&replayer.endpoints_id()) {
                observer.on_notice(Notice::OtherReplayUnfinished);
            }
            let plan = replayer.plan()?;
            journal.begin(&plan)?;
            plan
        }
    };
    check_past(&journal, &replayer.client.timelines()?)?;
    let images = plan.places.count();
    let mut replay = replayer.rest_of(&plan, &journal)?;
    replayer.send(&mut replay, &mut journal, images)?;
    let missing = journal.missing().clone();
    let replayed = images - plan.skipped - missing.len() as u64;
    journals.push(journal);
    let earlier = replayed - replay.forwarded();
    Ok(ReplayReport {
        to: replayer.receivers,
        images,
        replayed,
        earlier,
        skipped: plan.skipped,
        missing,
        ..ReplayReport::default()
    })
}

pub struct Replayer<'a> {
    pub request: &'a ReplayOptions<'a>,
    pub client: Client,
    pub query: Query,
    monitor: StallMonitor,
    source: InboxStatus,
    sender: String,
    /// Sorted, without duplicates.
    pub receivers: Vec<String>,
    /// The ids of the receivers' inboxes, as far as the key may know them. One that is registered again has got nothing
    /// yet.
    inboxes: Vec<u64>,
}

impl<'a> Replayer<'a> {
    pub fn connect(request: &'a ReplayOptions<'a>, receivers: &[String], mut query: Query) -> Result<Self, Error> {
        let sender = request.sender()?;
        let (monitor, mut client) = connect::monitored(request.nodes, request.observer)?;
        let source = routes::require_inbox(&mut client, request.name)?;
        let inboxes = check_receivers(&mut client, &source.name, receivers, request.observer)?;
        query.inbox = source.inbox;
        let receivers = receivers.to_vec();
        Ok(Self { request, client, query, monitor, source, sender, receivers, inboxes })
    }

    /// An id that is equal for all replays between the same inboxes.
    fn endpoints_id(&self) -> String {
        let ends = json!([self.client.cluster().to_string(), self.source.inbox.0, self.receivers, self.inboxes]);
        format!("{:032x}", session_key("", &ends.to_string()))
    }

    /// Opens the journal, which is the same for the same command whenever it runs. With a key, it is also the same for
    /// other spellings of the filters.
    fn journal(&self) -> Result<ReplayJournal, Error> {
        ReplayJournal::open(&match &self.request.idempotency_key {
            Some(key) => self.identity_under(key),
            None => self.identity_of(&json!(self.request.filters)),
        })
    }

    fn identity_under(&self, key: &str) -> String {
        let query = &self.query;
        let times = [query.since_ms, query.until_ms, query.modified_since_ms, query.modified_until_ms];
        let Query { first, last, sender, path, details, fates, .. } = query;
        let command = json!([key, times, first, last, sender, path, details.to_fields(), details.origin(), fates]);
        self.identity_of(&command)
    }

    fn identity_of(&self, command: &Value) -> String {
        let command = json!([command, self.query.content_type, self.request.before_route]).to_string();
        let command = command + &self.query.image.map(|image| image.to_string()).unwrap_or_default();
        format!("{}-{:032x}", self.endpoints_id(), session_key(&self.sender, &command))
    }

    /// The key under which the cluster remembers the progress. The user's alone would share that with other filters,
    /// and skip their images.
    fn key(&self) -> Result<String, Error> {
        let ReplayOptions { idempotency_key, restart, .. } = self.request;
        // What a rule has missed arrives once, even if the receiver retains nothing of it. States change, so they
        // cannot share.
        let is_once = self.query.missed().is_some() && self.query.fates == 0 && !restart;
        let key = match idempotency_key {
            Some(key) => key,
            None if is_once => "",
            None => return random_key(),
        };
        let revision = self.query.missed().and(self.query.before).map(|revision| format!("-{revision}"));
        Ok(self.identity_under(key) + &revision.unwrap_or_default())
    }

    fn forward(&self, key: &str) -> Forward {
        Forward::new(&self.source, &self.sender, &self.receivers, key)
    }

    fn progress(&mut self, key: &str) -> Result<Forwarded, ClientError> {
        self.client.forward(&self.forward(key), &[])
    }

    pub fn dry_run(&mut self) -> Result<ReplayReport, Error> {
        let ReplayPlan { left, bytes, .. } = self.select(None)?;
        Ok(ReplayReport {
            is_dry_run: true,
            to: self.receivers.clone(),
            images: left.count(),
            bytes,
            ..ReplayReport::default()
        })
    }

    fn plan(&mut self) -> Result<JournalHeader, Error> {
        let key = self.key()?;
        let earlier = self.progress(&key)?;
        let mut selected = self.select(Some(LogIndex(earlier.session.0)))?;
        let places = selected.left.clone();
        selected.on_forwarded(&earlier);
        Ok(JournalHeader {
            cluster: self.client.cluster().to_string(),
            key,
            session: earlier.session.0,
            began_ms: now_ms(),
            places,
            skipped: selected.skipped(),
            past: self.client.check_past(&[])?.map(|past| (past.timeline, past.index.0)),
            ..JournalHeader::default()
        })
    }

    /// Finds the images that fit. Warns of those that a receiver may get twice.
    fn select(&mut self, end: Option<LogIndex>) -> Result<ReplayPlan, Error> {
        let observer = self.request.observer;
        filters::explain(&mut self.client, &self.query, observer)?;
        let named = self.query.last.map_or(0, |last| last - self.query.first + 1);
        let mut plan = ReplayPlan::from_search(self.query.clone(), end);
        let mut unreceived = 0;
        let mut found = 0;
        let mut stages = StageDetector::default();
        while let Some(query) = &plan.search {
            let mut page = self.client.find(query)?;
            page.images.retain(|image| !image.is_erased);
            found += page.images.len() as u64;
            self.client.leave_out_repeats(query, InboxSeq(self.query.first), &mut page)?;
            plan.on_page(&page, InboxSeq(0)); // The journal learns of missing images only from steps.
            for image in page.images {
                unreceived += u64::from(image.receivers.iter().any(|at| at.fate != Fate::Received));
                stages.on_image(image.original, image.fingerprint.checksum);
            }
        }
        let name = &self.source.name;
        if let absent @ 1.. = named.saturating_sub(found) {
            observer.on_notice(Notice::EmptyPlaces { inbox: name, places: absent });
        }
        if unreceived > 0 && self.receivers.contains(name) {
            observer.on_notice(Notice::IncludesUnreceived { inbox: name, images: unreceived });
        }
        if stages.has_several() {
            observer.on_notice(Notice::SeveralStagesInInbox { inbox: name });
        }
        let copies = found - plan.left.count();
        if copies > 0 {
            observer.on_notice(Notice::CopiesLeftOut { name, images: copies });
        }
        Ok(plan)
    }

    /// The part of the plan that neither the journal nor the cluster knows to be done.
    fn rest_of(&mut self, plan: &JournalHeader, journal: &ReplayJournal) -> Result<Replay, Error> {
        let known = self.progress(&plan.key)?;
        let left: Vec<InboxSeq> =
            plan.places.iter().filter(|place| *place > known.upto.0 && journal.is_left(*place)).map(InboxSeq).collect();
        if known.session.0 != plan.session && known.upto.0 == 0 && !left.is_empty() {
            let images_at_risk = left.len().min(PLACES_MAX) as u64;
            self.request.observer.on_notice(Notice::ReplayForgotten { images_at_risk });
        }
        Ok(Replay::from_places(self.forward(&plan.key), left))
    }

    fn send(&mut self, replay: &mut Replay, journal: &mut ReplayJournal, images: u64) -> Result<(), Error> {
        let timeout = self.request.nodes.deadline();
        let mut progress = self.request.observer.on_task(Task::Replay, images);
        let mut progressed_at = Instant::now();
        let mut has_waited = false;
        while let left @ 1.. = replay.left().len() {
            progress.on_progress(images - left as u64);
            let missing = replay.missing().len();
            let outcome = self.client.continue_replay(replay);
            let unfinished = |error: Error| error.unfinished(RemainingWork::Images(replay.left().len() as u64));
            let stall = match outcome {
                Ok(()) if replay.left().len() < left => {
                    let past =
                        check_past(journal, &self.client.timelines().map_err(|error| unfinished(error.into()))?)?;
                    journal.checkpoint(replay.left(), &replay.missing()[missing..], past).map_err(unfinished)?;
                    self.monitor.on_progress();
                    progressed_at = Instant::now();
                    continue;
                }
                Ok(()) => Error::from(ReplayError::ReceiversFull),
                Err(error) => error.into(),
            };
            if stall.kind() != ErrorKind::NoSpace || progressed_at.elapsed() >= timeout {
                return Err(unfinished(stall));
            }
            if !std::mem::replace(&mut has_waited, true) {
                progress.on_notice(Notice::WaitingForSpace { cause: &stall });
            }
            thread::sleep(FULL_PAUSE);
        }
        Ok(())
    }
}

/// Fails if the journal depends on log entries that the cluster has lost. Otherwise returns the cluster's present
/// position.
fn check_past(journal: &ReplayJournal, timelines: &Timelines) -> Result<Option<TimelinePosition>, Error> {
    if journal.past().is_some_and(|past| timelines.has_lost(past)) {
        return Err(ReplayError::ClusterRestored.into());
    }
    Ok(timelines.latest())
}

/// Checks the receivers, and returns their inboxes. The cluster checks them for each image, too. But a dry run should
/// show a mistake, and a mistake should leave no journal.
fn check_receivers(
    client: &mut Client,
    source: &str,
    receivers: &[String],
    observer: &dyn Observer,
) -> Result<Vec<u64>, Error> {
    let mut inboxes = Vec::new();
    let seal = client.seals(&[source.to_owned()])?;
    for name in receivers {
        check_receiver(name).map_err(|reason| ClientError::NameInvalid { name: name.clone(), reason })?;
        match routes::lookup(client, name)? {
            Some(status) if status.has_inbox => observer.on_notice(Notice::BypassesRoute { receiver: name }),
            Some(_) => return Err(routes::no_inbox(name)),
            None => {}
        }
        match client.inbox(name) {
            Ok(found) => inboxes.push(found.inbox.0),
            Err(ClientError::Refused { refusal: Refusal::NotPermitted, .. }) => {} // The key may only send there.
            Err(error) => return Err(error.into()),
        }
        if client.seals(std::slice::from_ref(name))? != seal {
            return Err(ReplayError::DifferentSeals { inbox: source.to_owned(), receiver: name.clone() }.into());
        }
    }
    Ok(inboxes)
}

pub fn random_key() -> Result<String, Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| ReplayError::NoRandomKey { error })?;
    Ok(format!("{:032x}", u128::from_le_bytes(bytes)))
}
