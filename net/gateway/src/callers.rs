//! Who asks: each key has its own connections to the cluster, which judges what that key may do.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use axum::http::StatusCode;
use client::credentials::TOKEN_BYTES;
use client::{Client, ClientError, KeySource, Options, Sender};
use proto::limits::IMAGE_BYTES_MAX;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::blocking::blocking;
use crate::limits::{CALLERS_MAX, CLIENTS_IDLE_MAX, LIMIT_KEPT, PATIENCE, SENDER_IDLE, SENDERS_MAX, TURN};
use crate::problem::Problem;

/// All who asked lately.
pub struct Callers {
    options: Options,
    known: Mutex<Vec<(Option<String>, Arc<Caller>)>>, // by token, the one used last at the end
}

/// The connections of one key.
pub struct Caller {
    options: Options, // with the gateway's own key
    key: Option<Mutex<TokenKey>>,
    senders: Mutex<Vec<Known>>,                        // the one used last at the end
    clients: Mutex<Vec<Connection>>,                   // idle ones
    limit: tokio::sync::Mutex<Option<(Instant, u64)>>, // the largest image, and when the cluster told it
    turns: Semaphore,                                  // a permit for each question that has just begun
    is_admitted: AtomicBool,                           // whether the cluster has ever answered it
}

/// A connection for questions.
pub struct Connection {
    client: Client,
    key: Option<KeySource>, // with which it connects
}

/// A token, together with the authorities in the gateway's key file.
struct TokenKey {
    token: String,
    source: KeySource,
}

/// A session in which images of one sender are sent, in the order in which they came.
struct Known {
    name: String,
    sender: Arc<Sender>,
    key: Option<KeySource>,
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
            (Some(_), Some(token)) if token.len() != 2 * TOKEN_BYTES => {
                let text = "a token has 64 hex digits: copy it from a key file of `helio keys client`";
                return Err(Problem::new(StatusCode::UNAUTHORIZED, text));
            }
            (Some(key), Some(token)) => {
                // That says nothing about the token: the file may be half written.
                let unusable = |error| {
                    Problem::new(StatusCode::SERVICE_UNAVAILABLE, format!("the gateway's own key file: {error}"))
                };
                let source = key.of_client(token).map_err(unusable)?;
                Some(Mutex::new(TokenKey { token: token.clone(), source }))
            }
            (Some(_), None) => {
                let text = "this cluster admits only clients with a key: send `Authorization: Bearer TOKEN`, with the token of \
                            a key file from `helio keys client`";
                return Err(Problem::new(StatusCode::UNAUTHORIZED, text));
            }
        };
        let options = self.options.clone();
        let (senders, clients, limit, is_admitted) = Default::default();
        let turns = Semaphore::new(CLIENTS_IDLE_MAX);
        let caller = Arc::new(Caller { options, key, senders, clients, limit, turns, is_admitted });
        if known.len() >= CALLERS_MAX {
            // Made-up tokens replace each other, and not the keys that are in use.
            let stranger = known.iter().position(|(_, caller)| !caller.is_admitted.load(Ordering::Relaxed));
            let forgotten = known.remove(stranger.unwrap_or(0));
            // Ending its sessions waits for their threads.
            drop(tokio::task::spawn_blocking(move || drop(forgotten)));
        }
        known.push((token, caller.clone()));
        Ok(caller)
    }
}

impl Caller {
    /// Whether the cluster has keys.
    pub fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// The key for new connections. It changes when the gateway's file names other authorities. May block.
    pub fn key(&self) -> Option<KeySource> {
        let mut key = lock(self.key.as_ref()?);
        // While the file cannot be used, the former authorities stay in use.
        if let Some(Ok(source)) = self.options.key.as_ref().map(|own| own.of_client(&key.token)) {
            key.source = source;
        }
        Some(key.source.clone())
    }

    /// Options for a connection of its own. May block.
    pub fn connecting(&self) -> Options {
        self.options(&self.key())
    }

    fn options(&self, key: &Option<KeySource>) -> Options {
        Options { key: key.clone(), ..self.options.clone() }
    }

