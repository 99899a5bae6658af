//! Accepts connections, and serves each until it closes.
//!
//! ```text
//! connection_limiter --> first byte: TLS or plain? --> requests (hyper) --> linger --> close
//! ```
//! Every wait for the client is a read or a write on the socket, and `connection` bounds those. No route needs a timeout of its own for a client.

pub mod basic_auth;
pub mod can_stop;
mod connection;
mod connection_limiter;
pub mod guard;
pub mod https;
pub mod identity;
pub mod intake;
pub mod probes;
mod request;
pub mod slow_mark;
pub mod traffic;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use proto::tls::TlsConnection;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use self::connection::{HttpConnection, TimedSocket};
use self::connection_limiter::ConnectionLimiter;
use self::request::ConnectionInfo;
pub use self::request::Routers;
use crate::shared::budgets::LARGE_BUFFERS;
use crate::shared::limits::{ACCEPT_RETRY_DELAY, BUFFER_BYTES, LARGE_BUFFER_BYTES, LINGER, LINGER_MALFORMED};
use crate::shared::wait_budget::WaitBudget;

/// Who may speak HTTP without TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlainHttp {
    /// Whoever reaches the port.
    Anybody,
    /// Clients with a loopback address.
    Loopback,
    /// Nobody.
    Nobody,
}

/// What all connections of a gateway share.
pub struct HttpServer {
    pub routers: Routers,
    pub tls: Option<TlsAcceptor>,
    pub plain: PlainHttp,
    pub has_keys: bool,
    pub idle_timeout: Duration,
    pub connections_max: usize,
    pub waiting: Arc<WaitBudget>,
}

impl HttpServer {
    /// Serves both ports, and the connections of other gateways that the node hands over. Never returns.
    pub async fn run(self, [http, s3]: [Option<TcpListener>; 2], mut handovers: mpsc::Receiver<std::net::TcpStream>) {
        let mut connections = ConnectionLimiter::new(self.connections_max, self.waiting.clone());
        let server = Arc::new(self);
        loop {
            let next = tokio::select! {
                accepted = accept(http.as_ref()) => accepted.map(|stream| (stream, false, false)),
                accepted = accept(s3.as_ref()) => accepted.map(|stream| (stream, false, true)),
                Some(stream) = handovers.recv() => TcpStream::from_std(stream).map(|stream| (stream, true, false)),
            };
            let (stream, is_relayed, is_s3) = match next {
                Ok(next) => next,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an HTTP connection");
                    sleep(ACCEPT_RETRY_DELAY).await;
                    continue;
                }
            };
            if !is_relayed {
                intake::on_accepted(&stream);
            }
            let allows_plain = server.allows_plain(&stream, is_relayed);
            let connection = Arc::new(HttpConnection::new(stream, server.idle_timeout));
            let slot = connections.admit(&connection).await;
            let arrival = ConnectionInfo {
                is_relayed,
                is_surplus: slot.is_surplus,
                needs_tls: !allows_plain,
                is_tls: false,
                is_s3,
            };
            let server = server.clone();
            tokio::spawn(async move {
                let outcome = tokio::select! {
                    outcome = server.serve(&connection, arrival) => outcome,
                    () = connection.abandoned() => Ok(()),
                };
                if let Err(error) = outcome {
                    tracing::debug!(%error, "an HTTP connection failed");
                }
                drop((connection, slot));
            });
        }
    }

    fn allows_plain(&self, stream: &TcpStream, is_relayed: bool) -> bool {
        match self.plain {
            _ if is_relayed => !self.has_keys,
            PlainHttp::Anybody => true,
            PlainHttp::Loopback => stream.peer_addr().is_ok_and(|peer| peer.ip().to_canonical().is_loopback()),
            PlainHttp::Nobody => false,
        }
    }

    async fn serve(&self, connection: &Arc<HttpConnection>, arrival: ConnectionInfo) -> io::Result<()> {
        let mut socket = TimedSocket::new(connection.clone());
        let Some(first) = socket.peek().await? else { return Ok(()) };
        let mut share = intake::share_for(connection.stream());
        let outcome = match &self.tls {
            Some(tls) if TlsConnection::begins_with(first) => {
                if let Some(share) = &mut share {
                    let turn = intake::handshake_turn(share.as_mut(), connection.stream().peer_addr()?.ip());
                    timeout(self.idle_timeout, turn).await?;
                }
                // Boxed, or plain connections would take as much memory.
                let mut stream = Box::new(Box::pin(tls.accept(socket.with_share(share))).await?);
                stream.get_mut().1.set_buffer_limit(Some(BUFFER_BYTES));
                self.serve_requests(stream, connection, ConnectionInfo { needs_tls: false, is_tls: true, ..arrival })
                    .await
            }
            _ => self.serve_requests(socket.with_share(share), connection, arrival).await,
        };
        match &outcome {
            Ok(()) => connection.linger(LINGER).await,
            Err(error) if error.is_parse() => connection.linger(LINGER_MALFORMED).await,
            Err(_) => {}
        }
        outcome.map_err(io::Error::other)
    }

    /// Answers requests until one side closes.
    async fn serve_requests(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        connection: &Arc<HttpConnection>,
        arrival: ConnectionInfo,
    ) -> hyper::Result<()> {
        let service = service_fn(|request| request::handle(self.routers.clone(), connection.clone(), arrival, request));
        let large_buffer = LARGE_BUFFERS.permits.try_acquire();
        http1::Builder::new()
            // Some clients close their half after the request. With this, hyper also reads only when it needs more from the client.
            .half_close(true)
            // This timeout would also count the time in which bytes are moving.
            .header_read_timeout(None)
            .max_buf_size(if large_buffer.is_ok() { LARGE_BUFFER_BYTES } else { BUFFER_BYTES })
            .max_header_size(BUFFER_BYTES)
            .serve_connection(TokioIo::new(stream), service)
            .await
    }
}

async fn accept(listener: Option<&TcpListener>) -> io::Result<TcpStream> {
    match listener {
        Some(listener) => listener.accept().await.map(|(stream, _)| stream),
        None => std::future::pending().await,
    }
}
