//! `POST /v1/images`. 201 means that every image of the request is stored as its sender meant it.
//!
//! ```text
//! body --content: digests, coding--> [parts --form-->] spool --submission--> cluster
//! ```
//! Nothing is sent before the whole body has arrived and is verified. Until then a request has no session, and holds
//! its admission permit only for a moment.

mod admission;
mod form;

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};
use utoipa_axum::routes;

use self::admission::AdmissionPermit;
use self::form::{ImageForm, SendParams};
use crate::shared::body::content::RequestBody;
use crate::shared::body::head;
use crate::shared::body::parameters::HeaderParameters;
use crate::shared::body::parts::{self, MultipartReader};
use crate::shared::budgets::{self, ADMISSION};
use crate::shared::callers::KeyClient;
use crate::shared::description::{ExplicitDetails, FileHints, ResolvedDescription};
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::limits::{ADMISSION_HOLD_READING, ADMISSION_HOLD_SENDING, ADMISSION_TIMEOUT};
use crate::shared::openapi::{Binary, DescriptionParams, FormOfFiles, IdempotencyKey, Name, Receivers};
use crate::shared::problem::{Notes, Path, Problem, Query, quoted};
use crate::shared::spool::{self, Spool, SpooledImage};
use crate::shared::submission::{self, Envelope, Submission};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(with_described(routes!(send))).routes(routes!(send_after))
}

/// Serves a route under `/described`, too. The modules and the console, also those of 0.7.0, send details there,
/// since a gateway that would drop them has no such route.
pub fn with_described(
    (schemas, mut paths, handler): UtoipaMethodRouter<Arc<Gateway>>,
) -> UtoipaMethodRouter<Arc<Gateway>> {
    for (path, mut same) in paths.paths.clone() {
        if let Some(post) = &mut same.post {
            post.operation_id = post.operation_id.as_ref().map(|id| format!("{id}_described"));
            post.summary = Some(format!("The same as POST {path}"));
        }
        paths.paths.insert(format!("{path}/described"), same);
    }
    (schemas, paths, handler)
}

impl SendParams {
    fn envelope(&self, described: ResolvedDescription) -> Result<Envelope, Problem> {
        let missing =
            |field| Problem::bad(format!("missing field `{field}`: expected /v1/images?from=SENDER&to=RECEIVER"));
        let from = self.from.clone().ok_or_else(|| missing("from"))?;
        Ok(Envelope { from, to: self.to.clone().ok_or_else(|| missing("to"))?, described })
    }
}

/// An image that is stored. All of this is the same when it is sent again under its key.
#[derive(Clone, Serialize, ToSchema)]
struct Stored {
    /// Its id.
    image: String,
    /// The log record that accepted it.
    record: u64,
    bytes: u64,
    /// Its CRC-64, in hex.
    checksum: String,
    /// The file name that its receivers get.
    name: String,
}

impl Stored {
    fn from_receipt(receipt: &heliograph::Receipt, name: String) -> Stored {
        let image = receipt.image.to_string();
        let checksum = format!("{:016x}", receipt.fingerprint.checksum);
        Stored { image, record: receipt.index.0, bytes: receipt.fingerprint.length, checksum, name }
    }
}

