//! The newest whole snapshot of one directory, and the intact pieces and pages of newer ones.

use std::collections::BTreeSet;

use disk::PageFolder;
use logic::group::log::SnapshotId;
use logic::group::snapshot::layout::{HEADER_BYTES, header_of_pages, piece_at, seed_of};
use logic::group::snapshot::{SnapshotFormatError, SnapshotHeader, describe, load};
use logic::group::state::{State, StoredImage, images_in};
use logic::io::events::SnapshotFile;
use logic::io::start::PageSource;
use proto::codec::decode_piece;
use proto::ids::{ClusterId, LogIndex, Term};
use proto::limits::SECTOR_BYTES;
use proto::snapshot::SnapshotPiece;

use super::directory::SalvageDirectory;
use super::files;
use super::log::SalvagedLog;

/// Pieces in a row that may be lost without losing those after them.
const PIECES_LOST_MAX: u64 = 4096;
/// The terms up to this one are tried for a lost header, beside those of the log.
const TERMS_TRIED: u64 = 64;
/// So many bytes show whether a header fits.
const SAMPLE_BYTES: usize = 256 << 10;

/// What is left of the snapshots after the newest whole one.
pub struct SnapshotFragments {
    pub pieces: Vec<SnapshotPiece>,
    pub rows: Vec<StoredImage>,
}

/// The state of the newest whole snapshot, or an empty one, and the fragments of newer ones. A snapshot past a fork may
/// stem from the divergent log, so it only counts as fragments.
pub fn read(directory: &SalvageDirectory, log: &SalvagedLog, cluster: ClusterId) -> (State, SnapshotFragments) {
    let pages = PageFolder::list(&directory.path.join("snapshots")).unwrap_or_default();
    let mut pieces = Vec::new();
    let mut state = State::default();
    for part in directory.snapshots.iter().rev() {
        let mut bytes = files::read(&part.path, u64::MAX);
        let header = part.header.or_else(|| restore_header(&mut bytes, LogIndex(part.number), log, cluster));
        match load(&bytes, cluster, &pages) {
            Ok((last_entry, loaded)) if log.fork.is_none_or(|fork| last_entry.index.0 < fork) => {
                state = loaded;
                if let Err(error) = describe(&mut state, LogIndex(0)..=last_entry.index, &pages) {
                    warn!(
                        "warning: {}: {error}; some images lose their names, unless another directory has them",
                        part.path.display()
                    );
                }
                break;
            }
            Ok(_) => {}
            Err(error) => warn!("warning: {}: {error}", part.path.display()),
        }
        let payloads = header.iter().flat_map(|header| intact_payloads(header.seed(), &bytes));
        pieces.extend(payloads.filter_map(|payload| decode_piece(&payload).ok()));
    }
    // Later images are only in files that later snapshots wrote.
    let fragments = pages.files().into_keys().flat_map(|copy| match copy {
        SnapshotFile::Pages(file, _) if file.index > state.applied() => {
            intact_payloads(seed_of(&header_of_pages(file, cluster)), &files::read(&pages.path_of(copy), u64::MAX))
        }
        _ => Vec::new(),
    });
    let rows = images_in(fragments, &pieces);
    (state, SnapshotFragments { pieces, rows })
}

fn restore_header(bytes: &mut [u8], index: LogIndex, log: &SalvagedLog, cluster: ClusterId) -> Option<SnapshotHeader> {
    let terms: BTreeSet<Term> =
        log.entries.values().map(|entry| entry.term).chain((1..=TERMS_TRIED).map(Term)).collect();
    let mut headers = terms.into_iter().map(|term| SnapshotHeader { id: SnapshotId { index, term }, cluster });
    let header =
        headers.find(|header| !intact_payloads(header.seed(), &bytes[..bytes.len().min(SAMPLE_BYTES)]).is_empty())?;
    bytes[..HEADER_BYTES].copy_from_slice(&header.encode());
    Some(header)
}

fn intact_payloads(seed: u32, bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut pieces = Vec::new();
    let mut offset = HEADER_BYTES;
    let mut next = 0;
    let mut skipped = 0; // sectors since the last piece; each may have been one
    while let Some(rest) = bytes.get(offset..) {
        let mut tries = (next..=next + skipped).map(|number| (number, piece_at(seed, number, rest)));
        if let Some((number, Ok(Some(found)))) =
            tries.find(|(_, read)| !matches!(read, Err(SnapshotFormatError::Value { .. })))
        {
            pieces.extend(found.payload.map(<[u8]>::to_vec));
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
