//! What must hold after every step, whatever happens (Raft paper, figure 3).
//!
//! - One leader per term.
//! - All nodes apply the same record at an index.
//! - Nodes that applied the same records have the same state.
//! - A record is on the disks of a majority before the first node applies it.
//! - No node applies an uncommitted record.
//! - Every holder that a record names has the bytes when the record is committed.
//! - A holder with an intact copy gives it up only on an operator's order, or for lack of space while another one has
//!   it.
//! - A node that restarts has every entry that was on its disk, or refuses to start.
//! - A node finishes repairing its log only when it has every committed entry that it had lost.
//! - No node takes a message of the group from a connection after one from a newer connection.
//! - A leader reports an image as ready only after it applied the record.
//! - A core uses each request number for one query only, in all its incarnations.
//! - Votes and acknowledgements of entries are sent only after what they promise is on disk.
//! - No node gets a message that a correct peer would not send.
//! - Each incarnation of a node has one data directory.
//! - No record needs a version that is not enabled, and no older program can use the directory of a member once one is.
//! - Only a node that was paused, or whose disk or paths were bad, is marked as slow or far.
//! - All bounds hold.

use std::collections::{BTreeMap, BTreeSet};

use logic::group::consensus::RaftRole;
use logic::group::log::vote::Vote;
use logic::group::state::{ApplyOutcome, State};
use logic::io::events::ConnId;
use logic::io::limits::{
    CONNECTIONS_MAX, FETCHES_MAX, INGEST_UPLOADS_MAX, PARTIAL_IMAGES_MAX, PROPOSALS_MAX, REQUESTS_MAX, UNDECIDED_MAX,
    WAITING_CHUNKS_MAX,
};
use logic::shard::Shard;
use proto::checksum::{crc32, crc64};
use proto::client::ClientRequest;
use proto::cluster_change::LeaveMode;
use proto::codec::decode_record;
use proto::ids::{
    CoreAddress, Fingerprint, Holder, ImageId, InboxId, Incarnation, LogIndex, NodeId, RequestId, SessionId,
};
use proto::limits::CHUNK_BYTES_MAX;
use proto::peer::{LeaderReply, LeaderRequest, RaftMessage};
use proto::record::{HolderCopies, Ready, RecordBody};
use proto::ring::Ring;
use proto::versions::Version;

use crate::census;
use crate::environment::setup::CACHE_BYTES;
use crate::history::model::HistoryModel;
use crate::history::trail::AuditTrailChecks;
use crate::invariants::elections::{ElectionChecks, TermFacts};
use crate::invariants::keys::KeyChecks;
use crate::invariants::pools::PoolChecks;
use crate::invariants::queries::QueryChecks;
use crate::routes::model::RouteModel;
use crate::world::Disks;

/// Numbers of raft's message types.
const APPEND_RESPONSE: u8 = 4;
const VOTE_RESPONSE: u8 = 6;
/// Buffers that one core may hold: its cache and all transfers under way.
const BUFFERS_MAX: usize = 4096;

