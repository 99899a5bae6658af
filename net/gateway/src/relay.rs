//! Passes requests for an upload to the gateway where it lives, one hop. Its name says which node and port that is; only machines of this
//! cluster are asked.

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use proto::ids::NodeId;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::limits::RELAY_PATIENCE;
use crate::problem::Problem;
use crate::{Door, blocking};

/// Marks a request that was passed once.
const PASSED: HeaderName = HeaderName::from_static("heliograph-passed");

/// What a gateway says to a node to reach that node's gateway.
pub const MARK: &[u8] = b"uploads";

/// Marks a request that came through the port for clients.
#[derive(Clone)]
pub struct Passed;

/// Whether a request may come through the port for clients.
pub fn admits<B>(request: &axum::http::Request<B>) -> bool {
    request.uri().path().strip_prefix("/v1/uploads/").is_some_and(|name| !name.is_empty())
}

/// Passes the request on. 409 if that is not possible: the client begins again, at a gateway that lives.
pub async fn pass(door: &Door, token: Option<String>, name: &str, mut request: Request) -> Result<Response, Problem> {
    let gone =
        || Problem::new(StatusCode::CONFLICT, "the node that has this upload cannot be reached: begin a new one");
    let mut parts = name.splitn(3, '.').map(str::parse::<u64>);
    let (Some(Ok(node)), Some(Ok(port))) = (parts.next(), parts.next()) else {
        return Err(Problem::new(StatusCode::NOT_FOUND, "there is no such upload"));
    };
    let port = u16::try_from(port).map_err(|_| gone())?;
    if node == 0 || request.headers().contains_key(&PASSED) {
        return Err(gone());
    }
    let caller = door.callers.of(token)?;
    let ring = blocking(move || caller.ask(client::Client::status)).await??.ring;
    let address = ring.member(NodeId(node)).map(|member| member.client_address.clone()).ok_or_else(gone)?;
    let host = address.rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']']).to_owned();
    let stream = timeout(RELAY_PATIENCE, TcpStream::connect((host, port))).await;
    let stream = stream.ok().and_then(Result::ok).ok_or_else(gone)?;
    let host = stream.peer_addr().map_err(|_| gone())?.to_string();
    let (mut sender, connection) = http1::handshake::<_, Body>(TokioIo::new(stream)).await.map_err(|_| gone())?;
    tokio::spawn(connection);
    let headers = request.headers_mut();
    // Whether the page may ask was judged here.
    headers.remove(header::ORIGIN);
    headers.insert(header::HOST, HeaderValue::try_from(host).map_err(|_| gone())?);
    headers.insert(PASSED, HeaderValue::from_static("1"));
    let answer = sender.send_request(request).await.map_err(|_| gone())?;
    Ok(answer.map(Body::new).into_response())
}
