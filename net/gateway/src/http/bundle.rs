//! The format of a request with several small images, and of its response.
//!
//! ```text
//! [{"bytes": 3, "checksum": "...", "query": "..."}, ...] \n bytes of the first | bytes of the second | ...
//! ```
//! Each image has its checksum, so it can go to the cluster while the next one arrives.

use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, StatusCode, Uri};
use proto::lease_batches::LEASE_BATCH_IMAGES_MAX;
use serde::Serialize;
use serde::de::DeserializeOwned;
use utoipa::ToSchema;

use crate::http::send::Receipt;
use crate::shared::body::content::RequestBody;
use crate::shared::body_files::BodyFiles;
use crate::shared::gateway::Gateway;
use crate::shared::limits::{BUNDLE_BYTES_MAX, BUNDLE_LIST_BYTES_MAX, MEMORY_BYTES_MAX};
use crate::shared::problem::{Notes, Problem, ProblemReason};
use crate::shared::spool::{InMemory, Spool, SpooledImage};

/// A reader of the image bytes that follow the list.
pub struct Bundle {
    /// An image has spilled to a file. Leave the others to the next request, or each would take a descriptor.
    pub has_spilled: bool,
    content: RequestBody,
    rest: Bytes,
    body_files: Arc<BodyFiles>,
    /// Kept, so that the items count against the memory for bodies.
    list: InMemory,
}

/// One for each item, in order. If there are fewer, repeat the other items.
#[derive(Serialize, ToSchema)]
pub struct Answers {
    pub answers: Vec<Answer>,
}

/// What a request with only this image would have got.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub enum Answer {
    Accepted {
        status: u16,
        #[serde(flatten)]
        receipt: Receipt,
    },
    Refused {
        status: u16,
        detail: String,
        /// As in a Problem.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[schema(value_type = Option<String>, nullable = false)]
        reason: Option<ProblemReason>,
    },
}

impl From<Result<Receipt, Problem>> for Answer {
    fn from(outcome: Result<Receipt, Problem>) -> Answer {
        match outcome {
            Ok(receipt) => Answer::Accepted { status: StatusCode::CREATED.as_u16(), receipt },
            Err(problem) => Answer::Refused {
                status: problem.status.as_u16(),
                detail: problem.detail().to_owned(),
                reason: problem.reason(),
            },
        }
    }
}

impl Bundle {
    /// Reads the list. `bytes_of` tells the length of an item.
    pub async fn open<T: DeserializeOwned>(
        gateway: &Gateway,
        headers: &HeaderMap,
        body: Body,
        notes: &Notes,
        bytes_of: fn(&T) -> u64,
    ) -> Result<(Vec<T>, Bundle), Problem> {
        let content = RequestBody::open(headers, body, BUNDLE_BYTES_MAX, too_large, notes)?;
        let mut bundle = Bundle {
            has_spilled: false,
            content,
            rest: Bytes::new(),
            body_files: gateway.body_files.clone(),
            list: InMemory::default(),
        };
        while !bundle.list.as_ref().ends_with(b"\n") {
            bundle.fill().await?;
            let end = bundle.rest.iter().position(|byte| *byte == b'\n').map_or(bundle.rest.len(), |at| at + 1);
            if bundle.list.as_ref().len() + end > BUNDLE_LIST_BYTES_MAX {
                return Err(malformed(format!("the list has more than {BUNDLE_LIST_BYTES_MAX} bytes")));
            }
            if !bundle.list.add(&bundle.rest.split_to(end), BUNDLE_LIST_BYTES_MAX) {
                return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "this gateway is busy; try again"));
            }
        }
        let items: Vec<T> = serde_json::from_slice(bundle.list.as_ref()).map_err(malformed)?;
        if !(1..=LEASE_BATCH_IMAGES_MAX as usize).contains(&items.len())
            || items.iter().any(|item| bytes_of(item) > MEMORY_BYTES_MAX as u64)
        {
            return Err(malformed(format!(
                "it takes 1 to {LEASE_BATCH_IMAGES_MAX} items of up to {MEMORY_BYTES_MAX} bytes"
            )));
        }
        let listed = bundle.list.as_ref().len() as u64 + items.iter().map(bytes_of).sum::<u64>();
        match bundle.content.expected() {
            length if length > 0 && length != listed => Err(malformed(format!("it has {length} bytes, not {listed}"))),
            _ => Ok((items, bundle)),
        }
    }

    /// The next image.
    pub async fn next(&mut self, bytes: u64, checksum: &str) -> Result<SpooledImage, Problem> {
        let mut spool = Spool::new(&self.body_files, bytes);
        let mut left = bytes as usize;
        while left > 0 {
            self.fill().await?;
            let piece = self.rest.split_to(left.min(self.rest.len()));
            left -= piece.len();
            spool.push(piece, bytes).await?;
        }
        spool.end_image();
        let image = spool.finish().await?.pop().ok_or_else(|| Problem::bad("an image has at least one byte"))?;
        if u64::from_str_radix(checksum, 16) != Ok(image.fingerprint.checksum) {
            return Err(Problem::bad("the bytes do not have this `checksum`, a CRC-64/NVME in hex: send them again"));
        }
        self.has_spilled |= image.source.in_memory().is_none();
        Ok(image)
    }

    async fn fill(&mut self) -> Result<(), Problem> {
        while self.rest.is_empty() {
            self.rest = self.content.next().await?.ok_or_else(|| malformed("it ends too early"))?;
        }
        Ok(())
    }
}

/// Turns an item's query into a URI, to be parsed like a request's. Only the `known` parameters are allowed.
pub fn uri_of(query: &str, known: &[&str]) -> Result<Uri, Problem> {
    let mut keys = query.split('&').filter(|pair| !pair.is_empty()).filter_map(|pair| pair.split('=').next());
    if !keys.all(|key| known.contains(&key)) {
        return Err(Problem::bad(format!("an item's query takes only {}", known.join(", "))));
    }
    match Uri::try_from(format!("/?{query}")) {
        Ok(uri) if !query.contains('#') => Ok(uri),
        _ => Err(Problem::bad("an item's query must be percent-encoded")),
    }
}

fn malformed(why: impl std::fmt::Display) -> Problem {
    Problem::bad(format!("expected a JSON list on one line, and then the bytes of its items: {why}"))
}

fn too_large(bytes_max: u64) -> Problem {
    Problem::new(StatusCode::PAYLOAD_TOO_LARGE, format!("the body has more than {bytes_max} bytes: send fewer images"))
}
