//! Prints a trace, for people and for programs.

use std::io::{self, Write};

use admin::text::numbers::{counted, grouped};
use admin::text::{details, utc_time};
use inspect::trace::events::{EventKind, ImageTrace, LogLocation, TraceEvent, TracedReceiver, WaitingRecord};
use inspect::trace::source::{CoreChunks, TracedChunk};
use inspect::trace::{ComparedDirectory, TraceReport};
use proto::description::{Description, Details};
use proto::ids::{CoreAddress, Holder, NodeId};
use proto::pools::PoolStage;
use proto::refusal::Refusal;
use serde_json::{Value, json};

use super::arguments::TraceArguments;
use crate::terminal::exit::printable_lines;
use crate::terminal::table::Table;

/// Prints the report.
pub fn print(arguments: &TraceArguments, report: &TraceReport) -> io::Result<()> {
    let mut out = io::stdout().lock();
    if arguments.json {
        return writeln!(out, "{}", printable_lines(format_args!("{:#}", report_json(report))));
    }
    writeln!(out, "{}", head(&report.trace))?;
    for note in &report.trace.notes {
        writeln!(out, "{note}")?;
    }
    if !report.trace.events.is_empty() {
        let mut table = Table::new(&["time", "index", "term", "nodes", "event"]);
        for TraceEvent { at, kind } in &report.trace.events {
            let index = format!("{}{}", at.index, if at.is_committed { "" } else { "?" });
            table.row(vec![
                utc_time::format(at.time_ms),
                index,
                at.term.to_string(),
                nodes(&at.nodes),
                describe_event(kind),
            ]);
        }
        writeln!(out, "{}", table.render())?;
        if report.trace.events.iter().any(|event| !event.at.is_committed) {
            writeln!(out, "?  none of the given logs shows yet that this record is committed")?;
        }
    }
    for directory in &report.directories {
        print_directory(&mut out, report, directory)?;
    }
    Ok(())
}

/// The first line: the image itself.
fn head(timeline: &ImageTrace) -> String {
    match &timeline.summary {
        Some(summary) => {
            let sender =
                timeline.sender.as_ref().map_or("a sender whose name is not known".into(), |name| format!("{name:?}"));
            let length = grouped(summary.fingerprint.length);
            let checksum = summary.fingerprint.checksum;
            let shown = |known: &Description| (format!(" {:?}", known.shown()), details::text_suffix(known.details()));
            let (name, details) = summary.description.as_ref().map(shown).unwrap_or_default();
            format!("{}{name}: {length} bytes, checksum {checksum:016x}, from {sender}{details}", timeline.image)
        }
        None if !timeline.notes.is_empty() => format!("{}: no record that made it ready is left", timeline.image),
        None => format!("{}: no record that made it ready", timeline.image),
    }
}

fn print_directory(out: &mut impl Write, report: &TraceReport, directory: &ComparedDirectory) -> io::Result<()> {
    let evidence = &directory.source;
    let range = match (evidence.entries.first(), evidence.entries.last()) {
        (Some(first), Some(last)) => {
            format!("entries {} to {}, committed up to {}", first.index, last.index, evidence.commit)
        }
        _ => "no entries".to_owned(),
    };
    writeln!(out, "{} ({}): {range}", evidence.path.display(), evidence.node)?;
    for lack in lacks(report, directory) {
        writeln!(out, "  {lack}")?;
    }
    let length = report.trace.summary.as_ref().map(|summary| summary.fingerprint.length);
    for core in evidence.cores.iter().filter(|core| !core.chunks.is_empty()) {
        let address = CoreAddress { node: evidence.node, core: core.core };
        let is_needed = report.trace.holders().any(|(_, holder)| holder.address == address);
        let remark = match (is_needed, report.trace.summary.is_none() && report.trace.is_state_unknown()) {
            (true, _) => "",
            (false, true) => "; the remaining entries do not tell whether they are needed",
            (false, false) => "; freed, or never named as holder",
        };
        writeln!(out, "  core {}: {}{remark}", core.core.0, sum(core, length))?;
        for TracedChunk { number, bytes, file, offset } in &core.chunks {
            writeln!(
                out,
                "    chunk {number}: {} at {} offset {offset}",
                counted((*bytes).into(), "byte"),
                file.display()
            )?;
        }
    }
    if evidence.cores.iter().all(|core| core.chunks.is_empty()) {
        writeln!(out, "  no bytes of the image")?;
    }
    Ok(())
}

