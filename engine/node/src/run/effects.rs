//! Carries out the effects of logic. Nothing here waits: longer operations run as tasks and report back with an input.

use std::rc::Rc;
use std::sync::Arc;

use logic::io::advice::IgnoredOption;
use logic::io::events::Effect;
use proto::discards::DiscardReason;
use proto::ids::CoreId;

use crate::core::buffers::BufferPurpose;
use crate::core::read_watchdog::ChunkRead;
use crate::core::relays::RelayRegistry;
use crate::core::{Core, MeshItem, SmallWrite, SnapshotChange};
use crate::error::{Advice, NodeError};
use crate::peers::route;
use crate::recovery::remedy;
use crate::relays;
use crate::selftest;
use crate::storage::{self, drives};

/// Carries out and removes all of `effects`. If one of them is fatal, none is carried out: the others could confirm
/// something that depends on what failed.
pub(crate) fn execute(core: &Rc<Core>, effects: &mut Vec<Effect>) {
    let fatal = effects.iter().find_map(|effect| match effect {
        Effect::Fatal { text, remedy } => Some((remedy::with_remedy(text, *remedy), Advice::from_remedy(*remedy))),
        _ => None,
    });
    if let Some((text, advice)) = fatal {
        core.shutdown.fail(NodeError::Fatal { core: core.me.core.0, text, advice });
    }
    if core.shutdown.is_due() {
        effects.clear();
        return;
    }
    let mut reads = Vec::new();
    for effect in effects.drain(..) {
        execute_one(core, effect, &mut reads);
    }
    storage::reads::chunks(core, &reads);
}

