//! The result of a check of the machine: a problem, its severity and its remedy.

use std::fmt;

/// How bad a finding is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Severity {
    /// The node runs, but is slower or less safe.
    Warning,
    /// The node cannot run.
    Refusal,
}

/// A problem of the machine, with its remedy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MachineIssue {
    /// Whether the node can still run.
    pub severity: Severity,
    /// What it is and what to do.
    pub text: String,
}

impl fmt::Display for MachineIssue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl MachineIssue {
    /// A problem that keeps a node from running, and what to do about it.
    pub(crate) fn refusal(what: impl fmt::Display, remedy: impl fmt::Display) -> MachineIssue {
        MachineIssue { severity: Severity::Refusal, text: format!("{what}: {remedy}") }
    }

    /// A problem that a node can live with, and what to do about it.
    pub(crate) fn warning(what: impl fmt::Display, remedy: impl fmt::Display) -> MachineIssue {
        MachineIssue { severity: Severity::Warning, text: format!("{what}: {remedy}") }
    }
}