/// "2 chunks, 1,500 of 2,000 bytes".
fn sum(core: &CoreChunks, length: Option<u64>) -> String {
    let chunks = counted(core.chunks.len() as u64, "chunk");
    match length {
        Some(length) if length == core.bytes() => format!("{chunks}, all {} bytes", grouped(length)),
        Some(length) => format!("{chunks}, {} of {} bytes", grouped(core.bytes()), grouped(length)),
        None => format!("{chunks}, {} bytes", grouped(core.bytes())),
    }
}

/// What a directory lacks, for people.
fn lacks(report: &TraceReport, directory: &ComparedDirectory) -> Vec<String> {
    let evidence = &directory.source;
    let mut lacks = Vec::from_iter(evidence.faults.iter().map(ToString::to_string));
    if !directory.lacks.is_empty() {
        lacks.push(format!("lacks entries {}, which others have", directory.lacks.text()));
    }
    if !directory.differs.is_empty() {
        lacks.push(format!("has old entries at {}: others have replaced them", directory.differs.text()));
    }
    if !directory.denies.is_empty() {
        let ranges = directory.denies.text();
        lacks
            .push(format!("its committed entries {ranges} differ from those of others: they cannot be of one cluster"));
    }
    let length = report.trace.summary.as_ref().map_or(0, |summary| summary.fingerprint.length);
    for (index, holder) in report.trace.holders().filter(|(_, holder)| holder.address.node == evidence.node) {
        let core = evidence.cores.iter().find(|core| core.core == holder.address.core);
        let bytes = core.map_or(0, CoreChunks::bytes);
        if bytes < length {
            let address = holder.address;
            let missing = grouped(length - bytes);
            // Where places are not known, it is not known either whether the image was freed.
            let unless = if report.trace.is_state_unknown() { ", unless it was freed meanwhile" } else { "" };
            lacks.push(format!("record {index} names {address} as holder: it lacks {missing} bytes{unless}"));
        }
    }
    lacks
}

fn nodes(nodes: &[NodeId]) -> String {
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(" ")
}

fn holders(holders: &[Holder]) -> String {
    holders.iter().map(|holder| holder.address.to_string()).collect::<Vec<_>>().join(" ")
}

fn name(receiver: &TracedReceiver) -> String {
    receiver.name.clone().map_or_else(|| receiver.inbox.to_string(), |name| format!("{name} ({})", receiver.inbox))
}

fn placed(receiver: &TracedReceiver) -> String {
    match receiver.seq {
        Some(seq) => format!("{} as place {seq}", name(receiver)),
        None => format!("{}, place not known", name(receiver)),
    }
}

fn list(receivers: &[TracedReceiver], text: fn(&TracedReceiver) -> String) -> String {
    receivers.iter().map(text).collect::<Vec<_>>().join(", ")
}

