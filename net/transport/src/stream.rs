//! One TCP connection, shared by its reader and its writer on one core.
//!
//! Both use the same glommio stream, each with its own readiness; a borrow lasts for one poll. Without encryption,
//! reads go straight into the given memory. With it, each byte is copied once more in either direction.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};

use futures_lite::{AsyncRead, AsyncWrite};
use glommio::net::TcpStream;
use proto::tls::TlsConnection;
use socket2::{Socket, TcpKeepalive};

use crate::limits::{
    CALL_BYTES_MAX, ENCRYPTED_BYTES_MAX, FAST_AFTER_BYTES, TCP_KEEPALIVE_IDLE, TCP_KEEPALIVE_INTERVAL, WRITE_TIMEOUT,
};
use crate::tcp_state::{self, TcpState};
use crate::traffic;

/// The connection, shared by its reader and its writer.
#[derive(Clone)]
pub(crate) struct SharedStream {
    tcp: Rc<RefCell<TcpStream>>,
    secure: Option<Rc<RefCell<TlsState>>>,
    received: Cell<u64>, // bytes that this clone took from the socket
    /// Whether the other end is a node.
    pub(crate) is_peer: bool,
    /// A socket pair within this process. Its bytes pass no port, so they are no traffic.
    is_pair: bool,
}

/// The TLS state of an encrypted connection.
struct TlsState {
    tls: Box<TlsConnection>,
    taken: usize,     // bytes of the writer that are encrypted and not yet sent whole
    unblocked: usize, // bytes sent since the socket was last full
}

impl SharedStream {
    /// Moves a connected socket into this core's executor.
    pub(crate) fn adopt(descriptor: OwnedFd, tls: Option<Box<TlsConnection>>) -> io::Result<SharedStream> {
        let socket = Socket::from(descriptor);
        let is_pair = socket.local_addr()?.is_unix();
        if !is_pair {
            set_options(&socket)?;
        }
        let secure = tls.map(|tls| Rc::new(RefCell::new(TlsState { tls, taken: 0, unblocked: 0 })));
        Ok(SharedStream {
            tcp: Rc::new(RefCell::new(TcpStream::from(socket))),
            secure,
            received: Cell::new(0),
            is_peer: false,
            is_pair,
        })
    }

    /// Reads some bytes. 0 means that the other end has closed, or that `into` is empty.
    pub(crate) fn poll_read(&self, context: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        self.poll_read_upto(context, into, u64::MAX)
    }

    /// As `poll_read`, but `received` does not grow beyond `received_max`. `Pending` for that reason wakes nobody.
    pub(crate) fn poll_read_upto(
        &self,
        context: &mut Context<'_>,
        into: &mut [u8],
        received_max: u64,
    ) -> Poll<io::Result<usize>> {
        let Some(secure) = &self.secure else { return self.poll_receive(context, into, received_max) };
        let tls = &mut secure.borrow_mut().tls;
        loop {
            let read = tls.read(into)?;
            if read > 0 || into.is_empty() {
                return Poll::Ready(Ok(read));
            }
            match ready!(self.poll_receive(context, tls.receive_buffer(), received_max))? {
                0 => return Poll::Ready(Ok(0)),
                received => tls.on_received(received),
            }
        }
    }

    fn poll_receive(&self, context: &mut Context<'_>, into: &mut [u8], received_max: u64) -> Poll<io::Result<usize>> {
        let allowed = received_max - self.received.get();
        if allowed == 0 {
            return Poll::Pending;
        }
        let length = allowed.min(into.len() as u64) as usize;
        let into = &mut into[..length];
        let received = ready!(Pin::new(&mut *self.tcp.borrow_mut()).poll_read(context, into))?;
        self.received.set(self.received.get() + received as u64);
        if !self.is_pair {
            traffic::count_received(received, self.is_peer);
        }
        Poll::Ready(Ok(received))
    }

    /// Bytes received so far, including those that cannot be decrypted yet.
    pub(crate) fn received(&self) -> u64 {
        self.received.get()
    }

    /// After `Pending`: whether part of a TLS record has arrived, which cannot be decrypted yet.
    pub(crate) fn is_inside_record(&self) -> bool {
        self.secure.as_ref().is_some_and(|secure| secure.borrow().tls.is_inside_record())
    }

    fn count_sent(&self, bytes: usize) {
        if !self.is_pair {
            traffic::count_sent(bytes, self.is_peer);
        }
    }

    /// Writes some bytes of `slices`. After `Pending` the next call must have the same bytes.
    pub(crate) fn poll_write(&self, context: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let Some(secure) = &self.secure else {
            let sent = ready!(Pin::new(&mut *self.tcp.borrow_mut()).poll_write_vectored(context, slices))?;
            self.count_sent(sent);
            return Poll::Ready(Ok(sent));
        };
        let TlsState { tls, taken, unblocked } = &mut *secure.borrow_mut();
        if *taken == 0 {
            let piece_bytes = if *unblocked >= FAST_AFTER_BYTES { CALL_BYTES_MAX } else { ENCRYPTED_BYTES_MAX };
            for slice in slices {
                let now = slice.len().min(piece_bytes - *taken);
                tls.write(&slice[..now])?;
                *taken += now;
            }
        }
        while !tls.pending_output().is_empty() {
            let Poll::Ready(sent) = Pin::new(&mut *self.tcp.borrow_mut()).poll_write(context, tls.pending_output())?
            else {
                *unblocked = 0;
                return Poll::Pending;
            };
            *unblocked = unblocked.saturating_add(sent);
            tls.on_sent(sent);
            self.count_sent(sent);
        }
        Poll::Ready(Ok(std::mem::take(taken)))
    }

    /// See `poll_read`.
    pub(crate) async fn read(&self, into: &mut [u8]) -> io::Result<usize> {
        poll_fn(|context| self.poll_read(context, into)).await
    }

    /// Whether its bytes pass a network port: the other end is neither a socket pair nor on this machine.
    pub(crate) fn is_remote(&self) -> bool {
        let tcp = self.tcp.borrow();
        let (Ok(own), Ok(other)) = (tcp.local_addr(), tcp.peer_addr()) else { return false };
        own.ip() != other.ip() && !other.ip().to_canonical().is_loopback()
    }

    /// The kernel's TCP state; `None` for a socket pair.
    pub(crate) fn state(&self) -> Option<TcpState> {
        TcpState::from_socket(&*self.tcp.borrow()).ok()
    }

    /// Makes closing reset the connection and drop unsent bytes. Otherwise the kernel would keep retransmitting, on a
    /// network that may be congested.
    pub(crate) fn reset_on_close(&self) {
        let _ = tcp_state::reset_on_close(&*self.tcp.borrow());
    }

    /// Closes one or both directions now. It is no error if the connection is already gone.
    pub(crate) fn shutdown(&self, how: Shutdown) {
        let mut context = Context::from_waker(Waker::noop());
        let _ = self.tcp.borrow().poll_shutdown(&mut context, how);
    }
}

/// Sends small frames without delay, and has the kernel end the connection when the other end is gone or takes nothing.
fn set_options(socket: &Socket) -> io::Result<()> {
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_user_timeout(Some(WRITE_TIMEOUT))?;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(TCP_KEEPALIVE_IDLE).with_interval(TCP_KEEPALIVE_INTERVAL))
}
