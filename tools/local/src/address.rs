//! Chooses loopback addresses and ports for the nodes of one cluster.
//!
//! Linux routes all of 127.0.0.0/8 to loopback. Each cluster takes an address of its own from it. Outgoing connections
//! leave from 127.0.0.1, so none of them can take a node's port while the node is down. And clusters of tests that run
//! side by side never meet.

use std::io;
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU32, Ordering};

static CLUSTERS: AtomicU32 = AtomicU32::new(0);

/// An address in 127.0.0.0/8 that no other cluster of this process has, and most likely none of another process.
pub fn own_address() -> IpAddr {
    let count = CLUSTERS.fetch_add(1, Ordering::Relaxed);
    // The process is in the middle bytes, the cluster in the last one. 127.0.* is left to all other programs.
    let process = std::process::id();
    let a = 1 + (process >> 8) % 254;
    let b = process % 256;
    IpAddr::V4(Ipv4Addr::new(127, a as u8, b as u8, 1 + (count % 254) as u8))
}

/// `count` ports that are free at `address` now, all different, found by binding port 0.
pub fn free_ports(address: IpAddr, count: usize) -> io::Result<Vec<u16>> {
    // All stay bound until the last one is known, or the kernel might give one twice.
    let held: Vec<TcpListener> = (0..count).map(|_| TcpListener::bind((address, 0))).collect::<io::Result<_>>()?;
    held.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::{free_ports, own_address};

    #[test]
    fn clusters_have_addresses_of_their_own_and_distinct_ports() {
        let one = own_address();
        let other = own_address();
        assert!(one.is_loopback() && other.is_loopback());
        assert_ne!(one, other);
        let mut ports = free_ports(one, 6).unwrap();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 6);
    }
}
