//! The rows of the S3 endpoint.

use std::thread;

use heliograph::connecting::credentials::Credentials;

use super::arrivals::{Arrivals, Expected};
use super::batch::Batch;
use super::site::{POOLS, Site};
use super::{http, native};
use crate::failure::{BenchError, failed};
use crate::harness::testbed::RECEIVER;
use crate::traffic::gateway_connection::GatewayConnection;
use crate::traffic::http_inbox::{DOWNLOADS_MAX, LIST_PAUSE, share};
use crate::traffic::s3_requests::{LABEL_PREFIX, S3Request, S3Signer};

pub fn send(site: &Site, batch: &Batch, turn: u64) -> Result<f64, BenchError> {
    let signer = S3Signer::from_file(&site.key_file.with_extension("s3"))?;
    let mut connections = connect(site, batch.in_flight)?;
    let put = |connection: &mut GatewayConnection, number| {
        // Under an earlier turn's object key, the upload would be taken for a retry.
        let path = &format!("/{RECEIVER}/{turn}/{}", batch.path(number));
        let mut labels = Vec::from_iter(batch.labels(number));
        labels.sort();
        signer.request(connection, &S3Request { method: "PUT", path, query: "", labels, body: batch.bytes(number) })
    };
    native::receive(site, batch, Expected::Unordered, |_| share(&mut connections, batch.count, put))
}

/// Lists a pool, and downloads and deletes each object, as `aws s3 mv` does.
pub fn receive(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let signer = S3Signer::from_file(&site.key_file.with_extension("s3"))?;
    let mut connections = connect(site, batch.in_flight.min(DOWNLOADS_MAX))?;
    let arrivals = Arrivals::start(batch, Expected::Unordered);
    let note = |key: &str, answer: &GatewayConnection, _| {
        let labels = answer.headers().filter_map(|(name, value)| Some((name.strip_prefix(LABEL_PREFIX)?, value)));
        arrivals.note(key, labels, |sent| sent == answer.body());
        Ok(())
    };
    let take = || {
        while !arrivals.is_over() {
            if signer.take_page(&mut connections, POOLS[0], note)? == 0 {
                thread::sleep(LIST_PAUSE);
            }
        }
        Ok(())
    };
    arrivals.during(take, || native::send(site, batch, POOLS[0]))?;
    arrivals.rate()
}

fn connect(site: &Site, count: usize) -> Result<Vec<GatewayConnection>, BenchError> {
    http::connect_to(&Credentials::load(&site.key_file).map_err(failed("the client's key"))?, site.s3, None, count)
}
