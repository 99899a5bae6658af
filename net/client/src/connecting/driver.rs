//! Executes a session's actions on its connection, and turns frames and commands into its inputs.
//!
//! The thread or task that drives the session reads and writes the socket itself, so a message wakes nobody else.
//! Dialling may take seconds, so each attempt runs beside it. Its result and the user's commands arrive through one
//! channel. Those who send commands bound their number.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use rustix::event::{EventfdFlags, eventfd};

use proto::checksum::crc64;
use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::ids::ClusterId;
use proto::time::Timestamp;

use crate::connecting::actions::{BodyFacts, ConnectFailure, ConnectionId, ConnectionInput, SessionAction, Welcome};
use crate::connecting::connection::{Connection, DialEvent, Dialer, PartialBody};
use crate::connecting::credentials::KeySource;
use crate::connecting::foreign_clusters;
use crate::connecting::options::random_u64;
use crate::connecting::runtime::Runtime;
use crate::limits::{CONNECT_SLOW_MAX, PROGRESS_GAP};

/// The longest single wait, so that no clock mistake can make a driver sleep for ever.
const LISTEN_MAX: Duration = Duration::from_secs(1);

/// A message to the driver of a session, from its connection or its user.
#[derive(Debug)]
pub(crate) enum DriverInput<C> {
    Frame { id: ConnectionId, reply: ClientReply, body: Vec<u8>, facts: Option<BodyFacts> },
    Connection(ConnectionInput),
    Command(C),
}

/// A message from another thread.
enum DriverMessage<C> {
    Dialing(ConnectionId, DialEvent),
    /// A node has welcomed the client at this address.
    Reached(String),
    Dialed(ConnectionId, Result<Box<(Connection, Welcome)>, ConnectFailure>),
    Command(C),
}

/// The connection of one session.
#[derive(Debug)]
pub(crate) struct ConnectionDriver<C> {
    /// The cluster's restore marker, from the last handshake.
    pub restored: u64,
    started: Instant,
    key: Option<KeySource>,
    messages: Receiver<DriverMessage<C>>,
    sender: CommandSender<C>,
    pub runtime: Runtime,
    open: Option<(ConnectionId, Connection)>,
    /// The connection being dialled. `None` while one is open.
    dialing: Option<ConnectionId>,
    /// A failure that the session must still hear of.
    broken: Option<ConnectionInput>,
    /// The partial body that the last connection left.
    cut: Option<PartialBody>,
    /// The earliest time for the next `ConnectionInput::Progress`.
    progress_at: Instant,
    body_bytes: u64,
    /// The limit for sending, in bytes a second.
    rate: Option<u64>,
    /// The rotation of the last `Dialer`.
    rotation: Option<u64>,
    /// The last foreign node since the last connection: its address and its refusal.
    foreign_node: Option<(String, String)>,
}

