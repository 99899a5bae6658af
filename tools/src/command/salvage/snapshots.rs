//! The newest whole snapshot of one directory, and the intact pieces of newer ones.

use std::collections::BTreeSet;

use logic::group::log::SnapshotMark;
use logic::group::snapshot::layout::{HEADER_BYTES, piece_at};
use logic::group::snapshot::{LayoutError, SnapshotHeader, load};
use logic::group::state::State;
use proto::codec::decode_piece;
use proto::ids::{ClusterId, LogIndex, Term};
use proto::limits::SECTOR_BYTES;
use proto::snapshot::Piece;

use super::directory::Directory;
use super::files;
use super::log::Log;

/// Pieces in a row that may be lost without losing those after them.
const PIECES_LOST_MAX: u64 = 4096;
/// The terms up to this one are tried for a lost header, beside those of the log.
const TERMS_TRIED: u64 = 64;
/// So many bytes show whether a header fits.
const SAMPLE_BYTES: usize = 256 << 10;

/// The state is empty if no snapshot is whole. One past a fork may stem from the other history, so it only counts as pieces.
pub fn read(directory: &Directory, log: &Log, cluster: ClusterId) -> (State, Vec<Piece>) {
    let mut pieces = Vec::new();
    for part in directory.snapshots.iter().rev() {
        let mut bytes = files::read(&part.path, u64::MAX);
        let header = part.header.or_else(|| restore_header(&mut bytes, LogIndex(part.number), log, cluster));
        match load(&bytes, cluster) {
            Ok((mark, state)) if log.fork.is_none_or(|fork| mark.index.0 < fork) => return (state, pieces),
            Ok(_) => {}
            Err(error) => note!("warning: {}: {error}", part.path.display()),
        }
        pieces.extend(header.iter().flat_map(|header| intact_pieces(header, &bytes)));
    }
    (State::default(), pieces)
}

fn restore_header(bytes: &mut [u8], index: LogIndex, log: &Log, cluster: ClusterId) -> Option<SnapshotHeader> {
    let terms: BTreeSet<Term> =
        log.entries.values().map(|entry| entry.term).chain((1..=TERMS_TRIED).map(Term)).collect();
    let mut headers = terms.into_iter().map(|term| SnapshotHeader { mark: SnapshotMark { index, term }, cluster });
    let header = headers.find(|header| !intact_pieces(header, &bytes[..bytes.len().min(SAMPLE_BYTES)]).is_empty())?;
    bytes[..HEADER_BYTES].copy_from_slice(&header.encode());
    Some(header)
}

fn intact_pieces(header: &SnapshotHeader, bytes: &[u8]) -> Vec<Piece> {
    let seed = header.seed();
    let mut pieces = Vec::new();
    let mut offset = HEADER_BYTES;
    let mut next = 0;
    let mut skipped = 0; // sectors since the last piece; each may have been one
    while let Some(rest) = bytes.get(offset..) {
        let mut tries = (next..=next + skipped).map(|number| (number, piece_at(seed, number, rest)));
        if let Some((number, Ok(Some(found)))) = tries.find(|(_, read)| !matches!(read, Err(LayoutError::Value { .. })))
        {
            pieces.extend(found.payload.and_then(|payload| decode_piece(payload).ok()));
            offset += found.bytes;
            next = number + 1;
            skipped = 0;
        } else {
            offset += SECTOR_BYTES;
            skipped = PIECES_LOST_MAX.min(skipped + 1);
        }
    }
    pieces
}
