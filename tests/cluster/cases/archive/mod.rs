//! The commands on an archive, with real processes.
//!
//! Archives are folders, and a mock serves where only a bucket will do. With `HELIO_TEST_BUCKET` and
//! `HELIO_TEST_VERSIONED_BUCKET` they are new prefixes of those, at the loopback server that `AWS_*` names.
//! Full drives, mounts and power cuts are in `../fulldisk/archiving.rs`.

mod archiving;
mod bad_objects;
mod erasing;
mod finding;
mod fixture;
mod mock_bucket;
mod proxy;
mod rebuilding;
mod record;
mod replaying;
mod stages;
mod store;
