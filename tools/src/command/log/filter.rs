//! Which entries `helio log dump` shows. All conditions must hold. An entry that cannot be judged is shown.

use std::ffi::OsStr;
use std::str::FromStr;

use admin::text::local_time::{self, TimeError};
use admin::text::utc_time;
use clap::builder::{EnumValueParser, PossibleValue, TypedValueParser};
use clap::error::{ContextKind, ContextValue};
use clap::{Arg, Args, Command, ValueEnum};
use inspect::log::id_of_forward;
use inspect::log::names::ClientNames;
use logic::group::log::EntryKind;
use logic::group::state::returned_image_id;
use proto::history::{HistoryAction, HistoryChange};
use proto::ids::{ImageId, InboxId};
use proto::record::{Ready, Record, RecordBody};

use super::entry::{PrintableEntry, RecordKind, time_ms_of};
use crate::terminal::exit::{Cause, Failure};

/// Which entries of a log are shown.
#[derive(Args, Debug)]
pub struct FilterArguments {
    /// Only these indexes: 7, 7..12 (both included), 7.. or ..12
    #[arg(long, value_name = "FROM..TO", help_heading = "Filters (an entry must match all)")]
    pub index: Option<IndexRange>,
    /// Only entries of this term.
    #[arg(long, value_name = "T", help_heading = "Filters (an entry must match all)")]
    pub term: Option<u64>,
    /// Only the records that accept, refuse or erase this image: its id as `helio send` prints it, e.g. s4.1. `helio
    /// trace` shows its whole history.
    #[arg(long, value_name = "SESSION.SEQUENCE", help_heading = "Filters (an entry must match all)")]
    pub image: Option<ImageId>,
    /// Only records of this sender, receiver or route. The name is looked up in the same log and its snapshots.
    #[arg(long, value_name = "NAME", help_heading = "Filters (an entry must match all)")]
    pub client: Option<String>,
    /// Only records from this time on, by the clock of the leader that wrote them. Write it as for `helio find`: 08:00,
    /// yesterday, '2h ago' or 2026-11-22T18:00:00Z. Entries without a record (term, seal) have no time and are not
    /// shown.
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true)]
    #[arg(help_heading = "Filters (an entry must match all)")]
    pub since: Option<u64>,
    /// Only records up to this time, included.
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true)]
    #[arg(help_heading = "Filters (an entry must match all)")]
    pub until: Option<u64>,
    /// Only these kinds, as they are printed; `ready` means accepted.
    #[arg(value_parser = KindParser)]
    #[arg(long, value_name = "KIND,...", value_delimiter = ',', help_heading = "Filters (an entry must match all)")]
    pub kind: Vec<RecordKind>,
}

impl FilterArguments {
    /// Refuses times between which there is none.
    pub fn check(&self) -> Result<(), Failure> {
        match self.since.zip(self.until) {
            Some((since_ms, until_ms)) if since_ms > until_ms => {
                let [since, until] = [since_ms, until_ms].map(local_time::format);
                Err(Failure::new(Cause::Usage, format!("--since {since} is after --until {until}: swap them")))
            }
            _ => Ok(()),
        }
    }
}

/// Reads a time as `helio find` does. Scripts may also give seconds or milliseconds since 1970 with other numbers of
/// digits than `find` takes.
fn parse_time(text: &str) -> Result<u64, TimeError> {
    if let Ok(ms) = utc_time::parse(text) {
        return Ok(ms);
    }
    let ms = local_time::parse(text, &local_time::now()?)?;
    Ok(u64::try_from(ms).unwrap_or(0))
}

/// Parses a kind without clap's guess by spelling, which would answer `accepted` with `acked`.
#[derive(Clone)]
struct KindParser;

impl TypedValueParser for KindParser {
    type Value = RecordKind;

