//! A thread that renews a worker's lease while the user's function runs. It connects only if a job takes that long.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use proto::ids::InboxId;
use proto::pools::InboxAction;

use crate::error::ClientError;
use crate::limits::RENEWAL_LOOK;
use crate::shell::client::Client;
use crate::shell::options::Options;

/// The lease, and when it is renewed next.
type Held = Mutex<Option<(u64, Instant)>>;

/// Dropping it ends the thread.
#[derive(Debug)]
pub(super) struct Renewing {
    held: Arc<Held>,
    _alive: mpsc::Sender<()>,
}

impl Renewing {
    pub fn start(options: Options, name: &str, inbox: InboxId) -> Result<Renewing, ClientError> {
        let (held, name, (alive, ended)) = (Arc::<Held>::default(), name.to_owned(), mpsc::channel());
        let (shared, mut client) = (held.clone(), Client::new(options)?);
        let run = move || {
            let lock = || shared.lock().unwrap_or_else(PoisonError::into_inner);
            while ended.recv_timeout(RENEWAL_LOOK) == Err(RecvTimeoutError::Timeout) {
                let Some((lease, _)) = lock().filter(|(_, due)| *due <= Instant::now()) else { continue };
                match client.change_inbox(&name, inbox, InboxAction::Renew { lease, lease_ms: 0 }) {
                    Ok(changed) => {
                        let mut held = lock();
                        if held.is_some_and(|(now_held, _)| now_held == lease) {
                            *held = (!changed.is_over).then(|| (lease, due_after(changed.lease_ms)));
                        }
                    }
                    // The worker meets the same error when its job ends.
                    Err(error) => tracing::debug!(%error, "a lease was not renewed"),
                }
            }
        };
        std::thread::Builder::new().name("heliograph-lease".to_owned()).spawn(run).map_err(ClientError::Resources)?;
        Ok(Renewing { held, _alive: alive })
    }

    /// Renews this lease from now on, which lasts that many milliseconds; or none.
    pub fn hold(&self, lease: Option<(u64, u64)>) {
        let held = lease.map(|(lease, lease_ms)| (lease, due_after(lease_ms)));
        *self.held.lock().unwrap_or_else(PoisonError::into_inner) = held;
    }
}

/// Early enough to find another node if this one is silent.
fn due_after(lease_ms: u64) -> Instant {
    Instant::now() + Duration::from_millis(lease_ms / 4)
}
