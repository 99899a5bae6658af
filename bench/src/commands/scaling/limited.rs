//! `bench scaling --bandwidth`: the rate of nodes whose network is the limit, as it is for most real servers.
//!
//! Each node has a network namespace, and so little bandwidth that a few CPUs can run a large cluster. Clients have no limit.

mod bandwidth;

mod python;
mod report;
mod traffic;
mod trial;

pub use self::bandwidth::bits_per_second;

pub use self::report::BandwidthReport;
pub use self::trial::BandwidthTrial;
