//! The terms that begin in a log, for `helio log stat`.

use admin::text::utc_time;
use logic::group::log::EntryKind;
use proto::elections::{Election, ElectionCause};
use proto::ids::{LogIndex, Term};
use proto::record::RecordBody;
use serde_json::{Value, json};

use super::entry::{PrintableEntry, time_ms_of};
use crate::output::elections::{json_of, text_of_cause};
use crate::terminal::table::Table;

/// The most terms that the table has. JSON has all.
const SHOWN_MAX: usize = 10;

/// The beginnings of terms, without those that a later leader has replaced.
#[derive(Default)]
pub struct TermStarts {
    /// Ascending.
    starts: Vec<TermStart>,
}

struct TermStart {
    term: Term,
    index: LogIndex,
    /// That of its first record.
    time_ms: Option<u64>,
    /// Leaders of 0.6.0 and older did not write it.
    election: Option<Election>,
}

impl TermStarts {
    /// Must get every entry, in the order of the log.
    pub fn add(&mut self, entry: &PrintableEntry<'_>) {
        let header = &entry.found.header;
        if header.kind != EntryKind::Record {
            return;
        }
        self.starts.truncate(self.starts.partition_point(|start| start.index < header.index));
        let body = entry.known().map(|record| &record.body);
        let is_known = self.starts.last().is_some_and(|start| start.term == header.term);
        // The first entry of a term may lie in a segment that is gone.
        if !is_known && (entry.record.is_none() || matches!(body, Some(RecordBody::Timeline { .. }))) {
            self.starts.push(TermStart { term: header.term, index: header.index, time_ms: None, election: None });
        }
        let Some(start) = self.starts.last_mut().filter(|start| start.term == header.term) else { return };
        if let Some(record) = entry.known() {
            start.time_ms.get_or_insert(time_ms_of(record));
        }
        if let Some(RecordBody::Timeline { election, .. }) = body {
            start.election = *election;
        }
    }

    /// The newest terms as a table; `None` if no term begins in the log.
    pub fn text(&self) -> Option<String> {
        let (older, shown) = self.starts.split_at(self.starts.len().saturating_sub(SHOWN_MAX));
        let mut table = Table::new(&["time", "term", "index", "leader", "cause"]);
        for TermStart { term, index, time_ms, election } in shown {
            table.row(vec![
                time_ms.map_or("-".to_owned(), utc_time::format),
                term.0.to_string(),
                index.0.to_string(),
                election.map_or("unknown".to_owned(), |election| election.leader.to_string()),
                text_of_cause(election.map_or(ElectionCause::Unknown, |election| election.cause)),
            ]);
        }
        match (older.len(), table.is_empty()) {
            (_, true) => None,
            (0, false) => Some(table.render()),
            (more, false) => Some(format!("{}\nand {more} earlier; --json lists all", table.render())),
        }
    }

    pub fn json(&self) -> Value {
        Value::from_iter(self.starts.iter().map(|start| {
            let election = start.election.as_ref().map(json_of);
            json!({ "term": start.term.0, "index": start.index.0, "time_ms": start.time_ms, "election": election })
        }))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use inspect::log::segments::LogFolder;
    use proto::ids::NodeId;

    use super::*;
    use crate::fake_log::{FakeLog, record};

    #[test]
    fn term_has_a_readable_time_even_if_an_older_leader_did_not_tell_its_election() {
        let time_ms = 1_795_370_400_250;
        let timeline = |election| record(time_ms, RecordBody::Timeline { id: 0xab, directory: 0, election });
        let cause = ElectionCause::Silence { former: NodeId(1) };
        // Its terms change with each hundred indexes.
        let mut log = FakeLog::new();
        log.append(1, None);
        log.append(2, Some(&timeline(None)));
        log.append(200, None);
        log.append(100, None);
        log.append(101, Some(&timeline(Some(Election { term: Term(2), leader: NodeId(3), time_ms, cause }))));
        let folder = LogFolder::from_path(log.folder.path()).unwrap();
        let segment = &folder.segments[0];
        let mut starts = TermStarts::default();
        let mut lines = Vec::new();
        for found in segment.walk().flatten() {
            let entry = PrintableEntry::new(&segment.header, &found);
            starts.add(&entry);
            lines.push(entry.line().split_once(" B  ").unwrap().1.to_owned());
        }
        assert_eq!(lines[1], "leader and cause unknown; timeline 00000000000000ab, at 2026-11-22T18:00:00.250Z");
        assert_eq!(lines[4], "n3 leads, cause: silence of n1; timeline 00000000000000ab, at 2026-11-22T18:00:00.250Z");
        let table = [
            "                    time  term  index  leader   cause",
            "2026-11-22T18:00:00.250Z     1      1  unknown  unknown",
            "2026-11-22T18:00:00.250Z     2    100  n3       silence of n1",
        ];
        assert_eq!(starts.text().unwrap(), table.join("\n"));
    }
}
