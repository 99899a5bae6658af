//! Uploads that go on after an interruption, as tus 1.0 defines them (<https://tus.io>).
//!
//! ```text
//! POST /v1/uploads -> Location      HEAD Location -> how far it is      PATCH Location: more bytes      DELETE Location
//! ```
//! The image is sent when its last byte is here, and only its acceptance ends the last `PATCH` well.
//!
//! Uploads live at one gateway. Others relay requests to it, or answer 409 if it is gone: then clients begin again, while 404 would end
//! their work. With a `key` in the metadata the image cannot arrive twice then.

mod checksum;
mod table;
mod upload;
mod wish;

use std::sync::Arc;
use std::time::SystemTime;

use axum::body::{Body, HttpBody};
use axum::extract::{FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Version, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use client::Receipt;
use futures_lite::StreamExt;
use proto::ids::Fingerprint;
use serde_json::{Value, json};
use utoipa::OpenApi;
use utoipa_axum::router::OpenApiRouter;

use self::checksum::{ALGORITHMS, Checksum};
use self::table::Home;
use self::table::Resumables;
use self::upload::{Turn, Upload, too_long};
use self::wish::{Endpoint, Wish, number, single};
use crate::shared::body::plain::check_plain;
use crate::shared::callers::{self, Caller};
use crate::shared::description::Asked;
use crate::shared::door::Door;
use crate::shared::limits::RESUMABLE_IDLE;
use crate::shared::offload::offload;
use crate::shared::openapi::{Binary, Describing, Name, Receivers};
use crate::shared::problem::{Notes, Path, Problem, Query};
use crate::shared::way::{Sending, Way, receivers_of};
use crate::shared::{relay, spool};

const VERSION: &str = "1.0.0";
const EXTENSIONS: &str = "creation,creation-with-upload,termination,expiration,checksum";
const BYTES: &str = "application/offset+octet-stream";

#[derive(OpenApi)]
#[openapi(paths(abilities, create))]
struct OfEndpoint;

#[derive(OpenApi)]
#[openapi(paths(tell, append, end))]
struct OfUpload;

/// The state of these routes.
pub struct Tus {
    door: Arc<Door>,
    uploads: Resumables,
}

impl Tus {
    /// For a gateway that listens on `port`.
    pub fn new(door: Arc<Door>, port: u16) -> Arc<Tus> {
        Arc::new(Tus { uploads: Resumables::new(door.node.map_or(0, |node| node.0), port), door })
    }
}

/// The routes of this file. They take any method, since a header may name another one.
pub fn routes() -> OpenApiRouter<Arc<Tus>> {
    let mut endpoints = OfEndpoint::openapi().paths;
    let mut with_slash = endpoints.paths["/v1/uploads"].clone();
    [&mut with_slash.post, &mut with_slash.options].into_iter().flatten().for_each(|same| same.operation_id = None);
    let mut uploads = OfUpload::openapi().paths;
    for upload in uploads.paths.values_mut() {
        // OPTIONS has the same answer here. Of DELETE's parameters, it needs only the name.
        let name = upload.delete.iter().flat_map(|delete| delete.parameters.iter().flatten()).next().cloned();
        upload.options = with_slash.options.clone();
        upload.options.iter_mut().for_each(|options| options.parameters = name.clone().map(|name| vec![name]));
    }
    endpoints.paths.insert("/v1/uploads/".to_owned(), with_slash);
    let router = OpenApiRouter::new().routes((Vec::new(), endpoints, any(on_endpoint)));
    router.routes((Vec::new(), uploads, any(on_upload)))
}

async fn on_endpoint(State(tus): State<Arc<Tus>>, notes: Notes, request: Request) -> Response {
    stamped(match method_of(&request, "OPTIONS, POST") {
        Ok(Method::OPTIONS) => abilities(),
        Ok(_) => create(tus, &notes, request).await.into_response(),
        Err(refusal) => *refusal,
    })
}

async fn on_upload(
    State(tus): State<Arc<Tus>>,
    name: Result<Path<String>, Problem>,
    notes: Notes,
    request: Request,
) -> Response {
    stamped(match (method_of(&request, "DELETE, HEAD, OPTIONS, PATCH"), name) {
        (Ok(Method::OPTIONS), _) => abilities(),
        (Ok(method), Ok(Path(name))) => go_on(tus, method, name, notes, request).await.into_response(),
        (Ok(_), Err(problem)) => problem.into_response(),
        (Err(refusal), _) => *refusal,
    })
}

/// The method that a request means, if it is `allowed` and the request is of our version of tus.
fn method_of(request: &Request, allowed: &'static str) -> Result<Method, Box<Response>> {
    let headers = request.headers();
    let named = single(headers, "x-http-method-override").map_err(IntoResponse::into_response)?;
    let meant = named.unwrap_or(request.method().as_str());
    let Some(method) = allowed.split(", ").find(|known| known.eq_ignore_ascii_case(meant)) else {
        let problem = Problem::new(StatusCode::METHOD_NOT_ALLOWED, format!("this resource knows only {allowed}"));
        return Err(Box::new(([(header::ALLOW, allowed)], problem).into_response()));
    };
    if method != "OPTIONS" && headers.get("tus-resumable").is_none_or(|version| version != VERSION) {
        let text = format!("expected the header Tus-Resumable: {VERSION}");
        return Err(Box::new(Problem::new(StatusCode::PRECONDITION_FAILED, text).into_response()));
    }
    Ok(method.parse().expect("the callers name methods"))
}

/// Adds what every answer has.
fn stamped(mut response: Response) -> Response {
    for (name, value) in [("tus-resumable", VERSION), ("tus-version", VERSION), ("cache-control", "no-store")] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Which version and extensions of tus this server knows
#[utoipa::path(options, path = "/v1/uploads", tag = "uploads", operation_id = "upload_abilities", responses(
    (status = 204, description = "What the server knows.", headers(
        ("Tus-Version" = String), ("Tus-Extension" = String), ("Tus-Checksum-Algorithm" = String),
    )),
))]
fn abilities() -> Response {
    (StatusCode::NO_CONTENT, [("tus-extension", EXTENSIONS), ("tus-checksum-algorithm", ALGORITHMS)]).into_response()
}

