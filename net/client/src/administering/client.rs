//! `Client` and `AsyncClient`, with their calls for registering, listing and status.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use heliograph_macros::blocking;
use proto::client::NodeStatus;
use proto::cluster_change::ClusterChange;
use proto::elections::Election;
use proto::grants::Grant;
use proto::ids::{ClusterId, InboxId, InboxSeq, LogIndex};
use proto::inboxes::{InboxDrop, InboxDropped, InboxPage, InboxRequest, InboxStatus, PlacedImage, WaitingPage};
use proto::name::check_name;
use proto::refusal::Refusal;
use proto::search::{InboxSearch, SearchPage};
use proto::standbys::{StandbyReceiver, Standbys};
use proto::workers::name_error;

use crate::administering::cluster_choice::other_cluster;
use crate::administering::driver::{RequestDriver, RpcCompletion};
#[cfg(feature = "tokio")]
use crate::administering::multiplexer::Multiplexer;
use crate::administering::one_node::report_of;
use crate::administering::session::{RequestSession, Rpc, RpcReply};
use crate::connecting::credentials::KeySource;
use crate::connecting::options::Options;
use crate::connecting::runtime::Runtime;
use crate::error::ClientError;
use crate::limits::STANDBY_POLL_INTERVAL;

/// What has become of an accepted image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settled {
    /// The number of receivers for which the image still waits.
    pub missing: u32,
    /// The number of receivers for which a limit or a pool deleted it. A node that may have forgotten refuses to
    /// answer.
    pub deleted: u32,
}

/// Asks the node at `address` for its status, without trying again. See `report_of`.
pub fn status_of(
    address: &str,
    key: Option<&KeySource>,
    cluster: ClusterId,
    timeout: Duration,
) -> Result<NodeStatus, ClientError> {
    report_of(address, key, cluster, timeout).map(|report| report.status)
}

/// Registers names, and asks nodes for their status and about inboxes. Each call repeats its request, at other nodes
/// if need be, until the deadline. To ask one certain node, give only that one, with `Routing::Fixed`.
#[derive(Debug)]
pub struct Client(pub(crate) AsyncClient);

/// A [`Client`] for tokio. A call that is cancelled may still take effect.
#[derive(Debug)]
pub struct AsyncClient {
    channel: ClientChannel,
    choice: Option<Arc<ClusterChoice>>,
    pub(crate) runtime: Runtime,
    pub(crate) deadline: Option<Duration>,
    cluster: ClusterId,
    /// The cluster's restore marker, from the last handshake.
    pub(super) restored: u64,
    /// The number of connections made so far.
    pub(super) connections: u64,
}

/// Lets a connection switch to another cluster until its first success.
#[derive(Debug)]
struct ClusterChoice {
    options: Options,
    is_made: AtomicBool,
    /// A cluster has reported an unknown receiver.
    has_missed: AtomicBool,
}

impl ClusterChoice {
    fn from_options(options: &Options) -> Option<Arc<ClusterChoice>> {
        if !options.is_cluster_ambiguous() {
            return None;
        }
        Some(Arc::new(ClusterChoice { options: options.clone(), is_made: false.into(), has_missed: false.into() }))
    }
}

#[derive(Debug)]
enum ClientChannel {
    Own(Box<RequestDriver<()>>),
    #[cfg(feature = "tokio")]
    Shared(Arc<Multiplexer>),
}

/// One connection for many [`AsyncClient`]s, whose calls run side by side. It closes when it and they are dropped.
#[cfg(feature = "tokio")]
#[derive(Debug)]
pub struct SharedConnection {
    multiplexer: Arc<Multiplexer>,
    choice: Option<Arc<ClusterChoice>>,
    deadline: Option<Duration>,
}

#[cfg(feature = "tokio")]
impl SharedConnection {
    /// Spawns its task, which connects with the first call. Panics outside a runtime.
    pub fn new(options: Options) -> Result<SharedConnection, ClientError> {
        Ok(SharedConnection {
            deadline: options.deadline,
            choice: ClusterChoice::from_options(&options),
            multiplexer: Multiplexer::start(options)?.into(),
        })
    }

