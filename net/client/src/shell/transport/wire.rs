//! Carries out what a pure session asks of its connection.
//!
//! The thread or task that drives the session reads and writes the socket itself, so a message wakes nobody else. Dialling may take
//! seconds, so each attempt runs beside it. Its result and the user's commands arrive through one channel. Those who send commands
//! bound their number.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use rustix::event::{EventfdFlags, eventfd};

use proto::checksum::crc64;
use proto::client::{ClientReply, ClientRequest, Target};
use proto::ids::ClusterId;

use crate::credentials::KeySource;
use crate::limits::{CONNECT_SLOW_US_MAX, PROGRESS_GAP_US};
use crate::session::{Action, BodyFacts, ConnectFailure, LinkId, LinkInput, Welcome};
use crate::shell::transport::connection::{Connection, Cut, Dial, DialEvent};
use crate::shell::transport::options::random_u64;
use crate::shell::transport::runtime::Runtime;
use crate::shell::transport::strangers;

/// So that no clock mistake can make a driver sleep for ever.
const LISTEN_MAX: Duration = Duration::from_secs(1);

/// A message to the driver of a session, from its link or its user.
#[derive(Debug)]
pub(crate) enum Told<C> {
    Frame { link: LinkId, reply: ClientReply, body: Vec<u8>, facts: Option<BodyFacts> },
    Link(LinkInput),
    Command(C),
}

/// A message from another thread.
enum Mail<C> {
    Dialing(LinkId, DialEvent),
    /// A node has welcomed the client at this address.
    Reached(String),
    Dialed(LinkId, Result<Box<(Connection, Welcome)>, ConnectFailure>),
    Command(C),
}

/// The connection of one session.
#[derive(Debug)]
pub(crate) struct Wire<C> {
    pub restored: u64, // as the last welcome said
    started: Instant,
    key: Option<KeySource>,
    mail: Receiver<Mail<C>>,
    mailer: Commander<C>,
    pub runtime: Runtime,
    open: Option<(LinkId, Connection)>,
    dialing: Option<LinkId>,   // never while one is open
    broken: Option<LinkInput>, // a failure that the session must still hear of
    cut: Option<Cut>,          // of the last connection
    progress_at: Instant,      // when the session may hear again that bytes move
    body_bytes: u64,
    rate: Option<u64>,                  // bytes a second that it sends at most
    turn: Option<u64>,                  // of the last `Dial`
    stranger: Option<(String, String)>, // the last one since the last connection, and what it said
}