/// An event in words.
pub fn describe_event(what: &EventKind) -> String {
    match what {
        EventKind::SessionOpened { sender } => format!("session opened by {sender:?}"),
        EventKind::Routed { name, revision, rules } => {
            let by = match rules.as_deref() {
                None => "its rules are not known".to_owned(),
                Some([]) => "it takes the default".to_owned(),
                Some(rules) => {
                    format!("it matches rule {}", Vec::from_iter(rules.iter().map(u32::to_string)).join(", "))
                }
            };
            format!("sent to {name:?} under revision {revision} of the routes: {by}")
        }
        EventKind::Ready { receivers, holders: on } if on.is_empty() => {
            format!("ready for {} with the bytes of its input", list(receivers, placed))
        }
        EventKind::Ready { receivers, holders: on } => {
            format!("ready for {} on {}", list(receivers, placed), holders(on))
        }
        EventKind::Ignored { receivers } => format!("proposed as ready for {}: changed nothing", list(receivers, name)),
        EventKind::Refused { why } => format!("refused: {}", reason(*why)),
        EventKind::Worked { receiver, work } => {
            let why = if work.stage == PoolStage::Leased || work.reason.is_empty() {
                String::new()
            } else {
                format!(": {:?}", work.reason)
            };
            format!("{} in {}, attempt {}{why}", work.stage, name(receiver), work.attempts)
        }
        EventKind::Done { receiver, result: Some(result) } => {
            format!("done in {}, with the result {result}", name(receiver))
        }
        EventKind::Done { receiver, result: None } => format!("done in {}", name(receiver)),
        EventKind::Deleted { receiver } => format!("deleted from {} without being received", name(receiver)),
        EventKind::Acked { receiver, upto } => format!("acked by {}, up to place {upto}", name(receiver)),
        EventKind::Dropped { receiver, upto } => {
            format!("dropped for {}, up to place {upto}: deleted, or received over HTTP", name(receiver))
        }
        EventKind::PerhapsAcked { receiver, upto } => format!(
            "first acked after it by {}, up to place {upto}: it is not known whether that covers the image",
            name(receiver)
        ),
        EventKind::Retained { receiver } => format!("retained by {}", placed(receiver)),
        EventKind::Trimmed { receiver } => format!("no longer retained by {}", name(receiver)),
        EventKind::Erased { receiver: Some(receiver) } => format!("erased from {}", name(receiver)),
        EventKind::Withdrawn => "withdrawn: its reviewer has undone the decision".to_owned(),
        EventKind::Erased { receiver: None } => "erased everywhere; its holders may free".to_owned(),
        EventKind::Forward { original, receivers } => {
            format!("a forward for {}; trace {original} for its bytes", list(receivers, placed))
        }
        EventKind::ForwardProposed { source, receivers, is_ignored } => {
            let effect = if *is_ignored { "changed nothing" } else { "its effect is not known" };
            format!("proposed as a forward from {} for {}: {effect}", placed(source), receivers.join(", "))
        }
        EventKind::Forwarded { image, receivers } => format!("forwarded as {image} for {}", list(receivers, placed)),
        EventKind::Removed { ready, holders: on } if on.is_empty() => format!("removed: nothing needs record {ready}"),
        EventKind::Removed { ready, holders: on } => {
            format!("removed: nothing needs record {ready}; {} may free", holders(on))
        }
        EventKind::Freed { ready, is_kept: true, .. } => {
            format!("nobody waits for record {ready}; it stays while history or forwards need it")
        }
        EventKind::Freed { ready, holders: on, .. } if on.is_empty() => format!("nobody waits for record {ready}"),
        EventKind::Freed { ready, holders: on, .. } => {
            format!("freed: all receivers of record {ready} have it; {} may free", holders(on))
        }
        EventKind::Lost { ready, holder, left } if left.is_empty() => {
            format!("lost: {} gave up the bytes of record {ready}, the last who had them", holders(&[*holder]))
        }
        EventKind::Lost { ready, holder, left } => {
            format!("{} gave up the bytes of record {ready}; {} still has them", holders(&[*holder]), holders(left))
        }
        EventKind::Copied { ready, holder, holders: on } => {
            format!("copied: {} has the bytes of record {ready}, now on {}", holders(&[*holder]), holders(on))
        }
        EventKind::SessionEnded { by_sender: true } => "session ended by its sender".to_owned(),
        EventKind::SessionEnded { by_sender: false } => "session ended, unused for too long".to_owned(),
        EventKind::Snapshot { waiting, decided, is_finished } => {
            let mut parts: Vec<String> = waiting.iter().map(waits).collect();
            match decided {
                Some((index, Some(why))) => parts.push(format!("refused by record {index}: {}", reason(*why))),
                Some((index, None)) if waiting.is_empty() => {
                    parts.push(format!("accepted by record {index}, and nobody waits for it any more"));
                }
                _ => {}
            }
            if *is_finished {
                parts.push("its sender needs no answer any more".to_owned());
            }
            format!("snapshot: {}", parts.join("; "))
        }
    }
}