    /// A client that uses this connection. Creating one is cheap.
    pub fn client(&self) -> AsyncClient {
        let known = self.multiplexer.known();
        AsyncClient {
            channel: ClientChannel::Shared(self.multiplexer.clone()),
            choice: self.choice.clone(),
            runtime: Runtime::Tokio,
            deadline: self.deadline,
            cluster: known.cluster,
            restored: known.restored,
            connections: 0,
        }
    }

    /// How many of its clients exist.
    #[doc(hidden)]
    pub fn clients(&self) -> usize {
        Arc::strong_count(&self.multiplexer) - 1
    }

    /// When a call last succeeded, so the cluster admitted its key.
    #[doc(hidden)]
    pub fn answered_at(&self) -> Option<Instant> {
        self.multiplexer.known().answered_at
    }

    /// Whether every further call fails, as after its key was refused.
    pub fn has_ended(&self) -> bool {
        self.multiplexer.known().has_failed
    }
}

impl Client {
    /// A client of these nodes; connects with the first call.
    pub fn new(options: Options) -> Result<Client, ClientError> {
        AsyncClient::on(Runtime::Threads, options).map(Client)
    }

    /// Runs code that is written for an [`AsyncClient`]. It may await nothing but the calls of that client.
    #[doc(hidden)]
    pub fn block_on<T>(&mut self, calls: impl AsyncFnOnce(&mut AsyncClient) -> T) -> T {
        futures_lite::future::block_on(calls(&mut self.0))
    }
}

#[blocking(Client)]
impl AsyncClient {
    /// A client of these nodes; connects with the first call.
    #[cfg(feature = "tokio")]
    pub fn new(options: Options) -> Result<AsyncClient, ClientError> {
        AsyncClient::on(Runtime::Tokio, options)
    }

    pub(crate) fn on(runtime: Runtime, options: Options) -> Result<AsyncClient, ClientError> {
        AsyncClient::with(runtime, options, |_| {})
    }

    /// A worker's images pass through this connection, so it fails back to its first address.
    pub(crate) fn for_worker(runtime: Runtime, options: Options) -> Result<AsyncClient, ClientError> {
        AsyncClient::with(runtime, options, |session| session.fails_back = true)
    }

    fn with(runtime: Runtime, options: Options, adjust: fn(&mut RequestSession)) -> Result<AsyncClient, ClientError> {
        let Options { deadline, cluster, .. } = options;
        let choice = ClusterChoice::from_options(&options);
        let mut requests = RequestDriver::new(runtime, options)?;
        adjust(&mut requests.session);
        let channel = ClientChannel::Own(Box::new(requests));
        Ok(AsyncClient { channel, choice, runtime, deadline, cluster, restored: 0, connections: 0 })
    }

    /// The cluster; unknown until it has answered.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Registers a name; a known one keeps its inbox. A client of another cluster, as `gallery@east`, can be registered
    /// once there is a link and that cluster knows the client.
    pub async fn register(&mut self, name: &str) -> Result<InboxId, ClientError> {
        let invalid = |reason| ClientError::NameInvalid { name: name.to_owned(), reason };
        proto::name::check_receiver(name).map_err(invalid)?;
        // The key of a client of another cluster is the one that it has there.
        let seal = self.remote_seal(name).await?.unwrap_or_default();
        self.register_sealed(name, &seal).await
    }

    /// Registers a name, and the public key for which images are sealed from then on (`seal::Keys::public`).
    pub async fn register_sealed(&mut self, name: &str, public: &str) -> Result<InboxId, ClientError> {
        let RpcReply::Registered(inbox) =
            self.ask("registering", Rpc::Register(name.to_owned(), public.to_owned())).await?
        else {
            mismatched_reply()
        };
        Ok(inbox)
    }

    /// The public keys of these receivers, in their order; empty for those that want images as they are.
    pub async fn seals(&mut self, names: &[String]) -> Result<Vec<String>, ClientError> {
        let RpcReply::Seals(seals) = self.ask("asking for the receivers' keys", Rpc::Seals(names.to_vec())).await?
        else {
            mismatched_reply()
        };
        Ok(seals)
    }

    /// The state of one of the nodes.
    pub async fn status(&mut self) -> Result<NodeStatus, ClientError> {
        let RpcReply::Status(status) = self.ask("asking for the status", Rpc::Status).await? else {
            mismatched_reply()
        };
        Ok(*status)
    }

