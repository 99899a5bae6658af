//! How numbers, texts, lists, identities and the structs of the schemas are stored.

use std::sync::Arc;

use flatbuffers::{Follow, Push, Vector};

use super::{Arg, DecodeError, Encoder, Item, Offset, Put, Take, with};
use crate::client::{CoreStatus, RaftRole};
use crate::cluster_change::LeaveMode;
use crate::discards::Discards;
use crate::elections::ElectionCause;
use crate::generated::{answer, ask, ids, peer, record, reply, snapshot};
use crate::grants::KeyId;
use crate::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    ObjectId, RequestId, RingEpoch, Sequence, SessionId, Term,
};
use crate::intent_batches::AcceptedEntry;
use crate::key_restrictions::{Secret, SignInStep};
use crate::links::LinkAction;
use crate::log_checksum::Checkpoint;
use crate::peer::Lane;
use crate::pools::{GiveBackKind, PoolStage};
use crate::query::Fate;
use crate::refusal::Refusal;
use crate::snapshot::{DownNode, ReportedVersion};
use crate::timelines::{ImageProof, Timeline};
use crate::versions::{Version, VersionRange};
use crate::workers::RetryPolicy;

/// `Type: |value, encoder| -> Out { .. }, |found: Found| ..;` says how a type is written and read.
macro_rules! stored {
    ($($type:ty: |$value:pat_param, $encoder:pat_param| -> $out:ty $put:block, |$found:ident: $from:ty| $take:expr;)*) => {$(
        impl Put for $type {
            type Out = $out;
            fn put(&self, $encoder: &mut Encoder) -> $out {
                let $value = self;
                $put
            }
        }

        impl Take<$from> for $type {
            fn take($found: $from) -> Result<Self, DecodeError> {
                $take
            }
        }
    )*};
}
pub(super) use stored;

/// `Type: |out| -> Field { .. }` says how the generated code takes what was written.
macro_rules! arg {
    ($type:ty: |$out:ident| -> $field:ty $arg:block) => {
        impl<'a> Arg<'a> for $type {
            type Field = $field;
            fn arg(&'a self) -> $field {
                let $out = self;
                $arg
            }
        }
    };
}

macro_rules! numbers {
    ($($number:ty $([$($identity:ident),*])?,)*) => {$(
        stored! { $number: |number, _| -> $number { *number }, |number: $number| Ok(number); }
        $($(stored! { $identity: |id, _| -> $number { id.0 }, |number: $number| Ok($identity(number)); })*)?
        arg!($number: |number| -> $number { *number });
        arg!(Option<$number>: |number| -> Self { *number });
    )*};
}

numbers! {
    bool, u8, i32, i64, u16 [CoreId], u32 [Incarnation],
    u64 [NodeId, Term, LogIndex, SessionId, InboxId, Sequence, InboxSeq, RingEpoch, RequestId],
}

impl Item for u64 {}

