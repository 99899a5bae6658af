//! Routes: names to which senders send, and whose rules choose the inboxes. See
//! `docs/design/queues.md#routes`.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::sync::Arc;

use wire_derive::Wire;

use crate::description::{Description, Details};
use crate::grants::matches;
use crate::ids::{InboxId, LogIndex};
use crate::links::is_remote;
use crate::reasons::Reason;
pub use crate::reasons::UNROUTED_TEXT;
use crate::refusal::Refusal;
use crate::text_matching::{
    case_folded, glob_matches, is_same_but_for_case, is_same_value, other_spelling, path_matches,
};
use crate::versions::Version;

/// Routes of a cluster. Every core knows their rules.
pub const ROUTES_MAX: usize = 256;
/// Rules of one route.
pub const RULES_MAX: usize = 256;
/// The most that `Route::bytes` may be. One record has a whole route.
pub const ROUTE_BYTES_MAX: usize = 64 << 10;
/// Senders that a route remembers. Beyond that, it forgets the one that was silent for the longest.
pub const ROUTE_SENDERS_MAX: usize = 1024;

/// Whether a route has refused an image. That says nothing about the sender's other images.
pub fn is_unrouted(refusal: Refusal, text: &str) -> bool {
    Reason::from_refusal(refusal, text) == Some(Reason::Unrouted)
}

/// A name to which senders send. An image goes to the targets of all rules that it matches, once to each.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Route)]
#[non_exhaustive]
pub struct Route {
    /// The route's name. For senders it hides an inbox of the same name.
    pub name: String,
    /// Ascending by number.
    pub rules: Vec<RouteRule>,
    /// The inboxes for an image that matches no rule. Without any, it is refused.
    #[wire(name = otherwise)]
    pub default: Vec<String>,
    /// The highest number that a rule has had. None is given twice.
    pub last_number: u32,
}

/// A rule: conditions that an image must all meet, and the inboxes that it then goes to. An empty condition admits
/// every image. In a pattern, `*` stands for any text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::RouteRule)]
#[non_exhaustive]
pub struct RouteRule {
    /// Given by `Route::add`.
    pub number: u32,
    /// A pattern for the sender, as receivers see it.
    pub sender: String,
    /// A pattern for the origin. An image without one has its sender as that.
    pub origin: String,
    /// A pattern for the whole path or the whole file name, in upper or lower case.
    pub path: String,
    /// A pattern for the content type: see `has_type`.
    pub content_type: String,
    /// The labels that the image has. Other details are not allowed here.
    pub labels: Details,
    /// Its file was modified then or later, in milliseconds since 1970. An image without that time does not match.
    pub modified_since_ms: Option<i64>,
    /// Its file was modified before then.
    pub modified_until_ms: Option<i64>,
    /// Inboxes, never routes.
    pub to: Vec<String>,
}

/// Where a route sends one image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RouteChoice<'a> {
    /// The positions of the rules that it matches; none if it goes to the default.
    pub rules: Vec<usize>,
    /// Each inbox once; none if it is refused.
    pub targets: Vec<&'a str>,
    /// The positions of the rules that it misses only by letter case, and that would have given it another inbox.
    pub case_misses: Vec<usize>,
}

impl Route {
    /// An empty route, without rules or a default.
    pub fn new(name: &str) -> Route {
        Route { name: name.to_owned(), ..Route::default() }
    }

    /// Adds a rule unless it has the same one. Returns its number.
    pub fn add(&mut self, rule: &RouteRule) -> u32 {
        if let Some(same) = self.rules.iter().find(|own| **own == RouteRule { number: own.number, ..rule.clone() }) {
            return same.number;
        }
        self.last_number = self.last_number.saturating_add(1);
        self.rules.push(RouteRule { number: self.last_number, ..rule.clone() });
        self.last_number
    }

    /// All inboxes that it names; not distinct.
    pub fn targets(&self) -> impl Iterator<Item = &str> {
        self.rules.iter().flat_map(|rule| &rule.to).chain(&self.default).map(String::as_str)
    }

