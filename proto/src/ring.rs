//! The consistent-hashing ring: which nodes are responsible for a client, in which order, and which core of a node.
//!
//! The ring has seats (virtual nodes), and a member has as many of them as its weight. A client's name leads to one
//! seat after the other; the first members there are responsible for it. Consistent hashing makes this stable: another
//! seat at the end of the ring takes clients from all others, and no other client moves. A seat that becomes free is
//! skipped until another member takes it.
//!
//! Every node knows the whole ring, so each finds the same answers alone. The hash is XXH3-64 with the seeds below;
//! changing it changes the protocol.

use std::sync::Arc;

use wire_derive::Wire;

use crate::cluster_change::LeaveMode;
use crate::home_info::{HomeInfo, NodeContact};
use crate::ids::{CoreAddress, CoreId, Incarnation, NodeId, RingEpoch};
use crate::limits::{HOME_INFO_SUCCESSORS, WEIGHT_MAX};

const NAME_SEED: u64 = 0x4845_4c49_4f4e_414d; // "HELIONAM"
const CORE_SEED: u64 = 0x4845_4c49_4f43_4f52; // "HELIOCOR"

/// How many seats are drawn pseudo-randomly for a client before the rest are walked in order. In a small ring, all
/// members are found long before.
const DRAWS_MAX: u64 = 64;
/// Members among which one in another zone is sought.
const ZONE_CHOICE: usize = 16;

/// A node as the ring sees it.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::Member)]
pub struct Member {
    pub node: NodeId,
    /// The incarnation of the node.
    pub incarnation: Incarnation,
    /// How many cores it has.
    pub cores: u16,
    /// Whether it is up. A node that is down keeps its seats and is skipped.
    pub up: bool,
    /// Whether it is much slower than the others. Then it comes after them for every client.
    pub slow: bool,
    /// Whether it is much further from the others than they are from each other. Then it comes after them, but before
    /// slow nodes.
    pub far: bool,
    /// Whether it votes in the consensus group; the others are observers.
    pub voter: bool,
    /// Its share of the clients, compared with the other members'. With 0, it serves clients only if no other node is
    /// left.
    pub weight: u8,
    /// What it shares with other nodes that may fail together, such as a rack. Copies go to different zones.
    #[wire(with = sparse)]
    pub zone: String,
    /// Whether it leaves the cluster. Then its weight is 0.
    pub leaving: LeaveMode,
    /// Where clients reach it, "host:port".
    pub client_address: String,
    /// Where peers reach it, "host:port".
    pub peer_address: String,
}

impl Member {
    /// A voter in its first incarnation that is up, with one core, weight 1, and no address.
    pub fn new(node: NodeId) -> Member {
        Member {
            node,
            incarnation: Incarnation(1),
            cores: 1,
            up: true,
            slow: false,
            far: false,
            voter: true,
            weight: 1,
            zone: String::new(),
            leaving: LeaveMode::No,
            client_address: String::new(),
            peer_address: String::new(),
        }
    }

    /// The core of this node that is responsible for `client`.
    pub fn core_for(&self, client: &str) -> CoreAddress {
        CoreAddress { node: self.node, core: serving_core(client, self.cores) }
    }

    /// Whether it leads, stores and serves only if the others cannot.
    pub fn is_avoided(&self) -> bool {
        self.slow || self.far
    }

    /// Members of a lower tier come first for every client.
    fn tier(&self) -> u8 {
        if self.slow { 2 } else { u8::from(self.far) }
    }

    fn contact(&self) -> NodeContact {
        let Member { node, cores, up, voter, ref client_address, .. } = *self;
        NodeContact { node, cores, up, voter, address: client_address.clone() }
    }
}

/// The members and their seats. Immutable: a change makes a new ring, which shares with the old one what did not
/// change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ring {
    epoch: RingEpoch,
    members: Arc<Vec<Arc<Member>>>, // sorted by node id, without duplicates
    seats: Arc<Vec<u32>>,           // places in `members`, or FREE; each member has as many as its weight
    is_zoned: bool,                 // the members are in different zones
}

const FREE: u32 = u32::MAX;

