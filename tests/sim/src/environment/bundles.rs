//! The bytes of bundles. Checksums stand for all bytes here, so a table says which images a body consists of.

use std::collections::BTreeMap;

use logic::io::events::Body;
use proto::checksum::{crc32, crc64_combine};

use crate::environment::disk::ChunkFacts;

/// All bodies of bundles that were ever sent.
#[derive(Debug, Default)]
pub(crate) struct BundleBodies {
    /// The offset and the bytes of each image, by the CRC-64 of the whole.
    images: BTreeMap<u64, Vec<(u32, ChunkFacts)>>,
}

impl BundleBodies {
    /// The body that has these images one after the other.
    pub fn join(&mut self, images: &[ChunkFacts]) -> ChunkFacts {
        let mut whole = images[0];
        let mut placed = vec![(0, whole)];
        for &image in &images[1..] {
            placed.push((whole.length, image));
            let crc64 = crc64_combine(whole.crc64, image.crc64, image.length.into());
            whole = ChunkFacts { length: whole.length + image.length, crc32: crc32(&crc64.to_le_bytes()), crc64 };
        }
        self.images.insert(whole.crc64, placed);
        whole
    }

    /// Cuts a body as `engine/node/src/core/buffers.rs` does.
    pub fn split(&self, whole: Body, lengths: &[u32]) -> Vec<Body> {
        let images = &self.images[&whole.crc64];
        assert!(images.iter().map(|(_, image)| &image.length).eq(lengths), "{images:?} are cut into {lengths:?}");
        let body = |&(offset, image): &(u32, ChunkFacts)| {
            let ChunkFacts { length, crc32, crc64 } = image;
            Body { offset, length, crc32, crc64, ..whole }
        };
        images.iter().map(body).collect()
    }

    /// The bytes that `body` names in a buffer that has `whole`. Its own checksums are not trusted.
    pub fn bytes_of(&self, whole: ChunkFacts, body: Body) -> ChunkFacts {
        assert_eq!(body.buffer_length, whole.length, "{body:?} is of another buffer");
        if (body.offset, body.length) == (0, whole.length) {
            return whole;
        }
        let mut images = self.images[&whole.crc64].iter();
        let found = images.find(|(offset, image)| (*offset, image.length) == (body.offset, body.length));
        found.unwrap_or_else(|| panic!("{body:?} is no image of its bundle")).1
    }
}
