//! Images that wait for long. They are what a lost node's peers must copy, and they are read again and again at the node that
//! does not store them: whatever a node keeps of such a read piles up, because no acknowledgement frees it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster::{Ledger, Problem, problem};
use heliograph::{Routing, Sender};
use proto::ring::Ring;

use super::meter::{Meter, Route};
use super::routes::{self, Receiver};
use crate::ensure;
use crate::hosts::Site;
use crate::nodes::{Nodes, User, name_at};

/// A backlog is larger than a node's cache.
const BACKLOG_IMAGES: usize = 320;
const IMAGE_BYTES: usize = 256 << 10;

/// An inbox and what waits in it, from place 1 on.
pub struct WaitingImages {
    pub name: String,
    pub ledger: Ledger,
}

/// For each node a backlog that it does not store.
pub struct Backlogs<'a> {
    user: User<'a>,
    ring: Ring,
    // By node. A reader holds the lock, so that a backlog is not emptied under it.
    backlogs: Vec<Arc<Mutex<WaitingImages>>>,
}

impl<'a> Backlogs<'a> {
    pub fn fill(nodes: &mut Nodes<'a>, site: &Site, meter: &Meter) -> Result<Backlogs<'a>, Problem> {
        let user = nodes.user(&site.host()?, "archive")?;
        let ring = nodes.wait_ready()?.ring;
        let mut backlogs = Backlogs { user, ring, backlogs: Vec::new() };
        for node in nodes.numbers() {
            backlogs.backlogs.push(Arc::new(Mutex::new(backlogs.make(meter, "first-shelf", node)?)));
        }
        Ok(backlogs)
    }

    /// The backlog that `node` does not store.
    pub fn not_stored_on(&self, node: u64) -> Arc<Mutex<WaitingImages>> {
        self.backlogs[node as usize - 1].clone()
    }

    /// Replaces each backlog by a new one, and receives and checks the old one.
    pub fn renew(&self, meter: &Meter) -> Result<(), Problem> {
        (1..).zip(&self.backlogs).try_for_each(|(node, backlog)| {
            let new = self.make(meter, "second-shelf", node)?;
            let old = std::mem::replace(&mut *lock(backlog), new);
            self.receive(meter, &old)
        })
    }

    /// Receives and checks all backlogs.
    pub fn empty(&self, meter: &Meter) -> Result<(), Problem> {
        self.backlogs.iter().try_for_each(|backlog| self.receive(meter, &lock(backlog)))
    }

    fn make(&self, meter: &Meter, stem: &str, node: u64) -> Result<WaitingImages, Problem> {
        let name = name_at(&self.ring, stem, 2, node);
        self.user.register(std::slice::from_ref(&name))?;
        let mut stored = 0;
        let ledger = self.user.host.inside(|| {
            let sender = Sender::connect(self.user.options(Routing::Home), "archive").map_err(problem("archive"))?;
            routes::send(meter, &sender, &name, &[IMAGE_BYTES; BACKLOG_IMAGES], |_, receipt| {
                stored += receipt.holders.iter().filter(|holder| holder.address.node.0 == node).count();
            })
        })?;
        // A holder that is slow for a moment may be passed over.
        ensure(stored <= BACKLOG_IMAGES / 10, || format!("node {node} stores {stored} images of {name}"))?;
        Ok(WaitingImages { name, ledger })
    }

    fn receive(&self, meter: &Meter, backlog: &WaitingImages) -> Result<(), Problem> {
        let home = self.ring.home(&backlog.name).expect("all nodes were up").node.0;
        self.user
            .host
            .inside(|| Receiver::open(&self.user, &backlog.name, Route::Receive, home)?.take(meter, &backlog.ledger))
    }
}

pub fn lock(backlog: &Mutex<WaitingImages>) -> MutexGuard<'_, WaitingImages> {
    backlog.lock().unwrap_or_else(PoisonError::into_inner)
}
