//! What HTTP clients do with images: send them, look at those that wait, and acknowledge them.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;

use axum::Json;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use client::file_name::file_hint;
use client::{Client, Receipt, SendError, Sender};
use futures_lite::{Stream, stream};
use proto::ids::{ClusterId, InboxSeq};
use proto::inboxes::{InboxStatus, WaitingImage, WaitingPage};
use proto::limits::{CHUNK_BYTES_MAX, RECEIVERS_MAX};
use proto::name::check_receiver;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::callers::Caller;
use crate::limits::{JSON_BYTES_MAX, KEY_BYTES_MAX, LIST_MAX, WATCH_EVERY};
use crate::problem::{Path, Problem, Query};
use crate::spool::Spooled;
use crate::{Door, Shared, blocking, guard, kinds, spool};

/// The query of `register`.
#[derive(Deserialize)]
pub struct Registering {
    /// The public key for which images are to be sealed.
    key: Option<String>,
}

/// `PUT /v1/inboxes/NAME`.
pub async fn register(
    State(door): Shared,
    Path(name): Path<String>,
    Query(Registering { key }): Query<Registering>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    if let Some(Err(error)) = key.as_deref().map(seal::check_public) {
        return Err(Problem::bad(error));
    }
    let registered = name.clone();
    let register = move |client: &mut Client| match &key {
        Some(key) => client.register_sealed(&registered, key),
        None => client.register(&registered),
    };
    blocking(move || caller.ask(register)).await??;
    Ok(Json(json!({ "name": name })).into_response())
}

/// The query of `keys`.
#[derive(Deserialize)]
pub struct Receivers {
    to: String,
}

/// `GET /v1/keys`: for which public keys images must be sealed.
pub async fn keys(
    State(door): Shared,
    Query(Receivers { to }): Query<Receivers>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let names = names_of(&to);
    if names.len() > RECEIVERS_MAX {
        return Err(Problem::bad(format!("an image has at most {RECEIVERS_MAX} receivers")));
    }
    for name in &names {
        check_receiver(name).map_err(|error| Problem::bad(format!("to: {name:?}: {error}")))?;
    }
    let asked = names.clone();
    let seals = blocking(move || caller.ask(|client| client.seals(&asked))).await??;
    let key = |(name, seal): (&String, &String)| json!({ "name": name, "key": key_of(seal) });
    Ok(Json(json!({ "keys": names.iter().zip(&seals).map(key).collect::<Vec<_>>() })).into_response())
}

/// The public key of a receiver, or null.
fn key_of(seal: &str) -> Option<&str> {
    (!seal.is_empty()).then_some(seal)
}

/// Names that are separated by commas, each once.
fn names_of(text: &str) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for name in text.split(',').map(str::trim) {
        if !names.iter().any(|known| known == name) {
            names.push(name.to_owned());
        }
    }
    names
}

/// The query of `send`.
#[derive(Deserialize)]
pub struct Sending {
    pub from: String,
    pub to: String,
    #[serde(default)]
    pub name: String,
}

/// `POST /v1/images`: answers once the image is accepted.
pub async fn send(
    State(door): Shared,
    Query(sending): Query<Sending>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let Ok(_permit) = door.uploads.try_acquire() else {
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "too many images are being sent here; try again"));
    };
    let key = headers.get("idempotency-key").map(|key| key.to_str().unwrap_or_default().to_owned());
    let way = Way::open(caller, sending, key).await?;
    let announced = headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    way.check_length(announced.unwrap_or(0))?;
    let image = spool::take(body, (&door.spool, announced.unwrap_or(0)), way.sender.image_bytes_max()).await?;
    let receipt = way.send(image).await?;
    Ok((StatusCode::CREATED, Json(receipt_of(&receipt))).into_response())
}

/// The way of one image to the cluster.
pub struct Way {
    caller: Arc<Caller>,
    sender: Arc<Sender>,
    name: String,
    receivers: Vec<String>,
}