/// Checks the invariants of Raft and of storage after each step. A violation panics.
#[derive(Clone, Debug)]
pub struct Checks {
    /// The secret of each session that was opened.
    pub secrets: BTreeMap<SessionId, u128>,
    /// Fewest copies that an image ever needed to be accepted.
    pub copies_min: usize,
    /// How often other nodes voted from then on.
    pub elected: u64,
    /// How often a node was marked as down.
    pub marked_down: u64,
    /// Whether a core has ever called an upload or a delivery stalled.
    pub has_stalled: bool,
    /// How often a node was marked as slow.
    pub marked_slow: u64,
    /// Records that marked a node as far away.
    pub marked_far: u64,
    /// Checks made.
    pub made: u64,
    /// Copies that records declare lost.
    pub lost: u64,
    /// Records that replace a holder without space.
    pub replaced: u64,
    /// What is checked about pools.
    pub pools: PoolChecks,
    pub(crate) history: HistoryModel,
    trail: AuditTrailChecks,
    elections: ElectionChecks,
    pub(crate) routes: RouteModel,
    pub(crate) keys: KeyChecks,
    pub(crate) queries: QueryChecks,
    leaders: BTreeMap<u64, NodeId>,                           // by term
    chosen: Vec<(u64, u32)>,                                  // term and checksum of the record, from index 1
    seen: BTreeMap<NodeId, (u64, u64)>,                       // process, and the last index checked
    newest_connections: BTreeMap<(NodeId, u64, NodeId), u64>, // newest link from which a process took a message, by sender
    ready: BTreeMap<ImageId, BTreeSet<InboxId>>,              // receivers for which it is ready
    /// By index of a committed record: the image, and the holders that must have its bytes.
    pub(crate) holders: BTreeMap<u64, (ImageId, Fingerprint, Vec<CoreAddress>)>,
    requests: BTreeMap<(CoreAddress, RequestId), (u64, IsAnswer)>, // checksum of what was asked, and what may answer it
    began: BTreeMap<NodeId, Incarnation>,                          // the present incarnation of each node that rejoined
    void: BTreeSet<LogIndex>, // records that must not count: too few of their holders are in their present incarnation
    directories: BTreeMap<(NodeId, Incarnation), u64>, // which directory
    founders: u64,
    state: State, // what the committed records make of the cluster
}

/// Whether a leader's answer is one to a query of some kind.
type IsAnswer = fn(&LeaderReply) -> bool;

fn answer_to(query: &LeaderRequest) -> IsAnswer {
    match query {
        LeaderRequest::Register { .. } => |answer| matches!(answer, LeaderReply::Registered { .. }),
        LeaderRequest::OpenSession { .. } => |answer| matches!(answer, LeaderReply::SessionOpened { .. }),
        // A mark if the leader does not know the image's session.
        LeaderRequest::Intent(_) | LeaderRequest::Batch { .. } | LeaderRequest::Withdraw { .. } => {
            |answer| matches!(answer, LeaderReply::Ready { .. } | LeaderReply::Noted | LeaderReply::Applied { .. })
        }
        LeaderRequest::Ack { .. } => |answer| matches!(answer, LeaderReply::Acked { .. }),
        LeaderRequest::Probe { .. }
        | LeaderRequest::EndSession { .. }
        | LeaderRequest::Restrict(_)
        | LeaderRequest::SignIn(_)
        | LeaderRequest::RepairRate { .. }
        | LeaderRequest::ChangeLink(_)
        | LeaderRequest::ChangeCluster(_) => |answer| matches!(answer, LeaderReply::Applied { .. }),
        LeaderRequest::MarkUp { .. }
        | LeaderRequest::Lost(_)
        | LeaderRequest::Copied(..)
        | LeaderRequest::ReplaceHolder(_) => |answer| matches!(answer, LeaderReply::Noted),
        LeaderRequest::Forward(_) => {
            |answer| matches!(answer, LeaderReply::SessionOpened { .. } | LeaderReply::Forwarded(_))
        }
        LeaderRequest::ChangeInbox(_, Some(worker)) if worker.batch > 0 => {
            |answer| matches!(answer, LeaderReply::InboxChanged(_) | LeaderReply::Leased(_))
        }
        LeaderRequest::ChangeInbox(..)
        | LeaderRequest::Postpone(_)
        | LeaderRequest::ChangeHistory(_)
        | LeaderRequest::ChangeRoute(_) => |answer| matches!(answer, LeaderReply::InboxChanged(_)),
        LeaderRequest::StandBy { .. } => |answer| matches!(answer, LeaderReply::Standbys(_)),
        LeaderRequest::Activity { .. } => |answer| matches!(answer, LeaderReply::Activity(_)),
        LeaderRequest::Drop(..) => |answer| matches!(answer, LeaderReply::Dropped(_)),
    }
}

