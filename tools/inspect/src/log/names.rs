//! The names of clients, by the ids in records. Known only if the log has the records that assigned the ids.

use std::collections::BTreeMap;

use proto::ids::{InboxId, LogIndex, SessionId};
use proto::pools::{InboxAction, InboxChange};
use proto::record::{Record, RecordBody};

/// Learned entry by entry, in the order of the log: an entry replaces all from its index on.
#[derive(Debug, Default)]
pub struct Names {
    inboxes: BTreeMap<u64, String>,
    sessions: BTreeMap<u64, String>,
}

impl Names {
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
    pub fn of_inbox(&self, inbox: InboxId) -> Option<&str> {
        self.inboxes.get(&inbox.0).map(String::as_str)
    }

    /// The sender of a session.
    pub fn of_session(&self, session: SessionId) -> Option<&str> {
        self.sessions.get(&session.0).map(String::as_str)
    }
}
