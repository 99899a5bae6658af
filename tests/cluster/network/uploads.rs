//! Resumable uploads between hosts whose nodes serve HTTP only on their own loopback.

use std::net::SocketAddr;

use cluster::Problem;
use cluster::http::{Answer, ask};
use cluster::keyring::token_in;
use cluster::ledger::bytes_of;

use crate::hosts::Site;
use crate::nodes::Nodes;
use crate::{ScenarioContext, ensure};

const HTTP: &str = "127.0.0.1:7480";
const PIECE_BYTES: usize = 700 << 10;

/// Each request of an upload reaches another node, as behind a balancer. Then the node of a second upload is cut off.
pub fn tus_relay(context: &ScenarioContext) -> Result<String, Problem> {
    let site = Site::first()?;
    let mut nodes = Nodes::prepare(context, &site, "east", vec![site.host()?, site.host()?, site.host()?])?;
    nodes.flags.retain(|flag| !flag.starts_with("--http"));
    nodes.start_all()?;
    nodes.administrator().register(&["gallery".to_owned()])?;
    let bearer = format!("Bearer {}", token_in(nodes.user(&site.host()?, "camera")?.key)?);
    let at = |node: u64, request: &str, (name, value): (&str, usize), body: &[u8], status: u16| {
        let headers = [
            ("Authorization", bearer.as_str()),
            ("Tus-Resumable", "1.0.0"),
            ("Content-Type", "application/offset+octet-stream"),
            (name, &value.to_string()),
        ];
        let address: SocketAddr = HTTP.parse().expect("a constant");
        let answer = nodes.host(node).inside(|| ask(address, request, &headers, body))?;
        let said = || format!("{request} at node {node}: {} {}", answer.status, String::from_utf8_lossy(&answer.body));
        ensure(answer.status == status, said).map(|()| answer)
    };

    let bytes = bytes_of(1, 60 * PIECE_BYTES);
    let create =
        || place_of(&at(1, "POST /v1/uploads?from=camera&to=gallery", ("Upload-Length", bytes.len()), b"", 201)?);
    let patch = format!("PATCH {}", create()?);
    for (number, piece) in bytes.chunks(PIECE_BYTES).enumerate() {
        at(1 + number as u64 % 3, &patch, ("Upload-Offset", number * PIECE_BYTES), piece, 204)?;
    }
    let stored = at(2, "GET /v1/inboxes/gallery/1", ("Content-Length", 0), b"", 200)?;
    ensure(stored.body == *bytes, || "the picture has other bytes".to_owned())?;

    let patch = format!("PATCH {}", create()?);
    site.block(nodes.host(2), nodes.host(1))?;
    at(2, &patch, ("Upload-Offset", 0), &bytes[..100], 409)?;
    Ok(format!("{} pieces at three hosts; 409 for a host that is cut off", bytes.len() / PIECE_BYTES))
}

fn place_of(created: &Answer) -> Result<String, Problem> {
    let place = created.head.lines().find_map(|line| line.strip_prefix("location: "));
    place.map(str::to_owned).ok_or_else(|| Problem(format!("no upload: {}", created.head)))
}
