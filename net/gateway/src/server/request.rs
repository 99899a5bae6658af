//! Passes one request from its connection to the router. It refuses what that connection may not do, and decides
//! whether the connection stays open.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::{HeaderName, HeaderValue, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use headers::{Connection, Date, HeaderMapExt};
use hyper::body::{Frame, Incoming, SizeHint};
use tower::ServiceExt;

use super::connection::HttpConnection;
use crate::server::probes;
use crate::shared::problem::Problem;
use crate::shared::refusals::UploadPurpose;
use crate::shared::relay;

const TUS_RESUMABLE: HeaderName = HeaderName::from_static("tus-resumable");

/// How a connection arrived.
#[derive(Clone, Copy)]
pub struct ConnectionInfo {
    /// From another gateway, through the node's port for clients.
    pub is_relayed: bool,
    /// The gateway was full, so only probes are served.
    pub is_surplus: bool,
    /// The client must use TLS, and does not.
    pub needs_tls: bool,
    /// With TLS.
    pub is_tls: bool,
    /// At the port of the S3 endpoint.
    pub is_s3: bool,
}

/// The routes of the HTTP and S3 endpoints.
#[derive(Clone)]
pub struct Routers {
    pub http: Router,
    pub s3: Router,
    /// Rewrites an error as S3 clients expect it.
    pub as_s3: fn(Response) -> futures_lite::future::Boxed<Response>,
}

/// A body that tells whether it was read to its end, and tells its connection what it lacks.
struct TrackedBody {
    body: Incoming,
    is_read: Arc<AtomicBool>,
    connection: Arc<HttpConnection>,
}

/// Serves one request.
pub async fn handle(
    routers: Routers,
    connection: Arc<HttpConnection>,
    mut info: ConnectionInfo,
    request: Request<Incoming>,
) -> Result<Response, Infallible> {
    connection.on_request();
    let is_read = Arc::new(AtomicBool::new(request.body().is_end_stream()));
    connection.expect_body(lacking_bytes(request.body()));
    let tracked = |body| TrackedBody { body, is_read: is_read.clone(), connection: connection.clone() };
    let mut request = request.map(|body| Body::new(tracked(body)));
    request.extensions_mut().insert(connection.hangup.clone());
    let speaks_tus = request.headers().contains_key(TUS_RESUMABLE);
    if info.is_relayed {
        request.extensions_mut().insert(relay::Relayed);
        info.is_s3 = relay::restore_s3(&mut request);
    } else if info.is_s3 && info.is_tls {
        // For URLs in the answer, which another gateway may write.
        request.headers_mut().entry("x-forwarded-proto").or_insert(HeaderValue::from_static("https"));
    }
    let routes = if info.is_s3 { routers.s3 } else { routers.http };
    probes::translate(&mut request);
    let purpose = UploadPurpose::from_request(&request, info.is_s3);
    let mut response = match info.refusal(&request) {
        Some(problem) => problem.into_response(),
        None => routes.oneshot(request).await?,
    };
    purpose.on_response(&response);
    if let Some(idle_timeout) = connection.timed_out()
        && !response.status().is_success()
    {
        let text = format!("no byte of the body came for {} s; send it again", idle_timeout.as_secs());
        let (head, body) = Problem::new(StatusCode::REQUEST_TIMEOUT, text).into_response().into_parts();
        *response.status_mut() = head.status;
        *response.body_mut() = body;
        response.headers_mut().remove(header::CONTENT_LENGTH);
        response.headers_mut().extend(head.headers);
    }
    if info.is_s3 {
        response = (routers.as_s3)(response).await;
    }
    let headers = response.headers_mut();
    // An unread rest of the body would block the next request.
    if info.is_surplus || info.needs_tls || !is_read.load(Ordering::Relaxed) {
        headers.typed_insert(Connection::close());
    }
    // hyper would give the machine's time, by which clients of S3 correct their signatures.
    if let Some(now) = heliograph::clock::corrected() {
        headers.typed_insert(Date::from(now));
    }
    if speaks_tus {
        headers.entry(TUS_RESUMABLE).or_insert(HeaderValue::from_static("1.0.0"));
    }
    let kind = headers.get(header::CONTENT_TYPE).map_or(&[][..], HeaderValue::as_bytes);
    connection.on_response(!info.is_s3 && kind.starts_with(b"text/event-stream"));
    Ok(response)
}

/// As many as can be, if the body has no length.
fn lacking_bytes(body: &Incoming) -> usize {
    body.size_hint().exact().and_then(|bytes| bytes.try_into().ok()).unwrap_or(usize::MAX)
}

impl ConnectionInfo {
    /// Why this request is not served on such a connection.
    fn refusal(self, request: &Request<Body>) -> Option<Problem> {
        if self.is_relayed && !self.is_s3 && !relay::admits(request) {
            return Some(Problem::new(StatusCode::NOT_FOUND, "this port takes only uploads that a gateway passes on"));
        }
        if probes::is_probe(request) {
            return None;
        }
        if self.needs_tls {
            return Some(Problem::bad("this port speaks HTTPS: begin the address with https:// instead of http://"));
        }
        if self.is_surplus {
            let text = "this server has too many connections; try again, or another node";
            return Some(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text));
        }
        None
    }
}

impl HttpBody for TrackedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        let is_read = frame.is_none() || self.body.is_end_stream();
        self.is_read.store(is_read, Ordering::Relaxed);
        self.connection.expect_body(if is_read { 0 } else { lacking_bytes(&self.body) });
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
