//! One replay to some receivers: its key, its plan, and its steps.

use std::thread;
use std::time::{Duration, Instant};

use client::{Client, ClientError, Fate, Forward, Query, Replay};
use proto::checksum::session_key;
use proto::error::Refusal;
use proto::history::Forwarded;
use proto::ids::{InboxSeq, LogIndex};
use proto::inboxes::InboxStatus;
use proto::name::check_receiver;
use proto::pools::PLACES_MAX;
use proto::timelines::Past;
use serde_json::{Value, json};

use super::arguments::ReplayArguments;
use super::journal::{Journal, Places, Plan};
use super::report::Report;
use crate::command::filters;
use crate::connect::{self, Watch};
use crate::exit::{Cause, Failure};
use crate::history::Search;
use crate::moment::now_ms;
use crate::steps::Steps;
use crate::table::{counted, grouped};
use crate::{routes, when};

/// The pause before a full receiver is tried again.
const FULL_PAUSE: Duration = Duration::from_millis(100);

/// Plans or continues one replay. Adds its journal, which must stay until the outcome is told.
pub(super) fn carry_out(
    mut replayer: Replayer<'_>,
    query: Query,
    journals: &mut Vec<Journal>,
) -> Result<Report, Failure> {
    let arguments = replayer.arguments;
    let mut journal = replayer.journal(&query)?;
    let unfinished = if arguments.restart { None } else { journal.load()? };
    let plan = match unfinished {
        Some(plan) => {
            note!(
                "Continuing the replay of {}, with the images that it found then. --restart gives it up.",
                when::show(plan.began_ms)
            );
            plan
        }
        None => {
            if journal.has_sibling(&replayer.route()) {
                note!(
                    "Another replay to these receivers is unfinished, with other filters or another key. Images \
                     that fit both arrive twice."
                );
            }
            let mut plan = replayer.plan(query)?;
            plan.past = replayer.client.check_past(&[])?.map(|past| (past.timeline, past.index.0));
            journal.begin(&plan)?;
            plan
        }
    };
    replayer.check_past(&journal)?;
    let images = plan.places.iter().count() as u64;
    let mut replay = replayer.rest_of(&plan, &journal)?;
    if let Err(failure) = replayer.send(&mut replay, &mut journal, images) {
        if replayer.is_restored {
            return Err(failure);
        }
        let left = counted(replay.left().len() as u64, "image");
        return Err(Failure::new(failure.cause, format!("{failure}; {left} left: the same command continues")));
    }
    let missing = journal.missing().clone();
    let replayed = images - plan.skipped - missing.len() as u64;
    journals.push(journal);
    let earlier = replayed - replay.forwarded();
    Ok(Report {
        to: replayer.receivers,
        images,
        replayed,
        earlier,
        skipped: plan.skipped,
        missing,
        ..Report::default()
    })
}

pub(super) struct Replayer<'a> {
    is_restored: bool,  // the cluster has lost what the journal says
    pub sent_upto: u64, // a replay under another key has sent the places up to here
    pub arguments: &'a ReplayArguments,
    pub client: Client,
    watch: Watch,
    source: InboxStatus,
    sender: String,
    pub receivers: Vec<String>, // sorted, each once
    inboxes: Vec<u64>,          // theirs, as far as the key may know: one that is registered anew has got nothing yet
}