impl Checks {
    /// For that many nodes, all voters.
    pub fn new(voters: u64) -> Checks {
        Checks {
            copies_min: (voters as usize).div_ceil(2),
            secrets: BTreeMap::new(),
            elected: 0,
            marked_down: 0,
            has_stalled: false,
            marked_slow: 0,
            marked_far: 0,
            made: 0,
            lost: 0,
            replaced: 0,
            pools: PoolChecks::default(),
            history: HistoryModel::default(),
            trail: AuditTrailChecks::default(),
            elections: ElectionChecks::default(),
            routes: RouteModel::default(),
            keys: KeyChecks::default(),
            queries: QueryChecks::default(),
            leaders: BTreeMap::new(),
            chosen: Vec::new(),
            seen: BTreeMap::new(),
            newest_connections: BTreeMap::new(),
            requests: BTreeMap::new(),
            holders: BTreeMap::new(),
            began: BTreeMap::new(),
            void: BTreeSet::new(),
            directories: BTreeMap::new(),
            ready: BTreeMap::new(),
            state: State::default(),
            founders: voters,
        }
    }

    /// The digest of the state after all committed records.
    pub fn state_digest(&self) -> u64 {
        self.state.digest()
    }

    /// Checks a node whose state should be that of all committed records.
    pub fn state_of(&mut self, node: NodeId, shard: &Shard) {
        if let Some((applied, digest)) = shard.digest().filter(|(applied, _)| *applied == self.state.applied()) {
            self.made += 1;
            let own = self.state.digest();
            assert_eq!(digest, own, "{node} made something else of the records up to {applied}");
        }
    }

    /// Checks the descriptions in a snapshot, as far as their images still wait or are retained.
    pub fn descriptions_of(&mut self, state: &State) {
        for place @ (inbox, seq) in self.history.places() {
            let image = self.history.image_at(place);
            let piece =
                state.inboxes().name_of(inbox).and_then(|name| state.reader().chunk_at(name, seq, 0, true).ok());
            if let Some(piece) = piece.filter(|piece| piece.entry.image == image.id)
                && !self.history.erased.contains_key(&image.owner)
            {
                self.made += 1;
                assert_eq!(piece.entry.description, image.description, "a snapshot describes {} wrongly", image.id);
            }
        }
    }

    /// What the committed records make of the cluster.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Who votes, by the committed records. Before the first one, all nodes.
    pub fn voters(&self) -> BTreeSet<NodeId> {
        let members = self.state.ring().members();
        let voters = members.iter().filter(|member| member.voter).map(|member| member.node);
        if members.is_empty() { (1..=self.founders).map(NodeId).collect() } else { voters.collect() }
    }

    /// How many of them are not given up.
    pub fn staying_voters(&self) -> usize {
        self.voters().into_iter().filter(|&node| !self.state.members().is_gone(node)).count()
    }

    /// Whether images have too few copies, by the committed records.
    pub fn lacks_copies(&self) -> bool {
        self.state.under_replicated() > 0 || self.state.has_copies_to_move()
    }

    /// Members that do not leave, by the committed records.
    pub fn staying_members(&self) -> usize {
        self.state.members().staying_count()
    }

    /// All members, by the committed records.
    pub fn members(&self) -> Vec<NodeId> {
        self.state.ring().members().iter().map(|member| member.node).collect()
    }

    /// The ring, by the committed records.
    pub fn ring(&self) -> &Ring {
        self.state.ring()
    }

    /// The version that the committed records enable.
    pub fn enabled(&self) -> Version {
        self.state.enabled()
    }

    /// Copies of each image.
    pub fn copies(&self) -> u8 {
        self.state.cluster().copies()
    }

    /// The node that stores the most images, and how many.
    pub fn fullest(&self) -> (NodeId, u64) {
        self.state.images().stored_per_node().into_iter().max_by_key(|&(_, images)| images).unwrap_or_default()
    }

    /// Whether a node is a member that is to be removed.
    pub fn is_leaving(&self, node: NodeId) -> bool {
        self.state.ring().member(node).is_some_and(|member| member.leaving != LeaveMode::No)
    }

    /// Records known to be committed.
    pub fn committed(&self) -> u64 {
        self.chosen.len() as u64
    }

    /// Terms of the records known to be committed, by index, up to `index`.
    pub fn chosen_upto(&self, index: u64) -> BTreeMap<u64, u64> {
        let upto = self.chosen.len().min(index as usize);
        (1..).zip(self.chosen[..upto].iter().map(|&(term, _)| term)).collect()
    }

