//! Uploads that go on after an interruption, as tus 1.0 defines them (https://tus.io), with the extensions creation, termination and
//! expiration.
//!
//! ```text
//! POST /v1/uploads -> Location      HEAD Location -> how far it is      PATCH Location: more bytes      DELETE Location
//! ```
//! The image is sent when its last byte is here, and only its acceptance ends the last `PATCH` well. Until then a complete upload says that
//! its last byte is missing: to a client, an offset that equals the length means success.
//!
//! Uploads live at one gateway. Others relay requests to it, or answer 409 if it is gone: then clients begin again, while 404 would end
//! their work. With a `key` in the metadata the image cannot arrive twice then.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Instant, SystemTime};

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{patch, post};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures_lite::StreamExt;
use proto::checksum::{CRC64_EMPTY, crc64, crc64_combine};
use proto::ids::Fingerprint;
use utoipa_axum::router::OpenApiRouter;

use crate::limits::{RESUMABLE_IDLE, RESUMABLE_MAX};
use crate::problem::{Path, Problem};
use crate::send::{Sending, Way};
use crate::spool::{self, Spooled};
use crate::{Door, Shared, blocking, guard, relay};

const VERSION: &str = "1.0.0";

/// The uploads of this gateway.
pub struct Resumables {
    home: String, // the beginning of all their names: "NODE.PORT."
    open: Mutex<HashMap<String, Arc<Upload>>>,
}

struct Upload {
    token: Option<String>,
    sending: BTreeMap<String, String>, // its metadata
    length: u64,
    used: Mutex<Instant>,
    state: tokio::sync::Mutex<Progress>, // held by the request that adds bytes
}

struct Progress {
    file: Option<Arc<File>>, // until the image is accepted
    received: Fingerprint,   // of the bytes so far
}

impl Resumables {
    /// `node` is 0 for a gateway without one.
    pub fn new(node: u64, port: u16) -> Resumables {
        Resumables { home: format!("{node}.{port}."), open: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Arc<Upload>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, upload: Upload) -> Result<String, Problem> {
        let random = || getrandom::u64().map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, error));
        let name = format!("{}{:016x}{:016x}", self.home, random()?, random()?);
        let mut open = self.lock();
        open.retain(|_, upload| upload.idle_since().elapsed() < RESUMABLE_IDLE);
        if open.len() >= RESUMABLE_MAX {
            // Those that are accepted only stay for clients that ask again.
            open.retain(|_, upload| !matches!(upload.state.try_lock(), Ok(progress) if progress.file.is_none()));
        }
        if open.len() >= RESUMABLE_MAX {
            return Err(Problem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "too many uploads are unfinished here; try again",
            ));
        }
        open.insert(name.clone(), Arc::new(upload));
        Ok(name)
    }
}

