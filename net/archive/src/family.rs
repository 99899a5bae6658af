//! Finds all that an erasure reaches in the index: the other stages of the same pictures, and on request their results.
//!
//! This is a breadth-first search. Each round looks up the rows that refer to the previous round's images, or that
//! those refer to. A row whose relation is proven is *taken*: marked for erasure.

// Results are followed in one direction only: erasing a crop never erases the frame that it came from.

mod members;

use std::collections::{BTreeSet, HashMap, HashSet};

use proto::description::Details;
use proto::ids::{ImageId, LogIndex};
use proto::query::Query;

use self::members::{Contradiction, FamilyMember, Pictures};
use crate::archive::Archive;
use crate::error::{Damage, Error};
use crate::index::{KEYS_MAX, LookupKey};
use crate::names::ObjectName;
use crate::row::IndexRow;
use crate::stages::{PictureStage, digest};

/// The most images that one erasure takes. The cluster has the same limit.
const TAKEN_MAX: usize = 1_000_000;
const MEMBERS_MAX: usize = 4 * TAKEN_MAX;
/// A fixed camera can produce endless identical frames, so the list is capped.
const LOOKALIKES_MAX: usize = 10_000;

/// The images of one erasure and their relatives. Its archives count as one index.
pub struct Family<'a> {
    archives: &'a [Archive],
    takes_results: bool,
    labels: Details,
    members: Vec<FamilyMember>,
    /// Indices into `members`, by `PictureStage::name`.
    positions: HashMap<u64, usize>,
    /// The members that each archive has.
    rows: Vec<HashSet<u64>>,
    /// The members that the cluster has, as far as it was asked.
    offered: HashSet<u64>,
    lookalikes: Vec<BTreeSet<ObjectName>>,
    damage: Vec<Damage>,
    taken_keys: TakenKeys,
    round: u32,
    taken: usize,
}

/// The ids, checksums and records of the taken members, by which their relatives are recognised.
#[derive(Default)]
struct TakenKeys {
    contents: HashSet<u64>,
    /// Kept apart from `contents`, since a copy may be in another cluster.
    checksums: HashSet<u64>,
    /// Digests of a cluster and a record.
    records: HashSet<u64>,
    /// The members' own ids, and those of their originals.
    ids: HashSet<u64>,
    inputs: HashSet<u64>,
    /// Origin and file time, which results inherit.
    sources: HashSet<u64>,
    /// The inputs of forwards: mostly stages, which need not be archived.
    forwarded: HashSet<u64>,
}

/// An image that is to be erased.
pub struct TakenImage {
    /// Its name in any archive.
    pub object: ObjectName,
    /// The image whose bytes it has, as far as that is known.
    pub original: Option<ImageId>,
    /// The log records of its known stages. Rows from older archivers have none.
    pub records: Vec<LogIndex>,
}

/// What an erasure means for one archive. All lists ascend.
#[derive(Default)]
pub struct ErasureReach {
    /// The rows to erase, grouped by the round that found them.
    pub rounds: Vec<Vec<ObjectName>>,
    /// Proven results that stay.
    pub results: Vec<ObjectName>,
    /// Rows that stay, but may be copies or results. Those that refer to no taken image are capped at 10,000.
    pub suspects: Vec<ObjectName>,
    /// The index files that could not be read.
    pub damage: Damage,
}

impl<'a> Family<'a> {
    /// Creates an empty family. With `takes_results`, proven results are erased too.
    pub fn new(archives: &'a [Archive], takes_results: bool) -> Family<'a> {
        Family {
            archives,
            takes_results,
            labels: Details::default(),
            members: Vec::new(),
            positions: HashMap::new(),
            rows: vec![HashSet::new(); archives.len()],
            offered: HashSet::new(),
            lookalikes: vec![BTreeSet::new(); archives.len()],
            damage: vec![Damage::new(); archives.len()],
            taken_keys: TakenKeys::default(),
            round: 0,
            taken: 0,
        }
    }

    /// The labels that the erasure asks for: see `overturned`. Call it before any image is taken.
    #[must_use]
    pub fn with_labels(self, labels: &Details) -> Family<'a> {
        Family { labels: labels.clone(), ..self }
    }