/// Begin a resumable upload by tus 1.0
///
/// The sender and the receivers stand in the metadata or in the query. The body may have the first bytes.
#[utoipa::path(post, path = "/v1/uploads", tag = "uploads", operation_id = "create_upload",
    params(
        ("Tus-Resumable" = String, Header, pattern = r"^1\.0\.0$"),
        ("Upload-Length" = u64, Header, minimum = 1, description = "Bytes of the whole image."),
        ("Upload-Metadata" = Option<String>, Header, nullable = false,
            description = "Pairs of a key and a value in base64, with commas between them: `from`, `to`, `filename`, the idempotency `key`, the `checksum` of the whole image as in a receipt, `relativePath` or `path`, `filetype`, `modified` or `lastModified`, and `label.KEY`."),
        ("from" = Option<Name>, Query, nullable = false, description = "The sender."),
        ("to" = Option<Receivers>, Query, nullable = false, description = "The receivers, with commas between them."),
        Describing,
    ),
    request_body(content = Option<Binary>, content_type = "application/offset+octet-stream"),
    responses((status = 201, description = "The upload exists. The image is accepted once the offset equals the length.", headers(
        ("Location" = String, description = "The upload. Resolve it against the address of this request."),
        ("Upload-Offset" = u64), ("Upload-Length" = u64), ("Upload-Expires" = String),
        ("Heliograph-Receipt" = String, description = "`pending`, or the receipt as JSON."),
    ))),
)]
async fn create(tus: Arc<Tus>, notes: &Notes, request: Request) -> Result<Response, Problem> {
    let (mut head, body) = request.into_parts();
    let token = callers::token(&head.headers)?;
    let caller = tus.door.callers.of(token.clone())?;
    let sum = checked(&mut head.headers)?;
    let Query(endpoint) = Query::<Endpoint>::from_request_parts(&mut head, &()).await?;
    let wish = Wish::read(&head.headers, endpoint, Asked::of(&head.uri, notes)?, notes)?;
    let name = tus.uploads.new_name()?;
    check_wish(&caller, &wish, &name).await?;
    if number(&head.headers, "upload-offset")?.is_some_and(|offset| offset > 0) {
        return Err(Problem::bad("a new upload begins at 0: leave Upload-Offset out"));
    }
    let body = if has_bytes(&head.headers) { body } else { nothing(body).await? };
    let (room, length) = (tus.door.spool.clone(), wish.length);
    let made = offload(move || room.file(length).map(|file| (file.room_bytes(), file)));
    let (room_bytes, file) = made.await?.map_err(spool::no_room)?;
    let client = token.clone().filter(|_| caller.has_key()).map_or(wish.from.clone(), |token| token.to_lowercase());
    let upload = Arc::new(Upload::new(token, wish, file));
    let turn = upload.take_over().await?;
    tus.uploads.add(&name, client, upload.clone(), room_bytes)?;
    let visit = Visit { tus, caller, name, upload, notes: notes.clone() };
    let (turn, outcome) = visit.add(turn, body, sum).await?;
    // After a failure of the cluster the image may still arrive. The client finds out with this upload's last byte.
    if let Some(problem) = outcome.err().filter(|problem| problem.status.is_client_error()) {
        visit.tus.uploads.remove(&visit.name);
        return Err(problem);
    }
    let place = [(header::LOCATION, location(&head, &visit.name))];
    Ok((StatusCode::CREATED, place, expiry(), visit.report(&turn)).into_response())
}

