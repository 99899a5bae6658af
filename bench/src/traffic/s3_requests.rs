//! Requests to the S3 endpoint, with Signature Version 4. As with most SDKs over HTTPS, bodies are not signed.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::{Duration, Instant};

use ring::{digest, hmac};

use super::gateway_connection::GatewayConnection;
use super::http_inbox::share;
use crate::failure::{BenchError, failed};

pub const LABEL_PREFIX: &str = "x-amz-meta-";
const PAYLOAD: &str = "UNSIGNED-PAYLOAD";
const FILE_BYTES_MAX: u64 = 64 << 10;

pub struct S3Signer {
    key_id: String,
    secret: String,
}

/// A request whose path and query need no escaping, and whose query and labels are sorted.
#[derive(Default)]
pub struct S3Request<'a> {
    pub method: &'a str,
    pub path: &'a str,
    pub query: &'a str,
    pub labels: Vec<(&'a str, String)>,
    pub body: &'a [u8],
}

impl S3Signer {
    /// For a cluster without keys, which takes any secret, and the access key id as the sender's name.
    pub fn from_name(sender: &str) -> S3Signer {
        S3Signer { key_id: sender.to_owned(), secret: "unused".to_owned() }
    }

    /// Reads the file that `helio keys client --s3` writes.
    pub fn from_file(path: &Path) -> Result<S3Signer, BenchError> {
        let wrong = |why: String| {
            let path = path.display();
            format!("{path}: {why}. S3 needs credentials beside the key: make both with `helio keys client --s3`")
        };
        let mut text = String::new();
        let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text));
        read.map_err(|error| wrong(error.to_string()))?;
        let value = |name: &str| {
            let found = text.lines().find_map(|line| line.strip_prefix(name)?.trim_start().strip_prefix('='));
            found.map(|value| value.trim().to_owned()).ok_or_else(|| wrong(format!("it lacks {name}")))
        };
        Ok(S3Signer { key_id: value("aws_access_key_id")?, secret: value("aws_secret_access_key")? })
    }

    pub fn request(&self, connection: &mut GatewayConnection, request: &S3Request<'_>) -> Result<(), BenchError> {
        let S3Request { method, path, query, labels, body } = request;
        let address = connection.address();
        let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        let scope = format!("{}/us-east-1/s3/aws4_request", &time[..8]);
        let key_from = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
        let secret = key_from(format!("AWS4{}", self.secret).as_bytes());
        let key = scope.split('/').fold(secret, |key, part| key_from(hmac::sign(&key, part.as_bytes()).as_ref()));

        let mut lines = vec![format!("x-amz-content-sha256:{PAYLOAD}"), format!("x-amz-date:{time}")];
        lines.extend(labels.iter().map(|(key, value)| format!("{LABEL_PREFIX}{key}:{value}")));
        let names = Vec::from_iter(lines.iter().filter_map(|line| line.split(':').next())).join(";");
        let headers = lines.join("\n");
        let canonical = format!("{method}\n{path}\n{query}\nhost:{address}\n{headers}\n\nhost;{names}\n{PAYLOAD}");
        let hash = hex::encode(digest::digest(&digest::SHA256, canonical.as_bytes()));
        let signature = hex::encode(hmac::sign(&key, format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{hash}").as_bytes()));
        let proof = format!("Credential={}/{scope}, SignedHeaders=host;{names}, Signature={signature}", self.key_id);
        lines.push(format!("Authorization: AWS4-HMAC-SHA256 {proof}"));
        let separator = if query.is_empty() { "" } else { "?" };
        connection.request_with(&format!("{method} {path}{separator}{query}"), &lines, body)
    }

    /// Lists a pool, and downloads and deletes each object of that page. Returns how many it had.
    ///
    /// `on_image` gets each one's object key, the connection with its answer, and how long the download took. If it
    /// fails, the object is not deleted.
    pub fn take_page(
        &self,
        connections: &mut [GatewayConnection],
        pool: &str,
        on_image: impl Fn(&str, &GatewayConnection, Duration) -> Result<(), BenchError> + Sync,
    ) -> Result<usize, BenchError> {
        let bucket = &format!("/{pool}");
        let list = S3Request { method: "GET", path: bucket, query: "list-type=2", ..S3Request::default() };
        self.request(&mut connections[0], &list)?;
        let page = String::from_utf8(connections[0].body().to_vec()).map_err(failed("a list"))?;
        let keys = Vec::from_iter(page.split("<Key>").skip(1).filter_map(|rest| rest.split('<').next()));
        share(connections, keys.len() as u64, |connection, at| {
            let key = keys[at as usize];
            let path = &format!("{bucket}/{key}");
            let asked = Instant::now();
            self.request(connection, &S3Request { method: "GET", path, ..S3Request::default() })?;
            on_image(key, connection, asked.elapsed())?;
            self.request(connection, &S3Request { method: "DELETE", path, ..S3Request::default() })
        })?;
        Ok(keys.len())
    }
}
