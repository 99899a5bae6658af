//! An independent model of the routes and their counts, with its own matcher. The fuzz target `record` includes this
//! file.
//!
//! - An image enters exactly the inboxes that the routes at its record choose, once, and in the order of its session.
//! - A retry gets the first answer, whatever the routes are by then.
//! - A change counts if and only if it is valid and names the present revision.
//! - Targets are registered and have no public key.

use std::collections::{BTreeMap, BTreeSet};

use logic::group::state::{AcceptanceStatus, ApplyOutcome, State, content_checksum, with_input};
use proto::client::Begin;
use proto::description::Description;
use proto::ids::{ImageId, InboxId, LogIndex, SessionId};
use proto::links::is_outbox;
use proto::record::{Ready, RecordBody};
use proto::refusal::Refusal;
use proto::routes::{Route, RouteChange, RouteRule};
use proto::versions::Version;

/// A reference model of the routes and their counts.
#[derive(Clone, Debug, Default)]
pub(crate) struct RouteModel {
    pub revision: LogIndex,
    /// Each route as a record has left it.
    pub revisions: BTreeMap<LogIndex, Route>,
    /// The images that went through a route: their record, and the names that they were sent to.
    pub accepted: BTreeMap<ImageId, (LogIndex, Vec<String>)>,
    /// Records that a change has overtaken.
    pub outdated: u64,
    ignores_case: bool,
    present: BTreeMap<String, RouteCounts>,
    senders: BTreeMap<SessionId, String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct RouteCounts {
    id: InboxId,
    revision: LogIndex,
    matched: BTreeMap<u32, u64>, // by the rule's number
    case_misses: BTreeMap<u32, u64>,
    defaulted: u64,
    senders: BTreeMap<String, u64>, // `NAME@` stands for that sender of all other clusters
}

impl RouteModel {
    /// `state` has just applied the record.
    pub fn after(&mut self, record: &RecordBody, outcome: &ApplyOutcome, state: &State) {
        match (record, outcome) {
            (RecordBody::OpenSession { sender, .. }, ApplyOutcome::SessionOpened(session, ..)) => {
                self.senders.insert(*session, sender.clone());
            }
            (RecordBody::Enable { version, .. }, _) if *version >= Version::CASELESS_ROUTES && !self.ignores_case => {
                self.ignores_case = true;
                self.revision = state.applied();
            }
            (RecordBody::ChangeRoute(change), _) => self.note_change(change, outcome, state),
            (RecordBody::Ready(ready), _) if self.is_outdated(ready, state) => {
                assert_eq!(*outcome, ApplyOutcome::Ignored, "a record counts although a route has changed: {ready:?}");
                self.outdated += 1;
            }
            (RecordBody::Ready(ready @ Ready { routed: Some(routed), .. }), _) if outcome.accepted().is_some() => {
                self.check_targets(ready, &routed.names, state);
                self.note_accepted(ready, &routed.names, state);
            }
            (RecordBody::Register { .. } | RecordBody::Dropped { .. } | RecordBody::ChangeInbox(..), _) => {
                for route in self.present.keys().filter_map(|name| self.route(name)) {
                    assert!(is_valid(route, state), "a target is gone or sealed by {record:?}: {route:?}");
                }
            }
            _ => {}
        }
    }

    pub fn route(&self, name: &str) -> Option<&Route> {
        self.present.get(name).map(|counts| &self.revisions[&counts.revision])
    }

    /// Whether the leader made this record under other routes.
    pub fn is_outdated(&self, ready: &Ready, state: &State) -> bool {
        match &ready.routed {
            Some(routed) => routed.revision != self.revision,
            None => receivers_of(ready, state).any(|name| self.present.contains_key(name)),
        }
    }

    /// Checks what a sender is told: the record of its image, or a refusal.
    pub fn check_answer(&self, begin: &Begin, answer: Result<LogIndex, Refusal>) {
        if let Some((record, names)) = self.accepted.get(&begin.image) {
            assert_eq!(*names, begin.receivers, "{} was sent to other names", begin.image);
            let is_first = answer == Ok(*record) || answer == Err(Refusal::Damaged);
            assert!(is_first, "{} was accepted at {record}, but its sender is told {answer:?}", begin.image);
        }
        let mut routes = self.revisions.values().filter(|route| begin.receivers.contains(&route.name)).peekable();
        if answer == Err(Refusal::BadRequest) && routes.peek().is_some() {
            let refuses = |route| {
                [false, self.ignores_case].into_iter().any(|ignores_case| {
                    let (_, targets) = choose(route, &begin.sender, &begin.description, ignores_case);
                    targets.is_empty() || begin.input.as_ref().is_some_and(|input| targets.contains(&*input.name))
                })
            };
            assert!(routes.any(refuses), "no revision of a route refuses {begin:?}");
        }
    }

