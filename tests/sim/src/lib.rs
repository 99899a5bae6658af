//! A deterministic simulation of whole clusters: the real logic and client sessions; everything else is simulated.
//!
//! Each run has one thread and one seed.
//!
//! | module | contents |
//! |---|---|
//! | `world` | the event queue and the clock; carries out the effects of `logic` |
//! | `environment` | nodes, disks and the network |
//! | `users` | senders, receivers, workers and operators |
//! | `history`, `routes` | the users, models and directed runs of those two features |
//! | `faults` | the faults that a run draws |
//! | `invariants` | what must hold after every step |
//! | `scenario` | a whole run with random faults |
//! | `schedules` | directed runs |
//! | `shrink`, `trace` | reduce a failing run, and print its last events |
//! | `mutants` | deliberate bugs that the runs must catch |
//! | `census` | which kinds of records and requests occur |
//! | `bundle_cases` | what happens to bundles |

pub mod bundle_cases;
pub mod census;
pub mod environment;
pub mod faults;
mod history;
mod invariants;
pub mod links;
pub mod mutants;
mod random;
mod routes;
pub mod scenario;
pub mod schedules;
pub mod shrink;
mod trace;
mod users;
pub mod world;
