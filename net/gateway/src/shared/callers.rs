//! Maps bearer tokens to callers, each with its own pools of connections to the cluster. The cluster, not the gateway,
//! decides what a key may do.

mod idle_pool;
mod query_connections;
mod watches;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::shared::cluster_identity::ClusterIdentity;
use axum::http::{HeaderMap, StatusCode, header};
use headers::authorization::Bearer;
use headers::{Authorization, HeaderMapExt};
use heliograph::connecting::actions::SessionFailure;
use heliograph::connecting::affinity::ClusterAffinity;
use heliograph::connecting::credentials::TOKEN_BYTES;
use heliograph::{AsyncClient, AsyncSender, ClientError, KeyError, KeySource, Options, read_key_file};
use proto::client::NodeStatus;
use proto::ids::InboxSeq;
use proto::limits::IMAGE_BYTES_MAX;
use proto::refusal::Refusal;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use self::idle_pool::IdlePool;
use self::query_connections::QueryConnections;
use self::watches::{SharedWatches, WatchResult};
use crate::shared::limits::{
    CALLERS_MAX, CALLERS_MIN, CLIENTS_SPARE, CLUSTER_TIMEOUT, FETCHES_PER_KEY, IMAGES_PER_SESSION, KEY_FILE_TTL,
    LIMIT_TTL, QUERY_CONNECTIONS_MAX, SENDER_IDLE, SENDERS_MAX, SENDERS_SPARE, WAIT_CONNECTIONS_MAX,
    WAITS_PER_CONNECTION, WATCH_WAIT,
};
use crate::shared::problem::Problem;
use crate::shared::send_window::SharedWindow;
use crate::shared::sizes::GatewaySizes;

/// An LRU cache of callers, by token.
pub struct Callers {
    context: Arc<CallerContext>,
    /// By token.
    entries: Mutex<BTreeMap<Option<String>, CallerEntry>>,
    entries_max: usize,
}

/// A caller, and when it was last used.
type CallerEntry = (Arc<KeyClient>, Instant);

/// What all keys share.
struct CallerContext {
    /// The connection options, with the gateway's own key.
    options: Options,
    affinity: Option<Arc<ClusterAffinity>>,
    /// The cluster's size limit for images, and when it was fetched.
    limit: Mutex<Option<(Instant, u64)>>,
    sizes: GatewaySizes,
    send_window: Arc<SharedWindow>,
    spare_senders: Arc<Semaphore>,
    spare_clients: Arc<Semaphore>,
    /// When the gateway's key file was last read, and its text.
    own_key: Mutex<Option<(Instant, KeySource)>>,
}

/// The connections of one key.
pub struct KeyClient {
    context: Arc<CallerContext>,
    key: Option<Mutex<TokenKey>>,
    /// Sessions that concurrent requests share, one for each sender's name.
    senders: Mutex<IdlePool<PooledSender>>,
    /// Further shared sessions, for when the first one of a name is busy.
    overflow: Mutex<IdlePool<PooledSender>>,
    /// Lets only one overflow session be opened at a time.
    opening: Semaphore,
    /// Idle sessions that a request checks out for itself.
    exclusive: Mutex<IdlePool<PooledSender>>,
    queries: Mutex<QueryConnections>,
    /// For requests that wait at a node.
    waits: Mutex<QueryConnections>,
    watches: SharedWatches,
    /// A permit for each chunk that is being read.
    pub fetches: Semaphore,
    /// Held while the cluster is asked whether it admits this key.
    admission: tokio::sync::Mutex<()>,
    /// When the cluster last carried out a request of this key.
    admitted_at: Mutex<Option<Instant>>,
}

/// A token, together with the authorities in the gateway's key file.
struct TokenKey {
    token: String,
    /// The text of the gateway's key file from which `source` was made.
    own: KeySource,
    source: KeySource,
}

