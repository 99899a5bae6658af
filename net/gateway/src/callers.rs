//! Who asks: each key has its own connections to the cluster, which judges what that key may do.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use axum::http::StatusCode;
use client::{Client, ClientError, Options, Sender};

use crate::limits::{CALLERS_MAX, CLIENTS_IDLE_MAX, PATIENCE, SENDER_IDLE, SENDERS_MAX};
use crate::problem::Problem;

/// All who asked lately.
pub struct Callers {
    options: Options,
    known: Mutex<Vec<(Option<String>, Arc<Caller>)>>, // by token, the one used last at the end
}

/// The connections of one key.
pub struct Caller {
    options: Options,
    senders: Mutex<Vec<Known>>, // the one used last at the end
    clients: Mutex<Vec<Client>>,
}

/// A session in which images of one sender are sent, in the order in which they came.
struct Known {
    name: String,
    sender: Arc<Sender>,
    used: Instant,
}

impl Callers {
    pub fn new(options: Options) -> Callers {
        Callers { options: Options { deadline: Some(PATIENCE), ..options }, known: Mutex::default() }
    }

    /// The connections for a token.
    pub fn of(&self, token: Option<String>) -> Result<Arc<Caller>, Problem> {
        let mut known = lock(&self.known);
        if let Some(place) = known.iter().position(|(other, _)| *other == token) {
            let found = known.remove(place);
            let caller = found.1.clone();
            known.push(found);
            return Ok(caller);
        }
        let key = match (&self.options.key, &token) {
            (None, _) => None,
            (Some(key), Some(token)) => {
                let unusable = |error| Problem::new(StatusCode::UNAUTHORIZED, error);
                Some(key.of_client(token).map_err(unusable)?)
            }
            (Some(_), None) => {
                let text = "this cluster admits only clients with a key: send `Authorization: Bearer TOKEN`, with the token of \
                            a key file from `helio keys client`";
                return Err(Problem::new(StatusCode::UNAUTHORIZED, text));
            }
        };
        let options = Options { key, ..self.options.clone() };
        let caller = Arc::new(Caller { options, senders: Mutex::default(), clients: Mutex::default() });
        if known.len() >= CALLERS_MAX {
            known.remove(0);
        }
        known.push((token, caller.clone()));
        Ok(caller)
    }
}

impl Caller {
    /// Asks the cluster something. May block.
    pub fn ask<T>(&self, ask: impl FnOnce(&mut Client) -> Result<T, ClientError>) -> Result<T, Problem> {
        let idle = lock(&self.clients).pop();
        let mut client = idle.map_or_else(|| Client::new(self.options.clone()), Ok)?;
        let answer = ask(&mut client);
        let mut clients = lock(&self.clients);
        if clients.len() < CLIENTS_IDLE_MAX {
            clients.push(client);
        }
        Ok(answer?)
    }

    /// The session in which images of `name` are sent. May block.
    pub fn sender(&self, name: &str) -> Result<Arc<Sender>, Problem> {
        {
            let mut senders = lock(&self.senders);
            senders.retain(|known| known.used.elapsed() < SENDER_IDLE);
            if let Some(place) = senders.iter().position(|known| known.name == name) {
                let found = Known { used: Instant::now(), ..senders.remove(place) };
                let sender = found.sender.clone();
                senders.push(found);
                return Ok(sender);
            }
        }
        let sender = Arc::new(Sender::connect(self.options.clone(), name)?);
        let mut senders = lock(&self.senders);
        // Another request may have opened one meanwhile.
        if let Some(known) = senders.iter().find(|known| known.name == name) {
            return Ok(known.sender.clone());
        }
        if senders.len() >= SENDERS_MAX {
            senders.remove(0);
        }
        senders.push(Known { name: name.to_owned(), sender: sender.clone(), used: Instant::now() });
        Ok(sender)
    }

    /// A session for one image that may be sent again under the same key. May block.
    pub fn sender_once(&self, name: &str, idempotency_key: String) -> Result<Arc<Sender>, Problem> {
        let options = Options { idempotency_key: Some(idempotency_key), ..self.options.clone() };
        Ok(Arc::new(Sender::connect(options, name)?))
    }

    /// This session has ended: the next image begins another one.
    pub fn forget(&self, sender: &Arc<Sender>) {
        lock(&self.senders).retain(|known| !Arc::ptr_eq(&known.sender, sender));
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
