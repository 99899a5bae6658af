//! Whether a cluster keeps its promise now, what it would survive, and whether a node may be stopped.
//!
//! All of it follows from what the nodes say about themselves, without a clock or a socket. A copy or a vote that is in doubt does not
//! count. Every key may read the result, so it names no inbox.

mod findings;
mod margin;
mod refused;
mod trouble;
mod verdict;
mod words;

use proto::client::NodeStatus;
use proto::condition::Condition;

pub use self::findings::Findings;
pub use self::margin::{Obstacle, Survives};
pub use self::refused::Refused;
pub use self::trouble::{Slowness, State, Trouble};
pub use self::verdict::AUTHORITY_DAYS;

/// The verdict on a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// That of the worst trouble.
    pub state: State,
    /// The worst first.
    pub troubles: Vec<Trouble>,
    /// Which further losses it would survive.
    pub survives: Survives,
    /// Why senders were refused lately, the most frequent reason first. It has no part in `state`: any client can
    /// cause it, and must not hold up those who wait for a healthy cluster.
    pub refused: Vec<Refused>,
}

impl Health {
    /// Judges the answers of the nodes. All members were asked, so those that are missing count as silent.
    pub fn of(answers: &[(NodeStatus, Condition)]) -> Health {
        Health::judge(&Findings::new(answers.iter().map(|(status, condition)| (status, condition))))
    }

    /// Judges the answers together with what else the asker has found out.
    pub fn judge(findings: &Findings<'_>) -> Health {
        let troubles = verdict::troubles(findings);
        let state = troubles.first().map_or(State::Healthy, Trouble::state);
        Health { state, troubles, survives: Survives::of(findings), refused: Refused::all_of(findings) }
    }
}

/// Whether a client that does well elsewhere may return to this node: it has caught up, and is neither down nor slow.
/// If it loses large packets with several nodes, it probably loses those of clients, too.
#[doc(hidden)]
pub fn is_fit(status: &NodeStatus, condition: &Condition) -> bool {
    status.ring.member(status.node).is_none_or(|member| member.up)
        && !status.slow.contains(&status.node)
        && !condition.is_catching_up
        && condition.small_packets.len() < 2
}

#[cfg(test)]
#[path = "health/health_test.rs"]
mod tests;