impl Way {
    /// Finds out whether the caller may send like that. With a key, the image is sent once, however often this is repeated.
    pub async fn open(caller: Arc<Caller>, sending: Sending, key: Option<String>) -> Result<Way, Problem> {
        if key.as_ref().is_some_and(|key| key.is_empty() || key.len() > KEY_BYTES_MAX) {
            return Err(Problem::bad(format!("an Idempotency-Key has 1 to {KEY_BYTES_MAX} printable characters")));
        }
        let Sending { from, to, name } = sending;
        let receivers = names_of(&to);
        let name = file_hint(std::path::Path::new(&name));
        let connecting = caller.clone();
        let connect = move || match key {
            Some(key) => connecting.sender_once(&from, key),
            None => connecting.sender(&from),
        };
        Ok(Way { sender: blocking(connect).await??, caller, name, receivers })
    }

    /// Whether the caller's key knows these receivers. The cluster decides again when the image is sent.
    pub async fn check_receivers(&self) -> Result<(), Problem> {
        let (caller, names) = (self.caller.clone(), self.receivers.clone());
        // Names that break the rules are refused when the image is sent.
        if !caller.has_key() || names.len() > RECEIVERS_MAX || names.iter().any(|name| check_receiver(name).is_err()) {
            return Ok(());
        }
        blocking(move || caller.ask(|client| client.seals(&names))).await?.map(drop)
    }

    /// Whether the cluster accepts an image of that length.
    pub fn check_length(&self, length: u64) -> Result<(), Problem> {
        let bytes_max = self.sender.image_bytes_max();
        if length > bytes_max { Err(spool::too_large(bytes_max)) } else { Ok(()) }
    }

    /// Waits until the image is accepted.
    pub async fn send(self, image: Spooled) -> Result<Receipt, Problem> {
        let Way { caller, sender, name, receivers } = self;
        let sending = sender.clone();
        let submit = move || sending.submit_known(image.source, image.fingerprint, &name, &receivers);
        let outcome = match blocking(submit).await? {
            Ok(pending) => pending.await,
            Err(error) => Err(error),
        };
        if let Err(SendError::Client(_)) = outcome {
            caller.forget(&sender);
        }
        // Nobody else uses the session. Ending it waits for its thread.
        if Arc::strong_count(&sender) == 1 {
            drop(tokio::task::spawn_blocking(move || drop(sender)));
        }
        Ok(outcome?)
    }
}

/// Only what is the same when the image is sent again.
fn receipt_of(receipt: &Receipt) -> Value {
    json!({
        "image": receipt.image.to_string(),
        "record": receipt.index.0,
        "bytes": receipt.fingerprint.length,
        "checksum": format!("{:016x}", receipt.fingerprint.checksum),
    })
}

/// The query of `inboxes`.
#[derive(Deserialize)]
pub struct Names {
    #[serde(default)]
    prefix: String,
    #[serde(default)]
    after: String,
}

/// `GET /v1/inboxes`: who is registered, and what waits for them.
pub async fn inboxes(State(door): Shared, Query(names): Query<Names>, headers: HeaderMap) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let page = blocking(move || caller.ask(|client| client.inboxes(&names.prefix, &names.after))).await??;
    let inbox = |inbox: &InboxStatus| {
        json!({
            "name": inbox.name, "received_upto": inbox.acked.0, "waiting": inbox.images, "bytes": inbox.bytes,
            "key": key_of(&inbox.seal), "href": format!("/v1/inboxes/{}", inbox.name),
        })
    };
    let last = page.inboxes.last().filter(|_| page.more);
    let list = json!({
        "inboxes": page.inboxes.iter().map(inbox).collect::<Vec<_>>(),
        "next_after": last.map(|last| &last.name),
    });
    Ok(Json(list).into_response())
}

/// The inbox that a request means, if it says so. A name that is registered anew, or in another cluster, has other images at the
/// same places (promise P7).
#[derive(Clone, Deserialize)]
pub struct Meant {
    inbox: Option<String>,
}

impl Meant {
    /// The id of the inbox that was found, unless another one is meant.
    fn check(&self, cluster: ClusterId, found: &InboxStatus) -> Result<String, Problem> {
        let id = format!("{cluster}-{}", found.inbox.0);
        if self.inbox.as_ref().is_none_or(|meant| *meant == id) {
            return Ok(id);
        }
        let text = format!(
            "'{}' has another inbox than before: it was registered anew, or this is another cluster. Begin again with its first image",
            found.name
        );
        Err(Problem::new(StatusCode::CONFLICT, text))
    }
}

/// Somebody who looks at the images in one inbox.
struct Viewer {
    caller: Arc<Caller>,
    name: String,
    meant: Meant, // after the first page, always its inbox
}