/// A connection on which images of one sender are sent.
pub struct PooledSender {
    pub sender: Arc<AsyncSender>,
    name: String,
    key: Option<KeySource>,
    used: Instant,
}

impl Callers {
    /// The cluster's size limit for images, if it has been fetched.
    pub fn known_image_bytes_max(&self) -> Option<u64> {
        lock(&self.context.limit).map(|(_, bytes)| bytes)
    }

    /// For a gateway that serves `connections_max` clients. The connections of each key need descriptors, too.
    pub fn new(options: Options, connections_max: usize, sizes: GatewaySizes) -> Callers {
        let options = Options { deadline: Some(CLUSTER_TIMEOUT), ..options };
        let scale = sizes.connection_scale();
        let context = Arc::new(CallerContext {
            affinity: ClusterAffinity::begin(&options),
            options,
            limit: Mutex::default(),
            sizes,
            send_window: SharedWindow::new(sizes.uploads()),
            spare_senders: Arc::new(Semaphore::new(SENDERS_SPARE * scale)),
            spare_clients: Arc::new(Semaphore::new(CLIENTS_SPARE * scale)),
            own_key: Mutex::default(),
        });
        Callers {
            context,
            entries: Mutex::default(),
            entries_max: (connections_max / 2).clamp(CALLERS_MIN, CALLERS_MAX * scale),
        }
    }

    /// The connections for a token.
    pub fn get(&self, token: Option<String>) -> Result<Arc<KeyClient>, Problem> {
        let mut entries = lock(&self.entries);
        if let Some((caller, used)) = entries.get_mut(&token) {
            *used = Instant::now();
            return Ok(caller.clone());
        }
        let caller = Arc::new(KeyClient::new(self.context.clone(), self.key_of(token.as_deref())?));
        if entries.len() >= self.entries_max {
            // Made-up tokens replace each other, and not the keys that are in use.
            let oldest = entries.iter().min_by_key(|(_, (caller, used))| (caller.admitted_at().is_some(), *used));
            if let Some(token) = oldest.map(|(token, _)| token.clone()) {
                entries.remove(&token);
            }
        }
        entries.insert(token, (caller.clone(), Instant::now()));
        Ok(caller)
    }

    fn key_of(&self, token: Option<&str>) -> Result<Option<TokenKey>, Problem> {
        match (&self.context.options.key, token) {
            (None, _) => Ok(None),
            (Some(_), Some(token)) if token.len() != 2 * TOKEN_BYTES => {
                let text = "a token has 64 hex digits: copy it from a key file of `helio keys client`";
                Err(Problem::unauthorized(text))
            }
            (Some(key), Some(token)) => {
                // 503, since this says nothing about the token: the file may be half written.
                let unusable = |error| {
                    Problem::new(StatusCode::SERVICE_UNAVAILABLE, format!("the gateway's own key file: {error}"))
                };
                self.context.cached_key_text(key).and_then(|own| TokenKey::new(token, own)).map(Some).map_err(unusable)
            }
            (Some(_), None) => {
                let text = "this cluster admits only clients with a key: send `Authorization: Bearer TOKEN`, with the token of \
                            a key file from `helio keys client`";
                Err(Problem::unauthorized(text))
            }
        }
    }
}

impl CallerContext {
    /// The text of the gateway's key file. It is small, and read so seldom that this needs no other thread.
    fn cached_key_text(&self, key: &KeySource) -> Result<KeySource, KeyError> {
        let KeySource::File(path) = key else { return Ok(key.clone()) };
        let mut cached = lock(&self.own_key);
        if let Some((_, text)) = cached.as_ref().filter(|(at, _)| at.elapsed() < KEY_FILE_TTL) {
            return Ok(text.clone());
        }
        Ok(cached.insert((Instant::now(), KeySource::Text(read_key_file(path)?.into()))).1.clone())
    }
}

impl TokenKey {
    fn new(token: &str, own: KeySource) -> Result<TokenKey, KeyError> {
        Ok(TokenKey { source: own.with_client_token(token)?, token: token.to_owned(), own })
    }
}

