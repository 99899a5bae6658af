//! Turns messages into frames and log records into bytes, and back.
//!
//! ```text
//! encode:  message --check--> flatbuffer in the encoder --> header + meta, appended to `out`; the caller sends the body
//! decode:  meta --checksum--> --flatbuffers verifier--> --owned message--> --check--> message
//! ```
//!
//! Decoding never panics, whatever the bytes are, and every message that it returns passes `check`. Encoding a message
//! that breaks a rule is our own mistake and panics: for log records always, for other messages in debug builds.
//!
//! One encoder per core or thread is enough. It keeps its memory, so encoding a small message does not allocate.

use crate::check::CheckError;
use crate::checksum::crc32;
use crate::client::{ClientReply, ClientRequest};
use crate::frame::{BodyHead, BodyPrefix, FrameHeader};
use crate::generated;
use crate::ids::{CoreAddress, NodeId};
use crate::peer::{CreditUpdate, PeerHello, PeerMessage, PeerWelcome};
use crate::record::{Record, RecordBody};
use crate::snapshot::SnapshotPiece;
pub use crate::wire::{DecodeError, Encoder};
use crate::wire::{Message, Offset, Put, Take, root};

/// The file identifier of records that say who votes. All other records have none: at its place is the length of a
/// table, or the distance to one, and neither is ever that large.
const VOTERS_IDENTIFIER: &str = "VOTE";

/// Appends header and meta of the frame for `request` to `out`. `body_bytes` is the length of the body that the caller
/// sends after them: 1 to `FRAME_BODY_BYTES_MAX` if the kind has one, else 0.
pub fn encode_client_request(encoder: &mut Encoder, request: &ClientRequest, body_bytes: usize, out: &mut Vec<u8>) {
    debug_assert_eq!(request.check(), Ok(()), "{request:?}");
    encode(encoder, request, Default::default(), body_bytes, out);
}

/// As `encode_client_request`, for a reply.
pub fn encode_client_reply(encoder: &mut Encoder, reply: &ClientReply, body_bytes: usize, out: &mut Vec<u8>) {
    debug_assert_eq!(reply.check(), Ok(()), "{reply:?}");
    encode(encoder, reply, Default::default(), body_bytes, out);
}

/// As `encode_client_request`, for a message from `source` to `target`.
pub fn encode_peer_message(
    encoder: &mut Encoder,
    source: CoreAddress,
    target: CoreAddress,
    message: &PeerMessage,
    body_bytes: usize,
    out: &mut Vec<u8>,
) {
    debug_assert_eq!(message.check(), Ok(()), "{message:?}");
    encode(encoder, message, (source, target), body_bytes, out);
}

/// Appends the frame for `hello` to `out`.
pub fn encode_peer_hello(encoder: &mut Encoder, hello: &PeerHello, out: &mut Vec<u8>) {
    debug_assert_eq!(hello.check(), Ok(()), "{hello:?}");
    encode(encoder, hello, Default::default(), 0, out);
}

/// Appends the frame for `welcome` to `out`.
pub fn encode_peer_welcome(encoder: &mut Encoder, welcome: &PeerWelcome, out: &mut Vec<u8>) {
    debug_assert_eq!(welcome.check(), Ok(()), "{welcome:?}");
    encode(encoder, welcome, Default::default(), 0, out);
}

/// Appends the frame for `credit` to `out`.
pub fn encode_credit_update(encoder: &mut Encoder, credit: &CreditUpdate, out: &mut Vec<u8>) {
    encode(encoder, credit, Default::default(), 0, out);
}

/// Appends the frame for `prefix` to `out`.
pub fn encode_body_prefix(encoder: &mut Encoder, prefix: BodyPrefix, out: &mut Vec<u8>) {
    debug_assert_eq!(prefix.check(), Ok(()), "{prefix:?}");
    encode(encoder, &prefix, Default::default(), 0, out);
}

/// The request in a frame with `header` and `meta`.
pub fn decode_client_request(header: &FrameHeader, meta: &[u8]) -> Result<ClientRequest, DecodeError> {
    decode(header, meta, ClientRequest::check)
}

/// The reply in a frame.
pub fn decode_client_reply(header: &FrameHeader, meta: &[u8]) -> Result<ClientReply, DecodeError> {
    decode(header, meta, ClientReply::check)
}

/// The message in a frame. Its source and target are in the header.
pub fn decode_peer_message(header: &FrameHeader, meta: &[u8]) -> Result<PeerMessage, DecodeError> {
    decode(header, meta, PeerMessage::check)
}

/// The hello in a frame.
pub fn decode_peer_hello(header: &FrameHeader, meta: &[u8]) -> Result<PeerHello, DecodeError> {
    decode(header, meta, PeerHello::check)
}

