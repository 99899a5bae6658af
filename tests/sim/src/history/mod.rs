//! Tests of history. `model` follows the committed records of every run, and `answers` checks the replies to clients
//! against it. `trail` checks the audit trail. The `historian` carries out `tasks`, which come from `draws` in a seed,
//! and from `runs` in a directed schedule. `overwriting` looks for erased bytes on the disks.

mod answers;
pub(crate) mod draws;
pub(crate) mod historian;
pub(crate) mod model;
mod overwriting;
mod runs;
pub(crate) mod tasks;
pub(crate) mod trail;
