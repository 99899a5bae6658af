//! A client's TCP connection, with an idle timeout.
//!
//! A read or write fails once it has waited for `idle_timeout` while no byte moved in either direction. That lies below TLS and HTTP, so it
//! bounds handshakes, headers, bodies, unread answers and idle connections alike, and never ends a slow client that makes progress.
//! The time in which an upload waits for its turn (`intake`) does not count.

use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, Sleep, sleep, timeout};

use super::intake::UploadShare;
use super::traffic::{count_received, count_sent};
use crate::shared::hangup::Hangup;
use crate::shared::limits::{EVICT_IDLE_AFTER, EVICT_STALLED_AFTER, LINGER_BYTES_MAX, UNSENT_BYTES};

/// A client's socket, with an idle timeout.
pub struct HttpConnection {
    stream: TcpStream,
    idle_timeout: Duration,
    waits: Mutex<ClientWaits>,
    /// Whether the last response is a stream of server-sent events.
    has_events: watch::Sender<bool>,
    evicted: Notify,
    /// What the present request's body still lacks.
    body_bytes: AtomicUsize,
    pub hangup: Hangup,
}

/// Since when the gateway waits for the client.
#[derive(Default)]
struct ClientWaits {
    read: Option<Instant>,
    write: Option<Instant>,
    /// The wait for a whole request head. Single bytes do not end it.
    request: Option<Instant>,
    /// A request has come, and has no answer yet.
    is_handling: bool,
    has_timed_out: bool,
}

/// Reads and writes an `HttpConnection`, and enforces its idle timeout.
pub struct TimedSocket {
    connection: Arc<HttpConnection>,
    timer: Pin<Box<Sleep>>,
    share: Option<Box<dyn UploadShare>>,
}

impl HttpConnection {
    pub fn new(stream: TcpStream, idle_timeout: Duration) -> HttpConnection {
        // Both fail only for a socket that is broken, which the first read reports.
        let _ = stream.set_nodelay(true);
        // Otherwise the kernel takes megabytes, and a slow reader seems silent until it has read a third of them.
        let _ = SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_BYTES);
        let waits = Mutex::new(ClientWaits { request: Some(Instant::now()), ..ClientWaits::default() });
        HttpConnection {
            stream,
            idle_timeout,
            waits,
            has_events: watch::Sender::new(false),
            evicted: Notify::new(),
            body_bytes: AtomicUsize::new(0),
            hangup: Hangup::default(),
        }
    }

    /// The head of a request has come.
    pub fn on_request(&self) {
        *self.waits() = ClientWaits { is_handling: true, ..ClientWaits::default() };
    }

    /// Its body lacks so many bytes.
    pub fn expect_body(&self, bytes: usize) {
        self.body_bytes.store(bytes, Ordering::Relaxed);
    }

    pub fn stream(&self) -> &TcpStream {
        &self.stream
    }

    /// The head of its answer is ready.
    pub fn on_response(&self, has_events: bool) {
        self.waits().is_handling = false;
        self.expect_body(0);
        if self.has_events.send_replace(has_events) != has_events {
            // Events are too few to block a write. Only the kernel notices that nobody acknowledges them.
            let user_timeout = if has_events { Some(self.idle_timeout) } else { None };
            let _ = SockRef::from(&self.stream).set_tcp_user_timeout(user_timeout);
        }
    }

    /// The idle timeout, if a read or write has exceeded it.
    pub fn timed_out(&self) -> Option<Duration> {
        if self.waits().has_timed_out { Some(self.idle_timeout) } else { None }
    }

    /// The time from which a full gateway may evict this connection. `None` unless the gateway is waiting for the
    /// client.
    pub fn evictable_at(&self) -> Option<Instant> {
        let waits = self.waits();
        match (waits.write, waits.request) {
            (None, Some(since)) => Some(since + EVICT_IDLE_AFTER),
            _ => waits.write.or(waits.read).map(|since| since + EVICT_STALLED_AFTER),
        }
    }

    /// Ends the connection.
    pub fn evict(&self) {
        self.evicted.notify_one();
    }

    /// Returns when the connection is evicted, or the client of an event stream has closed it. Other responses end by
    /// themselves.
    pub async fn abandoned(&self) {
        let closed = async {
            // Unlike `READABLE`, this is not met by bytes that wait to be read, such as the last record of TLS.
            let _ = self.stream.ready(Interest::PRIORITY).await;
            self.hangup.on_closed();
            let _ = self.has_events.subscribe().wait_for(|has_events| *has_events).await;
        };
        tokio::select! {
            () = closed => {}
            () = self.evicted.notified() => {}
        }
    }

    /// Discards what the client still sends, for at most `time`. Closing with unread bytes resets the connection, and a client that is
    /// still writing would see that instead of its answer.
    pub async fn linger(self: &Arc<HttpConnection>, time: Duration) {
        if self.timed_out().is_some() {
            return;
        }
        // Whatever fails here, the connection is over.
        let _ = SockRef::from(&self.stream).shutdown(Shutdown::Write);
        let mut rest = TimedSocket::new(self.clone()).take(LINGER_BYTES_MAX);
        let _ = timeout(time, tokio::io::copy(&mut rest, &mut tokio::io::sink())).await;
    }

    fn waits(&self) -> MutexGuard<'_, ClientWaits> {
        self.waits.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl TimedSocket {
    pub fn new(connection: Arc<HttpConnection>) -> TimedSocket {
        TimedSocket { timer: Box::pin(sleep(connection.idle_timeout)), connection, share: None }
    }

    /// Lets bodies take turns with the node's other uploads.
    pub fn with_share(self, share: Option<Box<dyn UploadShare>>) -> TimedSocket {
        TimedSocket { share, ..self }
    }

    /// How many bytes may be read now.
    fn poll_allowance(&mut self, cx: &Context<'_>) -> Poll<usize> {
        let Some(share) = &mut self.share else { return Poll::Ready(usize::MAX) };
        let allowance = share.poll_allowance(cx, self.connection.body_bytes.load(Ordering::Relaxed));
        if allowance.is_pending() {
            self.connection.waits().read = None;
        }
        allowance.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX))
    }

    /// The next byte, which stays unread; `None` at the end.
    pub async fn peek(&mut self) -> io::Result<Option<u8>> {
        let mut byte = [0];
        let peek = |cx: &mut Context<'_>| {
            let peeked = self.connection.stream.poll_peek(cx, &mut ReadBuf::new(&mut byte));
            self.watch(cx, Interest::READABLE, peeked)
        };
        match poll_fn(peek).await? {
            0 => Ok(None),
            _ => Ok(Some(byte[0])),
        }
    }

    /// Notes how a read or write went. Turns it into an error if it has waited too long.
    fn watch<T>(
        &mut self,
        cx: &mut Context<'_>,
        direction: Interest,
        polled: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let now = Instant::now();
        let mut guard = self.connection.waits();
        let waits = &mut *guard;
        let (own, other) = match direction.is_readable() {
            true => (&mut waits.read, &mut waits.write),
            false => (&mut waits.write, &mut waits.read),
        };
        if polled.is_ready() {
            *own = None;
            *other = other.map(|_| now);
            return polled;
        }
        own.get_or_insert(now);
        if direction.is_readable() && !waits.is_handling {
            waits.request.get_or_insert(now);
        }
        let end = waits.read.max(waits.write).unwrap_or(now) + self.connection.idle_timeout;
        if self.timer.deadline() != end {
            self.timer.as_mut().reset(end);
        }
        ready!(self.timer.as_mut().poll(cx));
        waits.has_timed_out = true;
        Poll::Ready(Err(io::Error::new(ErrorKind::TimedOut, "the client fell silent")))
    }
}