fn waits(WaitingRecord { ready, receivers, holders: on }: &WaitingRecord) -> String {
    let on = if on.is_empty() { "nobody any more: it is damaged".to_owned() } else { holders(on) };
    format!("record {ready} waits for {} on {on}", list(receivers, placed))
}

fn reason(why: Refusal) -> &'static str {
    match why {
        Refusal::DifferentBytes => "the id is known with other bytes",
        Refusal::SessionUnknown => "the session was not known any more",
        Refusal::OutOfWindow => "the sequence was too far ahead",
        Refusal::AlreadyFinished => "the sender had said that it was finished",
        Refusal::UnknownReceiver => "a receiver was not registered",
        Refusal::ImageTooLarge => "the image was too large",
        Refusal::ImageEmpty => "the image was empty",
        Refusal::BadRequest => "it was invalid, or could not be routed",
        Refusal::NotWaiting => "its input was gone",
        _ => "it could not be judged",
    }
}

fn report_json(report: &TraceReport) -> Value {
    let timeline = &report.trace;
    let summary = timeline.summary.as_ref();
    let description = summary.and_then(|summary| summary.description.as_ref());
    let object = json!({
        "image": timeline.image.to_string(),
        "found": report.is_found(),
        "name": description.map(Description::name),
        "sender": timeline.sender,
        "bytes": summary.map(|summary| summary.fingerprint.length),
        "checksum": summary.map(|summary| format!("{:016x}", summary.fingerprint.checksum)),
        "notes": timeline.notes,
        "events": timeline.events.iter().map(event_json).collect::<Vec<_>>(),
        "directories": report.directories.iter().map(|directory| directory_json(report, directory)).collect::<Vec<_>>(),
    });
    details::add_to_json(object, "path", description.map_or(&Details::default(), Description::details))
}