/// Carries out one effect. Chunk reads are only collected in `reads`, so that adjacent ones can share a request.
fn execute_one(core: &Rc<Core>, effect: Effect, reads: &mut Vec<ChunkRead>) {
    match effect {
        Effect::ClientSend { conn, mut message, body } => {
            core.meter.on_reply(conn, &mut message);
            let is_queued = if RelayRegistry::is_relay(conn) {
                core.relays.send(conn, message, body.map(|body| route::out_body(core, body, BufferPurpose::Serve)))
            } else {
                core.replies.send(conn, message, body.map(|body| route::reply_body(core, body)))
            };
            if !is_queued {
                core.discarded.count(DiscardReason::ClientGone);
            }
        }
        Effect::ClientClose { conn } if RelayRegistry::is_relay(conn) => relays::close(core, conn),
        Effect::ClientClose { conn } => core.replies.close(conn),
        Effect::ThrottleClient { conn } => core.replies.throttle(conn),
        Effect::Relays { relays } => relays::run(core, relays),
        Effect::Send { to, lane, message, body } => route::send(core, to, lane, message, body),
        Effect::Notify { core: to, note } => route::send_note(core, to, note),
        Effect::Hold { buf, count } => core.buffers.hold(buf, count),
        Effect::Release { buf } => core.buffers.release(buf),
        Effect::Cached { buf } => core.buffers.set_kept(buf),
        Effect::AbortTransfers { node } => {
            core.overflow.forget(node);
            core.peers.close_data_lanes(node);
        }
        // Bytes that wait in the overflow queues go to the new connections.
        Effect::Reconnect { node } => core.peers.close_if_dead(node),
        Effect::SmallPackets { node, is_small } => {
            core.overflow.forget(node);
            core.peers.set_small_packets(node, is_small);
        }
        Effect::Yield => {} // The shard's loop has seen it.
        Effect::TestPackets { node } => core.peers.probe_mtu(node),
        Effect::SelfTest { conn, request, caller, part, duration } => {
            selftest::begin(core, selftest::Order { conn, request, caller, part, duration });
        }
        Effect::ChunkWrite { ticket, extent, chunks } => storage::chunk_write(core, ticket, extent, chunks),
        Effect::Overwrite { extents, reserve_bytes } => storage::overwrite(core, extents, reserve_bytes),
        Effect::ChunkRead { ticket, extent, length } => reads.push(ChunkRead { ticket, extent, length }),
        Effect::FileCreate { file, reserve_bytes } => storage::file_create(core, file, reserve_bytes),
        Effect::FileOpen { file, signature, reserve_bytes } => storage::file_open(core, file, signature, reserve_bytes),
        Effect::FileClose { file, signature, table, is_list } => {
            storage::file_close(core, file, signature, table, is_list)
        }
        Effect::FileRemove { file } => storage::file_remove(core, file),
        Effect::DriveScan { drive, skips_errors } => drives::scan(core, drive, skips_errors),
        Effect::BookmarkWrite(bytes) => core.bookmark.set(Some(bytes)),
        Effect::LogFlush { ticket, drop_from, writes } => storage::log_flush(core, ticket, drop_from, writes),
        Effect::SegmentPrepare { segment, header } => storage::segment_prepare(core, segment, header),
        Effect::LogRead { ticket, segment, offset, length } => {
            storage::reads::log(core, ticket, segment, offset, length)
        }
        Effect::SegmentsRetire { end } => storage::segments_retire(core, end),
        Effect::SnapshotWrite { ticket, file, offset, bytes } => {
            core.group_files().snapshot_changes.push(SnapshotChange::Write { ticket, file, offset, bytes });
        }
        Effect::SnapshotFinish { ticket, file } => {
            core.group_files().snapshot_changes.push(SnapshotChange::Finish { ticket, file });
        }
        Effect::SnapshotRemove { file } => core.group_files().snapshot_changes.push(SnapshotChange::Remove { file }),
        Effect::Ballast { bytes } => core.group_files().snapshot_changes.push(SnapshotChange::Ballast { bytes }),
        Effect::SnapshotRead { ticket, file, offset, length } => {
            storage::reads::snapshot(core, ticket, file, offset, length);
        }
        Effect::VoteWrite { ticket, sector } => core.group_files().small_writes.push(SmallWrite::Vote(ticket, sector)),
        Effect::IdentityWrite { ticket, bytes } => {
            core.group_files().small_writes.push(SmallWrite::Identity(ticket, bytes))
        }
        Effect::KeyRestrictions { restrictions } => core.shares.on_restrictions(restrictions),
        // Core 0 broadcasts the revoked keys: it knows them from the start, and connections may reach the other cores
        // before their first view.
        Effect::Revoked { keys } if core.me.core == CoreId(0) => {
            broadcast(core, || MeshItem::Revoked(keys.clone()));
            core.membership.set_revoked(keys);
        }
        Effect::Revoked { .. } => {}
        Effect::ClusterKnown { cluster, incarnation } => {
            core.set_cluster(cluster, incarnation);
            broadcast(core, || MeshItem::Cluster(cluster, incarnation));
        }
        Effect::PeerAddress { node, address } => {
            core.set_peer_address(node, &address);
            let address: Arc<str> = address.into();
            broadcast(core, || MeshItem::PeerAddress(node, address.clone()));
        }
        Effect::End { text, .. } => {
            tracing::info!("{text}");
            core.shutdown.begin();
        }
        Effect::OptionIgnored(ignored) => warn_about(ignored),
        Effect::NotAdmitted { text } => core.shutdown.fail(NodeError::recovery(text)),
        Effect::Fatal { text, .. } => unreachable!("found above: {text}"),
    }
}

fn warn_about(ignored: IgnoredOption) {
    match ignored {
        IgnoredOption::Setting { option, configured, cluster } => tracing::warn!(
            option,
            configured,
            cluster,
            "this option counts only when a cluster forms; to change the cluster, use `helio cluster set`"
        ),
        IgnoredOption::Members => tracing::warn!(
            "the list of members is ignored, since this node already has a cluster of its own: start the others with \
             --join"
        ),
    }
}

/// Tells the other cores what core 0 learned about the cluster, since their connections need it, too.
fn broadcast(core: &Core, item: impl Fn() -> MeshItem) {
    if core.me.core == CoreId(0) {
        for other in 1..core.cores {
            core.send_to_core(CoreId(other), item());
        }
    }
}
