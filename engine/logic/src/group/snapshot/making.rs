//! Carries out the steps of a `Writer` as effects, one at a time.

use proto::ids::LogIndex;
use proto::pages::PageRef;

use super::writer::{Step, Writer};
use crate::group::state::State;
use crate::seam::context::Context;
use crate::seam::io::{Effect, Ticket};

/// A snapshot that is being written.
pub(super) struct Making {
    pub writer: Writer,
    pub under_way: Option<Ticket>,
}

/// What it waits for.
pub(super) enum Wait {
    /// An effect, which this call has begun if it has bytes.
    Disk(u64),
    Page(LogIndex, PageRef),
    Nothing,
}

impl Making {
    pub fn go_on(&mut self, cx: &mut Context<'_>, state: &mut State) -> Wait {
        if self.under_way.is_some() {
            return Wait::Disk(0);
        }
        let ticket = cx.tickets.next();
        let (length, effect) = match self.writer.step(state) {
            Step::Write(file, offset, bytes) => (bytes.len(), Effect::SnapshotWrite { ticket, file, offset, bytes }),
            Step::Finish(file) => (0, Effect::SnapshotFinish { ticket, file }),
            Step::Fetch(first, page) => return Wait::Page(first, page),
            Step::Done => return Wait::Nothing,
        };
        self.under_way = Some(ticket);
        cx.out.push(effect);
        Wait::Disk(length as u64)
    }

    /// Whether it waited for this completion, and not one that was given up.
    pub fn take_done(&mut self, ticket: Ticket) -> bool {
        self.under_way.take_if(|under_way| *under_way == ticket).is_some()
    }

    pub fn remove_files(&self, cx: &mut Context<'_>) {
        cx.out.extend(self.writer.files().map(|file| Effect::SnapshotRemove { file }));
    }
}
