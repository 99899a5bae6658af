//! `helio log stat`: statistics of a log.

use std::collections::BTreeMap;
use std::io::{self, Write};

use admin::text::numbers::{counted, grouped};
use inspect::log::segment::MappedSegment;
use logic::group::log::EntryKind;
use serde_json::{Value, json};

use super::entry::PrintableEntry;
use super::terms::TermStarts;
use crate::terminal::table::Table;

#[derive(Default)]
struct KindTotals {
    entries: u64,
    bytes: u64,
}

#[derive(Default)]
struct Stat {
    segments: u64,
    kinds: BTreeMap<&'static str, KindTotals>,
    bad: u64,
    rounds: Option<(u64, u64)>,
    terms: Option<(u64, u64)>,
    /// Indexes of the entries that count now; an entry replaces all from its index on.
    live: Vec<u64>,
    superseded: u64,
    term_starts: TermStarts,
}

impl Stat {
    fn add(&mut self, entry: &PrintableEntry<'_>) {
        self.term_starts.add(entry);
        let header = &entry.found.header;
        let found = entry.found;
        let count = self.kinds.entry(entry.kind_name()).or_default();
        count.entries += 1;
        count.bytes += u64::from(found.next - found.offset);
        let span = |span: Option<(u64, u64)>, value: u64| {
            Some(span.map_or((value, value), |(a, b)| (a.min(value), b.max(value))))
        };
        self.rounds = span(self.rounds, header.round);
        self.terms = span(self.terms, header.term.0);
        if header.kind == EntryKind::Record {
            while self.live.last().is_some_and(|&last| last >= header.index.0) {
                self.live.pop();
                self.superseded += 1;
            }
            self.live.push(header.index.0);
        }
    }

    fn total(&self) -> KindTotals {
        let sum = |field: fn(&KindTotals) -> u64| self.kinds.values().map(field).sum();
        KindTotals { entries: sum(|count| count.entries), bytes: sum(|count| count.bytes) }
    }

    fn per_ready(&self) -> Option<f64> {
        let total = self.total().bytes as f64;
        self.kinds.get("ready").map(|ready| total / ready.entries as f64)
    }
}

/// Prints what the segments hold, by kind.
pub fn stat(segments: &[MappedSegment], is_json: bool) -> io::Result<()> {
    let mut stat = Stat { segments: segments.len() as u64, ..Stat::default() };
    for segment in segments {
        for entry in segment.walk() {
            match entry {
                Ok(found) => stat.add(&PrintableEntry::new(&segment.header, &found)),
                Err(_) => stat.bad += 1,
            }
        }
    }
    let mut out = io::stdout().lock();
    let indexes = stat.live.first().zip(stat.live.last());
    if is_json {
        let kinds: BTreeMap<&str, Value> = stat
            .kinds
            .iter()
            .map(|(kind, count)| (*kind, json!({ "entries": count.entries, "bytes": count.bytes })))
            .collect();
        let ready = stat.kinds.get("ready");
        let total = stat.total();
        return writeln!(
            out,
            "{:#}",
            json!({
                "segments": stat.segments, "entries": total.entries, "bytes": total.bytes, "kinds": kinds,
                "index_first": indexes.map(|(first, _)| first), "index_last": indexes.map(|(_, last)| last),
                "superseded": stat.superseded, "bad": stat.bad,
                "term_first": stat.terms.map(|(first, _)| first), "term_last": stat.terms.map(|(_, last)| last),
                "round_first": stat.rounds.map(|(first, _)| first), "round_last": stat.rounds.map(|(_, last)| last),
                "ready_bytes_mean": ready.map(|ready| ready.bytes as f64 / ready.entries as f64),
                "bytes_per_ready": stat.per_ready(), "terms": stat.term_starts.json(),
            })
        );
    }
    let mut table = Table::new(&["kind", "entries", "bytes", "bytes each"]);
    for (kind, count) in &stat.kinds {
        let each = format!("{:.1}", count.bytes as f64 / count.entries as f64);
        table.row(vec![(*kind).to_owned(), grouped(count.entries), grouped(count.bytes), each]);
    }
    let total = stat.total();
    table.row(vec!["all".into(), grouped(total.entries), grouped(total.bytes), "-".into()]);
    writeln!(out, "{}", table.render())?;
    let span = |span: Option<(u64, u64)>| span.map_or("none".into(), |(first, last)| format!("{first} to {last}"));
    writeln!(
        out,
        "{}, indexes {}, terms {}, rounds {}, {} superseded, {} bad",
        counted(stat.segments, "segment"),
        span(indexes.map(|(a, b)| (*a, *b))),
        span(stat.terms),
        span(stat.rounds),
        stat.superseded,
        stat.bad
    )?;
    match stat.per_ready() {
        Some(bytes) => writeln!(out, "{bytes:.0} bytes of log for each Ready record, everything counted")?,
        None => writeln!(out, "no Ready record")?,
    }
    stat.term_starts.text().map_or(Ok(()), |terms| writeln!(out, "\n{terms}"))
}