impl Viewer {
    /// The images after a place. With `is_fresh`, the node asks the leader first.
    async fn page(&mut self, after: InboxSeq, is_fresh: bool) -> Result<WaitingPage, Problem> {
        let (caller, name) = (self.caller.clone(), self.name.clone());
        let ask = move |client: &mut Client| Ok((client.waiting(&name, after, is_fresh)?, client.cluster()));
        let (page, cluster) = blocking(move || caller.ask(ask)).await??;
        self.meant.inbox = Some(self.meant.check(cluster, &page.inbox)?);
        Ok(page)
    }

    /// The image at a place. A node that does not know it yet asks the leader.
    async fn find(&mut self, place: u64) -> Result<Option<WaitingImage>, Problem> {
        let after = InboxSeq(place.saturating_sub(1));
        let first = |page: WaitingPage| page.images.into_iter().next().filter(|image| image.seq.0 == place);
        match self.page(after, false).await.map(first) {
            Ok(Some(image)) => Ok(Some(image)),
            Err(problem) if problem.status.is_server_error() => Err(problem),
            _ => self.page(after, true).await.map(first),
        }
    }

    fn describe(&self, image: &WaitingImage) -> Value {
        let inbox = self.meant.inbox.as_ref().expect("the image is from a page");
        json!({
            "place": image.seq.0,
            "from": image.sender,
            "name": image.name,
            "bytes": image.fingerprint.length,
            "checksum": format!("{:016x}", image.fingerprint.checksum),
            "accepted_ms": image.accepted_ms,
            "is_damaged": image.is_damaged,
            "href": format!("/v1/inboxes/{}/{}?inbox={inbox}", self.name, image.seq),
        })
    }
}

/// The query of `list` and `events`.
#[derive(Deserialize)]
pub struct Listing {
    after: Option<u64>,
    limit: Option<usize>,
}

/// `GET /v1/inboxes/NAME`: the images that wait. They stay.
pub async fn list(
    State(door): Shared,
    Path(name): Path<String>,
    Query(query): Query<Listing>,
    Query(meant): Query<Meant>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let limit = query.limit.unwrap_or(LIST_MAX);
    if limit == 0 || limit > LIST_MAX {
        return Err(Problem::bad(format!("limit is 1 to {LIST_MAX}")));
    }
    let mut viewer = Viewer { caller, name, meant };
    let page = viewer.page(InboxSeq(query.after.unwrap_or(0)), true).await?;
    let images: Vec<Value> = page.images.iter().take(limit).map(|image| viewer.describe(image)).collect();
    let has_more = page.has_more() || page.images.len() > limit;
    let last = page.images.iter().take(limit).next_back().filter(|_| has_more);
    let list = json!({
        "name": viewer.name,
        "inbox": viewer.meant.inbox,
        "received_upto": page.inbox.acked.0,
        "waiting": page.inbox.images,
        "bytes": page.inbox.bytes,
        "key": key_of(&page.inbox.seal),
        "images": images,
        "next_after": last.map(|image| image.seq.0),
    });
    Ok(Json(list).into_response())
}

