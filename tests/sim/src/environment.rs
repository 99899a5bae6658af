//! The simulated machines and their network. `world` drives them.

pub(crate) mod backup;
pub(crate) mod black_holes;
pub(crate) mod bundles;
pub(crate) mod clock;
pub(crate) mod credit;
pub(crate) mod disk;
pub(crate) mod drives;
pub mod impairments;
pub(crate) mod network;
pub(crate) mod node;
pub mod paths;
pub(crate) mod ports;
pub(crate) mod rejoin;
pub(crate) mod setup;
pub(crate) mod snapshots;
pub(crate) mod versions;
