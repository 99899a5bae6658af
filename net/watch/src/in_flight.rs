//! How many files are sent at the same time.

use std::sync::LazyLock;

use rustix::process::{Resource, getrlimit};

/// The default. Each file is read ahead for its checksum, and a stop waits for it.
const FILES: usize = 32;
/// Small files share bundles and commits, so more of them are much faster.
const SMALL_FILES: usize = 128;
const SMALL_BYTES: u64 = 2 << 20;

/// A watcher holds two descriptors for each file in flight, and needs most of the process's limit for other things.
static DESCRIPTORS_ALLOW: LazyLock<usize> =
    LazyLock::new(|| getrlimit(Resource::Nofile).current.map_or(usize::MAX, |limit| (limit / 8).max(1) as usize));

/// Whether another file may begin beside so many `files`, which have `bytes` together. `limit` is that of
/// [`Settings::in_flight`](crate::Settings::in_flight).
pub fn may_begin(limit: usize, files: usize, bytes: u64) -> bool {
    match limit {
        0 => files < *DESCRIPTORS_ALLOW && (files < FILES || files < SMALL_FILES && bytes < SMALL_BYTES),
        limit => files < limit,
    }
}

#[cfg(test)]
mod tests {
    use super::may_begin;

    #[test]
    fn only_the_default_limit_depends_on_sizes() {
        let most = |limit, size: u64| (0..).find(|&files| !may_begin(limit, files, files as u64 * size));
        assert_eq!([4 << 10, 32 << 10, 5 << 20].map(|size| most(0, size)), [Some(128), Some(64), Some(32)]);
        assert_eq!([most(1, 4 << 10), most(200, 5 << 20)], [Some(1), Some(200)]);
    }
}