impl AsyncRead for TimedSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let allowance = ready!(self.poll_allowance(cx));
        let stream = &self.connection.stream;
        let read = attempt(|| stream.poll_read_ready(cx), || read_upto(stream, into, allowance));
        let bytes = ready!(self.watch(cx, Interest::READABLE, read))?;
        count_received(bytes);
        if let Some(share) = &mut self.share {
            share.on_received(bytes as u64);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TimedSocket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let stream = &self.connection.stream;
        let written = attempt(
            || stream.poll_write_ready(cx),
            || stream.try_write_vectored(parts).inspect(|bytes| count_sent(*bytes)),
        );
        self.watch(cx, Interest::WRITABLE, written)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(SockRef::from(&self.connection.stream).shutdown(Shutdown::Write))
    }
}

fn read_upto(stream: &TcpStream, into: &mut ReadBuf<'_>, bytes_max: usize) -> io::Result<usize> {
    if bytes_max >= into.remaining() {
        return stream.try_read_buf(into);
    }
    stream.try_read(into.initialize_unfilled_to(bytes_max)).inspect(|bytes| into.advance(*bytes))
}

/// Runs a non-blocking call each time the socket reports readiness, until it no longer returns `WouldBlock`.
fn attempt<T>(
    mut poll_ready: impl FnMut() -> Poll<io::Result<()>>,
    mut call: impl FnMut() -> io::Result<T>,
) -> Poll<io::Result<T>> {
    loop {
        ready!(poll_ready())?;
        match call() {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            outcome => return Poll::Ready(outcome),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    /// Bodies may read what the test has granted.
    struct Granted(Arc<AtomicU64>);

    impl UploadShare for Granted {
        fn poll_allowance(&mut self, _: &Context<'_>, body_bytes: usize) -> Poll<u64> {
            match self.0.load(Ordering::Relaxed) {
                _ if body_bytes == 0 => Poll::Ready(u64::MAX),
                0 => Poll::Pending,
                bytes => Poll::Ready(bytes),
            }
        }

        fn on_received(&mut self, bytes: u64) {
            self.0.store(self.0.load(Ordering::Relaxed).saturating_sub(bytes), Ordering::Relaxed);
        }
    }

    #[test]
    fn body_reads_only_its_allowance_and_waiting_is_not_held_against_the_client() -> io::Result<()> {
        const IDLE: Duration = Duration::from_millis(100);
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let mut client = TcpStream::connect(listener.local_addr()?).await?;
            let connection = Arc::new(HttpConnection::new(listener.accept().await?.0, IDLE));
            let granted = Arc::new(AtomicU64::new(0));
            let mut socket = TimedSocket::new(connection.clone()).with_share(Some(Box::new(Granted(granted.clone()))));
            client.write_all(&[0; 3000]).await?;
            connection.stream().readable().await?;
            socket.read_exact(&mut [0; 1000]).await?;
            connection.on_request();
            connection.expect_body(2000);
            assert!(timeout(3 * IDLE, socket.read(&mut [0; 2000])).await.is_err(), "it was not its turn");
            assert_eq!(connection.evictable_at(), None);
            granted.store(500, Ordering::Relaxed);
            assert_eq!(socket.read(&mut [0; 2000]).await?, 500);
            connection.on_response(false);
            assert_eq!(socket.read(&mut [0; 2000]).await?, 1500);
            Ok(())
        })
    }
}
