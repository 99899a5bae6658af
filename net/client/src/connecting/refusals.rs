//! The addresses that have refused a client's cluster, key or version, and whether that is final.
//!
//! A machine that comes back empty may form a cluster of its own. If the real nodes are down at that moment, it gives
//! the only answer. So a cluster counts as rebuilt only if every address that the user gave answers for another one.
//! Addresses that the former cluster named do not count, since a rebuilt one may have others.

use std::collections::BTreeMap;

use proto::reasons::Reason;
use proto::refusal::Refusal;

use crate::connecting::actions::SessionFailure;

/// Whether another cluster may have refused a handshake like this. A node checks the version and the key before the
/// cluster's id.
pub(crate) fn may_be_foreign(refusal: Refusal, text: &str) -> bool {
    matches!(refusal, Refusal::WrongCluster | Refusal::VersionUnsupported)
        || refusal == Refusal::NotPermitted && !Reason::KeyRevoked.is_in(text)
}

/// The last refusal of each address that refused the handshake.
#[derive(Debug, Default)]
pub(crate) struct HandshakeRefusals(BTreeMap<String, (Refusal, String)>);

impl HandshakeRefusals {
    pub(crate) fn note(&mut self, address: &str, refusal: Refusal, text: String) {
        self.0.insert(address.to_owned(), (refusal, text));
    }

    /// The address has given another answer, or none.
    pub(crate) fn forget(&mut self, address: &str) {
        self.0.remove(address);
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Whether the key is revoked, or all `given` addresses refuse.
    pub(crate) fn are_final(&self, given: &[String]) -> bool {
        self.0.values().any(|(refusal, text)| !may_be_foreign(*refusal, text))
            || given.iter().all(|address| self.0.contains_key(address))
    }

    /// The failure that ends the session. `WrongCluster` only if all say so: a node that refuses the key may belong to
    /// the right cluster.
    pub(crate) fn failure(&self) -> Option<SessionFailure> {
        let rank = |(refusal, text): &(Refusal, String)| {
            (*refusal == Refusal::VersionUnsupported, *refusal == Refusal::WrongCluster, may_be_foreign(*refusal, text))
        };
        let (address, (refusal, text)) = self.0.iter().min_by_key(|(_, answer)| rank(answer))?;
        let address = address.clone();
        let text = text.clone();
        Some(match *refusal {
            Refusal::WrongCluster => SessionFailure::WrongCluster { address, text },
            Refusal::VersionUnsupported => SessionFailure::VersionUnsupported { address, text },
            refusal => SessionFailure::Refused { address, refusal, text },
        })
    }
}
