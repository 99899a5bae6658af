//! What a node will do at its next start, as far as its identity, vote and log decide it.

use std::fmt;

use crate::group::log::vote::LogLoss;
use crate::group::log::{LogFinding, LogVerdict};

/// What a node will do at its next start, as far as its identity, vote and log decide it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecoveryPlan {
    /// There is no identity yet: the node waits for the other initial members.
    Bootstrap,
    /// The node serves.
    Serve,
    /// The node drops a last round that never finished, hence was never acknowledged, and serves.
    DropTornRound(LogFinding),
    /// The node keeps the intact entries, and recovers the lost ones from the others before it votes again. Without a
    /// finding, the repair began at an earlier start.
    RepairFromPeers(LogLoss, Option<LogFinding>),
    /// The node refuses to start, and changes nothing.
    Refuse(String),
}

impl RecoveryPlan {
    /// One word, for scripts.
    pub fn name(&self) -> &'static str {
        match self {
            RecoveryPlan::Bootstrap => "empty",
            RecoveryPlan::Serve => "clean",
            RecoveryPlan::DropTornRound(_) => "torn",
            RecoveryPlan::RepairFromPeers(LogLoss::Corruption, _) => "rot",
            RecoveryPlan::RepairFromPeers(..) => "uncertain",
            RecoveryPlan::Refuse(_) => "refuses",
        }
    }

    /// The evidence for it in the log.
    pub fn evidence(&self) -> Option<&LogFinding> {
        match self {
            RecoveryPlan::DropTornRound(finding) | RecoveryPlan::RepairFromPeers(_, Some(finding)) => Some(finding),
            _ => None,
        }
    }
}

/// The state of the log, and what the node will do.
impl fmt::Display for RecoveryPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let repairs = "the node will start with the intact entries, and recover the lost ones from the others before \
                     it votes again";
        match self {
            RecoveryPlan::Bootstrap => f.write_str("empty: the node will wait for the other initial members"),
            RecoveryPlan::Serve => f.write_str("clean: the node will start"),
            RecoveryPlan::DropTornRound(_) => f.write_str(
                "torn: the last round never finished, hence was never acknowledged; the node will drop it and start",
            ),
            RecoveryPlan::RepairFromPeers(LogLoss::Corruption, _) => {
                write!(f, "rot: durable entries are damaged or missing; {repairs}")
            }
            RecoveryPlan::RepairFromPeers(..) => {
                write!(f, "uncertain: the last round may have been acknowledged and is incomplete; {repairs}")
            }
            RecoveryPlan::Refuse(text) => write!(f, "the node will refuse to start: {text}"),
        }
    }
}

/// The plan for a log with that judgement, and with `loss` in the vote file.
pub(crate) fn for_log(judgement: LogVerdict, loss: LogLoss) -> RecoveryPlan {
    match (judgement, loss) {
        (LogVerdict::Uncertain(finding) | LogVerdict::Corrupt(finding), loss) => {
            RecoveryPlan::RepairFromPeers(loss, Some(finding))
        }
        (LogVerdict::Clean | LogVerdict::Torn(_), LogLoss::Uncertain | LogLoss::Corruption) => {
            RecoveryPlan::RepairFromPeers(loss, None)
        }
        (LogVerdict::Torn(finding), LogLoss::Nothing) => RecoveryPlan::DropTornRound(finding),
        (LogVerdict::Clean, LogLoss::Nothing) => RecoveryPlan::Serve,
    }
}