/// The cluster says now, and not after hours, whether this may be sent. It decides again when the image is whole.
async fn check_wish(caller: &Arc<Caller>, wish: &Wish, name: &str) -> Result<(), Problem> {
    let way = way(caller.clone(), wish, name).await?;
    way.check_length(wish.length)?;
    check_rights(caller, wish).await?;
    way.check_details().await?;
    for receiver in receivers_of(&wish.to)? {
        // A key that may only send is told no more than that the inbox is there.
        if let Err(problem) = caller.client()?.inbox(&receiver).await.map_err(Problem::from)
            && problem.status != StatusCode::FORBIDDEN
        {
            return Err(problem);
        }
    }
    Ok(())
}

async fn check_rights(caller: &Caller, wish: &Wish) -> Result<(), Problem> {
    caller.check_sending(&wish.from, &receivers_of(&wish.to)?).await
}

/// Without a key of its own, the upload has its name as one: so at least this gateway sends it once.
async fn way(caller: Arc<Caller>, wish: &Wish, name: &str) -> Result<Way, Problem> {
    let sending = Sending { from: wish.from.clone(), to: wish.to.clone(), described: wish.described.clone() };
    Way::open(caller, sending, Some(wish.key.as_deref().unwrap_or(name).to_owned())).await
}

/// Where a new upload is.
///
/// A proxy may have removed a prefix from the path, and only a relative address keeps that. Clients that reach the gateway directly get
/// the whole path, since programs append it to the gateway's address. An endpoint with a final slash always gets a relative one.
fn location(head: &Parts, name: &str) -> String {
    let text = |name| head.headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
    let is_of_proxy =
        |name: &str| ["forwarded", "via", "x-real-ip"].contains(&name) || name.starts_with("x-forwarded-");
    let page = text(header::ORIGIN).and_then(|origin| origin.split_once("://")).map(|(_, host)| host);
    // With its default settings, nginx shows itself only by the version and by another host than the page's.
    let is_proxied = head.version == Version::HTTP_10
        || head.headers.keys().any(|name| is_of_proxy(name.as_str()))
        || page.is_some_and(|page| Some(page) != text(header::HOST));
    match head.uri.path().ends_with('/') {
        true => name.to_owned(),
        false if is_proxied => format!("uploads/{name}"),
        false => format!("/v1/uploads/{name}"),
    }
}

/// Serves a request for an upload, here or at the gateway where it lives.
async fn go_on(
    tus: Arc<Tus>,
    method: Method,
    name: String,
    notes: Notes,
    request: Request,
) -> Result<Response, Problem> {
    let token = callers::token(request.headers())?;
    let caller = tus.door.callers.of(token.clone())?;
    match tus.uploads.home_of(&name) {
        Some(Home::Here) => {}
        Some(Home::Node(node)) => return relay::pass(caller, node, request).await,
        Some(Home::Lone) => {
            let text = "this upload lives at a gateway without a node, and continues only there: begin a new one";
            return Err(Problem::new(StatusCode::CONFLICT, text));
        }
        None => return Err(Problem::new(StatusCode::NOT_FOUND, "there is no such upload")),
    }
    let upload = tus.uploads.find(&name).filter(|upload| upload.token == token).ok_or_else(|| ended(&method))?;
    check_rights(&caller, &upload.wish).await?;
    let visit = Visit { tus, caller, name, upload, notes };
    match method {
        Method::DELETE => end(&visit).await,
        Method::HEAD => tell(&visit).await,
        _ => {
            let answer = append(&visit, request).await;
            visit.upload.touch();
            Ok((expiry(), answer).into_response())
        }
    }
}