impl Upload {
    fn idle_since(&self) -> Instant {
        *self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How far the client should think it is.
    fn offset(&self, progress: &Progress) -> u64 {
        match progress.file {
            Some(_) => progress.received.length.min(self.length - 1),
            None => self.length,
        }
    }

    fn headers(&self, offset: u64) -> [(HeaderName, String); 5] {
        *self.used.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        [
            (HeaderName::from_static("tus-resumable"), VERSION.to_owned()),
            (HeaderName::from_static("upload-offset"), offset.to_string()),
            (HeaderName::from_static("upload-length"), self.length.to_string()),
            (HeaderName::from_static("upload-expires"), httpdate::fmt_http_date(SystemTime::now() + RESUMABLE_IDLE)),
            (header::CACHE_CONTROL, "no-store".to_owned()),
        ]
    }
}

/// The routes of this file.
pub fn routes() -> OpenApiRouter<Arc<Door>> {
    OpenApiRouter::new()
        .route("/v1/uploads", post(create).options(abilities))
        .route("/v1/uploads/{name}", patch(go_on).delete(go_on).head(go_on))
}

/// `OPTIONS /v1/uploads`: what this server can do.
pub async fn abilities() -> Response {
    let headers =
        [("tus-resumable", VERSION), ("tus-version", VERSION), ("tus-extension", "creation,termination,expiration")];
    (StatusCode::NO_CONTENT, headers).into_response()
}

/// `POST /v1/uploads`: begins an upload.
pub async fn create(State(door): Shared, headers: HeaderMap) -> Result<Response, Problem> {
    check_version(&headers)?;
    let token = guard::token(&headers)?;
    let Some(length) = number(&headers, "upload-length").filter(|length| *length > 0) else {
        return Err(Problem::bad("expected the header Upload-Length, at least 1"));
    };
    let sending = metadata(headers.get("upload-metadata"))?;
    // The cluster says now, and not after hours, whether this may be sent.
    let way = way(&door, token.clone(), &sending, None).await?;
    way.check_length(length)?;
    way.check_receivers().await?;
    let folder = door.spool.clone();
    let file = blocking(move || spool::file(&folder, length)).await?.map_err(spool::no_room)?;
    let received = Fingerprint { length: 0, checksum: CRC64_EMPTY };
    let state = tokio::sync::Mutex::new(Progress { file: Some(Arc::new(file)), received });
    let upload = Upload { token, sending, length, used: Mutex::new(Instant::now()), state };
    let shown = upload.headers(0);
    let name = door.resumables.add(upload)?;
    let place = [(header::LOCATION, format!("/v1/uploads/{name}"))];
    Ok((StatusCode::CREATED, shown, place).into_response())
}

/// `HEAD`, `PATCH` and `DELETE` of an upload, here or at the gateway where it lives.
pub async fn go_on(State(door): Shared, Path(name): Path<String>, request: Request) -> Result<Response, Problem> {
    check_version(request.headers())?;
    let token = guard::token(request.headers())?;
    if !name.starts_with(&door.resumables.home) {
        return relay::pass(&door, token, &name, request).await;
    }
    let found = door.resumables.lock().get(&name).filter(|upload| upload.token == token).cloned();
    let Some(upload) = found else {
        // Who was in the middle of it begins again.
        let status = if request.method() == Method::PATCH { StatusCode::CONFLICT } else { StatusCode::NOT_FOUND };
        return Err(Problem::new(status, "this upload has ended, or its node was restarted: begin a new one"));
    };
    let caller = door.callers.of(token.clone())?;
    if caller.has_key() {
        // The key may have been revoked since the upload began.
        blocking(move || caller.ask(client::Client::status)).await??;
    }
    if request.method() == Method::DELETE {
        door.resumables.lock().remove(&name);
        return Ok((StatusCode::NO_CONTENT, [("tus-resumable", VERSION)]).into_response());
    }
    let Ok(mut progress) = upload.state.try_lock() else {
        return Err(Problem::new(StatusCode::LOCKED, "another request adds to this upload; try again"));
    };
    if request.method() == Method::HEAD {
        return Ok((StatusCode::OK, upload.headers(upload.offset(&progress))).into_response());
    }
    append(&upload, &mut progress, request).await?;
    if let Some(file) = progress.file.as_ref().filter(|_| progress.received.length == upload.length) {
        let Ok(_permit) = door.uploads.try_acquire() else {
            return Err(Problem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "too many images are being sent here; try again",
            ));
        };
        let file = file.try_clone().map_err(spool::no_room)?;
        // Without a key of its own, the upload has its name as one: so at least this gateway sends it once.
        let way = way(&door, token, &upload.sending, Some(name)).await?;
        way.send(Spooled::of_file(file, progress.received)?).await?;
        progress.file = None;
    }
    Ok((StatusCode::NO_CONTENT, upload.headers(upload.offset(&progress))).into_response())
}