    /// Checks core 0 of a node.
    pub(crate) fn after_step(&mut self, node: NodeId, process: u64, shard: &Shard, disks: &Disks<'_>) {
        let Some(consensus) = shard.consensus() else { return };
        let raft_status = consensus.status();
        self.made += 2;
        let dropped = consensus.dropped();
        assert!(dropped.invalid == 0, "{node} got a message that a correct peer would not send");
        if raft_status.role == RaftRole::Leader {
            let leader = *self.leaders.entry(raft_status.term.0).or_insert(node);
            assert_eq!(leader, node, "two leaders of term {}", raft_status.term.0);
        }
        assert!(raft_status.applied <= raft_status.committed, "{node} applied what is not committed: {raft_status:?}");
        let seen = self.seen.entry(node).or_insert((process, 0));
        if seen.0 != process {
            *seen = (process, 0);
        }
        // Only applied entries: of a later committed one, raft may still hold the entry and the log an older version.
        let from = seen.1 + 1;
        let upto = raft_status.applied.0;
        seen.1 = seen.1.max(upto);
        for index in from..=upto {
            // An entry that is no longer in memory was checked before.
            let Some((term, payload)) = consensus.entry(LogIndex(index)) else { continue };
            self.made += 1;
            self.check_entry(node, index, term.0, payload, disks);
        }
    }

