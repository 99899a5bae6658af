//! How this crate was built, as `build.rs` tells it.

const IS_OPTIMISED: bool = !matches!(env!("OPT_LEVEL").as_bytes(), b"0");
/// Whether the profile is `dev`, or inherits from it.
pub(crate) const IS_DEVELOPMENT: bool = matches!(env!("PROFILE").as_bytes(), b"debug");

/// Whether this is an optimised build for real use. The times of other builds say little.
pub const IS_RELEASE_BUILD: bool = IS_OPTIMISED && !IS_DEVELOPMENT;

/// A count of a test that would take minutes without optimisation: whole in `cargo test-long`, and else a tenth.
#[cfg(test)]
pub(crate) const fn scaled(whole: u64) -> u64 {
    if IS_OPTIMISED { whole } else { whole / 10 }
}