/// `GET /v1/inboxes/NAME/PLACE`: the bytes of an image that waits. It stays.
pub async fn read(
    State(door): Shared,
    Path((name, place)): Path<(String, u64)>,
    Query(meant): Query<Meant>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let image = Viewer { caller: caller.clone(), name: name.clone(), meant }.find(place).await?;
    let Some(image) = image else {
        let text = format!("no image waits at place {place}: it was received, or comes later. See /v1/inboxes/{name}");
        return Err(Problem::new(StatusCode::NOT_FOUND, text));
    };
    let length = image.fingerprint.length;
    let tag = format!("\"{:016x}-{length}\"", image.fingerprint.checksum);
    let text = |name| headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
    if text(header::IF_NONE_MATCH).is_some_and(|known| known.split(',').any(|known| known.trim() == tag)) {
        return Ok((StatusCode::NOT_MODIFIED, [(header::ETAG, tag)]).into_response());
    }
    // A range of another version of the image would not fit.
    let fits = text(header::IF_RANGE).is_none_or(|known| known == tag);
    let range = text(header::RANGE).filter(|_| fits).and_then(|range| range_of(range, length));
    let (status, (start, end)) = match range {
        None => (StatusCode::OK, (0, length)),
        Some(Some(range)) => (StatusCode::PARTIAL_CONTENT, range),
        Some(None) => {
            let all = [(header::CONTENT_RANGE, format!("bytes */{length}"))];
            let problem = Problem::new(StatusCode::RANGE_NOT_SATISFIABLE, format!("the image has {length} bytes"));
            return Ok((all, problem).into_response());
        }
    };
    let reader = Reader { caller, name, seq: image.seq };
    let first = reader.piece(0).await?;
    let kind = kinds::picture(&first);
    let shown = if kind.is_some() { "inline" } else { "attachment" };
    let mut response = (status, Body::from_stream(reader.stream(first, start, end))).into_response();
    let values = [
        (header::CONTENT_TYPE, kind.unwrap_or("application/octet-stream").to_owned()),
        (header::CONTENT_DISPOSITION, format!("{shown}; filename*=UTF-8''{}", escaped(&image.name))),
        (header::CONTENT_LENGTH, (end - start).to_string()),
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'; sandbox".to_owned()),
        (header::CACHE_CONTROL, "private, no-cache".to_owned()),
        (header::ACCEPT_RANGES, "bytes".to_owned()),
        (header::ETAG, tag),
    ];
    let range = (status == StatusCode::PARTIAL_CONTENT)
        .then(|| (header::CONTENT_RANGE, format!("bytes {start}-{}/{length}", end - 1)));
    for (name, value) in values.into_iter().chain(range) {
        response.headers_mut().insert(name, HeaderValue::try_from(value).expect("all of them are plain text"));
    }
    Ok(response)
}

/// Reads one image, piece by piece.
struct Reader {
    caller: Arc<Caller>,
    name: String,
    seq: InboxSeq,
}

impl Reader {
    async fn piece(&self, offset: u64) -> Result<Vec<u8>, Problem> {
        let (caller, name, seq) = (self.caller.clone(), self.name.clone(), self.seq);
        blocking(move || caller.ask(|client| client.peek(&name, seq, offset))).await?
    }

    /// The bytes from `start` to `end`; `first` are those of the first piece.
    fn stream(self, first: Vec<u8>, start: u64, end: u64) -> impl Stream<Item = Result<Vec<u8>, StreamEnd>> {
        stream::unfold((self, Some(first), start), move |(reader, first, at)| async move {
            if at >= end {
                return None;
            }
            let offset = at - at % CHUNK_BYTES_MAX as u64;
            let piece = match first.filter(|_| offset == 0) {
                Some(first) => Ok(first),
                None => reader.piece(offset).await,
            };
            let bytes = piece.map(|mut piece| {
                piece.truncate((end - offset).min(CHUNK_BYTES_MAX as u64) as usize);
                piece.split_off((at - offset) as usize)
            });
            match bytes {
                Ok(bytes) if !bytes.is_empty() => {
                    let next = at + bytes.len() as u64;
                    Some((Ok(bytes), (reader, None, next)))
                }
                // The connection breaks, so the other end knows that bytes are missing.
                _ => Some((Err(StreamEnd), (reader, None, end))),
            }
        })
    }
}

/// The image was received or lost while it was read.
#[derive(Debug, thiserror::Error)]
#[error("the image cannot be read any more")]
struct StreamEnd;

/// The first and the end of the bytes that a `Range` header asks for: `None` if it asks for everything in another form, `Some(None)` if
/// there are no such bytes. Several ranges at once are answered with everything.
fn range_of(text: &str, length: u64) -> Option<Option<(u64, u64)>> {
    let (first, last) = text.strip_prefix("bytes=")?.split_once('-')?;
    let number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse::<u64>().ok())?;
    let (start, end) = match (first.trim(), last.trim()) {
        ("", "") => return None,
        ("", last) => (length.saturating_sub(number(last)?), length),
        (first, "") => (number(first)?, length),
        (first, last) => (number(first)?, number(last)?.saturating_add(1).min(length)),
    };
    Some((start < end && start < length).then_some((start, end)))
}

/// For a header: every byte that is not a letter, a digit, '.', '_' or '-' as %XX.
fn escaped(name: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    name.bytes()
        .map(|byte| if is_plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}

/// The body of `acknowledge`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Upto {
    upto: u64,
}

