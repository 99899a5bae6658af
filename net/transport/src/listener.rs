//! Accepts connections on a port that only this process may use, and reads the first frame of each.
//!
//! ```text
//! bind (any thread) --> BoundPort --adopt (a core)--> Listener --first frame, read exactly--> AcceptedConnection
//! AcceptedConnection --moved to any core--> into_connection --> Connection
//! ```
//! The first frame says to which core the connection belongs. Not a byte after it is read, so the descriptor can move
//! to another core's executor while everything that follows is still in the kernel.
//!
//! glommio's own `bind` sets SO_REUSEPORT: a second process could then take the same port without an error. This one
//! does not set it. glommio's `PollableFd` is enough to wait for readiness, so this crate needs no unsafe code to adopt
//! descriptors by number.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use glommio::io::PollableFd;
use proto::counters::NodeCounters;
use proto::frame::{FRAME_HEADER_BYTES, FrameHeader, FrameLimits};
use proto::refusal::Refusal;
use proto::tls::TlsConnection;
use rustls::pki_types::CertificateDer;
use socket2::{Domain, Protocol, Socket, Type};

use crate::connection::TcpConnection;
use crate::connection_limit::{ConnectionLimit, ConnectionPermit};
use crate::handshake::{self, TlsKeys};
use crate::initial_windows;
use crate::intake::NodeIntake;
use crate::limits::{ACCEPT_BACKLOG, ACCEPT_PAUSE, HANDSHAKE_TIMEOUT, HANDSHAKE_TIMEOUT_UNDER_LOAD, WARN_INTERVAL};
use crate::reader::ReadError;
use crate::socket_pairs::PairAcceptor;
use crate::tasks::{TaskSet, with_timeout, yield_to_io};
use crate::timers::sleep;

/// Counts the connections that this process accepted. It orders connections: a later one has a larger number.
static ACCEPTED: AtomicU64 = AtomicU64::new(0);

/// Why this process cannot listen. The text names the remedy.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// Another process, or another listener of this one, has the port.
    #[error("another process already listens on {address}: stop it (`ss -ltnp 'sport = :{port}'` shows it) or configure another port", port = address.port())]
    PortTaken {
        /// The requested address.
        address: SocketAddr,
    },
    /// The address is not one of this machine.
    #[error("{address} is not an address of this machine: configure one that `ip addr` lists")]
    NotOurs {
        /// The requested address.
        address: SocketAddr,
    },
    /// The process may not use the port: those below 1024 need a privilege.
    #[error("not permitted to listen on {address}: configure a port above 1023, or grant CAP_NET_BIND_SERVICE")]
    NotPermitted {
        /// The requested address.
        address: SocketAddr,
    },
    /// Any other error.
    #[error("cannot listen on {address}: {error}")]
    Io {
        /// The requested address.
        address: SocketAddr,
        /// The system's error.
        error: io::Error,
    },
}

/// A port that this process has taken and does not serve yet. Taking it needs no executor, so errors come at once.
pub struct BoundPort {
    listener: TcpListener,
    address: SocketAddr,
}

impl BoundPort {
    /// Takes `address` for this process alone. Port 0 takes any free port.
    pub fn bind(address: SocketAddr) -> Result<BoundPort, ListenError> {
        BoundPort::from_listener(listen(address), address)
    }

    /// As `bind`, with `listen_for_senders`. Its `Listener` needs `with_intake`.
    pub fn bind_for_senders(address: SocketAddr) -> Result<BoundPort, ListenError> {
        BoundPort::from_listener(listen_for_senders(address), address)
    }

    fn from_listener(listener: io::Result<TcpListener>, address: SocketAddr) -> Result<BoundPort, ListenError> {
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::AddrInUse => ListenError::PortTaken { address },
            io::ErrorKind::AddrNotAvailable => ListenError::NotOurs { address },
            io::ErrorKind::PermissionDenied => ListenError::NotPermitted { address },
            _ => ListenError::Io { address, error },
        };
        let listener = listener.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        Ok(BoundPort { listener, address })
    }

    /// Duplicates the socket. The port stays taken until both are dropped.
    pub fn try_clone(&self) -> Result<BoundPort, ListenError> {
        let address = self.address;
        let listener = self.listener.try_clone().map_err(|error| ListenError::Io { address, error })?;
        Ok(BoundPort { listener, address })
    }

    /// The address, with the actual port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Moves the port into this core's executor. At most `connections_max` connections can be open at a time, on
    /// whichever core they are served. Further ones are closed as soon as they are accepted. With `keys`, clients may
    /// encrypt.
    pub fn adopt(self, connections_max: usize, keys: Option<TlsKeys>) -> Result<Listener, ListenError> {
        let address = self.address;
        let failed = |error| ListenError::Io { address, error };
        let listener = PollableFd::new(self.listener).map_err(|error| failed(error.into()))?;
        let slots = Arc::new(ConnectionLimit { taken: AtomicUsize::new(0), max: connections_max });
        Ok(Listener {
            listener,
            address,
            slots,
            keys,
            intake: None,
            pending_handshakes: Rc::default(),
            counts: Rc::default(),
            tasks: TaskSet::new(),
            last_warning: Cell::default(),
        })
    }
}