/// `namespace::Struct(fields) = Type: shape;` stores a type as a struct of the schemas. The shape names each field
/// once.
macro_rules! structs {
    ($($space:ident::$name:ident($($field:ident),*) = $type:ty: $shape:tt;)*) => {$(
        #[allow(unused_parens)]
        const _: () = { stored! {
            $type: |$shape, encoder| -> $space::$name { $space::$name::new($($field.put(encoder)),*) },
                |found: &$space::$name| { $(let $field = Take::take(found.$field())?;)* Ok($shape) };
        } };
        impl Item for $space::$name {}
        arg!($space::$name: |out| -> Option<&'a Self> { Some(out) });
        arg!(Option<$space::$name>: |out| -> Option<&'a $space::$name> { out.as_ref() });
    )*};
}

structs! {
    ids::ImageId(session, sequence) = ImageId: (ImageId { session, sequence });
    ids::Fingerprint(length, checksum) = Fingerprint: (Fingerprint { length, checksum });
    ids::Checkpoint(index, checksum) = Checkpoint: (Checkpoint { index, checksum });
    ids::Timeline(id, start, end) = Timeline: (Timeline { id, start, end });
    ids::Witness(place, digest) = ImageProof: (ImageProof { place, digest });
    ids::Address(node, core) = CoreAddress: (CoreAddress { node, core });
    ids::Holder(node, incarnation, core) = Holder: (Holder { address: CoreAddress { node, core }, incarnation });
    ids::InboxPlace(inbox, seq) = (InboxId, InboxSeq): (inbox, seq);
    ids::Object(session, sequence, length, checksum) = ObjectId:
        (ObjectId { image: ImageId { session, sequence }, fingerprint: Fingerprint { length, checksum } });
    peer::Acceptance(request, index, holders) = AcceptedEntry: (AcceptedEntry { request, index, holders });
    reply::CoreStatus(core, connections, uploads, images, image_bytes, chunk_files, room_bytes, repairs) = CoreStatus:
        (CoreStatus { core, connections, uploads, images, image_bytes, chunk_files, free_bytes: room_bytes, repairs });
    reply::RefusedCount(refusal, times) = (Refusal, u64): (refusal, times);
    reply::Stored(node, images) = (NodeId, u64): (node, images);
    reply::MemberVersion(node, version) = (NodeId, Version): (node, Version(version));
    snapshot::Down(node, since_ms, gone) = (NodeId, DownNode): (node, DownNode { since_ms, is_gone: gone });
    snapshot::Removed(node, incarnation) = (NodeId, Incarnation): (node, incarnation);
    snapshot::Reported(node, time_ms, runs, floor) = (NodeId, ReportedVersion):
        (node, ReportedVersion { time_ms, versions: VersionRange { min_version: Version(floor), running: Version(runs) } });
}

impl Item for peer::MintedMember {}
impl Item for snapshot::Rejoined {}
arg!(ids::U128: |out| -> Option<&'a Self> { Some(out) });
arg!(Option<ids::U128>: |out| -> Option<&'a ids::U128> { out.as_ref() });
arg!(ask::LeaderRequest: |code| -> Self { *code });
arg!(answer::LeaderAnswer: |code| -> Self { *code });
arg!(record::RecordBody: |code| -> Self { *code });
arg!(ids::HistoryAction: |code| -> Self { *code });
arg!(ids::InboxAction: |code| -> Self { *code });

stored! {
    u128: |&number, _| -> ids::U128 { ids::U128::new((number >> 64) as u64, number as u64) },
        |found: &ids::U128| Ok(u128::from(found.high()) << 64 | u128::from(found.low()));
    VersionRange: |range, encoder| -> (u16, u16) { (range.running.put(encoder), range.min_version.put(encoder)) },
        |found: (u16, u16)| Ok(VersionRange { running: Take::take(found.0)?, min_version: Take::take(found.1)? });
    ElectionCause: |cause, _| -> (u8, u64, u8) { cause.to_fields() },
        |found: (u8, u64, u8)| Ok(ElectionCause::from_fields(found.0, NodeId(found.1), found.2));
    ClusterId: |id, encoder| -> ids::U128 { id.0.put(encoder) }, |found: &ids::U128| Take::take(found).map(ClusterId);
    (NodeId, CoreId): |(node, core), _| -> ids::Address { ids::Address::new(node.0, core.0) },
        |found: &ids::Address| Ok((NodeId(found.node()), CoreId(found.core())));
    (NodeId, u128): |(node, nonce), encoder| -> snapshot::Rejoined {
        snapshot::Rejoined::new(node.0, &nonce.put(encoder))
    }, |found: &snapshot::Rejoined| Ok((NodeId(found.node()), Take::take(found.nonce())?));
    (NodeId, u128, u16): |(node, nonce, cores), encoder| -> peer::MintedMember {
        peer::MintedMember::new(node.0, &nonce.put(encoder), *cores)
    }, |found: &peer::MintedMember| Ok((NodeId(found.node()), Take::take(found.nonce())?, found.cores()));
    String: |text, encoder| -> Offset<&'static str> { encoder.builder.create_string(text) },
        |text: &str| Ok(text.into());
    Arc<str>: |text, encoder| -> Offset<&'static str> { encoder.builder.create_string(text) },
        |text: &str| Ok(text.into());
    KeyId: |key, encoder| -> with::Bytes { with::bytes::put(&key.0, encoder) }, |found: Vector<'_, u8>| {
        found.bytes().try_into().map(KeyId).map_err(|_| DecodeError::Contradiction { field: "key" })
    };
    Secret: |secret, encoder| -> with::Bytes { with::bytes::put(&secret.0, encoder) }, |found: Vector<'_, u8>| {
        found.bytes().try_into().map(Secret).map_err(|_| DecodeError::Contradiction { field: "secret" })
    };
    Discards: |discards, encoder| -> Offset<Vector<'static, u64>> {
        discards.iter().map(|(_, messages)| messages).collect::<Vec<u64>>().put(encoder)
    }, |found: Vector<'_, u64>| Ok(Discards::from_counts(found));
    SignInStep: |&step, _| -> u8 { step as u8 },
        |code: u8| known("step", code, SignInStep::ALL.get(usize::from(code)).copied());
    Version: |version, _| -> u16 { version.to_field() }, |number: u16| Ok(Version::from_field(number));
    Refusal: |refusal, _| -> u16 { refusal.code() }, |code: u16| known("refusal", code, Refusal::from_code(code));
    Lane: |&lane, _| -> u8 { lane as u8 }, |code: u8| known("lane", code, Lane::ALL.get(usize::from(code)).copied());
    RaftRole: |&role, _| -> u8 { role as u8 },
        |code: u8| known("role", code, RaftRole::ALL.get(usize::from(code)).copied());
    PoolStage: |&stage, _| -> u8 { stage as u8 }, |code: u8| known("stage", code, PoolStage::ALL.get(usize::from(code)).copied());
    Fate: |&fate, _| -> u8 { fate as u8 }, |code: u8| known("fate", code, Fate::ALL.get(usize::from(code)).copied());
    GiveBackKind: |&how, _| -> u8 { how as u8 }, |code: u8| known("how", code, GiveBackKind::ALL.get(usize::from(code)).copied());
    RetryPolicy: |&retries, _| -> u8 { retries as u8 },
        |code: u8| known("retries", code, RetryPolicy::ALL.get(usize::from(code)).copied());
    LinkAction: |action, _| -> u8 { action.code() },
        |code: u8| known("action", code, LinkAction::ALL.get(usize::from(code)).copied());
    // A number of a later program means at least that the node leaves.
    LeaveMode: |&leaving, _| -> u8 { leaving as u8 },
        |code: u8| Ok(LeaveMode::ALL.get(usize::from(code)).copied().unwrap_or(LeaveMode::Safely));
}

fn known<T>(field: &'static str, code: impl Into<u64>, found: Option<T>) -> Result<T, DecodeError> {
    found.ok_or_else(|| DecodeError::CodeUnknown { field, code: code.into() })
}

impl<X> Arg<'_> for Offset<X> {
    type Field = Option<Self>;
    fn arg(&self) -> Option<Self> {
        Some(*self)
    }
}