    fn note_change(&mut self, change: &RouteChange, outcome: &ApplyOutcome, state: &State) {
        let mut route = Route::clone(&change.route);
        let is_due = change.revision == self.revision && (change.is_removed || is_valid(&route, state));
        let is_made = matches!(outcome, ApplyOutcome::Inbox(Ok(changed), _) if !changed.is_unfinished);
        assert_eq!(is_made, is_due, "whether a change counts at revision {}: {change:?}", self.revision);
        if is_due {
            self.revision = state.applied();
        }
        if is_due && change.is_removed {
            self.present.remove(&route.name);
        } else if is_due {
            let counts = self.present.entry(route.name.clone()).or_insert_with(|| {
                let taken = state.inboxes().inbox_of(&route.name).map(|(inbox, _)| inbox);
                if taken.is_some() && route.default.is_empty() {
                    route.default = vec![route.name.clone()];
                }
                RouteCounts { id: taken.unwrap_or(InboxId(self.revision.0)), ..RouteCounts::default() }
            });
            let kept = |rule: &RouteRule| (rule.number, counts.matched.get(&rule.number).copied().unwrap_or(0));
            counts.matched = route.rules.iter().map(kept).collect();
            if self.revisions.get(&counts.revision) != Some(&route) {
                let former = self.revisions.get(&counts.revision).map_or(&[][..], |former| &former.rules);
                let changed = || route.rules.iter().filter(|rule| !former.contains(rule)).flat_map(|rule| &rule.to);
                let keeps = |rule: &&RouteRule| !changed().any(|target| rule.to.contains(target));
                counts.case_misses.retain(|number, _| route.rules.iter().filter(keeps).any(|it| it.number == *number));
                counts.revision = self.revision;
            }
            self.revisions.insert(self.revision, route);
        }
        assert!(state.routes().rules().keys().eq(self.present.keys()), "other routes exist after {change:?}");
        self.check_status(&change.route.name, state);
    }

    fn check_targets(&mut self, ready: &Ready, names: &[String], state: &State) {
        let sender = match &ready.origin {
            Some(origin) => format!("{}@", origin.sender),
            None => self.senders[&ready.image.session].clone(),
        };
        let pool = ready.input.and_then(|(pool, _)| state.inboxes().name_of(pool));
        let mut due = BTreeSet::new();
        for name in names {
            let Some(counts) = self.present.get_mut(name) else {
                due.insert(name.as_str());
                continue;
            };
            let (numbers, targets) =
                choose(&self.revisions[&counts.revision], &sender, &ready.description, self.ignores_case);
            assert!(!targets.is_empty(), "{name} accepts an image that matches nothing: {ready:?}");
            assert!(pool.is_none_or(|pool| !targets.contains(pool)), "a result returns to its pool: {ready:?}");
            for rule in &self.revisions[&counts.revision].rules {
                let is_miss = !self.ignores_case
                    && differs_by_case(rule, &ready.description)
                    && admits_but_for_labels(rule, &sender, &ready.description)
                    && reached(&rule.to, &sender).any(|target| !targets.contains(target));
                if is_miss {
                    *counts.case_misses.entry(rule.number).or_default() += 1;
                }
            }
            counts.defaulted += u64::from(numbers.is_empty());
            for number in numbers {
                *counts.matched.entry(number).or_default() += 1;
            }
            *counts.senders.entry(sender.clone()).or_default() += 1;
            due.extend(targets);
            self.check_status(name, state);
        }
        let mut reached: Vec<&str> = receivers_of(ready, state).collect();
        reached.sort_unstable();
        assert!(reached.iter().eq(&due), "an image reaches {reached:?} instead of {due:?}: {ready:?}");
    }