    fn parse_ref(&self, command: &Command, flag: Option<&Arg>, value: &OsStr) -> Result<RecordKind, clap::Error> {
        EnumValueParser::new().parse_ref(command, flag, value).map_err(|mut error| {
            error.remove(ContextKind::SuggestedValue);
            let tip = "accepted images have the kind 'ready'; --help explains the others";
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
            error
        })
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(RecordKind::value_variants().iter().filter_map(ValueEnum::to_possible_value)))
    }
}

/// Indexes from one to another, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexRange {
    from: u64,
    upto: u64,
}

impl FromStr for IndexRange {
    type Err = String;

    /// One index, or two with `..` between them, of which one may be missing.
    fn from_str(text: &str) -> Result<IndexRange, String> {
        let shape = || "indexes look like 7, 7..12 (both included), 7.. or ..12".to_owned();
        let number = |digits: &str| digits.parse::<u64>().map_err(|_| shape());
        let range = match text.split_once("..") {
            None => IndexRange { from: number(text)?, upto: number(text)? },
            Some(("", "")) => return Err(shape()),
            Some((from, "")) => IndexRange { from: number(from)?, upto: u64::MAX },
            Some(("", upto)) => IndexRange { from: 0, upto: number(upto)? },
            Some((from, upto)) => IndexRange { from: number(from)?, upto: number(upto)? },
        };
        if range.from > range.upto {
            return Err(format!("{text} ends before it begins; {}", shape()));
        }
        Ok(range)
    }
}

/// Whether an entry concerns the client that the user named.
enum ClientMatch {
    Yes,
    No,
    /// The record has this id, whose name is not in the log.
    Unknown(String),
}

/// The conditions, and the names that are needed to judge them.
#[derive(Debug, Default)]
pub struct EntryFilter {
    index: Option<IndexRange>,
    term: Option<u64>,
    kinds: Vec<RecordKind>,
    image: Option<ImageId>,
    client: Option<String>,
    since_ms: Option<u64>,
    until_ms: Option<u64>,
    pub names: ClientNames,
    note: Option<String>,
    is_noted: bool,
}

impl EntryFilter {
    pub fn new(arguments: &FilterArguments) -> EntryFilter {
        EntryFilter {
            index: arguments.index,
            term: arguments.term,
            kinds: arguments.kind.clone(),
            image: arguments.image,
            client: arguments.client.clone(),
            since_ms: arguments.since,
            until_ms: arguments.until,
            ..EntryFilter::default()
        }
    }

    /// Whether everything passes.
    pub fn is_empty(&self) -> bool {
        let is_anywhere = self.index.is_none() && self.term.is_none() && self.kinds.is_empty() && self.image.is_none();
        is_anywhere && self.client.is_none() && self.since_ms.is_none() && self.until_ms.is_none()
    }

    /// Whether an entry is shown. Must be called for every entry in the order of the log, because it learns names from
    /// them.
    pub fn passes(&mut self, entry: &PrintableEntry<'_>) -> bool {
        let header = &entry.found.header;
        if header.kind == EntryKind::Record {
            self.names.learn(header.index, entry.known());
        }
        let is_at = self.index.is_none_or(|range| (range.from..=range.upto).contains(&header.index.0))
            && self.term.is_none_or(|term| term == header.term.0);
        // A record of another version cannot be decoded, so it may be one that the user looks for.
        is_at
            && (matches!(entry.record, Some(Err(_)))
                || (self.matches_content(entry) && self.is_of_client(entry.known())))
    }

    /// A note for the user about records that could not be judged. It comes only once.
    pub fn take_note(&mut self) -> Option<String> {
        self.note.take()
    }

