//! A request that can pause before its last byte, and whose answer may be an endless stream.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Instant;

use cluster::http::Answer;
use cluster::{Problem, problem};
use socket2::{Domain, Socket, Type};

use crate::fixture::{TIMEOUT, ensure};

/// So the kernel takes little of a stream that nobody reads.
const RECEIVE_BUFFER_BYTES: usize = 128 << 10;

pub struct Request {
    pub address: SocketAddr,
    /// Method and path.
    pub line: String,
    pub headers: Vec<(String, String)>,
    pub body: String,
}

/// A request that is under way.
pub struct Open {
    line: String,
    socket: BufReader<TcpStream>,
    unsent: Vec<u8>,
}

impl Request {
    pub fn new(address: SocketAddr, line: &str) -> Request {
        Request { address, line: line.to_owned(), headers: Vec::new(), body: String::new() }
    }

    pub fn add_header(&mut self, name: &str, value: &str) {
        self.headers.push((name.to_owned(), value.to_owned()));
    }

    pub fn has_body(&self) -> bool {
        !self.body.is_empty()
    }

    pub fn send(&self) -> Result<Answer, Problem> {
        self.begin()?.finish()
    }

    /// Sends all but the last byte of the body.
    pub fn begin(&self) -> Result<Open, Problem> {
        let Request { address, line, body, .. } = self;
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).map_err(problem(line))?;
        socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES).map_err(problem(line))?;
        socket.set_read_timeout(Some(TIMEOUT)).map_err(problem(line))?;
        socket.connect(&(*address).into()).map_err(problem(line))?;
        let mut socket = TcpStream::from(socket);
        let headers: String = self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let length = body.len();
        // With HTTP/1.0, each answer ends with its connection.
        let mut bytes =
            format!("{line} HTTP/1.0\r\nHost: {address}\r\nContent-Length: {length}\r\n{headers}\r\n{body}")
                .into_bytes();
        let unsent = bytes.split_off(bytes.len() - length.min(1));
        socket.write_all(&bytes).map_err(problem(line))?;
        Ok(Open { line: line.clone(), socket: BufReader::new(socket), unsent })
    }
}

impl Open {
    /// Sends the rest, and reads the answer. Of a stream, it reads only the head.
    pub fn finish(&mut self) -> Result<Answer, Problem> {
        // The gateway may have answered and closed the connection by now.
        let _ = self.socket.get_mut().write_all(&self.unsent);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let count = self.socket.read_line(&mut head).map_err(problem(&self.line))?;
            ensure(count > 0, || format!("{}: no answer: {head:?}", self.line))?;
        }
        let status = head[9..12].parse().map_err(problem(&self.line))?;
        let mut body = Vec::new();
        if !head.contains("text/event-stream") {
            let _ = self.socket.read_to_end(&mut body);
        }
        Ok(Answer { status, head, body })
    }

    /// The events of a stream, which must end.
    pub fn rest(mut self) -> Result<String, Problem> {
        let began = Instant::now();
        let mut events = String::new();
        while self.socket.read_line(&mut events).map_err(problem(&self.line))? > 0 {
            ensure(began.elapsed() < TIMEOUT, || format!("{} does not end", self.line))?;
        }
        Ok(events)
    }
}
