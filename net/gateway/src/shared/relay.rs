//! Proxies a request for an unfinished upload to the gateway of the node that has the upload. There is at most one hop.
//!
//! ```text
//! this gateway --hello with RELAY_MAGIC--> that node, at its address for clients --socket--> its gateway
//! this gateway <------------------- TLS if the cluster has keys, then one request --> its gateway
//! ```
//! The caller names only a node. Its address comes from the ring, so nothing but members is ever dialled, and it does not matter where
//! they serve HTTP. With keys, the caller's token is sent only once that very node has shown its certificate.
//!
//! Bounds: one connection for each request. The idle timeout ends a silent client, and `until_silent` a silent node.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use axum::body::{Body, Bytes, HttpBody, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri, Version, header};
use axum::response::Response;
use futures_lite::future::{self, or};
use hyper::body::{Frame, SizeHint};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use proto::client::{ClientRequest, CoreSelector};
use proto::codec::{Encoder, encode_client_request};
use proto::ids::{ClusterId, NodeId};
use proto::ring::Member;
use proto::tls::node_name;
use proto::versions::Version as Protocol;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use crate::shared::body::plain::check_plain_trailers;
use crate::shared::callers::KeyClient;
use crate::shared::limits::RELAY_CHECK_INTERVAL;
use crate::shared::problem::Problem;

/// What a gateway says to a node to reach that node's gateway.
pub const RELAY_MAGIC: &[u8] = b"uploads";

/// Longest time to reach another gateway: connecting, the hello and TLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest time in which a node that is up takes no byte and gives no answer. It may wait for the cluster several times.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// Bytes that are buffered for another gateway.
const BUFFER_BYTES: usize = 64 << 10;
/// The longest answer is a list of all multipart uploads of one client.
pub const ANSWER_BYTES_MAX: usize = 2 << 20;

/// Marks a request that was relayed once. Gateways that dial the HTTP port say so only by this header.
const RELAYED_HEADER: HeaderName = HeaderName::from_static("heliograph-passed");

/// These headers carry the original host and path of an S3 request, which are signed.
const S3_HEADERS: [HeaderName; 2] =
    [HeaderName::from_static("heliograph-s3-host"), HeaderName::from_static("heliograph-s3-address")];

/// Marks a request that came through the port for clients.
#[derive(Clone)]
pub struct Relayed;

/// Whether a request may come through the port for clients.
pub fn admits<B>(request: &axum::http::Request<B>) -> bool {
    request.uri().path().strip_prefix("/v1/uploads/").is_some_and(|name| !name.is_empty())
}

/// As `forward`, to the S3 endpoint of that node, which checks the signature again.
pub async fn forward_s3(caller: Arc<KeyClient>, node: NodeId, mut request: Request) -> Result<Response, Problem> {
    let host = request.headers().get(header::HOST).cloned().unwrap_or(HeaderValue::from_static("localhost"));
    let address = request.uri().path_and_query().map_or("/", |address| address.as_str());
    let address = HeaderValue::try_from(address).map_err(Problem::bad)?;
    request.headers_mut().extend(S3_HEADERS.into_iter().zip([host, address]).map(|(name, value)| (Some(name), value)));
    forward(caller, node, request).await
}

/// Restores the host and path of a request that `forward_s3` sent. Returns whether it is such a request.
pub fn restore_s3(request: &mut Request) -> bool {
    let [Some(host), Some(address)] = S3_HEADERS.map(|name| request.headers_mut().remove(name)) else { return false };
    let uri = Uri::try_from(address.as_bytes())
        .ok()
        .filter(|uri| uri.query().is_some_and(|query| query.contains("uploadId=") || query.contains("uploads")));
    request.headers_mut().insert(header::HOST, host);
    uri.map(|uri| *request.uri_mut() = uri).is_some()
}

/// Relays the request to the gateway of `node`. 409 if that is not possible: the client begins again, at a live
/// gateway.
pub async fn forward(caller: Arc<KeyClient>, node: NodeId, request: Request) -> Result<Response, Problem> {
    if request.extensions().get::<Relayed>().is_some() || request.headers().contains_key(RELAYED_HEADER) {
        return Err(unreachable(node, "another node answers at its address"));
    }
    let Some(member) = member(caller.clone(), node).await? else {
        return Err(unreachable(node, "it is not a member of this cluster"));
    };
    let config =
        caller.key().map(|key| key.load()?.client_config()).transpose().map_err(|error| unreachable(node, error))?;
    let stream = match timeout(CONNECT_TIMEOUT, connect(&member, config)).await {
        Ok(stream) => stream.map_err(|error| unreachable(node, error))?,
        Err(_) => return Err(unreachable(node, "it does not answer")),
    };
    let progress = Arc::new(Mutex::new(BodyProgress { awaits_node_since: Some(Instant::now()), fault: None }));
    let request = outgoing_request(request, &progress);
    let answered = async { exchange(stream, request).await.map_err(|error| unreachable(node, error)) };
    let answer = or(answered, async { Err(until_silent(caller, node, &progress).await) }).await;
    // If the client broke off, the node is not to blame.
    answer.map_err(|problem| lock(&progress).fault.take().unwrap_or(problem))
}

fn unreachable(node: NodeId, why: impl std::fmt::Display) -> Problem {
    let text = format!("this upload lives at node {}, which cannot be reached ({why}): begin a new one", node.0);
    Problem::new(StatusCode::CONFLICT, text)
}

/// What the ring says of a node. This also checks the caller's key.
async fn member(caller: Arc<KeyClient>, node: NodeId) -> Result<Option<Member>, Problem> {
    let status = caller.status().await?;
    Ok(status.ring.member(node).cloned())
}

