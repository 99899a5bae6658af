//! Computes a node's free space from that of its cores. Each core has its own chunk files, and all share the free space
//! of the filesystems.

use proto::limits::CHUNK_BYTES_MAX;

/// What other cores' files add to the free space of a core. Less than a chunk in one of them is of no use to most
/// images.
pub(crate) fn usable_bytes(free_bytes: u64) -> u64 {
    free_bytes - free_bytes % CHUNK_BYTES_MAX as u64
}

/// `cores`: the free space of each, and the part of it that lies in its own files.
pub(crate) fn node_available_bytes(cores: impl Iterator<Item = (u64, u64)> + Clone) -> u64 {
    let all: u64 = cores.clone().map(|(_, free_bytes)| usable_bytes(free_bytes)).sum();
    let with_others =
        |(available_bytes, free_bytes): (u64, u64)| available_bytes.saturating_add(all - usable_bytes(free_bytes));
    cores.map(with_others).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn filesystem_counts_once_and_the_files_of_all_cores_count() {
        assert_eq!(node_available_bytes([(7, 7)].into_iter()), 7);
        assert_eq!(node_available_bytes([(140 * MIB, 40 * MIB), (110 * MIB, 10 * MIB)].into_iter()), 150 * MIB);
        assert_eq!(node_available_bytes([(MIB - 1, MIB - 1); 32].into_iter()), MIB - 1, "the node is full");
    }
}