/// How far an upload is; ends earlier requests for it
#[utoipa::path(head, path = "/v1/uploads/{name}", tag = "uploads", operation_id = "find_upload",
    params(("name" = String, Path), ("Tus-Resumable" = String, Header, pattern = r"^1\.0\.0$")),
    responses((status = 200, description = "The image is accepted if the offset equals the length.", headers(
        ("Upload-Offset" = u64), ("Upload-Length" = u64), ("Upload-Metadata" = String), ("Upload-Expires" = String),
        ("Heliograph-Receipt" = String, description = "`pending`, or the receipt as JSON."),
    ))),
)]
async fn tell(visit: &Visit) -> Result<Response, Problem> {
    let turn = visit.take_over(&Method::HEAD).await?;
    let metadata = visit.upload.wish.metadata.clone().map(|metadata| [("upload-metadata", metadata)]);
    Ok((StatusCode::OK, expiry(), metadata, visit.report(&turn), ()).into_response())
}

/// Add bytes to an upload, at any node; the last ones are answered once the image is accepted
///
/// After 409, ask with HEAD how far the upload is; if that fails, begin a new one. Clients without this method use POST and
/// `X-HTTP-Method-Override: PATCH`.
#[utoipa::path(patch, path = "/v1/uploads/{name}", tag = "uploads", operation_id = "append_to_upload",
    params(
        ("name" = String, Path),
        ("Tus-Resumable" = String, Header, pattern = r"^1\.0\.0$"),
        ("Upload-Offset" = u64, Header, description = "Where the bytes belong: the offset of the last answer."),
        ("Upload-Checksum" = Option<String>, Header, nullable = false,
            description = "An algorithm, a space, and the body's sum in base64. Other bytes get 460."),
    ),
    request_body(content = Binary, content_type = "application/offset+octet-stream"),
    responses((status = 204, description = "The image is accepted if the offset equals the length.", headers(
        ("Upload-Offset" = u64), ("Upload-Length" = u64), ("Upload-Expires" = String),
        ("Heliograph-Receipt" = String, description = "`pending`, or the receipt as JSON."),
    ))),
)]
async fn append(visit: &Visit, request: Request) -> Result<Response, Problem> {
    let (Parts { mut headers, .. }, body) = request.into_parts();
    let (sum, wish) = (checked(&mut headers)?, &visit.upload.wish);
    if !has_bytes(&headers) {
        return Err(wrong_type());
    }
    if number(&headers, "upload-length")?.is_some_and(|length| length != wish.length) {
        return Err(Problem::bad(format!("the upload has {} bytes: another length needs a new one", wish.length)));
    }
    if headers.get("upload-metadata").is_some_and(|metadata| Some(metadata) != wish.metadata.as_ref()) {
        return Err(Problem::bad("Upload-Metadata cannot be changed: other metadata needs a new upload"));
    }
    let given = number(&headers, "upload-offset")?.ok_or_else(|| Problem::bad("expected the header Upload-Offset"))?;
    let turn = visit.take_over(&Method::PATCH).await?;
    if given != turn.offset() {
        let text = format!("the next byte is {}: the header Upload-Offset must say so", turn.offset());
        return Err(Problem::new(StatusCode::CONFLICT, text));
    }
    let (turn, outcome) = visit.add(turn, body, sum).await?;
    outcome.map(|()| (StatusCode::NO_CONTENT, visit.report(&turn)).into_response())
}