/// The answer to a hello.
pub fn decode_peer_welcome(header: &FrameHeader, meta: &[u8]) -> Result<PeerWelcome, DecodeError> {
    decode(header, meta, PeerWelcome::check)
}

/// The credit in a frame.
pub fn decode_credit_update(header: &FrameHeader, meta: &[u8]) -> Result<CreditUpdate, DecodeError> {
    decode(header, meta, |_| Ok(()))
}

/// The `BodyPrefix` in a frame: the part of a body that the other end already has.
pub fn decode_body_prefix(header: &FrameHeader, meta: &[u8]) -> Result<BodyPrefix, DecodeError> {
    decode(header, meta, BodyPrefix::check)
}

/// The bytes of `record`. A `Ready` with one receiver, two holders and a file name of 20 bytes has 192.
///
/// # Panics
///
/// If the record breaks a rule: once it is in the log every node would have to refuse it.
pub fn encode_record(record: &Record) -> Vec<u8> {
    encode_record_with(&mut Encoder::new(), record).to_vec()
}

/// As `encode_record`, but in the memory of `encoder`.
pub fn encode_record_with<'e>(encoder: &'e mut Encoder, record: &Record) -> &'e [u8] {
    if let Err(error) = record.check() {
        panic!("{error} in {record:?}");
    }
    let identifier = if matches!(record.body, RecordBody::Voters { .. }) { Some(VOTERS_IDENTIFIER) } else { None };
    write(encoder, record, identifier)
}

/// The record in `bytes`.
pub fn decode_record(bytes: &[u8]) -> Result<Record, DecodeError> {
    checked(Record::take(root::<generated::record::Record<'_>>(bytes)?)?, Record::check)
}

/// Who votes from now on, if the record in `bytes` says it. For other records this takes next to no time.
pub fn voters_in(bytes: &[u8]) -> Option<Vec<NodeId>> {
    if bytes.get(4..8) != Some(VOTERS_IDENTIFIER.as_bytes()) {
        return None;
    }
    let RecordBody::Voters { nodes } = decode_record(bytes).ok()?.body else { return None };
    Some(nodes)
}

/// Encodes `piece`. The bytes are in the memory of `encoder`, until it is used again.
///
/// # Panics
///
/// If the piece breaks a rule: then no node could read it again.
pub fn encode_piece<'e>(encoder: &'e mut Encoder, piece: &SnapshotPiece) -> &'e [u8] {
    if let Err(error) = piece.check() {
        panic!("{error} in a piece of {} items", piece.items());
    }
    write(encoder, piece, None)
}

/// The piece in `bytes`.
pub fn decode_piece(bytes: &[u8]) -> Result<SnapshotPiece, DecodeError> {
    checked(SnapshotPiece::take(root::<generated::snapshot::Piece<'_>>(bytes)?)?, SnapshotPiece::check)
}

fn encode(
    encoder: &mut Encoder,
    message: &impl Message,
    route: (CoreAddress, CoreAddress),
    bytes: usize,
    out: &mut Vec<u8>,
) {
    encoder.builder.reset();
    let (kind, root, crc32) = message.put_frame(encoder);
    encoder.builder.finish_minimal(root);
    let meta = encoder.builder.finished_data();
    out.extend_from_slice(&FrameHeader::new(kind, meta, BodyHead { bytes, crc32 }, route.0, route.1).to_bytes());
    out.extend_from_slice(meta);
}

fn write<'e, T>(encoder: &'e mut Encoder, value: &impl Put<Out = Offset<T>>, identifier: Option<&str>) -> &'e [u8] {
    encoder.builder.reset();
    let root = value.put(encoder);
    encoder.builder.finish(root, identifier);
    encoder.builder.finished_data()
}

type CheckFn<T> = fn(&T) -> Result<(), CheckError>;

fn decode<M: Message>(header: &FrameHeader, meta: &[u8], check: CheckFn<M>) -> Result<M, DecodeError> {
    if header.meta_bytes() != meta.len() {
        return Err(DecodeError::MetaLength { expected: header.meta_bytes(), found: meta.len() });
    }
    let expected = header.meta_crc32();
    let found = crc32(meta);
    if expected != found {
        return Err(DecodeError::MetaChecksum { expected, found });
    }
    checked(M::take_frame(header, meta)?, check)
}

fn checked<T>(value: T, check: CheckFn<T>) -> Result<T, DecodeError> {
    check(&value)?;
    Ok(value)
}

#[cfg(test)]
#[path = "codec_rules_test.rs"]
mod rules_tests;
#[cfg(test)]
#[path = "codec_test.rs"]
mod tests;
