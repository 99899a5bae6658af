//! A socket, encrypted if its client has a key. Only the handshake, `wait` and `wait_writable` wait.

use std::io::{self, ErrorKind, IoSlice};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use rustix::buffer::spare_capacity;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, ioctl_fionbio, read, writev};
use rustix::net::sockopt::{set_socket_linger, set_tcp_nodelay};
use rustix::net::{RecvFlags, SendFlags, Shutdown, recv, send, shutdown};
use rustls::pki_types::ServerName;

use proto::tls::{ANY_NODE, HandshakeState, TlsConnection};

use crate::connecting::credentials::{Credentials, KeyError};
use crate::connecting::rate_limiter::RateLimiter;
use crate::connecting::runtime::Tcp;
use crate::limits::{ENCRYPTED_BYTES_MAX, SENT_PIECE_BYTES};

/// A non-blocking TCP connection to a node, with TLS if the client has a key.
pub(crate) struct NodeSocket {
    tcp: Tcp,
    tls: Option<Box<TlsConnection>>,
    received: u64,
    sent: u64,
    limiter: Option<RateLimiter>,
}

impl NodeSocket {
    /// Without encryption.
    pub(crate) fn new(tcp: Tcp) -> io::Result<NodeSocket> {
        ioctl_fionbio(&tcp, true)?;
        set_tcp_nodelay(&tcp, true)?;
        Ok(NodeSocket::from_nonblocking(tcp))
    }

    /// For a socket that is non-blocking, and needs no options.
    pub(crate) fn from_nonblocking(tcp: Tcp) -> NodeSocket {
        NodeSocket { tcp, tls: None, received: 0, sent: 0, limiter: None }
    }

    /// Whether a thread drives it, and not a task.
    pub(crate) fn may_block(&self) -> bool {
        matches!(self.tcp, Tcp::Std(_))
    }

    /// Limits the bytes sent each second from now on.
    pub(crate) fn limit_rate(&mut self, bytes_per_second: u64) {
        self.limiter = Some(RateLimiter::new(bytes_per_second, Instant::now()));
    }

    /// Runs the TLS handshake. The peer must be a node of the cluster that the key trusts. Each step may take
    /// `timeout`.
    pub(crate) async fn encrypt(&mut self, credentials: &Credentials, timeout: Duration) -> io::Result<()> {
        let refused = |error: KeyError| io::Error::new(ErrorKind::InvalidData, error);
        let name = ServerName::try_from(ANY_NODE).expect("a constant");
        let mut tls = TlsConnection::client(credentials.client_config().map_err(refused)?, name)?;
        loop {
            let awaits = tls.handshake();
            // Also after an error: the node is told why.
            let sent = self.send_handshake(&mut tls, timeout).await;
            let awaits = awaits?;
            sent?;
            match awaits {
                HandshakeState::Done => break,
                HandshakeState::Sending => {}
                HandshakeState::Receiving => {
                    match self.when_ready(PollFlags::IN, timeout, |tcp| read(tcp, tls.receive_buffer())).await? {
                        0 => {
                            let text = "the node closed the connection instead of encrypting it: perhaps it has no keys. Then connect without yours";
                            return Err(io::Error::new(ErrorKind::UnexpectedEof, text));
                        }
                        received => tls.on_received(received),
                    }
                }
            }
        }
        self.tls = Some(Box::new(tls));
        Ok(())
    }

    async fn send_handshake(&self, tls: &mut TlsConnection, timeout: Duration) -> io::Result<()> {
        while !tls.pending_output().is_empty() {
            let bytes = tls.pending_output();
            let count = self.when_ready(PollFlags::OUT, timeout, |tcp| send(tcp, bytes, SendFlags::NOSIGNAL)).await?;
            tls.on_sent(count);
        }
        Ok(())
    }

    async fn when_ready(
        &self,
        wanted: PollFlags,
        timeout: Duration,
        mut call: impl FnMut(&Tcp) -> rustix::io::Result<usize>,
    ) -> io::Result<usize> {
        let began = Instant::now();
        loop {
            match call(&self.tcp) {
                Err(Errno::AGAIN | Errno::INTR) => {}
                outcome => return Ok(outcome?),
            }
            let left = timeout.checked_sub(began.elapsed()).ok_or(ErrorKind::TimedOut)?;
            self.wait(wanted, None, Some(left)).await?;
        }
    }

