//! Balances client connections over the cores, so that many senders to one name use all data cores.
//!
//! The core of a name gets its first two connections: a lone camera and its receiver then need no hop between cores.
//! Each further one goes to the data core that has the fewest of that name.

// A handshake does not tell a sender from a receiver, so any core of the home can deliver, and two senders without a
// connected receiver share one core.

use std::cell::Cell;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use proto::client::CoreSelector;
use proto::ids::CoreId;
use proto::ring::{first_serving_core, serving_core};

/// Connections of a name that share its core before any other core gets one.
const OWN_CORE_CONNECTIONS: u32 = 2;

/// The number of connections on each core, by name. Locked only when a connection opens, closes or names another
/// receiver.
type ConnectionsByName = Mutex<HashMap<String, Vec<u32>>>;

/// Assigns new client connections to cores. Used on core 0.
pub(crate) struct CoreBalancer {
    cores: u16,
    next: Cell<u16>, // serves the next client that names nothing
    counts: Arc<ConnectionsByName>,
}

/// A connection's assignment to a core. It counts towards that core's load until this is dropped.
pub(crate) struct Assignment {
    pub(crate) core: CoreId,
    cores: u16,
    name: Option<String>,
    counts: Arc<ConnectionsByName>,
}

impl CoreBalancer {
    pub(crate) fn new(cores: u16) -> CoreBalancer {
        CoreBalancer { cores, next: Cell::new(0), counts: Arc::default() }
    }

    pub(crate) fn assign(&self, target: &CoreSelector) -> Assignment {
        let core = match target {
            CoreSelector::Client(name) => self.core_for(name),
            CoreSelector::Core(wanted) if wanted.0 < self.cores => *wanted,
            // If the wanted core does not exist, `Welcome` tells the client which one it reached.
            CoreSelector::Core(_) | CoreSelector::Any => {
                let next = self.next.get().max(first_serving_core(self.cores).0);
                self.next.set((next + 1) % self.cores);
                CoreId(next)
            }
        };
        let mut assignment = Assignment { core, cores: self.cores, name: None, counts: self.counts.clone() };
        if let CoreSelector::Client(name) = target {
            assignment.count_for(name);
        }
        assignment
    }

    fn core_for(&self, name: &str) -> CoreId {
        let own = serving_core(name, self.cores);
        match lock(&self.counts).get(name) {
            Some(counts) if counts[usize::from(own.0)] >= OWN_CORE_CONNECTIONS => {
                // Beginning after its own core, so that names do not all prefer the same ones.
                let all = (own.0 + 1..self.cores).chain(first_serving_core(self.cores).0..=own.0);
                all.min_by_key(|core| counts[usize::from(*core)]).map_or(own, CoreId)
            }
            _ => own,
        }
    }
}

impl Assignment {
    /// Handles a sender's `Locate`. If `name` is served by this core, the sender stays, and counts for that name.
    pub(crate) fn on_locate(&mut self, name: &str) {
        self.uncount();
        if serving_core(name, self.cores) == self.core {
            self.count_for(name);
        }
    }

    fn count_for(&mut self, name: &str) {
        let none = || vec![0; self.cores.into()];
        lock(&self.counts).entry(name.to_owned()).or_insert_with(none)[usize::from(self.core.0)] += 1;
        self.name = Some(name.to_owned());
    }

    fn uncount(&mut self) {
        let Some(name) = self.name.take() else { return };
        let mut all = lock(&self.counts);
        let counts = all.get_mut(&name).expect("this connection counts there");
        counts[usize::from(self.core.0)] -= 1;
        if counts.iter().all(|count| *count == 0) {
            all.remove(&name);
        }
    }
}

impl Drop for Assignment {
    fn drop(&mut self) {
        self.uncount();
    }
}

fn lock(counts: &ConnectionsByName) -> MutexGuard<'_, HashMap<String, Vec<u32>>> {
    counts.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connect(balancer: &CoreBalancer, count: usize) -> Vec<Assignment> {
        (0..count).map(|_| balancer.assign(&CoreSelector::Client("archive".to_owned()))).collect()
    }

    #[test]
    fn two_connections_share_the_core_of_their_name_and_many_use_all_data_cores_evenly() {
        for (cores, expected) in [(1, &[42][..]), (2, &[21, 21]), (4, &[0, 14, 14, 14]), (8, &[0, 6, 6, 6, 6, 6, 6, 6])]
        {
            let balancer = CoreBalancer::new(cores);
            let mut all = connect(&balancer, 42);
            assert_eq!([all[0].core, all[1].core], [serving_core("archive", cores); 2]);
            all.drain(..9);
            all.extend(connect(&balancer, 9));
            assert_eq!(lock(&balancer.counts)["archive"], expected);
            drop(all);
            assert!(lock(&balancer.counts).is_empty());
        }
    }

    #[test]
    fn client_that_names_a_core_gets_it_and_counts_once_it_finds_its_receiver_there() {
        let balancer = CoreBalancer::new(8);
        let own = serving_core("archive", 8);
        let mut staying = Vec::new();
        for _ in 0..5 {
            let mut assignment = balancer.assign(&CoreSelector::Core(own));
            assert_eq!(assignment.core, own);
            assignment.on_locate("archive");
            staying.push(assignment);
        }
        assert!(connect(&balancer, 30).iter().all(|assignment| assignment.core != own));
    }
}