    /// Whether an image can reach the inbox of the route's own name.
    pub fn feeds_own_inbox(&self) -> bool {
        self.rules.iter().any(|rule| rule.to.contains(&self.name))
            || self.default.contains(&self.name) && !self.rules.iter().any(RouteRule::is_unconditional)
    }

    /// At least the bytes that its rules and targets take in a record.
    pub fn bytes(&self) -> usize {
        let of_rule = |rule: &RouteRule| {
            let labels: usize = rule.labels.labels().map(|(key, value)| key.len() + value.len() + 16).sum();
            160 + rule.sender.len() + rule.origin.len() + rule.path.len() + rule.content_type.len() + labels
        };
        self.rules.iter().map(of_rule).chain(self.targets().map(|name| name.len() + 12)).sum()
    }

    /// Where an image goes. One from another cluster, whose sender is `NAME@LINK`, reaches only inboxes of this one.
    pub fn choose(&self, sender: &str, description: &Description) -> RouteChoice<'_> {
        self.choose_in(Version::CURRENT, sender, description)
    }

    /// As `choose`, in a cluster that has enabled this version.
    pub fn choose_in(&self, enabled: Version, sender: &str, description: &Description) -> RouteChoice<'_> {
        let is_local = !is_remote(sender);
        let is_reached = |target: &&String| is_local || !is_remote(target);
        let candidate = RouteInput { sender, description, enabled, path: OnceCell::new() };
        let fit_of = |(position, rule): (usize, &RouteRule)| {
            let fit = rule.fit(&candidate)?;
            if rule.to.iter().any(|target| is_reached(&target)) { Some((position, fit)) } else { None }
        };
        let fits: Vec<(usize, MatchQuality)> = self.rules.iter().enumerate().filter_map(fit_of).collect();
        let exact =
            || fits.iter().filter(|(_, fit)| *fit == MatchQuality::Exact).map(|(position, _)| &self.rules[*position]);
        let mut choice = RouteChoice::default();
        for &(position, fit) in &fits {
            let rule = &self.rules[position];
            if fit != MatchQuality::Exact && exact().any(|other| other.overrides_spelling(rule)) {
                continue;
            }
            if fit == MatchQuality::OtherCase {
                choice.case_misses.push(position);
                continue;
            }
            choice.rules.push(position);
            for target in rule.to.iter().filter(is_reached) {
                if !choice.targets.contains(&target.as_str()) {
                    choice.targets.push(target);
                }
            }
        }
        if choice.rules.is_empty() {
            choice.targets.extend(self.default.iter().filter(is_reached).map(String::as_str));
        }
        let is_missed = |target: &String| is_reached(&target) && !choice.targets.contains(&target.as_str());
        choice.case_misses.retain(|position| self.rules[*position].to.iter().any(is_missed));
        choice
    }

    /// Whether every image of this sender reaches that inbox, whatever its details are.
    pub fn always_routes_to(&self, sender: &str, inbox: &str) -> bool {
        let has_inbox = |targets: &[String]| targets.iter().any(|target| target == inbox);
        let mut rules = self.rules.iter().filter(|rule| rule.admits_sender(sender));
        rules.clone().any(|rule| has_inbox(&rule.to) && !rule.looks_at_details())
            || has_inbox(&self.default) && rules.all(|rule| has_inbox(&rule.to))
    }
}

/// How well an image fits a condition, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum MatchQuality {
    Exact,
    /// A label has the other spelling of a boolean, or another letter case. That is a match.
    OtherSpelling,
    /// A name differs only by letter case, or before `Version::CASELESS_ROUTES` a label. That is no match.
    OtherCase,
}

/// An image, as rules see it.
struct RouteInput<'a> {
    sender: &'a str,
    description: &'a Description,
    enabled: Version,
    path: OnceCell<Cow<'a, str>>, // case-folded
}

