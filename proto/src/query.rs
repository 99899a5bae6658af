//! Queries for images that wait or are retained, in one inbox or in the whole cluster, and their results.

use std::fmt;

use wire_derive::Wire;

use crate::description::{Description, Details};
use crate::history::InboxHistory;
use crate::ids::{Fingerprint, ImageId, InboxId, InboxSeq, LogIndex};
use crate::limits::{PATH_BYTES_MAX, WAITING_PAGE};
use crate::routes::RouteStatus;

/// Results, and forwards, that are listed for one image.
pub const RELATED_MAX: usize = 32;

/// Which images are wanted. An empty field admits all. Times are in milliseconds since 1970, and compared by the
/// second: `since` is inclusive, and `until` is not.
///
/// A *position* is a place of the inbox, or a record if the whole cluster is searched.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Query)]
#[non_exhaustive]
pub struct Query {
    /// The receiver. If it is empty, all images are searched that the key has sent or may read.
    pub name: String,
    /// The query is refused if the name has another inbox by now.
    pub inbox: InboxId,
    /// The lowest position.
    pub first: u64,
    /// The highest one.
    pub last: Option<u64>,
    /// From the newest image to the oldest.
    pub is_backwards: bool,
    /// At most so many in one answer: 1 to `WAITING_PAGE`.
    pub limit: u32,
    /// The node must have applied this record. 0 stands for all that were committed before the query, which costs a
    /// record.
    pub seen: LogIndex,
    /// Only images whose records are before this one.
    pub before: Option<LogIndex>,
    /// When it was accepted.
    pub since_ms: Option<i64>,
    /// The end of that range.
    pub until_ms: Option<i64>,
    /// When its file was modified. An image without that time does not fit.
    pub modified_since_ms: Option<i64>,
    /// The end of that range.
    pub modified_until_ms: Option<i64>,
    /// Its id.
    pub image: Option<ImageId>,
    /// Who sent it.
    pub sender: String,
    /// Its whole path or its whole file name, in upper or lower case; `*` stands for any text.
    pub path: String,
    /// `path` is the whole path, or its last parts, in the same case.
    pub is_exact: bool,
    /// The labels that it has, and its origin. An image without an origin has its sender as that.
    pub details: Details,
    /// A sum of `Fate::bit`. Only for one inbox.
    pub fates: u8,
    /// A pattern for its content type: see `routes::has_type`.
    #[wire(with = sparse)]
    pub content_type: String,
    pub(crate) missed: Option<MissedByTarget>,
    /// Only the images of these records, their forwards, results and outputs. Of an image that is no result, also all
    /// that was made of those. At most `WAITING_PAGE`, and only in a search of the cluster, from the oldest image on.
    #[wire(with = sparse)]
    pub made_of: Vec<LogIndex>,
}

/// See `Query::missed_by`.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::Missed)]
pub(crate) struct MissedByTarget {
    route: String,
    target: String,
}

impl Query {
    /// All images that wait for this receiver, or that it retains.
    pub fn of(name: &str) -> Query {
        Query { name: name.to_owned(), limit: WAITING_PAGE as u32, ..Query::default() }
    }

    /// All images that the key has sent or may read.
    pub fn everywhere() -> Query {
        Query::of("")
    }

    /// Only the image at this position.
    #[must_use]
    pub fn at(self, position: u64) -> Query {
        Query { first: position, last: Some(position), ..self }
    }

    /// Only what a target of a route has missed: the images from before the route's last change that its rules now send
    /// there, and that the target has not got. The key must be able to read the route.
    #[must_use]
    pub fn missed_by(self, route: &RouteStatus, target: &str) -> Query {
        let missed = MissedByTarget { route: route.route.name.clone(), target: target.to_owned() };
        Query { before: self.before.into_iter().chain([route.revision]).min(), missed: Some(missed), ..self }
    }

    /// Whether it asks for something that sealing hides.
    pub fn needs_details(&self) -> bool {
        !self.path.is_empty()
            || !self.content_type.is_empty()
            || self.details.labels().next().is_some()
            || self.modified_since_ms.or(self.modified_until_ms).is_some()
    }

    /// Whether its path has no `*`.
    pub fn has_plain_path(&self) -> bool {
        !self.is_exact && !self.path.is_empty() && !self.path.contains('*')
    }

    /// For a path that matches nothing: the search for it as a part, and the one for it alone, without other filters.
    /// If only the first finds an image, `partial_path_message` applies.
    pub fn path_probes(&self) -> Option<[Query; 2]> {
        let part = Query { path: format!("*{}*", self.path), ..self.clone() };
        let whole = Query { path: self.path.clone(), seen: self.seen, ..Query::of(&self.name) };
        if self.has_plain_path() && part.path.len() <= PATH_BYTES_MAX { Some([part, whole]) } else { None }
    }