impl<C: Send + 'static> Wire<C> {
    /// `key` is the key file, if there is one.
    pub(crate) fn new(runtime: Runtime, key: Option<KeySource>) -> Wire<C> {
        let (mailer, mail) = channel();
        let started = Instant::now();
        Wire {
            restored: 0,
            started,
            key,
            mail,
            mailer: Commander {
                mailer,
                bell: None,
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
            turn: None,
            stranger: None,
        }
    }

    /// Lets others send commands. Call it once.
    pub(crate) fn commander(&mut self) -> io::Result<Commander<C>> {
        if self.runtime == Runtime::Threads {
            let event = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
            self.mailer.bell = Some(Arc::new(Bell { event, is_armed: AtomicBool::new(false) }));
        }
        Ok(self.mailer.clone())
    }

    /// For this connection and all later ones.
    pub(crate) fn limit_rate(&mut self, bytes_per_second: u64) {
        self.rate = Some(bytes_per_second);
        self.open.iter_mut().for_each(|(_, connection)| connection.limit_rate(bytes_per_second));
    }

    pub(crate) fn now_us(&self) -> u64 {
        self.started.elapsed().as_micros() as u64
    }

    /// Bytes of bodies received so far, whole or not.
    pub(crate) fn body_bytes(&self) -> u64 {
        self.body_bytes
    }

    /// The next message. Waits until `wake_at` (on the clock of `now_us`) or `until` at most.
    pub(crate) async fn listen(&mut self, wake_at: Option<u64>, until: Option<Instant>) -> Option<Told<C>> {
        let wake_at = wake_at.and_then(|wake_at| self.started.checked_add(Duration::from_micros(wake_at)));
        let due = [wake_at, until].into_iter().flatten().fold(Instant::now() + LISTEN_MAX, Instant::min);
        loop {
            // A busy connection must let other tasks run.
            #[cfg(feature = "tokio")]
            if self.runtime == Runtime::Tokio {
                tokio::task::coop::consume_budget().await;
            }
            // Before looking, so that a command is either seen or rings.
            self.mailer.bell.iter().for_each(|bell| bell.arm());
            if let Some(told) = self.listen_now() {
                return Some(told);
            }
            let (now, mut until) = (Instant::now(), due);
            if let Some((link, connection)) = self.open.as_mut().filter(|(_, connection)| connection.has_moved()) {
                if now >= self.progress_at {
                    connection.forget_moves();
                    self.progress_at = now + Duration::from_micros(PROGRESS_GAP_US);
                    return Some(Told::Link(LinkInput::Progress { link: *link }));
                }
                until = until.min(self.progress_at);
            }
            let wait = until.checked_duration_since(now)?;
            #[cfg(feature = "tokio")]
            if self.runtime == Runtime::Tokio {
                let notify = self.mailer.notify.clone();
                futures_lite::future::or(notify.notified(), self.wait_for_socket(wait)).await;
                continue;
            }
            if self.open.is_some() {
                self.wait_for_socket(wait).await;
            } else if let Some(told) = self.on_mail(self.mail.recv_timeout(wait).ok()?) {
                return Some(told);
            }
        }
    }

    /// The next command or dialled connection. Meanwhile the socket is left alone.
    #[cfg(feature = "tokio")]
    pub(crate) async fn idle(&mut self) -> Told<C> {
        loop {
            match self.mail.try_recv().map(|mail| self.on_mail(mail)) {
                Ok(Some(told)) => return told,
                Ok(None) => {}
                Err(_) => self.mailer.notify.notified().await,
            }
        }
    }

    /// The next message, if one has already arrived.
    pub(crate) fn listen_now(&mut self) -> Option<Told<C>> {
        while self.broken.is_none()
            && let Ok(mail) = self.mail.try_recv()
        {
            if let Some(told) = self.on_mail(mail) {
                return Some(told);
            }
        }
        self.read_now()
    }

    /// The same, but only of the open connection.
    pub(crate) fn read_now(&mut self) -> Option<Told<C>> {
        if self.open.as_ref().is_some_and(|(_, connection)| connection.has_backlog()) {
            self.flush();
        }
        if let Some((link, Some((reply, body)))) = self.attempt(Connection::receive_now) {
            // Whoever peeks compares the checksum itself.
            let is_delivery = !body.is_empty() && !matches!(reply, ClientReply::Peeked { .. });
            let facts = is_delivery.then(|| BodyFacts { length: body.len() as u64, crc64: crc64(&body) });
            return Some(Told::Frame { link, reply, body, facts });
        }
        self.broken.take().map(Told::Link)
    }

    /// Returns an event, which is for the driver.
    pub(crate) fn carry_out<E>(&mut self, action: Action<E>) -> Option<E> {
        match action {
            Action::Connect { link, address, target, cluster } => self.connect(link, address, target, cluster),
            Action::Close { link } => self.close(link),
            Action::Send { link, request } => self.send(link, &request),
            Action::Event(event) => return Some(event),
        }
        None
    }

    fn connect(&mut self, link: LinkId, address: String, target: Target, cluster: ClusterId) {
        self.hang_up();
        self.dialing = Some(link);
        let goes_back = matches!(target, Target::Core(_)); // To the node that keeps a part of a chunk.
        let timeout = Duration::from_micros(CONNECT_SLOW_US_MAX);
        let mut dial = Dial::new(self.runtime, self.key.clone(), target, cluster, timeout);
        if let Some(last) = self.turn {
            // A node may welcome clients that it cannot serve, so the next attempt begins anywhere.
            dial.turn = if goes_back { last } else { random_u64() };
        }
        self.turn = Some(dial.turn);
        let mailer = self.mailer.clone();
        let work = async move {
            let opened = dial.open(&address, |event| _ = mailer.post(Mail::Dialing(link, event))).await;
            if opened.is_ok() {
                mailer.post(Mail::Reached(address));
            }
            mailer.post(Mail::Dialed(link, opened.map(Box::new)));
        };
        if let Err(error) = self.runtime.spawn("heliograph-dial", work) {
            let failure = ConnectFailure::Unreachable { text: format!("cannot start a thread: {error}") };
            self.broken = Some(LinkInput::ConnectFailed { link, failure });
        }
    }

    fn close(&mut self, link: LinkId) {
        self.dialing.take_if(|dialing| *dialing == link);
        if let Some((_, connection)) = self.open.as_mut().filter(|(open, _)| *open == link) {
            // Earlier messages, such as an acknowledgement, still leave if they can.
            let _ = connection.push();
            self.hang_up();
        }
    }

    pub(crate) fn send(&mut self, link: LinkId, request: &ClientRequest) {
        if self.open.as_ref().is_some_and(|(open, _)| *open == link) {
            self.attempt(|connection| connection.queue(request, &[]));
        }
    }

    pub(crate) async fn send_chunk(&mut self, link: LinkId, request: &ClientRequest, body: &[u8]) {
        if let Some((_, connection)) = self.open.as_mut().filter(|(open, _)| *open == link) {
            let queued = connection.queue_chunk(request, body).await;
            self.attempt(|_| queued);
        }
    }

    /// Sends what is buffered. On a slow line, the rest leaves while the driver listens.
    pub(crate) fn flush(&mut self) {
        self.attempt(Connection::push);
    }

    fn hang_up(&mut self) {
        if let Some((_, connection)) = self.open.take() {
            self.cut = connection.close();
        }
    }

    /// `None` if it does not concern the session, as for a link that was closed while it was dialled.
    fn on_mail(&mut self, mail: Mail<C>) -> Option<Told<C>> {
        let (link, opened) = match mail {
            Mail::Command(command) => return Some(Told::Command(command)),
            Mail::Dialing(link, DialEvent::Step) => return Some(Told::Link(LinkInput::Progress { link })),
            Mail::Dialing(_, DialEvent::Stranger(address, why)) => {
                self.stranger = Some((address, why));
                return None;
            }
            Mail::Reached(reached) => {
                // If the same address admits the client now, its key file was replaced.
                if let Some((address, why)) = self.stranger.take().filter(|(address, _)| *address != reached) {
                    strangers::warn(&address, &why);
                }
                return None;
            }
            Mail::Dialed(link, opened) => (self.dialing.take_if(|dialing| *dialing == link)?, opened),
        };
        Some(Told::Link(match opened.map(|opened| *opened) {
            Ok((mut connection, welcome)) => {
                if let Some(cut) = self.cut.take() {
                    connection.offer(cut);
                }
                self.rate.into_iter().for_each(|rate| connection.limit_rate(rate));
                self.restored = connection.restored;
                self.open = Some((link, connection));
                LinkInput::Connected { link, welcome: Box::new(welcome) }
            }
            Err(failure) => LinkInput::ConnectFailed { link, failure },
        }))
    }

    async fn wait_for_socket(&mut self, timeout: Duration) {
        let Some((_, connection)) = &self.open else { return self.runtime.sleep(timeout).await };
        let event = self.mailer.bell.as_ref().map(|bell| bell.event.as_fd());
        let waited = connection.wait(event, Some(timeout)).await;
        if let Some((_, true)) = self.attempt(|_| waited) {
            self.mailer.bell.iter().for_each(|bell| bell.silence());
        }
    }

    /// Does something with the open connection, if there is one. An error ends it.
    fn attempt<T>(&mut self, action: impl FnOnce(&mut Connection) -> io::Result<T>) -> Option<(LinkId, T)> {
        let &mut (link, ref mut connection) = self.open.as_mut()?;
        let outcome = action(connection);
        self.body_bytes += connection.take_body_bytes();
        match outcome {
            Ok(value) => Some((link, value)),
            Err(error) => {
                self.hang_up();
                self.broken = Some(LinkInput::Disconnected { link, text: error.to_string() });
                None
            }
        }
    }
}

