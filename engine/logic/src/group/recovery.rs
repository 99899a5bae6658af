//! Reads the vote, the log and the state of a member from its files. Every start does this first. Changes nothing.

use proto::codec::decode_record;
use proto::ids::{ClusterId, Incarnation, LogIndex};
use proto::record::Record;

use crate::group::log::vote::{LogLoss, Vote};
use crate::group::log::{LogConfig, LogStore, RecoverError, RecoverInput, SnapshotId, StoreId};
use crate::group::membership::identity::{Membership, NodeIdentity};
use crate::group::snapshot::{
    Catalog, KeptSnapshot, LoadError, LoadedSnapshot, SnapshotHeader, SnapshotManager, files_of,
};
use crate::group::state::{ApplyOutcome, State};
use crate::io::advice::Remedy;
use crate::io::events::PageFile;
use crate::io::mutant::Mutant;
use crate::io::start::{GroupOnDisk, ShardConfig, ShardStartError};

/// What a member starts with.
pub(super) struct RecoveredMember {
    pub vote: Vote,
    pub log: LogStore,
    /// The state after all entries that the log knows to be committed.
    pub state: State,
    pub snapshots: SnapshotManager,
}

impl RecoveredMember {
    /// Reads a member's files. On an error, the node does not start.
    pub fn read(
        config: &ShardConfig,
        identity: &NodeIdentity,
        membership: &Membership,
        start: &GroupOnDisk<'_>,
        newest: Option<LoadedSnapshot>,
    ) -> Result<RecoveredMember, ShardStartError> {
        let mut vote = read_vote(identity, membership, start)?;
        let FoundSnapshots { mut state, catalog, kept, damaged, doubt } =
            FoundSnapshots::read(start, newest, membership.cluster);
        let snapshot_ids: Vec<SnapshotId> = kept.iter().map(|kept| kept.id).collect();
        let input = RecoverInput {
            segments: &start.segments,
            rounds: start.rounds,
            vote_term: vote.term,
            config: LogConfig {
                segment_bytes: config.segment_bytes,
                store: StoreId { cluster: membership.cluster, nonce: identity.nonce },
            },
            snapshots: &snapshot_ids,
            covered: start.snapshots.last().map_or(LogIndex(0), |&(index, _)| index),
            // The only voter has no other node to repair its log from. It decides alone about a round that may not have
            // finished.
            accepted_loss: if vote.others_vote { LogLoss::Corruption } else { LogLoss::Uncertain },
        };
        let log = replay(input, &mut state);
        // A log repair would cut off the log that continues the snapshot.
        let is_intact = log.as_ref().is_ok_and(|log| log.loss() == LogLoss::Nothing);
        if !is_intact && let Some(doubt) = doubt {
            return Err(doubt);
        }
        let log = log?;
        if let Some(finding) = log.finding() {
            tracing::warn!("the log lost entries: {finding}; recovering them from peers, cannot vote yet");
        } else if vote.log_loss != LogLoss::Nothing {
            tracing::warn!("the log is not complete; fetching its entries from peers, cannot vote yet");
        }
        vote.log_loss = vote.log_loss.max(log.loss());
        let snapshots = SnapshotManager::new(config, membership.cluster, kept, damaged, start.pages, catalog);
        Ok(RecoveredMember { vote, log, state, snapshots })
    }
}

/// Term and vote, or those of a member that never voted.
fn read_vote(
    identity: &NodeIdentity,
    membership: &Membership,
    start: &GroupOnDisk<'_>,
) -> Result<Vote, ShardStartError> {
    let node = identity.node;
    let cluster = membership.cluster;
    let vote = match &start.vote {
        Some([one, other]) => Vote::choose([one, other])
            .map_err(|error| ShardStartError::amnesia(error).with_remedy(Remedy::RestoreDirectory))?,
        None => None,
    };
    match vote {
        Some(vote) if (vote.node, vote.cluster) != (node, cluster) => Err(ShardStartError::new(format!(
            "the vote file belongs to node {} of cluster {}, but this is node {} of cluster {}: restore the right file",
            vote.node.0, vote.cluster, node.0, cluster
        ))),
        None if membership.incarnation > Incarnation(1) => {
            Err(ShardStartError::amnesia("the vote file is missing, and this node may have voted")
                .with_remedy(Remedy::RestoreDirectory))
        }
        vote => Ok(vote.unwrap_or_else(|| {
            let others_vote = membership.voters != [node];
            Vote { node, cluster, others_vote, ..Vote::default() }
        })),
    }
}

