//! The rows that an erasure looks at, and what proves that one is a stage or a result of another.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use proto::description::Details;
use proto::ids::ImageId;
use proto::timelines::Past;

use crate::index::Key;
use crate::names::ObjectName;
use crate::row::Row;
use crate::row::records::{Records, may_be_same};
use crate::stages::{Stage, digest, pictures};

pub struct Member {
    pub object: ObjectName,
    pub original: Option<ImageId>,
    pub records: Option<Records>,
    pub stage: Stage,
    pub first_sender: u64,
    pub is_result: bool, // of a taken picture
    pub taken_in: Option<u32>,
    source: Key, // the rows with its file time, or else with its input
    has_origin: bool,
    has_labels: bool, // that the erasure asks for
    contradiction: Option<Box<Contradiction>>,
}

/// A stage that has another value for a label that the erasure asks for.
#[derive(Clone, Debug)]
pub struct Contradiction {
    /// Its id.
    pub image: ImageId,
    /// Its path or name.
    pub path: String,
    /// `KEY=VALUE`, as it has it.
    pub label: String,
    /// All stages of its picture.
    pub stages: Vec<ObjectName>,
}

/// Whether a row was made of the image that its label `input` names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Descent {
    Excluded,
    Possible,
    Confirmed,
}

impl Member {
    pub fn new(row: &Row, labels: &Details) -> Member {
        let details = row.description.details();
        let contradiction = details.label_against(labels).map(|(key, value)| Contradiction {
            image: row.object.image(),
            path: row.description.shown().to_owned(),
            label: format!("{key}={value}"),
            stages: Vec::new(),
        });
        Member {
            object: row.object,
            original: row.original,
            records: row.records,
            stage: Stage::of(row),
            first_sender: digest(row.first_sender()),
            is_result: false,
            taken_in: None,
            source: Key::modified(row).unwrap_or_else(|| Key::input(row.input().unwrap_or(row.object.image()))),
            has_origin: details.origin().is_some(),
            has_labels: details.has_labels_of(labels),
            contradiction: contradiction.map(Box::new),
        }
    }

    /// Another row of the same image may have what an older archiver has dropped.
    pub fn learn(&mut self, row: &Row) {
        if self.original.is_none() {
            self.original = row.original;
            self.stage = Stage::of(row);
        }
        self.records = self.records.max(row.records);
    }

    /// What finds its relatives.
    pub fn keys(&self) -> impl Iterator<Item = Key> {
        let ids = self.original.into_iter().chain([self.object.image()]);
        ids.flat_map(|id| [Key::id(id), Key::input(id)])
            .chain(self.stage_records().map(|entry| Key::input_record(entry.index)))
            .chain([Key::checksum(self.object.checksum()), self.source])
    }

    /// See `Records::stages`.
    pub fn stage_records(&self) -> impl Iterator<Item = Past> + use<> {
        self.records.into_iter().flat_map(Records::stages)
    }

    /// `other` is its input by id, or a forward of that. A result is later, and inherits origin and file time.
    fn descent_from(&self, other: &Member) -> Descent {
        let is_input = other.stage.id == self.stage.input;
        let times = [self.stage.modified, other.stage.modified];
        let is_possible = (!is_input || other.stage.accepted_s <= self.stage.accepted_s)
            && (times.contains(&0) || times[0] == times[1])
            && (!self.has_origin || self.first_sender == other.first_sender);
        match (self.records.map(|records| records.input), other.records) {
            _ if !is_possible => Descent::Excluded,
            (Some(None), _) => Descent::Excluded, // No worker has made it, so the label was carried in.
            (Some(Some(input)), Some(named)) => {
                let entry = if is_input { named.own } else { named.original };
                if may_be_same(input, entry) { Descent::Confirmed } else { Descent::Excluded }
            }
            _ if times.contains(&0) => Descent::Possible,
            _ => Descent::Confirmed,
        }
    }

    /// For two stages of one picture. Times are whole seconds, and places compare only within a pool.
    fn is_before(&self, other: &Member) -> bool {
        if let Some((own, others)) = self.records.zip(other.records) {
            return own.own.index < others.own.index;
        }
        let rank = |one: &Stage, of: &Stage| (one.accepted_s, of.input != one.id && of.original != one.id, one.place);
        rank(&self.stage, &other.stage) < rank(&other.stage, &self.stage)
    }
}

/// The pictures that members form.
pub struct Pictures<'a> {
    members: &'a [Member],
    leaders: Vec<usize>, // for each member, one that stands for its picture
    is_taken: Vec<bool>, // by leader
}

