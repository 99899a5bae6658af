//! Decides which stage of a picture counts for a query.
//!
//! A picture fits if it meets each *criterion*. Each label of the filter is one, and the newest stage that set that
//! label decides it. A stage has set a label unless its input is archived with the same value.
//!
//! The user may list labels in order of priority, such as `review,verdict`. Together they are one criterion, which uses
//! the first of them that any stage has. The stage that decides this criterion represents the picture; if no stage has
//! a listed label, the newest does. Without a list, the picture is represented by the newest of the stages that match
//! the most labels of the filter.

use proto::query::Query;
use proto::text_matching::is_equivalent;

use crate::row::IndexRow;
use crate::stages::{PictureStage, digest, inputs, newest, pictures};

/// The rank of a stage without any label of a criterion.
const UNLISTED: u32 = u32::MAX;

/// A query, and the labels that choose a stage.
pub struct StageRule<'a> {
    /// At least one.
    criteria: Vec<Criterion<'a>>,
    /// The first criterion is the user's list, or has no labels.
    has_list: bool,
    /// The query without its labels.
    rest: Query,
}

struct Criterion<'a> {
    keys: Vec<&'a str>,
    /// What the query asks of these labels.
    values: Vec<&'a str>,
}

/// What is kept of a row, for one criterion.
#[derive(Clone, Copy)]
pub struct StageCandidate {
    pub stage: PictureStage,
    /// The position of the criterion.
    pub criterion: u16,
    /// The position of the first of the criterion's labels that the row has. Later labels cannot decide for its
    /// picture.
    pub rank: u32,
    /// A digest of that label's value.
    pub value: u64,
    /// The query asks for that value, or for none.
    pub has_value: bool,
    /// Whether the row matches the query, apart from the labels.
    pub fits_rest: bool,
}

impl<'a> StageRule<'a> {
    pub fn new(query: &'a Query, labels: &'a [String]) -> StageRule<'a> {
        let listed = Vec::from_iter(labels.iter().map(String::as_str));
        let others = query.details.labels().filter(|(key, _)| !listed.contains(key));
        let mut criteria =
            Vec::from_iter(others.map(|(key, value)| Criterion { keys: vec![key], values: vec![value] }));
        let has_list = !listed.is_empty() || criteria.is_empty();
        if has_list {
            let values = listed.iter().filter_map(|key| query.details.label(key)).collect();
            criteria.insert(0, Criterion { keys: listed, values });
        }
        let mut rest = query.clone();
        rest.details = query.details.labels().fold(rest.details, |details, (key, _)| details.without_label(key));
        StageRule { criteria, has_list, rest }
    }

    /// Whether a stage from before the time of the query may decide.
    pub fn needs_earlier(&self) -> bool {
        !self.criteria[0].keys.is_empty()
    }

    /// Alternative lists of queries. Any one list finds at least one stage of each matching picture. The queries name
    /// labels, so that the index can skip most rows.
    pub fn prefilters(&self) -> Vec<Vec<Query>> {
        let chosen_by = if self.has_list { &self.criteria[..1] } else { &self.criteria };
        let mut lists = vec![Vec::from_iter(chosen_by.iter().flat_map(|criterion| criterion.queries(&self.rest)))];
        if self.criteria.len() > 1 {
            // A serial number is rare, but the stage that stands for the picture need not have it.
            let selective = self.criteria.iter().filter(|criterion| !criterion.values.is_empty());
            lists.extend(selective.map(|criterion| criterion.queries(&Query::everywhere())));
        }
        lists
    }

    /// The row's candidate for each criterion.
    pub fn candidates(&self, row: &IndexRow) -> impl Iterator<Item = StageCandidate> {
        let details = row.description.details();
        let stage = PictureStage::from_row(row);
        let fits_rest = row.fits(&self.rest);
        self.criteria.iter().zip(0..).map(move |(Criterion { keys, values }, criterion)| {
            let first = keys.iter().zip(0..).find_map(|(key, rank)| Some((rank, details.label(key)?)));
            let has_value = values.iter().all(|wanted| first.is_some_and(|(_, value)| is_equivalent(value, wanted)));
            let rank = first.map_or(UNLISTED, |(rank, _)| rank);
            StageCandidate { stage, criterion, rank, value: digest(first), has_value, fits_rest }
        })
    }

    /// The `PictureStage::name` of each stage that stands for a picture that fits. `candidates` has all stages of its
    /// pictures.
    pub fn choose(&self, mut candidates: Vec<StageCandidate>) -> Vec<u64> {
        candidates.sort_unstable_by_key(|it| (it.criterion, it.stage.order(), it.stage.name));
        // Each criterion has the same stages in the same order.
        let by_criterion = Vec::from_iter(candidates.chunk_by(|one, next| one.criterion == next.criterion));
        let Some(&first) = by_criterion.first() else { return Vec::new() };
        let stages = Vec::from_iter(first.iter().map(|candidate| candidate.stage));
        let pictures = pictures(&stages);
        let mut fits = vec![true; stages.len()];
        for candidates in &by_criterion {
            for at in deciding(candidates, &stages, &pictures) {
                fits[pictures[at]] &= candidates[at].has_value;
            }
        }
        let chosen = if self.has_list {
            deciding(first, &stages, &pictures)
        } else {
            let values = |at: usize| by_criterion.iter().filter(|candidates| candidates[at].has_value).count();
            let mut most = vec![0; stages.len()];
            for (at, &picture) in pictures.iter().enumerate() {
                most[picture] = most[picture].max(values(at));
            }
            newest(&stages, &pictures, |at| values(at) == most[pictures[at]])
        };
        chosen.into_iter().filter(|&at| fits[pictures[at]] && first[at].fits_rest).map(|at| stages[at].name).collect()
    }
}

impl Criterion<'_> {
    /// Queries that together find every row which matches `base` and has the wanted value.
    fn queries(&self, base: &Query) -> Vec<Query> {
        let Some(value) = self.values.first() else { return vec![base.clone()] };
        let with_label = |key: &&str| {
            let mut query = base.clone();
            // If the label exceeds a limit, the wider query serves.
            query.details = query.details.clone().with_worked_label(key, value).unwrap_or(query.details);
            query
        };
        self.keys.iter().map(with_label).collect()
    }
}

/// For each picture, the position of the stage that decides the criterion of these candidates.
fn deciding(candidates: &[StageCandidate], stages: &[PictureStage], pictures: &[usize]) -> Vec<usize> {
    let mut ranks = vec![UNLISTED; stages.len()];
    for (candidate, &picture) in candidates.iter().zip(pictures) {
        ranks[picture] = ranks[picture].min(candidate.rank);
    }
    newest(stages, pictures, |at| {
        let StageCandidate { rank, value, .. } = candidates[at];
        let is_inherited = || inputs(stages, pictures, at).any(|input| candidates[input].value == value);
        rank == ranks[pictures[at]] && (rank == UNLISTED || !is_inherited())
    })
}
