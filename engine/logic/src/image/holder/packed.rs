//! The objects that nothing is happening to, as rows that point to their slots. Only uploads and repairs have an `Object`.
//!
//! ```text
//! found at a start --Claim--> claimed      either --anything else--> Object --claimed and sound--> claimed
//! ```

use proto::ids::{Fingerprint, ImageId, LogIndex, Sequence, SessionId};

use crate::image::store::drives::Drives;
use crate::image::store::layout::{file_of_number, number_of_file};
use crate::image::store::slot::Slot;
use crate::seam::io::{Claim, FileId, Urgency};
use crate::seam::small_map::SmallMap;
use crate::seam::table::Table;

/// A chunk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub image: ImageId,
    pub chunk: u32,
    pub file: FileId,
    block: u32,
    pub claim: LogIndex, // 0 until it is judged
}

impl Row {
    fn of(slot: &Slot, claim: LogIndex) -> Row {
        Row { image: slot.object.image, chunk: slot.chunk, file: slot.extent.file, block: slot.extent.block, claim }
    }

    pub fn slot(&self, drives: &Drives) -> Slot {
        drives.slot_at(self.file, self.block).expect("a chunk is freed only when it has no row")
    }

    fn key(&self) -> [u64; 5] {
        [self.image.session.0, self.image.sequence.0, self.chunk.into(), number_of_file(self.file), self.block.into()]
    }
}

/// A compact index of the stored objects that are idle. A claimed object has one row for each chunk.
#[derive(Debug, Default)]
pub(super) struct Packed {
    rows: Table<5, 6>,
    claimed: u64,                             // objects
    unjudged: u64,                            // rows
    deferred: SmallMap<Urgency, Table<2, 6>>, // claims that need a repair while too many others do
    deferred_coming: u64,                     // those of them that are new copies
}

impl Packed {
    /// Claimed objects, whether or not they are here.
    pub fn claimed(&self) -> u64 {
        self.claimed + self.deferred()
    }

    pub fn unjudged(&self) -> u64 {
        self.unjudged
    }

    pub fn deferred(&self) -> u64 {
        self.deferred.values().map(Table::len).sum()
    }

    pub fn deferred_coming(&self) -> u64 {
        self.deferred_coming
    }

    /// Adds a chunk, or changes its claim.
    pub fn insert(&mut self, slot: &Slot, claim: LogIndex) {
        let row = Row::of(slot, claim);
        let [session, sequence, chunk, file, block] = row.key();
        if let Some(before) = self.rows.insert([session, sequence, chunk, file, block, claim.0]) {
            self.count(&decode(before), -1);
        }
        self.count(&row, 1);
    }

    /// Whether this very slot has a row with a claim.
    pub fn is_claimed(&self, slot: &Slot) -> bool {
        self.rows.get(Row::of(slot, LogIndex(0)).key()).is_some_and(|row| decode(row).claim != LogIndex(0))
    }

    /// The chunks from this one on.
    pub fn from(&self, (image, chunk): (ImageId, u32)) -> impl Iterator<Item = Row> {
        self.rows.from([image.session.0, image.sequence.0, chunk.into(), 0, 0]).map(decode)
    }

    pub fn of(&self, image: ImageId) -> impl Iterator<Item = Row> {
        self.from((image, 0)).take_while(move |row| row.image == image)
    }

    pub fn take(&mut self, image: ImageId) -> Vec<Row> {
        let rows: Vec<Row> = self.of(image).collect();
        for row in &rows {
            self.rows.remove(row.key());
            self.count(row, -1);
        }
        rows
    }

    pub fn defer(&mut self, claim: Claim) {
        let Claim { image, fingerprint: Fingerprint { length, checksum }, index, is_coming, urgency } = claim;
        self.take_deferred(image);
        self.deferred_coming += u64::from(is_coming);
        let row = [image.session.0, image.sequence.0, length, checksum, index.0, is_coming.into()];
        self.deferred.entry(urgency).or_default().insert(row);
    }

    /// The most urgent one.
    pub fn first_deferred(&self) -> Option<ImageId> {
        self.deferred.values().find_map(|table| table.from([0, 0]).next()).map(|row| image_of(row[0], row[1]))
    }

    pub fn take_deferred(&mut self, image: ImageId) -> Option<Claim> {
        let key = [image.session.0, image.sequence.0];
        let (urgency, [_, _, length, checksum, index, is_coming]) =
            self.deferred.iter_mut().find_map(|(urgency, table)| Some((*urgency, table.remove(key)?)))?;
        self.deferred_coming -= is_coming;
        Some(Claim {
            image,
            fingerprint: Fingerprint { length, checksum },
            index: LogIndex(index),
            is_coming: is_coming == 1,
            urgency,
        })
    }

    fn count(&mut self, row: &Row, change: i64) {
        if row.claim == LogIndex(0) {
            self.unjudged = self.unjudged.strict_add_signed(change);
        } else if row.chunk == 0 {
            self.claimed = self.claimed.strict_add_signed(change);
        }
    }
}

fn decode([session, sequence, chunk, file, block, claim]: [u64; 6]) -> Row {
    Row {
        image: image_of(session, sequence),
        chunk: chunk as u32,
        file: file_of_number(file),
        block: block as u32,
        claim: LogIndex(claim),
    }
}

fn image_of(session: u64, sequence: u64) -> ImageId {
    ImageId { session: SessionId(session), sequence: Sequence(sequence) }
}