    /// Marks an image for erasure. `archive` is the index of the archive that has the row, or `None` for a cluster's
    /// image.
    pub fn take(&mut self, row: &IndexRow, archive: Option<usize>) -> Result<(), Error> {
        let at = self.add(row, archive)?;
        self.take_member(at)
    }

    /// Takes the relatives of all that is taken.
    pub fn complete(&mut self) -> Result<(), Error> {
        while let keys = self.end_round()
            && !keys.is_empty()
        {
            for archive in 0..self.archives.len() {
                self.gather(archive, keys.clone())?;
            }
            self.judge()?;
        }
        Ok(())
    }

    /// Offers a cluster's image as a possible relative, once the family is complete. Returns whether `judge_offered`
    /// will examine it.
    pub fn offer(&mut self, row: &IndexRow) -> Result<bool, Error> {
        let is_linked = self.taken_keys.is_linked(&FamilyMember::new(row, &self.labels));
        if is_linked {
            self.add(row, None)?;
            self.offered.insert(digest(row.object));
        }
        Ok(is_linked)
    }

    /// Takes the offered images that are proven relatives, and completes the family. Returns what that means for all
    /// that were ever offered.
    pub fn judge_offered(&mut self) -> Result<ErasureReach, Error> {
        self.judge()?;
        self.complete()?;
        Ok(self.reached_among(&self.offered, ErasureReach::default()))
    }

    /// The images to erase.
    pub fn taken(&self) -> impl Iterator<Item = TakenImage> {
        self.members.iter().filter(|member| member.taken_in.is_some()).map(|member| TakenImage {
            object: member.object,
            original: member.original,
            records: member.stage_records().map(|entry| entry.index).collect(),
        })
    }

    /// Whether a taken image may have earlier stages, which need not have its labels.
    pub fn has_later_stages(&self) -> bool {
        let is_later = |stage: &PictureStage| stage.is_forward() || stage.original == 0 && stage.input != 0;
        self.members.iter().any(|member| member.taken_in.is_some() && is_later(&member.stage))
    }

    /// For each taken picture that has one, the newest stage that contradicts the labels of an earlier match.
    pub fn overturned(&self) -> Vec<Contradiction> {
        Pictures::new(&self.members).overturned()
    }

    /// What the erasure reaches in the archive with this index.
    pub fn reached(&self, archive: usize) -> ErasureReach {
        let suspects = self.lookalikes[archive].iter().copied().collect();
        let damage = self.damage[archive].clone();
        self.reached_among(&self.rows[archive], ErasureReach { suspects, damage, ..ErasureReach::default() })
    }

    fn reached_among(&self, rows: &HashSet<u64>, mut reached: ErasureReach) -> ErasureReach {
        reached.rounds.resize(self.round as usize + 1, Vec::new());
        for member in self.members.iter().filter(|member| rows.contains(&member.stage.name)) {
            match member.taken_in {
                Some(round) => reached.rounds[round as usize].push(member.object),
                None if member.is_result => reached.results.push(member.object),
                None if self.taken_keys.is_suspect(member) => reached.suspects.push(member.object),
                None => {}
            }
        }
        let lists = reached.rounds.iter_mut().chain([&mut reached.results, &mut reached.suspects]);
        for names in lists {
            names.sort_unstable();
        }
        reached
    }

    fn add(&mut self, row: &IndexRow, archive: Option<usize>) -> Result<usize, Error> {
        let name = digest(row.object);
        if let Some(archive) = archive {
            self.rows[archive].insert(name);
        }
        // A member gets its own verdict, so it must not also be reported as a lookalike.
        for (lookalikes, rows) in self.lookalikes.iter_mut().zip(&mut self.rows) {
            if lookalikes.remove(&row.object) {
                rows.insert(name);
            }
        }
        let at = *self.positions.entry(name).or_insert(self.members.len());
        match self.members.get_mut(at) {
            Some(member) => member.learn(row),
            None => self.members.push(FamilyMember::new(row, &self.labels)),
        }
        if at < MEMBERS_MAX { Ok(at) } else { Err(too_many()) }
    }

