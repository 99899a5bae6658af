//! HTTP as clients and proxies speak it, against real nodes.

mod acknowledging;
mod bodies;
mod claims;
mod console;
mod description;
mod details;
mod forms;
mod gateways;
mod health;
mod history;
mod images;
mod pools;
mod reading;
mod routes;
mod s3;
mod server;
mod sharing;
mod tus;
