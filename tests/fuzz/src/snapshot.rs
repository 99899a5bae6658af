//! Snapshots: their file, their pieces, and the state that is built from them.
//!
//! ```text
//! input  even, bytes                a file
//!        odd, (length, bytes)...    payloads of pieces; header, frames and checksums are correct
//! ```
//! Properties: any bytes give a state or an error, with memory in proportion to them; a loaded state can be written and
//! loaded again, and is the same; the result does not depend on how a file is cut into parts.

use logic::group::log::SnapshotId;
use logic::group::snapshot::layout::put_piece;
use logic::group::snapshot::{SnapshotHeader, SnapshotLoader, load};
use logic::group::state::State;
use logic::io::start::NO_PAGES;
use proto::codec::{Encoder, encode_piece};
use proto::ids::{ClusterId, LogIndex, Term};

use crate::memory;
use crate::script::Script;

/// The cluster of the sample pieces.
const CLUSTER: ClusterId = ClusterId(0x0123_4567_89ab_cdef_fedc_ba98_7654_3210);
const HEAP_PER_BYTE: usize = 64;
const HEAP_BYTES: usize = 256 << 10;
const PIECES_MAX: usize = 16;

/// Runs one input.
pub fn check(data: &[u8]) {
    let Some((form, rest)) = data.split_first() else { return };
    let file = if form % 2 == 0 { rest.to_vec() } else { forged(&mut Script::new(rest)) };
    let loaded = memory::within(HEAP_PER_BYTE * file.len() + HEAP_BYTES, || load(&file, CLUSTER, &NO_PAGES).ok());
    check_parts(&file, loaded.is_some());
    let Some((id, mut state)) = loaded else { return };
    let again = written(&mut state, id);
    let (same_id, mut same) = load(&again, CLUSTER, &NO_PAGES).expect("a state that was loaded is written completely");
    assert_eq!((same_id, same.counts()), (id, state.counts()));
    assert_eq!(written(&mut same, id), again);
}

/// Loads the same file in parts, as it comes over a link.
fn check_parts(file: &[u8], is_good: bool) {
    let Ok(header) = SnapshotHeader::decode(file) else { return };
    if header.cluster != CLUSTER {
        return;
    }
    let mut loading = SnapshotLoader::new(header);
    let fed = file.chunks(512).try_for_each(|part| loading.feed(part));
    assert_eq!(fed.is_ok() && loading.finish_from(&NO_PAGES).is_ok(), is_good);
}

/// A file with correct header, frames and checksums around any payloads.
fn forged(script: &mut Script<'_>) -> Vec<u8> {
    let id = SnapshotId { index: LogIndex(1 + script.number(5000)), term: Term(1 + script.number(9)) };
    let header = SnapshotHeader { id, cluster: CLUSTER };
    let mut file = header.encode().to_vec();
    let count = usize::from(script.byte()) % PIECES_MAX;
    for number in 0..count {
        let length = script.below(4096);
        let payload: Vec<u8> = (0..length).map(|_| script.byte()).collect();
        put_piece(header.seed(), number as u64, Some(&payload), &mut file);
    }
    put_piece(header.seed(), count as u64, None, &mut file);
    file
}

fn written(state: &mut State, id: SnapshotId) -> Vec<u8> {
    let header = SnapshotHeader { id, cluster: CLUSTER };
    let mut file = header.encode().to_vec();
    let mut encoder = Encoder::new();
    let mut number = 0;
    state.freeze();
    while let Some(piece) = state.take_piece() {
        put_piece(header.seed(), number, Some(encode_piece(&mut encoder, &piece)), &mut file);
        number += 1;
    }
    put_piece(header.seed(), number, None, &mut file);
    file
}

/// A file of the sample pieces, and the same as payloads.
pub fn seeds() -> Vec<Vec<u8>> {
    let header = SnapshotHeader { id: SnapshotId { index: LogIndex(5000), term: Term(3) }, cluster: CLUSTER };
    let mut file = header.encode().to_vec();
    let mut encoder = Encoder::new();
    for (number, piece) in samples::pieces().iter().enumerate() {
        put_piece(header.seed(), number as u64, Some(encode_piece(&mut encoder, piece)), &mut file);
    }
    put_piece(header.seed(), 3, None, &mut file);
    // Index 5001, term 4, three pieces.
    let mut script = vec![1, 255, 0, 0, 0, 0, 0x88, 0x13, 0, 0, 3, 3];
    for piece in samples::pieces() {
        let payload = encode_piece(&mut encoder, &piece);
        script.extend((payload.len() as u32).to_le_bytes());
        script.extend(payload);
    }
    vec![[&[0][..], &file].concat(), script, vec![1, 9, 1, 2, 3]]
}
