//! How values are stored in flatbuffers. `#[derive(Wire)]` builds the codec of each message from the traits here.

mod irregular;
mod values;
pub(crate) mod with;

pub(crate) use flatbuffers::WIPOffset as Offset;
use flatbuffers::{
    FlatBufferBuilder, Follow, InvalidFlatbuffer, Push, UnionWIPOffset, Vector, Verifiable, VerifierOptions,
};

use crate::check::CheckError;
use crate::description::DetailsError;
use crate::frame::{FrameHeader, FrameKind};
use crate::limits::{CORES_MAX, DRIVES_MAX, NODES_MAX};
use crate::load::PEER_LOADS_MAX;
use crate::refusal::Refusal;

/// The deepest message nests six tables (a reply, a page, a status, its route, a rule, its labels); one more is
/// allowed.
const TABLE_DEPTH_MAX: usize = 7;
/// The message with the most tables is a status: one for each member, and two for each core, drive and path.
const TABLES_MAX: usize = NODES_MAX + 8 + 2 * (CORES_MAX + DRIVES_MAX + PEER_LOADS_MAX + 2);

/// A table of any type.
pub(crate) type Root = Offset<UnionWIPOffset>;

/// A type that frames carry.
pub(crate) trait Message: Sized {
    /// Writes the meta. Returns the kind, the root table, and the CRC-32 of the body or 0.
    fn put_frame(&self, encoder: &mut Encoder) -> (FrameKind, Root, u32);
    /// Reads the meta.
    fn take_frame(header: &FrameHeader, meta: &[u8]) -> Result<Self, DecodeError>;
}

/// A value that can be written.
pub(crate) trait Put {
    /// What stands for it in a table or list: a number, a struct of the schema, or an offset.
    type Out;
    fn put(&self, encoder: &mut Encoder) -> Self::Out;
}

/// A value that can be read from what an accessor of the generated code returns.
pub(crate) trait Take<Found>: Sized {
    fn take(found: Found) -> Result<Self, DecodeError>;
}

/// What was written, in the form in which the generated code takes the fields of a table.
pub(crate) trait Arg<'a> {
    type Field;
    fn arg(&'a self) -> Self::Field;
}

/// What lists can hold.
pub(crate) trait Item: Push<Output: 'static> + Sized + 'static {
    /// Writes the list. This default is for items that are stored inline.
    fn list<T: Put<Out = Self>>(items: &[T], encoder: &mut Encoder) -> Offset<Vector<'static, Self::Output>> {
        encoder.builder.start_vector::<Self>(items.len());
        for item in items.iter().rev() {
            let out = item.put(encoder);
            encoder.builder.push(out);
        }
        Offset::new(encoder.builder.end_vector::<Self>(items.len()).value())
    }
}

impl<X: 'static> Item for Offset<X> {
    fn list<T: Put<Out = Self>>(items: &[T], encoder: &mut Encoder) -> Offset<Vector<'static, Self::Output>> {
        let first = encoder.offsets.len();
        for item in items {
            let offset = item.put(encoder).value();
            encoder.offsets.push(offset);
        }
        encoder.builder.create_vector_from_iter(encoder.offsets.drain(first..).map(Offset::<X>::new))
    }
}

/// Reusable memory for encoding. It never shrinks below the largest message that it has encoded.
pub struct Encoder {
    pub(crate) builder: FlatBufferBuilder<'static>,
    offsets: Vec<u32>, // of the items of the lists that are being written
    bytes: Vec<u8>,    // the data of all entries of a raft message
}

impl Default for Encoder {
    fn default() -> Self {
        Encoder::new()
    }
}

impl Encoder {
    /// An encoder with capacity for small messages.
    pub fn new() -> Encoder {
        Encoder { builder: FlatBufferBuilder::with_capacity(1024), offsets: Vec::new(), bytes: Vec::new() }
    }
}

/// Why the meta of a frame, or a log record, is refused.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// The message is of a kind that this decoder does not read.
    #[error("a frame of kind {kind:?} is not allowed here")]
    KindUnexpected {
        /// Its kind.
        kind: FrameKind,
    },
    /// The caller gave more or fewer bytes than the header announces.
    #[error("{found} bytes of meta, the header says {expected}")]
    MetaLength {
        /// From the header.
        expected: usize,
        /// As given.
        found: usize,
    },
    /// The meta was changed on its way.
    #[error("meta checksum {found:08x}, expected {expected:08x}")]
    MetaChecksum {
        /// From the header.
        expected: u32,
        /// Computed.
        found: u32,
    },
    /// The bytes are not a flatbuffer of this schema. Boxed, since the error is large and rare.
    #[error("malformed meta: {0}")]
    Malformed(#[from] Box<InvalidFlatbuffer>),
    /// This build does not know a code or union type.
    #[error("{field} has the unknown code {code}")]
    CodeUnknown {
        /// The name of the field.
        field: &'static str,
        /// Its code.
        code: u64,
    },
    /// Two fields contradict each other.
    #[error("{field} contradicts another field")]
    Contradiction {
        /// One of the two fields.
        field: &'static str,
    },
    /// The details of an image break a rule.
    #[error(transparent)]
    Details(Box<DetailsError>),
    /// The message breaks a rule.
    #[error(transparent)]
    Check(#[from] CheckError),
}

impl DecodeError {
    /// The reason to send to the other end before the connection ends.
    pub fn refusal(&self) -> Refusal {
        match self {
            DecodeError::Check(CheckError::Name { .. }) => Refusal::NameInvalid,
            _ => Refusal::BadRequest,
        }
    }
}

/// Verifies `bytes` and returns their root table of type `T`.
///
/// The verifier counts a byte each time that it reaches it. The limit on that sum also limits what decoding allocates:
/// a list that refers to one long string a thousand times is refused. No honest message reaches a byte more than twice.
pub(crate) fn root<'a, T: Follow<'a> + Verifiable + 'a>(bytes: &'a [u8]) -> Result<T::Inner, DecodeError> {
    let options = VerifierOptions {
        max_depth: TABLE_DEPTH_MAX,
        max_tables: TABLES_MAX,
        max_apparent_size: 4 * bytes.len() + 1024,
        ignore_missing_null_terminator: false,
    };
    flatbuffers::root_with_opts::<T>(&options, bytes).map_err(|error| DecodeError::Malformed(Box::new(error)))
}
