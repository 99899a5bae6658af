//! Reads what a run costs the machine, and measures the physical limits that results are compared with.

pub mod ceiling;
pub mod leader;
pub mod load;
pub mod loopback;
pub mod rounds;
pub mod system_calls;
pub mod threads;