    fn take_member(&mut self, at: usize) -> Result<(), Error> {
        self.taken += usize::from(self.members[at].taken_in.is_none());
        self.members[at].taken_in.get_or_insert(self.round);
        if self.taken <= TAKEN_MAX { Ok(()) } else { Err(too_many()) }
    }

    /// Returns what to look up for the members that this round has taken.
    fn end_round(&mut self) -> Vec<LookupKey> {
        // With more than `KEYS_MAX` keys, the next round reads all rows. So does every round in files of 0.4.0, whose
        // filter has no keys.
        let mut keys = BTreeSet::new();
        for member in self.members.iter().filter(|it| it.taken_in == Some(self.round)) {
            if self.taken_keys.add(member) && keys.len() <= KEYS_MAX {
                keys.extend(member.keys());
            }
        }
        self.round += 1;
        keys.into_iter().collect()
    }

    fn gather(&mut self, archive: usize, keys: Vec<LookupKey>) -> Result<(), Error> {
        let mut search = self.archives[archive].search(&Query::everywhere())?.with_erased().narrowed_to(keys);
        let no_labels = Details::default();
        while let Some(row) = search.next_row()? {
            let candidate = FamilyMember::new(&row, &no_labels);
            if self.taken_keys.is_linked(&candidate) || self.positions.contains_key(&candidate.stage.name) {
                self.add(&row, Some(archive))?;
            } else if self.taken_keys.is_suspect(&candidate) && self.lookalikes[archive].len() < LOOKALIKES_MAX {
                self.lookalikes[archive].insert(row.object);
            }
        }
        self.damage[archive].extend(search.damage().clone());
        Ok(())
    }

    fn judge(&mut self) -> Result<(), Error> {
        let pictures = Pictures::new(&self.members);
        let results = pictures.results(&self.taken_keys.ids);
        let stages = Vec::from_iter((0..self.members.len()).map(|at| pictures.is_taken(at)));
        for (at, (is_stage, is_result)) in stages.into_iter().zip(results).enumerate() {
            self.members[at].is_result = is_result;
            if is_stage || is_result && self.takes_results {
                self.take_member(at)?;
            }
        }
        Ok(())
    }
}

impl TakenKeys {
    /// Returns whether anything is new.
    fn add(&mut self, member: &FamilyMember) -> bool {
        let stage = &member.stage;
        if stage.modified != 0 {
            self.sources.insert(digest((member.first_sender, stage.modified)));
        }
        self.checksums.insert(member.object.checksum());
        let records_before = self.records.len();
        self.records.extend(member.stage_records().map(|entry| digest((member.object.cluster().0, entry.index))));
        (self.records.len() > records_before)
            | self.contents.insert(stage.content)
            | self.ids.insert(stage.id)
            | (stage.original != 0 && self.ids.insert(stage.original))
            | (stage.input != 0 && self.inputs.insert(stage.input))
            | (stage.input != 0 && stage.is_forward() && self.forwarded.insert(stage.input))
    }

    fn is_linked(&self, member: &FamilyMember) -> bool {
        let stage = &member.stage;
        [stage.id, stage.original].iter().any(|id| self.ids.contains(id))
            || self.has_input_of(member)
            || self.inputs.contains(&stage.id) && self.contents.contains(&stage.content)
    }

    fn is_suspect(&self, member: &FamilyMember) -> bool {
        member.stage.input != 0 && self.sources.contains(&digest((member.first_sender, member.stage.modified)))
            || self.checksums.contains(&member.object.checksum())
            || self.has_input_of(member)
    }

    /// Whether the member's input may be a taken image, by label or by record. After a restore, either may mean another
    /// image.
    fn has_input_of(&self, member: &FamilyMember) -> bool {
        let record = member.records.and_then(|records| records.input);
        self.ids.contains(&member.stage.input)
            || self.forwarded.contains(&member.stage.input)
            || record.is_some_and(|entry| self.records.contains(&digest((member.object.cluster().0, entry.index))))
    }
}

fn too_many() -> Error {
    Error::Refused(format!("that concerns more than {TAKEN_MAX} images: take one range of time after the other"))
}
