//! Groups rows into pictures, by union-find. A worker that passes an image on makes a new row with the same bytes:
//! another *stage* of the same *picture*.
//!
//! Equal bytes prove nothing, since a fixed camera repeats them. Neither does an equal id, since a restored cluster
//! reuses ids.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use proto::ids::ImageId;

use crate::row::IndexRow;

/// What relates a row to others. Names and ids are digests, which hold only within a process, and 0 stands for none.
#[derive(Clone, Copy, Debug)]
pub struct PictureStage {
    /// A digest of cluster, length and checksum.
    pub content: u64,
    pub name: u64,
    pub id: u64,
    pub original: u64,
    pub input: u64,
    pub modified: u64,
    pub accepted_s: u64,
    pub place: u64,
}

impl PictureStage {
    pub fn from_row(row: &IndexRow) -> PictureStage {
        let cluster = row.object.cluster().0;
        let of_id = |id: Option<ImageId>| id.map_or(0, |id| digest((cluster, id)));
        PictureStage {
            content: digest((cluster, row.bytes, row.object.checksum())),
            name: digest(row.object),
            id: of_id(Some(row.object.image())),
            original: of_id(row.original),
            input: of_id(row.input()),
            modified: row.description.details().modified_ns().map_or(0, digest),
            accepted_s: row.object.accepted_s() as u64,
            place: row.place,
        }
    }

    /// Whether it is known to have the bytes of another image.
    pub fn is_forward(&self) -> bool {
        self.original != 0 && self.original != self.id
    }

    /// The order that `pictures` needs.
    pub fn order(&self) -> [u64; 3] {
        [self.content, self.id, self.accepted_s]
    }
}

/// A hash that is valid only within this process. Never 0.
pub fn digest(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish().max(1)
}

/// For each stage, the index of its picture's union-find root. `stages` must be sorted by `PictureStage::order`.
pub fn pictures(stages: &[PictureStage]) -> Vec<usize> {
    let mut roots = Vec::from_iter(0..stages.len());
    let mut forwards = HashMap::new();
    for (at, stage) in stages.iter().enumerate() {
        if stage.is_forward() {
            // Each use of the original's id begins another picture. Its forwards inherit the file's time.
            let originals = earlier(stages, stage, stage.original);
            let first = forwards.entry((stage.content, stage.original, stage.modified, originals.len())).or_insert(at);
            union(&mut roots, at, *first);
            if let Some(original) = originals.last().filter(|other| stages[*other].modified == stage.modified) {
                union(&mut roots, at, original);
            }
        }
        // Rows without an original are joined by the label `input`, but only if exactly one earlier row has that id and
        // these bytes. If a restore has left two, the label could mean either.
        let inputs = earlier(stages, stage, stage.input);
        if inputs.len() == 1
            && stages[inputs.start].modified == stage.modified
            && (stage.original == 0 || stage.is_forward() && stages[inputs.start].original == 0)
        {
            union(&mut roots, at, inputs.start);
        }
    }
    (0..stages.len()).map(|at| find_root(&mut roots, at)).collect()
}

/// For each of the `pictures`, the position of its newest stage among those that may count.
pub fn newest(stages: &[PictureStage], pictures: &[usize], may_count: impl Fn(usize) -> bool) -> Vec<usize> {
    let candidates = Vec::from_iter((0..stages.len()).filter(|at| may_count(*at)));
    // Times are whole seconds, and places compare only within a pool. So what a stage was made of comes before it.
    let mut is_source = vec![false; stages.len()];
    let mut open = candidates.clone();
    while let Some(at) = open.pop() {
        let stage = &stages[at];
        for source in earlier(stages, stage, stage.input).chain(earlier(stages, stage, stage.original)) {
            if source != at && pictures[source] == pictures[at] && !is_source[source] {
                is_source[source] = true;
                open.push(source);
            }
        }
    }
    // If two stages of one second were not made from each other, the higher place is the later one.
    let rank = |at: usize| (stages[at].accepted_s, !is_source[at], stages[at].place);
    let mut newest = vec![None; stages.len()];
    for at in candidates {
        if newest[pictures[at]].is_none_or(|other| rank(other) < rank(at)) {
            newest[pictures[at]] = Some(at);
        }
    }
    newest.into_iter().flatten().collect()
}

/// The other stages of its picture that the label `input` of the stage `at` names.
pub fn inputs(stages: &[PictureStage], pictures: &[usize], at: usize) -> impl Iterator<Item = usize> {
    earlier(stages, &stages[at], stages[at].input).filter(move |input| *input != at && pictures[*input] == pictures[at])
}

/// The stages with this id that have the bytes of `stage`, and were not accepted after it.
fn earlier(stages: &[PictureStage], stage: &PictureStage, id: u64) -> std::ops::Range<usize> {
    let start = stages.partition_point(|other| other.order() < [stage.content, id, 0]);
    start..stages.partition_point(|other| other.order() <= [stage.content, id, stage.accepted_s])
}

fn union(roots: &mut [usize], one: usize, other: usize) {
    let one = find_root(roots, one);
    roots[one] = find_root(roots, other);
}

fn find_root(roots: &mut [usize], mut at: usize) -> usize {
    while roots[at] != at {
        roots[at] = roots[roots[at]];
        at = roots[at];
    }
    at
}
