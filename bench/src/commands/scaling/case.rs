//! One combination that `bench scaling` measures.

use std::fmt;

use clap::ValueEnum;

use crate::report::numbers::name_of;

/// One combination of parameters. Cases sort as the plot groups them: by chart, line, and point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScalingCase {
    pub to: Destination,
    pub from: Language,
    pub nodes: u64,
    pub cores: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Destination {
    /// One inbox, whose receiver is away.
    Inbox,
    /// One inbox, whose receiver takes every image.
    Receiver,
    /// One pool, without workers.
    Pool,
    /// One route to an inbox and a pool, without a receiver or workers.
    Route,
    /// With --bandwidth: an inbox and a receiver for each camera.
    Inboxes,
    /// With --bandwidth: one pool, with two workers for each node.
    Workers,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Language {
    /// The native client.
    Rust,
    /// The Python module, through the nodes' HTTPS.
    Python,
}

impl ScalingCase {
    /// Such as `rust to pool`.
    pub fn load(self) -> String {
        format!("{} to {}", name_of(&self.from), name_of(&self.to))
    }

    /// The default number of HTTP threads on a machine whose node would choose this many cores.
    pub fn http_threads(self) -> u16 {
        self.cores.max(2)
    }
}

impl fmt::Display for ScalingCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, nodes={} cores={}", self.load(), self.nodes, self.cores)
    }
}
