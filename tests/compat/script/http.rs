//! The HTTP requests of steps. Unlike `cluster::http`, this reads bodies in chunks, and leaves a stream of events.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use super::{LONG_TIMEOUT, Outcome};

/// `target` is an address and a path. Of a stream of events, the first one counts: its data is the body, and its other
/// fields are added to the head.
pub fn ask(method: &str, target: &str, headers: &[&str], body: &[u8]) -> io::Result<Outcome> {
    let (address, path) = target.split_once('/').unwrap();
    let mut request: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    if header(&request, "host").is_none() {
        request.push_str(&format!("Host: {address}\r\n"));
    }
    let length = body.len();
    let request =
        format!("{method} /{path} HTTP/1.1\r\nConnection: close\r\nContent-Length: {length}\r\n{request}\r\n");
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(LONG_TIMEOUT))?;
    stream.set_write_timeout(Some(LONG_TIMEOUT))?;
    // A server that refuses a body may close before it has read all of it.
    let _ = stream.write_all(&[request.as_bytes(), body].concat());

    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    let mut output = Vec::new();
    while stream.read_line(&mut head)? > 2 {}
    let code = head.get(9..12).and_then(|status| status.parse().ok());
    let has_events = header(&head, "content-type") == Some("text/event-stream");
    if method == "HEAD" || header(&head, "transfer-encoding").is_none() {
        let length = header(&head, "content-length").map_or(0, |length| length.parse().unwrap());
        stream.take(length).read_to_end(&mut output)?;
        return Ok(Outcome { code, aside: head, output });
    }
    while read_chunk(&mut stream, &mut output)? {
        let text = String::from_utf8_lossy(if has_events { &output } else { &[] });
        let mut events = text.split_inclusive("\n\n").filter(|event| event.ends_with("\n\n"));
        if let Some((event, data)) = events.find_map(|event| Some((event, header(event, "data")?))) {
            return Ok(Outcome { code, aside: head + event, output: data.into() });
        }
    }
    Ok(Outcome { code, aside: head, output })
}

/// False after the last one.
fn read_chunk(stream: &mut impl BufRead, output: &mut Vec<u8>) -> io::Result<bool> {
    let mut line = String::new();
    stream.read_line(&mut line)?;
    let length = u64::from_str_radix(line.trim(), 16).map_err(io::Error::other)?;
    stream.take(length).read_to_end(output)?;
    stream.read_line(&mut line)?;
    Ok(length > 0)
}

/// The value of the first header with this name.
pub fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}
