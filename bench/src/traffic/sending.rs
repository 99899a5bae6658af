//! Sends images as fast as they are accepted.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use super::line::Line;
use super::stream::Plan;
use super::tally::Sent;
use crate::harness::testbed::RECEIVER;

/// What a sender sends, again and again.
#[derive(Clone)]
pub struct Workload {
    pub image: Arc<Vec<u8>>,
    pub in_flight: usize,
    /// Of one turn.
    pub duration: Duration,
    /// For senders in Python.
    pub python: PathBuf,
}

impl Workload {
    /// The same load as a stream of `bench images`, to the inbox `RECEIVER`.
    pub fn plan(&self) -> Plan {
        Plan::new(Arc::new(vec![self.image.clone()]), &[RECEIVER], self.in_flight, self.duration)
    }
}

/// Why this program cannot send, if it cannot.
pub fn check_python(python: &Path) -> Result<(), String> {
    if Command::new(python).args(["-B", "-c", "import heliograph"]).output().is_ok_and(|output| output.status.success())
    {
        return Ok(());
    }
    Err(format!(
        "{} cannot import heliograph: pip install ./net/python, or name another with --python",
        python.display()
    ))
}

/// Each sender has a name, perhaps a token, and a thread.
pub fn post_to(
    address: SocketAddr,
    senders: Vec<(String, Option<&str>)>,
    image: &[u8],
    duration: Duration,
) -> Result<Sent, String> {
    let lines: Vec<Line> = senders.iter().map(|(_, token)| Line::open(address, *token)).collect::<Result<_, _>>()?;
    let start = Instant::now();
    let send = |number: usize, mut line: Line| {
        let (from, mut count) = (&senders[number].0, 0);
        while start.elapsed() < duration {
            line.ask(&format!("POST /v1/images?from={from}&to={RECEIVER}&name={number}.{count}"), image)?;
            count += 1;
        }
        Ok(count)
    };
    let counts = thread::scope(|scope| {
        let threads: Vec<_> = (0..).zip(lines).map(|(number, line)| scope.spawn(move || send(number, line))).collect();
        let joined = threads.into_iter().map(|thread| thread.join().map_err(|_| "a sender panicked".to_owned())?);
        joined.collect::<Result<_, String>>()
    })?;
    Ok(Sent { counts, seconds: start.elapsed().as_secs_f64() })
}