impl<'a> Pictures<'a> {
    pub fn of(members: &'a [Member]) -> Pictures<'a> {
        let mut order = Vec::from_iter(0..members.len());
        order.sort_unstable_by_key(|at| members[*at].stage.order());
        let mut leaders = vec![0; members.len()];
        for (at, leader) in order.iter().zip(pictures(&Vec::from_iter(order.iter().map(|at| members[*at].stage)))) {
            leaders[*at] = order[leader];
        }
        split_by_records(members, &mut leaders);
        let mut is_taken = vec![false; members.len()];
        for (member, leader) in members.iter().zip(&leaders) {
            is_taken[*leader] |= member.taken_in.is_some();
        }
        Pictures { members, leaders, is_taken }
    }

    /// Whether a stage of this member's picture is taken.
    pub fn is_taken(&self, at: usize) -> bool {
        self.is_taken[self.leaders[at]]
    }

    /// For each member, whether it is a proven result of a taken picture. All rows that have one of the `ids`, also as
    /// their original, must be members.
    pub fn results(&self, ids: &HashSet<u64>) -> Vec<bool> {
        let members = || self.members.iter().enumerate();
        let taken = members().filter(|(at, _)| self.is_taken(*at)).flat_map(|(_, member)| member.stage_records());
        let certain: BTreeSet<Past> = taken.filter(|entry| entry.timeline != 0).collect();
        let bearers = members().flat_map(|(at, member)| [(member.stage.id, at), (member.stage.original, at)]);
        let mut bearers = Vec::from_iter(bearers.filter(|(id, _)| ids.contains(id)));
        bearers.sort_unstable();
        let is_result = |member: &Member| {
            let input = member.records.and_then(|records| records.input);
            input.is_some_and(|input| certain.contains(&input)) || self.is_result_by_label(member, &bearers)
        };
        self.members.iter().map(is_result).collect()
    }

    /// For each taken picture, its newest stage that contradicts the labels which an earlier one has. A match after
    /// that counts only if it was made of it: any other may have inherited its labels from before.
    pub fn overturned(&self) -> Vec<Contradiction> {
        let mut first_matches: HashMap<usize, &Member> = HashMap::new();
        let mut last_others: HashMap<usize, &Member> = HashMap::new();
        for (member, leader) in self.members.iter().zip(&self.leaders).filter(|(_, leader)| self.is_taken[**leader]) {
            if member.contradiction.is_some() {
                if last_others.get(leader).is_none_or(|last| last.is_before(member)) {
                    last_others.insert(*leader, member);
                }
            } else if member.has_labels && first_matches.get(leader).is_none_or(|first| member.is_before(first)) {
                first_matches.insert(*leader, member);
            }
        }
        last_others.retain(|leader, last| first_matches.get(leader).is_some_and(|first| !last.is_before(first)));
        let mut stages: HashMap<usize, Vec<ObjectName>> = HashMap::new();
        for (member, leader) in self.members.iter().zip(&self.leaders) {
            let Some(last) = last_others.get(leader) else { continue };
            if member.has_labels && member.stage.input == last.stage.id && last.is_before(member) {
                last_others.remove(leader);
            } else {
                stages.entry(*leader).or_default().push(member.object);
            }
        }
        let mut overturned = Vec::from_iter(last_others);
        overturned.sort_unstable_by_key(|(_, member)| member.object);
        let with_stages = |(leader, member): (usize, &Member)| {
            Some(Contradiction { stages: stages.remove(&leader)?, ..*member.contradiction.clone()? })
        };
        overturned.into_iter().filter_map(with_stages).collect()
    }

    /// Its label names a taken picture, something confirms that, and it can mean no other picture.
    fn is_result_by_label(&self, member: &Member, bearers: &[(u64, usize)]) -> bool {
        let input = member.stage.input;
        let named = bearers[bearers.partition_point(|(id, _)| *id < input)..].iter();
        let named = named.take_while(|(id, _)| *id == input).map(|(_, other)| *other);
        // Forwards stand in only for an input that has no row.
        let is_input = |other: &usize| self.members[*other].stage.id == input;
        let inputs = Vec::from_iter(named.clone().filter(is_input).map(|other| self.leaders[other]));
        let mut is_confirmed = false;
        for other in named.filter(|other| is_input(other) || !inputs.contains(&self.leaders[*other])) {
            let descent = member.descent_from(&self.members[other]);
            if descent != Descent::Excluded && !self.is_taken(other) {
                return false;
            }
            is_confirmed |= descent == Descent::Confirmed;
        }
        is_confirmed
    }
}

/// After a restore, a still scene can give two pictures the same id and bytes. Their records differ. A row without
/// records could then belong to either, so it stands alone.
fn split_by_records(members: &[Member], leaders: &mut [usize]) {
    let mut originals = HashMap::new();
    let mut mixed = HashSet::new();
    for (member, leader) in members.iter().zip(&*leaders) {
        let Some(Records { original, .. }) = member.records else { continue };
        let known = originals.entry(*leader).or_insert(original);
        if may_be_same(*known, original) {
            *known = original.max(*known);
        } else {
            mixed.insert(*leader);
        }
    }
    let mut parts = BTreeMap::new();
    for (at, leader) in leaders.iter_mut().enumerate().filter(|(_, leader)| mixed.contains(&**leader)) {
        *leader = members[at].records.map_or(at, |records| *parts.entry((*leader, records.original)).or_insert(at));
    }
}