/// `POST /v1/inboxes/NAME/ack`: the images up to a place were received.
pub async fn acknowledge(
    State(door): Shared,
    Path(name): Path<String>,
    Query(meant): Query<Meant>,
    request: Request,
) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(request.headers())?)?;
    let expected = |_| Problem::bad("expected a body like {\"upto\": 17}");
    let body = to_bytes(request.into_body(), JSON_BYTES_MAX).await.map_err(Problem::bad)?;
    let Upto { upto } = serde_json::from_slice(&body).map_err(expected)?;
    let acknowledge = move || {
        let (inbox, cluster) = caller.ask(|client| Ok((client.inbox(&name)?, client.cluster())))?;
        meant.check(cluster, &inbox)?;
        // Images that come later are not meant.
        let upto = InboxSeq(upto.min(inbox.acked.0 + inbox.images));
        if upto <= inbox.acked {
            // The key of a link gets an empty status for inboxes that it may not read.
            if caller.has_key() && inbox.acked.0 + inbox.images == 0 {
                caller.ask(|client| client.waiting(&name, upto, false))?;
            }
            return Ok(inbox);
        }
        caller.ask(|client| client.drop_images(&inbox, upto, |_| {})).map(|dropped| dropped.left)
    };
    let left = blocking(acknowledge).await??;
    Ok(Json(json!({ "received_upto": left.acked.0, "waiting": left.images })).into_response())
}

/// What somebody who watches an inbox has seen.
struct Watch {
    viewer: Viewer,
    after: InboxSeq,
    images: VecDeque<WaitingImage>,
    door: Arc<Door>,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.door.watches.add_permits(1);
    }
}

/// `GET /v1/inboxes/NAME/events`: an event for each image that waits or comes. `Last-Event-ID` is the place of the last one seen.
pub async fn events(
    State(door): Shared,
    Path(name): Path<String>,
    Query(query): Query<Listing>,
    Query(meant): Query<Meant>,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let last = headers.get("last-event-id").and_then(|last| last.to_str().ok()?.parse::<u64>().ok());
    let after = InboxSeq(last.or(query.after).unwrap_or(0));
    let mut viewer = Viewer { caller, name, meant };
    let page = viewer.page(after, true).await?;
    match door.watches.try_acquire() {
        Ok(permit) => permit.forget(), // `Watch` gives it back.
        Err(_) => {
            let text = "too many inboxes are being watched here; try again, or another node";
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text));
        }
    }
    let watch = Watch { viewer, after, images: page.images.into(), door };
    let events = stream::unfold(watch, |mut watch| async move {
        loop {
            if let Some(image) = watch.images.pop_front() {
                watch.after = image.seq;
                let event = Event::default().event("image").id(image.seq.to_string());
                let event = event.data(watch.viewer.describe(&image).to_string());
                return Some((Ok(event), watch));
            }
            sleep(WATCH_EVERY).await;
            match watch.viewer.page(watch.after, false).await {
                Ok(page) => watch.images = page.images.into(),
                // The inbox is gone, or the right to see it. The client hears which when it asks again.
                Err(problem) if problem.status.is_client_error() => return None,
                Err(_) => {} // While the cluster cannot be asked, nothing new can be told.
            }
        }
    });
    Ok(Sse::new(events).keep_alive(KeepAlive::default()))
}

#[cfg(test)]
mod tests {
    use super::{escaped, range_of};

    #[test]
    fn ranges_are_read_as_http_defines_them() {
        let check = |text: &str, expected| assert_eq!(range_of(text, 100), expected, "{text}");
        check("bytes=0-9", Some(Some((0, 10))));
        check("bytes=90-", Some(Some((90, 100))));
        check("bytes=-10", Some(Some((90, 100))));
        check("bytes=-1000", Some(Some((0, 100))));
        check("bytes=50-1000", Some(Some((50, 100))));
        check("bytes=100-", Some(None));
        check("bytes=9-8", Some(None));
        check("bytes=-0", Some(None));
        for other in ["bytes=0-1,5-6", "bytes=-", "lines=0-1", "bytes=a-b", "bytes=+1-2", "0-1"] {
            check(other, None);
        }
    }

    #[test]
    fn file_name_cannot_leave_its_header() {
        assert_eq!(escaped("a b\"\r\n.png"), "a%20b%22%0D%0A.png");
        assert_eq!(escaped("Bäume.jpg"), "B%C3%A4ume.jpg");
    }
}
