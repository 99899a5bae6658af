//! Turns in which images are sent as fast as they are accepted.

use std::time::Instant;

use heliograph::Sender;

use crate::failure::{BenchError, failed};
use crate::harness::testbed::{RECEIVER, Testbed};
use crate::traffic::audit::DeliveryAudit;
use crate::traffic::receiving::beside_receiver;
use crate::traffic::sending::{SendTotals, Workload, post_to};
use crate::traffic::{python, stream};

pub const PYTHON_THREADS: usize = 16;

/// The measured figure, and the audit of its images.
pub type TrialResult = (f64, DeliveryAudit);

/// A turn of `bench images`.
pub fn by_stream(testbed: &Testbed, load: &Workload) -> Result<TrialResult, BenchError> {
    let outcome = stream::run(&testbed.options, &load.plan())?;
    Ok((outcome.rate().unwrap_or(0.0), outcome.audit))
}

/// Our own client, without a receiver.
pub fn by_client(testbed: &Testbed, load: &Workload) -> Result<TrialResult, BenchError> {
    received_afterwards(testbed, load, fill(testbed, load)?)
}

/// Sends by HTTP without a receiver, with one connection for each image in flight.
pub fn by_http(testbed: &Testbed, load: &Workload) -> Result<TrialResult, BenchError> {
    received_afterwards(testbed, load, post(testbed, load, vec![("bench-http".to_owned(), None); load.in_flight])?)
}

/// Sends by HTTP with one connection for each token, while a receiver runs.
pub fn by_cameras(testbed: &Testbed, load: &Workload, tokens: &[String]) -> Result<TrialResult, BenchError> {
    let cameras = tokens.iter().enumerate().map(|(number, token)| (format!("camera-{number}"), Some(token.as_str())));
    received_meanwhile(testbed, load, || post(testbed, load, cameras.collect()))
}

/// Sends with the Python module, while a receiver runs.
pub fn by_python(testbed: &Testbed, load: &Workload) -> Result<TrialResult, BenchError> {
    let image = python::file_with(&load.image)?;
    let mut command = python::command(&load.python, include_str!("send.py"));
    command.args([&format!("http://{}", testbed.gateways[0]), RECEIVER]);
    command.args([PYTHON_THREADS.to_string(), load.duration.as_secs_f64().to_string()]).arg(image.path());
    received_meanwhile(testbed, load, || python::send(&mut command))
}

/// Sends with our own client for a turn.
pub fn fill(testbed: &Testbed, load: &Workload) -> Result<SendTotals, BenchError> {
    let sender = Sender::connect(testbed.options.clone(), "bench").map_err(failed("connect"))?;
    let start = Instant::now();
    let count = load.send(&sender, 0, RECEIVER, |_| start.elapsed() < load.duration)?;
    Ok(SendTotals { counts: vec![count], seconds: start.elapsed().as_secs_f64() })
}

fn post(testbed: &Testbed, load: &Workload, senders: Vec<(String, Option<&str>)>) -> Result<SendTotals, BenchError> {
    post_to(testbed.gateways[0], senders, &load.image, load.duration)
}

/// Lets our own client receive while `send` runs, as in `bench images`.
fn received_meanwhile(
    testbed: &Testbed,
    load: &Workload,
    send: impl FnOnce() -> Result<SendTotals, BenchError>,
) -> Result<TrialResult, BenchError> {
    beside_receiver(&testbed.options, &load.image, send).map(|(sent, audit)| (sent.rate(), audit))
}

/// Receives what was sent, with the native client.
fn received_afterwards(testbed: &Testbed, load: &Workload, sent: SendTotals) -> Result<TrialResult, BenchError> {
    Ok((sent.rate(), beside_receiver(&testbed.options, &load.image, || Ok(sent))?.1))
}