impl KeyClient {
    fn new(context: Arc<CallerContext>, key: Option<TokenKey>) -> KeyClient {
        let senders =
            || Mutex::new(IdlePool::new(&context.spare_senders, SENDERS_MAX * context.sizes.connection_scale()));
        KeyClient {
            key: key.map(Mutex::new),
            senders: senders(),
            overflow: senders(),
            opening: Semaphore::new(1),
            exclusive: senders(),
            queries: Mutex::new(QueryConnections::new(&context.spare_clients, QUERY_CONNECTIONS_MAX, 1)),
            waits: Mutex::new(QueryConnections::new(
                &context.spare_clients,
                WAIT_CONNECTIONS_MAX,
                WAITS_PER_CONNECTION,
            )),
            watches: SharedWatches::default(),
            fetches: Semaphore::new(FETCHES_PER_KEY),
            admission: tokio::sync::Mutex::default(),
            admitted_at: Mutex::default(),
            context,
        }
    }

    /// Whether the cluster has keys.
    pub fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// The key for new connections. It changes when the gateway's file names other authorities.
    pub fn key(&self) -> Option<KeySource> {
        let own = self.context.cached_key_text(self.context.options.key.as_ref()?);
        let mut key = lock(self.key.as_ref()?);
        // While the file cannot be used, the former authorities stay in use.
        if let Some(Ok(changed)) = own.ok().filter(|own| *own != key.own).map(|own| TokenKey::new(&key.token, own)) {
            *key = changed;
        }
        Some(key.source.clone())
    }

    /// The options for opening a separate connection with this key.
    pub fn connect_options(&self) -> Options {
        self.options(&self.key())
    }

    fn options(&self, key: &Option<KeySource>) -> Options {
        let CallerContext { options, affinity, .. } = &*self.context;
        let cluster = affinity.as_ref().map_or(options.cluster, |affinity| affinity.cluster());
        Options { key: key.clone(), cluster, ..options.clone() }
    }

    /// Whose share of a budget a request for this inbox or sender uses: the token, or without keys that name.
    pub fn owner(&self, name: &str) -> String {
        self.key.as_ref().map_or_else(|| name.to_owned(), |key| lock(key).token.clone())
    }

    /// A client for queries that are answered at once. Its connection counts as busy until it is dropped.
    pub fn client(&self) -> Result<AsyncClient, Problem> {
        let key = self.key();
        Ok(lock(&self.queries).client(key, |key| self.options(key))?)
    }

    /// The state of one of the nodes. This also checks the key.
    pub async fn status(&self) -> Result<NodeStatus, Problem> {
        Ok(self.client()?.status().await?)
    }

    /// Fails unless the key is valid, and may now send under this name to these receivers. Ask it before a request gets
    /// anything that the gateway keeps for a sender: the key may have lost its rights since.
    pub async fn check_sending(&self, sender: &str, receivers: &[String]) -> Result<(), Problem> {
        if !self.has_key() {
            return Ok(());
        }
        let Some(grant) = self.status().await?.grant else { return Ok(()) };
        let what = match receivers.iter().find(|name| !grant.may_send_to(name)) {
            _ if !grant.may_send_as(sender) => format!("as {sender:?}"),
            Some(name) => format!("to {name:?}"),
            None => return Ok(()),
        };
        let text = format!("the key {:?} may not send {what}", grant.name);
        Err(ClientError::Refused { refusal: Refusal::NotPermitted, text }.into())
    }

    /// A client for long polls, which wait at a node.
    pub fn waiting_client(&self) -> Result<AsyncClient, Problem> {
        let key = self.key();
        Ok(lock(&self.waits).client(key, |key| self.options(key))?)
    }

