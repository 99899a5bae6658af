//! What is left of a replay. The client carries it from one request to the next, as text:
//!
//! ```text
//! CHECKSUM.search_from.before.found.bytes.missed(.gap.length)*
//! ```
//! Each pair is a run of places, whose gap counts from the end of the run before it. The checksum also covers the request, and guards
//! only against mistakes: the cluster judges the rights for each place.

use std::collections::VecDeque;
use std::ops::Range;

use axum::http::StatusCode;
use proto::checksum::session_key;
use proto::ids::InboxSeq;
use proto::limits::SEQUENCE_MAX;
use proto::pools::PLACES_MAX;

use crate::shared::limits::REPLAY_RUNS_MAX;
use crate::shared::problem::Problem;

/// See the top of this file.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    /// The place at which the search goes on; `None` once all images are found.
    pub search_from: Option<u64>,
    /// Images from this record on came after the replay began.
    pub before: u64,
    pub found: u64,
    pub bytes: u64,
    pub missed: u64,
    runs: VecDeque<Range<u64>>, // still to be forwarded: ascending, and none is empty
}

impl Plan {
    /// For the images that are found before this record.
    pub fn of_search(before: u64) -> Plan {
        Plan { search_from: Some(1), before, ..Plan::default() }
    }

    /// `None` unless `encode` wrote the text for the same request.
    pub fn decode(text: &str, request: &str) -> Option<Plan> {
        let (_, text) = text.split_once('.').filter(|(checksum, text)| *checksum == checksum_of(text, request))?;
        let number_of = |digits: &str| digits.parse().ok().filter(|number| *number <= SEQUENCE_MAX);
        let numbers: Vec<u64> = text.split('.').map(number_of).collect::<Option<_>>()?;
        let (&[search_from, before, found, bytes, missed], pairs) = numbers.split_first_chunk()?;
        let mut runs = VecDeque::new();
        let mut end = 0;
        for pair in pairs.chunks(2) {
            let &[gap, length @ 1..=u64::MAX] = pair else { return None };
            end = Some(end + gap + length).filter(|end| *end <= SEQUENCE_MAX)?;
            runs.push_back(end - length..end);
        }
        let search_from = (search_from > 0).then_some(search_from.max(end));
        Some(Plan { search_from, before, found, bytes, missed, runs })
    }

    pub fn encode(&self, request: &str) -> String {
        let mut numbers = vec![self.search_from.unwrap_or(0), self.before, self.found, self.bytes, self.missed];
        let mut end = 0;
        for run in &self.runs {
            numbers.extend([run.start - end, run.end - run.start]);
            end = run.end;
        }
        let text = numbers.iter().map(u64::to_string).collect::<Vec<_>>().join(".");
        format!("{}.{text}", checksum_of(&text, request))
    }

    /// Adds a place after all others.
    pub fn push(&mut self, place: u64) -> Result<(), Problem> {
        match self.runs.back_mut() {
            Some(run) if run.end == place => run.end += 1,
            _ => self.runs.push_back(place..place + 1),
        }
        if self.runs.len() <= REPLAY_RUNS_MAX {
            return Ok(());
        }
        let text = format!(
            "the images lie in over {REPLAY_RUNS_MAX} separate runs, so none was replayed: replay shorter ranges of time, or use `helio replay`"
        );
        Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, text))
    }

    /// How many places are still to be forwarded.
    pub fn left(&self) -> u64 {
        self.runs.iter().map(|run| run.end - run.start).sum()
    }

    /// The first of them.
    pub fn batch(&self) -> Vec<InboxSeq> {
        self.runs.iter().cloned().flatten().take(PLACES_MAX).map(InboxSeq).collect()
    }

    /// All places up to this one are forwarded.
    pub fn pass(&mut self, upto: u64) {
        let passed = self.runs.partition_point(|run| run.end - 1 <= upto);
        self.runs.drain(..passed);
        if let Some(run) = self.runs.front_mut() {
            run.start = run.start.max(upto + 1);
        }
    }

    /// The image at this place cannot be forwarded.
    pub fn miss(&mut self, place: u64) {
        let Some(at) = self.runs.iter().position(|run| run.contains(&place)) else { return };
        let run = self.runs.remove(at).expect("it was just found");
        for part in [place + 1..run.end, run.start..place].into_iter().filter(|part| !part.is_empty()) {
            self.runs.insert(at, part);
        }
        self.missed += 1;
    }
}

fn checksum_of(text: &str, request: &str) -> String {
    format!("{:016x}", session_key(request, text) as u64)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::shared::limits::REPLAY_BODY_BYTES_MAX;

    #[test]
    fn largest_plan_fits_into_a_request_and_comes_back_whole() {
        let mut plan = Plan::default();
        (1..=REPLAY_RUNS_MAX as u64).for_each(|number| plan.push(number * 10_000).unwrap());
        let text = plan.encode("request");
        assert!(text.len() < REPLAY_BODY_BYTES_MAX - 100);
        assert_eq!(Plan::decode(&text, "request").as_ref(), Some(&plan));
        assert_eq!(Plan::decode(&text[..text.len() - 7], "request"), None);
        assert!(plan.push(1 << 40).is_err());
    }
}