    fn check_entry(&mut self, node: NodeId, index: u64, term: u64, payload: &[u8], disks: &Disks<'_>) {
        let found = (term, crc32(payload));
        let known = self.chosen.len() as u64;
        if index <= known {
            let chosen = self.chosen[index as usize - 1];
            assert_eq!(chosen, found, "{node} applies a record at {index} that differs from the committed one");
            return;
        }
        assert_eq!(index, known + 1, "{node} applies {index}, but no node applied the entry before it");
        let voters = self.voters();
        assert!(
            disks.has_majority(index, term, &voters),
            "{node} applies {index} of term {term}, which is not on a majority of the disks of {voters:?}"
        );
        self.chosen.push(found);
        let enabled = self.state.enabled();
        let Ok(record) = decode_record(payload) else {
            self.state.apply_empty(LogIndex(index));
            return self.state.extend_checksum_chain(enabled, payload);
        };
        let timelines = self.state.timelines();
        if let RecordBody::Timeline { id, .. } = record.body {
            assert!(timelines.all().all(|other| other.id != id), "record {index} repeats the id of a timeline");
        } else {
            assert!(timelines.is_open() || timelines.all().next().is_none(), "record {index} has no timeline");
        }
        if let RecordBody::Copied(copies) | RecordBody::Replaced(copies, _) | RecordBody::Found(copies) = &record.body {
            self.check_copied(index, copies, disks);
        }
        let is_whole = |index, holder: &Holder| {
            self.state.images().is_holder(index, holder) && !self.state.images().is_incoming(index, holder)
        };
        let was_holder = |lost: &HolderCopies| lost.records.iter().any(|&index| is_whole(index, &lost.holder));
        let gives_up = matches!(&record.body, RecordBody::Lost(lost) if was_holder(lost));
        let outcome = self.state.apply(LogIndex(index), &record);
        self.state.extend_checksum_chain(enabled, payload);
        if let (RecordBody::OpenSession { key, .. }, ApplyOutcome::SessionOpened(session, ..)) =
            (&record.body, &outcome)
        {
            self.secrets.insert(*session, *key);
        }
        census::note(&record.body);
        match &record.body {
            RecordBody::ChangeInbox(change, _) => census::note(&change.body),
            RecordBody::ChangeHistory(change) => census::note(&change.body),
            _ => {}
        }
        self.queries.after(&record.body, &self.state);
        self.routes.after(&record.body, &outcome, &self.state);
        self.keys.after(&record.body, &outcome, &self.state);
        self.pools.after(&record, &outcome, &self.state);
        self.history.after(&record, &outcome, &self.state);
        self.trail.after(&record, &outcome, &self.state, &self.history);
        let facts = TermFacts { term, is_first: self.chosen[0].0 == term, leaders: &self.leaders };
        self.elections.after(&record.body, &facts, &self.state);
        assert!(
            record.body.min_version() <= self.state.enabled(),
            "record {index} needs a version that is not enabled"
        );
        if matches!(record.body, RecordBody::Enable { .. } | RecordBody::RingChange { rejoin: Some(_), .. }) {
            self.check_min_versions(index, disks);
        }
        let copies = usize::from(self.state.cluster().copies());
        self.copies_min = self.copies_min.min(copies);
        if let ApplyOutcome::Copied(freed) | ApplyOutcome::Copying(_, freed) = &outcome {
            for freed in freed {
                if let Some((_, _, holders)) = self.holders.get_mut(&freed.index.0) {
                    holders.retain(|address| !freed.holders.iter().any(|holder| holder.address == *address));
                }
            }
        }
        match record.body {
            RecordBody::Ready(ready) if !ready.reuses_input() && !self.routes.is_outdated(&ready, &self.state) => {
                let is_alive = |holder: &&Holder| {
                    self.began.get(&holder.address.node).copied().unwrap_or(Incarnation(1)) == holder.incarnation
                };
                if ready.holders.iter().filter(is_alive).count() < copies {
                    self.void.insert(LogIndex(index));
                }
                self.check_ready(index, &ready, disks);
            }
            RecordBody::RingChange { node, incarnation, rejoin: Some(_), .. } => {
                let its_incarnation = self.began.entry(node).or_insert(Incarnation(1));
                if incarnation.0 == its_incarnation.0 + 1 {
                    *its_incarnation = incarnation;
                }
            }
            RecordBody::RingChange { up: false, .. } => {
                self.marked_down += 1;
            }
            RecordBody::Lost(lost) => {
                // A holder must not give up copies that it still has.
                self.made += 1;
                self.lost += lost.records.len() as u64;
                let node = lost.holder.address.node;
                for record in &lost.records {
                    if let Some((_, _, holders)) = self.holders.get_mut(&record.0) {
                        holders.retain(|address| *address != lost.holder.address);
                    }
                }
                assert!(
                    !gives_up || disks.is_corrupt(&lost.holder),
                    "record {index} says that {node} lost copies, but its disk was never damaged"
                );
            }
            RecordBody::Replaced(_, yielding) => {
                self.made += 1;
                self.replaced += 1;
                let node = yielding.address.node;
                assert!(disks.was_full(node), "record {index} replaces {node}, but it always had room");
            }
            RecordBody::Slow { node, slow: true, .. } => {
                (self.made, self.marked_slow) = (self.made + 1, self.marked_slow + 1);
                assert!(
                    disks.was_slowed(node) || disks.had_bad_paths(node),
                    "record {index} says that {node} is slow, but it never was"
                );
            }
            RecordBody::Far { node, far: true, .. } => {
                self.marked_far += 1;
                assert!(
                    disks.was_slowed(node) || disks.was_distant(node),
                    "record {index} says that {node} is far away, but it never was"
                );
            }
            RecordBody::Voters { .. } => self.elected += 1,
            _ => {}
        }
    }

    /// No directory with which a member takes part, or is about to, has a minimum version below the enabled version.
    fn check_min_versions(&mut self, index: u64, disks: &Disks<'_>) {
        let enabled = self.state.enabled();
        for member in self.state.ring().members() {
            let node = member.node;
            let Some(identity) = disks.identity(node) else { continue };
            let is_its = identity.incarnation() == member.incarnation
                || self.state.members().rejoined_with(node) == Some(identity.nonce);
            self.made += 1;
            assert!(
                !is_its || identity.min_version >= enabled,
                "version {enabled} is enabled at record {index}, but an older program can use the directory of {node}"
            );
        }
    }