    /// Waits for images after a place, some seconds at most.
    pub async fn watch(&self, name: &str, after: InboxSeq) -> WatchResult {
        let ask = || async {
            let mut client = self.waiting_client()?;
            let page = client.watch(name, after, WATCH_WAIT).await?;
            Ok((Arc::new(page), ClusterIdentity::from_client(&client)))
        };
        self.watches.join(name, after, ask).await
    }

    fn admitted_at(&self) -> Option<Instant> {
        let answered_at = lock(&self.queries).answered_at();
        answered_at.max(*lock(&self.admitted_at))
    }

    /// The cluster has just done what this key asked.
    pub fn on_admitted(&self) {
        *lock(&self.admitted_at) = Some(Instant::now());
    }

    /// The largest image that the cluster accepts. Fails if it does not admit the key. Requests that come together
    /// share one query, and a key whose images are being accepted needs none.
    pub async fn image_bytes_max(self: &Arc<KeyClient>) -> Result<u64, Problem> {
        let silent = |_| Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the cluster does not answer; try again");
        let _asking = timeout(CLUSTER_TIMEOUT, self.admission.lock()).await.map_err(silent)?;
        let is_admitted = self.admitted_at().is_some_and(|at| at.elapsed() < LIMIT_TTL);
        if is_admitted && let Some((fetched_at, bytes_max)) = lock(&self.context.limit).as_mut() {
            if fetched_at.elapsed() < LIMIT_TTL {
                return Ok(*bytes_max);
            }
            // This key refreshes the limit on behalf of all admitted keys.
            *fetched_at = Instant::now();
        }
        let settings = self.status().await?.settings;
        // A node that has applied nothing yet does not know the limit.
        let Some(bytes_max) = settings.image_bytes_max.filter(|bytes| *bytes > 0) else { return Ok(IMAGE_BYTES_MAX) };
        *lock(&self.context.limit) = Some((Instant::now(), bytes_max));
        Ok(bytes_max)
    }

    /// The session in which images of `name` are sent, in the order in which they come.
    pub async fn sender(&self, name: &str) -> Result<Arc<AsyncSender>, Problem> {
        let key = self.key();
        let shared = |senders: &mut IdlePool<PooledSender>| {
            let pooled = senders.touch(|pooled| pooled.name == name)?;
            pooled.used = Instant::now();
            Some(pooled.sender.clone())
        };
        drop_stale(&self.senders, &key);
        if let Some(sender) = shared(&mut lock(&self.senders)) {
            return Ok(sender);
        }
        let pooled = self.connect(name, key).await?;
        let mut senders = lock(&self.senders);
        // Another request may have opened one meanwhile.
        if let Some(sender) = shared(&mut senders) {
            return Ok(sender);
        }
        let sender = pooled.sender.clone();
        senders.keep(pooled);
        Ok(sender)
    }

    /// As `sender`, unless that session is busy. A session is one connection to one core, so a larger gateway then opens further ones.
    /// Requests that overlap have no order, since each may reach another gateway.
    pub async fn least_busy_sender(&self, name: &str) -> Result<Arc<AsyncSender>, Problem> {
        // Each request has a clone, and so has the table.
        let is_busy = |sender: &Arc<AsyncSender>| Arc::strong_count(sender) > IMAGES_PER_SESSION + 1;
        let first = self.sender(name).await?;
        let sessions_max = self.context.sizes.scale();
        if sessions_max == 1 || !is_busy(&first) {
            return Ok(first);
        }
        let key = self.key();
        drop_stale(&self.overflow, &key);
        let mut sessions = vec![first];
        for pooled in lock(&self.overflow).items() {
            if pooled.name == name {
                sessions.push(pooled.sender.clone());
            }
        }
        let count = sessions.len();
        let best = sessions.into_iter().min_by_key(Arc::strong_count).expect("the first is among them");
        if count >= sessions_max || !is_busy(&best) {
            return Ok(best);
        }
        let Ok(_opening) = self.opening.try_acquire() else { return Ok(best) };
        // A failure is harmless: the image can use an existing session.
        let Ok(pooled) = self.connect(name, key).await else { return Ok(best) };
        let sender = pooled.sender.clone();
        lock(&self.overflow).keep(pooled);
        Ok(sender)
    }

