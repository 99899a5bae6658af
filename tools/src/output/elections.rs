//! An election, in words and as JSON.

use proto::elections::{Election, ElectionCause, HandOverReason};
use serde_json::{Value, json};

/// Why there was an election.
pub fn text_of_cause(cause: ElectionCause) -> String {
    match cause {
        ElectionCause::Unknown => "unknown".to_owned(),
        ElectionCause::First => "the cluster's first election".to_owned(),
        ElectionCause::Restart => "a restart, with no leader heard since".to_owned(),
        ElectionCause::Silence { former } => format!("silence of {former}"),
        ElectionCause::Unreachable { former } => format!("silence of {former}, which refused connections"),
        ElectionCause::LostMajority => "silence of most voters, which had ended its own term".to_owned(),
        ElectionCause::HandOver { former, reason: None } => format!("a hand-over by {former}, for an unknown reason"),
        ElectionCause::HandOver { former, reason: Some(reason) } => {
            format!("a hand-over by {former}, {}", words_of(reason).clause)
        }
    }
}

/// What is not known is null.
pub fn json_of(election: &Election) -> Value {
    let (cause, reason) = match election.cause {
        ElectionCause::Unknown => (None, None),
        ElectionCause::First => (Some("first"), None),
        ElectionCause::Restart => (Some("restart"), None),
        ElectionCause::Silence { .. } => (Some("silence"), Some("timeout")),
        ElectionCause::Unreachable { .. } => (Some("silence"), Some("unreachable")),
        ElectionCause::LostMajority => (Some("silence"), Some("lost-majority")),
        ElectionCause::HandOver { reason, .. } => (Some("hand-over"), reason.map(|reason| words_of(reason).name)),
    };
    json!({
        "term": election.term.0, "leader": election.leader.0, "time_ms": election.time_ms, "cause": cause,
        "reason": reason, "former": election.cause.former().map(|former| former.0),
        "text": text_of_cause(election.cause),
    })
}

struct ReasonWords {
    /// For programs.
    name: &'static str,
    /// Follows the name of the former leader.
    clause: &'static str,
}

fn words_of(reason: HandOverReason) -> ReasonWords {
    let (name, clause) = match reason {
        HandOverReason::Shutdown => ("shutdown", "which was shutting down"),
        HandOverReason::LogDamaged => ("log-damaged", "whose log was damaged"),
        HandOverReason::LogFull => ("log-full", "whose disk had no space for the log"),
        HandOverReason::Retiring => ("retiring", "whose vote went to another node"),
        HandOverReason::Slow => ("slow", "which was slow or far away"),
        HandOverReason::PartlyCutOff => ("partly-cut-off", "which did not reach all nodes"),
    };
    ReasonWords { name, clause }
}