    /// The latest elections, the oldest first. A node without a leader tells those that it knows.
    #[doc(hidden)]
    pub async fn elections(&mut self) -> Result<Vec<Election>, ClientError> {
        let RpcReply::Elections(elections) = self.ask("asking for the elections", Rpc::Elections).await? else {
            mismatched_reply()
        };
        Ok(elections)
    }

    /// Changes the cluster's settings, or gives up a node that is down.
    pub async fn change_cluster(&mut self, change: ClusterChange) -> Result<(), ClientError> {
        let RpcReply::Probed(_) = self.ask("changing the cluster", Rpc::ChangeCluster(change)).await? else {
            mismatched_reply()
        };
        Ok(())
    }

    /// Makes each node fetch new copies and repairs at least so fast, whatever that costs the senders. 0 ends that.
    #[doc(hidden)]
    pub async fn set_repair_rate_min(&mut self, bytes_per_second: u64) -> Result<(), ClientError> {
        self.ask("setting the rate of repair", Rpc::RepairRate(bytes_per_second)).await.map(drop)
    }

    /// What each key allows, in the order of their ids.
    pub async fn grants(&mut self) -> Result<Vec<Grant>, ClientError> {
        Ok(self.keys().await?.into_iter().map(|key| key.grant).collect())
    }

    /// Commits a record that does nothing.
    #[doc(hidden)]
    pub async fn probe(&mut self, payload: &[u8]) -> Result<LogIndex, ClientError> {
        let RpcReply::Probed(index) = self.ask("committing a probe", Rpc::Probe(payload.to_vec())).await? else {
            mismatched_reply()
        };
        Ok(index)
    }

    /// Inboxes whose names begin with `prefix` and come after `after`, sorted by name, as one of the nodes knows them.
    /// The answer may lag; see `InboxPage`.
    pub async fn inboxes(&mut self, prefix: &str, after: &str) -> Result<InboxPage, ClientError> {
        let RpcReply::Inboxes(page) =
            self.ask("listing inboxes", Rpc::Inboxes(prefix.to_owned(), after.to_owned())).await?
        else {
            mismatched_reply()
        };
        Ok(page)
    }

    /// The images that wait for `name` after the place `after`. They stay there, and the receiver does not notice.
    ///
    /// If `is_fresh`, images that were accepted before the call are in the list. Otherwise it is as one of the nodes
    /// knows it, which costs less.
    pub async fn waiting(&mut self, name: &str, after: InboxSeq, is_fresh: bool) -> Result<WaitingPage, ClientError> {
        let RpcReply::Waiting(page) =
            self.ask("listing images", Rpc::Waiting(name.to_owned(), after, is_fresh)).await?
        else {
            mismatched_reply()
        };
        Ok(page)
    }

    /// As `waiting` without `is_fresh`. If no image is past `after`, it first waits until one comes or images leave the
    /// inbox, at most for `timeout` or a few seconds. Call it in a loop.
    pub async fn watch(&mut self, name: &str, after: InboxSeq, timeout: Duration) -> Result<WaitingPage, ClientError> {
        let rpc = Rpc::Watch(name.to_owned(), after, self.wait_ms(timeout));
        let RpcReply::Waiting(page) = self.ask("waiting for images", rpc).await? else { mismatched_reply() };
        Ok(page)
    }

    /// Some of the images that wait, as one of the nodes knows them. They stay there.
    #[doc(hidden)]
    pub async fn search(&mut self, search: &InboxSearch) -> Result<SearchPage, ClientError> {
        let RpcReply::Found(found) = self.ask("searching the inbox", Rpc::Search(search.clone())).await? else {
            mismatched_reply()
        };
        Ok(found)
    }

    /// Reads a piece of an image that waits for `name`: from `offset`, a multiple of `CHUNK_BYTES_MAX`, to the next one
    /// or the image's end. The image stays there.
    pub async fn peek(&mut self, name: &str, seq: InboxSeq, offset: u64) -> Result<Vec<u8>, ClientError> {
        Ok(self.peek_placed(name, seq, offset).await?.0)
    }

    /// As `peek`, and tells which image the bytes are of.
    #[doc(hidden)]
    pub async fn peek_placed(
        &mut self,
        name: &str,
        seq: InboxSeq,
        offset: u64,
    ) -> Result<(Vec<u8>, PlacedImage), ClientError> {
        self.read_chunk(Rpc::Peek(name.to_owned(), seq, offset)).await
    }

