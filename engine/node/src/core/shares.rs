//! What one client may take of a core: connections, and memory for bytes that are not on disk yet. All connections with one key count
//! together. Without keys there are no shares: such nodes trust whoever reaches them.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use disk::Budget;

use logic::seam::io::Caller;
use logic::seam::view::KeyTerms;
use proto::grants::KeyId;

/// The shares of one core, as long as their clients are connected.
pub(crate) struct Shares {
    connections_max: usize,
    blocks: u64,
    known: RefCell<HashMap<KeyId, Weak<Budget>>>,
    terms: RefCell<Arc<KeyTerms>>,
}

/// That of one connection. The client has as many connections as there are clones.
pub(crate) type Share = Option<Rc<Budget>>;

impl Shares {
    /// Each client may have so many connections, and so many blocks of memory.
    pub(crate) fn new(connections_max: usize, blocks: u64) -> Shares {
        Shares { connections_max, blocks, known: RefCell::default(), terms: RefCell::default() }
    }

    /// A derived key has no share of its own, since a client can make many.
    pub(crate) fn on_terms(&self, terms: Arc<KeyTerms>) {
        self.terms.replace(terms);
    }

    /// The share of a new connection, or why there is none.
    pub(crate) fn take(&self, caller: Caller) -> Result<Share, String> {
        let (Caller::Administrator(key) | Caller::Node(key) | Caller::Client(key)) = caller else { return Ok(None) };
        let key = self.terms.borrow().get(&key).and_then(|terms| terms.parent).unwrap_or(key);
        let mut known = self.known.borrow_mut();
        if let Some(share) = known.get(&key).and_then(Weak::upgrade) {
            // One of them is this clone.
            if Rc::strong_count(&share) > self.connections_max {
                return Err(format!(
                    "more than {} connections of one client; close some, or raise client_percent on the nodes",
                    self.connections_max
                ));
            }
            return Ok(Some(share));
        }
        known.retain(|_, share| share.strong_count() > 0);
        let share = Rc::new(Budget::new(self.blocks));
        known.insert(key, Rc::downgrade(&share));
        Ok(Some(share))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_client_has_so_many_connections_and_others_do_not_notice() {
        let shares = Shares::new(2, 9);
        let (one, other) = (Caller::Client(KeyId([1; 32])), Caller::Client(KeyId([2; 32])));
        let held: Vec<_> = (0..2).map(|_| shares.take(one)).collect();
        assert!(held.iter().all(Result::is_ok));
        assert!(shares.take(one).is_err_and(|why| why.starts_with("more than 2 connections")));
        assert!(shares.take(other).is_ok_and(|share| share.is_some()));
        assert!(shares.take(Caller::Anyone).is_ok_and(|share| share.is_none()));
        let derived = proto::terms::Terms { key: KeyId([3; 32]), parent: Some(KeyId([1; 32])), ..Default::default() };
        shares.on_terms(Arc::new([(derived.key, derived)].into()));
        assert!(shares.take(Caller::Client(derived.key)).is_err());
        drop(held);
        assert!(shares.take(one).is_ok());
        assert!(shares.known.borrow().len() <= 2);
    }
}
