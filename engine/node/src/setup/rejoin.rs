//! A start with `--rejoin`: decides what to do with the data directory, before any core reads it.
//!
//! A refusal must leave the directory and its drives as they were. So a node that has data asks from a scratch
//! directory, and sets their contents aside only once it is admitted.

use std::time::{Duration, Instant};
use std::{fs, io, thread};

use disk::drives::DriveOptions;
use disk::{DataDir, DataDirView, LogFiles, SnapshotMaps, last_start, small_files};
use heliograph::KeySource;
use logic::group::forecast::{RejoinPlan, forecast_rejoin, held_images};
use logic::group::membership::bootstrap::voters_of;
use logic::io::start::{GroupOnDisk, ShardStartError};
use proto::ids::{CoreId, NodeId};
use proto::timelines::TimelinePosition;

use crate::config::NodeConfig;
use crate::error::{Advice, NodeError};
use crate::recovery::remedy;
use crate::stop::StopHandle;

const TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(200);
/// How often the start logs what it is waiting for.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);
/// The scratch directory, inside the data directory. Every release tolerates a name that begins like this.
const SCRATCH: &str = "before-rejoin-request";

/// Opens the directory of a node that rejoins, and sets its contents aside, unless the node has already rejoined with
/// them. `None` if the node was stopped meanwhile. `ask` asks the leader from the given directory.
pub(crate) fn open(
    config: &NodeConfig,
    cores: u16,
    stop: &StopHandle,
    ask: impl FnOnce(DataDir) -> Result<(), NodeError>,
) -> Result<Option<DataDir>, NodeError> {
    let members: Vec<NodeId> = config.members_or_self().iter().map(|member| NodeId(member.node)).collect();
    if voters_of(&members) == [config.node_id()] {
        let text = "--rejoin: the configuration names no other node that could admit this one: name one with --join (`join` in the \
                    file). If this node is the only voter, restore its data directory from a backup instead";
        return Err(NodeError::data(text.to_owned()));
    }
    let (mut dir, missing) =
        DataDir::open_incomplete(&config.data, config.node_id(), cores).map_err(NodeError::from_dir)?;
    let (verdict, held) = match missing {
        Some(missing) => (RejoinPlan::SetsAside(ShardStartError::amnesia(missing)), Vec::new()),
        None => examine(&dir)?,
    };
    let data = config.data.display();
    let is_usable = matches!(verdict, RejoinPlan::Usable | RejoinPlan::Admitted(_));
    let place = format!("{data}: --rejoin");
    let why = match verdict {
        // There may be chunk files, and nothing else.
        RejoinPlan::Asks if dir.view().identity_path().exists() => None,
        RejoinPlan::Asks => Some("the identity file is missing".to_owned()),
        RejoinPlan::SetsAside(why) => Some(remedy::explain(&why)),
        RejoinPlan::Admitted(incarnation) if last_start::had_rejoin(dir.view()) => {
            tracing::warn!(
                %incarnation,
                "already rejoined with this directory: --rejoin has no effect, leave it out. If the directory came \
                 from a snapshot since, stop the node, delete its file LOCK, and start it with --rejoin again"
            );
            dir.attach(DriveOptions { rejoins: false, ..config.drive_options() }).map_err(NodeError::from_drive)?;
            return Ok(Some(dir));
        }
        RejoinPlan::Usable | RejoinPlan::Admitted(_) => Some("it may come from a backup or a snapshot".to_owned()),
        RejoinPlan::Refuses(error) => return Err(remedy::refusal(place, &error)),
        RejoinPlan::OnlyVoter => {
            let text = format!("{place}: {}", remedy::ONLY_VOTER);
            return Err(NodeError::Recovery { advice: Advice::Rejoin, text });
        }
    };
    let may_have_copies = is_usable || why.is_some() && has_chunk_files(dir.view(), config);
    if !config.lose && (may_have_copies || config.auto_join) {
        check_forgotten_images(config, &held, stop)?;
    }
    let has_drives = why.is_some() && config.drives.iter().any(|drive| disk::drives::is_drive(drive));
    if !config.lose && (may_have_copies || has_drives) && !stop.is_stopped() {
        with_scratch(config, ask)?;
    }
    if stop.is_stopped() {
        return Ok(None);
    }
    if config.lose {
        tracing::warn!(
            "--lose gives up images that only this node had. `helio status` counts them as damaged: keep the former \
             directory for `helio cluster take-back`"
        );
    }
    dir.attach(config.drive_options()).map_err(NodeError::from_drive)?;
    if let Some(why) = why {
        set_aside(&dir, &why)?;
    }
    Ok(Some(dir))
}

