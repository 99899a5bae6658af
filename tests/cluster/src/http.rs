//! One HTTP request, and its answer: enough to test a gateway without a client library.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use crate::timeout::TIMEOUT;
use crate::{Problem, keyring, problem};

/// What a server answered.
#[derive(Debug)]
pub struct Answer {
    /// For example 200.
    pub status: u16,
    /// The lines before the body.
    pub head: String,
    /// The body.
    pub body: Vec<u8>,
}

/// The header line with an administrator's token, for a request that a test writes itself. Empty if none is needed.
pub fn authorization(address: SocketAddr) -> String {
    keyring::token_for(address).map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default()
}

/// Sends a request on a connection of its own. `line` is its method and path. After `Cluster::authorize`, it has an
/// administrator's token unless `headers` has another one.
pub fn ask(address: SocketAddr, line: &str, headers: &[(&str, &str)], body: &[u8]) -> Result<Answer, Problem> {
    let mut stream = TcpStream::connect(address).map_err(problem("connect"))?;
    stream.set_read_timeout(Some(TIMEOUT)).map_err(problem("connect"))?;
    let mut head = format!("{line} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}\r\n", body.len());
    if !headers.iter().any(|(name, _)| *name == "Host") {
        head.push_str(&format!("Host: {address}\r\n"));
    }
    if !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("Authorization")) {
        head.push_str(&authorization(address));
    }
    for (name, value) in headers {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    // A server that refuses a body may close before it has read all of it.
    let _ = stream.write_all(&[head.as_bytes(), b"\r\n", body].concat());
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    let malformed = || Problem(format!("{line}: not an answer: {:?}", String::from_utf8_lossy(&answer)));
    let end = answer.windows(4).position(|part| part == b"\r\n\r\n").ok_or_else(malformed)?;
    let head = String::from_utf8_lossy(&answer[..end]).into_owned();
    let status = head.get(9..12).and_then(|status| status.parse().ok()).ok_or_else(malformed)?;
    Ok(Answer { status, head, body: answer.split_off(end + 4) })
}