    /// Appends bytes that have arrived to `into`, which must have spare capacity and does not grow. False if there are
    /// none.
    pub(crate) fn read_now(&mut self, into: &mut Vec<u8>) -> io::Result<bool> {
        let filled = into.len();
        assert!(filled < into.capacity(), "no room after {filled} bytes");
        let Some(tls) = &mut self.tls else {
            let count = received(recv(&self.tcp, spare_capacity(into), RecvFlags::DONTWAIT))?;
            self.received += count as u64;
            return Ok(count > 0);
        };
        loop {
            if decrypt(tls, into)? {
                return Ok(true);
            }
            let count = received(recv(&self.tcp, tls.receive_buffer(), RecvFlags::DONTWAIT))?;
            if count == 0 {
                return Ok(false);
            }
            tls.on_received(count);
            self.received += count as u64;
        }
    }

    /// After a read or write found that it would block: waits until the socket is as `wanted`, `other` can be read, or
    /// `timeout` has passed. May return earlier. Returns whether `other` can be read; only threads have one.
    pub(crate) async fn wait(
        &self,
        wanted: PollFlags,
        other: Option<BorrowedFd<'_>>,
        timeout: Option<Duration>,
    ) -> io::Result<bool> {
        #[cfg(feature = "tokio")]
        if let Tcp::Tokio(stream) = &self.tcp {
            let (wanted, mut timeout) = self.within_rate(wanted, timeout);
            // If the rate limit stopped the last write, the socket is writable already, and no event says so.
            if self.limiter.is_some() && wanted.contains(PollFlags::OUT) {
                let step = Duration::from_millis(1000 / crate::limits::RATE_STEPS);
                timeout = Some(timeout.map_or(step, |timeout| timeout.min(step)));
            }
            let ready = std::future::poll_fn(|context| take_readiness(stream, wanted, context));
            return tokio::time::timeout(timeout.unwrap_or(Duration::MAX), ready)
                .await
                .unwrap_or(Ok(()))
                .map(|()| false);
        }
        self.poll(wanted, other, timeout)
    }

    /// After `write_now` would have blocked: blocks until the socket is writable, or `timeout` has passed. May return
    /// earlier.
    pub(crate) fn wait_writable(&self, timeout: Duration) -> io::Result<()> {
        self.poll(PollFlags::OUT, None, Some(timeout)).map(drop)
    }

    /// While the rate limit allows nothing, waits for its next step instead of for a writable socket.
    fn within_rate(&self, wanted: PollFlags, timeout: Option<Duration>) -> (PollFlags, Option<Duration>) {
        if !wanted.contains(PollFlags::OUT) {
            return (wanted, timeout);
        }
        match self.limiter.as_ref().and_then(|limiter| limiter.pause(Instant::now())) {
            Some(pause) => (wanted - PollFlags::OUT, Some(timeout.map_or(pause, |timeout| timeout.min(pause)))),
            None => (wanted, timeout),
        }
    }

    fn poll(&self, wanted: PollFlags, other: Option<BorrowedFd<'_>>, timeout: Option<Duration>) -> io::Result<bool> {
        let (wanted, timeout) = self.within_rate(wanted, timeout);
        let own = self.tcp.as_fd();
        let mut both =
            [PollFd::from_borrowed_fd(own, wanted), PollFd::from_borrowed_fd(other.unwrap_or(own), PollFlags::IN)];
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        match poll(&mut both[..=usize::from(other.is_some())], timeout.as_ref()) {
            Ok(_) | Err(Errno::INTR) => Ok(!both[1].revents().is_empty()),
            Err(error) => Err(error.into()),
        }
    }

