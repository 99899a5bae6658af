//! The rows of the S3 endpoint, with Signature Version 4. As with most SDKs over HTTPS, bodies are not signed.

use std::net::SocketAddr;
use std::thread;

use heliograph::connecting::credentials::Credentials;
use ring::{digest, hmac};

use super::arrivals::{Arrivals, Expected};
use super::batch::Batch;
use super::http::{self, DOWNLOADS_MAX, LIST_PAUSE};
use super::native;
use super::site::{POOLS, Site};
use crate::failure::{BenchError, failed};
use crate::harness::testbed::RECEIVER;
use crate::traffic::gateway_connection::GatewayConnection;

const LABEL_PREFIX: &str = "x-amz-meta-";
const PAYLOAD: &str = "UNSIGNED-PAYLOAD";

/// Signs the requests of one turn.
struct Signer {
    address: SocketAddr,
    key_id: String,
    time: String,
    scope: String,
    key: hmac::Key,
}

/// A request whose path and query need no escaping, and whose query and labels are sorted.
#[derive(Default)]
struct S3Request<'a> {
    method: &'a str,
    path: &'a str,
    query: &'a str,
    labels: Vec<(&'a str, String)>,
    body: &'a [u8],
}

pub fn send(site: &Site, batch: &Batch, turn: u64) -> Result<f64, BenchError> {
    let signer = Signer::new(site)?;
    let mut connections = connect(site, batch.in_flight)?;
    let put = |connection: &mut GatewayConnection, number| {
        // Under an earlier turn's object key, the upload would be taken for a retry.
        let path = &format!("/{RECEIVER}/{turn}/{}", batch.path(number));
        let mut labels = Vec::from_iter(batch.labels(number));
        labels.sort();
        signer.request(connection, &S3Request { method: "PUT", path, query: "", labels, body: batch.bytes(number) })
    };
    native::receive(site, batch, Expected::Unordered, |_| http::share(&mut connections, batch.count, put))
}

/// Lists a pool, and downloads and deletes each object, as `aws s3 mv` does.
pub fn receive(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let signer = Signer::new(site)?;
    let mut connections = connect(site, batch.in_flight.min(DOWNLOADS_MAX))?;
    let bucket = &format!("/{}", POOLS[0]);
    let arrivals = Arrivals::start(batch, Expected::Unordered);
    let fetch = |connection: &mut GatewayConnection, key: &str| {
        let path = &format!("{bucket}/{key}");
        signer.request(connection, &S3Request { method: "GET", path, ..S3Request::default() })?;
        let labels = connection.headers().filter_map(|(name, value)| Some((name.strip_prefix(LABEL_PREFIX)?, value)));
        arrivals.note(key, labels, |sent| sent == connection.body());
        signer.request(connection, &S3Request { method: "DELETE", path, ..S3Request::default() })
    };
    let take = || {
        let list = S3Request { method: "GET", path: bucket, query: "list-type=2", ..S3Request::default() };
        while !arrivals.is_over() {
            signer.request(&mut connections[0], &list)?;
            let page = String::from_utf8_lossy(connections[0].body()).into_owned();
            let keys = Vec::from_iter(page.split("<Key>").skip(1).filter_map(|rest| rest.split('<').next()));
            if keys.is_empty() {
                thread::sleep(LIST_PAUSE);
            }
            http::share(&mut connections, keys.len() as u64, |connection, at| fetch(connection, keys[at as usize]))?;
        }
        Ok(())
    };
    arrivals.during(take, || native::send(site, batch, POOLS[0]))?;
    arrivals.rate()
}

fn connect(site: &Site, count: usize) -> Result<Vec<GatewayConnection>, BenchError> {
    http::connect_to(&Credentials::load(&site.key_file).map_err(failed("the client's key"))?, site.s3, None, count)
}

impl Signer {
    fn new(site: &Site) -> Result<Signer, BenchError> {
        let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        let scope = format!("{}/us-east-1/s3/aws4_request", &time[..8]);
        let key_from = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
        let secret = key_from(format!("AWS4{}", site.s3_credential("aws_secret_access_key")?).as_bytes());
        let key = scope.split('/').fold(secret, |key, part| key_from(hmac::sign(&key, part.as_bytes()).as_ref()));
        Ok(Signer { address: site.s3, key_id: site.s3_credential("aws_access_key_id")?, time, scope, key })
    }

    fn request(&self, connection: &mut GatewayConnection, request: &S3Request<'_>) -> Result<(), BenchError> {
        let S3Request { method, path, query, labels, body } = request;
        let Signer { address, key_id, time, scope, key } = self;
        let mut lines = vec![format!("x-amz-content-sha256:{PAYLOAD}"), format!("x-amz-date:{time}")];
        lines.extend(labels.iter().map(|(key, value)| format!("{LABEL_PREFIX}{key}:{value}")));
        let names = Vec::from_iter(lines.iter().filter_map(|line| line.split(':').next())).join(";");
        let headers = lines.join("\n");
        let canonical = format!("{method}\n{path}\n{query}\nhost:{address}\n{headers}\n\nhost;{names}\n{PAYLOAD}");
        let hash = hex::encode(digest::digest(&digest::SHA256, canonical.as_bytes()));
        let signature = hex::encode(hmac::sign(key, format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{hash}").as_bytes()));
        let proof = format!("Credential={key_id}/{scope}, SignedHeaders=host;{names}, Signature={signature}");
        lines.push(format!("Authorization: AWS4-HMAC-SHA256 {proof}"));
        let separator = if query.is_empty() { "" } else { "?" };
        connection.request_with(&format!("{method} {path}{separator}{query}"), &lines, body)
    }
}
