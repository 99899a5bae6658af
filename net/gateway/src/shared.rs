//! What all APIs share: who calls, the bodies of requests, checksums, uploads, and the way to and from the cluster.

pub mod body;
pub mod budgets;
pub mod callers;
pub mod checksums;
pub mod cluster_name;
pub mod description;
pub mod domains;
pub mod door;
pub mod hangup;
pub mod kinds;
pub mod limits;
pub mod offload;
pub mod openapi;
pub mod problem;
pub mod proof;
pub mod reader;
pub mod refusals;
pub mod relay;
pub mod room;
pub mod sizes;
pub mod spool;
pub mod unread;
pub mod uploads;
pub mod viewer;
pub mod waiting;
pub mod way;
