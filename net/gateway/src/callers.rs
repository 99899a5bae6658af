//! Who asks: each key has its own connections to the cluster, which judges what that key may do.

mod kept;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use client::credentials::TOKEN_BYTES;
use client::{Client, ClientError, KeyError, KeySource, Options, Sender, read_key_file};
use proto::limits::IMAGE_BYTES_MAX;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use self::kept::Kept;
use crate::blocking::blocking;
use crate::limits::{
    CALLERS_MAX, CALLERS_MIN, CLIENTS_IDLE_MAX, CLIENTS_SPARE, CONNECT_PATIENCE, CONNECT_TURN, CONNECTS_MAX,
    LIMIT_KEPT, PATIENCE, SENDER_IDLE, SENDERS_MAX, SENDERS_SPARE, TURN,
};
use crate::problem::Problem;
use crate::turn::Turn;

/// All who asked lately.
pub struct Callers {
    common: Arc<Common>,
    known: Mutex<BTreeMap<Option<String>, Used>>, // by token
    known_max: usize,
}

/// A key, and when it was last used.
type Used = (Arc<Caller>, Instant);

/// What all keys share.
struct Common {
    options: Options,                     // with the gateway's own key
    limit: Mutex<Option<(Instant, u64)>>, // the largest image, and when the cluster told it
    spare_senders: Arc<Semaphore>,
    spare_clients: Arc<Semaphore>,
    connects: Semaphore, // a permit for each encrypted connection that has just begun
}

/// The connections of one key.
pub struct Caller {
    common: Arc<Common>,
    key: Option<Mutex<TokenKey>>,
    senders: Mutex<Kept<Known>>,         // requests share them
    lent: Mutex<Kept<Known>>,            // a request takes one for itself
    clients: Mutex<Kept<Connection>>,    // the same
    turns: Semaphore,                    // a permit for each question that has just begun
    admission: tokio::sync::Mutex<()>,   // held while the cluster is asked for that
    admitted_at: Mutex<Option<Instant>>, // when the cluster last did what it asked
}

/// A connection for questions.
pub struct Connection {
    client: Client,
    key: Option<KeySource>, // with which it connects
}

/// A token, together with the authorities in the gateway's key file.
struct TokenKey {
    token: String,
    own: KeySource, // what that file said
    source: KeySource,
}

/// A connection on which images of one sender are sent.
pub struct Known {
    pub sender: Arc<Sender>,
    name: String,
    key: Option<KeySource>,
    used: Instant,
}

impl Callers {
    /// For a gateway that serves `connections_max` clients. The connections of each key need descriptors, too.
    pub fn new(options: Options, connections_max: usize) -> Callers {
        let options = Options { deadline: Some(PATIENCE), ..options };
        let [spare_senders, spare_clients] = [SENDERS_SPARE, CLIENTS_SPARE].map(Semaphore::new).map(Arc::new);
        let common = Arc::new(Common {
            options,
            limit: Mutex::default(),
            spare_senders,
            spare_clients,
            connects: Semaphore::new(CONNECTS_MAX),
        });
        Callers { common, known: Mutex::default(), known_max: (connections_max / 2).clamp(CALLERS_MIN, CALLERS_MAX) }
    }

    /// The connections for a token.
    pub fn of(&self, token: Option<String>) -> Result<Arc<Caller>, Problem> {
        let mut known = lock(&self.known);
        if let Some((caller, used)) = known.get_mut(&token) {
            *used = Instant::now();
            return Ok(caller.clone());
        }
        let caller = Arc::new(Caller::new(self.common.clone(), self.key_of(token.as_deref())?));
        if known.len() >= self.known_max {
            // Made-up tokens replace each other, and not the keys that are in use.
            let oldest = known.iter().min_by_key(|(_, (caller, used))| (lock(&caller.admitted_at).is_some(), *used));
            let forgotten = oldest.map(|(token, _)| token.clone()).and_then(|token| known.remove(&token));
            // Ending its sessions waits for their threads.
            drop(tokio::task::spawn_blocking(move || drop(forgotten)));
        }
        known.insert(token, (caller.clone(), Instant::now()));
        Ok(caller)
    }