impl Replayer<'_> {
    /// Also returns the query for these receivers.
    pub(super) fn connect<'a>(
        arguments: &'a ReplayArguments,
        receivers: &[String],
        query: &Query,
    ) -> Result<(Replayer<'a>, Query), Failure> {
        let sender = arguments.sender()?;
        let (watch, mut client) = connect::watched(&arguments.nodes)?;
        let source = routes::need_inbox(&mut client, &arguments.name)?;
        let inboxes = check_receivers(&mut client, &source.name, receivers)?;
        let mut query = query.clone();
        query.inbox = source.inbox;
        let receivers = receivers.to_vec();
        let replayer =
            Replayer { is_restored: false, sent_upto: 0, arguments, client, watch, source, sender, receivers, inboxes };
        Ok((replayer, query))
    }

    pub(super) fn journal(&self, query: &Query) -> Result<Journal, Failure> {
        Journal::of_user(&self.identity(query))
    }

    /// Equal for all replays between the same inboxes.
    fn route(&self) -> String {
        let ends = json!([self.client.cluster().to_string(), self.source.inbox.0, self.receivers, self.inboxes]);
        format!("{:032x}", session_key("", &ends.to_string()))
    }

    /// Equal for the same command, whenever it runs. With a key, also for other spellings of its filters.
    fn identity(&self, query: &Query) -> String {
        match &self.arguments.idempotency_key {
            Some(key) => self.identity_under(key, query),
            None => self.identity_of(&json!(self.arguments.filters), query),
        }
    }

    pub(super) fn identity_under(&self, key: &str, query: &Query) -> String {
        let times = [query.since_ms, query.until_ms, query.modified_since_ms, query.modified_until_ms];
        let Query { first, last, sender, path, details, fates, .. } = query;
        let command = json!([key, times, first, last, sender, path, details.to_fields(), details.origin(), fates]);
        self.identity_of(&command, query)
    }

    fn identity_of(&self, command: &Value, query: &Query) -> String {
        let command = json!([command, query.content_type, self.arguments.before_route]).to_string();
        let command = command + &query.image.map(|image| image.to_string()).unwrap_or_default();
        format!("{}-{:032x}", self.route(), session_key(&self.sender, &command))
    }

    /// The key under which the cluster remembers the progress. The user's alone would share that with other filters,
    /// and skip their images.
    pub(super) fn key(&self, query: &Query) -> Result<String, Failure> {
        let ReplayArguments { idempotency_key, restart, .. } = self.arguments;
        // What a rule has missed arrives once, even if the receiver retains nothing of it. States change, so they
        // cannot share.
        let is_once = query.missed().is_some() && query.fates == 0 && !restart;
        let Some(key) = idempotency_key.as_deref().or(is_once.then_some("")) else { return random_key() };
        let revision = query.missed().and(query.before).map(|revision| format!("-{revision}"));
        Ok(self.identity_under(key, query) + &revision.unwrap_or_default())
    }

    fn forward(&self, key: &str) -> Forward {
        Forward::new(&self.source, &self.sender, &self.receivers, key)
    }

    pub(super) fn progress(&mut self, key: &str) -> Result<Forwarded, ClientError> {
        self.client.forward(&self.forward(key), &[])
    }

    pub(super) fn rehearse(&mut self, query: Query) -> Result<Report, Failure> {
        let (places, bytes) = self.select(query)?;
        let images = places.iter().count() as u64;
        Ok(Report { is_dry: true, to: self.receivers.clone(), images, bytes, ..Report::default() })
    }

    fn plan(&mut self, mut query: Query) -> Result<Plan, Failure> {
        let key = self.key(&query)?;
        // A session's id is the record that opened it. So the end stays the same if this key is used again.
        let earlier = self.progress(&key)?;
        let session = earlier.session.0;
        query.before = query.before.into_iter().chain([LogIndex(session)]).min();
        let (places, _) = self.select(query)?;
        let passed = places.iter().take_while(|place| *place <= earlier.upto.0).count() as u64;
        let skipped = passed.saturating_sub(earlier.images);
        Ok(Plan {
            cluster: self.client.cluster().to_string(),
            key,
            session,
            began_ms: now_ms(),
            places,
            skipped,
            ..Plan::default()
        })
    }

    /// The places and the bytes of the images that fit. Warns of those that a receiver may get twice.
    fn select(&mut self, query: Query) -> Result<(Places, u64), Failure> {
        filters::explain(&mut self.client, &query)?;
        let named = query.last.map_or(0, |last| last - query.first + 1);
        let mut search = Search::new(query);
        let mut places = Places::default();
        let mut bytes = 0;
        let mut unreceived = 0;
        let mut forwards = 0;
        while let Some(image) = search.next(&mut self.client)? {
            if !image.is_erased && image.place().0 > self.sent_upto {
                places.push(image.place().0);
                bytes += image.fingerprint.length;
                unreceived += u64::from(image.receivers.iter().any(|at| at.fate != Fate::Received));
                forwards += u64::from(image.original != image.image);
            }
        }
        let name = &self.source.name;
        if let absent @ 1.. = named.saturating_sub(places.iter().count() as u64) {
            note!("{name}: {} of these places have no image that fits.", grouped(absent));
        }
        if unreceived > 0 && self.receivers.contains(name) {
            note!(
                "{name}: this includes {} not received yet; --state received leaves those out.",
                counted(unreceived, "image")
            );
        }
        if forwards > 0 {
            note!(
                "{name}: this includes {} from earlier replays or forwards; --sender or --until leaves those out.",
                counted(forwards, "image")
            );
        }
        Ok((places, bytes))
    }

    /// Fails if the journal speaks of a past that the cluster no longer has. Otherwise returns the present.
    fn check_past(&mut self, journal: &Journal) -> Result<Option<Past>, Failure> {
        let timelines = self.client.timelines()?.unwrap_or_default();
        self.is_restored = journal.past().is_some_and(|past| timelines.has_lost(past));
        if self.is_restored {
            let text = "the cluster was restored from a copy that is older than this replay's progress, so its places \
                        may have other images: --restart begins anew, and may repeat images";
            return Err(Failure::new(Cause::Refused, text));
        }
        Ok(timelines.present())
    }

    /// What neither the journal nor the cluster knows to be over.
    fn rest_of(&mut self, plan: &Plan, journal: &Journal) -> Result<Replay, Failure> {
        let forward = self.forward(&plan.key);
        let known = self.client.forward(&forward, &[])?;
        let left: Vec<InboxSeq> =
            plan.places.iter().filter(|place| *place > known.upto.0 && journal.is_left(*place)).map(InboxSeq).collect();
        if known.session.0 != plan.session && known.upto.0 == 0 && !left.is_empty() {
            let step = counted(left.len().min(PLACES_MAX) as u64, "image");
            note!(
                "The cluster has forgotten this replay. If it was killed during a step, up to {step} may arrive twice."
            );
        }
        Ok(Replay::of(forward, left))
    }

    fn send(&mut self, replay: &mut Replay, journal: &mut Journal, images: u64) -> Result<(), Failure> {
        let patience = Duration::from_secs(self.arguments.nodes.timeout.max(1));
        let mut steps = Steps::new(images, "image", "replayed");
        let mut moved_at = Instant::now();
        let mut has_waited = false;
        while let left @ 1.. = replay.left().len() {
            steps.show(images - left as u64);
            let missing = replay.missing().len();
            let stall = match self.client.continue_replay(replay) {
                Ok(()) if replay.left().len() < left => {
                    let past = self.check_past(journal)?;
                    journal.note(replay.left(), &replay.missing()[missing..], past)?;
                    self.watch.on_news();
                    moved_at = Instant::now();
                    continue;
                }
                Ok(()) => Failure::new(Cause::NoRoom, "the receivers take no image"),
                Err(error) => error.into(),
            };
            if stall.cause != Cause::NoRoom || moved_at.elapsed() >= patience {
                return Err(stall);
            }
            if !std::mem::replace(&mut has_waited, true) {
                steps.note(&format!("Waiting: {stall}"));
            }
            thread::sleep(FULL_PAUSE);
        }
        Ok(())
    }
}