impl<C: Send + 'static> ConnectionDriver<C> {
    /// `key` is the key file, if there is one.
    pub(crate) fn new(runtime: Runtime, key: Option<KeySource>) -> ConnectionDriver<C> {
        let (sender, messages) = channel();
        let started = Instant::now();
        ConnectionDriver {
            restored: 0,
            started,
            key,
            messages,
            sender: CommandSender {
                sender,
                wakeup: None,
                #[cfg(feature = "tokio")]
                notify: Arc::default(),
            },
            runtime,
            open: None,
            dialing: None,
            broken: None,
            cut: None,
            progress_at: started,
            body_bytes: 0,
            rate: None,
            rotation: None,
            foreign_node: None,
        }
    }

    /// Lets others send commands. Call it once.
    pub(crate) fn command_sender(&mut self) -> io::Result<CommandSender<C>> {
        if self.runtime == Runtime::Threads {
            let event = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
            self.sender.wakeup =
                Some(Arc::new(Wakeup { event, is_armed: AtomicBool::new(false), quiet: AtomicUsize::new(0) }));
        }
        Ok(self.sender.clone())
    }

    /// Limits the sending rate of this connection and all later ones.
    pub(crate) fn limit_rate(&mut self, bytes_per_second: u64) {
        self.rate = Some(bytes_per_second);
        if let Some((_, connection)) = &mut self.open {
            connection.limit_rate(bytes_per_second);
        }
    }

    /// The session's clock.
    pub(crate) fn now(&self) -> Timestamp {
        Timestamp::ZERO + self.started.elapsed()
    }

    /// Bytes of bodies received so far, whole or not.
    pub(crate) fn body_bytes(&self) -> u64 {
        self.body_bytes
    }

    /// So many commands of `send_quietly` will not wake a thread in `listen`, which must have a near `wake_at` then.
    /// Each wake-up would take the CPU from another thread, only to find that a bundle is not full yet.
    pub(crate) fn sleep_through(&self, commands: usize) {
        if let Some(wakeup) = &self.sender.wakeup {
            wakeup.quiet.swap(commands, Ordering::AcqRel);
        }
    }

    /// The next message. Waits until `wake_at` (on the clock of `now`) or `until` at most.
    pub(crate) async fn listen(
        &mut self,
        wake_at: Option<Timestamp>,
        until: Option<Instant>,
    ) -> Option<DriverInput<C>> {
        let wake_at = wake_at.and_then(|wake_at| self.started.checked_add(wake_at - Timestamp::ZERO));
        let due = [wake_at, until].into_iter().flatten().fold(Instant::now() + LISTEN_MAX, Instant::min);
        loop {
            // A busy connection must let other tasks run.
            #[cfg(feature = "tokio")]
            if self.runtime == Runtime::Tokio {
                tokio::task::coop::consume_budget().await;
            }
            // Arm before polling, so that a command is either seen or wakes the driver.
            if let Some(wakeup) = &self.sender.wakeup {
                wakeup.arm();
            }
            if let Some(input) = self.listen_now() {
                return Some(input);
            }
            let now = Instant::now();
            let mut until = due;
            if let Some((id, connection)) = self.open.as_mut().filter(|(_, connection)| connection.has_moved()) {
                if now >= self.progress_at {
                    connection.forget_moves();
                    self.progress_at = now + PROGRESS_GAP;
                    return Some(DriverInput::Connection(ConnectionInput::Progress { connection: *id }));
                }
                until = until.min(self.progress_at);
            }
            let wait = until.checked_duration_since(now)?;
            #[cfg(feature = "tokio")]
            if self.runtime == Runtime::Tokio {
                let notify = self.sender.notify.clone();
                futures_lite::future::or(notify.notified(), self.wait_for_socket(wait)).await;
                continue;
            }
            if self.open.is_some() {
                self.wait_for_socket(wait).await;
            } else if let Some(input) = self.on_message(self.messages.recv_timeout(wait).ok()?) {
                return Some(input);
            }
        }
    }

    /// The next command or dialled connection. Meanwhile the socket is left alone.
    #[cfg(feature = "tokio")]
    pub(crate) async fn idle(&mut self) -> DriverInput<C> {
        loop {
            match self.messages.try_recv().map(|messages| self.on_message(messages)) {
                Ok(Some(input)) => return input,
                Ok(None) => {}
                Err(_) => self.sender.notify.notified().await,
            }
        }
    }

    /// The next message, if one has already arrived.
    pub(crate) fn listen_now(&mut self) -> Option<DriverInput<C>> {
        while self.broken.is_none()
            && let Ok(messages) = self.messages.try_recv()
        {
            if let Some(input) = self.on_message(messages) {
                return Some(input);
            }
        }
        self.read_now()
    }

    /// As `listen_now`, but reads only the open connection.
    pub(crate) fn read_now(&mut self) -> Option<DriverInput<C>> {
        if self.open.as_ref().is_some_and(|(_, connection)| connection.has_backlog()) {
            self.flush();
        }
        if let Some((id, Some((reply, body)))) = self.attempt(Connection::receive_now) {
            // Whoever peeks compares the checksum itself.
            let is_delivery = !body.is_empty() && !matches!(reply, ClientReply::Peeked { .. });
            let facts =
                if is_delivery { Some(BodyFacts { length: body.len() as u64, crc64: crc64(&body) }) } else { None };
            return Some(DriverInput::Frame { id, reply, body, facts });
        }
        self.broken.take().map(DriverInput::Connection)
    }

    /// Executes an action on the connection. An event is returned to the caller instead.
    pub(crate) fn execute<E>(&mut self, action: SessionAction<E>) -> Option<E> {
        match action {
            SessionAction::Connect { connection: id, address, target, cluster } => {
                self.connect(id, address, target, cluster)
            }
            SessionAction::Close { connection: id } => self.close(id),
            SessionAction::Send { connection: id, request } => self.send(id, &request),
            SessionAction::Event(event) => return Some(event),
        }
        None
    }

    fn connect(&mut self, id: ConnectionId, address: String, target: CoreSelector, cluster: ClusterId) {
        self.disconnect();
        self.dialing = Some(id);
        let goes_back = matches!(target, CoreSelector::Core(_)); // To the node that keeps a part of a chunk.
        let timeout = CONNECT_SLOW_MAX;
        let mut dial = Dialer::new(self.runtime, self.key.clone(), target, cluster, timeout);
        if let Some(last) = self.rotation {
            // A node may welcome clients that it cannot serve, so the next attempt begins anywhere.
            dial.rotation = if goes_back { last } else { random_u64() };
        }
        self.rotation = Some(dial.rotation);
        let sender = self.sender.clone();
        let work = async move {
            let opened = dial.open(&address, |event| _ = sender.post(DriverMessage::Dialing(id, event))).await;
            if opened.is_ok() {
                sender.post(DriverMessage::Reached(address));
            }
            sender.post(DriverMessage::Dialed(id, opened.map(Box::new)));
        };
        if let Err(error) = self.runtime.spawn("heliograph-dial", work) {
            let failure = ConnectFailure::Unreachable { text: format!("cannot start a thread: {error}") };
            self.broken = Some(ConnectionInput::ConnectFailed { connection: id, failure });
        }
    }

    fn close(&mut self, id: ConnectionId) {
        self.dialing.take_if(|dialing| *dialing == id);
        if let Some((_, connection)) = self.open.as_mut().filter(|(open, _)| *open == id) {
            // Earlier messages, such as an acknowledgement, still leave if they can.
            let _ = connection.push();
            self.disconnect();
        }
    }

    pub(crate) fn send(&mut self, id: ConnectionId, request: &ClientRequest) {
        if self.open.as_ref().is_some_and(|(open, _)| *open == id) {
            self.attempt(|connection| connection.queue(request, &[]));
        }
    }

    pub(crate) async fn send_chunk(&mut self, id: ConnectionId, request: &ClientRequest, body: &[u8]) {
        if let Some((_, connection)) = self.open.as_mut().filter(|(open, _)| *open == id) {
            let queued = connection.queue_chunk(request, body).await;
            self.attempt(|_| queued);
        }
    }

    /// Sends what is buffered. On a slow network, the rest leaves while the driver listens.
    pub(crate) fn flush(&mut self) {
        self.attempt(Connection::push);
    }

    fn disconnect(&mut self) {
        if let Some((_, connection)) = self.open.take() {
            self.cut = connection.close();
        }
    }

    /// `None` if the message does not concern the session, as for a connection that was closed while it was dialled.
    fn on_message(&mut self, messages: DriverMessage<C>) -> Option<DriverInput<C>> {
        let (id, opened) = match messages {
            DriverMessage::Command(command) => return Some(DriverInput::Command(command)),
            DriverMessage::Dialing(id, DialEvent::Step) => {
                return Some(DriverInput::Connection(ConnectionInput::Progress { connection: id }));
            }
            DriverMessage::Dialing(_, DialEvent::ForeignNode(address, why)) => {
                self.foreign_node = Some((address, why));
                return None;
            }
            DriverMessage::Reached(reached) => {
                // If the same address admits the client now, its key file was replaced.
                if let Some((address, why)) = self.foreign_node.take().filter(|(address, _)| *address != reached) {
                    foreign_clusters::warn(&address, &why);
                }
                return None;
            }
            DriverMessage::Dialed(id, opened) => (self.dialing.take_if(|dialing| *dialing == id)?, opened),
        };
        Some(DriverInput::Connection(match opened.map(|opened| *opened) {
            Ok((mut connection, welcome)) => {
                if let Some(cut) = self.cut.take() {
                    connection.offer(cut);
                }
                if let Some(rate) = self.rate {
                    connection.limit_rate(rate);
                }
                self.restored = connection.restored;
                self.open = Some((id, connection));
                ConnectionInput::Connected { connection: id, welcome: Box::new(welcome) }
            }
            Err(failure) => ConnectionInput::ConnectFailed { connection: id, failure },
        }))
    }

    async fn wait_for_socket(&mut self, timeout: Duration) {
        let Some((_, connection)) = &self.open else { return self.runtime.sleep(timeout).await };
        let event = self.sender.wakeup.as_ref().map(|wakeup| wakeup.event.as_fd());
        let waited = connection.wait(event, Some(timeout)).await;
        if let Some((_, true)) = self.attempt(|_| waited)
            && let Some(wakeup) = &self.sender.wakeup
        {
            wakeup.reset();
        }
    }

    /// Runs `action` on the open connection, if there is one. An error closes the connection.
    fn attempt<T>(&mut self, action: impl FnOnce(&mut Connection) -> io::Result<T>) -> Option<(ConnectionId, T)> {
        let &mut (id, ref mut connection) = self.open.as_mut()?;
        let outcome = action(connection);
        self.body_bytes += connection.take_body_bytes();
        match outcome {
            Ok(value) => Some((id, value)),
            Err(error) => {
                self.disconnect();
                self.broken = Some(ConnectionInput::Disconnected { connection: id, text: error.to_string() });
                None
            }
        }
    }
}

