//! Turns in which images are sent as fast as they are accepted.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use client::{MemorySource, Sender};

use super::ground::{Ground, RECEIVER, Turn};
use super::line::Line;
use super::tally::{Sent, received_afterwards, received_meanwhile};
use crate::failure::failed;

pub const PYTHON_THREADS: usize = 16;

/// Our own client, without a receiver.
pub fn by_client(ground: &Ground) -> Result<Turn, String> {
    received_afterwards(ground, &fill(ground)?)
}

/// The same by HTTP, with one connection for each image in flight.
pub fn by_http(ground: &Ground) -> Result<Turn, String> {
    received_afterwards(ground, &post(ground, vec![("bench-http".to_owned(), None); ground.in_flight])?)
}

/// One connection for each token, beside a receiver.
pub fn by_cameras(ground: &Ground, tokens: &[String]) -> Result<Turn, String> {
    let cameras = tokens.iter().enumerate().map(|(number, token)| (format!("camera-{number}"), Some(token.as_str())));
    received_meanwhile(ground, || post(ground, cameras.collect()))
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

/// The module for Python, beside a receiver.
pub fn by_python(ground: &Ground, python: &Path) -> Result<Turn, String> {
    let mut image = tempfile::NamedTempFile::new().map_err(failed("a file for the image"))?;
    std::io::Write::write_all(&mut image, &ground.image).map_err(failed("a file for the image"))?;
    let mut command = Command::new(python);
    command.args(["-B", "-c", include_str!("send.py"), &format!("http://{}", ground.door.address()), RECEIVER]);
    command.args([PYTHON_THREADS.to_string(), ground.duration.as_secs_f64().to_string()]).arg(image.path());
    received_meanwhile(ground, || Sent::by_python(&mut command))
}

/// Sends with our own client for a turn.
pub fn fill(ground: &Ground) -> Result<Sent, String> {
    let sender = Sender::connect(ground.options.clone(), "bench").map_err(failed("connect"))?;
    let (start, mut count, mut flying) = (Instant::now(), 0, VecDeque::new());
    while start.elapsed() < ground.duration || !flying.is_empty() {
        while flying.len() < ground.in_flight && start.elapsed() < ground.duration {
            let source = Arc::new(MemorySource(ground.image.clone()));
            flying.push_back(
                sender.submit(source, &format!("0.{count}"), &[RECEIVER.to_owned()]).map_err(failed("send"))?,
            );
            count += 1;
        }
        flying.pop_front().map(|first| first.wait()).transpose().map_err(failed("send"))?;
    }
    Ok(Sent { counts: vec![count], seconds: start.elapsed().as_secs_f64() })
}

fn post(ground: &Ground, senders: Vec<(String, Option<&str>)>) -> Result<Sent, String> {
    post_to(ground.door.address(), senders, &ground.image, ground.duration)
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
