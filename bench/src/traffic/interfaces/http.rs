//! The rows of plain HTTPS: one request for each image, on a connection for each image in flight.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use heliograph::connecting::credentials::Credentials;
use serde_json::Value;

use super::arrivals::{Arrivals, Expected};
use super::batch::Batch;
use super::native;
use super::site::{SENDER, Site};
use crate::failure::{BenchError, failed};
use crate::harness::testbed::RECEIVER;
use crate::parallel;
use crate::traffic::gateway_connection::GatewayConnection;
use crate::traffic::sending::post_image;

/// The most connections of a receiver.
pub const DOWNLOADS_MAX: usize = 16;
/// The pause after an empty list, which keeps a receiver within its quota of queries.
pub const LIST_PAUSE: Duration = Duration::from_millis(5);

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
    let take = || {
        while !arrivals.is_over() {
            if take_page(&mut connections, |image, bytes| arrivals.note_json(image, |sent| sent == bytes))? == 0 {
                thread::sleep(LIST_PAUSE);
            }
        }
        Ok(())
    };
    arrivals.during(take, || native::send(site, batch, RECEIVER))?;
    arrivals.rate()
}

/// Lists `RECEIVER`, downloads that page on all connections, and acknowledges it. Returns how many images it had.
/// `on_image` gets each one's entry in the list, and its bytes.
pub fn take_page(
    connections: &mut [GatewayConnection],
    on_image: impl Fn(&Value, &[u8]) + Sync,
) -> Result<usize, BenchError> {
    let list = connections[0].request(&format!("GET /v1/inboxes/{RECEIVER}"), b"")?;
    let list: Value = serde_json::from_slice(list).map_err(failed("a list"))?;
    let images = list["images"].as_array().ok_or("a list has no `images`")?;
    let Some(last) = images.last() else { return Ok(0) };
    share(connections, images.len() as u64, |connection, number| {
        let image = &images[number as usize];
        on_image(image, connection.request(&format!("GET {}", image["href"].as_str().unwrap_or_default()), b"")?);
        Ok(())
    })?;
    connections[0].request(&format!("POST {}", last["ack"].as_str().unwrap_or_default()), b"")?;
    Ok(images.len())
}

/// Calls `request` for each number below `count`, on whichever connection is free.
pub fn share<C: Send>(
    connections: &mut [C],
    count: u64,
    request: impl Fn(&mut C, u64) -> Result<(), BenchError> + Sync,
) -> Result<(), BenchError> {
    let next = AtomicU64::new(0);
    let numbers =
        || std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|number| *number < count);
    let used = connections.iter_mut().take(count as usize);
    parallel::map(used, |connection| numbers().try_for_each(|number| request(connection, number))).map(drop)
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