    /// Asks the cluster something. May block.
    pub fn ask<T>(&self, ask: impl FnOnce(&mut Client) -> Result<T, ClientError>) -> Result<T, Problem> {
        let mut connection = lock(&self.clients).pop();
        let answer = self.ask_on(&mut connection, ask);
        let mut clients = lock(&self.clients);
        if clients.len() < CLIENTS_IDLE_MAX {
            clients.extend(connection);
        }
        answer
    }

    /// The same on a connection that the caller keeps. It is made or replaced as needed.
    pub fn ask_on<T>(
        &self,
        kept: &mut Option<Connection>,
        ask: impl FnOnce(&mut Client) -> Result<T, ClientError>,
    ) -> Result<T, Problem> {
        let key = self.key();
        let mut connection = match kept.take().filter(|connection| connection.key == key) {
            Some(connection) => connection,
            None => Connection { client: Client::new(self.options(&key))?, key },
        };
        let answer = ask(&mut connection.client);
        self.is_admitted.fetch_or(answer.is_ok(), Ordering::Relaxed);
        // A client whose session has failed never asks again.
        *kept = (!matches!(answer, Err(ClientError::Session(_)))).then_some(connection);
        Ok(answer?)
    }

    /// Asks on a thread for that. A crowd takes turns on the connections that are kept, instead of making a thread and a connection
    /// each. A question that is slow gives up its turn, so that others do not wait with it.
    pub async fn ask_in_turn<T: Send + 'static>(
        self: &Arc<Caller>,
        ask: impl FnOnce(&mut Client) -> Result<T, ClientError> + Send + 'static,
    ) -> Result<T, Problem> {
        let (turn, caller) = (self.turns.acquire().await, self.clone());
        let mut answer = pin!(blocking(move || caller.ask(ask)));
        let early = timeout(TURN, &mut answer).await;
        drop(turn);
        match early {
            Ok(answer) => answer?,
            Err(_) => answer.await?,
        }
    }

    /// The largest image that the cluster accepts. Fails if it does not admit the key. Requests that come together share one question.
    pub async fn image_bytes_max(self: &Arc<Caller>) -> Result<u64, Problem> {
        let silent = |_| Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the cluster does not answer; try again");
        let mut limit = timeout(PATIENCE, self.limit.lock()).await.map_err(silent)?;
        if let Some((_, bytes_max)) = limit.filter(|(told, _)| told.elapsed() < LIMIT_KEPT) {
            return Ok(bytes_max);
        }
        let caller = self.clone();
        let settings = blocking(move || caller.ask(Client::status)).await??.settings;
        // A node that has applied nothing yet does not know it.
        let bytes_max = settings.image_bytes_max.filter(|bytes| *bytes > 0).unwrap_or(IMAGE_BYTES_MAX);
        *limit = Some((Instant::now(), bytes_max));
        Ok(bytes_max)
    }

    /// The session in which images of `name` are sent. May block.
    pub fn sender(&self, name: &str) -> Result<Arc<Sender>, Problem> {
        let key = self.key();
        {
            let mut senders = lock(&self.senders);
            senders.retain(|known| known.used.elapsed() < SENDER_IDLE && known.key == key);
            if let Some(place) = senders.iter().position(|known| known.name == name) {
                let found = Known { used: Instant::now(), ..senders.remove(place) };
                let sender = found.sender.clone();
                senders.push(found);
                return Ok(sender);
            }
        }
        let sender = Arc::new(Sender::connect(self.options(&key), name)?);
        self.is_admitted.store(true, Ordering::Relaxed);
        let mut senders = lock(&self.senders);
        // Another request may have opened one meanwhile.
        if let Some(known) = senders.iter().find(|known| known.name == name) {
            return Ok(known.sender.clone());
        }
        if senders.len() >= SENDERS_MAX {
            senders.remove(0);
        }
        senders.push(Known { name: name.to_owned(), sender: sender.clone(), key, used: Instant::now() });
        Ok(sender)
    }

    /// A session for one image that may be sent again under the same key. May block.
    pub fn sender_once(&self, name: &str, idempotency_key: String) -> Result<Arc<Sender>, Problem> {
        let options = Options { idempotency_key: Some(idempotency_key), ..self.connecting() };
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