impl<C> Drop for ConnectionDriver<C> {
    fn drop(&mut self) {
        if let Some((_, connection)) = &mut self.open {
            let _ = connection.push();
        }
    }
}

/// Sends commands to the driver of a session.
#[derive(Debug)]
pub(crate) struct CommandSender<C> {
    sender: Sender<DriverMessage<C>>,
    /// For a thread.
    wakeup: Option<Arc<Wakeup>>,
    #[cfg(feature = "tokio")]
    /// For a task.
    notify: Arc<tokio::sync::Notify>,
}

impl<C> CommandSender<C> {
    /// False if the driver has ended.
    pub(crate) fn send(&self, command: C) -> bool {
        self.post(DriverMessage::Command(command))
    }

    /// As `send`, for a command that the driver may sleep through: see `ConnectionDriver::sleep_through`.
    pub(crate) fn send_quietly(&self, command: C) -> bool {
        let Some(wakeup) = &self.wakeup else { return self.send(command) };
        let is_sent = self.sender.send(DriverMessage::Command(command)).is_ok();
        if wakeup.quiet.fetch_update(Ordering::AcqRel, Ordering::Acquire, |left| left.checked_sub(1)).is_err() {
            wakeup.wake();
        }
        is_sent
    }

    fn post(&self, messages: DriverMessage<C>) -> bool {
        let is_sent = self.sender.send(messages).is_ok();
        if let Some(wakeup) = &self.wakeup {
            wakeup.wake();
        }
        #[cfg(feature = "tokio")]
        self.notify.notify_one();
        is_sent
    }
}

