//! Several managers connected by queues, with disks that finish on command. A script or a seed decides everything.
//!
//! `world` is the harness. While it runs, it checks the five properties of the Raft paper's figure 3, and, by its own
//! record of each disk, that nothing is promised before it is durable. `rules` tests the rules of the paper one by one,
//! `guards` the safeguards around raft, `losses` nodes that lack space or entries, `voters` changes of who votes, and
//! `observers` nodes without a vote. `faults` makes random runs with all faults at once.

#![allow(clippy::unwrap_used)]

mod disk;
mod faults;
mod guards;
mod losses;
mod mutants;
mod observers;
mod rules;
mod voters;
mod world;
