//! Exports a cluster's configuration as TOML, and reconciles a cluster with such a file.
//!
//! | file | job |
//! |---|---|
//! | `current` | reads what a cluster has |
//! | `export` | writes that as TOML |
//! | `table_reader`, `desired` | read a file |
//! | `plan`, `links` | compare the two, and refuse what cannot work |
//! | `limits` | refuses a plan that the cluster has no space for |
//! | `risks` | finds what cannot be undone |
//! | `step` | makes one change |

pub mod current;
pub mod desired;
pub mod export;
pub mod limits;
pub mod links;
pub mod plan;
pub mod risks;
pub mod step;
mod table_reader;