    fn matches_content(&self, entry: &PrintableEntry<'_>) -> bool {
        let time_ms = entry.known().map(time_ms_of);
        let image = match entry.known().map(|record| &record.body) {
            Some(RecordBody::Ready(ready)) => Some(ready.image),
            Some(RecordBody::Refused { image, .. }) => Some(*image),
            Some(RecordBody::Forward(forward)) => Some(id_of_forward(forward)),
            Some(RecordBody::ChangeHistory(HistoryChange {
                body: HistoryAction::Undo { place, result, .. }, ..
            })) => {
                if self.image == *result {
                    *result
                } else {
                    Some(returned_image_id(entry.found.header.index, *place))
                }
            }
            Some(RecordBody::ChangeHistory(change)) => {
                self.image.filter(|wanted| change.erased().iter().any(|original| original.image == *wanted))
            }
            _ => None,
        };
        (self.kinds.is_empty() || entry.kind().is_some_and(|kind| self.has_kind(kind)))
            && self.image.is_none_or(|wanted| image == Some(wanted))
            && self.since_ms.is_none_or(|since| time_ms.is_some_and(|time| time >= since))
            && self.until_ms.is_none_or(|until| time_ms.is_some_and(|time| time <= until))
    }

    fn has_kind(&self, kind: RecordKind) -> bool {
        self.kinds.contains(&kind) || kind == RecordKind::Timeline && self.kinds.contains(&RecordKind::Election)
    }

    fn is_of_client(&mut self, record: Option<&Record>) -> bool {
        let Some(client) = &self.client else { return true };
        match match_client(client, &self.names, record) {
            ClientMatch::Yes => true,
            ClientMatch::No => false,
            ClientMatch::Unknown(id) => {
                if !self.is_noted {
                    self.is_noted = true;
                    self.note = Some(format!(
                        "{id} got its name in an entry that is not in this log, and no snapshot has it: its records, and those of other such ids, \
                         are left out, although they may concern {client:?}"
                    ));
                }
                false
            }
        }
    }
}

fn match_client(client: &str, names: &ClientNames, record: Option<&Record>) -> ClientMatch {
    let Some(record) = record else { return ClientMatch::No };
    let session = match &record.body {
        RecordBody::Register { name, .. } if name == client => return ClientMatch::Yes,
        RecordBody::ChangeInbox(change, _) if change.name == client => return ClientMatch::Yes,
        RecordBody::Postpone(change) if change.name == client => return ClientMatch::Yes,
        RecordBody::OpenSession { sender, .. } if sender == client => return ClientMatch::Yes,
        RecordBody::ChangeHistory(change) if change.name == client => return ClientMatch::Yes,
        RecordBody::ChangeRoute(change) if change.route.name == client => return ClientMatch::Yes,
        RecordBody::ChangeRoute(change) if change.route.targets().any(|name| name == client) => {
            return ClientMatch::Yes;
        }
        RecordBody::Ready(Ready { routed: Some(routed), .. }) if routed.names.iter().any(|name| name == client) => {
            return ClientMatch::Yes;
        }
        RecordBody::Forward(forward) if forward.receivers.iter().any(|name| name == client) => return ClientMatch::Yes,
        RecordBody::Forward(forward) => Some(forward.session),
        RecordBody::Refused { image, .. } => Some(image.session),
        RecordBody::EndSession { session } => Some(*session),
        RecordBody::Ready(ready) => Some(ready.image.session),
        _ => None,
    };
    let sender = session.map(|session| (session.to_string(), names.sender_name(session)));
    let receivers = inboxes_of(record).into_iter().map(|inbox| (inbox.to_string(), names.inbox_name(inbox)));
    let mut unknown = None;
    for (id, name) in sender.into_iter().chain(receivers) {
        match name {
            Some(name) if name == client => return ClientMatch::Yes,
            Some(_) => {}
            None => unknown = unknown.or(Some(id)),
        }
    }
    unknown.map_or(ClientMatch::No, ClientMatch::Unknown)
}

/// The inboxes that a record has only the ids of.
pub fn inboxes_of(record: &Record) -> Vec<InboxId> {
    match &record.body {
        RecordBody::Forward(forward) => vec![forward.source.0],
        RecordBody::Ready(ready) => ready.receivers.clone(),
        RecordBody::Acked { upto } => upto.iter().map(|(inbox, _)| *inbox).collect(),
        RecordBody::Dropped { inbox, .. } => vec![*inbox],
        _ => Vec::new(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "filter_test.rs"]
mod tests;
