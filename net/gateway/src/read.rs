//! The bytes of an image that waits, whole or in part.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_lite::{Stream, stream};
use proto::ids::InboxSeq;
use proto::limits::CHUNK_BYTES_MAX;
use utoipa_axum::router::OpenApiRouter;

use crate::callers::Caller;
use crate::problem::{Path, Problem, Query};
use crate::viewer::{Meant, Viewer};
use crate::{Door, Shared, blocking, guard, kinds};

/// The routes of this file.
pub fn routes() -> OpenApiRouter<Arc<Door>> {
    OpenApiRouter::new().route("/v1/inboxes/{name}/{place}", get(read))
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