fn has_chunk_files(view: &DataDirView, config: &NodeConfig) -> bool {
    let has_own = |core| view.chunk_files(CoreId(core)).is_ok_and(|files| !files.is_empty());
    (0..view.cores()).any(has_own) || config.drives.iter().any(|drive| disk::drives::has_images(drive))
}

/// Calls `work` with a new data directory of one core, and removes that afterwards.
fn with_scratch(config: &NodeConfig, work: impl FnOnce(DataDir) -> Result<(), NodeError>) -> Result<(), NodeError> {
    let path = config.data.join(SCRATCH);
    let remove = || match fs::remove_dir_all(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(NodeError::data(format!("{}: {error}; remove it, it has no images", path.display())))
        }
        _ => Ok(()),
    };
    remove()?;
    let done = DataDir::open(&path, config.node_id(), 1, true).map_err(NodeError::from_dir).and_then(work);
    done.and(remove())
}

/// Fails if `held` includes images that the cluster lost by going back to a backup, since no leader knows of those.
/// Waits until another node has a leader, or this one is stopped.
// `held` comes from the directory's own log, so such images cannot be counted if that log is unusable.
fn check_forgotten_images(config: &NodeConfig, held: &[TimelinePosition], stop: &StopHandle) -> Result<(), NodeError> {
    let refusal = |text: String| NodeError::Recovery {
        advice: Advice::Rescue,
        text: format!("{}: {text}", config.data.display()),
    };
    let others = config.members.iter().filter(|member| member.node != config.node);
    let mut last_warned = Instant::now();
    for other in others.cycle().take_while(|_| !stop.is_stopped()) {
        match forgotten_by(&other.client, config, held) {
            Some(images @ 1..) => {
                return Err(refusal(format!(
                    "--rejoin: this node may have the last copies of {images} images, and nothing was changed. The \
                     cluster does not know them: save them with `helio salvage {} --out DIR`, then add --lose",
                    config.data.display()
                )));
            }
            Some(0) => break,
            None if last_warned.elapsed() < WARNING_INTERVAL => {}
            None => {
                last_warned = Instant::now();
                tracing::warn!(
                    "--rejoin: waiting for another node with a leader to say whether this one has last copies: start a \
                     majority of the voters without --rejoin, and check their client addresses. If all nodes came from \
                     snapshots, see docs/operate/recovery.md#rebuilding-a-cluster. --lose goes on without asking"
                );
            }
        }
        thread::sleep(PAUSE);
    }
    Ok(())
}

/// How many of `held` the cluster has lost. `None` unless that node answers and has a leader.
fn forgotten_by(address: &str, config: &NodeConfig, held: &[TimelinePosition]) -> Option<usize> {
    let key = config.key_file().map(|path| KeySource::File(path.to_owned()));
    let status = heliograph::report_of(address, key.as_ref(), config.cluster, TIMEOUT).ok()?.status;
    if [NodeId(0), config.node_id()].contains(&status.leader) {
        return None;
    }
    let timelines = heliograph::timelines_of(address, key.as_ref(), config.cluster, TIMEOUT).ok()?;
    Some(held.iter().filter(|past| timelines.has_lost(**past)).count())
}

fn set_aside(dir: &DataDir, why: &str) -> Result<(), NodeError> {
    if let Some(folder) = dir.set_aside().map_err(NodeError::from_dir)? {
        tracing::warn!(folder = %folder.display(), "set aside the old data directory and began a new one: {why}");
    }
    Ok(())
}

/// Works out what a rejoin must do with the directory. Also returns the log positions of the images that it has.
fn examine(dir: &DataDir) -> Result<(RejoinPlan, Vec<TimelinePosition>), NodeError> {
    let view = dir.view();
    let unread = |error: &dyn std::error::Error| {
        NodeError::data(format!("{}: cannot be read: {error}; correct its permissions", view.path().display()))
    };
    let log = LogFiles::inspect(view).map_err(|error| unread(&error))?;
    let snapshots = SnapshotMaps::inspect(view).map_err(|error| unread(&error))?;
    let start = GroupOnDisk {
        identity: small_files::read_identity(view).map_err(|error| unread(&error))?,
        vote: small_files::read_vote(view).map_err(|error| unread(&error))?,
        segments: log.segments(),
        rounds: log.rounds(),
        snapshots: snapshots.contents(),
        pages: &snapshots.pages,
    };
    Ok((forecast_rejoin(&start), held_images(start)))
}
