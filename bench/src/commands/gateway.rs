//! A gateway in a process of its own, which `bench http` starts and measures.

use heliograph::Options;

use crate::failure::{BenchError, failed};
use crate::harness::testbed::serve_http;

/// Runs a gateway until standard input closes. Prints its address.
pub fn run(nodes: Vec<String>) -> Result<(), BenchError> {
    let running = serve_http(Options::new(nodes), &std::env::temp_dir())?;
    say!("{}", running.address());
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).map(drop).map_err(failed("standard input"))
}
