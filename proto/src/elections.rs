//! Who won an election, when, and why there was one. See `docs/design/consensus.md#elections`.

use wire_derive::Wire;

use crate::ids::{NodeId, Term};

/// Elections that a cluster remembers.
pub const ELECTIONS_MAX: usize = 100;

/// The beginning of a term, as its leader tells it. No decision depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
#[wire(table = ids::Election)]
pub struct Election {
    /// The term that began.
    pub term: Term,
    /// The winner.
    pub leader: NodeId,
    /// When it began to serve, in milliseconds since 1970 by its own clock.
    pub time_ms: u64,
    /// Why there was an election.
    #[wire(parts(cause, former, reason))]
    pub cause: ElectionCause,
}

/// Why there was an election, as far as its winner knows. `former` is the last leader that the winner knew.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ElectionCause {
    /// Also stands for a cause that only a later version knows.
    #[default]
    Unknown,
    /// The log was empty.
    First,
    /// The winner had heard of no leader since its process started.
    Restart,
    /// The winner heard nothing of the leader for an election timeout.
    Silence {
        /// That leader.
        former: NodeId,
    },
    /// The leader's connection ended, and a new one was refused.
    Unreachable {
        /// That leader.
        former: NodeId,
    },
    /// The winner had led before, until most voters stopped following it.
    LostMajority,
    /// The leader asked a voter to take over.
    HandOver {
        /// That leader.
        former: NodeId,
        /// Only the voter that was asked learns it.
        reason: Option<HandOverReason>,
    },
}

/// Why a leader asks another voter to take over. The numbers are stored and sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandOverReason {
    /// Its process was asked to end.
    Shutdown = 1,
    /// Its log is damaged on disk.
    LogDamaged = 2,
    /// Its disk has no space for the log.
    LogFull = 3,
    /// Another node gets its vote.
    Retiring = 4,
    /// It is much slower than the others.
    Slow = 5,
    /// The other voter reaches nodes that it does not.
    PartlyCutOff = 6,
}

impl ElectionCause {
    /// The leader that the election replaced, if the cause names one.
    pub fn former(self) -> Option<NodeId> {
        match self {
            Self::Silence { former } | Self::Unreachable { former } | Self::HandOver { former, .. } => Some(former),
            Self::Unknown | Self::First | Self::Restart | Self::LostMajority => None,
        }
    }

    /// The fields `cause`, `former` and `reason` of the schema.
    pub(crate) fn to_fields(self) -> (u8, u64, u8) {
        let (code, reason) = match self {
            Self::Unknown => (0, None),
            Self::First => (1, None),
            Self::Restart => (2, None),
            Self::Silence { .. } => (3, None),
            Self::Unreachable { .. } => (4, None),
            Self::LostMajority => (5, None),
            Self::HandOver { reason, .. } => (6, reason),
        };
        (code, self.former().map_or(0, |former| former.0), reason.map_or(0, HandOverReason::code))
    }

    /// The inverse of `to_fields`.
    pub(crate) fn from_fields(code: u8, former: NodeId, reason: u8) -> ElectionCause {
        match code {
            1 => Self::First,
            2 => Self::Restart,
            3 => Self::Silence { former },
            4 => Self::Unreachable { former },
            5 => Self::LostMajority,
            6 => Self::HandOver { former, reason: HandOverReason::from_code(reason) },
            _ => Self::Unknown,
        }
    }
}

impl HandOverReason {
    /// All variants.
    pub const ALL: [HandOverReason; 6] =
        [Self::Shutdown, Self::LogDamaged, Self::LogFull, Self::Retiring, Self::Slow, Self::PartlyCutOff];

    /// Its number, which is never 0.
    pub fn code(self) -> u8 {
        self as u8
    }

    /// The reason with that number, if this version knows it.
    pub fn from_code(code: u8) -> Option<HandOverReason> {
        Self::ALL.into_iter().find(|reason| reason.code() == code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cause_and_reason_of_a_later_version_are_read_as_unknown() {
        let former = NodeId(2);
        assert_eq!(ElectionCause::from_fields(200, former, 0), ElectionCause::Unknown);
        assert_eq!(ElectionCause::from_fields(6, former, 200), ElectionCause::HandOver { former, reason: None });
    }
}
