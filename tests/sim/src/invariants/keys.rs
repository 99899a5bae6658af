//! What must hold for granted, revoked, restricted and derived keys after each record, by an independent model.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use logic::group::state::{ApplyOutcome, State};
use logic::io::view::GrantMap;
use proto::grants::KeyId;
use proto::ids::LogIndex;
use proto::key_restrictions::{SignIn, SignInStep};
use proto::record::RecordBody;

/// Checks the keys' rights against a reference model after each record.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyChecks {
    table: Arc<GrantMap>,
    parents: BTreeMap<KeyId, KeyId>,
    restricted: BTreeSet<KeyId>,
    ended: BTreeSet<KeyId>,
    /// Since which record each key that had rights has none.
    pub void_since: BTreeMap<KeyId, LogIndex>,
    /// The names for which each key was ever allowed to receive.
    pub allowed: BTreeMap<KeyId, BTreeSet<String>>,
    /// The records that granted or revoked a key.
    pub changes: BTreeMap<LogIndex, KeyId>,
    /// The link for which each token was given.
    pub tokens: BTreeMap<KeyId, KeyId>,
}

impl KeyChecks {
    /// `state` has just applied the record.
    pub fn after(&mut self, record: &RecordBody, outcome: &ApplyOutcome, state: &State) {
        match record {
            _ if *outcome != ApplyOutcome::Changed => return,
            RecordBody::Restrict(grant) => _ = self.restricted.insert(grant.key),
            RecordBody::Grant(grant) if grant.is_revoked() => _ = self.ended.insert(grant.key),
            RecordBody::SignIn(sign_in) => self.note(sign_in),
            _ => {}
        }
        self.follow_table(state);
        if let RecordBody::Grant(grant) | RecordBody::Restrict(grant) = record {
            self.changes.insert(state.applied(), grant.key);
        }
        for key in
            self.allowed.keys().filter(|key| state.keys().grants().get(key).is_none_or(|grant| grant.is_revoked()))
        {
            self.void_since.entry(*key).or_insert(state.applied());
        }
        for grant in state.keys().grants().values().filter(|grant| !grant.is_revoked()) {
            let key = &grant.key;
            self.void_since.remove(key);
            self.allowed.entry(*key).or_default().extend(grant.receive.iter().cloned());
            let root = self.parents.get(key).unwrap_or(key);
            assert!(!self.ended.contains(key) && !self.ended.contains(root), "{key:?} of {root:?} has not ended");
            let is_restricted =
                state.keys().restrictions().get(key).is_some_and(|restrictions| restrictions.is_restricted);
            assert_eq!(is_restricted, self.restricted.contains(root), "the restriction of {key:?}");
            if let Some(parent) = state.keys().grants().get(root) {
                assert_eq!((grant.administer, &grant.receive), (parent.administer, &parent.receive), "{key:?}");
            }
        }
    }

    /// A full table forgets only revoked tokens. Such a key is a new one if it is granted again.
    fn follow_table(&mut self, state: &State) {
        let former = std::mem::replace(&mut self.table, Arc::clone(state.keys().grants()));
        for (key, grant) in former.iter().filter(|(key, _)| !self.table.contains_key(key)) {
            assert!(grant.is_revoked_token(), "{key:?} is forgotten, but is no revoked token");
        }
        self.ended.retain(|key| self.table.contains_key(key));
        self.restricted.retain(|key| self.table.contains_key(key));
    }

    fn note(&mut self, &SignIn { step, key, by, .. }: &SignIn) {
        match step {
            SignInStep::Link | SignInStep::Token => {
                assert!(!self.parents.contains_key(&by), "the derived {by:?} made another key");
                self.parents.insert(key, by);
            }
            SignInStep::Redeem => {
                assert!(self.ended.insert(by), "the link {by:?} was redeemed after its end");
                self.tokens.insert(key, by);
                self.parents.insert(key, self.parents[&by]);
            }
            SignInStep::End => {
                let tokens: Vec<KeyId> =
                    self.tokens.keys().copied().filter(|token| self.tokens[token] == key).collect();
                assert!(
                    by == key || by == self.parents[&key] || tokens.contains(&by),
                    "{by:?} ended the foreign {key:?}"
                );
                self.ended.extend(tokens.into_iter().chain([key]));
            }
        }
    }
}