impl<C> Drop for Wire<C> {
    fn drop(&mut self) {
        if let Some((_, connection)) = &mut self.open {
            let _ = connection.push();
        }
    }
}

/// Sends commands to the driver of a session.
#[derive(Debug)]
pub(crate) struct Commander<C> {
    mailer: Sender<Mail<C>>,
    bell: Option<Arc<Bell>>, // for a thread
    #[cfg(feature = "tokio")]
    notify: Arc<tokio::sync::Notify>, // for a task
}

impl<C> Commander<C> {
    /// False if the driver has ended.
    pub(crate) fn send(&self, command: C) -> bool {
        self.post(Mail::Command(command))
    }

    fn post(&self, mail: Mail<C>) -> bool {
        let is_sent = self.mailer.send(mail).is_ok();
        self.bell.iter().for_each(|bell| bell.ring());
        #[cfg(feature = "tokio")]
        self.notify.notify_one();
        is_sent
    }
}

impl<C> Clone for Commander<C> {
    fn clone(&self) -> Commander<C> {
        Commander {
            mailer: self.mailer.clone(),
            bell: self.bell.clone(),
            #[cfg(feature = "tokio")]
            notify: self.notify.clone(),
        }
    }
}

/// Wakes a driver that waits for its socket. Only the first command after each wait costs a system call.
#[derive(Debug)]
struct Bell {
    event: OwnedFd,
    is_armed: AtomicBool, // both sides swap it, so that the driver sees every command that did not ring
}

impl Bell {
    fn arm(&self) {
        self.is_armed.swap(true, Ordering::AcqRel);
    }

    fn ring(&self) {
        if self.is_armed.swap(false, Ordering::AcqRel) {
            // Fails only if the counter is full, and then it rings already.
            let _ = rustix::io::write(&self.event, &1u64.to_ne_bytes());
        }
    }

    fn silence(&self) {
        // Fails only if it does not ring.
        let _ = rustix::io::read(&self.event, &mut [0; 8]);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn commands_ring_once_after_the_driver_has_listened() {
        let mut wire = Wire::new(Runtime::Threads, None);
        let commander = wire.commander().unwrap();
        for _ in 0..2 {
            assert!(futures_lite::future::block_on(wire.listen(Some(0), None)).is_none());
            assert!(commander.send(1) && commander.send(2));
            let mut rings = [0; 8];
            rustix::io::read(&commander.bell.as_ref().unwrap().event, &mut rings).unwrap();
            assert_eq!(u64::from_ne_bytes(rings), 1);
            assert!(matches!([wire.listen_now(), wire.listen_now()], [Some(Told::Command(1)), Some(Told::Command(2))]));
        }
        drop(wire);
        assert!(!commander.send(3));
    }
}
