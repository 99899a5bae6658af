//! A minimal HTTP client for one connection to a gateway.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use proto::tls::ANY_NODE;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use crate::failure::{BenchError, failed};
use crate::harness::testbed::TIMEOUT;

const BODY_BYTES_MAX: usize = 1 << 30;

/// TCP, with or without TLS.
trait Transport: Read + Write + Send + Sync {}

impl<T: Read + Write + Send + Sync> Transport for T {}

/// A keep-alive HTTP connection to a gateway, without pipelining.
pub struct GatewayConnection {
    stream: BufReader<Box<dyn Transport>>,
    address: SocketAddr,
    /// The headers that every request has.
    headers: String,
    /// The header lines of the last response.
    head: String,
    /// The body of the last response.
    body: Vec<u8>,
}

impl GatewayConnection {
    pub fn open(address: SocketAddr, token: Option<&str>) -> Result<GatewayConnection, BenchError> {
        Ok(GatewayConnection::new(Box::new(connect(address).map_err(failed("connect"))?), address, token))
    }

    /// As `open`, with HTTPS to a node.
    pub fn open_tls(
        address: SocketAddr,
        token: Option<&str>,
        tls: Arc<ClientConfig>,
    ) -> Result<GatewayConnection, BenchError> {
        let name = ServerName::try_from(ANY_NODE).expect("a constant");
        let session = ClientConnection::new(tls, name).map_err(failed("TLS"))?;
        Ok(GatewayConnection::new(
            Box::new(StreamOwned::new(session, connect(address).map_err(failed("connect"))?)),
            address,
            token,
        ))
    }

    fn new(stream: Box<dyn Transport>, address: SocketAddr, token: Option<&str>) -> GatewayConnection {
        let bearer = token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
        GatewayConnection {
            stream: BufReader::new(stream),
            address,
            headers: format!("Host: {address}\r\n{bearer}"),
            head: String::new(),
            body: Vec::new(),
        }
    }

    /// The body of the answer, unless that is an error. `request` is the method and the path.
    pub fn request(&mut self, request: &str, body: &[u8]) -> Result<&[u8], BenchError> {
        self.begin(&format!("{request} HTTP/1.1"), body)?;
        Ok(&self.body)
    }

    /// As `request`, with an idempotency key.
    pub fn request_once(&mut self, request: &str, key: u64, body: &[u8]) -> Result<(), BenchError> {
        self.request_with(request, &[format!("Idempotency-Key: {key}")], body)
    }

    /// Makes a request with further header lines. `headers` and `body` then have its answer.
    pub fn request_with(&mut self, request: &str, lines: &[String], body: &[u8]) -> Result<(), BenchError> {
        self.begin(&format!("{request} HTTP/1.1\r\n{}", lines.join("\r\n")), body)
    }

    /// The names and values in the head of the last answer.
    pub fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        self.head.lines().filter_map(|line| line.split_once(": "))
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The body of the last answer.
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// Streams the lines of an endless response. It asks with HTTP/1.0, which has no chunked encoding.
    pub fn listen(mut self, request: &str) -> Result<impl Iterator<Item = String> + use<>, BenchError> {
        self.begin(&format!("{request} HTTP/1.0"), b"")?;
        Ok(self.stream.lines().map_while(Result::ok))
    }

    /// Sends a request, and reads as much of the answer as its head announces.
    fn begin(&mut self, first_line: &str, body: &[u8]) -> Result<(), BenchError> {
        let head = format!("{first_line}\r\n{}Content-Length: {}\r\n\r\n", self.headers, body.len());
        let stream = self.stream.get_mut();
        stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(body)).map_err(failed("send"))?;
        stream.flush().map_err(failed("send"))?;
        let mut status = String::new();
        let mut length = 0;
        self.stream.read_line(&mut status).map_err(failed("receive"))?;
        self.head.clear();
        loop {
            let start = self.head.len();
            self.stream.read_line(&mut self.head).map_err(failed("receive"))?;
            let Some((name, value)) = self.head[start..].trim().split_once(':') else { break };
            if name.eq_ignore_ascii_case("content-length") {
                length = value.trim().parse().map_err(failed("length"))?;
            }
        }
        if length > BODY_BYTES_MAX {
            return Err(format!("{} announces an answer of {length} bytes: is it a gateway?", self.address).into());
        }
        self.body.resize(length, 0);
        self.stream.read_exact(&mut self.body).map_err(failed("receive"))?;
        if status.split(' ').nth(1).is_some_and(|code| code.starts_with('2')) {
            return Ok(());
        }
        Err(BenchError::Http {
            request: first_line.lines().next().unwrap_or_default().to_owned(),
            status_line: status.trim().to_owned(),
            body: String::from_utf8_lossy(&self.body).into_owned(),
        })
    }
}

/// A TCP connection that sends at once, and whose waits are bounded.
pub fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream)
}