    /// Accepts some bytes of `head` and `tail`, or sends some accepted earlier. `None` if the write would block.
    pub(crate) fn write_now(&mut self, head: &[u8], tail: &[u8]) -> io::Result<Option<usize>> {
        let budget = self.limiter.as_mut().map_or(usize::MAX, |limiter| limiter.left(Instant::now()));
        if budget == 0 {
            return Ok(None);
        }
        let written = match &mut self.tls {
            None => {
                let both = [first(head, budget), first(tail, budget.saturating_sub(head.len()))];
                writev(&self.tcp, &both.map(IoSlice::new)).map(|sent| (sent, sent))
            }
            Some(tls) if tls.pending_output().is_empty() => {
                let mut taken = 0;
                for bytes in [head, tail] {
                    let now = bytes.len().min(SENT_PIECE_BYTES - taken);
                    tls.write(&bytes[..now])?;
                    taken += now;
                }
                Ok((taken, 0))
            }
            Some(tls) => send(&self.tcp, first(tls.pending_output(), budget), SendFlags::NOSIGNAL)
                .inspect(|&sent| tls.on_sent(sent))
                .map(|sent| (0, sent)),
        };
        match written {
            Ok((0, 0)) => Err(ErrorKind::WriteZero.into()),
            Ok((taken, sent)) => {
                self.sent += sent as u64;
                if let Some(limiter) = &mut self.limiter {
                    limiter.spend(sent);
                }
                Ok(Some(taken))
            }
            Err(Errno::AGAIN | Errno::INTR) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether encrypted bytes are still waiting to be sent.
    pub(crate) fn has_unsent(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| !tls.pending_output().is_empty())
    }

    /// Bytes given to the kernel so far.
    pub(crate) fn sent(&self) -> u64 {
        self.sent
    }

    /// Bytes taken from the kernel so far, including those that cannot be decrypted yet.
    pub(crate) fn received(&self) -> u64 {
        self.received
    }

    /// When the socket is dropped, the kernel discards what it has not sent. It would congest the network for the next
    /// connection.
    pub(crate) fn discard_unsent(&self) {
        // If this fails, the bytes are only sent in vain.
        let _ = set_socket_linger(&self.tcp, Some(Duration::ZERO));
    }

    /// The certificate of the node, if there is encryption.
    pub(crate) fn certificate(&self) -> Option<Vec<u8>> {
        Some(self.tls.as_ref()?.certificate()?.to_vec())
    }
}

impl Drop for NodeSocket {
    /// Ends the connection even if a child process has a copy of the descriptor.
    fn drop(&mut self) {
        // Fails only if the other end was faster.
        let _ = shutdown(&self.tcp, Shutdown::Both);
    }
}

/// Clears the readiness that it reports. Callers retry their I/O before they wait again, so no event is lost.
#[cfg(feature = "tokio")]
fn take_readiness(
    stream: &tokio::net::TcpStream,
    wanted: PollFlags,
    context: &mut std::task::Context<'_>,
) -> std::task::Poll<io::Result<()>> {
    let interest = if wanted.contains(PollFlags::IN) && stream.poll_read_ready(context)?.is_ready() {
        tokio::io::Interest::READABLE
    } else if wanted.contains(PollFlags::OUT) && stream.poll_write_ready(context)?.is_ready() {
        tokio::io::Interest::WRITABLE
    } else {
        return std::task::Poll::Pending;
    };
    let _: io::Result<()> = stream.try_io(interest, || Err(ErrorKind::WouldBlock.into()));
    std::task::Poll::Ready(Ok(()))
}

fn first(bytes: &[u8], count_max: usize) -> &[u8] {
    &bytes[..bytes.len().min(count_max)]
}

/// Appends what TLS can decrypt to `into`, up to its capacity. False if that is nothing.
fn decrypt(tls: &mut TlsConnection, into: &mut Vec<u8>) -> io::Result<bool> {
    let filled = into.len();
    // Most replies are small, so zeroing all of the capacity would cost more than decrypting them.
    into.resize(into.capacity().min(filled + tls.readable_max().clamp(1, ENCRYPTED_BYTES_MAX)), 0);
    let read = tls.read(&mut into[filled..]);
    into.truncate(filled + read.as_ref().unwrap_or(&0));
    Ok(read? > 0)
}

/// The number of bytes that `recv` got; 0 if none had arrived.
fn received(result: rustix::io::Result<(usize, usize)>) -> io::Result<usize> {
    match result {
        Ok((0, _)) => Err(io::Error::new(ErrorKind::UnexpectedEof, "the node closed the connection")),
        Ok((count, _)) => Ok(count),
        Err(Errno::AGAIN | Errno::INTR) => Ok(0),
        Err(error) => Err(error.into()),
    }
}