fn event_json(TraceEvent { at, kind: what }: &TraceEvent) -> Value {
    let LogLocation { index, term, is_committed, time_ms, nodes } = at;
    let mut event = json!({
        "index": index, "term": term, "committed": is_committed, "time_ms": time_ms, "time": utc_time::format(*time_ms),
        "nodes": nodes.iter().map(|node| node.0).collect::<Vec<_>>(), "text": describe_event(what),
    });
    let (kind, details) = match what {
        EventKind::SessionOpened { sender } => ("session", json!({ "sender": sender })),
        EventKind::Routed { name, revision, rules } => {
            ("routed", json!({ "route": name, "revision": revision, "rules": rules }))
        }
        EventKind::Ready { receivers, holders } => {
            ("ready", json!({ "receivers": receivers_json(receivers), "holders": holders_json(holders) }))
        }
        EventKind::Ignored { receivers } => ("ignored", json!({ "receivers": receivers_json(receivers) })),
        EventKind::Refused { why } => ("refused", json!({ "why": reason(*why) })),
        EventKind::Worked { receiver, work } => (
            ["leased", "waiting", "failed"][work.stage as usize],
            json!({ "receiver": receiver_json(receiver), "attempts": work.attempts, "reason": work.reason }),
        ),
        EventKind::Done { receiver, result } => {
            ("done", json!({ "receiver": receiver_json(receiver), "result": result.map(|image| image.to_string()) }))
        }
        EventKind::Deleted { receiver } => ("deleted", json!({ "receiver": receiver_json(receiver) })),
        EventKind::Acked { receiver, upto } => {
            ("acked", json!({ "receiver": receiver_json(receiver), "upto": upto.0 }))
        }
        EventKind::Dropped { receiver, upto } => {
            ("dropped", json!({ "receiver": receiver_json(receiver), "upto": upto.0 }))
        }
        EventKind::PerhapsAcked { receiver, upto } => {
            ("perhaps-acked", json!({ "receiver": receiver_json(receiver), "upto": upto.0 }))
        }
        EventKind::Freed { ready, holders, is_kept } => {
            ("freed", json!({ "ready": ready, "holders": holders_json(holders), "kept": is_kept }))
        }
        EventKind::Removed { ready, holders } => {
            ("removed", json!({ "ready": ready, "holders": holders_json(holders) }))
        }
        EventKind::Retained { receiver } => ("retained", json!({ "receiver": receiver_json(receiver) })),
        EventKind::Trimmed { receiver } => ("trimmed", json!({ "receiver": receiver_json(receiver) })),
        EventKind::Withdrawn => ("withdrawn", json!({})),
        EventKind::Erased { receiver } => ("erased", json!({ "receiver": receiver.as_ref().map(receiver_json) })),
        EventKind::Forward { original, receivers } => {
            ("forward", json!({ "original": original.to_string(), "receivers": receivers_json(receivers) }))
        }
        EventKind::ForwardProposed { source, receivers, is_ignored } => {
            ("forward-proposed", json!({ "source": receiver_json(source), "to": receivers, "ignored": is_ignored }))
        }
        EventKind::Forwarded { image, receivers } => {
            ("forwarded", json!({ "image": image.to_string(), "receivers": receivers_json(receivers) }))
        }
        EventKind::Lost { ready, holder, left } => (
            "lost",
            json!({ "ready": ready, "holders": holders_json(&[*holder]), "left": holders_json(left),
                "damaged": left.is_empty() }),
        ),
        EventKind::Copied { ready, holder, holders } => {
            ("copied", json!({ "ready": ready, "holder": holders_json(&[*holder]), "holders": holders_json(holders) }))
        }
        EventKind::SessionEnded { by_sender } => ("session-ended", json!({ "by_sender": by_sender })),
        EventKind::Snapshot { waiting, decided, is_finished } => {
            let waits = |WaitingRecord { ready, receivers, holders }: &WaitingRecord| json!({ "ready": ready, "receivers": receivers_json(receivers), "holders": holders_json(holders) });
            let waiting: Vec<Value> = waiting.iter().map(waits).collect();
            let decided = decided.map(|(index, why)| json!({ "index": index, "refused": why.map(reason) }));
            ("snapshot", json!({ "waiting": waiting, "decided": decided, "finished": is_finished }))
        }
    };
    event["event"] = json!(kind);
    for (key, value) in details.as_object().into_iter().flatten() {
        event[key] = value.clone();
    }
    event
}

fn receiver_json(receiver: &TracedReceiver) -> Value {
    json!({ "inbox": receiver.inbox.0, "name": receiver.name, "seq": receiver.seq.map(|seq| seq.0) })
}

fn receivers_json(receivers: &[TracedReceiver]) -> Vec<Value> {
    receivers.iter().map(receiver_json).collect()
}

fn holders_json(holders: &[Holder]) -> Vec<Value> {
    let holder = |holder: &Holder| json!({ "node": holder.address.node.0, "core": holder.address.core.0 });
    holders.iter().map(holder).collect()
}

fn directory_json(report: &TraceReport, directory: &ComparedDirectory) -> Value {
    let evidence = &directory.source;
    let chunk = |chunk: &TracedChunk| json!({ "chunk": chunk.number, "bytes": chunk.bytes, "file": chunk.file.to_string_lossy(), "offset": chunk.offset });
    let core = |core: &CoreChunks| json!({ "core": core.core.0, "bytes": core.bytes(), "chunks": core.chunks.iter().map(chunk).collect::<Vec<_>>() });
    json!({
        "path": evidence.path.to_string_lossy(), "node": evidence.node.0,
        "first": evidence.entries.first().map(|place| place.index),
        "last": evidence.entries.last().map(|place| place.index),
        "commit": evidence.commit,
        "lacks": lacks(report, directory),
        "cores": evidence.cores.iter().filter(|core| !core.chunks.is_empty()).map(core).collect::<Vec<_>>(),
    })
}