/// A non-blocking listener whose connections begin with a small receive window, unless only this machine can reach it.
/// Give each of them to `NodeIntake::on_accepted`.
pub fn listen_for_senders(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = new_socket(address)?;
    if !address.ip().is_loopback() {
        initial_windows::shrink(&socket)?;
    }
    listen_with(socket, address)
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    listen_with(new_socket(address)?, address)
}

fn new_socket(address: SocketAddr) -> io::Result<Socket> {
    Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))
}

fn listen_with(socket: Socket, address: SocketAddr) -> io::Result<TcpListener> {
    // This only allows a restart while the kernel still closes connections of the former process.
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(ACCEPT_BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

/// Accepts connections on one core.
pub struct Listener {
    listener: PollableFd<TcpListener>,
    address: SocketAddr,
    slots: Arc<ConnectionLimit>,
    keys: Option<TlsKeys>,
    intake: Option<NodeIntake>,
    pending_handshakes: Rc<Cell<usize>>, // connections whose first frame is not complete
    counts: Rc<RefCell<NodeCounters>>,   // only of refusals
    tasks: TaskSet,
    last_warning: Cell<(Option<Instant>, u64)>, // time of the last warning, and the number suppressed since
}

impl Listener {
    /// Lets `intake` choose the window of each connection from the network.
    pub fn with_intake(mut self, intake: NodeIntake) -> Listener {
        self.intake = Some(intake);
        self
    }

    /// The address, with the actual port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The number of open connections, on all cores.
    pub fn connections(&self) -> usize {
        self.slots.taken.load(Ordering::Relaxed)
    }

    /// The connections that were closed since the last call, because there were too many or TLS failed.
    pub fn take_refusals(&self) -> Vec<(Refusal, u64)> {
        self.counts.take().refused
    }

    /// Accepts connections until the returned future is dropped. Each one whose first frame is complete in time is
    /// given to `handle`, in its own task. A panic there ends only that connection.
    ///
    /// The tasks outlive the future: call `stop` afterwards.
    pub async fn run<F, Fut>(&self, handle: F)
    where
        F: Fn(AcceptedConnection) -> Fut + 'static,
        Fut: Future<Output = ()> + 'static,
    {
        self.run_from(None, handle).await;
    }

    /// As `run`, for connections from this process. They count as connections to the port.
    pub async fn run_pairs<F, Fut>(&self, pairs: PairAcceptor, handle: F)
    where
        F: Fn(AcceptedConnection) -> Fut + 'static,
        Fut: Future<Output = ()> + 'static,
    {
        self.run_from(Some(pairs), handle).await;
    }

    async fn run_from<F, Fut>(&self, pairs: Option<PairAcceptor>, handle: F)
    where
        F: Fn(AcceptedConnection) -> Fut + 'static,
        Fut: Future<Output = ()> + 'static,
    {
        let handle = Rc::new(handle);
        let is_pair = pairs.is_some();
        loop {
            let accepted = match &pairs {
                // Reading and writing are the same for both kinds of sockets.
                Some(pairs) => pairs.accept().await.map(|stream| (OwnedFd::from(stream).into(), self.address)),
                None => self.accept().await,
            };
            let (stream, peer) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    self.warn(|missed| {
                        tracing::warn!(address = %self.address, %error, missed, "cannot accept connections");
                    });
                    sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let Some(slot) = self.slots.take() else {
                self.counts.borrow_mut().count_refusals(Refusal::Busy, 1);
                let max = self.slots.max;
                self.warn(|missed| {
                    tracing::warn!(address = %self.address, %peer, max, missed, "too many connections: closed one");
                });
                continue;
            };
            if !is_pair && let Some(intake) = &self.intake {
                intake.on_accepted(stream.as_fd(), Instant::now());
            }
            let handle = Rc::clone(&handle);
            let keys = self.keys.clone();
            let handshake = PendingHandshake::begin(&self.pending_handshakes);
            let timeout =
                if handshake.count() > self.slots.max / 4 { HANDSHAKE_TIMEOUT_UNDER_LOAD } else { HANDSHAKE_TIMEOUT };
            let counts = Rc::clone(&self.counts);
            self.tasks.spawn("connection", async move {
                let begun = AcceptedConnection::begin(stream, peer, slot, keys, timeout).await;
                drop(handshake);
                // One end distrusts the other's key. Port probes and other protocols fail with other errors.
                if matches!(&begun, Err(ReadError::Io(error)) if error.kind() == io::ErrorKind::InvalidData) {
                    counts.borrow_mut().count_refusals(Refusal::NotPermitted, 1);
                }
                match begun {
                    Ok(accepted) => handle(AcceptedConnection { is_pair, ..accepted }).await,
                    Err(error) => tracing::debug!(%peer, %error, "closed a connection: its first frame is not valid"),
                }
            });
            yield_to_io().await;
        }
    }

    /// Ends all tasks that `run` started, and with them their connections.
    pub async fn stop(&self) {
        self.tasks.stop().await;
    }

    /// Calls `log` at most once in `WARN_INTERVAL`, with the number of calls that were left out since the last one.
    fn warn(&self, log: impl FnOnce(u64)) {
        let (last, missed) = self.last_warning.get();
        if last.is_some_and(|last: Instant| last.elapsed() < WARN_INTERVAL) {
            self.last_warning.set((last, missed + 1));
            return;
        }
        self.last_warning.set((Some(Instant::now()), 0));
        log(missed);
    }

    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        loop {
            match self.listener.get_ref().accept() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.listener.readable().await?,
                // The other end has closed it already.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                accepted => return accepted,
            }
        }
    }
}

