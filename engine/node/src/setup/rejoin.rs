//! A start with `--rejoin`: decides what to do with the data directory, before any core reads it.

use std::thread;
use std::time::{Duration, Instant};

use client::{KeySource, NodeReport};
use disk::drives::Wanted;
use disk::{DataDir, DataDirView, LogFiles, SnapshotMaps, last_start, small_files};
use logic::group::forecast::{Rejoin, TEXT_OF_USABLE, held_images, rejoin};
use logic::group::membership::bootstrap::voters_of;
use logic::seam::start::GroupStart;
use proto::ids::{CoreId, NodeId};
use proto::timelines::Past;
use proto::versions::Version;

use crate::config::NodeConfig;
use crate::error::NodeError;
use crate::stop::StopHandle;

const TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(200);
/// The operator hears this often what the start waits for.
const TELL_EVERY: Duration = Duration::from_secs(5);

/// Opens the directory of a node that rejoins, and sets its contents aside, unless the node has already rejoined with
/// them. `None` if the node was stopped meanwhile.
pub(crate) fn open(config: &NodeConfig, cores: u16, stop: &StopHandle) -> Result<Option<DataDir>, NodeError> {
    let members: Vec<NodeId> = config.members_or_self().iter().map(|member| NodeId(member.node)).collect();
    if voters_of(&members) == [config.node_id()] {
        let text = "--rejoin: the configuration names no other node that could admit this one: name one with --join (`join` in the \
                    file). If this node is the only voter, restore its data directory from a backup instead";
        return Err(NodeError::Data { text: text.to_owned() });
    }
    let (mut dir, missing) =
        DataDir::open_incomplete(&config.data, config.node_id(), cores).map_err(NodeError::of_dir)?;
    let (judged, held) = match missing {
        Some(missing) => (Rejoin::SetsAside(missing.to_string()), Vec::new()),
        None => judge(&dir)?,
    };
    let data = config.data.display();
    let why = match judged {
        // There may be chunk files, and nothing else.
        Rejoin::Asks => (!dir.view().identity_path().exists()).then(|| "the identity file is missing".to_owned()),
        Rejoin::SetsAside(why) => Some(why),
        Rejoin::Admitted(_) if !last_start::had_rejoin(dir.view()) => Some(TEXT_OF_USABLE.to_owned()),
        Rejoin::Admitted(incarnation) => {
            tracing::warn!(
                %incarnation,
                "already rejoined with this directory: --rejoin has no effect, leave it out. If the directory came \
                 from a snapshot since, stop the node, delete its file LOCK, and start it with --rejoin again"
            );
            dir.attach(Wanted { rejoins: false, ..config.wanted_drives() }).map_err(NodeError::of_drive)?;
            return Ok(Some(dir));
        }
        Rejoin::Refuses(text) => return Err(NodeError::Recovery { text: format!("{data}: --rejoin: {text}") }),
    };
    let is_usable = why.as_deref() == Some(TEXT_OF_USABLE);
    let may_have_copies = is_usable || why.is_some() && has_chunk_files(dir.view(), config);
    // Without an operator, nobody has said that the former directory is lost for good.
    if !config.lose && (may_have_copies || config.auto_join) {
        let Some(images) = count_last_copies(config, &held, stop) else { return Ok(None) };
        if images > 0 && !may_have_copies {
            let text = format!(
                "{data}: --auto-join: this directory is new, and the node's former one has the last copies of {images} \
                 images. Bring that one back. If it is lost for good, add --lose"
            );
            return Err(NodeError::Recovery { text });
        }
        if images > 0 {
            let usable = if is_usable { " If the directory is current, leave out --rejoin." } else { "" };
            let text = format!(
                "{data}: --rejoin: this node may have the last copies of {images} images, and nothing was \
                 changed.{usable} Save them with `helio salvage {data} --out FOLDER`, then add --lose"
            );
            return Err(NodeError::Recovery { text });
        }
    }
    dir.attach(config.wanted_drives()).map_err(NodeError::of_drive)?;
    why.map_or(Ok(()), |why| set_aside(&dir, &why))?;
    Ok(Some(dir))
}

fn has_chunk_files(view: &DataDirView, config: &NodeConfig) -> bool {
    let has_own = |core| view.chunk_files(CoreId(core)).is_ok_and(|files| !files.is_empty());
    (0..view.cores()).any(has_own) || config.drives.iter().any(|drive| disk::drives::has_images(drive))
}

/// How many images no other node has, as soon as one that has a leader says so. `None` if this node is stopped first.
/// Those of `held` count too, if the cluster has gone back to before them.
fn count_last_copies(config: &NodeConfig, held: &[Past], stop: &StopHandle) -> Option<u64> {
    let others: Vec<_> = config.members.iter().filter(|member| member.node != config.node).collect();
    let mut told = Instant::now();
    for other in others.iter().cycle().take_while(|_| !stop.is_stopped()) {
        if let Some(images) = last_copies_told_by(&other.client, config, held) {
            return Some(images);
        }
        if told.elapsed() >= TELL_EVERY {
            told = Instant::now();
            tracing::warn!(
                "--rejoin: waiting for another node with a leader to say whether this one has last copies: start a \
                 majority of the voters without --rejoin, and check their client addresses. If all nodes came from \
                 snapshots, see docs/backups.md. --lose goes on without asking"
            );
        }
        thread::sleep(PAUSE);
    }
    None
}

fn last_copies_told_by(address: &str, config: &NodeConfig, held: &[Past]) -> Option<u64> {
    let (node, key) = (config.node_id(), config.key_file().map(|path| KeySource::File(path.to_owned())));
    let NodeReport { status, condition, .. } =
        client::report_of(address, key.as_ref(), config.cluster, TIMEOUT).ok()?;
    if [NodeId(0), node].contains(&status.leader) {
        return None;
    }
    let own = |counts: &[(NodeId, u64)]| counts.iter().find(|(other, _)| *other == node).map_or(0, |(_, count)| *count);
    Some(match condition {
        Some(condition) if status.version >= Version::TIMELINES => {
            let timelines = client::timelines_of(address, key.as_ref(), config.cluster, TIMEOUT).ok()?;
            own(&condition.last_copies) + held.iter().filter(|past| timelines.has_lost(**past)).count() as u64
        }
        // An older node does not count them.
        _ if status.few_copies > 0 || status.settings.copies == Some(1) => own(&status.stored),
        _ => 0,
    })
}

fn set_aside(dir: &DataDir, why: &str) -> Result<(), NodeError> {
    if let Some(folder) = dir.set_aside().map_err(NodeError::of_dir)? {
        tracing::warn!(folder = %folder.display(), "set aside the old data directory and began a new one: {why}");
    }
    Ok(())
}

/// Also returns the records of the images that the directory has.
fn judge(dir: &DataDir) -> Result<(Rejoin, Vec<Past>), NodeError> {
    let view = dir.view();
    let unread = |error: &dyn std::error::Error| NodeError::Data {
        text: format!("{}: cannot be read: {error}; correct its permissions", view.path().display()),
    };
    let log = LogFiles::inspect(view).map_err(|error| unread(&error))?;
    let snapshots = SnapshotMaps::inspect(view).map_err(|error| unread(&error))?;
    let start = GroupStart {
        identity: small_files::read_identity(view).map_err(|error| unread(&error))?,
        vote: small_files::read_vote(view).map_err(|error| unread(&error))?,
        segments: log.segments(),
        rounds: log.rounds(),
        snapshots: snapshots.contents(),
        pages: &snapshots.pages,
    };
    Ok((rejoin(&start), held_images(start)))
}
