//! What all APIs share: authentication, request bodies, limits, errors, and sending images to and reading them from the
//! cluster.

pub mod body;
pub mod body_files;
pub mod budgets;
pub mod callers;
pub mod checksums;
pub mod cluster_identity;
pub mod description;
pub mod domains;
pub mod gateway;
pub mod hangup;
pub mod ignored_input;
pub mod inbox_view;
pub mod limits;
pub mod media_types;
pub mod offload;
pub mod openapi;
pub mod problem;
pub mod proof;
pub mod query_check;
pub mod reader;
pub mod refusals;
pub mod relay;
pub mod send_window;
pub mod sizes;
pub mod spool;
pub mod submission;
pub mod uploads;
pub mod wait_budget;
