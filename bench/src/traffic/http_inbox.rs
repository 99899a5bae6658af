//! Receives from an inbox over HTTP, on several connections.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde_json::Value;

use super::gateway_connection::GatewayConnection;
use crate::failure::{BenchError, failed};
use crate::parallel;

/// The most downloads at a time, which is a key's quota of reads.
pub const DOWNLOADS_MAX: usize = 16;
/// The pause after an empty list, which keeps a receiver within its quota of queries.
pub const LIST_PAUSE: Duration = Duration::from_millis(5);

/// Lists an inbox, downloads that page on all connections, and acknowledges it. Returns how many images it had.
///
/// `on_image` gets each one's entry in the list, its bytes, and how long the download took. If it fails, nothing of the
/// page is acknowledged.
pub fn take_page(
    connections: &mut [GatewayConnection],
    inbox: &str,
    on_image: impl Fn(&Value, &[u8], Duration) -> Result<(), BenchError> + Sync,
) -> Result<usize, BenchError> {
    let list = connections[0].request(&format!("GET /v1/inboxes/{inbox}"), b"")?;
    let list: Value = serde_json::from_slice(list).map_err(failed("a list"))?;
    let images = list["images"].as_array().ok_or("a list has no `images`")?;
    let Some(last) = images.last() else { return Ok(0) };
    share(connections, images.len() as u64, |connection, number| {
        let image = &images[number as usize];
        let asked = Instant::now();
        let bytes = connection.request(&format!("GET {}", image["href"].as_str().unwrap_or_default()), b"")?;
        on_image(image, bytes, asked.elapsed())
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
