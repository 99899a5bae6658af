//! Reads a snapshot as its bytes arrive, from a file or from another node: checks it, or builds a state from it.

use proto::codec::{DecodeError, decode_piece};
use proto::ids::ClusterId;

use super::layout::{HEADER_BYTES, LayoutError, SnapshotHeader, piece_at};
use crate::group::log::SnapshotMark;
use crate::group::state::{BadSnapshot, Rebuild, State};

/// Why bytes are not a snapshot of this cluster.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The file is damaged.
    #[error(transparent)]
    Layout(#[from] LayoutError),
    /// A piece cannot be decoded.
    #[error("piece {number}: {error}")]
    Decode {
        /// Which.
        number: u64,
        /// Why.
        #[source]
        error: DecodeError,
    },
    /// A piece contradicts earlier ones.
    #[error("piece {number}: {error}")]
    State {
        /// Which.
        number: u64,
        /// Why.
        #[source]
        error: BadSnapshot,
    },
    /// The snapshot belongs to another cluster, or to another position in the log.
    #[error("it is the snapshot of index {index} of cluster {cluster}")]
    Foreign {
        /// Its index.
        index: u64,
        /// Its cluster.
        cluster: ClusterId,
    },
    /// It ends too early.
    #[error("it ends too early, after piece {number}")]
    CutOff {
        /// The last complete piece.
        number: u64,
    },
}

/// Checks the bytes of a snapshot as they arrive, in parts of any size: header, pieces, end, with their checksums.
#[derive(Debug)]
pub struct Checking {
    expected: SnapshotHeader,
    seed: u32,
    has_header: bool,
    number: u64,   // of the next piece
    rest: Vec<u8>, // the start of an incomplete piece
    is_whole: bool,
}

impl Checking {
    /// Begins to check a snapshot with that header.
    pub fn new(expected: SnapshotHeader) -> Checking {
        let seed = expected.seed();
        Checking { expected, seed, has_header: false, number: 0, rest: Vec::new(), is_whole: false }
    }

    /// Takes the next bytes of the file.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<(), LoadError> {
        self.feed_to(bytes, |_, _| Ok(()))
    }

    /// Whether the end was reached.
    pub fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Like `feed`, but also passes each piece with its number to `on_piece`.
    fn feed_to(
        &mut self,
        bytes: &[u8],
        on_piece: impl FnMut(u64, &[u8]) -> Result<(), LoadError>,
    ) -> Result<(), LoadError> {
        if self.rest.is_empty() {
            let used = self.read(bytes, on_piece)?;
            self.rest.extend_from_slice(&bytes[used..]);
            return Ok(());
        }
        let mut rest = std::mem::take(&mut self.rest);
        rest.extend_from_slice(bytes);
        let used = self.read(&rest, on_piece)?;
        rest.drain(..used);
        self.rest = rest;
        Ok(())
    }

    /// Reads all complete pieces. Returns how many bytes they take.
    fn read(
        &mut self,
        bytes: &[u8],
        mut on_piece: impl FnMut(u64, &[u8]) -> Result<(), LoadError>,
    ) -> Result<usize, LoadError> {
        let mut used = 0;
        if !self.has_header {
            if bytes.len() < HEADER_BYTES {
                return Ok(0);
            }
            let found = SnapshotHeader::decode(bytes)?;
            if found != self.expected {
                return Err(LoadError::Foreign { index: found.mark.index.0, cluster: found.cluster });
            }
            self.has_header = true;
            used = HEADER_BYTES;
        }
        while !self.is_whole
            && let Some(found) = piece_at(self.seed, self.number, &bytes[used..])?
        {
            used += found.bytes;
            let number = self.number;
            self.number += 1;
            let Some(payload) = found.payload else {
                self.is_whole = true;
                break;
            };
            on_piece(number, payload)?;
        }
        // Bytes after the end are ignored.
        Ok(if self.is_whole { bytes.len() } else { used })
    }
}

/// A snapshot that has only partly arrived.
#[derive(Debug)]
pub struct Loading {
    checking: Checking,
    rebuild: Rebuild,
}

impl Loading {
    /// Begins to read a snapshot with that header.
    pub fn new(expected: SnapshotHeader) -> Loading {
        let rebuild = Rebuild::new(expected.mark.index);
        Loading { checking: Checking::new(expected), rebuild }
    }

    /// Takes the next bytes of the file, in parts of any size.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<(), LoadError> {
        let (expected, rebuild) = (self.checking.expected, &mut self.rebuild);
        self.checking.feed_to(bytes, |number, payload| add_piece(rebuild, &expected, number, payload))
    }

    /// Whether the end was reached.
    pub fn is_whole(&self) -> bool {
        self.checking.is_whole
    }

    /// The state, once the end was reached.
    pub fn finish(self) -> Result<State, LoadError> {
        let number = self.checking.number;
        if !self.checking.is_whole {
            return Err(LoadError::CutOff { number: number.saturating_sub(1) });
        }
        self.rebuild.finish().map_err(|error| LoadError::State { number, error })
    }
}

/// A snapshot that a start has loaded ahead, while it read the other files. This only saves time: recovery still decides which
/// snapshot counts, and reports damage.
#[derive(Debug)]
pub struct Preloaded {
    header: SnapshotHeader,
    state: State,
}

impl Preloaded {
    /// Loads a file from its parts, of which the first has the whole header. `None` if it is damaged or cut off.
    pub fn new(parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Option<Preloaded> {
        let mut parts = parts.into_iter().peekable();
        let header = SnapshotHeader::decode(parts.peek()?.as_ref()).ok()?;
        let mut loading = Loading::new(header);
        parts.try_for_each(|part| loading.feed(part.as_ref())).ok()?;
        Some(Preloaded { header, state: loading.finish().ok()? })
    }

    /// What `load` returns for these arguments, if this is that snapshot.
    pub fn of(self, bytes: &[u8], cluster: ClusterId) -> Option<(SnapshotMark, State)> {
        let is_same = SnapshotHeader::decode(bytes).is_ok_and(|header| header == self.header);
        (is_same && self.header.cluster == cluster).then_some((self.header.mark, self.state))
    }
}

fn add_piece(rebuild: &mut Rebuild, expected: &SnapshotHeader, number: u64, payload: &[u8]) -> Result<(), LoadError> {
    let piece = decode_piece(payload).map_err(|error| LoadError::Decode { number, error })?;
    if let Some(head) = piece.head.as_ref().filter(|head| head.cluster != expected.cluster) {
        return Err(LoadError::Foreign { index: expected.mark.index.0, cluster: head.cluster });
    }
    rebuild.add(piece).map_err(|error| LoadError::State { number, error })
}

/// Reads a whole file.
pub fn load(bytes: &[u8], cluster: ClusterId) -> Result<(SnapshotMark, State), LoadError> {
    let header = SnapshotHeader::decode(bytes)?;
    if header.cluster != cluster {
        return Err(LoadError::Foreign { index: header.mark.index.0, cluster: header.cluster });
    }
    let mut loading = Loading::new(header);
    // Not with `feed`: it would copy the rest of a damaged file.
    let rebuild = &mut loading.rebuild;
    let used = loading.checking.read(bytes, |number, payload| add_piece(rebuild, &header, number, payload))?;
    debug_assert!(used <= bytes.len());
    Ok((header.mark, loading.finish()?))
}
