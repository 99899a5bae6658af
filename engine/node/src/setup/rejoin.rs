//! A start with `--rejoin`: decides what to do with the data directory, before any core reads it.

use disk::{DataDir, LogFiles, SnapshotMaps, small_files};
use logic::group::forecast::{Rejoin, rejoin};
use logic::group::membership::bootstrap::voters_of;
use logic::seam::start::GroupStart;
use proto::ids::NodeId;

use crate::config::NodeConfig;
use crate::error::NodeError;

/// Opens the directory of a node that rejoins. A directory that lost its log or its votes is set aside. A usable one is
/// left unchanged, and refused unless the node already rejoined with it.
pub(crate) fn open(config: &NodeConfig, cores: u16) -> Result<DataDir, NodeError> {
    let members: Vec<NodeId> = config.members_or_self().iter().map(|member| NodeId(member.node)).collect();
    if voters_of(&members) == [config.node_id()] {
        let text = "--rejoin: the configuration names no other node that could admit this one: name one with --join (`join` in the \
                    file). If this node is the only voter, restore its data directory from a backup instead";
        return Err(NodeError::Data { text: text.to_owned() });
    }
    let (mut dir, missing) =
        DataDir::open_incomplete(&config.data, config.node_id(), cores).map_err(NodeError::of_dir)?;
    let judged = match missing {
        Some(missing) => Rejoin::SetsAside(missing.to_string()),
        None => judge(&dir)?,
    };
    let data = config.data.display();
    if !matches!(judged, Rejoin::Refuses(_)) {
        dir.attach(config.wanted_drives()).map_err(NodeError::of_drive)?;
    }
    match judged {
        // There may be chunk files, and nothing else.
        Rejoin::Asks if !dir.view().identity_path().exists() => set_aside(&dir, "the identity file is missing")?,
        Rejoin::Asks => {}
        Rejoin::SetsAside(why) => set_aside(&dir, &why)?,
        Rejoin::Admitted(incarnation) => {
            tracing::info!(%incarnation, "already rejoined with this directory: --rejoin has no effect, leave it out");
        }
        Rejoin::Refuses(text) => return Err(NodeError::Recovery { text: format!("{data}: --rejoin: {text}") }),
    }
    Ok(dir)
}

fn set_aside(dir: &DataDir, why: &str) -> Result<(), NodeError> {
    if let Some(folder) = dir.set_aside().map_err(NodeError::of_dir)? {
        tracing::warn!(folder = %folder.display(), "set aside the old data directory and began a new one: {why}");
    }
    Ok(())
}

fn judge(dir: &DataDir) -> Result<Rejoin, NodeError> {
    let view = dir.view();
    let unread = |error: &dyn std::error::Error| NodeError::Data {
        text: format!("{}: cannot be read: {error}; correct its permissions", view.path().display()),
    };
    let log = LogFiles::inspect(view).map_err(|error| unread(&error))?;
    let snapshots = SnapshotMaps::inspect(view).map_err(|error| unread(&error))?;
    Ok(rejoin(&GroupStart {
        identity: small_files::read_identity(view).map_err(|error| unread(&error))?,
        vote: small_files::read_vote(view).map_err(|error| unread(&error))?,
        segments: log.segments(),
        rounds: log.rounds(),
        snapshots: snapshots.contents(),
        pages: &snapshots.pages,
    }))
}
