//! The allocator of every program that stores images: mimalloc, which asks the kernel for huge pages.
//!
//! O_DIRECT hands the pages of a buffer to the disk. A chunk in small pages is 257 scattered pieces, more than many
//! disks take in one request; in huge pages it is one or two. That can double what a disk writes
//! (docs/design/data-path.md).

use libmimalloc_sys::{mi_option_set_default, mi_option_t};
use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// `mi_option_purge_delay`: milliseconds until free memory goes back to the kernel. The crate names neither option.
const PURGE_DELAY: mi_option_t = 15;
/// `mi_option_minimal_purge_size`: the aligned unit in which it goes back, in KiB.
const PURGE_UNIT: mi_option_t = 44;
const PURGE_DELAY_MS: libc::c_long = 10_000;
const HUGE_PAGE_KIB: libc::c_long = 2048;

/// Gives freed memory back rarely, and only in whole huge pages: giving a part back breaks one up. Call it first in
/// `main`.
///
/// If nothing went back, a node would grow under a steady load, since each size of buffer would keep the memory of its
/// own busiest moment.
#[allow(unsafe_code)]
pub fn keep_huge_pages() {
    for (option, value) in [(PURGE_DELAY, PURGE_DELAY_MS), (PURGE_UNIT, HUGE_PAGE_KIB)] {
        // SAFETY: the call stores a number in mimalloc's table of options, and checks the index. No other thread reads
        // the table yet.
        unsafe { mi_option_set_default(option, value) }
    }
}

#[cfg(test)]
mod tests {
    use super::{PURGE_DELAY, PURGE_UNIT};

    /// A version of mimalloc that numbers its options differently has other defaults at these places.
    #[test]
    #[allow(unsafe_code)]
    fn options_are_where_we_expect_them() {
        // SAFETY: the call reads a number from mimalloc's table of options, which no test changes.
        let default = |option| unsafe { libmimalloc_sys::mi_option_get(option) };
        assert_eq!(default(PURGE_DELAY), 1000);
        // Between "huge pages are allowed" and the largest object of an arena, in KiB.
        assert_eq!([PURGE_UNIT - 1, PURGE_UNIT, PURGE_UNIT + 1].map(default), [1, 0, 2 << 20]);
    }
}
