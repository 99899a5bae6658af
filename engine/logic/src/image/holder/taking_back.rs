//! Bytes that an operator brings from a former data directory.
//!
//! ```text
//! stranded here -> the chunks that this core lacks are written -> the repair ends
//! damaged -> all chunks are written, and their checksum is right -> Stored -> Found, a record: claimed
//! ```
//! Only the log makes them count. So the bytes of an image that was received or erased are dropped, like any that no
//! record claims.

use proto::copies::MISSING_PAGE;
use proto::error::Refusal;
use proto::ids::{ImageId, ObjectId};
use proto::limits::CHUNK_BYTES_MAX;

use super::Holder;
use crate::image::store::chunks::ChunkId;
use crate::image::store::layout::chunk_length;
use crate::seam::context::Context;
use crate::seam::io::Body;

impl Holder {
    /// The next page of the objects that neither a drive nor another holder supplies.
    pub fn stranded_after(&self, after: ImageId) -> Vec<ObjectId> {
        let following =
            self.repairs.lacking.range(ObjectId { image: after, ..ObjectId::default() }..).map(|(object, _)| *object);
        // One that was supplied stays listed until all its chunks are sound.
        let is_stranded =
            |object: &ObjectId| self.repairs.stranded.contains(object) || self.objects[object].supplied_until_us > 0;
        following.filter(|object| object.image > after && is_stranded(object)).take(MISSING_PAGE).collect()
    }

    /// Writes a chunk, unless it is here. After an error the caller still holds the body.
    pub fn take_back(
        &mut self,
        cx: &mut Context<'_>,
        object: ObjectId,
        offset: u64,
        body: Body,
    ) -> Result<(), (Refusal, String)> {
        if u64::from(body.length) != chunk_length(object.fingerprint.length, offset) {
            return Err((Refusal::BadRequest, "the image has no chunk of this offset and length".to_owned()));
        }
        self.unpack(object.image, cx.now);
        self.begin(cx, object, false)?;
        let known = self.objects.get_mut(&object).expect("begun above");
        known.touched_us = cx.now.mono_us;
        known.supplied_until_us = cx.now.mono_us + self.upload_idle_us;
        let id = ChunkId { object, number: (offset / CHUNK_BYTES_MAX as u64) as u32 };
        if self.needs_fetching(id) {
            self.write(id, body);
        } else {
            cx.release(body.buf);
        }
        Ok(())
    }
}
