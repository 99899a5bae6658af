//! Reads stored chunks again, pass after pass, at a bounded rate: what reads wrong is repaired while another holder has it.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use proto::ids::{LogIndex, ObjectId};

use super::object::{Chunk, Object};
use crate::image::store::chunks::{Chunks, ReadPurpose};
use crate::seam::context::Context;
use crate::seam::limits::{SCRUB_CHUNK_BYTES_MIN, SCRUB_TICK_BYTES};

/// The progress of a pass.
#[derive(Debug)]
pub(crate) struct Scrub {
    pass_us: u64,                // time between the beginnings of two passes, at least; 0 if there are none
    next_us: u64,                // when the next pass begins
    at: Option<(ObjectId, u32)>, // the next chunk, during a pass
    reading: u64,                // bytes
}

impl Scrub {
    pub fn new(pass_us: u64, now_us: u64) -> Scrub {
        Scrub { pass_us, next_us: now_us + pass_us, at: None, reading: 0 }
    }

    /// Reads the next chunks of a pass.
    pub(super) fn on_tick(&mut self, cx: &mut Context<'_>, objects: &BTreeMap<ObjectId, Object>, chunks: &mut Chunks) {
        if self.at.is_none() {
            if self.pass_us == 0 || cx.now.mono_us < self.next_us {
                return;
            }
            self.next_us = cx.now.mono_us + self.pass_us;
            self.at = Some((ObjectId::default(), 0));
        }
        let mut budget = SCRUB_TICK_BYTES.saturating_sub(self.reading);
        while budget > 0 {
            let Some((object, number)) = self.at else { return };
            let known = objects.get(&object).filter(|known| known.claim != LogIndex(0));
            let Some(chunk) = known.and_then(|known| known.chunks.get(number as usize)) else {
                let next = objects.range((Excluded(object), Unbounded)).next();
                self.at = next.map(|(&next, _)| (next, 0));
                budget = budget.saturating_sub(1024);
                continue;
            };
            self.at = Some((object, number + 1));
            if let Chunk::Durable(slot) = chunk {
                let cost = u64::from(slot.length).max(SCRUB_CHUNK_BYTES_MIN);
                self.reading += cost;
                budget = budget.saturating_sub(cost);
                chunks.read(cx, *slot, ReadPurpose::Scrub { cost });
            }
        }
    }

    /// A chunk was read for the pass.
    pub fn on_read(&mut self, cost: u64) {
        self.reading -= cost;
    }
}
