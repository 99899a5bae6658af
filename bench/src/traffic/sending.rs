//! Sends images as fast as they are accepted.

use std::collections::VecDeque;
use std::error::Error;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use heliograph::{Image, MemorySource, Sender};

use super::gateway_connection::GatewayConnection;
use super::stream::StreamPlan;
use crate::failure::{BenchError, failed};
use crate::harness::testbed::RECEIVER;
use crate::parallel;

/// What the senders of a turn have done.
pub struct SendTotals {
    /// The accepted images of each sender.
    pub counts: Vec<u64>,
    pub seconds: f64,
}

impl SendTotals {
    pub fn images(&self) -> u64 {
        self.counts.iter().sum()
    }

    pub fn rate(&self) -> f64 {
        self.images() as f64 / self.seconds
    }
}

/// What a sender sends, again and again.
#[derive(Clone)]
pub struct Workload {
    pub image: Arc<Vec<u8>>,
    pub in_flight: usize,
    /// The duration of one turn.
    pub duration: Duration,
    /// The interpreter for senders in Python.
    pub python: PathBuf,
}

impl Workload {
    /// The same load as a stream of `bench images`, to the inbox `RECEIVER`.
    pub fn plan(&self) -> StreamPlan {
        StreamPlan::new(Arc::new(vec![self.image.clone()]), &[RECEIVER], self.in_flight, self.duration)
    }

    /// Sends the images `NUMBER.0`, `NUMBER.1` and so on while `goes_on` accepts their count, and returns that count.
    pub fn send(
        &self,
        sender: &Sender,
        number: usize,
        to: &str,
        goes_on: impl Fn(u64) -> bool,
    ) -> Result<u64, BenchError> {
        let receivers = [to.to_owned()];
        let submit = |count| {
            sender.start(
                Image::new(Arc::new(MemorySource(self.image.clone())))
                    .named(&format!("{number}.{count}"))
                    .to(&receivers),
            )
        };
        keep_in_flight(self.in_flight, (0..).take_while(|count| goes_on(*count)).map(submit), |pending| {
            pending.wait().map(drop)
        })
    }
}

/// Takes the next of `submissions` whenever fewer than `in_flight` are under way. Returns how many were accepted.
pub fn keep_in_flight<P, E: Error + Send + Sync + 'static>(
    in_flight: usize,
    submissions: impl Iterator<Item = Result<P, E>>,
    mut wait: impl FnMut(P) -> Result<(), E>,
) -> Result<u64, BenchError> {
    let mut flying = VecDeque::new();
    let mut count = 0;
    for submitted in submissions {
        flying.push_back(submitted.map_err(failed("sending"))?);
        count += 1;
        for oldest in flying.drain(..(flying.len() + 1).saturating_sub(in_flight)) {
            wait(oldest).map_err(failed("sending"))?;
        }
    }
    for pending in flying {
        wait(pending).map_err(failed("sending"))?;
    }
    Ok(count)
}

/// Sends one image to `RECEIVER` by HTTP. `query` has its name, or its path and labels.
pub fn post_image(connection: &mut GatewayConnection, from: &str, query: &str, image: &[u8]) -> Result<(), BenchError> {
    connection.request(&format!("POST /v1/images?from={from}&to={RECEIVER}&{query}"), image).map(drop)
}

/// Sends by HTTP. Each sender has a name, perhaps a token, and a thread.
pub fn post_to(
    address: SocketAddr,
    senders: Vec<(String, Option<&str>)>,
    image: &[u8],
    duration: Duration,
) -> Result<SendTotals, BenchError> {
    let lines: Vec<GatewayConnection> =
        senders.iter().map(|(_, token)| GatewayConnection::open(address, *token)).collect::<Result<_, _>>()?;
    let start = Instant::now();
    let send = |(number, mut connection): (usize, GatewayConnection)| {
        let from = &senders[number].0;
        let mut count = 0;
        while start.elapsed() < duration {
            post_image(&mut connection, from, &format!("name={number}.{count}"), image)?;
            count += 1;
        }
        Ok(count)
    };
    let counts = parallel::map(lines.into_iter().enumerate(), send)?;
    Ok(SendTotals { counts, seconds: start.elapsed().as_secs_f64() })
}