/// The image; of a form, its first file.
#[derive(Serialize, ToSchema)]
pub struct Receipt {
    #[serde(flatten)]
    first: Stored,
    /// Only for a form: all its files, in their order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    images: Vec<Stored>,
    /// What was changed or ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

impl Receipt {
    /// The receipt for a single image.
    pub fn from_receipt(receipt: &heliograph::Receipt, name: String, notes: &Notes) -> Receipt {
        Receipt { first: Stored::from_receipt(receipt, name), images: Vec::new(), notes: notes.texts() }
    }
}

/// Send an image, or each file of a form; answers once all are accepted
///
/// A form is checked whole before its first file is sent. If a later file fails, the problem lists the stored ones in `images`.
/// Sending the form again with the problem's `idempotency_key` stores only the others.
///
/// Parameters apply to every file of a form, labels may be fields `label.KEY`, and a file name with directories becomes
/// the path. A form that fails halfway without an `Idempotency-Key` gets 409, so that no client retries it blindly. An
/// invalid parameter gets 400, but an invalid value from a header or file name is left out, with a note.
/// `application/octet-stream` and curl's default give no content type. A digest in a trailer must be announced with
/// `Trailer`. For a sealed receiver, a path or label gets 400, and the time and type are left out.
#[utoipa::path(
    post, path = "/v1/images", tag = "images",
    params(
        ("from" = Name, Query, description = "Who sends. A form may have it as a field instead."),
        ("to" = Receivers, Query, description = "Who receives. A form may have it as a field instead."),
        ("name" = Option<String>, Query, nullable = false,
            description = "A file name for the receiver. Otherwise `path` or `Content-Disposition` gives it."),
        DescriptionParams,
        ("Idempotency-Key" = Option<IdempotencyKey>, Header, nullable = false,
            description = "The image is sent once, however often and wherever the request is repeated."),
    ),
    request_body(
        description = "Any type but a form is the image itself, which keeps that type and its `Last-Modified`. \
                       `Content-Encoding` may be gzip or deflate. `Content-Digest`, \
                       `Repr-Digest`, `Digest` and `Content-MD5` are checked. A `Content-Range` must cover all bytes.",
        content((Binary = "application/octet-stream"), (FormOfFiles = "multipart/form-data")),
    ),
    responses((status = 201, description = "Accepted: it is stored and queued.", body = Receipt)),
)]
async fn send(
    State(gateway): GatewayState,
    Query(mut address): Query<SendParams>,
    uri: Uri,
    notes: Notes,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<Receipt>), Problem> {
    let caller = gateway.authenticate(&headers)?;
    head::check_unconditional(&headers)?;
    let key = idempotency_key(&headers)?;
    let kind = HeaderParameters::from_header(&headers, "content-type")?;
    let claims_form = kind.kind == "multipart/form-data";
    let boundary = if claims_form { kind.get("boundary")? } else { None };
    let mut explicit = ExplicitDetails::from_query(&uri, &notes)?;
    let in_query = address.name.take().filter(|name| !name.is_empty());
    let is_named_by_header = in_query.is_none() && explicit.name().is_none();
    let name = if is_named_by_header {
        HeaderParameters::from_header(&headers, "content-disposition")?.file_name()?
    } else {
        in_query
    };
    let named = name.map(|name| FileHints::from_name(&name, &notes));
    // Report a bad sender or receiver before the client sends the body.
    if boundary.is_none() || address.from.is_some() && address.to.is_some() {
        let described = explicit.describe(&named.clone().unwrap_or_default(), &notes)?;
        Submission::open(caller.clone(), address.envelope(described)?, None).await?;
    }
    let image_bytes_max = caller.image_bytes_max().await?;
    let mut receipt = if let Some(boundary) = boundary {
        let limit = form::bytes_max(&headers, image_bytes_max);
        let content = RequestBody::open(&headers, body, limit, form::too_large, &notes)?;
        let mut spool = Spool::new(&gateway.body_files, content.expected());
        let parts = MultipartReader::new(content, &boundary)?;
        let form = ImageForm {
            parts,
            spool: &mut spool,
            address: &mut address,
            explicit: &mut explicit,
            image_bytes_max,
            notes: &notes,
        };
        let described = describe_files(form.read().await?, named, &explicit, &notes)?;
        let files = described.into_iter().zip(spool.finish().await?).collect();
        let images = send_all(caller, &address, files, key, &notes).await?;
        Receipt { first: images[0].clone(), images, notes: Vec::new() }
    } else {
        let content = RequestBody::open(&headers, body, image_bytes_max, spool::too_large, &notes)?;
        let mut admission = admit_body(content.expected()).await;
        let image = admission.hold_for(ADMISSION_HOLD_READING, read_image(&gateway, content, image_bytes_max)).await?;
        if claims_form && (image.begins_with(b"--").await? || image.begins_with(b"\r\n--").await?) {
            return Err(parts::no_boundary());
        }
        if kind.kind.starts_with("multipart/") {
            notes.add("the body was stored whole, as one image: only multipart/form-data with a boundary is split");
        }
        let described = explicit.describe(&named.unwrap_or_default().with_headers(&headers, &notes), &notes)?;
        let sent = send_all(caller, &address, vec![(described, image)], key, &notes);
        let first = admission.hold_for(ADMISSION_HOLD_SENDING, sent).await?.remove(0);
        Receipt { first, images: Vec::new(), notes: Vec::new() }
    };
    receipt.notes = notes.texts();
    Ok((StatusCode::CREATED, Json(receipt)))
}

/// Send a further image under an idempotency key
///
/// This is faster than a new key, and the cluster remembers only the newest image of a key. Repeat the request until it is answered
/// with 201 or 4xx. After 409 the image has not arrived, and never will: send it under a new key.
#[utoipa::path(
    post, path = "/v1/images/after/{image}", tag = "images",
    params(
        ("image" = String, Path, pattern = "^s?[0-9]+\\.[0-9]+$", description = "The last image that was accepted under the key."),
        ("from" = Name, Query, description = "Who sent that one."),
        ("to" = Receivers, Query, description = "Who receives."),
        ("name" = Option<String>, Query, nullable = false, description = "A file name for the receiver."),
        DescriptionParams,
        ("Idempotency-Key" = IdempotencyKey, Header, description = "The key of that image."),
    ),
    request_body(description = "The image, as for POST /v1/images. No form.", content((Binary = "application/octet-stream"))),
    responses((status = 201, description = "Accepted: it is stored and queued.", body = Receipt)),
)]
async fn send_after(
    gateway: GatewayState,
    Path(image): Path<String>,
    Query(address): Query<SendParams>,
    uri: Uri,
    notes: Notes,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<Receipt>), Problem> {
    let no_id =
        |_| Problem::bad(format!("{} is not the id of an image: give `image` of the last receipt", quoted(&image)));
    let after = Some(image.parse().map_err(no_id)?);
    if idempotency_key(&headers)?.is_none() {
        return Err(Problem::bad("an image follows another under the same Idempotency-Key: send that header"));
    }
    if HeaderParameters::from_header(&headers, "content-type")?.kind == "multipart/form-data" {
        return Err(Problem::bad("a form cannot follow an image: send it to /v1/images"));
    }
    send(gateway, Query(SendParams { after, ..address }), uri, notes, headers, body).await
}

