//! A cluster's certificate authority, and its key files.

pub mod authority;
pub mod display;
pub mod key_file;
pub mod twin;
