//! Errors in comparing a cluster with a file of definitions, and in changing it.

use std::path::PathBuf;

use proto::ids::{ClusterId, NodeId};

use super::kind::ErrorKind;

/// Why a file of definitions cannot be applied. `Display` is for people, with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    #[error("{reason}")]
    Invalid { reason: String },
    #[error("the cluster is still forming or upgrading, or has no leader: see `helio status`, and try again")]
    StillForming,
    #[error("copies = {copies} needs as many nodes: add nodes first, or lower it in the file")]
    TooFewNodes { copies: u8 },
    #[error("max_{unit} is above the cluster's limit: raise inbox_{unit}_max in [settings]")]
    AboveClusterLimit { unit: &'static str },
    #[error("inbox {name}: {conflict}")]
    InboxConflict { name: String, conflict: &'static str },
    #[error("route {name}: {conflict}")]
    RouteConflict { name: String, conflict: String },
    #[error("{subject} was made with --no-manage: make a new key for an administrator")]
    RestrictedAdministrator { subject: String },
    #[error(
        "{subject} runs this command, and would lose its rights: keep it in the file, or use another \
         administrator's key"
    )]
    EndsOwnKey { subject: String },
    #[error("{subject}: {reason}. Nothing was changed")]
    WouldBeRefused { subject: String, reason: String },
    #[error("that makes {count} {what}, and a cluster has up to {limit}: add fewer{remedy}. Nothing was changed")]
    TooMany { what: &'static str, count: usize, limit: usize, remedy: &'static str },
    #[error(
        "the cluster's memory has room for {capacity} of {inboxes} new inboxes: add fewer, receive or drop images, \
         or raise `memory_bytes`, on node {node} first. Nothing was changed",
        node = node.0
    )]
    NoMemory { capacity: u64, inboxes: usize, node: NodeId },
    #[error("{address} is of another cluster, {cluster}")]
    OtherCluster { address: String, cluster: ClusterId },
    #[error("the cluster '{link}' does not know {receiver}: register it there first")]
    UnknownRemoteReceiver { link: String, receiver: String },
    #[error(
        "{path}: {reason}; name the key file that '{link}' made for this cluster with --access {link}=FILE",
        path = path.display()
    )]
    AccessUnusable { link: String, path: PathBuf, reason: String },
    #[error("{error}")]
    NoRandomKey { error: getrandom::Error },
    #[error("images have arrived meanwhile, so it stays")]
    ImagesArrived,
}

impl ApplyError {
    pub fn kind(&self) -> ErrorKind {
        match self {
            ApplyError::Invalid { .. } => ErrorKind::Usage,
            ApplyError::StillForming => ErrorKind::Unreachable,
            ApplyError::TooFewNodes { .. }
            | ApplyError::AboveClusterLimit { .. }
            | ApplyError::InboxConflict { .. }
            | ApplyError::RouteConflict { .. }
            | ApplyError::RestrictedAdministrator { .. }
            | ApplyError::EndsOwnKey { .. }
            | ApplyError::WouldBeRefused { .. }
            | ApplyError::TooMany { .. }
            | ApplyError::OtherCluster { .. }
            | ApplyError::UnknownRemoteReceiver { .. }
            | ApplyError::ImagesArrived => ErrorKind::Refused,
            ApplyError::NoMemory { .. } => ErrorKind::NoSpace,
            ApplyError::AccessUnusable { .. } => ErrorKind::File,
            ApplyError::NoRandomKey { .. } => ErrorKind::Machine,
        }
    }
}