/// A connection, encrypted or not.
trait RelayStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> RelayStream for T {}

async fn connect(member: &Member, config: Option<Arc<ClientConfig>>) -> io::Result<Box<dyn RelayStream>> {
    let hello = ClientRequest::Hello {
        version_min: Protocol::BASE.0,
        version_max: Protocol::CURRENT.0,
        cluster: ClusterId::UNKNOWN,
        target: CoreSelector::Any,
        credentials: RELAY_MAGIC.to_vec(),
    };
    let mut bytes = Vec::new();
    encode_client_request(&mut Encoder::new(), &hello, 0, &mut bytes);
    let mut socket = TcpStream::connect(&member.client_address).await?;
    socket.set_nodelay(true)?;
    socket.write_all(&bytes).await?;
    let mut answer = [0; RELAY_MAGIC.len()];
    socket.read_exact(&mut answer).await?;
    if answer != RELAY_MAGIC {
        return Err(io::Error::other("it serves no HTTP"));
    }
    let Some(config) = config else { return Ok(Box::new(socket)) };
    let name = ServerName::try_from(node_name(member.node)).map_err(io::Error::other)?;
    Ok(Box::new(TlsConnector::from(config).connect(name, socket).await?))
}

/// The request as the other gateway gets it. Host, origin and query were judged here.
fn outgoing_request(request: Request, progress: &Arc<Mutex<BodyProgress>>) -> Request<MonitoredBody> {
    let (mut head, body) = request.into_parts();
    head.version = Version::HTTP_11;
    head.uri = Uri::try_from(head.uri.path()).expect("it is the path of an address");
    remove_hop_by_hop(&mut head.headers, [header::ORIGIN, header::UPGRADE, header::TE]);
    if head
        .headers
        .get(header::EXPECT)
        .is_some_and(|expectation| expectation.as_bytes().eq_ignore_ascii_case(b"100-continue"))
    {
        head.headers.remove(header::EXPECT);
    }
    head.headers.insert(header::HOST, HeaderValue::from_static("localhost"));
    Request::from_parts(head, MonitoredBody { body, progress: progress.clone() })
}

/// Removes the headers that concern only one connection, and `more`.
fn remove_hop_by_hop<const N: usize>(headers: &mut HeaderMap, more: [HeaderName; N]) {
    for name in [header::CONNECTION, HeaderName::from_static("keep-alive")].into_iter().chain(more) {
        headers.remove(name);
    }
}

/// Sends the request, and reads the whole answer. Dropping the future closes the connection.
async fn exchange(stream: Box<dyn RelayStream>, request: Request<MonitoredBody>) -> Result<Response, axum::BoxError> {
    let mut builder = http1::Builder::new();
    let (mut sender, connection) = builder.max_buf_size(BUFFER_BYTES).handshake(TokioIo::new(stream)).await?;
    let answered = async {
        let (mut head, body) = sender.send_request(request).await?.into_parts();
        let body = to_bytes(Body::new(body), ANSWER_BYTES_MAX).await?;
        remove_hop_by_hop(&mut head.headers, [header::TRANSFER_ENCODING]);
        Ok(Response::from_parts(head, Body::from(body)))
    };
    let carried = async {
        // If the connection fails, so does the request.
        let _ = connection.await;
        future::pending().await
    };
    or(answered, carried).await
}

/// Returns once waiting for the node is pointless. A machine that loses power closes no connection, so the ring is
/// asked.
async fn until_silent(caller: Arc<KeyClient>, node: NodeId, progress: &Mutex<BodyProgress>) -> Problem {
    loop {
        sleep(RELAY_CHECK_INTERVAL).await;
        let silence = lock(progress).awaits_node_since.map_or(Duration::ZERO, |since| since.elapsed());
        if silence >= RESPONSE_TIMEOUT {
            let text = format!("node {} does not answer: ask with HEAD how far the upload is", node.0);
            return Problem::new(StatusCode::GATEWAY_TIMEOUT, text);
        }
        let is_down = |member: Option<Member>| member.is_none_or(|member| !member.up);
        if silence >= RELAY_CHECK_INTERVAL && member(caller.clone(), node).await.is_ok_and(is_down) {
            return unreachable(node, "it is down");
        }
    }
}

/// How the body of a request moves.
struct BodyProgress {
    /// `None` while the client is waited for.
    awaits_node_since: Option<Instant>,
    /// Set if the client's body has failed.
    fault: Option<Problem>,
}

/// A body that records its progress.
struct MonitoredBody {
    body: Body,
    progress: Arc<Mutex<BodyProgress>>,
}

impl HttpBody for MonitoredBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        let mut progress = lock(&self.progress);
        progress.awaits_node_since = if polled.is_ready() { Some(Instant::now()) } else { None };
        let Some(frame) = std::task::ready!(polled) else { return Poll::Ready(None) };
        let frame = frame.map_err(|error| Problem::bad(format!("the rest did not arrive: {error}")));
        // Trailers that were not announced are not passed on, so they are judged here.
        let frame = frame.and_then(|frame| frame.trailers_ref().map_or(Ok(()), check_plain_trailers).map(|()| frame));
        Poll::Ready(Some(frame.map_err(|fault| {
            progress.fault = Some(fault);
            io::ErrorKind::ConnectionAborted.into()
        })))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

fn lock(progress: &Mutex<BodyProgress>) -> MutexGuard<'_, BodyProgress> {
    progress.lock().unwrap_or_else(PoisonError::into_inner)
}
