//! A minimal HTTP client for one connection to a gateway.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use crate::failure::{BenchError, failed};
use crate::harness::testbed::TIMEOUT;

/// A keep-alive HTTP connection to a gateway, without pipelining.
pub struct GatewayConnection {
    stream: BufReader<TcpStream>,
    /// The headers that every request has.
    headers: String,
    /// The body of the last response.
    body: Vec<u8>,
}

impl GatewayConnection {
    pub fn open(address: SocketAddr, token: Option<&str>) -> Result<GatewayConnection, BenchError> {
        let stream = TcpStream::connect(address).map_err(failed("connect"))?;
        stream.set_nodelay(true).and_then(|()| stream.set_read_timeout(Some(TIMEOUT))).map_err(failed("connect"))?;
        let bearer = token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
        Ok(GatewayConnection {
            stream: BufReader::new(stream),
            headers: format!("Host: {address}\r\n{bearer}"),
            body: Vec::new(),
        })
    }

    /// The body of the answer, unless that is an error. `request` is the method and the path.
    pub fn request(&mut self, request: &str, body: &[u8]) -> Result<&[u8], BenchError> {
        self.begin(&format!("{request} HTTP/1.1"), body)?;
        Ok(&self.body)
    }

    /// As `request`, with an idempotency key.
    pub fn request_once(&mut self, request: &str, key: u64, body: &[u8]) -> Result<(), BenchError> {
        self.begin(&format!("{request} HTTP/1.1\r\nIdempotency-Key: {key}"), body)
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
        let mut status = String::new();
        let mut length = 0;
        self.stream.read_line(&mut status).map_err(failed("receive"))?;
        loop {
            let mut line = String::new();
            self.stream.read_line(&mut line).map_err(failed("receive"))?;
            let Some((name, value)) = line.trim().split_once(':') else { break };
            if name.eq_ignore_ascii_case("content-length") {
                length = value.trim().parse().map_err(failed("length"))?;
            }
        }
        self.body.resize(length, 0);
        self.stream.read_exact(&mut self.body).map_err(failed("receive"))?;
        if status.contains(" 200 ") || status.contains(" 201 ") {
            return Ok(());
        }
        Err(BenchError::Http {
            request: first_line.to_owned(),
            status_line: status.trim().to_owned(),
            body: String::from_utf8_lossy(&self.body).into_owned(),
        })
    }
}