    /// Why a search is refused whose path is only a part of some paths, with the remedy.
    pub fn partial_path_message(&self) -> String {
        let path = &self.path;
        let remedy = if path.ends_with('/') {
            format!("write '{path}*' for that directory, or '*{path}*' for every path that contains it")
        } else {
            format!("write '*{path}*' for every path that contains it")
        };
        format!("no image has the whole path or file name '{path}': {remedy}")
    }

    /// The route and the target of `missed_by`.
    pub fn missed(&self) -> Option<(&str, &str)> {
        self.missed.as_ref().map(|missed| (&*missed.route, &*missed.target))
    }

    /// The query that goes on after this answer; `None` at the end. It finds no image that came after the first answer.
    pub fn after(&self, page: &Findings) -> Option<Query> {
        let mut rest = Query { seen: page.applied.max(self.seen), ..self.clone() };
        rest.inbox = page.history.as_ref().map_or(self.inbox, |history| history.inbox);
        rest.before.get_or_insert(LogIndex(page.applied.0.saturating_add(1)));
        rest.continue_at(page.next?);
        Some(rest)
    }

    /// Leaves out what comes before this position, in the direction of the search.
    pub fn continue_at(&mut self, position: u64) {
        if self.is_backwards { self.last = Some(position) } else { self.first = position }
    }
}

/// One answer to a `Query`. A node looks at a bounded number of images, so it may be empty although more follow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Findings)]
#[non_exhaustive]
pub struct Findings {
    /// In the order of the search.
    pub images: Vec<FoundImage>,
    /// The position at which the search goes on.
    pub next: Option<u64>,
    /// The last record that the node has applied.
    pub applied: LogIndex,
    /// The history of the inbox, if one was searched.
    pub history: Option<InboxHistory>,
}

/// An image that the cluster has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::FoundImage)]
#[non_exhaustive]
pub struct FoundImage {
    /// The record that accepted it.
    pub record: LogIndex,
    /// Its id.
    pub image: ImageId,
    /// The image whose bytes it has: itself, unless it is a forward.
    pub original: ImageId,
    /// The record of that one.
    pub original_record: LogIndex,
    /// Length and checksum.
    pub fingerprint: Fingerprint,
    /// Who sent or forwarded it.
    pub sender: String,
    /// Its name and details.
    #[wire(parts(name, details))]
    pub description: Description,
    /// When it was accepted, in milliseconds since 1970.
    pub accepted_ms: u64,
    /// No node has its bytes any more.
    pub is_damaged: bool,
    /// The bytes are gone because the image was erased.
    pub is_erased: bool,
    /// If it is a result or an output: the record of its input.
    pub input: Option<LogIndex>,
    /// The records of its first `RELATED_MAX` results and outputs that the cluster still has.
    pub results: Vec<LogIndex>,
    /// The records of the first `RELATED_MAX` forwards that share its bytes.
    pub forwards: Vec<LogIndex>,
    /// The inbox that was searched; otherwise all receivers that the key may know of.
    pub receivers: Vec<Whereabouts>,
    /// The nodes that have all its bytes, ascending. Some may be down. `None` if the answer does not tell.
    pub holders: Option<Vec<crate::ids::NodeId>>,
}

impl FoundImage {
    /// Its place in the inbox that was searched.
    pub fn place(&self) -> InboxSeq {
        self.receivers.first().map_or(InboxSeq(0), |receiver| receiver.place)
    }
}

/// The delivery status of an image at one receiver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Whereabouts)]
#[non_exhaustive]
pub struct Whereabouts {
    /// The receiver.
    pub name: String,
    /// Its inbox.
    pub inbox: InboxId,
    /// The image's place in the inbox; 0 if it has none there.
    pub place: InboxSeq,
    /// The image's delivery state.
    pub fate: Fate,
    /// Since when, in milliseconds since 1970; 0 if that is not known.
    pub since_ms: u64,
    /// Attempts that workers have begun, while it is in a pool.
    pub attempts: u32,
    /// The worker that has it, or had it last. Of a received image: the reviewer who finished it, if any.
    #[wire(with = sparse)]
    pub worker: String,
    /// Why the last attempt failed.
    #[wire(with = sparse)]
    pub reason: String,
}

/// The delivery state of an image at one receiver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fate {
    /// The image waits for its receiver, for a worker, or for the link to another cluster.
    #[default]
    Waiting,
    /// A worker has it.
    Leased,
    /// It stays in its pool without further attempts.
    Failed,
    /// It was received, and is retained.
    Received,
    /// It has left the inbox, received or not, or has left for another cluster.
    Gone,
    /// It was deleted without being received. A node remembers that for the newest images, until it restarts.
    Deleted,
}

impl Fate {
    /// All variants, in the order of their numbers.
    pub const ALL: &[Fate] = &[Fate::Waiting, Fate::Leased, Fate::Failed, Fate::Received, Fate::Gone, Fate::Deleted];

    /// For `Query::fates`.
    pub fn bit(self) -> u8 {
        1 << self as u8
    }
}

impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(["waiting", "leased", "failed", "received", "gone", "deleted"][*self as usize])
    }
}
