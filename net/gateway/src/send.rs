//! `POST /v1/images`. 201 means that every picture of the request is stored as its sender meant it.
//!
//! ```text
//! body --content: digests, coding--> [parts --form-->] spool --way--> cluster
//! ```
//! Nothing is sent before the whole body has arrived and was found right. Until then a request has no session and no permit.

mod coding;
mod content;
mod digests;
mod form;
mod head;
mod parameters;
mod parts;
mod plain;
mod way;

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub use self::content::Content;
pub use self::plain::{check_plain, check_plain_trailers};
pub use self::way::{Sending, Way, receivers_of};

use self::form::{Address, Form};
use self::parameters::Parameters;
use self::parts::Parts;
use crate::callers::Caller;
use crate::door::{Door, Shared};
use crate::guard;
use crate::openapi::{Binary, FormOfFiles, IdempotencyKey, Name, Receivers};
use crate::problem::{Notes, Problem, Query, quoted};
use crate::spool::{self, Spool, Spooled};

/// The routes of this file.
pub fn routes() -> OpenApiRouter<Arc<Door>> {
    OpenApiRouter::new().routes(routes!(send))
}

impl Address {
    fn sending(&self, name: &str) -> Result<Sending, Problem> {
        let missing =
            |field| Problem::bad(format!("missing field `{field}`: expected /v1/images?from=SENDER&to=RECEIVER"));
        let from = self.from.clone().ok_or_else(|| missing("from"))?;
        Ok(Sending { from, to: self.to.clone().ok_or_else(|| missing("to"))?, name: name.to_owned() })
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

/// The image; of a form, its first file.
#[derive(Serialize, ToSchema)]
struct Receipt {
    #[serde(flatten)]
    first: Stored,
    /// Only for a form: all its files, in their order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    images: Vec<Stored>,
    /// What was changed or ignored, if anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

/// Send an image, or each file of a form; answers once all are accepted
///
/// A form is checked whole before its first file is sent. If a later file fails, the problem lists the stored ones in `images`.
/// Sending the form again with the problem's `idempotency_key` stores only the others.
#[utoipa::path(
    post, path = "/v1/images", tag = "images",
    params(
        ("from" = Name, Query, description = "Who sends. A form may have it as a field instead."),
        ("to" = Receivers, Query, description = "Who receives. A form may have it as a field instead."),
        ("name" = Option<String>, Query, nullable = false,
            description = "A file name for the receiver. Otherwise `Content-Disposition` gives it."),
        ("Idempotency-Key" = Option<IdempotencyKey>, Header, nullable = false,
            description = "The image is sent once, however often and wherever the request is repeated."),
    ),
    request_body(
        description = "Any type but a form is the picture itself. `Content-Encoding` may be gzip or deflate. `Content-Digest`, \
                       `Repr-Digest`, `Digest` and `Content-MD5` are checked. A `Content-Range` must cover all bytes.",
        content((Binary = "application/octet-stream"), (FormOfFiles = "multipart/form-data")),
    ),
    responses((status = 201, description = "Accepted: it arrives exactly once.", body = Receipt)),
)]
async fn send(
    State(door): Shared,
    Query(mut address): Query<Address>,
    notes: Notes,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<Receipt>), Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    head::check_unconditional(&headers)?;
    let key = key_of(&headers)?;
    let kind = Parameters::of(&headers, "content-type")?;
    let is_form = kind.kind == "multipart/form-data";
    let name = match address.name.take().filter(|name| !name.is_empty()) {
        Some(name) => Some(name),
        None => Parameters::of(&headers, "content-disposition")?.file_name()?,
    };
    let name = name.map(|name| notes.file_name(&name));
    // What is wrong with the address is said before the body is sent.
    if !is_form || address.from.is_some() && address.to.is_some() {
        Way::open(caller.clone(), address.sending(name.as_deref().unwrap_or_default())?, None).await?;
    }
    let image_bytes_max = caller.image_bytes_max().await?;
    let (spool, names) = if is_form {
        let limit = form::bytes_max(&headers, image_bytes_max);
        let content = Content::open((&headers, body), (limit, form::too_large), &notes)?;
        let mut spool = Spool::new(&door.spool, content.expected());
        let parts = Parts::new(content, &kind.get("boundary")?.unwrap_or_default())?;
        let form = Form { parts, spool: &mut spool, address: &mut address, image_bytes_max, notes: &notes };
        let names = form.read().await?;
        (spool, renamed(names, name, &notes))
    } else {
        if kind.kind.starts_with("multipart/") {
            notes.add("the body was stored whole, as one image: only multipart/form-data is split into files");
        }
        let content = Content::open((&headers, body), (image_bytes_max, spool::too_large), &notes)?;
        (read_picture(&door, content, image_bytes_max).await?, vec![name.unwrap_or_default()])
    };
    let files = names.into_iter().zip(spool.finish().await?).collect();
    let stored = send_all(caller, &address, files, key).await?;
    let receipt =
        Receipt { first: stored[0].clone(), images: if is_form { stored } else { Vec::new() }, notes: notes.texts() };
    Ok((StatusCode::CREATED, Json(receipt)))
}