    fn note_accepted(&mut self, ready: &Ready, names: &[String], state: &State) {
        let image = ready.image;
        let later = self.accepted.range(image..).next().filter(|(other, _)| other.session == image.session);
        assert!(later.is_none(), "{image} is accepted twice or out of order, after {later:?}");
        self.accepted.insert(image, (state.applied(), names.to_vec()));
        let content = content_checksum(&ready.description, names.iter().map(String::as_str), ready.origin.as_ref());
        let retry =
            state.acceptance_status(image, ready.low_water, ready.fingerprint, Some(with_input(content, ready.input)));
        assert!(matches!(retry, AcceptanceStatus::Ready { .. }), "a retry of {image} would be told {retry:?}");
    }

    fn check_status(&self, name: &str, state: &State) {
        let Some(counts) = self.present.get(name) else { return };
        let status = state.routes_from(name, None).routes.swap_remove(0);
        assert_eq!(Some(&*status.route), self.route(name), "a route has other rules or another default");
        let mut senders = BTreeMap::new();
        for sender in &status.senders {
            *senders.entry(sender.name.split_inclusive('@').take(1).collect()).or_default() += sender.images;
        }
        let matched = status.route.rules.iter().map(|rule| rule.number).zip(status.matched).collect();
        let case_misses = status.route.rules.iter().map(|rule| rule.number).zip(status.case_misses);
        let case_misses = case_misses.filter(|(_, images)| *images > 0).collect();
        let told = RouteCounts {
            id: status.id,
            revision: status.revision,
            matched,
            case_misses,
            defaulted: status.defaulted,
            senders,
        };
        assert_eq!(told, *counts, "the counts of {name}");
    }
}

fn receivers_of<'a>(ready: &Ready, state: &'a State) -> impl Iterator<Item = &'a str> {
    ready.receivers.iter().filter_map(|&inbox| state.inboxes().name_of(inbox)).filter(|name| !is_outbox(name))
}

fn is_valid(route: &Route, state: &State) -> bool {
    let is_plain = |name| state.inboxes().seal_of(name).is_empty();
    is_plain(&route.name)
        && route.targets().all(|target| state.inboxes().inbox_of(target).is_some() && is_plain(target))
}

/// The numbers of the rules that match, and the targets.
fn choose<'a>(
    route: &'a Route,
    sender: &str,
    description: &Description,
    ignores_case: bool,
) -> (Vec<u32>, BTreeSet<&'a str>) {
    let possible = route
        .rules
        .iter()
        .filter(|rule| admits_but_for_labels(rule, sender, description) && reached(&rule.to, sender).count() > 0);
    let own = description.details().label("verdict").map(|own| own.replace("e\u{301}", "é"));
    let has_exact = possible.clone().any(|rule| rule.labels.label("verdict") == own.as_deref());
    let matching = possible.filter(|rule| match (rule.labels.label("verdict"), own.as_deref()) {
        (None, _) => true,
        (Some("true"), Some("True")) | (Some("True"), Some("true")) => !has_exact,
        (Some("true" | "True"), Some("TRUE")) => ignores_case && !has_exact,
        (wanted, own) => wanted == own,
    });
    let numbers: Vec<u32> = matching.clone().map(|rule| rule.number).collect();
    let default = reached(&route.default, sender).filter(|_| numbers.is_empty());
    let targets = matching.flat_map(|rule| reached(&rule.to, sender)).chain(default).collect();
    (numbers, targets)
}

fn reached<'a>(targets: &'a [String], sender: &str) -> impl Iterator<Item = &'a str> {
    targets.iter().map(String::as_str).filter(|target| !(target.contains('@') && sender.contains('@')))
}

/// Whether the image has the rule's verdict in capitals.
fn differs_by_case(rule: &RouteRule, description: &Description) -> bool {
    matches!(
        (rule.labels.label("verdict"), description.details().label("verdict")),
        (Some("true" | "True"), Some("TRUE"))
    )
}

/// Simulated rules ask for neither a content type nor a time, and for no label but `verdict`.
fn admits_but_for_labels(rule: &RouteRule, sender: &str, description: &Description) -> bool {
    let details = description.details();
    let allows = |pattern: &str, text: &str| pattern.is_empty() || fits(pattern, text);
    allows(&rule.sender, sender)
        && allows(&rule.origin, details.origin().unwrap_or(sender))
        && [description.shown(), description.name()]
            .iter()
            .any(|path| allows(&rule.path.to_uppercase(), &path.to_uppercase()))
}

/// For ASCII.
fn fits(pattern: &str, text: &str) -> bool {
    let Some((head, rest)) = pattern.split_once('*') else { return pattern == text };
    text.starts_with(head) && (head.len()..=text.len()).any(|at| fits(rest, &text[at..]))
}