    fn key_of(&self, token: Option<&str>) -> Result<Option<TokenKey>, Problem> {
        match (&self.common.options.key, token) {
            (None, _) => Ok(None),
            (Some(_), Some(token)) if token.len() != 2 * TOKEN_BYTES => {
                let text = "a token has 64 hex digits: copy it from a key file of `helio keys client`";
                Err(Problem::new(StatusCode::UNAUTHORIZED, text))
            }
            (Some(key), Some(token)) => {
                // That says nothing about the token: the file may be half written.
                let unusable = |error| {
                    Problem::new(StatusCode::SERVICE_UNAVAILABLE, format!("the gateway's own key file: {error}"))
                };
                text_of(key).and_then(|own| TokenKey::new(token, own)).map(Some).map_err(unusable)
            }
            (Some(_), None) => {
                let text = "this cluster admits only clients with a key: send `Authorization: Bearer TOKEN`, with the token of \
                            a key file from `helio keys client`";
                Err(Problem::new(StatusCode::UNAUTHORIZED, text))
            }
        }
    }
}

impl TokenKey {
    fn new(token: &str, own: KeySource) -> Result<TokenKey, KeyError> {
        Ok(TokenKey { source: own.of_client(token)?, token: token.to_owned(), own })
    }
}

impl Caller {
    fn new(common: Arc<Common>, key: Option<TokenKey>) -> Caller {
        Caller {
            key: key.map(Mutex::new),
            senders: Mutex::new(Kept::new(&common.spare_senders, SENDERS_MAX)),
            lent: Mutex::new(Kept::new(&common.spare_senders, SENDERS_MAX)),
            clients: Mutex::new(Kept::new(&common.spare_clients, CLIENTS_IDLE_MAX)),
            turns: Semaphore::new(CLIENTS_IDLE_MAX),
            admission: tokio::sync::Mutex::default(),
            admitted_at: Mutex::default(),
            common,
        }
    }

    /// Whether the cluster has keys.
    pub fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// The key for new connections. It changes when the gateway's file names other authorities. May block.
    pub fn key(&self) -> Option<KeySource> {
        let own = text_of(self.common.options.key.as_ref()?);
        let mut key = lock(self.key.as_ref()?);
        // While the file cannot be used, the former authorities stay in use.
        if let Some(Ok(changed)) = own.ok().filter(|own| *own != key.own).map(|own| TokenKey::new(&key.token, own)) {
            *key = changed;
        }
        Some(key.source.clone())
    }

    /// Options for a connection of its own. May block.
    pub fn connecting(&self) -> Options {
        self.options(&self.key())
    }

    fn options(&self, key: &Option<KeySource>) -> Options {
        Options { key: key.clone(), ..self.common.options.clone() }
    }

    /// Asks the cluster something. May block.
    pub fn ask<T>(&self, ask: impl FnOnce(&mut Client) -> Result<T, ClientError>) -> Result<T, Problem> {
        let mut connection = lock(&self.clients).take(|_| true);
        let answer = self.ask_on(&mut connection, ask);
        drop(connection.and_then(|connection| lock(&self.clients).keep(connection)));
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
        if answer.is_ok() {
            self.on_admitted();
        }
        // A client whose session has failed never asks again.
        *kept = (!matches!(answer, Err(ClientError::Session(_)))).then_some(connection);
        Ok(answer?)
    }

