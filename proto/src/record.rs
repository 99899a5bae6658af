//! The records in the raft log, one for each entry. They are small, whatever the size of the image.

use wire_derive::Wire;

use crate::audit::Author;
use crate::capacity::NodeCapacity;
use crate::cluster_change::{ClusterSettings, LeaveMode, SeatChange};
use crate::description::Description;
use crate::elections::Election;
use crate::grants::{Grant, KeyId};
use crate::history::{ForwardRecord, HistoryChange};
use crate::ids::{
    ClusterId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId, Sequence, SessionId,
};
use crate::key_restrictions::SignIn;
use crate::links::{LinkChange, Origin};
use crate::pools::{InboxAction, InboxChange};
use crate::postponed_limits::Postponement;
use crate::refusal::Refusal;
use crate::ring::Member;
use crate::routes::{RouteChange, Routed};
use crate::versions::Version;
use crate::workers::WorkerInfo;

/// A log record, with the time at which it was proposed.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = record::Record)]
pub struct Record {
    /// Log time, by which everything is decided. It begins as milliseconds since the Unix epoch, never runs backwards,
    /// and skips the time between the last record of one leader and the election of the next.
    pub time_ms: u64,
    /// Seconds by which log time is behind the leader's wall clock.
    pub behind_s: i32,
    /// What happens.
    #[wire(union)]
    pub body: RecordBody,
    /// Who asked for it: see `LeaderRequest::needs_author`.
    pub by: Option<Box<Author>>,
}

impl Record {
    /// A record that is proposed at this log time, while the leader's wall clock shows `wall_ms`.
    pub fn new(time_ms: u64, wall_ms: u64, body: RecordBody) -> Record {
        let behind_s = i32::try_from((i128::from(wall_ms) - i128::from(time_ms)) / 1000).unwrap_or(0);
        Record { time_ms, behind_s, body, by: None }
    }

    /// The leader's wall clock, to within a second. It may be wrong, so nothing is deleted by it.
    pub fn wall_ms(&self) -> u64 {
        self.time_ms.saturating_add_signed(i64::from(self.behind_s) * 1000)
    }
}