impl<X> Arg<'_> for Option<Offset<X>> {
    type Field = Self;
    fn arg(&self) -> Self {
        *self
    }
}

impl<T: Put> Put for Option<T> {
    type Out = Option<T::Out>;
    fn put(&self, encoder: &mut Encoder) -> Self::Out {
        self.as_ref().map(|value| value.put(encoder))
    }
}

impl<Found, T: Take<Found>> Take<Option<Found>> for Option<T> {
    fn take(found: Option<Found>) -> Result<Self, DecodeError> {
        found.map(T::take).transpose()
    }
}

impl<T: Put<Out: Item>> Put for Vec<T> {
    type Out = Offset<Vector<'static, <T::Out as Push>::Output>>;
    fn put(&self, encoder: &mut Encoder) -> Self::Out {
        Item::list(self, encoder)
    }
}

impl<'a, F: Follow<'a> + 'a, T: Take<F::Inner>> Take<Vector<'a, F>> for Vec<T> {
    fn take(found: Vector<'a, F>) -> Result<Self, DecodeError> {
        let mut items = Vec::with_capacity(found.len());
        for item in found {
            items.push(T::take(item)?);
        }
        Ok(items)
    }
}

macro_rules! pointers {
    ($($pointer:ident),*) => {$(
        impl<T: Put> Put for $pointer<T> {
            type Out = T::Out;
            fn put(&self, encoder: &mut Encoder) -> T::Out {
                T::put(self, encoder)
            }
        }

        impl<Found, T: Take<Found>> Take<Found> for $pointer<T> {
            fn take(found: Found) -> Result<Self, DecodeError> {
                T::take(found).map($pointer::new)
            }
        }
    )*};
}

pointers!(Box, Arc);
