//! As much of S3 as an archive uses, in memory. Like Amazon's, its errors quote the request.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};

use jiff::Timestamp;

use crate::archive::proxy::listen;

pub const ACCESS_KEY: &str = "mock-access-key";

#[derive(Default)]
pub struct MockBucket {
    pub objects: BTreeMap<String, Vec<u8>>,
    pub is_versioned: bool,
    /// The end of the keys that are in cold storage.
    pub cold: Option<String>,
    pub bytes_max: Option<usize>,
    pub failing: Option<Failing>,
}

/// Requests that get only a status, and change nothing.
pub struct Failing {
    /// Empty for all.
    pub method: &'static str,
    pub key_part: &'static str,
    pub status: u16,
}

struct Answer {
    status: u16,
    headers: String,
    body: Vec<u8>,
}

pub fn serve(bucket: Arc<Mutex<MockBucket>>) -> SocketAddr {
    listen(move |client| serve_request(client, &bucket))
}

fn serve_request(mut client: &TcpStream, bucket: &Mutex<MockBucket>) -> io::Result<()> {
    let mut reader = BufReader::new(client);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if reader.read_line(&mut head)? == 0 {
            return Ok(());
        }
    }
    let mut body = vec![0; after(&head, "content-length: ").next().map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body)?;
    let Answer { status, headers, body } = bucket.lock().unwrap().answer(&head, body);
    let version = if bucket.lock().unwrap().is_versioned { "x-amz-version-id: 1\r\n" } else { "" };
    let fixed = "connection: close\r\netag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n";
    let start = format!("HTTP/1.1 {status} -\r\n{fixed}{version}{headers}content-length: {}\r\n\r\n", body.len());
    client.write_all(start.as_bytes())?;
    client.write_all(if head.starts_with("HEAD") { &[] } else { &body })
}

impl MockBucket {
    fn answer(&mut self, head: &str, body: Vec<u8>) -> Answer {
        let text = |status, text: String| Answer { status, headers: String::new(), body: text.into() };
        let error = |status, code| text(status, format!("<Error><Code>{code}</Code><Request>{head}</Request></Error>"));
        let key = after(head, " /mock/").next().unwrap_or_default();
        if !head.contains(ACCESS_KEY) {
            return error(403, "InvalidAccessKeyId");
        }
        if let Some(failing) = &self.failing
            && head.starts_with(failing.method)
            && key.contains(failing.key_part)
        {
            return text(failing.status, String::new());
        }
        if let Some(prefix) = after(head, "prefix=").next() {
            return text(200, self.list(&prefix.replace("%2F", "/")));
        }
        match (head.split(' ').next().unwrap(), self.objects.get(key)) {
            ("PUT", _) if self.bytes_max.is_some_and(|max| body.len() > max) => text(413, "<html>".to_owned()),
            ("PUT", _) => {
                self.objects.insert(key.to_owned(), body);
                text(200, String::new())
            }
            ("POST", _) => {
                let keys = after(str::from_utf8(&body).unwrap(), "<Key>").inspect(|key| _ = self.objects.remove(*key));
                let deleted = Vec::from_iter(keys.map(|key| format!("<Deleted><Key>{key}</Key></Deleted>")));
                text(200, format!("<DeleteResult>{}</DeleteResult>", deleted.concat()))
            }
            (_, None) => error(404, "NoSuchKey"),
            ("HEAD", Some(bytes)) => Answer { status: 200, headers: String::new(), body: bytes.clone() },
            _ if self.cold.as_ref().is_some_and(|cold| key.ends_with(cold)) => error(403, "InvalidObjectState"),
            (_, Some(bytes)) => {
                let (first, last) = after(head, "range: bytes=").next().unwrap().split_once('-').unwrap();
                let last = last.parse::<usize>().unwrap().min(bytes.len() - 1);
                let headers = format!("content-range: bytes {first}-{last}/{}\r\n", bytes.len());
                Answer { status: 206, headers, body: bytes[first.parse().unwrap()..=last].to_vec() }
            }
        }
    }

    fn list(&self, prefix: &str) -> String {
        let time = format!("<LastModified>{}</LastModified>", Timestamp::now());
        let entries = BTreeSet::from_iter(self.objects.iter().filter_map(|(key, bytes)| {
            Some(match key.strip_prefix(prefix)?.split_once('/') {
                Some((folder, _)) => format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>"),
                None => format!("<Contents><Key>{key}</Key><Size>{}</Size>{time}</Contents>", bytes.len()),
            })
        }));
        format!("<ListBucketResult>{}</ListBucketResult>", String::from_iter(entries))
    }
}

/// The word after each `start`.
fn after<'a>(text: &'a str, start: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(start).skip(1).filter_map(|rest| rest.split([' ', '\r', '&', '<']).next())
}
