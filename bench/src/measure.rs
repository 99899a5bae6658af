//! Times a load, reads what it costs the machine, and measures the physical limits that results are compared with.

pub mod ceiling;
pub mod interval_log;
pub mod leader;
pub mod load;
pub mod loopback;
pub mod nodes;
pub mod pace;
pub mod period;
pub mod rounds;
pub mod search;
pub mod steps;
pub mod system_calls;
pub mod threads;
pub mod timeline;
