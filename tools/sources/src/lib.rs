//! Turns files, folders and standard input into images for `helio send`: complete, described, each under its own key.

#![deny(clippy::print_stdout, clippy::print_stderr, reason = "they can panic: use `say!` and `note!`")]

#[macro_use]
extern crate terminal;

pub mod idempotency;
pub mod image;
pub mod request;
pub mod selection;
pub mod writers;