    pub(crate) async fn read_chunk(&mut self, rpc: Rpc) -> Result<(Vec<u8>, PlacedImage), ClientError> {
        let mut reply = self.request(rpc).await?;
        let bytes = std::mem::take(&mut reply.body);
        let placed = reply.placed.take();
        reply.into_answer("reading an image", self.deadline)?;
        let text = "the node's answer does not name its image".to_owned();
        Ok((bytes, *placed.ok_or(ClientError::Refused { refusal: Refusal::BadRequest, text })?))
    }

    /// What the cluster remembers of the last image with an ETag that `sender` sent to `name` under that path: see
    /// `proto::dedup`.
    #[doc(hidden)]
    pub async fn dedup_record(
        &mut self,
        sender: &str,
        name: &str,
        path: &str,
    ) -> Result<Option<proto::dedup::DedupRecord>, ClientError> {
        let invalid = |reason| ClientError::NameInvalid { name: sender.to_owned(), reason };
        check_name(sender).map_err(invalid)?;
        // No image has a longer path, or an empty one.
        let path = if path.len() > proto::limits::PATH_BYTES_MAX { "" } else { path };
        let rpc = Rpc::DedupRecord(sender.to_owned(), name.to_owned(), path.to_owned());
        let RpcReply::DedupRecord(dedup_record) = self.ask("asking for an image", rpc).await? else {
            mismatched_reply()
        };
        Ok(dedup_record)
    }

    /// The status of the inbox of `name`, from the leader.
    pub async fn inbox(&mut self, name: &str) -> Result<InboxStatus, ClientError> {
        Ok(self.ask_about_inbox(InboxRequest::LookUp(name)).await?.left)
    }

    /// Deletes the images that wait in an inbox up to and including `upto`, as if their receiver had acknowledged them.
    /// So they are retained, unlike with `delete_waiting`. Their other receivers still get them. `on_progress` gets the
    /// total so far after each part.
    pub async fn drop_images(
        &mut self,
        inbox: &InboxStatus,
        upto: InboxSeq,
        on_progress: impl FnMut(&InboxDropped),
    ) -> Result<InboxDropped, ClientError> {
        self.drop_all(inbox, upto, false, on_progress).await
    }

    /// Removes an inbox and its name. If images wait there and `with_images` is not set, nothing happens, and the
    /// answer says how many are left. The name may be registered again; what was accepted before never arrives there.
    pub async fn unregister(
        &mut self,
        inbox: &InboxStatus,
        with_images: bool,
        on_progress: impl FnMut(&InboxDropped),
    ) -> Result<InboxDropped, ClientError> {
        let upto = if with_images { InboxSeq(u64::MAX) } else { InboxSeq(0) };
        self.drop_all(inbox, upto, true, on_progress).await
    }

    /// Waits until all receivers of an image have acknowledged it, at most for `timeout`, and returns how many have
    /// not. Receivers that were unregistered, or whose copy was dropped, do not count. `records` are those of the
    /// image's `Receipt`.
    pub async fn wait_settled(&mut self, records: &[LogIndex], timeout: Duration) -> Result<Settled, ClientError> {
        let until = Instant::now().checked_add(timeout);
        loop {
            let left = until.map_or(Duration::MAX, |until| until.saturating_duration_since(Instant::now()));
            let wait_ms = self.wait_ms(left);
            let settled = match self.ask("waiting for the receivers", Rpc::Received(records.to_vec(), wait_ms)).await? {
                RpcReply::Received(missing) => Settled { missing, deleted: 0 },
                RpcReply::Deleted(missing, deleted) => Settled { missing, deleted },
                _ => mismatched_reply(),
            };
            if settled.missing == 0 || left.is_zero() {
                return Ok(settled);
            }
        }
    }