impl RouteInput<'_> {
    fn match_label(&self, key: &str, value: &str) -> Option<MatchQuality> {
        let details = self.description.details();
        let own = details.label(key);
        let is_near =
            |(own_key, own): (&str, &str)| own_key.eq_ignore_ascii_case(key) && is_same_but_for_case(own, value);
        let other_case = if self.enabled >= Version::CASELESS_ROUTES {
            MatchQuality::OtherSpelling
        } else {
            MatchQuality::OtherCase
        };
        match own {
            Some(own) if is_same_value(own, value) => Some(MatchQuality::Exact),
            Some(own) if other_spelling(own) == Some(value) => Some(MatchQuality::OtherSpelling),
            Some(own) if is_same_but_for_case(own, value) => Some(other_case),
            None if details.labels().any(is_near) => Some(other_case),
            Some(_) | None => None,
        }
    }

    fn has_path(&self, pattern: &str) -> bool {
        let path = self.path.get_or_init(|| fold(self.description.shown()));
        path_matches(&fold(pattern), path)
    }
}

impl RouteRule {
    /// Whether it matches every image.
    pub fn is_unconditional(&self) -> bool {
        let patterns = [&self.sender, &self.origin, &self.path];
        patterns.iter().all(|pattern| pattern.bytes().all(|letter| letter == b'*'))
            && self.content_type.is_empty()
            && self.labels.labels().next().is_none()
            && self.modified_since_ms.or(self.modified_until_ms).is_none()
    }

    /// Sends every image to these inboxes, until it gets conditions.
    pub fn to(targets: impl IntoIterator<Item = impl Into<String>>) -> RouteRule {
        RouteRule { to: targets.into_iter().map(Into::into).collect(), ..RouteRule::default() }
    }

    fn fit(&self, image: &RouteInput<'_>) -> Option<MatchQuality> {
        let origin = image.description.details().origin().unwrap_or(image.sender);
        let mut fit = match_name(&self.sender, image.sender)?.max(match_name(&self.origin, origin)?);
        for (key, value) in self.labels.labels() {
            fit = fit.max(image.match_label(key, value)?);
        }
        if self.admits_file(image) { Some(fit) } else { None }
    }

    /// Whether this rule, which an image fits exactly, asks for a label that the other one spells differently. Then the
    /// route tells the two spellings apart.
    // So a rule for `defect=true` also matches `defect=True`, but if a route has a rule for each spelling, an image
    // follows only its own.
    fn overrides_spelling(&self, other: &RouteRule) -> bool {
        other.labels.labels().any(|(key, value)| match self.labels.label(key) {
            Some(own) => !is_same_value(own, value),
            None => self.labels.labels().any(|(own_key, _)| own_key.eq_ignore_ascii_case(key)),
        })
    }

    fn admits_file(&self, image: &RouteInput<'_>) -> bool {
        let details = image.description.details();
        let modified_ms = || details.modified_ns().map(|ns| ns.div_euclid(1_000_000));
        has_type(&self.content_type, details.content_type())
            && self.modified_since_ms.is_none_or(|since| modified_ms().is_some_and(|ms| since <= ms))
            && self.modified_until_ms.is_none_or(|until| modified_ms().is_some_and(|ms| ms < until))
            && (self.path.is_empty() || image.has_path(&self.path))
    }

    fn admits_sender(&self, sender: &str) -> bool {
        self.sender.is_empty() || matches(&self.sender, sender)
    }

    fn looks_at_details(&self) -> bool {
        let RouteRule { number, sender, to, .. } = self.clone();
        *self != RouteRule { number, sender, to, ..RouteRule::default() }
    }
}

fn match_name(pattern: &str, name: &str) -> Option<MatchQuality> {
    if pattern.is_empty() || matches(pattern, name) {
        return Some(MatchQuality::Exact);
    }
    if glob_matches(pattern, name) { Some(MatchQuality::OtherCase) } else { None }
}