fn key_of(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let key = head::single(headers, "idempotency-key")?;
    key.as_deref().map(|key| way::check_key(if key.is_ascii() { key } else { "" })).transpose()?;
    Ok(key)
}

async fn read_picture(door: &Door, mut content: Content, bytes_max: u64) -> Result<Spool, Problem> {
    let mut spool = Spool::new(&door.spool, content.expected());
    while let Some(piece) = content.next().await? {
        spool.push(piece, bytes_max).await?;
    }
    if spool.end_image() { Ok(spool) } else { Err(Problem::bad("the body is empty: an image has at least one byte")) }
}

/// The name in the request replaces that of a form's only file.
fn renamed(mut names: Vec<String>, name: Option<String>, notes: &Notes) -> Vec<String> {
    match (&mut names[..], name) {
        (_, None) => {}
        ([only], Some(name)) => {
            if !only.is_empty() && *only != name {
                notes.add(format!("the name {} was changed to {}, as the request says", quoted(only), quoted(&name)));
            }
            *only = name;
        }
        (_, Some(name)) => notes.add(format!("the name {} was ignored: each file keeps its own", quoted(&name))),
    }
    names
}

/// Sends the files in their order, and stops at the first that fails.
async fn send_all(
    caller: Arc<Caller>,
    address: &Address,
    files: Vec<(String, Spooled)>,
    key: Option<String>,
) -> Result<Vec<Stored>, Problem> {
    let (count, has_key) = (files.len(), key.is_some());
    // Several files always get a key: without one, a form that fails halfway could not be completed safely.
    let key = if has_key || count == 1 { key } else { Some(random_key()?) };
    let mut ways = Vec::new();
    for (index, (name, _)) in files.iter().enumerate() {
        ways.push(Way::open(caller.clone(), address.sending(name)?, key.clone()).await?.of_file(index));
    }
    let mut stored = Vec::new();
    for (way, (name, image)) in ways.into_iter().zip(files) {
        let receipt = match way.send(image).await {
            Ok(receipt) => receipt,
            Err(problem) if count == 1 => return Err(problem),
            Err(problem) => return Err(halfway(problem, (&stored, &name), (&key.unwrap_or_default(), has_key))),
        };
        let (image, checksum) = (receipt.image.to_string(), format!("{:016x}", receipt.fingerprint.checksum));
        stored.push(Stored { image, record: receipt.index.0, bytes: receipt.fingerprint.length, checksum, name });
    }
    Ok(stored)
}

/// The answer to a form whose file `name` failed. `is_own` tells that the key came with the request.
fn halfway(mut problem: Problem, (stored, name): (&[Stored], &str), (key, is_own): (&str, bool)) -> Problem {
    // Clients repeat a request after a server error. Without the key, the stored files would arrive twice.
    if problem.status.is_server_error() && !is_own && !stored.is_empty() {
        problem.status = StatusCode::CONFLICT;
    }
    let (name, count) = (quoted(name), stored.len());
    let text = format!(
        "the file {name} failed; the {count} before it are stored. Send the form again only with `Idempotency-Key: {key}`. The cause"
    );
    problem.within(&text).with_member("images", stored).with_member("idempotency_key", key)
}

fn random_key() -> Result<String, Problem> {
    let random = || getrandom::u64().map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, error));
    Ok(format!("{:016x}{:016x}", random()?, random()?))
}