impl Ring {
    /// The ring of `members` as of `epoch`, seated in the order of their ids. Of two with one id, the last one counts.
    pub fn new(epoch: RingEpoch, mut members: Vec<Member>) -> Ring {
        members.sort_by_key(|member| member.node);
        let mut kept: Vec<Arc<Member>> = Vec::with_capacity(members.len());
        for member in members {
            assert!(member.weight <= WEIGHT_MAX, "a weight of {}", member.weight);
            kept.pop_if(|last| last.node == member.node);
            kept.push(Arc::new(member));
        }
        let seats_of =
            |(position, member): (usize, &Arc<Member>)| std::iter::repeat_n(position as u32, member.weight.into());
        let seats = kept.iter().enumerate().flat_map(seats_of).collect();
        let is_zoned = kept.iter().any(|member| member.zone != kept[0].zone);
        Ring { epoch, members: Arc::new(kept), seats: Arc::new(seats), is_zoned }
    }

    /// The ring that has these members on these seats; node 0 stands for a free one. `None` if somebody's seats are not
    /// as many as its weight.
    pub fn with_seats(epoch: RingEpoch, members: Vec<Member>, seats: &[NodeId]) -> Option<Ring> {
        let mut ring = Ring::new(epoch, members);
        let position = |node: &NodeId| match node {
            NodeId(0) => Some(FREE),
            node => ring.position(*node).ok().map(|position| position as u32),
        };
        let seats: Vec<u32> = seats.iter().map(position).collect::<Option<_>>()?;
        let mut counts = vec![0u32; ring.members.len()];
        for &position in seats.iter().filter(|&&position| position != FREE) {
            counts[position as usize] += 1;
        }
        let is_right = ring.members.iter().zip(counts).all(|(member, count)| u32::from(member.weight) == count);
        ring.seats = Arc::new(seats);
        if is_right { Some(ring) } else { None }
    }

    /// The ring in which `member` takes the place of the one with its id, or is new.
    pub fn with(&self, epoch: RingEpoch, member: Member) -> Ring {
        let mut ring = Ring { epoch, ..self.clone() };
        ring.put(member);
        ring
    }

    /// The ring without this member.
    pub fn without(&self, epoch: RingEpoch, node: NodeId) -> Ring {
        let mut ring = Ring { epoch, ..self.clone() };
        if let Ok(position) = ring.position(node) {
            let seats = ring.members[position].weight;
            for _ in 0..seats {
                ring.remove_seat(position as u32);
            }
            Arc::make_mut(&mut ring.members).remove(position);
            let seats = Arc::make_mut(&mut ring.seats).iter_mut();
            for seat in seats.filter(|seat| **seat != FREE && **seat > position as u32) {
                *seat -= 1;
            }
            ring.is_zoned = ring.members.iter().any(|member| member.zone != ring.members[0].zone);
        }
        ring
    }

    /// The version of this ring.
    pub fn epoch(&self) -> RingEpoch {
        self.epoch
    }

    /// All members, sorted by node id, down ones included.
    pub fn members(&self) -> &[Arc<Member>] {
        &self.members
    }

