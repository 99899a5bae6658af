//! Streams a request body: decompressed, limited in size, and verified against its headers and trailers.

use std::pin::Pin;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::HeaderMap;

use crate::shared::body::coding::Decompressor;
use crate::shared::body::digests::BodyChecks;
use crate::shared::body::head;
use crate::shared::problem::{Notes, Problem};

/// A compressed body may be longer than its content: by this, and by one byte in `GROWTH_PER`.
const GROWTH_BYTES: u64 = 4096;
const GROWTH_PER: u64 = 8;

/// A body that is being read. Its bytes may be used only after `next` has returned `None`.
pub struct RequestBody {
    body: Body,
    checks: BodyChecks,
    decompressor: Option<Decompressor>,
    notes: Notes,
    /// Bytes that `next` has returned.
    length: u64,
    bytes_max: u64,
    too_large: fn(u64) -> Problem,
}

impl RequestBody {
    /// Refuses what cannot be honoured, and a body that announces more than `bytes_max`.
    pub fn open(
        headers: &HeaderMap,
        body: Body,
        bytes_max: u64,
        too_large: fn(u64) -> Problem,
        notes: &Notes,
    ) -> Result<RequestBody, Problem> {
        head::check_request(headers)?;
        let decompressor = Decompressor::from_headers(headers)?;
        let checks = BodyChecks::from_headers(headers, notes)?;
        let content = RequestBody { body, checks, decompressor, notes: notes.clone(), length: 0, bytes_max, too_large };
        content.check_sent(content.checks.announced().unwrap_or(0))?;
        Ok(content)
    }

    /// How many bytes are coming; 0 if that is not known.
    pub fn expected(&self) -> u64 {
        if self.decompressor.is_some() { 0 } else { self.checks.announced().unwrap_or(0) }
    }

    /// The next bytes; `None` after the last ones, if all was as the request says.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        let piece = loop {
            if let Some(piece) = self.decompressor.as_mut().map(Decompressor::next).transpose()?.flatten() {
                // Yield, so that bytes which expand a thousandfold cannot monopolise the thread.
                tokio::task::coop::consume_budget().await;
                break piece;
            }
            match (self.next_sent().await?, &mut self.decompressor) {
                (Some(piece), Some(decompressor)) => decompressor.feed(piece),
                (Some(piece), None) => break piece,
                (None, decompressor) => {
                    self.checks.verify()?;
                    self.checks.note_missing(&self.notes);
                    if let Some(decompressor) = decompressor {
                        decompressor.finish()?;
                    }
                    return Ok(None);
                }
            }
        };
        self.length += piece.len() as u64;
        if self.length > self.bytes_max { Err((self.too_large)(self.bytes_max)) } else { Ok(Some(piece)) }
    }

    /// The next bytes as they were sent.
    async fn next_sent(&mut self) -> Result<Option<Bytes>, Problem> {
        while let Some(frame) = std::future::poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await {
            let frame = frame.map_err(incomplete_body)?;
            if let Some(trailers) = frame.trailers_ref() {
                self.checks.add_trailers(trailers, &self.notes)?;
            }
            if let Ok(piece) = frame.into_data() {
                self.checks.update(&piece);
                self.check_sent(self.checks.length())?;
                return Ok(Some(piece));
            }
        }
        Ok(None)
    }

    fn check_sent(&self, length: u64) -> Result<(), Problem> {
        let growth = if self.decompressor.is_some() { GROWTH_BYTES + self.bytes_max / GROWTH_PER } else { 0 };
        if length > self.bytes_max + growth { Err((self.too_large)(self.bytes_max)) } else { Ok(()) }
    }
}

fn incomplete_body(error: axum::Error) -> Problem {
    Problem::bad(format!("the body did not arrive whole, and nothing was stored: {error}"))
}
