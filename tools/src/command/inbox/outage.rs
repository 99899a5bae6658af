//! Retries and warnings of `helio inbox --follow` during an outage.

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use heliograph::ClientError;
use proto::refusal::Refusal;

use crate::terminal::exit::refusal_of;

/// The pause between two tries, and between two checks of the stop flag.
const PAUSE: Duration = Duration::from_millis(500);
/// How long the inbox may be out of reach before the command says so, and then until it says so again.
const WARN_AFTER: Duration = Duration::from_secs(3);
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// The retries and warnings of `helio inbox --follow` during an outage.
#[derive(Default)]
pub struct OutageRetries {
    was_admitted: bool,
    since: Option<Instant>,
    warned_at: Option<Instant>,
    has_named_error: bool,
}

impl OutageRetries {
    /// Whether the error may be temporary. A key file may be replaced after its key was revoked, but at the start a
    /// refused key is a mistake.
    pub fn is_transient(&self, error: &ClientError) -> bool {
        let is_of_key =
            matches!(error, ClientError::KeyUnusable { .. }) || refusal_of(error) == Some(Refusal::NotPermitted);
        matches!(error, ClientError::TimedOut { .. }) || is_of_key && self.was_admitted
    }

    /// Tries `open` until it works or fails for good; `None` once `stop` is set. It runs on a thread, since it may
    /// block for long.
    pub fn retry<T: Send + 'static>(
        &mut self,
        stop: &AtomicBool,
        open: impl Fn() -> Result<T, ClientError> + Send + 'static,
    ) -> Result<Option<T>, ClientError> {
        let (request, requests) = channel();
        let (report, reports) = channel();
        thread::spawn(move || requests.iter().all(|()| report.send(open()).is_ok()));
        let mut why = "no answer from the cluster; `helio status` says why".to_owned();
        // If the thread is gone, receiving fails, too.
        let _ = request.send(());
        while !stop.load(Ordering::Acquire) {
            match reports.recv_timeout(PAUSE) {
                Ok(Ok(opened)) => {
                    self.on_connected();
                    return Ok(Some(opened));
                }
                Ok(Err(error)) if self.is_transient(&error) => {
                    why = error.to_string();
                    self.on_error(&why);
                    thread::sleep(PAUSE);
                    let _ = request.send(());
                }
                Ok(Err(error)) => return Err(error),
                Err(RecvTimeoutError::Timeout) => self.on_silence(&why),
                Err(RecvTimeoutError::Disconnected) => return Err(ClientError::ThreadEnded),
            }
        }
        Ok(None)
    }

    /// Notes that there is no connection, which is usual for a moment.
    pub fn on_silence(&mut self, why: impl Display) {
        if self.since.get_or_insert_with(Instant::now).elapsed() >= WARN_AFTER {
            self.warn(why);
        }
    }

    pub fn on_connected(&mut self) {
        if self.warned_at.is_some() {
            note!("helio: the wait is over, and receiving goes on");
        }
        *self = OutageRetries { was_admitted: true, ..OutageRetries::default() };
    }

    /// Notes an error. The first one says more than the silence before it.
    fn on_error(&mut self, why: &str) {
        if !std::mem::replace(&mut self.has_named_error, true) {
            self.warned_at = None;
        }
        self.warn(why);
    }

    fn warn(&mut self, why: impl Display) {
        if self.warned_at.is_none_or(|at| at.elapsed() >= WARN_INTERVAL) {
            self.warned_at = Some(Instant::now());
            note!("helio: {why}; trying again");
        }
    }
}
