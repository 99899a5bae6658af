//! One module for each command. A command describes its load, and imports no other command.
//!
//! A new command also goes into `main.rs`, and gets a short real run in `bench/tests`. Begin with
//! `TestbedLayout::start`, `stream::run`, `rounds::measure` and `print_table`.

pub mod ageing;
pub mod backlog;
pub mod builds;
pub mod ceiling;
pub mod commit;
pub mod copies;
pub mod cores;
pub mod disk;
pub mod failover;
pub mod folders;
pub mod gateway;
pub mod history;
pub mod http;
pub mod images;
pub mod interfaces;
pub mod merge;
pub mod node;
pub mod ordered;
pub mod scaling;
pub mod watch;
