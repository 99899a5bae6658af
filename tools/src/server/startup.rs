//! Starts a node with its gateway, and says why it ended.

use std::path::{Path, PathBuf};

use disk::DataDir;
use node::config::Flags;
use node::{NodeConfig, NodeError, NodeErrorKind, StopHandle};

use crate::server::{gateways, intake, owners, readiness};
use crate::terminal::exit::{Cause, Failure, with_salvage_remedy};

/// The checked configuration of a node. Flags override the file.
pub fn configuration(file: Option<&Path>, flags: &Flags) -> Result<NodeConfig, Failure> {
    let config = read(file, flags).map_err(|error| failure(&error))?;
    // A directory of format 1 is refused first: no other remedy would help, and the checks of the machine write to it.
    inspect::data_dir_at(&config.data).map_err(|error| {
        let failure = Failure::from(error);
        with_owner(&failure, std::slice::from_ref(&config.data)).unwrap_or(failure)
    })?;
    Ok(config)
}

/// Runs until stopped.
pub fn run(config: NodeConfig, stop: StopHandle) -> Result<(), Failure> {
    let data = config.data.clone();
    let directories = [std::slice::from_ref(&data), &config.drives].concat();
    let was_used = directories.iter().any(|path| ["core-0", "identity"].iter().any(|part| path.join(part).exists()));
    let http = gateways::for_node(&config)?;
    let handover = http.as_ref().map(|http| node::Handover {
        magic: gateway::RELAY_MARK,
        take: http.handover_sink(),
        traffic: gateway::take_traffic,
        intake: intake::limit_gateway(),
    });
    readiness::notify_when_ready(&config);
    let Err(error) = node::run_with_handover(config, stop, handover) else { return Ok(()) };
    let is_of_files = matches!(error, NodeError::Data { .. } | NodeError::Recovery { .. } | NodeError::Fatal { .. });
    if (is_of_files || matches!(error, NodeError::Machine { .. }))
        && let Some(failure) = with_owner(&failure(&error), &directories)
    {
        return Err(failure);
    }
    Err(match (&error, DataDir::in_use(&data)) {
        // Most likely the same node was started twice, so the directory is the better explanation.
        (NodeError::Listen { .. }, Some(in_use)) => Failure::new(Cause::Data, format!("{in_use} (and {error})")),
        _ if is_of_files && was_used => with_salvage_remedy(failure(&error), error.advice(), &data),
        _ => failure(&error),
    })
}

/// The failure with its likely cause, if one of the directories has files of another user.
fn with_owner(failure: &Failure, directories: &[PathBuf]) -> Option<Failure> {
    let remedy = directories.iter().find_map(|directory| owners::remedy(directory))?;
    Some(Failure::new(failure.cause, format!("{}. {remedy}", failure.text.trim_end_matches('.'))))
}

fn read(file: Option<&Path>, flags: &Flags) -> Result<NodeConfig, NodeError> {
    let mut config = file.map(NodeConfig::load).transpose()?.unwrap_or_default();
    config.apply(flags);
    config.check()?;
    // Later messages about the directory need its full path.
    if let Ok(absolute) = std::path::absolute(&config.data) {
        config.data = absolute;
    }
    Ok(config)
}

fn failure(error: &NodeError) -> Failure {
    let cause = match error.kind() {
        NodeErrorKind::Config => Cause::Usage,
        NodeErrorKind::Machine => Cause::Machine,
        NodeErrorKind::Listen => Cause::Port,
        NodeErrorKind::Data | NodeErrorKind::Recovery => Cause::Data,
        NodeErrorKind::Fatal => Cause::Fatal,
    };
    Failure::new(cause, error)
}
