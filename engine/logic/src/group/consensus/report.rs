//! Passes raft's log messages on to `tracing`: warnings unchanged, information as debug lines, and nothing below,
//! because raft formats each message that it sends.

use std::fmt::{self, Write};

use proto::ids::NodeId;
use raft::{Raft, StateRole, Storage};
use slog::{Drain, KV, Key, Level, Logger, Never, OwnedKVList, Record, Serializer};

use super::role::RaftRole;

/// A logger for raft that writes to `tracing`.
pub fn logger() -> Logger {
    Logger::root(ToTracing, slog::o!())
}

/// Our name for raft's role. Its pre-candidate is a candidate here: it knows no leader and asks for votes.
pub fn kind_of(role: StateRole) -> RaftRole {
    match role {
        StateRole::Follower => RaftRole::Follower,
        StateRole::PreCandidate | StateRole::Candidate => RaftRole::Candidate,
        StateRole::Leader => RaftRole::Leader,
    }
}

/// The leader that raft knows.
pub fn leader_of(raft: &Raft<impl Storage>) -> Option<NodeId> {
    match raft.leader_id {
        0 => None,
        id => Some(NodeId(id)),
    }
}

struct ToTracing;

impl Drain for ToTracing {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, values: &OwnedKVList) -> Result<(), Never> {
        match record.level() {
            Level::Critical | Level::Error => tracing::error!("raft: {}", format_line(record, values)),
            Level::Warning => tracing::warn!("raft: {}", format_line(record, values)),
            Level::Info => tracing::debug!("raft: {}", format_line(record, values)),
            Level::Debug | Level::Trace => {}
        }
        Ok(())
    }

    fn is_enabled(&self, level: Level) -> bool {
        level.is_at_least(Level::Info)
    }
}

/// The message followed by its values.
fn format_line(record: &Record<'_>, values: &OwnedKVList) -> String {
    let mut line = LineSerializer(record.msg().to_string());
    let result = record.kv().serialize(record, &mut line).and_then(|()| values.serialize(record, &mut line));
    if result.is_err() {
        line.0.push_str(" (values not printable)");
    }
    line.0
}

struct LineSerializer(String);

impl Serializer for LineSerializer {
    fn emit_arguments(&mut self, key: Key, value: &fmt::Arguments<'_>) -> slog::Result {
        write!(self.0, " {key}={value}").map_err(slog::Error::from)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn line_has_the_message_and_all_values() {
        let owned = OwnedKVList::from(slog::o!("raft_id" => 3));
        let text = format_line(
            &slog::record!(Level::Info, "", &format_args!("became {}", "leader"), slog::b!("term" => 7, "log" => "a")),
            &owned,
        );
        assert!(text.starts_with("became leader"), "{text}");
        for value in ["term=7", "log=a", "raft_id=3"] {
            assert!(text.contains(value), "{text} lacks {value}");
        }
    }

    #[test]
    fn debug_messages_of_raft_are_not_even_formatted() {
        assert!(!ToTracing.is_enabled(Level::Debug));
        assert!(!ToTracing.is_enabled(Level::Trace));
        assert!(ToTracing.is_enabled(Level::Warning));
    }
}