impl<C> Clone for CommandSender<C> {
    fn clone(&self) -> CommandSender<C> {
        CommandSender {
            sender: self.sender.clone(),
            wakeup: self.wakeup.clone(),
            #[cfg(feature = "tokio")]
            notify: self.notify.clone(),
        }
    }
}

/// Wakes a driver that waits for its socket. Only the first command after each wait costs a system call.
#[derive(Debug)]
struct Wakeup {
    event: OwnedFd,
    /// Both sides swap it, so that the driver sees every command that did not wake it.
    is_armed: AtomicBool,
    /// How many more quiet commands do not wake the driver. It swaps this for the same reason.
    quiet: AtomicUsize,
}

impl Wakeup {
    fn arm(&self) {
        self.is_armed.swap(true, Ordering::AcqRel);
    }

    fn wake(&self) {
        if self.is_armed.swap(false, Ordering::AcqRel) {
            // Fails only if the counter is full, and then it is signalled already.
            let _ = rustix::io::write(&self.event, &1u64.to_ne_bytes());
        }
    }

    fn reset(&self) {
        // Fails only if it is not signalled.
        let _ = rustix::io::read(&self.event, &mut [0; 8]);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn commands_ring_once_after_the_driver_has_listened() {
        let mut io = ConnectionDriver::new(Runtime::Threads, None);
        let command_sender = io.command_sender().unwrap();
        for _ in 0..2 {
            assert!(futures_lite::future::block_on(io.listen(Some(Timestamp::ZERO), None)).is_none());
            assert!(command_sender.send(1) && command_sender.send(2));
            let mut rings = [0; 8];
            rustix::io::read(&command_sender.wakeup.as_ref().unwrap().event, &mut rings).unwrap();
            assert_eq!(u64::from_ne_bytes(rings), 1);
            assert!(matches!(
                [io.listen_now(), io.listen_now()],
                [Some(DriverInput::Command(1)), Some(DriverInput::Command(2))]
            ));
        }
        drop(io);
        assert!(!command_sender.send(3));
    }

    #[test]
    fn driver_sleeps_only_through_the_quiet_commands_that_it_expects() {
        let mut io = ConnectionDriver::new(Runtime::Threads, None);
        let command_sender = io.command_sender().unwrap();
        let has_rung = || rustix::io::read(&command_sender.wakeup.as_ref().unwrap().event, &mut [0; 8]).is_ok();
        for last in [CommandSender::send_quietly, CommandSender::send] {
            io.sleep_through(2);
            assert!(futures_lite::future::block_on(io.listen(Some(Timestamp::ZERO), None)).is_none());
            assert!(command_sender.send_quietly(1) && command_sender.send_quietly(2) && !has_rung());
            assert!(last(&command_sender, 3) && has_rung());
            assert_eq!(std::iter::from_fn(|| io.listen_now()).count(), 3);
        }
    }
}