    /// The window that all keys share.
    pub fn send_window(&self) -> &Arc<SharedWindow> {
        &self.context.send_window
    }

    /// Drops a session that has ended, so that the next image begins another.
    pub fn forget(&self, sender: &Arc<AsyncSender>) {
        for senders in [&self.senders, &self.overflow] {
            lock(senders).take(|pooled| Arc::ptr_eq(&pooled.sender, sender));
        }
    }

    /// A connection of `name` that nobody else uses until `check_in`.
    pub async fn check_out(&self, name: &str) -> Result<PooledSender, Problem> {
        let key = self.key();
        drop_stale(&self.exclusive, &key);
        let idle = lock(&self.exclusive).take(|pooled| pooled.name == name);
        if let Some(idle) = idle {
            return Ok(idle);
        }
        self.connect(name, key).await
    }

    /// Returns a sender from `check_out` to the pool. If the pool is full, its oldest one is closed.
    pub fn check_in(&self, pooled: PooledSender) {
        lock(&self.exclusive).keep(PooledSender { used: Instant::now(), ..pooled });
    }

    async fn connect(&self, name: &str, key: Option<KeySource>) -> Result<PooledSender, Problem> {
        let sender = Arc::new(match AsyncSender::connect(self.options(&key), name).await {
            // The cluster was rebuilt. A gateway follows that, so connect again.
            Err(ClientError::Session(SessionFailure::WrongCluster { .. })) if self.context.affinity.is_some() => {
                AsyncSender::connect(self.options(&key), name).await?
            }
            sender => sender?,
        });
        self.on_admitted();
        Ok(PooledSender { sender, name: name.to_owned(), key, used: Instant::now() })
    }
}

/// Ends the connections that were unused for long, or trust other authorities than `key`.
fn drop_stale(senders: &Mutex<IdlePool<PooledSender>>, key: &Option<KeySource>) {
    let now = Instant::now();
    let take = || lock(senders).take(|pooled| now > pooled.used + SENDER_IDLE || pooled.key != *key);
    // Each one is dropped outside the lock.
    while let Some(stale) = take() {
        drop(stale);
    }
}

/// The token with which the request is made: `Authorization: Bearer TOKEN`.
pub fn token(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    if !headers.contains_key(header::AUTHORIZATION) {
        return Ok(None);
    }
    let token = headers.typed_get::<Authorization<Bearer>>().map(|bearer| bearer.token().trim().to_ascii_lowercase());
    match token.filter(|token| !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_hexdigit())) {
        Some(token) => Ok(Some(token)),
        None => {
            let text = "expected the header `Authorization: Bearer TOKEN`, with the token of a key file from `helio keys client`";
            Err(Problem::unauthorized(text))
        }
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
        let callers = Callers::new(
            Options::new(["127.0.0.1:1"]),
            crate::shared::limits::CONNECTIONS_MAX,
            GatewaySizes::default(),
        );
        let of = |number: usize| callers.get(Some(number.to_string())).unwrap();
        let admit = |number| {
            let caller = of(number);
            caller.on_admitted();
            caller
        };
        let cameras: Vec<Arc<KeyClient>> = (0..1000).map(admit).collect();
        for number in 1000..1200 {
            drop(of(number));
        }
        assert!(cameras.iter().enumerate().all(|(number, camera)| Arc::ptr_eq(camera, &of(number))));
        assert_eq!(lock(&callers.entries).len(), CALLERS_MAX);
        for number in 2000..2000 + CALLERS_MAX - 999 {
            drop(admit(number));
        }
        assert!(
            Arc::ptr_eq(&cameras[1], &of(1)) && !Arc::ptr_eq(&cameras[0], &of(0)),
            "the one unused for the longest goes"
        );
    }
}
