//! Resumable uploads, by the protocol tus 1.0 (<https://tus.io>).
//!
//! ```text
//! POST /v1/uploads -> Location      HEAD Location -> how far it is      PATCH Location: more bytes      DELETE Location
//! ```
//! The image is sent when its last byte is here, and the last `PATCH` succeeds only once the cluster has accepted it.
//!
//! Uploads live at one gateway. Others relay requests to it, or answer 409 if it is gone: then clients begin again, while 404 would end
//! their work. With a `key` in the metadata the image cannot arrive twice then.

mod checksum;
mod table;
mod upload;
mod upload_spec;

use std::sync::Arc;

use axum::body::{Body, HttpBody};
use axum::extract::{FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Version, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use futures_lite::StreamExt;
use heliograph::Receipt;
use proto::ids::Fingerprint;
use serde_json::{Value, json};
use utoipa::OpenApi;
use utoipa_axum::router::OpenApiRouter;

use self::checksum::{ALGORITHMS, PatchChecksum};
use self::table::TusUploads;
use self::table::UploadLocation;
use self::upload::{TusUpload, UploadGuard, too_long};
use self::upload_spec::{CreationQuery, UploadSpec, number, single};
use crate::shared::body::plain::check_plain;
use crate::shared::callers::{self, KeyClient};
use crate::shared::description::ExplicitDetails;
use crate::shared::gateway::Gateway;
use crate::shared::limits::RESUMABLE_IDLE;
use crate::shared::offload::offload;
use crate::shared::openapi::{Binary, DescriptionParams, Name, Receivers};
use crate::shared::problem::{Notes, Path, Problem, Query};
use crate::shared::submission::{Envelope, Submission, parse_receivers};
use crate::shared::{relay, spool};

const VERSION: &str = "1.0.0";
const EXTENSIONS: &str = "creation,creation-with-upload,termination,expiration,checksum";
const BODY_CONTENT_TYPE: &str = "application/offset+octet-stream";

#[derive(OpenApi)]
#[openapi(paths(abilities, create))]
struct CollectionApi;

#[derive(OpenApi)]
#[openapi(paths(tell, append, end))]
struct UploadApi;

/// The state of these routes.
pub struct Tus {
    gateway: Arc<Gateway>,
    uploads: TusUploads,
}

impl Tus {
    /// For a gateway that listens on `port`.
    pub fn new(gateway: Arc<Gateway>, port: u16) -> Arc<Tus> {
        Arc::new(Tus { uploads: TusUploads::new(gateway.node.map_or(0, |node| node.0), port), gateway })
    }
}

/// The routes of this file. They take any method, since a header may name another one.
pub fn routes() -> OpenApiRouter<Arc<Tus>> {
    let mut endpoints = CollectionApi::openapi().paths;
    let mut with_slash = endpoints.paths["/v1/uploads"].clone();
    for same in [&mut with_slash.post, &mut with_slash.options].into_iter().flatten() {
        same.operation_id = None;
    }
    let mut uploads = UploadApi::openapi().paths;
    for upload in uploads.paths.values_mut() {
        // OPTIONS has the same answer here. Of DELETE's parameters, it needs only the name.
        let name = upload.delete.iter().flat_map(|delete| delete.parameters.iter().flatten()).next().cloned();
        upload.options = with_slash.options.clone();
        if let Some(options) = &mut upload.options {
            options.parameters = name.clone().map(|name| vec![name]);
        }
    }
    endpoints.paths.insert("/v1/uploads/".to_owned(), with_slash);
    let router = OpenApiRouter::new().routes((Vec::new(), endpoints, any(on_endpoint)));
    router.routes((Vec::new(), uploads, any(on_upload)))
}

async fn on_endpoint(State(tus): State<Arc<Tus>>, notes: Notes, request: Request) -> Response {
    with_tus_headers(match method_of(&request, "OPTIONS, POST") {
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
    with_tus_headers(match (method_of(&request, "DELETE, HEAD, OPTIONS, PATCH"), name) {
        (Ok(Method::OPTIONS), _) => abilities(),
        (Ok(method), Ok(Path(name))) => serve_upload(tus, method, name, notes, request).await.into_response(),
        (Ok(_), Err(problem)) => problem.into_response(),
        (Err(refusal), _) => *refusal,
    })
}

/// The method that a request means, if it is `allowed` and the request is of our version of tus.
fn method_of(request: &Request, allowed: &'static str) -> Result<Method, Box<Response>> {
    let headers = request.headers();
    let named = single(headers, "x-http-method-override").map_err(IntoResponse::into_response)?;
    let intended = named.unwrap_or(request.method().as_str());
    let Some(method) = allowed.split(", ").find(|known| known.eq_ignore_ascii_case(intended)) else {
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
fn with_tus_headers(mut response: Response) -> Response {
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
///
/// In the metadata, `name` also works for `filename`, and `type`, `contentType` and `content_type` for `filetype`. An
/// invalid label gets 400; other unusable metadata is ignored, with a note.
#[utoipa::path(post, path = "/v1/uploads", tag = "uploads", operation_id = "create_upload",
    params(
        ("Tus-Resumable" = String, Header, pattern = r"^1\.0\.0$"),
        ("Upload-Length" = u64, Header, minimum = 1, description = "Bytes of the whole image."),
        ("Upload-Metadata" = Option<String>, Header, nullable = false,
            description = "Pairs of a key and a value in base64, with commas between them: `from`, `to`, `filename`, the idempotency `key`, the `checksum` of the whole image as in a receipt, `relativePath` or `path`, `filetype`, `modified` or `lastModified`, and `label.KEY`."),
        ("from" = Option<Name>, Query, nullable = false, description = "The sender."),
        ("to" = Option<Receivers>, Query, nullable = false, description = "The receivers, with commas between them."),
        DescriptionParams,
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
    let caller = tus.gateway.callers.get(token.clone())?;
    let sum = take_checksum(&mut head.headers)?;
    let Query(endpoint) = Query::<CreationQuery>::from_request_parts(&mut head, &()).await?;
    let spec =
        UploadSpec::from_request(&head.headers, endpoint, ExplicitDetails::from_query(&head.uri, notes)?, notes)?;
    let name = tus.uploads.new_name()?;
    check_spec(&caller, &spec, &name).await?;
    if number(&head.headers, "upload-offset")?.is_some_and(|offset| offset > 0) {
        return Err(Problem::bad("a new upload begins at 0: leave Upload-Offset out"));
    }
    let body = if has_bytes(&head.headers) { body } else { expect_empty(body).await? };
    let body_files = tus.gateway.body_files.clone();
    let length = spec.length;
    let made = offload(move || body_files.file(length).map(|file| (file.available_bytes(), file)));
    let (available_bytes, file) = made.await?.map_err(spool::no_space)?;
    let client = match &token {
        Some(token) if caller.has_key() => token.to_lowercase(),
        _ => spec.from.clone(),
    };
    let upload = Arc::new(TusUpload::new(token, spec, file));
    let guard = upload.take_over().await?;
    tus.uploads.add(&name, client, upload.clone(), available_bytes)?;
    let context = UploadRequest { tus, caller, name, upload, notes: notes.clone() };
    let (guard, outcome) = context.add(guard, body, sum).await?;
    // After a failure of the cluster the image may still arrive. The client finds out with this upload's last byte.
    if let Some(problem) = outcome.err().filter(|problem| problem.status.is_client_error()) {
        context.tus.uploads.remove(&context.name);
        return Err(problem);
    }
    let place = [(header::LOCATION, location(&head, &context.name))];
    Ok((StatusCode::CREATED, place, expiry(), context.report(&guard)).into_response())
}

/// Checks now, and not after hours of uploading, whether the image may be sent. The cluster decides again when it is
/// whole.
async fn check_spec(caller: &Arc<KeyClient>, spec: &UploadSpec, name: &str) -> Result<(), Problem> {
    let submission = open_submission(caller.clone(), spec, name).await?;
    submission.check_length(spec.length)?;
    check_rights(caller, spec).await?;
    submission.check_details().await?;
    for receiver in parse_receivers(&spec.to)? {
        // A key that may only send is told no more than that the inbox is there.
        if let Err(problem) = caller.client()?.inbox(&receiver).await.map_err(Problem::from)
            && problem.status != StatusCode::FORBIDDEN
        {
            return Err(problem);
        }
    }
    Ok(())
}

async fn check_rights(caller: &KeyClient, spec: &UploadSpec) -> Result<(), Problem> {
    caller.check_sending(&spec.from, &parse_receivers(&spec.to)?).await
}

/// Without an idempotency key, the upload's name serves as one, so that at least this gateway sends it only once.
async fn open_submission(caller: Arc<KeyClient>, spec: &UploadSpec, name: &str) -> Result<Submission, Problem> {
    let sending = Envelope { from: spec.from.clone(), to: spec.to.clone(), described: spec.described.clone() };
    Submission::open(caller, sending, Some(spec.key.as_deref().unwrap_or(name).to_owned())).await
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
async fn serve_upload(
    tus: Arc<Tus>,
    method: Method,
    name: String,
    notes: Notes,
    request: Request,
) -> Result<Response, Problem> {
    let token = callers::token(request.headers())?;
    let caller = tus.gateway.callers.get(token.clone())?;
    match tus.uploads.locate(&name) {
        Some(UploadLocation::Here) => {}
        Some(UploadLocation::Node(node)) => return relay::forward(caller, node, request).await,
        Some(UploadLocation::OtherStandalone) => {
            let text = "this upload lives at a gateway without a node, and continues only there: begin a new one";
            return Err(Problem::new(StatusCode::CONFLICT, text));
        }
        None => return Err(Problem::new(StatusCode::NOT_FOUND, "there is no such upload")),
    }
    let upload = tus.uploads.find(&name).filter(|upload| upload.token == token).ok_or_else(|| ended(&method))?;
    check_rights(&caller, &upload.spec).await?;
    let context = UploadRequest { tus, caller, name, upload, notes };
    match method {
        Method::DELETE => end(&context).await,
        Method::HEAD => tell(&context).await,
        _ => {
            let answer = append(&context, request).await;
            context.upload.touch();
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
async fn tell(context: &UploadRequest) -> Result<Response, Problem> {
    let guard = context.take_over(&Method::HEAD).await?;
    let metadata = context.upload.spec.metadata.clone().map(|metadata| [("upload-metadata", metadata)]);
    Ok((StatusCode::OK, expiry(), metadata, context.report(&guard), ()).into_response())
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
async fn append(context: &UploadRequest, request: Request) -> Result<Response, Problem> {
    let (Parts { mut headers, .. }, body) = request.into_parts();
    let sum = take_checksum(&mut headers)?;
    let spec = &context.upload.spec;
    if !has_bytes(&headers) {
        return Err(wrong_type());
    }
    if number(&headers, "upload-length")?.is_some_and(|length| length != spec.length) {
        return Err(Problem::bad(format!("the upload has {} bytes: another length needs a new one", spec.length)));
    }
    if headers.get("upload-metadata").is_some_and(|metadata| Some(metadata) != spec.metadata.as_ref()) {
        return Err(Problem::bad("Upload-Metadata cannot be changed: other metadata needs a new upload"));
    }
    let given = number(&headers, "upload-offset")?.ok_or_else(|| Problem::bad("expected the header Upload-Offset"))?;
    let guard = context.take_over(&Method::PATCH).await?;
    if given != guard.offset() {
        let text = format!("the next byte is {}: the header Upload-Offset must say so", guard.offset());
        return Err(Problem::new(StatusCode::CONFLICT, text));
    }
    let (guard, outcome) = context.add(guard, body, sum).await?;
    outcome?;
    Ok((StatusCode::NO_CONTENT, context.report(&guard)).into_response())
}

/// End an upload; an image that is accepted is still delivered
#[utoipa::path(delete, path = "/v1/uploads/{name}", tag = "uploads", operation_id = "end_upload",
    params(("name" = String, Path), ("Tus-Resumable" = String, Header, pattern = r"^1\.0\.0$")),
    responses((status = 204, description = "The upload is gone.")),
)]
async fn end(context: &UploadRequest) -> Result<Response, Problem> {
    let _guard = context.take_over(&Method::DELETE).await?;
    context.tus.uploads.remove(&context.name);
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// A request, and the upload that it is for.
#[derive(Clone)]
struct UploadRequest {
    tus: Arc<Tus>,
    caller: Arc<KeyClient>,
    name: String,
    upload: Arc<TusUpload>,
    notes: Notes,
}

impl UploadRequest {
    async fn take_over(&self, method: &Method) -> Result<UploadGuard, Problem> {
        let guard = self.upload.take_over().await?;
        // An earlier request may have ended it meanwhile.
        self.tus.uploads.find(&self.name).map(|_| guard).ok_or_else(|| ended(method))
    }

    /// Appends a body, and sends the image if it is then whole. This runs as a task that outlives the request, so the
    /// next request finds the outcome.
    async fn add(
        &self,
        mut guard: UploadGuard,
        body: Body,
        sum: Option<PatchChecksum>,
    ) -> Result<(UploadGuard, Result<(), Problem>), Problem> {
        let context = self.clone();
        let adding = tokio::spawn(async move {
            let outcome = context.append_and_send(&mut guard, body, sum).await;
            (guard, outcome)
        });
        let failed =
            |_| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "the request failed; the log of the node says why");
        adding.await.map_err(failed)
    }

    async fn append_and_send(
        &self,
        guard: &mut UploadGuard,
        body: Body,
        sum: Option<PatchChecksum>,
    ) -> Result<(), Problem> {
        let spec = &self.upload.spec;
        if body.size_hint().lower() > spec.length - guard.offset() {
            return Err(too_long(spec.length));
        }
        let Some(image) = guard.append(body, sum).await? else {
            // Check the rights again, since the client can make its body take arbitrarily long.
            return check_rights(&self.caller, spec).await;
        };
        if spec.checksum.is_some_and(|expected| expected != image.fingerprint.checksum) {
            self.tus.uploads.remove(&self.name);
            return Err(Problem::bad("the image does not match the checksum in its metadata: begin a new upload"));
        }
        let mut submission = open_submission(self.caller.clone(), spec, &self.name).await?;
        submission.hide_details(&image, &spec.notes).await?;
        guard.on_accepted(submission.send(image).await?);
        Ok(())
    }

    /// The headers that tell the client how far the upload is.
    fn report(&self, guard: &UploadGuard) -> [(&'static str, String); 3] {
        let spec = &self.upload.spec;
        for text in spec.notes.texts() {
            self.notes.add(text);
        }
        // If a later request waits, nobody reads this answer.
        if spec.is_reported_once && guard.offset() == spec.length && guard.is_newest() {
            self.tus.uploads.remove(&self.name);
        }
        let receipt = guard.receipt().map_or("pending".to_owned(), |receipt| receipt_of(receipt).to_string());
        [
            ("upload-offset", guard.offset().to_string()),
            ("upload-length", spec.length.to_string()),
            ("heliograph-receipt", receipt),
        ]
    }
}

fn receipt_of(receipt: &Receipt) -> Value {
    let Fingerprint { length, checksum } = receipt.fingerprint;
    json!({ "image": receipt.image.to_string(), "record": receipt.index.0, "bytes": length, "checksum": format!("{checksum:016x}") })
}

/// Refuses headers about the body that we cannot honour, and returns its checksum.
fn take_checksum(headers: &mut HeaderMap) -> Result<Option<PatchChecksum>, Problem> {
    if headers.contains_key("upload-concat") {
        return Err(Problem::bad(
            "Upload-Concat is not supported: send the image as one upload, without parallelUploads",
        ));
    }
    if headers.contains_key("upload-defer-length") {
        return Err(Problem::bad("Upload-Defer-Length is not supported: give Upload-Length when the upload begins"));
    }
    let sum = PatchChecksum::take(headers)?;
    check_plain(headers)?;
    Ok(sum)
}

/// Whether the body is declared as bytes of an upload.
fn has_bytes(headers: &HeaderMap) -> bool {
    let is_ours =
        |kind: &str| kind.split(';').next().is_some_and(|kind| kind.trim().eq_ignore_ascii_case(BODY_CONTENT_TYPE));
    single(headers, "content-type").is_ok_and(|kind| kind.is_some_and(is_ours))
}

/// Checks that a body of another type is empty.
async fn expect_empty(body: Body) -> Result<Body, Problem> {
    match body.into_data_stream().find(|piece| !piece.as_ref().is_ok_and(|piece| piece.is_empty())).await {
        Some(_) => Err(wrong_type()),
        None => Ok(Body::empty()),
    }
}

fn wrong_type() -> Problem {
    Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, format!("expected the Content-Type {BODY_CONTENT_TYPE}"))
}

/// The error for an upload that has ended. A `PATCH` gets 409, so that its client begins again.
fn ended(method: &Method) -> Problem {
    let status = if method == Method::PATCH { StatusCode::CONFLICT } else { StatusCode::NOT_FOUND };
    Problem::new(status, "this upload has ended, or its node was restarted: begin a new one")
}

fn expiry() -> [(&'static str, String); 1] {
    [("upload-expires", httpdate::fmt_http_date(heliograph::clock::now() + RESUMABLE_IDLE))]
}
