//! The rows of plain HTTPS: one request for each image, on a connection for each image in flight.

use std::net::SocketAddr;
use std::thread;

use heliograph::connecting::credentials::Credentials;
use serde_json::Value;

use super::arrivals::{Arrivals, Expected};
use super::batch::Batch;
use super::native;
use super::site::{SENDER, Site};
use crate::failure::{BenchError, failed};
use crate::harness::testbed::RECEIVER;
use crate::traffic::gateway_connection::GatewayConnection;
use crate::traffic::http_inbox::{DOWNLOADS_MAX, LIST_PAUSE, share, take_page};
use crate::traffic::sending::post_image;

pub fn send(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let mut connections = connect(site, batch.in_flight)?;
    let post = |connection: &mut GatewayConnection, number| {
        let labels = String::from_iter(batch.labels(number).map(|(key, value)| format!("&label={key}={value}")));
        post_image(connection, SENDER, &format!("path={}{labels}", batch.path(number)), batch.bytes(number))
    };
    native::receive(site, batch, Expected::Unordered, |_| share(&mut connections, batch.count, post))
}

pub fn receive(site: &Site, batch: &Batch) -> Result<f64, BenchError> {
    let mut connections = connect(site, batch.in_flight.min(DOWNLOADS_MAX))?;
    let arrivals = Arrivals::start(batch, Expected::Unordered);
    let note = |image: &Value, bytes: &[u8], _| {
        arrivals.note_json(image, |sent| sent == bytes);
        Ok(())
    };
    let take = || {
        while !arrivals.is_over() {
            if take_page(&mut connections, RECEIVER, note)? == 0 {
                thread::sleep(LIST_PAUSE);
            }
        }
        Ok(())
    };
    arrivals.during(take, || native::send(site, batch, RECEIVER))?;
    arrivals.rate()
}

/// Opens connections with TLS, and finishes their handshakes.
pub fn connect_to(
    key: &Credentials,
    address: SocketAddr,
    token: Option<&str>,
    count: usize,
) -> Result<Vec<GatewayConnection>, BenchError> {
    let tls = key.client_config().map_err(failed("the client's key"))?;
    let open = |_| {
        let mut connection = GatewayConnection::open_tls(address, token, tls.clone())?;
        connection.request("GET /livez", b"")?;
        Ok(connection)
    };
    (0..count).map(open).collect()
}

fn connect(site: &Site, count: usize) -> Result<Vec<GatewayConnection>, BenchError> {
    let key = Credentials::load(&site.key_file).map_err(failed("the client's key"))?;
    connect_to(&key, site.http, Some(&hex::encode(key.token())), count)
}
