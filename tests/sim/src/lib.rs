//! A deterministic simulation of whole clusters: the real logic and client sessions; everything else is simulated.
//!
//! Each run has one thread and one seed. `world` keeps time and events and carries out effects; `node` has the
//! processes, `disk` their disks, `drives` how those fail, `network` their connections, with `credit`, slow `lines`,
//! `ports` and `black_holes`. `user` has senders and receivers, `crew` workers of pools, `clerk` an operator, `history`
//! one who finds, replays and erases, `routes` one who routes. `faults` go wrong, `checks` must hold after every step,
//! and `scenario` is a whole run. `shrink` reduces a failing run. `mutants` are wrong decisions that must be caught.
//! `census` tells which kinds of records and requests occur.

mod activity;
mod ageing;
mod audit;
mod backlog;
mod backup;
mod black_holes;
mod book;
mod caller;
pub mod census;
mod checks;
mod clerk;
mod clock;
mod credit;
mod crew;
pub mod cuts;
mod disk;
mod drive_runs;
mod drives;
pub mod faults;
pub mod half_broken;
mod hearing;
mod history;
mod key_checks;
mod keyed;
mod keyholders;
mod limit_checks;
pub mod lines;
pub mod links;
pub mod listening;
mod members;
pub mod mutants;
mod network;
mod node;
mod page_runs;
mod pool_checks;
mod pool_runs;
mod ports;
mod power;
mod query_checks;
mod questions;
mod random;
mod readers;
mod rejoin;
mod repairs;
mod replacing;
mod rollback;
mod rot;
mod routes;
mod rude;
pub mod scenario;
mod setup;
pub mod shrink;
pub mod size;
mod slip_checks;
mod slow;
mod snapshots;
mod stalls;
mod store_runs;
pub mod taking_back;
mod trace;
mod unheard_leases;
mod user;
mod versions;
mod volumes;
mod watcher;
pub mod world;
