//! The names of clients, by the ids in records. They come from the records that assigned the ids, or from snapshots.

// Once the `register` entry is gone, `helio log dump` ends a line with the name from a snapshot, as in `b6 is
// "gallery"`. In JSON each entry has `inbox_names`. A sender's name is unknown only if its session began before the
// first segment and ended before the first snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::ids::{InboxId, LogIndex, SessionId};
use proto::pools::{InboxAction, InboxChange};
use proto::record::{Record, RecordBody};

use super::segments::LogFolder;
use crate::error::FileFault;
use crate::snapshot::SnapshotReader;

/// The names of inboxes and senders, learned in the order of the log. An entry replaces all from its index on.
#[derive(Debug, Default)]
pub struct ClientNames {
    inboxes: BTreeMap<u64, String>,
    sessions: BTreeMap<u64, String>,
    // The names from snapshots. They are committed, so no entry replaces them.
    old_inboxes: BTreeMap<InboxId, Arc<str>>,
    old_sessions: BTreeMap<SessionId, Arc<str>>,
}

impl ClientNames {
    /// Learns from the snapshots beside a log whose first entries are gone. Returns what is wrong with those.
    pub fn learn_snapshots(&mut self, log: &LogFolder) -> Vec<FileFault> {
        if log.first == Some(1) && log.faults.is_empty() {
            return Vec::new();
        }
        let paths = match log.snapshots() {
            Ok(paths) => paths,
            Err(error) => return vec![FileFault::unreadable(log.folder.with_file_name("snapshots"), &error)],
        };
        let mut reader = SnapshotReader::new(log.store.map(|store| store.cluster));
        let mut faults = Vec::new();
        for snapshot in paths.iter().filter_map(|path| reader.read(path)) {
            faults.extend(snapshot.faults());
            if let Ok((_, state)) = &snapshot.found {
                self.old_inboxes.extend(state.inboxes().all_names().map(|(inbox, name)| (inbox, name.clone())));
                self.old_sessions.extend(state.sessions().all_senders());
            }
        }
        faults
    }

    /// The name of an inbox, if no entry so far has shown it.
    pub fn only_in_snapshot(&self, inbox: InboxId) -> Option<&str> {
        if self.inboxes.contains_key(&inbox.0) { None } else { self.inbox_name(inbox) }
    }

    /// Learns from the next Raft entry. Must be called once for each.
    pub fn learn(&mut self, index: LogIndex, record: Option<&Record>) {
        for names in [&mut self.inboxes, &mut self.sessions] {
            while names.last_key_value().is_some_and(|(last, _)| *last >= index.0) {
                names.pop_last();
            }
        }
        match record.map(|record| &record.body) {
            // If the name was registered before, it keeps its old id, and this index is never the id of an inbox:
            // storing it does no harm.
            Some(
                RecordBody::Register { name, .. }
                | RecordBody::ChangeInbox(InboxChange { name, body: InboxAction::Configure { .. }, .. }, _),
            ) => drop(self.inboxes.insert(index.0, name.clone())),
            Some(RecordBody::OpenSession { sender, .. }) => drop(self.sessions.insert(index.0, sender.clone())),
            _ => {}
        }
    }

    /// The name that an inbox belongs to.
    pub fn inbox_name(&self, inbox: InboxId) -> Option<&str> {
        self.inboxes.get(&inbox.0).map(String::as_str).or_else(|| self.old_inboxes.get(&inbox).map(|name| &**name))
    }

    /// The sender of a session.
    pub fn sender_name(&self, session: SessionId) -> Option<&str> {
        self.sessions
            .get(&session.0)
            .map(String::as_str)
            .or_else(|| self.old_sessions.get(&session).map(|name| &**name))
    }
}
