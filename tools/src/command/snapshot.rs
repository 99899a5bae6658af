//! `helio snapshot inspect`: shows what a snapshot contains, and whether it is intact. Uses the code of the start.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use admin::text::numbers::grouped;
use clap::{Args, Subcommand};
use inspect::snapshot::{self, InspectedSnapshot, SnapshotReader};
use inspect::{Error, FileFault};
use logic::group::snapshot::check_descriptions;
use proto::ids::NodeId;
use proto::routes::Route;
use proto::versions::Version;
use serde_json::{Value, json};

use crate::output::routes::{json_of_route, text_of_route};
use crate::terminal::exit::{Cause, Failure, printed};

#[derive(Subcommand, Debug)]
pub enum SnapshotCommand {
    /// Show what a snapshot holds, and whether it is intact
    Inspect(SnapshotArguments),
}

#[derive(Args, Debug)]
#[command(after_help = "\
The exit code is 13 if a snapshot is damaged.

Examples:
  helio snapshot inspect d1
  helio snapshot inspect d1 --json

Manual: docs/operate/inspecting.md")]
pub struct SnapshotArguments {
    /// A snapshot, or a data directory for all of its snapshots. The node may run meanwhile. Nothing is changed.
    #[arg(value_name = "FILE-or-DIR")]
    pub path: PathBuf,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Inspects a file, or all of a data directory.
pub fn run(command: &SnapshotCommand) -> Result<(), Failure> {
    let SnapshotCommand::Inspect(arguments) = command;
    let (files, of_directory) = files(&inspect::data_dir_of(&arguments.path))?;
    let mut reader = SnapshotReader::default();
    let reports = Vec::from_iter(files.iter().filter_map(|path| SnapshotReport::at(&reader.read(path)?)));
    printed(if arguments.json { print_json(&reports) } else { print(&reports) })?;
    let worst = reports
        .iter()
        .filter_map(|report| Some((report, report.found.as_ref().err()?)))
        .min_by_key(|(report, _)| !report.is_unread);
    let faults = reports.iter().flat_map(|report| &report.faults);
    for fault in faults.filter(|fault| worst.is_none_or(|(report, _)| report.path != fault.path)) {
        fault.warn();
    }
    match (of_directory, worst) {
        (Some(error), _) => Err(error.into()),
        (None, None) => Ok(()),
        (None, Some((report, error))) if report.is_unread => {
            Err(Failure::new(Cause::File, format!("{}: {error}", report.path.display())))
        }
        (None, Some((report, error))) => {
            let text = format!(
                "{}: {error}; a node does without it: it has an older one, or asks the others",
                report.path.display()
            );
            Err(Failure::new(Cause::Corrupt, text))
        }
    }
}

/// The file, or those of the data directory, with what is wrong with its marker.
fn files(path: &Path) -> Result<(Vec<PathBuf>, Option<Error>), Failure> {
    let failure = |path: &Path, text: &str| Failure::new(Cause::File, format!("{}: {text}", path.display()));
    if matches!(path.try_exists(), Ok(false)) {
        return Err(failure(path, "does not exist: name a snapshot, or a data directory"));
    }
    if !path.is_dir() {
        return Ok((vec![path.to_owned()], None));
    }
    let (folder, error) = snapshot::folder_of(path)?;
    let files = snapshot::list(&folder).map_err(|error| failure(&folder, &format!("cannot be read: {error}")))?;
    if files.is_empty() {
        let text = "holds no snapshot; a node makes one when half a log segment is full. `helio log verify` says if one is missing";
        return Err(failure(path, text));
    }
    Ok((files, error))
}

/// The result for one file.
struct SnapshotReport {
    path: PathBuf,
    bytes: usize,
    found: Result<SnapshotSummary, String>,
    is_unread: bool,
    faults: Vec<FileFault>,
}

struct SnapshotSummary {
    index: u64,
    term: u64,
    cluster: String,
    clients: u64,
    sessions: u64,
    undelivered: u64,
    retained: u64,
    members: usize,
    enabled: Version,
    versions: Vec<(NodeId, Version)>,
    routes: Vec<Arc<Route>>,
    routes_revision: u64,
}

impl SnapshotReport {
    /// `None` if a running node has removed it meanwhile.
    fn at(snapshot: &InspectedSnapshot) -> Option<SnapshotReport> {
        let found = facts(snapshot);
        if found.is_err() && snapshot.is_replaced() {
            return None;
        }
        let InspectedSnapshot { bytes, is_unreadable, .. } = *snapshot;
        Some(SnapshotReport {
            path: snapshot.path.clone(),
            bytes,
            found,
            is_unread: is_unreadable,
            faults: snapshot.faults(),
        })
    }
}

fn facts(snapshot: &InspectedSnapshot) -> Result<SnapshotSummary, String> {
    let (header, state) = snapshot.found.as_ref().map_err(ToString::to_string)?;
    let last = header.id;
    check_descriptions(state, &snapshot.pages).map_err(|error| error.to_string())?;
    let (clients, sessions, undelivered) = state.counts();
    let members = state.ring().members().len();
    let cluster = header.cluster.to_string();
    let enabled = state.enabled();
    let versions = state.versions();
    Ok(SnapshotSummary {
        index: last.index.0,
        term: last.term.0,
        cluster,
        clients,
        sessions,
        undelivered,
        retained: state.history().images(),
        members,
        enabled,
        versions,
        routes: state.routes().rules().values().cloned().collect(),
        routes_revision: state.routes().revision().0,
    })
}

fn print(reports: &[SnapshotReport]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    for SnapshotReport { path, bytes, found, .. } in reports {
        writeln!(out, "{}: {} bytes", path.display(), grouped(*bytes as u64))?;
        match found {
            Ok(facts) => writeln!(
                out,
                "  whole; after record {} of term {}, cluster {}\n  {} clients, {} sessions, {} undelivered images, {} retained, {} members\n  the cluster uses version {}; {}",
                facts.index,
                facts.term,
                facts.cluster,
                grouped(facts.clients),
                grouped(facts.sessions),
                grouped(facts.undelivered),
                grouped(facts.retained),
                facts.members,
                facts.enabled,
                facts
                    .versions
                    .iter()
                    .map(|(node, version)| format!("{node} runs {version}"))
                    .collect::<Vec<_>>()
                    .join(", ")
            )?,
            Err(error) => writeln!(out, "  damaged: {error}")?,
        }
        for route in found.iter().flat_map(|facts| &facts.routes) {
            writeln!(out, "  {}", text_of_route(route))?;
        }
    }
    Ok(())
}

fn print_json(reports: &[SnapshotReport]) -> io::Result<()> {
    let report = |SnapshotReport { path, bytes, found, .. }: &SnapshotReport| {
        let mut value = json!({"path": path.to_string_lossy(), "bytes": bytes, "error": found.as_ref().err()});
        if let Ok(facts) = found {
            let more = json!({
                "index": facts.index, "term": facts.term, "cluster": facts.cluster, "clients": facts.clients,
                "sessions": facts.sessions, "undelivered": facts.undelivered, "members": facts.members,
                "retained": facts.retained, "enabled_version": facts.enabled.0, "routes_revision": facts.routes_revision,
                "routes": Value::from_iter(facts.routes.iter().map(|route| json_of_route(route))),
                "versions": Value::from_iter(facts.versions.iter().map(|(node, version)| json!({ "node": node.0, "version": version.0 }))),
            });
            value.as_object_mut().expect("made above").extend(more.as_object().expect("made above").clone());
        }
        value
    };
    let value = Value::Array(reports.iter().map(report).collect());
    writeln!(io::stdout().lock(), "{value:#}")
}
