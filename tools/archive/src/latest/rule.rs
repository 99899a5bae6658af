//! Which stage of a picture counts.
//!
//! The user lists labels, such as `review,verdict`. The first of them that any stage has is the picture's, and the
//! newest stage that set it counts. A stage has set a label unless its input is archived with the same value. A
//! picture without any of these labels counts by its last stage.

use proto::finding::Query;
use proto::spelling::is_equivalent;

use crate::row::Row;
use crate::stages::{Stage, digest, inputs, newest, pictures};

/// The rank of a stage without any of the listed labels.
const UNLISTED: u32 = u32::MAX;

/// A query, and the labels that choose a stage.
pub struct Rule<'a> {
    labels: &'a [String],
    values: Vec<&'a str>, // what the query asks of these labels
    rest: Query,          // all else that it asks
}

/// What is kept of a row.
#[derive(Clone, Copy)]
pub struct Candidate {
    pub stage: Stage,
    /// The position of the first listed label that it has. Later ones cannot be its picture's.
    pub rank: u32,
    /// A digest of that label's value.
    pub value: u64,
    pub fits: bool,
    /// It does not have one of the other labels of the query, with any value.
    pub lacks_label: bool,
}

/// What `choose` finds.
pub struct Choice {
    /// The `Stage::name` of each stage that counts and fits.
    pub names: Vec<u64>,
    /// See `Latest::hidden`.
    pub hidden: u64,
}

impl<'a> Rule<'a> {
    pub fn new(query: &'a Query, labels: &'a [String]) -> Rule<'a> {
        let mut rest = query.clone();
        rest.details = labels.iter().fold(rest.details, |details, key| details.without_label(key));
        Rule { labels, values: labels.iter().filter_map(|key| query.details.label(key)).collect(), rest }
    }

    /// Each row that fits is found by one of these. They name labels, so that the index can skip most rows.
    pub fn queries(&self) -> Vec<Query> {
        let Some(value) = self.values.first() else { return vec![self.rest.clone()] };
        let with_label = |key: &String| {
            let mut query = self.rest.clone();
            // If the label exceeds a limit, the wider query serves.
            query.details = query.details.clone().with_worked_label(key, value).unwrap_or(query.details);
            query
        };
        self.labels.iter().map(with_label).collect()
    }

    pub fn candidate(&self, row: &Row) -> Candidate {
        let details = row.description.details();
        let first = self.labels.iter().zip(0..).find_map(|(key, rank)| Some((rank, details.label(key)?)));
        let has_value = |wanted: &&str| first.is_some_and(|(_, value)| is_equivalent(value, wanted));
        Candidate {
            stage: Stage::of(row),
            rank: first.map_or(UNLISTED, |(rank, _)| rank),
            value: digest(first),
            fits: row.fits(&self.rest) && self.values.iter().all(has_value),
            lacks_label: self.rest.details.labels().any(|(key, _)| details.label(key).is_none()),
        }
    }
}

/// `candidates` has all stages of its pictures.
pub fn choose(mut candidates: Vec<Candidate>) -> Choice {
    candidates.sort_unstable_by_key(|candidate| candidate.stage.order());
    let stages = Vec::from_iter(candidates.iter().map(|candidate| candidate.stage));
    let pictures = pictures(&stages);
    let mut ranks = vec![UNLISTED; stages.len()];
    let mut has_match = vec![false; stages.len()];
    for (candidate, &picture) in candidates.iter().zip(&pictures) {
        ranks[picture] = ranks[picture].min(candidate.rank);
        has_match[picture] |= candidate.fits;
    }
    let may_count = |at: usize| {
        let Candidate { rank, value, .. } = candidates[at];
        let is_inherited = || inputs(&stages, &pictures, at).any(|input| candidates[input].value == value);
        rank == ranks[pictures[at]] && (rank == UNLISTED || !is_inherited())
    };
    let mut choice = Choice { names: Vec::new(), hidden: 0 };
    for at in newest(&stages, &pictures, may_count) {
        if candidates[at].fits {
            choice.names.push(stages[at].name);
        } else if candidates[at].lacks_label && has_match[pictures[at]] {
            choice.hidden += 1;
        }
    }
    choice
}
