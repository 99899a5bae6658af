//! Reads an image that stays in its inbox, piece by piece, and compares its checksum.

use std::collections::BTreeMap;

use proto::checksum::{crc64, crc64_combine};
use proto::ids::{Fingerprint, InboxSeq};
use proto::limits::CHUNK_BYTES_MAX;
use proto::refusal::Refusal;

use crate::administering::client::AsyncClient;
use crate::administering::session::Rpc;
use crate::error::ClientError;

/// A streaming read of one image, verified at its end.
#[derive(Debug)]
pub(crate) struct ChunkReader<'a> {
    client: &'a mut AsyncClient,
    name: &'a str,
    place: InboxSeq,
    wanted: Fingerprint,
    read: Fingerprint,
    whole: Option<Vec<u8>>,
    rpc: fn(String, InboxSeq, u64) -> Rpc,
}

impl<'a> ChunkReader<'a> {
    pub(crate) fn new(
        client: &'a mut AsyncClient,
        name: &'a str,
        place: InboxSeq,
        wanted: Fingerprint,
    ) -> ChunkReader<'a> {
        ChunkReader {
            client,
            name,
            place,
            wanted,
            read: Fingerprint { length: 0, checksum: 0 },
            whole: None,
            rpc: Rpc::Peek,
        }
    }

    /// Also reads retained images.
    pub(crate) fn with_history(self) -> ChunkReader<'a> {
        ChunkReader { rpc: Rpc::PeekHistory, ..self }
    }

    /// Supplies the whole image, if it was already fetched and verified.
    pub(crate) fn with_whole(self, whole: Option<Vec<u8>>) -> ChunkReader<'a> {
        ChunkReader { read: if whole.is_some() { self.wanted } else { self.read }, whole, ..self }
    }

    /// The next chunk. The last one is returned only if the image's checksum matches.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<u8>>, ClientError> {
        if self.read.length == self.wanted.length {
            return Ok(self.whole.take());
        }
        let (piece, _) = self.client.read_chunk((self.rpc)(self.name.to_owned(), self.place, self.read.length)).await?;
        let length = piece.len() as u64;
        let checksum = crc64_combine(self.read.checksum, crc64(&piece), length);
        self.read = Fingerprint { length: self.read.length + length, checksum };
        if length == 0 || self.read.length >= self.wanted.length && self.read != self.wanted {
            let text = format!("the bytes at place {} of {:?} are not those of its image", self.place, self.name);
            return Err(ClientError::Refused { refusal: Refusal::Damaged, text });
        }
        Ok(Some(piece))
    }
}

/// Fetches those images that fit into one chunk and arrive intact. `ChunkReader` reads the others, and reports errors.
pub(crate) async fn read_small(
    client: &mut AsyncClient,
    name: &str,
    images: &[(InboxSeq, Fingerprint)],
) -> BTreeMap<InboxSeq, Vec<u8>> {
    let small = || images.iter().filter(|(_, wanted)| wanted.length <= CHUNK_BYTES_MAX as u64);
    let rpcs = small().map(|(place, _)| Rpc::Peek(name.to_owned(), *place, 0)).collect();
    let bodies = client.read_chunks(rpcs).await;
    small()
        .zip(bodies)
        .filter(|((_, wanted), body)| body.len() as u64 == wanted.length && crc64(body) == wanted.checksum)
        .map(|((place, _), body)| (*place, body))
        .collect()
}
