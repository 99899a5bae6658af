//! What must hold for restricted and derived keys after each record, by a memory of its own.

use std::collections::{BTreeMap, BTreeSet};

use logic::group::state::{Outcome, State};
use proto::grants::KeyId;
use proto::record::RecordBody;
use proto::terms::{SignIn, SignInStep};

/// See the top of this file.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyChecks {
    parents: BTreeMap<KeyId, KeyId>,
    restricted: BTreeSet<KeyId>,
    ended: BTreeSet<KeyId>,
    /// The token of each link that was redeemed.
    pub tokens: BTreeMap<KeyId, KeyId>,
}

impl KeyChecks {
    /// `state` has just applied the record.
    pub fn after(&mut self, record: &RecordBody, outcome: &Outcome, state: &State) {
        match record {
            _ if *outcome != Outcome::Changed => return,
            RecordBody::Restrict(grant) => _ = self.restricted.insert(grant.key),
            RecordBody::Grant(grant) if grant.is_revoked() => _ = self.ended.insert(grant.key),
            RecordBody::SignIn(sign_in) => self.note(sign_in),
            _ => {}
        }
        for grant in state.grants().values().filter(|grant| !grant.is_revoked()) {
            let key = &grant.key;
            let root = self.parents.get(key).unwrap_or(key);
            assert!(!self.ended.contains(key) && !self.ended.contains(root), "{key:?} of {root:?} has not ended");
            let is_restricted = state.terms().get(key).is_some_and(|terms| terms.is_restricted);
            assert_eq!(is_restricted, self.restricted.contains(root), "the restriction of {key:?}");
            if let Some(parent) = state.grants().get(root) {
                assert_eq!((grant.administer, &grant.receive), (parent.administer, &parent.receive), "{key:?}");
            }
        }
    }

    fn note(&mut self, &SignIn { step, key, by, .. }: &SignIn) {
        match step {
            SignInStep::Link | SignInStep::Token => {
                assert!(!self.parents.contains_key(&by), "the derived {by:?} made another key");
                self.parents.insert(key, by);
            }
            SignInStep::Redeem => {
                assert!(self.ended.insert(by), "the link {by:?} was redeemed after its end");
                self.tokens.insert(by, key);
                self.parents.insert(key, self.parents[&by]);
            }
            SignInStep::End => {
                let token = self.tokens.get(&key).copied();
                assert!(by == key || by == self.parents[&key] || Some(by) == token, "{by:?} ended the foreign {key:?}");
                self.ended.extend(token.into_iter().chain([key]));
            }
        }
    }
}
