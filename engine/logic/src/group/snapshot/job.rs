//! Carries out the steps of a `SnapshotWriter` as effects, one at a time.

use proto::ids::LogIndex;
use proto::pages::PageRef;

use super::writer::{SnapshotWriter, WriteStep};
use crate::group::state::State;
use crate::io::context::Context;
use crate::io::events::{Effect, Ticket};

/// A snapshot that is being written.
pub(super) struct SnapshotJob {
    pub writer: SnapshotWriter,
    pub in_flight: Option<Ticket>,
}

/// What a job waits for.
pub(super) enum JobWait {
    /// A disk operation, with the bytes that this call began to write.
    Disk(u64),
    Page(LogIndex, PageRef),
    Nothing,
}

impl SnapshotJob {
    pub fn advance(&mut self, cx: &mut Context<'_>, state: &mut State) -> JobWait {
        if self.in_flight.is_some() {
            return JobWait::Disk(0);
        }
        let ticket = cx.tickets.next();
        let (length, effect) = match self.writer.step(state) {
            WriteStep::Write(file, offset, bytes) => {
                (bytes.len(), Effect::SnapshotWrite { ticket, file, offset, bytes })
            }
            WriteStep::Finish(file) => (0, Effect::SnapshotFinish { ticket, file }),
            WriteStep::Fetch(first, page) => return JobWait::Page(first, page),
            WriteStep::Done => return JobWait::Nothing,
        };
        self.in_flight = Some(ticket);
        cx.out.push(effect);
        JobWait::Disk(length as u64)
    }

    /// Consumes a completion. Returns false if the job does not wait for it, as when it belongs to an abandoned job.
    pub fn take_done(&mut self, ticket: Ticket) -> bool {
        self.in_flight.take_if(|in_flight| *in_flight == ticket).is_some()
    }

    pub fn remove_files(&self, cx: &mut Context<'_>) {
        cx.out.extend(self.writer.files().map(|file| Effect::SnapshotRemove { file }));
    }
}