    /// Stands by until the inbox of `name` has had no receiver for five seconds, and no other has waited longer. Open
    /// the inbox then. False after `timeout`: call it again at once to keep the place in line.
    ///
    /// `receiver` tells it from others, as `HOST:PID` would, in 1 to 64 bytes. A receiver counts as gone when it has not
    /// called its `Inbox` for ten seconds.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use heliograph::{Client, Inbox, Options};
    /// let options = Options::new(["127.0.0.1:7400"]);
    /// Client::new(options.clone())?.stand_by("gallery", "spare-1", Duration::MAX)?;
    /// let inbox = Inbox::open(options, "gallery")?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub async fn stand_by(&mut self, name: &str, receiver: &str, timeout: Duration) -> Result<bool, ClientError> {
        let started = Instant::now();
        loop {
            let standby =
                StandbyReceiver { name: name.to_owned(), receiver: receiver.to_owned(), ..Default::default() };
            if self.ask_for_turn(standby).await? {
                return Ok(true);
            }
            let left = timeout.saturating_sub(started.elapsed());
            self.runtime.sleep(left.min(STANDBY_POLL_INTERVAL)).await;
            if left <= STANDBY_POLL_INTERVAL {
                return Ok(false);
            }
        }
    }

    /// Asks once. See `StandbyReceiver`.
    #[doc(hidden)]
    pub async fn ask_for_turn(&mut self, standby: StandbyReceiver) -> Result<bool, ClientError> {
        check_name(&standby.name).map_err(|reason| ClientError::NameInvalid { name: standby.name.clone(), reason })?;
        if let Some(text) = name_error(&standby.receiver) {
            let text = text.replace("a worker's", "a receiver's");
            return Err(ClientError::Refused { refusal: Refusal::BadRequest, text });
        }
        Ok(self.ask_about_standbys(Some(standby)).await?.has_turn)
    }

    /// The receivers that stand by for inboxes which the key may read, each inbox's in the order of their turns.
    pub async fn standbys(&mut self) -> Result<Vec<StandbyReceiver>, ClientError> {
        Ok(self.ask_about_standbys(None).await?.waiting)
    }

    async fn ask_about_standbys(&mut self, standby: Option<StandbyReceiver>) -> Result<Standbys, ClientError> {
        let RpcReply::Standbys(standbys) = self.ask("asking who stands by", Rpc::StandBy(standby)).await? else {
            mismatched_reply()
        };
        Ok(standbys)
    }

    /// Sets the deadline of later calls, unless the connection is shared.
    pub(crate) fn set_deadline(&mut self, deadline: Option<Duration>) {
        match &mut self.channel {
            ClientChannel::Own(requests) => {
                self.deadline = deadline;
                requests.session.deadline = deadline;
            }
            #[cfg(feature = "tokio")]
            ClientChannel::Shared(_) => {}
        }
    }

    /// How long a node may wait. It must answer before this client gives up.
    pub(crate) fn wait_ms(&self, wanted: Duration) -> u32 {
        let wait = wanted.min(self.deadline.map_or(wanted, |deadline| deadline / 2));
        u32::try_from(wait.as_millis()).unwrap_or(u32::MAX)
    }

    async fn drop_all(
        &mut self,
        inbox: &InboxStatus,
        upto: InboxSeq,
        unregister: bool,
        mut on_progress: impl FnMut(&InboxDropped),
    ) -> Result<InboxDropped, ClientError> {
        let mut all = InboxDropped { images: 0, bytes: 0, left: inbox.clone() };
        loop {
            let drop = InboxDrop { name: inbox.name.clone(), inbox: inbox.inbox, upto, unregister };
            match self.ask_about_inbox(InboxRequest::Drop(&drop)).await {
                Ok(part) => {
                    all.images += part.images;
                    all.bytes += part.bytes;
                    all.left = part.left;
                }
                // The inbox is already gone: the answer to an earlier attempt was lost.
                Err(ClientError::Refused { refusal: Refusal::UnknownReceiver, .. }) if unregister => {
                    all.left.images = 0;
                    all.left.bytes = 0;
                }
                Err(error) => return Err(error),
            }
            if all.left.images == 0 || all.left.acked >= upto {
                return Ok(all);
            }
            on_progress(&all);
        }
    }

    async fn ask_about_inbox(&mut self, request: InboxRequest<'_>) -> Result<InboxDropped, ClientError> {
        let RpcReply::Dropped(dropped) = self.ask("asking for the inbox", Rpc::Drop(request.into())).await? else {
            mismatched_reply()
        };
        Ok(dropped)
    }

    pub(crate) async fn ask(&mut self, what: &'static str, rpc: Rpc) -> Result<RpcReply, ClientError> {
        let since = Instant::now();
        let reply = self.request(rpc).await?;
        tracing::debug!(what, elapsed_us = since.elapsed().as_micros() as u64, "asked");
        reply.into_answer(what, self.deadline)
    }

    /// The unverified bodies of several replies; empty for a refusal. Returns nothing on a shared connection.
    pub(crate) async fn read_chunks(&mut self, rpcs: Vec<Rpc>) -> Vec<Vec<u8>> {
        match &mut self.channel {
            ClientChannel::Own(requests) => requests.ask_all(rpcs).await.into_iter().map(|reply| reply.body).collect(),
            #[cfg(feature = "tokio")]
            ClientChannel::Shared(_) => Vec::new(),
        }
    }

    /// See `RequestDriver::knows_all`. A shared connection is not asked.
    pub(crate) async fn knows_all(&mut self, receivers: &[String]) -> Result<bool, ClientError> {
        match &mut self.channel {
            ClientChannel::Own(requests) => requests.knows_all(receivers, self.deadline).await,
            #[cfg(feature = "tokio")]
            ClientChannel::Shared(_) => Ok(true),
        }
    }

    async fn request(&mut self, rpc: Rpc) -> Result<RpcCompletion, ClientError> {
        match self.choice.clone().filter(|choice| !choice.is_made.load(Ordering::Acquire)) {
            Some(choice) => Box::pin(self.request_first(&choice, rpc)).await,
            None => self.request_here(rpc).await,
        }
    }

    /// Before the first success: if the cluster does not know the receiver, the client moves to one that does.
    async fn request_first(&mut self, choice: &ClusterChoice, rpc: Rpc) -> Result<RpcCompletion, ClientError> {
        // Any cluster would register a name, and programs register theirs at each start.
        let first = match &rpc {
            Rpc::Register(name, _) => Rpc::Drop(InboxRequest::LookUp(name).into()),
            other => other.clone(),
        };
        let mut reply = self.request_here(first.clone()).await?;
        let has_moved = self.move_if_unknown(choice, &first, &reply).await;
        if has_moved || first != rpc && !reply.is_timeout() {
            reply = self.request_here(rpc.clone()).await?;
        }
        if reply.is_answer() {
            self.stay();
        }
        Ok(reply)
    }

    /// Returns whether the request is worth another try.
    async fn move_if_unknown(&mut self, choice: &ClusterChoice, rpc: &Rpc, reply: &RpcCompletion) -> bool {
        let had_missed = choice.has_missed.fetch_or(reply.is_unknown_receiver(), Ordering::AcqRel);
        // The cluster that did not know the receiver may have been stopped since.
        let is_in_doubt = reply.is_unknown_receiver() || reply.is_timeout() && had_missed;
        if !is_in_doubt {
            return false;
        }
        let Some(receiver) = rpc.receiver().map(std::slice::from_ref) else {
            return false;
        };
        let Some(cluster) = other_cluster(self.runtime, &choice.options, reply.cluster, receiver).await else {
            return false;
        };
        // Another client of a shared connection may have had a success meanwhile.
        if !choice.is_made.swap(true, Ordering::AcqRel) {
            match &mut self.channel {
                ClientChannel::Own(requests) => requests.move_to(cluster),
                #[cfg(feature = "tokio")]
                ClientChannel::Shared(multiplexer) => multiplexer.move_to(cluster),
            }
        }
        true
    }

    /// The client keeps its present cluster for ever.
    fn stay(&mut self) {
        if let Some(choice) = self.choice.take() {
            choice.is_made.store(true, Ordering::Release);
        }
    }

    async fn request_here(&mut self, rpc: Rpc) -> Result<RpcCompletion, ClientError> {
        let reply = match &mut self.channel {
            // Boxed, so that the many calls that wait on a shared connection stay small.
            ClientChannel::Own(requests) => Box::pin(requests.ask(rpc)).await,
            #[cfg(feature = "tokio")]
            ClientChannel::Shared(multiplexer) => multiplexer.ask(rpc).await?,
        };
        self.cluster = reply.cluster;
        self.restored = reply.restored;
        self.connections = reply.connections;
        Ok(reply)
    }
}

/// For an answer of another kind than its request.
pub(crate) fn mismatched_reply() -> ! {
    unreachable!("the session matches answers to questions")
}