/// The cluster checks this for each image. But a dry run should show it, and a mistake should leave no journal. Returns
/// their inboxes.
fn check_receivers(client: &mut Client, source: &str, receivers: &[String]) -> Result<Vec<u64>, Failure> {
    let mut inboxes = Vec::new();
    let seal = client.seals(&[source.to_owned()])?;
    for name in receivers {
        check_receiver(name).map_err(|reason| ClientError::NameInvalid { name: name.clone(), reason })?;
        match routes::of_name(client, name)? {
            Some(status) if status.has_inbox => {
                note!("{name}: a replay goes to this inbox alone, not through its route.")
            }
            Some(_) => return Err(routes::no_inbox(name)),
            None => {}
        }
        match client.inbox(name) {
            Ok(found) => inboxes.push(found.inbox.0),
            Err(ClientError::Refused { refusal: Refusal::NotPermitted, .. }) => {} // The key may only send there.
            Err(error) => return Err(error.into()),
        }
        if client.seals(std::slice::from_ref(name))? != seal {
            let text = format!(
                "'{source}' and '{name}' do not have the same public key: save the images with `helio find`, \
                 and send them anew"
            );
            return Err(Failure::new(Cause::Refused, text));
        }
    }
    Ok(inboxes)
}

pub(super) fn random_key() -> Result<String, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| Failure::new(Cause::Failed, format!("no random numbers: {error}")))?;
    Ok(format!("{:032x}", u128::from_le_bytes(bytes)))
}
