//! Messages from other cores of this node on the lanes that carry bytes. They wait here, in order, for room in the pool of their lane.
//!
//! A buffer keeps its sender's credit while it waits, so a slow disk slows the senders down, as it does over a connection.

use disk::Lent;

use logic::seam::io::Body;
use proto::ids::CoreId;
use proto::peer::{Lane, PeerMessage};

use crate::core::queue::Queue;

/// A message on `Lane::Store` or `Lane::Fetch`.
pub(crate) struct Parcel {
    pub(crate) from: CoreId,
    pub(crate) lane: Lane,
    pub(crate) message: PeerMessage,
    /// The buffer, and its length and checksums as the lender knows them.
    pub(crate) body: Option<(Lent, Body)>,
}

/// The parcels that wait at one core.
#[derive(Default)]
pub(crate) struct Parcels {
    store: Queue<Box<Parcel>>,
    fetch: Queue<Box<Parcel>>,
}

impl Parcels {
    pub(crate) fn of_lane(&self, lane: Lane) -> &Queue<Box<Parcel>> {
        match lane {
            Lane::Control | Lane::Store => &self.store,
            Lane::Fetch => &self.fetch,
        }
    }
}