    /// Asks on a thread for that. A crowd takes turns on the connections that are kept, instead of making a thread and a connection
    /// each.
    pub async fn ask_in_turn<T: Send + 'static>(
        self: &Arc<Caller>,
        ask: impl FnOnce(&mut Client) -> Result<T, ClientError> + Send + 'static,
    ) -> Result<T, Problem> {
        let (mut turn, caller) = (Turn::within(Duration::MAX, &self.turns, 1).await, self.clone());
        turn.keep_for(TURN, blocking(move || caller.ask(ask))).await?
    }

    /// Does `work`. If that must connect first, it waits for a turn: hundreds of handshakes at once would all miss their deadlines,
    /// and begin again.
    pub async fn connected<T>(&self, is_connected: bool, work: impl Future<Output = T>) -> T {
        let permits = u32::from(self.has_key() && !is_connected);
        Turn::within(CONNECT_PATIENCE, &self.common.connects, permits).await.keep_for(CONNECT_TURN, work).await
    }

    /// Whether `sender` would need no new connection.
    pub fn has_sender(&self, name: &str) -> bool {
        lock(&self.senders).has(|known| known.name == name)
    }

    /// The same for `lend`.
    pub fn can_lend(&self, name: &str) -> bool {
        lock(&self.lent).has(|known| known.name == name)
    }

    /// The cluster has just done what this key asked.
    pub fn on_admitted(&self) {
        *lock(&self.admitted_at) = Some(Instant::now());
    }

    /// The largest image that the cluster accepts. Fails if it does not admit the key. Requests that come together share one question,
    /// and a key whose images are being accepted needs none.
    pub async fn image_bytes_max(self: &Arc<Caller>) -> Result<u64, Problem> {
        let silent = |_| Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the cluster does not answer; try again");
        let _asking = timeout(PATIENCE, self.admission.lock()).await.map_err(silent)?;
        let is_admitted = lock(&self.admitted_at).is_some_and(|at| at.elapsed() < LIMIT_KEPT);
        if let Some((told_at, bytes_max)) = lock(&self.common.limit).as_mut().filter(|_| is_admitted) {
            if told_at.elapsed() < LIMIT_KEPT {
                return Ok(*bytes_max);
            }
            // This key asks for all that are admitted.
            *told_at = Instant::now();
        }
        let (caller, is_connected) = (self.clone(), lock(&self.clients).has(|_| true));
        let settings = self.connected(is_connected, blocking(move || caller.ask(Client::status))).await??.settings;
        // A node that has applied nothing yet does not know it.
        let bytes_max = settings.image_bytes_max.filter(|bytes| *bytes > 0).unwrap_or(IMAGE_BYTES_MAX);
        *lock(&self.common.limit) = Some((Instant::now(), bytes_max));
        Ok(bytes_max)
    }

    /// The session in which images of `name` are sent, in the order in which they come. May block.
    pub fn sender(&self, name: &str) -> Result<Arc<Sender>, Problem> {
        let key = self.key();
        let shared = |senders: &mut Kept<Known>| {
            let known = senders.touch(|known| known.name == name)?;
            known.used = Instant::now();
            Some(known.sender.clone())
        };
        end_stale(&self.senders, &key);
        if let Some(sender) = shared(&mut lock(&self.senders)) {
            return Ok(sender);
        }
        let known = self.connect(name, key)?;
        let mut senders = lock(&self.senders);
        // Another request may have opened one meanwhile.
        if let Some(sender) = shared(&mut senders) {
            return Ok(sender);
        }
        let (sender, ended) = (known.sender.clone(), senders.keep(known));
        drop((senders, ended));
        Ok(sender)
    }

    /// This session has ended: the next image begins another one.
    pub fn forget(&self, sender: &Arc<Sender>) {
        lock(&self.senders).take(|known| Arc::ptr_eq(&known.sender, sender));
    }

    /// A connection of `name` that nobody else uses until it is given back. May block.
    pub fn lend(&self, name: &str) -> Result<Known, Problem> {
        let key = self.key();
        end_stale(&self.lent, &key);
        let idle = lock(&self.lent).take(|known| known.name == name);
        idle.map_or_else(|| self.connect(name, key), Ok)
    }

    /// Returns a connection for which there is no room.
    pub fn give_back(&self, known: Known) -> Option<Arc<Sender>> {
        lock(&self.lent).keep(Known { used: Instant::now(), ..known }).map(|known| known.sender)
    }

    fn connect(&self, name: &str, key: Option<KeySource>) -> Result<Known, Problem> {
        let sender = Arc::new(Sender::connect(self.options(&key), name)?);
        self.on_admitted();
        Ok(Known { sender, name: name.to_owned(), key, used: Instant::now() })
    }
}

/// Ends the connections that were unused for long, or trust other authorities than `key`. May block.
fn end_stale(senders: &Mutex<Kept<Known>>, key: &Option<KeySource>) {
    let now = Instant::now();
    let take = || lock(senders).take(|known| now > known.used + SENDER_IDLE || known.key != *key);
    std::iter::from_fn(take).for_each(drop);
}

/// What a key file says now. May block.
fn text_of(key: &KeySource) -> Result<KeySource, KeyError> {
    match key {
        KeySource::File(path) => Ok(KeySource::Text(read_key_file(path)?.into())),
        KeySource::Text(_) => Ok(key.clone()),
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn thousand_keys_are_remembered_and_made_up_tokens_do_not_replace_them() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let _inside = runtime.enter();
        let callers = Callers::new(Options::new(["127.0.0.1:1"]), crate::limits::CONNECTIONS_MAX);
        let of = |number: usize| callers.of(Some(number.to_string())).unwrap();
        let admit = |number| {
            let caller = of(number);
            caller.on_admitted();
            caller
        };
        let cameras: Vec<Arc<Caller>> = (0..1000).map(admit).collect();
        (1000..1200).for_each(|number| drop(of(number)));
        assert!(cameras.iter().enumerate().all(|(number, camera)| Arc::ptr_eq(camera, &of(number))));
        assert_eq!(lock(&callers.known).len(), CALLERS_MAX);
        (2000..2000 + CALLERS_MAX - 999).for_each(|number| drop(admit(number)));
        assert!(
            Arc::ptr_eq(&cameras[1], &of(1)) && !Arc::ptr_eq(&cameras[0], &of(0)),
            "the one unused for the longest goes"
        );
    }
}