/// The request's idempotency key.
pub fn idempotency_key(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let key = head::single(headers, "idempotency-key")?;
    if let Some(key) = &key {
        submission::check_key(if key.is_ascii() { key } else { "" })?;
    }
    Ok(key)
}

/// Waits for an admission permit for a body of this length, if it will stay in memory. Reading faster than the cluster
/// accepts gains nothing.
async fn admit_body(bytes: u64) -> AdmissionPermit<'static> {
    let bytes = if bytes <= budgets::body_bytes_max() as u64 { bytes as u32 } else { 0 };
    AdmissionPermit::acquire(ADMISSION_TIMEOUT, &ADMISSION.permits, bytes).await
}

/// Reads the whole body into a spool, as one image.
pub async fn read_image(gateway: &Gateway, mut content: RequestBody, bytes_max: u64) -> Result<SpooledImage, Problem> {
    let mut spool = Spool::new(&gateway.body_files, content.expected());
    while let Some(piece) = content.next().await? {
        spool.push(piece, bytes_max).await?;
    }
    spool.end_image();
    spool.finish().await?.pop().ok_or_else(|| Problem::bad("the body is empty: an image has at least one byte"))
}

/// Describes the files of a form. A name or a path in the request replaces that of its only file.
fn describe_files(
    mut files: Vec<FileHints>,
    named: Option<FileHints>,
    explicit: &ExplicitDetails,
    notes: &Notes,
) -> Result<Vec<ResolvedDescription>, Problem> {
    if files.len() > 1 && explicit.name().is_some() {
        return Err(Problem::bad("one path cannot be that of several files: put each file's path into its filename"));
    }
    let named = named.map(|named| (named.name, named.path)).or_else(|| Some((explicit.name()?.to_owned(), None)));
    match (&mut files[..], named) {
        (_, None) => {}
        ([only], Some((name, path))) => {
            if !only.name.is_empty() && only.name != name {
                let old = quoted(&only.name);
                let new = quoted(&name);
                notes.add(format!("the name {old} was changed to {new}, as the request says"));
            }
            only.name = name;
            only.path = path.or(only.path.take());
        }
        (_, Some((name, _))) => notes.add(format!("the name {} was ignored: each file keeps its own", quoted(&name))),
    }
    files.iter().map(|file| explicit.describe(file, notes)).collect()
}

/// Sends the files in their order, and stops at the first that fails.
async fn send_all(
    caller: Arc<KeyClient>,
    address: &SendParams,
    files: Vec<(ResolvedDescription, SpooledImage)>,
    key: Option<String>,
    notes: &Notes,
) -> Result<Vec<Stored>, Problem> {
    let count = files.len();
    let has_key = key.is_some();
    // Several files always get a key: without one, a form that fails halfway could not be completed safely.
    let key = if has_key || count == 1 { key } else { Some(random_key()?) };
    let mut submissions = Vec::new();
    for (index, (described, image)) in files.iter().enumerate() {
        let mut submission =
            Submission::open(caller.clone(), address.envelope(described.clone())?, key.clone()).await?;
        submission.hide_details(image, notes).await?;
        submissions.push(submission.for_form_file(index).after(address.after));
    }
    let mut stored = Vec::new();
    for (submission, (described, image)) in submissions.into_iter().zip(files) {
        let name = described.description.name().to_owned();
        let receipt = match submission.send(image).await {
            Ok(receipt) => receipt,
            Err(problem) if count == 1 => return Err(problem),
            Err(problem) => {
                return Err(partial_failure(problem, &stored, &name, &key.unwrap_or_default(), has_key));
            }
        };
        stored.push(Stored::from_receipt(&receipt, name));
    }
    Ok(stored)
}

/// The response to a form whose file `name` failed. `is_own` says whether the client chose the idempotency key.
fn partial_failure(mut problem: Problem, stored: &[Stored], name: &str, key: &str, is_own: bool) -> Problem {
    // Clients repeat a request after a server error. Without the key, the stored files would arrive twice.
    if problem.status.is_server_error() && !is_own && !stored.is_empty() {
        problem.status = StatusCode::CONFLICT;
    }
    let name = quoted(name);
    let count = stored.len();
    let text = format!(
        "the file {name} failed; the {count} before it are stored. Send the form again only with `Idempotency-Key: {key}`. The cause"
    );
    problem.context(&text).with_member("images", stored).with_member("idempotency_key", key)
}

/// An idempotency key that nobody else has.
pub fn random_key() -> Result<String, Problem> {
    let random = || getrandom::u64().map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, error));
    Ok(format!("{:016x}{:016x}", random()?, random()?))
}
