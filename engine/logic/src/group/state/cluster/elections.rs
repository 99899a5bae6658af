//! Remembers the latest elections, so that every node can tell them after their records have left the log.

use std::collections::VecDeque;

use proto::elections::{ELECTIONS_MAX, Election};
use proto::ids::Term;

/// The latest elections whose winners have committed a record.
#[derive(Clone, Debug, Default)]
pub struct ElectionList {
    /// Strictly ascending by term; at most `ELECTIONS_MAX`.
    list: VecDeque<Election>,
}

impl ElectionList {
    /// Restores the list from a snapshot.
    pub(crate) fn restore(list: Vec<Election>) -> ElectionList {
        ElectionList { list: list.into() }
    }

    /// The oldest first.
    pub fn all(&self) -> impl DoubleEndedIterator<Item = Election> {
        self.list.iter().copied()
    }

    /// Whether it has neither this term nor a later one.
    fn ends_before(&self, term: Term) -> bool {
        self.list.back().is_none_or(|last| last.term < term)
    }

    /// Adds an election, unless its term is known or over.
    pub(crate) fn add(&mut self, election: Election) {
        if !self.ends_before(election.term) {
            return;
        }
        if self.list.len() == ELECTIONS_MAX {
            self.list.pop_front();
        }
        self.list.push_back(election);
    }
}

#[cfg(test)]
mod tests {
    use proto::elections::ElectionCause;
    use proto::ids::NodeId;

    use super::*;

    #[test]
    fn each_term_is_listed_once_and_the_oldest_are_forgotten() {
        let mut elections = ElectionList::default();
        let last = ELECTIONS_MAX as u64 + 5;
        for term in (1..=last).chain([last, 3]) {
            elections.add(Election { term: Term(term), leader: NodeId(1), time_ms: 0, cause: ElectionCause::Restart });
        }
        assert_eq!(Vec::from_iter(elections.all().map(|election| election.term.0)), Vec::from_iter(6..=last));
    }
}