/// End an upload; an image that is accepted is still delivered
#[utoipa::path(delete, path = "/v1/uploads/{name}", tag = "uploads", operation_id = "end_upload",
    params(("name" = String, Path), ("Tus-Resumable" = String, Header, pattern = r"^1\.0\.0$")),
    responses((status = 204, description = "The upload is gone.")),
)]
async fn end(visit: &Visit) -> Result<Response, Problem> {
    let _turn = visit.take_over(&Method::DELETE).await?;
    visit.tus.uploads.remove(&visit.name);
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// A request at the upload that it is for.
#[derive(Clone)]
struct Visit {
    tus: Arc<Tus>,
    caller: Arc<Caller>,
    name: String,
    upload: Arc<Upload>,
    notes: Notes,
}

impl Visit {
    async fn take_over(&self, method: &Method) -> Result<Turn, Problem> {
        let turn = self.upload.take_over().await?;
        // An earlier request may have ended it meanwhile.
        self.tus.uploads.find(&self.name).map(|_| turn).ok_or_else(|| ended(method))
    }

    /// Adds a body, and sends the image if it is whole then. That goes on whatever becomes of the request, so the next one finds the outcome.
    async fn add(
        &self,
        mut turn: Turn,
        body: Body,
        sum: Option<Checksum>,
    ) -> Result<(Turn, Result<(), Problem>), Problem> {
        let visit = self.clone();
        let adding = tokio::spawn(async move {
            let outcome = visit.append_and_send(&mut turn, body, sum).await;
            (turn, outcome)
        });
        let failed =
            |_| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "the request failed; the log of the node says why");
        adding.await.map_err(failed)
    }

    async fn append_and_send(&self, turn: &mut Turn, body: Body, sum: Option<Checksum>) -> Result<(), Problem> {
        let wish = &self.upload.wish;
        if body.size_hint().lower() > wish.length - turn.offset() {
            return Err(too_long(wish.length));
        }
        let Some(image) = turn.append(body, sum).await? else {
            // The client decides how long its body takes.
            return check_rights(&self.caller, wish).await;
        };
        if wish.checksum.is_some_and(|expected| expected != image.fingerprint.checksum) {
            self.tus.uploads.remove(&self.name);
            return Err(Problem::bad("the image does not match the checksum in its metadata: begin a new upload"));
        }
        let mut way = way(self.caller.clone(), wish, &self.name).await?;
        way.hide_details(&image, &wish.notes).await?;
        turn.on_accepted(way.send(image).await?);
        Ok(())
    }

    /// The headers that tell the client how far the upload is.
    fn report(&self, turn: &Turn) -> [(&'static str, String); 3] {
        let wish = &self.upload.wish;
        wish.notes.texts().into_iter().for_each(|text| self.notes.add(text));
        // If a later request waits, nobody reads this answer.
        if wish.is_told_once && turn.offset() == wish.length && turn.is_newest() {
            self.tus.uploads.remove(&self.name);
        }
        let receipt = turn.receipt().map_or("pending".to_owned(), |receipt| receipt_of(receipt).to_string());
        [
            ("upload-offset", turn.offset().to_string()),
            ("upload-length", wish.length.to_string()),
            ("heliograph-receipt", receipt),
        ]
    }
}

fn receipt_of(receipt: &Receipt) -> Value {
    let Fingerprint { length, checksum } = receipt.fingerprint;
    json!({ "image": receipt.image.to_string(), "record": receipt.index.0, "bytes": length, "checksum": format!("{checksum:016x}") })
}

/// Refuses headers about the body that we cannot honour, and returns its checksum.
fn checked(headers: &mut HeaderMap) -> Result<Option<Checksum>, Problem> {
    if headers.contains_key("upload-concat") {
        return Err(Problem::bad(
            "Upload-Concat is not supported: send the image as one upload, without parallelUploads",
        ));
    }
    if headers.contains_key("upload-defer-length") {
        return Err(Problem::bad("Upload-Defer-Length is not supported: give Upload-Length when the upload begins"));
    }
    let sum = Checksum::take(headers)?;
    check_plain(headers).map(|()| sum)
}

/// Whether the body is declared as bytes of an upload.
fn has_bytes(headers: &HeaderMap) -> bool {
    let is_ours = |kind: &str| kind.split(';').next().is_some_and(|kind| kind.trim().eq_ignore_ascii_case(BYTES));
    single(headers, "content-type").is_ok_and(|kind| kind.is_some_and(is_ours))
}

/// Checks that a body of another type is empty.
async fn nothing(body: Body) -> Result<Body, Problem> {
    match body.into_data_stream().find(|piece| !piece.as_ref().is_ok_and(|piece| piece.is_empty())).await {
        Some(_) => Err(wrong_type()),
        None => Ok(Body::empty()),
    }
}

fn wrong_type() -> Problem {
    Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, format!("expected the Content-Type {BYTES}"))
}

/// Who was in the middle of it begins again.
fn ended(method: &Method) -> Problem {
    let status = if method == Method::PATCH { StatusCode::CONFLICT } else { StatusCode::NOT_FOUND };
    Problem::new(status, "this upload has ended, or its node was restarted: begin a new one")
}

fn expiry() -> [(&'static str, String); 1] {
    [("upload-expires", httpdate::fmt_http_date(SystemTime::now() + RESUMABLE_IDLE))]
}