    /// The member with that node id.
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.position(node).ok().map(|position| &*self.members[position])
    }

    /// The members that are slow, ascending.
    pub fn slow(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().filter(|member| member.slow).map(|member| member.node)
    }

    /// The members that are slow or far away, ascending.
    pub fn avoided(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().filter(|member| member.is_avoided()).map(|member| member.node)
    }

    /// The members that are new or different since `older`, from which this ring came.
    pub fn changed_since(&self, older: &Ring) -> impl Iterator<Item = &Member> {
        let mut old = older.members.iter().peekable();
        let is_changed = move |member: &&Arc<Member>| {
            while old.next_if(|other| other.node < member.node).is_some() {}
            old.next_if(|other| other.node == member.node).is_none_or(|other| !Arc::ptr_eq(other, member))
        };
        self.members.iter().filter(is_changed).map(|member| &**member)
    }

    /// Who has the seats, in their order; node 0 stands for a free one.
    pub fn seats(&self) -> impl ExactSizeIterator<Item = NodeId> + DoubleEndedIterator {
        self.seats.iter().map(|&position| self.members.get(position as usize).map_or(NodeId(0), |member| member.node))
    }

    /// The nodes that are up, in the order in which they are responsible for `client`: the home first. As far as
    /// possible, each is in another zone than those just before it. Far nodes come after the others, then slow ones, and
    /// those without a seat last.
    pub fn successors(&self, client: &str) -> impl Iterator<Item = &Member> {
        let seated = move |tier: u8| {
            let all = Successors { walk: SeatWalk::new(self, client), choice: Vec::new(), zones: Vec::new() };
            all.filter(move |member| member.tier() == tier)
        };
        let fast = seated(0);
        let first = hash(client, NAME_SEED) as usize % self.members.len().max(1);
        let all = self.members[first..].iter().chain(&self.members[..first]).map(|member| &**member);
        // Further walks are long, and few rings need them.
        let tiers = [1, 2].into_iter().filter(|tier| self.members.iter().any(|member| member.tier() == *tier));
        fast.chain(tiers.flat_map(seated)).chain(all.filter(|member| member.weight == 0)).filter(|member| member.up)
    }

    /// The node that should store the next copy of an image for `client`, if `holders` store one: the first successor
    /// that is free, and, as long as there is any, in another zone than theirs.
    pub fn next_holder(&self, client: &str, holders: &[NodeId], is_free: impl Fn(&Member) -> bool) -> Option<&Member> {
        let mut free = self.successors(client).filter(|member| !holders.contains(&member.node) && is_free(member));
        let first = free.next()?;
        if self.is_in_other_zone(first, holders) {
            return Some(first);
        }
        let is_apart = |member: &&Member| member.weight > 0 && self.is_in_other_zone(member, holders);
        free.take(ZONE_CHOICE).find(is_apart).or(Some(first))
    }

    /// Whether `member` is in another zone than these nodes. Without zones all nodes are apart.
    pub fn is_in_other_zone(&self, member: &Member, nodes: &[NodeId]) -> bool {
        let is_beside = |node: &NodeId| self.member(*node).is_some_and(|other| other.zone == member.zone);
        !self.is_zoned || !nodes.iter().any(is_beside)
    }

    /// The node that is home of `client` now: the first of `successors`. `None` only if no node is up.
    pub fn home(&self, client: &str) -> Option<&Member> {
        let first = pick(hash(client, NAME_SEED), self.seats.len() as u32).map(|seat| self.seats[seat as usize]);
        match first.and_then(|position| self.members.get(position as usize)) {
            Some(member) if member.up && !member.is_avoided() => Some(member), // Nearly always.
            _ => self.successors(client).next(),
        }
    }

    /// What a client needs to know to send to `client`, or to receive its images.
    pub fn home_info(&self, client: &str) -> HomeInfo {
        let mut found: Vec<&Member> = self.successors(client).take(HOME_INFO_SUCCESSORS).collect();
        for member in self.members.iter().filter(|member| member.voter) {
            if found.iter().all(|other| other.node != member.node) {
                found.push(member);
            }
        }
        HomeInfo {
            name: client.to_owned(),
            epoch: self.epoch,
            contacts: found.into_iter().map(Member::contact).collect(),
            slow: self.slow().collect(),
        }
    }

    /// The share of the clients that each node is home of, in the order of `members`. A node that is down has 0, and so
    /// has a slow or far one while others are left. The sum is 1 if any node with a seat is up.
    pub fn shares(&self) -> impl Iterator<Item = (NodeId, f64)> {
        let seated = self.members.iter().filter(|member| member.up && member.weight > 0);
        let best = seated.map(|member| member.tier()).min();
        let weight = move |member: &Member| {
            if member.up && Some(member.tier()) == best { f64::from(member.weight) } else { 0.0 }
        };
        let all: f64 = self.members.iter().map(|member| weight(member)).sum();
        self.members.iter().map(move |member| (member.node, weight(member) / all.max(1.0)))
    }

    fn position(&self, node: NodeId) -> Result<usize, usize> {
        self.members.binary_search_by_key(&node, |member| member.node)
    }

    fn put(&mut self, member: Member) {
        assert!(member.weight <= WEIGHT_MAX, "a weight of {}", member.weight);
        let weight = usize::from(member.weight);
        let found = self.position(member.node);
        let keeps_zone = found.is_ok_and(|position| self.members[position].zone == member.zone);
        let members = Arc::make_mut(&mut self.members);
        let (position, had) = match found {
            Ok(position) => {
                let old = std::mem::replace(&mut members[position], Arc::new(member));
                (position, usize::from(old.weight))
            }
            Err(position) => {
                if position < members.len() {
                    let seats = Arc::make_mut(&mut self.seats).iter_mut();
                    for seat in seats.filter(|seat| **seat != FREE && **seat >= position as u32) {
                        *seat += 1;
                    }
                }
                members.insert(position, Arc::new(member));
                (position, 0)
            }
        };
        if !keeps_zone {
            self.is_zoned = self.members.iter().any(|member| member.zone != self.members[0].zone);
        }
        for _ in had..weight {
            self.add_seat(position as u32);
        }
        for _ in weight..had {
            self.remove_seat(position as u32);
        }
    }

    /// Takes a free seat, or a new one at the end.
    fn add_seat(&mut self, position: u32) {
        let seats = Arc::make_mut(&mut self.seats);
        match seats.iter_mut().find(|seat| **seat == FREE) {
            Some(seat) => *seat = position,
            None => seats.push(position),
        }
    }

    /// Leaves the last seat of a member.
    fn remove_seat(&mut self, position: u32) {
        let seats = Arc::make_mut(&mut self.seats);
        let seat =
            seats.iter().rposition(|&other| other == position).expect("a member has as many seats as its weight");
        if seat + 1 == seats.len() {
            seats.pop();
        } else {
            seats[seat] = FREE;
        }
    }
}