/// Adds the body to the file.
async fn append(upload: &Upload, progress: &mut Progress, request: Request) -> Result<(), Problem> {
    let headers = request.headers();
    if headers.get(header::CONTENT_TYPE).is_none_or(|kind| kind != "application/offset+octet-stream") {
        let text = "expected the Content-Type application/offset+octet-stream";
        return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
    }
    let offset = upload.offset(progress);
    if number(headers, "upload-offset") != Some(offset) {
        let text = format!("the next byte is {offset}: the header Upload-Offset must say so");
        return Err(Problem::new(StatusCode::CONFLICT, text));
    }
    // The last byte of a complete upload only comes again to ask for its acceptance.
    let mut known = progress.received.length - offset;
    let mut pieces = Body::into_data_stream(request.into_body());
    let Some(file) = progress.file.clone() else { return Ok(()) };
    while let Some(piece) = pieces.next().await {
        let mut piece = piece.map_err(|error| Problem::bad(format!("the rest did not arrive: {error}")))?;
        let skipped = known.min(piece.len() as u64);
        known -= skipped;
        let piece = piece.split_off(skipped as usize);
        let (at, length) = (progress.received.length, piece.len() as u64);
        if at + length > upload.length {
            return Err(Problem::bad(format!("the upload has {} bytes, and more came", upload.length)));
        }
        let checksum = crc64_combine(progress.received.checksum, crc64(&piece), length);
        let file = file.clone();
        blocking(move || file.write_all_at(&piece, at)).await?.map_err(spool::no_room)?;
        progress.received = Fingerprint { length: at + length, checksum };
    }
    Ok(())
}

async fn way(
    door: &Door,
    token: Option<String>,
    metadata: &BTreeMap<String, String>,
    name: Option<String>,
) -> Result<Way, Problem> {
    let text = |key: &str| metadata.get(key).cloned();
    let needed = |key: &str| {
        text(key).ok_or_else(|| Problem::bad(format!("the header Upload-Metadata must have {key:?}, in base64")))
    };
    let file_name = text("filename").or_else(|| text("name")).unwrap_or_default();
    let sending = Sending { from: needed("from")?, to: needed("to")?, name: file_name };
    let key = name.map(|name| text("key").unwrap_or(name));
    Way::open(door.callers.of(token)?, sending, key).await
}

fn check_version(headers: &HeaderMap) -> Result<(), Problem> {
    match headers.get("tus-resumable") {
        Some(version) if version == VERSION => Ok(()),
        _ => {
            Err(Problem::new(StatusCode::PRECONDITION_FAILED, format!("expected the header Tus-Resumable: {VERSION}")))
        }
    }
}

fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

/// Pairs of a name and a value in base64, separated by commas.
fn metadata(header: Option<&HeaderValue>) -> Result<BTreeMap<String, String>, Problem> {
    let malformed = || {
        Problem::bad("the header Upload-Metadata has pairs of a name and a value in base64, and commas between them")
    };
    let text = header.map_or(Ok(""), HeaderValue::to_str).map_err(|_| malformed())?;
    let pair = |pair: &str| {
        let (name, value) = pair.trim().split_once(' ').unwrap_or((pair.trim(), ""));
        let value = BASE64_STANDARD.decode(value.trim()).ok().and_then(|value| String::from_utf8(value).ok());
        value.map(|value| (name.to_owned(), value)).ok_or_else(malformed)
    };
    text.split(',').filter(|part| !part.trim().is_empty()).map(pair).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn metadata_is_pairs_in_base64() {
        let read = |text: &str| metadata(Some(&HeaderValue::from_str(text).unwrap()));
        let found = read("filename QsOkdW1lLmpwZw==,to Z2FsbGVyeQ==, is_confidential").unwrap();
        let values = ["filename", "to", "is_confidential", "from"].map(|name| found.get(name).map(String::as_str));
        assert_eq!(values, [Some("Bäume.jpg"), Some("gallery"), Some(""), None]);
        assert!(metadata(None).unwrap().is_empty());
        assert!(read("filename ???").is_err());
    }

    #[test]
    fn accepted_uploads_make_room_for_new_ones() {
        let resumables = Resumables::new(1, 7480);
        let upload = |is_accepted: bool| {
            let file = (!is_accepted).then(|| Arc::new(tempfile::tempfile().unwrap()));
            let state = tokio::sync::Mutex::new(Progress { file, received: Fingerprint { length: 0, checksum: 0 } });
            Upload { token: None, sending: BTreeMap::new(), length: 1, used: Mutex::new(Instant::now()), state }
        };
        for _ in 1..RESUMABLE_MAX {
            assert!(resumables.add(upload(true)).unwrap().starts_with("1.7480."));
        }
        let unfinished = resumables.add(upload(false)).unwrap();
        resumables.add(upload(false)).unwrap();
        let open = resumables.lock();
        assert!(open.len() == 2 && open.contains_key(&unfinished));
    }
}
