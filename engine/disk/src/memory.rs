//! The allocator of every program that stores images: mimalloc, which asks the kernel for huge pages.
//!
//! O_DIRECT hands the pages of a buffer to the disk. A chunk in small pages is 257 scattered pieces, more than many disks take in one
//! request; in huge pages it is one or two. That can double what a disk writes (engine/notes/015).

use libmimalloc_sys::{mi_option_set_default, mi_option_t};
use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// `mi_option_purge_delay`, for which the crate has no name: milliseconds until free memory goes back to the kernel.
const PURGE_DELAY: mi_option_t = 15;
const NEVER: libc::c_long = -1;

/// Keeps freed memory for reuse, since giving a part of a huge page back breaks it up. So the process stays as large as it was at its
/// busiest, unless the variable `MIMALLOC_PURGE_DELAY` says otherwise. Call it first in `main`.
#[allow(unsafe_code)]
pub fn keep_huge_pages() {
    // SAFETY: the call stores a number in mimalloc's table of options, and checks the index. No other thread reads the table yet.
    unsafe { mi_option_set_default(PURGE_DELAY, NEVER) }
}

#[cfg(test)]
mod tests {
    /// Its neighbours have other defaults, so a version of mimalloc that numbers them differently is noticed.
    #[test]
    #[allow(unsafe_code)]
    fn purge_delay_is_the_option_that_defaults_to_a_second() {
        // SAFETY: the call reads a number from mimalloc's table of options, which no test changes.
        assert_eq!(unsafe { libmimalloc_sys::mi_option_get(super::PURGE_DELAY) }, 1000);
    }
}
