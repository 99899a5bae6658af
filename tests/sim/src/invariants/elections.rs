//! What the log and the state say about elections must be what happened. The nodes' digests show that snapshots keep
//! the list.

use std::collections::BTreeMap;

use logic::group::state::State;
use proto::elections::{ELECTIONS_MAX, Election, ElectionCause};
use proto::ids::NodeId;
use proto::record::RecordBody;

/// What the simulator has seen of a committed entry's term.
pub(crate) struct TermFacts<'a> {
    pub term: u64,
    /// Whether the log begins with an entry of this term.
    pub is_first: bool,
    /// The leader of each term so far.
    pub leaders: &'a BTreeMap<u64, NodeId>,
}

/// Checks each record's effect on the list of elections.
#[derive(Clone, Debug, Default)]
pub(crate) struct ElectionChecks {
    /// All that the cluster was to remember.
    listed: Vec<Election>,
}

impl ElectionChecks {
    /// `state` has just applied the record.
    pub fn after(&mut self, record: &RecordBody, facts: &TermFacts<'_>, state: &State) {
        let election = match record {
            RecordBody::Timeline { election: Some(election), .. } => *election,
            RecordBody::Timeline { election: None, .. } => panic!("{record:?} has no election"),
            _ => return,
        };
        assert_eq!(election.term.0, facts.term, "{election:?} is in another term");
        assert_eq!(Some(&election.leader), facts.leaders.get(&facts.term), "{election:?} names another leader");
        assert_ne!(election.cause, ElectionCause::Unknown, "{election:?}");
        assert_eq!(election.cause == ElectionCause::First, facts.is_first, "{election:?}");
        let has_led = |node: NodeId| facts.leaders.range(..facts.term).any(|(_, leader)| *leader == node);
        assert!(election.cause.former().is_none_or(has_led), "{election:?} names a node that never led");
        assert!(election.cause != ElectionCause::LostMajority || has_led(election.leader), "{election:?}");
        self.listed.push(election);
        let kept = &self.listed[self.listed.len().saturating_sub(ELECTIONS_MAX)..];
        assert_eq!(Vec::from_iter(state.elections().all()), kept, "after {record:?}");
    }
}