/// Whether a pattern is empty, or fits a content type without its parameters, in upper or lower case.
pub fn has_type(pattern: &str, content_type: Option<&str>) -> bool {
    pattern.is_empty()
        || content_type
            .and_then(|text| text.split(';').next())
            .is_some_and(|text| glob_matches(pattern, text.trim_end()))
}

/// Folds the case of non-ASCII text. `glob_matches` handles ASCII letters itself.
fn fold(text: &str) -> Cow<'_, str> {
    if text.is_ascii() { text.into() } else { case_folded(text).into() }
}

/// A route, and what it has done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::RouteStatus)]
#[non_exhaustive]
pub struct RouteStatus {
    /// Its rules.
    pub route: Arc<Route>,
    /// What senders see as the id of its inbox: that of the inbox whose name it took, or else the record that made it.
    pub id: InboxId,
    /// The record that changed it last.
    pub revision: LogIndex,
    /// For each rule, the accepted images that matched it.
    pub matched: Vec<u64>,
    /// The accepted images that went to the default.
    pub defaulted: u64,
    /// Ascending by name.
    pub senders: Vec<RouteSender>,
    /// Whether an inbox has its name.
    pub has_inbox: bool,
    /// The key may only send to it, and so sees neither rules nor figures.
    pub is_hidden: bool,
    /// For each rule, the accepted images among `RouteChoice::case_misses`, since a rule for one of its inboxes was
    /// added or changed. It may be empty if there are none.
    #[wire(with = sparse)]
    pub case_misses: Vec<u64>,
}

impl RouteStatus {
    /// `case_misses` of the rule at this position.
    pub fn case_misses_of(&self, position: usize) -> u64 {
        self.case_misses.get(position).copied().unwrap_or(0)
    }
}

/// Who has sent to a route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::RouteSender)]
#[non_exhaustive]
pub struct RouteSender {
    /// As receivers see it.
    pub name: String,
    /// Its accepted images.
    pub images: u64,
    /// When the last one was accepted, in milliseconds since 1970.
    pub last_ms: u64,
}

/// Routes in the order of their names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::RoutePage)]
pub struct RoutePage {
    /// The record that last changed any route; 0 if none did.
    pub revision: LogIndex,
    /// Those that the key may read, or send to.
    pub routes: Vec<RouteStatus>,
    /// The name with which the next page begins; empty after the last page.
    pub next: String,
}

/// Makes, replaces or removes a route. It is a request, and then its record.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::RouteChange)]
pub struct RouteChange {
    /// The change takes effect only while this is `RoutePage::revision`. So a late repetition undoes nothing. Otherwise
    /// it is "unfinished".
    pub revision: LogIndex,
    /// The whole route. If a new one takes the name of an inbox and has no default, that inbox becomes its default.
    pub route: Arc<Route>,
    /// Whether the route is removed. Then only its name is used.
    pub is_removed: bool,
}

/// How routes have chosen the receivers of a `Ready` record.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = record::Routed)]
pub struct Routed {
    /// The record counts only while this is `RoutePage::revision`.
    pub revision: LogIndex,
    /// The names that the sender gave.
    pub names: Vec<String>,
    /// For each rule that matched: its route's position in `names` times `RULES_MAX`, plus its own position.
    pub matched: Vec<u64>,
    /// The same for `RouteChoice::case_misses`.
    #[wire(with = sparse)]
    pub case_misses: Vec<u64>,
}

impl Routed {
    /// The positions of the rules that matched, in the route at this position of `names`.
    pub fn rules_of(&self, name: usize) -> impl Iterator<Item = usize> {
        positions_in(&self.matched, name)
    }

    /// The same for `case_misses`.
    pub fn case_misses_of(&self, name: usize) -> impl Iterator<Item = usize> {
        positions_in(&self.case_misses, name)
    }
}

fn positions_in(codes: &[u64], name: usize) -> impl Iterator<Item = usize> {
    codes.iter().map(|code| *code as usize).filter(move |code| code / RULES_MAX == name).map(|code| code % RULES_MAX)
}
