//! Whether a cluster keeps its promise now, what it would survive, and whether a node may be stopped.
//!
//! All of it follows from what the nodes say about themselves, without a clock or a socket. A copy or a vote that is in
//! doubt does not count. Every key may read the result, so it names no inbox.

mod bottleneck;
mod fault_tolerance;
mod issue;
mod observations;
mod refusal_counts;
mod removal;
mod verdict;
mod wording;

use proto::client::NodeStatus;
use proto::condition::NodeCondition;

pub use self::bottleneck::Bottleneck;
pub use self::fault_tolerance::FaultTolerance;
#[doc(hidden)]
pub use self::fault_tolerance::StopBlocker;
pub use self::issue::{HealthIssue, HealthState, SlowCause};
#[doc(hidden)]
pub use self::observations::Observations;
pub use self::refusal_counts::RefusalCount;
#[doc(hidden)]
pub use self::removal::fewer_copies_without;
#[doc(hidden)]
pub use self::verdict::AUTHORITY_DAYS;
#[doc(hidden)]
pub use self::wording::{rate_text, time_text};

/// The verdict on a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// The state of the worst issue.
    pub state: HealthState,
    /// The health issues, the worst first.
    pub troubles: Vec<HealthIssue>,
    /// Which further losses it would survive.
    pub survives: FaultTolerance,
    /// Why requests were refused lately, the most frequent reason first. It has no part in `state`: any client can
    /// cause it, and must not hold up those who wait for a healthy cluster.
    pub refused: Vec<RefusalCount>,
    /// What has limited the rate in the last seconds, if images have queued. It has no part in `state` either.
    pub bottleneck: Option<Bottleneck>,
}

impl Health {
    /// Judges the answers of the nodes. All members were asked, so those that are missing count as silent.
    pub fn from_reports(answers: &[(NodeStatus, NodeCondition)]) -> Health {
        Health::from_observations(&Observations::new(answers.iter().map(|(status, condition)| (status, condition))))
    }

    /// Judges the answers together with what else the asker has found out.
    #[doc(hidden)]
    pub fn from_observations(observations: &Observations<'_>) -> Health {
        let issues = verdict::issues(observations);
        let state = issues.first().map_or(HealthState::Healthy, HealthIssue::state);
        Health {
            state,
            troubles: issues,
            survives: FaultTolerance::from_observations(observations),
            refused: RefusalCount::collect(observations),
            bottleneck: if state == HealthState::Stopped { None } else { observations.bottleneck() },
        }
    }
}

/// Whether a client may fail back to this node: the node has caught up, and is neither down nor slow. If it loses large
/// packets with several nodes, it probably loses those of clients, too.
#[doc(hidden)]
pub fn is_ready_for_clients(status: &NodeStatus, condition: &NodeCondition) -> bool {
    status.ring.member(status.node).is_none_or(|member| member.up)
        && !status.slow.contains(&status.node)
        && !condition.is_catching_up
        && condition.small_packets.len() < 2
}

#[cfg(test)]
#[path = "health/health_test.rs"]
mod tests;