    /// Whoever counts as a holder from now on has the bytes on disk.
    fn check_copied(&mut self, index: u64, copies: &HolderCopies, disks: &Disks<'_>) {
        let HolderCopies { holder, records } = copies;
        let images = self.state.images();
        let is_lost =
            |record| images.image_at(record).is_some_and(|(image, _)| images.lost_record_of(image) == Some(record));
        for &record in records.iter().filter(|&&record| images.is_incoming(record, holder) || is_lost(record)) {
            let (image, fingerprint) = self.state.images().image_at(record).expect("somebody gets its bytes");
            let is_there = disks.is_corrupt(holder) || disks.has(holder.address, image, fingerprint);
            let address = holder.address;
            assert!(is_there, "record {index} says that {address} has {image}: {}", disks.describe(address, image));
            self.made += 1;
            if let Some((_, _, holders)) = self.holders.get_mut(&record.0) {
                holders.push(address);
            }
        }
    }

    /// Every holder that a record names has the bytes on disk when the record is first known to be committed: no
    /// receiver can have the image yet, so no holder may have freed them.
    fn check_ready(&mut self, index: u64, ready: &Ready, disks: &Disks<'_>) {
        let Ready { image, fingerprint, .. } = *ready;
        let known = self.ready.entry(image).or_default();
        let count = known.len();
        known.extend(&ready.receivers);
        if known.len() == count {
            return; // Proposed twice: it changes nothing.
        }
        let nodes: BTreeSet<NodeId> = ready.holders.iter().map(|holder| holder.address.node).collect();
        let copies = self.copies_min;
        assert!(nodes.len() >= copies, "record {index} names fewer than {copies} holders: {:?}", ready.holders);
        let addresses = ready.holders.iter().map(|holder| holder.address).collect();
        self.holders.insert(index, (image, fingerprint, addresses));
        for holder in &ready.holders {
            self.made += 1;
            let is_there = disks.is_corrupt(holder) || disks.has(holder.address, image, fingerprint);
            assert!(
                is_there,
                "record {index} names {} as holder of {image}, but it lacks the bytes: {}",
                holder.address,
                disks.describe(holder.address, image)
            );
        }
    }

    /// Checks the log of a node that has just started: every entry that it had on disk, and may have acknowledged, is
    /// there.
    pub fn started(&mut self, node: NodeId, before: &BTreeMap<u64, u64>, after: &BTreeMap<u64, u64>) {
        self.made += 1;
        // The round under way may have replaced some entries by those of a newer leader.
        let is_replaced =
            |index: u64, term: u64| after.range(..=index).next_back().is_some_and(|(_, &newer)| newer > term);
        let gone = before.iter().find(|&(index, term)| after.get(index) != Some(term) && !is_replaced(*index, *term));
        assert!(gone.is_none(), "{node} starts but lacks an entry that it had (index, term): {gone:?}");
    }

    /// Checks a node that finished repairing its log: of the entries that its log had lost, the committed ones are on
    /// its disk.
    pub fn check_repaired_log(&mut self, node: NodeId, owed: &BTreeMap<u64, u64>, durable: &BTreeMap<u64, u64>) {
        self.made += 1;
        let is_committed =
            |index: u64, term: u64| self.chosen.get(index as usize - 1).is_some_and(|&(chosen, _)| chosen == term);
        let gone = owed.iter().find(|&(&index, &term)| is_committed(index, term) && durable.get(&index) != Some(&term));
        assert!(
            gone.is_none(),
            "{node} finished healing but lacks a committed entry that it had (index, term): {gone:?}"
        );
    }

    /// Checks a message of the group that was given to raft: its `connection` must not be older than that of an earlier
    /// one.
    pub fn check_message_order(&mut self, node: NodeId, process: u64, from: NodeId, connection: u64) {
        self.made += 1;
        let newest = self.newest_connections.entry((node, process, from)).or_insert(connection);
        assert!(
            connection >= *newest,
            "{node} takes a message of link {connection} from {from}, after one of link {newest}"
        );
        *newest = connection;
    }

    /// Checks the record that made an image accepted, as its sender is told.
    pub fn accepted(&mut self, index: LogIndex) {
        self.made += 1;
        assert!(!self.void.contains(&index), "record {index} counts although it names holders of a former life");
    }

