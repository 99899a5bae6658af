//! The body of a request as its sender meant it: decompressed, and checked against what its headers and trailers say.

use std::pin::Pin;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::HeaderMap;

use crate::shared::body::coding::Decoder;
use crate::shared::body::digests::Claims;
use crate::shared::body::head;
use crate::shared::problem::{Notes, Problem};

/// A compressed body may be longer than its content: by this, and by one byte in `GROWTH_PER`.
const GROWTH_BYTES: u64 = 4096;
const GROWTH_PER: u64 = 8;

/// A body that is being read. Its bytes may be used only after `next` has returned `None`.
pub struct Content {
    body: Body,
    claims: Claims,
    decoder: Option<Decoder>,
    notes: Notes,
    length: u64, // of what `next` has returned
    bytes_max: u64,
    too_large: fn(u64) -> Problem,
}

impl Content {
    /// Refuses what cannot be honoured, and a body that announces more than `bytes_max`.
    pub fn open(
        (headers, body): (&HeaderMap, Body),
        (bytes_max, too_large): (u64, fn(u64) -> Problem),
        notes: &Notes,
    ) -> Result<Content, Problem> {
        head::check_request(headers)?;
        let (decoder, claims) = (Decoder::of(headers)?, Claims::of(headers, notes)?);
        let content = Content { body, claims, decoder, notes: notes.clone(), length: 0, bytes_max, too_large };
        content.check_sent(content.claims.announced().unwrap_or(0))?;
        Ok(content)
    }

    /// How many bytes are coming; 0 if that is not known.
    pub fn expected(&self) -> u64 {
        self.claims.announced().filter(|_| self.decoder.is_none()).unwrap_or(0)
    }

    /// The next bytes; `None` after the last ones, if all was as the request says.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        let piece = loop {
            if let Some(piece) = self.decoder.as_mut().map(Decoder::next).transpose()?.flatten() {
                // Bytes that expand a thousandfold must not keep the thread.
                tokio::task::coop::consume_budget().await;
                break piece;
            }
            match (self.next_sent().await?, &mut self.decoder) {
                (Some(piece), Some(decoder)) => decoder.feed(piece),
                (Some(piece), None) => break piece,
                (None, decoder) => {
                    self.claims.verify()?;
                    self.claims.note_missing(&self.notes);
                    return decoder.as_ref().map_or(Ok(()), Decoder::finish).map(|()| None);
                }
            }
        };
        self.length += piece.len() as u64;
        if self.length > self.bytes_max { Err((self.too_large)(self.bytes_max)) } else { Ok(Some(piece)) }
    }

    /// The next bytes as they were sent.
    async fn next_sent(&mut self) -> Result<Option<Bytes>, Problem> {
        while let Some(frame) = std::future::poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await {
            let frame = frame.map_err(not_whole)?;
            if let Some(trailers) = frame.trailers_ref() {
                self.claims.add_trailers(trailers, &self.notes)?;
            }
            if let Ok(piece) = frame.into_data() {
                self.claims.update(&piece);
                return self.check_sent(self.claims.length()).map(|()| Some(piece));
            }
        }
        Ok(None)
    }

    fn check_sent(&self, length: u64) -> Result<(), Problem> {
        let growth = if self.decoder.is_some() { GROWTH_BYTES + self.bytes_max / GROWTH_PER } else { 0 };
        if length > self.bytes_max + growth { Err((self.too_large)(self.bytes_max)) } else { Ok(()) }
    }
}

fn not_whole(error: axum::Error) -> Problem {
    Problem::bad(format!("the body did not arrive whole, and nothing was stored: {error}"))
}
