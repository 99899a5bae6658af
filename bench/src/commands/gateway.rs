//! A gateway in a process of its own, which `bench http` starts and measures.

use std::net::TcpListener;
use std::sync::Arc;

use client::Options;
use serde_json::json;

use crate::failure::failed;

/// Runs a gateway until standard input closes. Prints its address.
pub fn run(nodes: Vec<String>) -> Result<(), String> {
    let listener = TcpListener::bind("127.0.0.1:0").map_err(failed("listen"))?;
    let gateway = gateway::Gateway {
        options: Options::new(nodes),
        spool: std::env::temp_dir(),
        names: Vec::new(),
        report: Arc::new(|| json!({})),
        node: None,
        metrics: None,
    };
    let running = gateway::serve(listener, gateway).map_err(failed("serve"))?;
    say!("{}", running.address());
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).map(drop).map_err(failed("standard input"))
}