    /// Checks a leader that tells a home that record `index` made an image ready: the leader must have applied it.
    pub fn reported_ready(&mut self, leader: CoreAddress, index: LogIndex, shard: &Shard) {
        self.made += 1;
        let applied = shard.raft_status().map_or(LogIndex(0), |raft_status| raft_status.applied);
        assert!(
            index <= applied,
            "{leader} says that record {index} made an image ready, but has applied only up to {applied}"
        );
    }

    /// Checks a request to the leader: the core must not have used its number for another query, in any incarnation.
    pub fn asked(&mut self, core: CoreAddress, request: RequestId, body: &LeaderRequest) {
        self.made += 1;
        census::note(body);
        let sum = crc64(format!("{body:?}").as_bytes());
        let known = self.requests.entry((core, request)).or_insert((sum, answer_to(body))).0;
        assert_eq!(known, sum, "{core} reuses request number {} for another question: {body:?}", request.0);
    }

    /// A reader begins a query.
    pub(crate) fn queried(&mut self, conn: ConnId, query: ClientRequest) {
        self.queries.begin(conn, query, &self.state);
    }

    /// Checks an answer of the leader: it must be one to what was asked.
    pub fn answered(&mut self, core: CoreAddress, request: RequestId, body: &LeaderReply) {
        self.made += 1;
        let Some((_, is_answer)) = self.requests.get(&(core, request)) else { return };
        assert!(
            matches!(body, LeaderReply::Refused { .. }) || is_answer(body),
            "{core} asked something else than {body:?} answers"
        );
    }

    /// Checks a message of the group as it is sent (Raft paper, figure 2: durable before the answer). `vote` is the one
    /// on the sender's disk, if readable; `durable` are the entries there.
    pub fn check_promise(&mut self, message: &RaftMessage, vote: Option<Vote>, durable: &BTreeMap<u64, u64>) {
        if message.reject {
            return;
        }
        self.made += 1;
        if message.kind == VOTE_RESPONSE
            && let Some(vote) = vote
        {
            let is_kept = vote.term > message.term || (vote.term, vote.voted) == (message.term, message.to);
            assert!(is_kept, "{} votes for {} but has {vote:?} on disk", message.from, message.to);
        }
        if message.kind == APPEND_RESPONSE {
            // The entries may have been durable, and replaced by a newer leader's before the acknowledgement is sent.
            let (last, term) = durable.last_key_value().map_or((0, 0), |(&index, &term)| (index, term));
            let is_kept = last >= message.index.0 || term > message.term.0;
            assert!(is_kept, "{} has {last} entries but acknowledges {message:?}", message.from);
        }
    }

    /// Checks a node that takes part: each of its incarnations has one data directory.
    pub fn check_incarnation(&mut self, node: NodeId, incarnation: Incarnation, directory: u64) {
        self.made += 1;
        let known = *self.directories.entry((node, incarnation)).or_insert(directory);
        assert_eq!(known, directory, "{node} takes part as {incarnation} with another directory");
    }

    /// Checks how much a core keeps.
    pub fn bounds(&mut self, node: NodeId, shard: &Shard, buffers: usize) {
        self.made += 1;
        let load = shard.usage();
        self.has_stalled |= load.stalled > 0;
        let bounds = [
            ("connections", load.connections, CONNECTIONS_MAX as u64),
            ("requests", load.requests, REQUESTS_MAX as u64),
            ("uploads passed on", load.ingest_uploads, INGEST_UPLOADS_MAX as u64),
            ("images received in part", load.partial_images, PARTIAL_IMAGES_MAX as u64),
            ("cached bytes", load.cache_bytes, CACHE_BYTES + CHUNK_BYTES_MAX as u64),
            ("chunks that wait for a file", load.waiting_chunks, WAITING_CHUNKS_MAX as u64),
            ("reads for others", load.fetches, FETCHES_MAX as u64),
            ("records under way", load.proposals, PROPOSALS_MAX as u64),
            ("images not decided", load.undecided, UNDECIDED_MAX as u64),
            ("messages that were discarded unexpectedly", load.unexpected_discards, 0),
        ];
        for (what, found, bound) in bounds {
            assert!(found <= bound, "{node} has {found} {what}, at most {bound}");
        }
        assert!(buffers <= BUFFERS_MAX, "{node} holds {buffers} buffers");
    }
}