/// All members with seats in the order in which a client's name leads to them, each once.
struct SeatWalk<'a> {
    ring: &'a Ring,
    hash: u64,
    count: u64,      // seats looked at
    found: Vec<u32>, // places in `members`
}

impl<'a> SeatWalk<'a> {
    fn new(ring: &'a Ring, client: &str) -> SeatWalk<'a> {
        SeatWalk { ring, hash: hash(client, NAME_SEED), count: 0, found: Vec::new() }
    }
}

impl<'a> Iterator for SeatWalk<'a> {
    type Item = &'a Member;

    fn next(&mut self) -> Option<&'a Member> {
        let seats = &self.ring.seats;
        while self.count < DRAWS_MAX + seats.len() as u64 {
            let seat = match self.count {
                // The first draw is the hash itself.
                0..DRAWS_MAX => pick(self.hash.wrapping_add(self.count << 32), seats.len() as u32)? as usize,
                count => (self.hash.wrapping_add(count) % seats.len() as u64) as usize,
            };
            self.count += 1;
            let position = seats[seat];
            if position != FREE && !self.found.contains(&position) {
                self.found.push(position);
                return Some(&self.ring.members[position as usize]);
            }
        }
        None
    }
}

/// The members with seats, in rounds: in each, the first one of every zone.
struct Successors<'a> {
    walk: SeatWalk<'a>,
    choice: Vec<&'a Member>, // drawn, but not their turn yet
    zones: Vec<&'a str>,     // the zones already used in this round
}

impl<'a> Iterator for Successors<'a> {
    type Item = &'a Member;

    fn next(&mut self) -> Option<&'a Member> {
        if !self.walk.ring.is_zoned {
            return self.walk.next();
        }
        loop {
            if let Some(first) = self.choice.iter().position(|member| !self.zones.contains(&&*member.zone)) {
                let member = self.choice.remove(first);
                self.zones.push(&member.zone);
                return Some(member);
            }
            match self.walk.next().filter(|_| self.choice.len() < ZONE_CHOICE) {
                Some(member) => self.choice.push(member),
                None if self.choice.is_empty() => return None,
                None => self.zones.clear(),
            }
        }
    }
}

/// The first core that gets clients and new chunks. With enough others, core 0 is left to the log.
pub fn first_serving_core(cores: u16) -> CoreId {
    CoreId((cores >= 4).into())
}

/// The core that owns `client` on a node with `cores` cores.
pub fn serving_core(client: &str, cores: u16) -> CoreId {
    match core_of(client, cores) {
        core if core >= first_serving_core(cores) => core,
        _ => CoreId(1 + pick(hash(client, !CORE_SEED), u32::from(cores - 1)).expect("there are others") as u16),
    }
}

/// The core to which `client` hashes, if every core served.
pub fn core_of(client: &str, cores: u16) -> CoreId {
    let core = pick(hash(client, CORE_SEED), u32::from(cores)).expect("a node has at least one core");
    CoreId(core as u16)
}

fn hash(client: &str, seed: u64) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(client.as_bytes(), seed)
}

/// Consistent hashing onto `0..count`, with the guarantees of jump consistent hash: buckets are equally likely, and
/// when one is added, a hash either moves to it or stays. `None` if `count` is 0.
///
/// The buckets are split into ranges at the powers of two. From the last range down, a draw decides whether the bucket
/// is in that range or below it.
fn pick(hash: u64, count: u32) -> Option<u32> {
    if count == 0 {
        return None;
    }
    let mut end = count.checked_next_power_of_two()?;
    while end > 1 {
        let begin = end / 2;
        let mut draw = mix(hash ^ u64::from(end)); // One for each range: the others must not matter.
        loop {
            let thing = draw as u32 & (end - 1);
            if thing < begin {
                break;
            }
            if thing < count {
                return Some(thing);
            }
            draw = mix(draw);
        }
        end = begin;
    }
    Some(0)
}

/// Changes every bit with a probability of one half if any bit of `x` changes. (The last steps of SplitMix64.)
fn mix(mut x: u64) -> u64 {
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}
