//! What is left of a replay. The client carries it from one request to the next, as text:
//!
//! ```text
//! CHECKSUM.search_from.before.found.bytes.missed(.gap.length)*
//! ```
//! Each pair is a run of places, whose gap counts from the end of the run before it. The checksum also covers the request, and guards
//! only against mistakes: the cluster judges the rights for each place.

use axum::http::StatusCode;
use heliograph::Query;
use heliograph::administering::replay_plan::ReplayPlan;
use proto::checksum::session_key;
use proto::ids::LogIndex;
use proto::limits::SEQUENCE_MAX;

use crate::shared::limits::REPLAY_RUNS_MAX;
use crate::shared::problem::Problem;

/// The continuation token of a paged replay.
#[derive(Debug, Default, PartialEq)]
pub struct ReplayCursor {
    pub plan: ReplayPlan,
    /// Images from this record on came after the replay began.
    before: u64,
    /// The images missed by earlier requests. `plan.missing` has only those of this one.
    missed_earlier: u64,
}

impl ReplayCursor {
    pub fn from_search(mut query: Query, search_from: u64, before: u64) -> ReplayCursor {
        query.continue_at(search_from);
        query.seen = LogIndex(before.saturating_sub(1));
        ReplayCursor { plan: ReplayPlan::from_search(query, Some(LogIndex(before))), before, missed_earlier: 0 }
    }

    /// `None` unless `encode` wrote the text for the same request.
    pub fn decode(text: &str, request: &str, query: Query) -> Option<ReplayCursor> {
        let (_, text) = text.split_once('.').filter(|(checksum, text)| *checksum == checksum_of(text, request))?;
        let number_of = |digits: &str| digits.parse().ok().filter(|number| *number <= SEQUENCE_MAX);
        let numbers: Vec<u64> = text.split('.').map(number_of).collect::<Option<_>>()?;
        let (&[search_from, before, found, bytes, missed], pairs) = numbers.split_first_chunk()?;
        let mut plan = ReplayPlan::default();
        let mut end = 0;
        for pair in pairs.chunks(2) {
            let &[gap, length @ 1..=u64::MAX] = pair else { return None };
            end = Some(end + gap + length).filter(|end| *end <= SEQUENCE_MAX)?;
            plan.left.push(end - length, end - 1);
        }
        if search_from > 0 {
            plan.search = ReplayCursor::from_search(query, search_from.max(end), before).plan.search;
        }
        plan.bytes = bytes;
        plan.passed = found.saturating_sub(missed + plan.left.count());
        Some(ReplayCursor { plan, before, missed_earlier: missed })
    }

    pub fn encode(&self, request: &str) -> String {
        let search_from = self.plan.search.as_ref().map_or(0, |query| query.first);
        let mut numbers = vec![search_from, self.before, self.found(), self.plan.bytes, self.missed()];
        let mut end = 0;
        for (first, last) in self.plan.left.runs() {
            numbers.extend([first - end, last - first + 1]);
            end = last + 1;
        }
        let text = numbers.iter().map(u64::to_string).collect::<Vec<_>>().join(".");
        format!("{}.{text}", checksum_of(&text, request))
    }

    pub fn found(&self) -> u64 {
        self.plan.left.count() + self.plan.passed + self.missed()
    }

    pub fn missed(&self) -> u64 {
        self.missed_earlier + self.plan.missing.len() as u64
    }
}

pub fn check_size(plan: &ReplayPlan) -> Result<(), Problem> {
    if plan.left.runs().len() <= REPLAY_RUNS_MAX {
        return Ok(());
    }
    let text = format!(
        "the images lie in over {REPLAY_RUNS_MAX} separate runs, so none was replayed: replay shorter ranges of time, or use `helio replay`"
    );
    Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, text))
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
        let mut cursor = ReplayCursor::default();
        for number in 1..=REPLAY_RUNS_MAX as u64 {
            cursor.plan.left.push(number * 10_000, number * 10_000);
        }
        let text = cursor.encode("request");
        assert!(text.len() < REPLAY_BODY_BYTES_MAX - 100);
        assert_eq!(ReplayCursor::decode(&text, "request", Query::default()).as_ref(), Some(&cursor));
        assert_eq!(ReplayCursor::decode(&text[..text.len() - 7], "request", Query::default()), None);
        assert!(check_size(&cursor.plan).is_ok());
        cursor.plan.left.push(1 << 40, 1 << 40);
        assert!(check_size(&cursor.plan).is_err());
    }
}
