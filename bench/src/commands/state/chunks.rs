//! Builds a core that stores many images: it gets their file lists, as at startup, and then their claims.

use logic::image::store::layout::FILE_BLOCKS;
use logic::image::store::slot::{Slot, blocks_for};
use logic::io::events::{ChunkFileIndex, Claim, CoreNote, Extent, FileId, Input, Now};
use logic::shard::Shard;
use proto::ids::{CoreId, LogIndex, ObjectId};

use crate::failure::BenchError;
use crate::harness::shard;

const SIGNATURE: u64 = 7;

/// The objects have one chunk each.
pub fn core_with(objects: impl Iterator<Item = ObjectId>) -> Result<Shard, BenchError> {
    let mut effects = Vec::new();
    let mut shard = shard::start(Now::default(), &mut effects)?;
    let mut objects = objects.zip(1..).peekable();
    let mut file = FileId(0);
    let mut bytes = 0;
    while objects.peek().is_some() {
        file.0 += 1;
        let mut table = Vec::new();
        let mut claims = Vec::new();
        let mut block = 0;
        while let Some((object, birth)) =
            objects.next_if(|(object, _)| block + blocks_for(object.fingerprint.length as u32) <= FILE_BLOCKS)
        {
            let ObjectId { image, fingerprint } = object;
            let length = fingerprint.length as u32;
            let extent = Extent { file, block, blocks: blocks_for(length) };
            let crc64 = fingerprint.checksum;
            table.extend(
                Slot { object, chunk: 0, length, crc32: (crc64 >> 20) as u32, crc64, extent, birth }.encode(SIGNATURE),
            );
            claims.push(Claim {
                image,
                fingerprint,
                index: LogIndex(birth),
                is_new_copy: false,
                priority: Default::default(),
            });
            block += extent.blocks;
            bytes += fingerprint.length;
        }
        shard.step(
            Now::default(),
            Input::FileFound(ChunkFileIndex { file, signature: SIGNATURE, table }),
            &mut effects,
        );
        shard.step(Now::default(), Input::Core { from: CoreId(0), note: CoreNote::Claims(claims) }, &mut effects);
    }
    let load = shard.usage();
    if (load.image_bytes, load.repairs) == (bytes, 0) {
        Ok(shard)
    } else {
        Err(BenchError::Check(format!("the core lacks chunks: {load:?}")))
    }
}