/// The kinds of records.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(union = record::RecordBody, of = record::Record)]
pub enum RecordBody {
    /// The first record of a cluster: its identity and initial members.
    Genesis {
        /// The cluster's new identity.
        cluster: ClusterId,
        /// All members at the start.
        members: Vec<Member>,
        /// How many nodes must store an image before it is accepted.
        copies: u8,
        /// Largest image.
        image_bytes_max: u64,
        /// The program has protocol 9 or newer, so the cluster gets its defaults.
        #[wire(name = recent)]
        is_new: bool,
    },
    /// A client gets an inbox; the index of this record is its `InboxId`. A known name keeps its inbox.
    Register {
        /// The client's name.
        name: String,
        /// The public key for which images must be sealed from now on; empty leaves it as it was.
        #[wire(with = sparse)]
        seal: String,
    },
    /// A sender's session begins; the index of this record is its `SessionId`.
    OpenSession {
        /// Who sends, as told to receivers.
        sender: String,
        /// Chosen by the sender. An open session with the same key is found again.
        key: u128,
    },
    /// An image's bytes are durable on `holders`: it is accepted, and deliverable to `receivers`.
    Ready(Ready),
    /// Receivers have these images durably; holders may free them.
    Acked {
        /// Inbox and the last sequence it acknowledges.
        upto: Vec<(InboxId, InboxSeq)>,
    },
    /// A node goes down or comes up, or begins a new incarnation with a new data directory.
    RingChange {
        node: NodeId,
        /// Its incarnation.
        incarnation: Incarnation,
        /// Its cores, which it may have changed while it was down.
        cores: u16,
        /// Whether it is up from now on.
        up: bool,
        /// Where clients reach it now; empty leaves it as it was.
        client_address: String,
        /// Where peers reach it now; empty leaves it as it was.
        peer_address: String,
        /// The nonce of the new data directory, if the incarnation `incarnation` begins with this record.
        rejoin: Option<u128>,
    },
    /// Sessions without a record since `idle_since_ms` of log time end.
    ExpireSessions {
        /// Sessions last used before this moment end.
        idle_since_ms: u64,
    },
    /// It measures a commit, or it is a read barrier (`is_read_barrier`). It changes nothing, unless its payload is a
    /// `versions::VersionReport`.
    Probe {
        /// Any bytes; none in a read barrier.
        #[wire(with = bytes)]
        payload: Vec<u8>,
    },
    /// A holder lost the bytes of these images, and no other holder could replace them. An image without any holder is
    /// damaged from then on: receivers get its place without bytes. One record damages at most one image: further
    /// images that would lose their last holder keep it.
    Lost(#[wire(flat(holder, records))] HolderCopies),
    /// The oldest images of an inbox are deleted as if their receiver had acknowledged them: those up to `upto`, at
    /// most `DROP_IMAGES_MAX`. Other receivers of these images still get them.
    Dropped {
        #[wire(name = upto)]
        inbox: InboxId,
        /// The last place that is deleted.
        upto: InboxSeq,
        /// If no image is left, the inbox and its name are removed. If the name is registered again, it gets a new,
        /// empty inbox.
        unregister: bool,
    },
    /// An image will never be accepted. It stays refused, whoever still has its bytes.
    Refused {
        image: ImageId,
        /// Sequences below this are finished for the sender.
        low_water: Sequence,
        /// Length and checksum of the refused bytes.
        fingerprint: Fingerprint,
        refusal: Refusal,
        /// A human-readable explanation.
        #[wire(with = text)]
        text: String,
    },
    /// The sender needs this session no more.
    EndSession { session: SessionId },
    /// A link to another cluster changes. A new one counts only if its outboxes are registered.
    ChangeLink(#[wire(name = change)] LinkChange),
    /// This core gets the bytes of these images from other holders, because there are too few copies. It keeps them
    /// from now on, and counts as a holder once it has `Copied` them.
    Copying(#[wire(flat(holder, records))] HolderCopies),
    /// This core has all bytes of these images.
    Copied(#[wire(flat(holder, records))] HolderCopies),
    /// A node that is down is not expected back. It stops counting as a holder until it is up again.
    Gone {
        node: NodeId,
        /// Its incarnation.
        incarnation: Incarnation,
    },
    /// Other settings apply from now on.
    Set(#[wire(name = settings)] ClusterSettings),
    /// A member's weight or zone changes.
    Seat(#[wire(name = seat)] SeatChange),
    /// From now on these nodes vote, and no others. It takes effect at each node as soon as it is in its log
    /// (`logic::group::consensus`).
    Voters {
        /// All of them, ascending.
        nodes: Vec<NodeId>,
    },
    /// A member leaves, or stays after all.
    Leave { node: NodeId, leaving: LeaveMode },
    /// This core need not store these images any more: it is on a node that leaves, and others have enough copies.
    Released(#[wire(flat(holder, records))] HolderCopies),
    /// A key allows this from now on.
    Grant(#[wire(name = grant)] Grant),
    /// A key allows nothing any more.
    Revoke { key: KeyId },
    /// A node is no member any more, if nothing is needed from it.
    Removed {
        node: NodeId,
        /// Its incarnation.
        incarnation: Incarnation,
    },
    /// Records of this version may follow: no member can run an older one any more.
    Enable {
        /// The version.
        version: Version,
        /// As in `Genesis`, where an older node would not keep it.
        #[wire(name = recent)]
        is_new: bool,
    },
    /// A node is much slower than the others, or has recovered.
    Slow {
        node: NodeId,
        /// Its incarnation.
        incarnation: Incarnation,
        /// Whether it is avoided from now on.
        slow: bool,
    },
    /// The rules of an inbox change, or images of a pool do.
    ChangeInbox(#[wire(name = change)] InboxChange, #[wire(name = worker)] Option<Box<WorkerInfo>>),
    /// Limits change after a delay.
    Postpone(#[wire(name = postponement)] Postponement),
    /// A key gets this grant, and is restricted for good.
    Restrict(#[wire(name = grant)] Grant),
    /// A key for the console is made, exchanged or revoked.
    SignIn(#[wire(name = sign_in)] SignIn),
    /// A node's memory, or how full it is, has changed.
    Capacity(#[wire(name = capacity)] NodeCapacity),
    /// A retention changes, or images are deleted without being retained.
    ChangeHistory(#[wire(name = change)] HistoryChange),
    /// An image is accepted that has the bytes and the description of another one.
    Forward(ForwardRecord),
    /// A route is made, replaced or removed.
    ChangeRoute(#[wire(name = change)] RouteChange),
    /// As `Copying`, because the second core has no space to repair its copies. That one stays a holder.
    Replacing(#[wire(flat(holder, records))] HolderCopies, #[wire(name = yielding)] Holder),
    /// As `Copied`. Where an image lacks no copy, the new holder takes the place of the second core.
    Replaced(#[wire(flat(holder, records))] HolderCopies, #[wire(name = yielding)] Holder),
    /// A leader begins its timeline.
    Timeline {
        /// Random, and never 0.
        id: u64,
        /// The fingerprint of its data directory, if that is a copy which has had no other leader; otherwise 0.
        directory: u64,
        /// How it came to lead. The state ignores this in a record from before version 14.
        election: Option<Election>,
    },
    /// A core has all bytes of these damaged images after all, and is their holder.
    Found(#[wire(flat(holder, records))] HolderCopies),
    /// Each node fetches new copies and repairs at least so fast, also beside senders.
    RepairRate {
        /// 0 for no minimum.
        bytes_per_second: u64,
    },
    /// Repeats the election of a term whose timeline began before version 14 was enabled, so that the state has it.
    /// Only leaders of 0.7.0 propose it.
    Elected {
        /// That of the present term.
        election: Election,
    },
    /// A node is much further from the others than they are from each other, or no longer.
    Far {
        node: NodeId,
        /// Its incarnation.
        incarnation: Incarnation,
        /// Whether it is used last from now on.
        far: bool,
    },
}

impl RecordBody {
    /// The first lease of the batch that it asks for.
    pub fn batch(&self) -> Option<u64> {
        let RecordBody::ChangeInbox(change, Some(worker)) = self else { return None };
        let InboxAction::Lease { lease, .. } = change.body else { return None };
        if worker.batch > 0 { Some(lease) } else { None }
    }

    /// Whether it is a read barrier: a node that has applied it has applied everything committed before the barrier was
    /// requested.
    pub fn is_read_barrier(&self) -> bool {
        matches!(self, RecordBody::Probe { payload } if payload.is_empty())
    }
}

/// Copies of images on one core.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HolderCopies {
    /// The core.
    pub holder: Holder,
    /// The `Ready` records of the images.
    pub records: Vec<LogIndex>,
}

/// See `RecordBody::Ready`.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = record::Ready)]
pub struct Ready {
    pub image: ImageId,
    /// Sequences below this are finished for the sender and will not be retried.
    pub low_water: Sequence,
    /// Length and checksum of the bytes.
    pub fingerprint: Fingerprint,
    /// Its receivers, as the sender or its routes named them. Those in other clusters are followed by the outboxes in
    /// which the image waits for them.
    pub receivers: Vec<InboxId>,
    /// Who has the bytes; nobody if it `reuses_input`.
    pub holders: Vec<Holder>,
    /// What its sender says about it.
    #[wire(parts(name, details))]
    pub description: Description,
    /// Where it was sent first, if it came over a link.
    #[wire(parts(origin_sender, origin_image))]
    pub origin: Option<Origin>,
    /// The record counts only if this image of another session was accepted before.
    pub after: Option<ImageId>,
    /// The image of a pool whose result this is. It goes with this record; if it is gone already, the record refuses
    /// its result.
    pub input: Option<(InboxId, InboxSeq)>,
    /// How routes chose the receivers, if the sender named a route.
    pub routed: Option<Box<Routed>>,
    /// See `Begin::output`.
    pub output: Option<Box<OutputRef>>,
    /// See `PoolPlace::worker`.
    pub worker: u64,
}

impl Ready {
    /// Whether it is a result that shares the bytes of its input.
    pub fn reuses_input(&self) -> bool {
        self.input.is_some() && self.holders.is_empty()
    }
}

/// Which further output of a pool's image a `Ready` record is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(table = record::Output)]
pub struct OutputRef {
    /// The pool and place of the input.
    pub input: (InboxId, InboxSeq),
    /// The output's number, counted from 1.
    pub number: u32,
}
