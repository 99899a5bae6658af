//! Revocations that a node must not forget when it restarts.
//!
//! The log on disk does not tell how many of its last entries were committed. A node applies those only once it has a
//! leader. Until then, it admits none of the keys that they revoke.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::codec::decode_record;
use proto::grants::KeyId;
use proto::ids::LogIndex;
use proto::key_restrictions::SignInStep;
use proto::record::RecordBody;

/// Keys whose revocation is in the log on disk, but not known to be committed.
#[derive(Debug, Default)]
pub(crate) struct PendingRevocations {
    keys: Arc<BTreeSet<KeyId>>,
    /// The last entry that revokes one.
    upto: LogIndex,
}

impl PendingRevocations {
    /// From the entries that are not applied at the start.
    pub fn from_entries(entries: &[(LogIndex, Vec<u8>)]) -> PendingRevocations {
        let mut keys = BTreeSet::new();
        let mut upto = LogIndex(0);
        for (index, data) in entries.iter().filter(|(_, data)| !data.is_empty()) {
            if let Some(key) = decode_record(data).ok().and_then(|record| revoked_by(&record.body)) {
                keys.insert(key);
                upto = *index;
            }
        }
        PendingRevocations { keys: Arc::new(keys), upto }
    }

    /// The revoked keys. Each change makes a new `Arc`, so callers can compare pointers.
    pub fn keys(&self) -> &Arc<BTreeSet<KeyId>> {
        &self.keys
    }

    /// Forgets the keys once their entries are applied, or a leader has replaced them. Returns whether it did.
    pub fn on_applied(&mut self, applied: LogIndex, last: LogIndex) -> bool {
        let is_over = !self.keys.is_empty() && applied >= self.upto.min(last);
        if is_over {
            *self = PendingRevocations::default();
        }
        is_over
    }
}

/// The key that a record revokes or forgets.
pub(crate) fn revoked_by(record: &RecordBody) -> Option<KeyId> {
    match record {
        RecordBody::Grant(grant) if grant.is_revoked() => Some(grant.key),
        RecordBody::Revoke { key } => Some(*key),
        RecordBody::SignIn(sign_in) if sign_in.step == SignInStep::End => Some(sign_in.key),
        _ => None,
    }
}
