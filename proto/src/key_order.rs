//! Pools that are ordered by a key. See `docs/design/queues.md#ordered-pools`.

use wire_derive::Wire;

use crate::checksum::crc64;
use crate::description::Details;
use crate::ids::InboxSeq;

/// Orders a pool by the first sender of its images. Any other word names a label.
pub const ORDER_BY_ORIGIN: &str = "origin";
/// Keys among which one lease request chooses.
pub const LEASE_KEYS_MAX: usize = 256;
/// Places in `PoolOrder::stopped_at`.
pub const STOPPED_PLACES_MAX: usize = 8;

/// How a pool is ordered, and which of its keys make no progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::PoolOrder)]
#[non_exhaustive]
pub struct PoolOrder {
    /// `ORDER_BY_ORIGIN`, or the name of a label.
    pub by: String,
    /// Keys that have images, or had some lately.
    pub keys: u64,
    /// Keys whose first image waits for another attempt.
    pub retrying_keys: u64,
    /// Keys whose first image has failed, under `Rules::stops_key`.
    pub stopped_keys: u64,
    /// The images that wait behind those. None of them has failed.
    pub stopped_images: u64,
    /// The places of the first images that have stopped a key.
    #[wire(with = sparse)]
    pub stopped_at: Vec<InboxSeq>,
}

/// Where an image of an ordered pool stands among those of its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::KeyTurn)]
#[non_exhaustive]
pub struct KeyTurn {
    /// The image's origin, or the value of its label; empty if it lacks the label.
    pub key: String,
    /// Of a leased image: the image before it, if the same worker has that or has just finished it. Otherwise 0.
    pub previous: InboxSeq,
    /// `previous` is still leased. So the worker may begin this image only if it has succeeded with that one.
    pub is_ahead: bool,
    /// Of a leased image: the `WorkerInfo::id` of its worker.
    pub worker: u64,
    /// The image has failed, and the later ones of its key wait for it.
    pub stops_key: bool,
}

/// The key of an image in a pool that is ordered by `order_by`.
pub fn order_key_of<'a>(order_by: &str, sender: &'a str, details: &'a Details) -> &'a str {
    if order_by == ORDER_BY_ORIGIN {
        details.origin().unwrap_or(sender)
    } else {
        details.label(order_by).unwrap_or_default()
    }
}

/// What stands for a key in records and snapshots. Two keys with the same hash share one order.
pub fn order_key_hash(key: &str) -> u64 {
    crc64(key.as_bytes())
}
