//! Receives a snapshot from another node, because this node lacks entries that the leader's log no longer has.
//!
//! ```text
//! leader: offer -> ask, part, write; ask, part, write ... end -> finish -> raft begins anew after it (`Running`)
//! ```
//! Each part is requested once the previous one is on disk, so nothing piles up. After a broken connection it is
//! requested again. The source stays the same even if the leader changes. The bytes are checked and read as they
//! arrive.

use proto::ids::{Address, ClusterId};
use proto::peer::PeerMessage;

use crate::group::log::SnapshotMark;
use crate::group::snapshot::layout::SnapshotHeader;
use crate::group::snapshot::load::Loading;
use crate::group::state::State;
use crate::seam::context::Context;
use crate::seam::io::{DiskError, Effect, Ticket};
use crate::seam::limits::{SNAPSHOT_ASK_US, SNAPSHOT_ASKS_MAX};

/// See the top of this file.
#[derive(Default)]
pub(super) struct Incoming {
    pub from: Address,
    pub mark: SnapshotMark,
    offset: u64, // of the next part
    loading: Option<Loading>,
    state: Option<State>, // once everything has arrived
    asked_us: u64,
    asks: u32, // without an answer
    under_way: Option<Ticket>,
    step: Step,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Step {
    #[default]
    Asking,
    Writing {
        bytes: u64,
    },
    Finishing,
    Durable,
}

/// The transfer cannot continue. Its file is not needed.
#[derive(Debug)]
pub(super) struct Failed;

impl Incoming {
    /// Begins to request the snapshot.
    pub fn new(cx: &mut Context<'_>, from: Address, mark: SnapshotMark, cluster: ClusterId) -> Incoming {
        tracing::info!(index = mark.index.0, %from, "requesting a snapshot: the leader deleted the missing entries");
        let loading = Loading::new(SnapshotHeader { mark, cluster });
        let mut incoming = Incoming { from, mark, loading: Some(loading), ..Incoming::default() };
        incoming.ask(cx);
        incoming
    }

    fn ask(&mut self, cx: &mut Context<'_>) {
        let SnapshotMark { index, term } = self.mark;
        (self.asked_us, self.asks) = (cx.now.mono_us, self.asks + 1);
        cx.send(self.from, PeerMessage::SnapshotAsk { index, term, offset: self.offset });
    }

    /// Time passes.
    pub fn on_tick(&mut self, cx: &mut Context<'_>) -> Result<(), Failed> {
        if self.step != Step::Asking || cx.now.mono_us < self.asked_us + SNAPSHOT_ASK_US {
            return Ok(());
        }
        if self.asks >= SNAPSHOT_ASKS_MAX {
            tracing::warn!(from = %self.from, "a requested snapshot does not arrive");
            return Err(Failed);
        }
        self.ask(cx);
        Ok(())
    }

    /// The source no longer has the snapshot.
    pub fn on_gone(&self, from: Address, mark: SnapshotMark) -> Result<(), Failed> {
        if (from, mark) == (self.from, self.mark) && self.step == Step::Asking { Err(Failed) } else { Ok(()) }
    }

    /// A part arrived.
    pub fn on_part(
        &mut self,
        cx: &mut Context<'_>,
        from: Address,
        (mark, offset): (SnapshotMark, u64),
        data: Vec<u8>,
    ) -> Result<(), Failed> {
        let is_asked = (from, mark, offset) == (self.from, self.mark, self.offset) && self.step == Step::Asking;
        let Some(loading) = self.loading.as_mut().filter(|_| is_asked) else { return Ok(()) };
        if data.is_empty() {
            tracing::warn!(%from, offset, "a snapshot ended too early");
            return Err(Failed);
        }
        if let Err(error) = loading.feed(&data) {
            tracing::warn!(%from, offset, %error, "a snapshot arrived damaged");
            return Err(Failed);
        }
        self.asks = 0;
        let ticket = cx.tickets.next();
        (self.under_way, self.step) = (Some(ticket), Step::Writing { bytes: data.len() as u64 });
        cx.out.push(Effect::SnapshotWrite { ticket, index: self.mark.index, offset, bytes: data });
        Ok(())
    }

    /// A write or the finish is done. It may belong to a transfer that was given up.
    pub fn on_done(
        &mut self,
        cx: &mut Context<'_>,
        ticket: Ticket,
        result: Result<(), DiskError>,
    ) -> Result<(), Failed> {
        if self.under_way.take_if(|under_way| *under_way == ticket).is_none() {
            return Ok(());
        }
        if result.is_err() {
            tracing::error!("no space for a snapshot: free space on the filesystem of the data directory");
            return Err(Failed);
        }
        match self.step {
            Step::Writing { bytes } => {
                self.offset += bytes;
                if let Some(whole) = self.loading.take_if(|loading| loading.is_whole()) {
                    match whole.finish() {
                        Ok(state) => self.state = Some(state),
                        Err(error) => {
                            tracing::warn!(from = %self.from, %error, "a snapshot cannot be read");
                            return Err(Failed);
                        }
                    }
                    let ticket = cx.tickets.next();
                    (self.under_way, self.step) = (Some(ticket), Step::Finishing);
                    cx.out.push(Effect::SnapshotFinish { ticket, index: self.mark.index });
                } else {
                    self.step = Step::Asking;
                    self.ask(cx);
                }
            }
            Step::Finishing => self.step = Step::Durable,
            Step::Asking | Step::Durable => unreachable!("nothing was under way"),
        }
        Ok(())
    }

    /// Whether the snapshot is durable.
    pub fn is_durable(&self) -> bool {
        self.step == Step::Durable
    }

    /// The state, and the bytes of the file. The snapshot must be durable.
    pub fn into_state(self) -> (State, u64) {
        assert!(self.is_durable());
        (self.state.expect("it was read before it was finished"), self.offset)
    }
}