/// Counts a connection whose first frame has not arrived. Anyone may open many of them and stay silent.
struct PendingHandshake {
    all: Rc<Cell<usize>>,
}

impl PendingHandshake {
    fn begin(all: &Rc<Cell<usize>>) -> PendingHandshake {
        all.set(all.get() + 1);
        PendingHandshake { all: Rc::clone(all) }
    }

    fn count(&self) -> usize {
        self.all.get()
    }
}

impl Drop for PendingHandshake {
    fn drop(&mut self) {
        self.all.set(self.all.get() - 1);
    }
}

/// A connection and its first frame. All later bytes are still in the kernel. It is `Send`: any core may take it.
pub struct AcceptedConnection {
    /// Counts the connections that this process accepts, over all listeners. The first is 1.
    pub number: u64,
    /// The other end's address.
    pub peer: SocketAddr,
    /// The first frame's header.
    pub header: FrameHeader,
    /// The first frame's meta. Its checksum is checked when it is decoded.
    pub meta: Vec<u8>,
    stream: TcpStream,
    tls: Option<Box<TlsConnection>>,
    slot: ConnectionPermit,
    is_pair: bool,
}

impl AcceptedConnection {
    async fn begin(
        stream: TcpStream,
        peer: SocketAddr,
        slot: ConnectionPermit,
        keys: Option<TlsKeys>,
        timeout: Duration,
    ) -> Result<AcceptedConnection, ReadError> {
        let number = ACCEPTED.fetch_add(1, Ordering::Relaxed) + 1;
        stream.set_nonblocking(true)?;
        let stream = PollableFd::new(stream).map_err(|error| ReadError::Io(error.into()))?;
        let mut socket = handshake::HandshakeSocket::new(stream);
        let handshake = async {
            socket.accept_tls(keys.as_ref()).await?;
            first_frame(&mut socket).await
        };
        let (header, meta) = with_timeout(timeout, handshake).await.ok_or(ReadError::TimedOut(timeout))??;
        let (stream, tls) = socket.into_parts();
        Ok(AcceptedConnection { number, peer, header, meta, stream, tls, slot, is_pair: false })
    }

    /// Moves the connection into this core's executor.
    pub fn into_connection(self) -> io::Result<TcpConnection> {
        TcpConnection::new(OwnedFd::from(self.stream), self.peer, self.tls, Some(self.slot))
    }

    /// The bare socket, unless it is encrypted. It no longer counts as one of the listener's connections.
    pub fn into_plain(self) -> Option<TcpStream> {
        if self.tls.is_none() { Some(self.stream) } else { None }
    }

    /// Whether its listener has more than half of the connections that it may have.
    pub fn is_half_full(&self) -> bool {
        self.slot.limit.taken.load(Ordering::Relaxed) > self.slot.limit.max / 2
    }

    /// Whether the connection is encrypted, or never leaves this process.
    pub fn is_secure(&self) -> bool {
        self.tls.is_some() || self.is_pair
    }

    /// The certificate that the other end has shown, signed by an authority that this node trusts.
    pub fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.tls.as_ref()?.certificate()
    }
}

/// Reads header and meta of the first frame, and not a byte after it.
async fn first_frame(socket: &mut handshake::HandshakeSocket) -> Result<(FrameHeader, Vec<u8>), ReadError> {
    let mut header = [0; FRAME_HEADER_BYTES];
    read_exactly(socket, &mut header, ReadError::Closed).await?;
    let header = FrameHeader::parse(&header, FrameLimits::HANDSHAKE)?;
    let mut meta = vec![0; header.meta_bytes()];
    read_exactly(socket, &mut meta, ReadError::Truncated).await?;
    Ok((header, meta))
}

/// Fills `into`. If the other end closes before the first byte, the error is `if_empty`.
async fn read_exactly(
    socket: &mut handshake::HandshakeSocket,
    into: &mut [u8],
    if_empty: ReadError,
) -> Result<(), ReadError> {
    let mut filled = 0;
    while filled < into.len() {
        match socket.read(&mut into[filled..]).await? {
            0 => return Err(if filled == 0 { if_empty } else { ReadError::Truncated }),
            read => filled += read,
        }
    }
    Ok(())
}
