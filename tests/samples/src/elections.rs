//! Samples of elections.

use proto::elections::{Election, ElectionCause, HandOverReason};
use proto::ids::{Incarnation, NodeId, Term};
use proto::record::{Record, RecordBody};

const FORMER: NodeId = NodeId(3);

fn election(term: u64, cause: ElectionCause) -> Election {
    Election { term: Term(term), leader: NodeId(2), time_ms: 1_763_803_380_000 + term, cause }
}

/// One of each cause and reason.
pub(super) fn list() -> Vec<Election> {
    let causes = [
        ElectionCause::First,
        ElectionCause::Unknown,
        ElectionCause::Restart,
        ElectionCause::Silence { former: FORMER },
        ElectionCause::Unreachable { former: FORMER },
        ElectionCause::LostMajority,
        ElectionCause::HandOver { former: FORMER, reason: None },
    ];
    let hand_overs = HandOverReason::ALL.map(|reason| ElectionCause::HandOver { former: FORMER, reason: Some(reason) });
    (1..).zip(causes.into_iter().chain(hand_overs)).map(|(term, cause)| election(term, cause)).collect()
}

pub(super) fn records() -> [Record; 3] {
    let election = election(4, ElectionCause::Silence { former: FORMER });
    let far = RecordBody::Far { node: FORMER, incarnation: Incarnation(3), far: true };
    [RecordBody::Timeline { id: 7, directory: 0, election: Some(election) }, RecordBody::Elected { election }, far]
        .map(|body| Record::new(election.time_ms, election.time_ms, body))
}