/// Recovers the log, and applies the entries that it knows to be committed to the state of the last snapshot.
fn replay(input: RecoverInput<'_>, state: &mut State) -> Result<LogStore, ShardStartError> {
    let mut first_error = None;
    let mut again = Vec::new();
    let log = LogStore::recover(input, |index, _term, payload| {
        if let Err(error) = apply(state, index, payload) {
            first_error.get_or_insert(error);
        }
        if Mutant::ApplyTwice.is_planted() {
            again.push((index, payload.to_vec()));
        }
    })
    .map_err(|error| ShardStartError {
        text: error.to_string(),
        remedy: error.remedy(),
        is_amnesia: matches!(error, RecoverError::VoteLost { .. }),
    })?;
    if let Some(error) = first_error {
        return Err(error);
    }
    for (index, payload) in again {
        apply(state, index, &payload)?;
    }
    if Mutant::ForgetAtRestart.is_planted() {
        state.forget_decisions();
    }
    Ok(log)
}

/// Applies one entry. Returns `None` if it has no record.
pub(super) fn apply(
    state: &mut State,
    index: LogIndex,
    data: &[u8],
) -> Result<Option<(ApplyOutcome, Record)>, ShardStartError> {
    let enabled = state.enabled();
    if data.is_empty() {
        state.apply_empty(index);
        state.extend_checksum_chain(enabled, data);
        return Ok(None);
    }
    let record = decode_record(data).map_err(|error| {
        ShardStartError::new(format!(
            "this program cannot read the committed entry {index} ({error}); use the version that wrote it"
        ))
    })?;
    let outcome = state.apply(index, &record);
    state.extend_checksum_chain(enabled, data);
    Ok(Some((outcome, record)))
}

/// The error to report if a snapshot may still be intact: unreadable or missing files may come back; wrong bytes do
/// not.
fn why_maybe_intact(error: &LoadError, start: &GroupOnDisk<'_>) -> Option<ShardStartError> {
    let is_missing = |file: &PageFile| start.pages.files().keys().all(|found| !file.copies().contains(found));
    match error {
        LoadError::Unreadable(_) => Some(ShardStartError::new(format!(
            "a snapshot is needed, and {error}. It may be intact, and nothing was changed: check its permissions and \
             the disk (`dmesg`), then start the node again"
        ))),
        LoadError::Page(file) if is_missing(file) => {
            let text = format!(
                "a snapshot is needed, and its files snapshots/{:016}-{}-*.pages are missing",
                file.index.0, file.part
            );
            Some(ShardStartError::new(text).with_remedy(Remedy::RestorePageFiles))
        }
        _ => None,
    }
}

/// The readable snapshots found at start.
#[derive(Default)]
struct FoundSnapshots {
    /// The state of the newest one.
    state: State,
    /// Ascending.
    kept: Vec<KeptSnapshot>,
    damaged: Vec<LogIndex>,
    /// The catalog of the newest one.
    catalog: Catalog,
    /// Why a damaged snapshot may be intact after all, and what to do.
    doubt: Option<ShardStartError>,
}

impl FoundSnapshots {
    /// Reads the newest intact snapshot, and only the lists of pages of older ones. Damaged snapshots are ignored.
    fn read(start: &GroupOnDisk<'_>, mut newest: Option<LoadedSnapshot>, cluster: ClusterId) -> FoundSnapshots {
        let mut found = FoundSnapshots::default();
        let mut has_state = false;
        for &(index, bytes) in start.snapshots.iter().rev() {
            let header = SnapshotHeader::decode(bytes).map_err(LoadError::from);
            let read = match header {
                Ok(header) if has_state && (header.cluster, header.id.index) == (cluster, index) => {
                    Ok((header.id, None))
                }
                _ if let Some(loaded) = newest.take().filter(|newest| newest.is_of(bytes, cluster)) => {
                    Ok((loaded.header.id, Some(loaded)))
                }
                _ => LoadedSnapshot::read(bytes, cluster, start.pages).map(|loaded| (loaded.header.id, Some(loaded))),
            };
            match read {
                Ok((id, loaded)) if id.index == index => {
                    has_state = true;
                    let files =
                        loaded.as_ref().map_or_else(|| files_of(bytes), |loaded| loaded.catalog.files().collect());
                    found.kept.insert(0, KeptSnapshot { id, bytes: bytes.len() as u64, files, last_read_at: None });
                    if let Some(loaded) = loaded {
                        found.state = loaded.state;
                        found.catalog = loaded.catalog;
                    }
                }
                Ok((id, _)) => {
                    found.damaged.push(index);
                    tracing::warn!(index = index.0, found = id.index.0, "ignoring a snapshot with a wrong file name");
                }
                Err(error) => {
                    found.damaged.push(index);
                    tracing::warn!(index = index.0, %error, "ignoring a damaged snapshot");
                    found.doubt = found.doubt.take().or_else(|| why_maybe_intact(&error, start));
                }
            }
        }
        found
    }
}
