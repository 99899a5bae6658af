//! How operations report while they run. They pass facts; the caller decides what to print.

use std::time::Duration;

use heliograph::{ClientError, Query, Retention, Rules, SendError};
use proto::time::WallTime;

use crate::error::Error;

/// Receives the notices and the progress of an operation, in the order in which they arise.
pub trait Observer: Sync {
    fn on_notice(&self, notice: Notice<'_>);

    /// A long task begins, which has `total` steps. It ends when the result is dropped.
    fn on_task(&self, task: Task, total: u64) -> Box<dyn TaskObserver>;
}

/// Follows one long task.
pub trait TaskObserver {
    /// `done` counts from the start of the task.
    fn on_progress(&mut self, done: u64);

    fn on_notice(&self, notice: Notice<'_>);
}

#[derive(Clone, Copy, Debug)]
pub enum Task {
    EraseImages,
    EraseArchiveDays,
    Replay,
    Refill,
}

/// Something that the user should know, and that ends no operation.
#[derive(Clone, Copy, Debug)]
pub enum Notice<'a> {
    // Any operation.
    /// The cluster cannot serve requests. There is no `time_left` if the operation never gives up.
    Stalled {
        cause: &'a Error,
        time_left: Option<Duration>,
    },

    // Searches.
    MinutesNotMonths {
        flag: &'a str,
        text: &'a str,
    },
    /// How the times of a query were interpreted.
    TimeRanges {
        name: &'a str,
        query: &'a Query,
    },
    RangeBeforeHistory {
        inbox: &'a str,
        oldest: WallTime,
    },
    NothingRetained {
        inbox: &'a str,
        is_history_off: bool,
    },
    /// The filters cannot see the details of this inbox's images.
    SealedInbox {
        inbox: &'a str,
    },
    SealedInArchive,
    /// No image has this label of `--latest`.
    UnseenLabel {
        key: &'a str,
    },
    UnreadableIndexFile {
        reason: &'a str,
    },

    // Changes of limits.
    ClusterLimits {
        limits: Rules,
    },
    DefaultRetention {
        retention: Retention,
    },
    DeletesNothing,
    DeletesWaiting {
        inbox: &'a str,
        images: u64,
        total: u64,
    },
    TtlDeletesRetained {
        inbox: &'a str,
        images: u64,
        total: u64,
    },
    RetentionDeletesRetained {
        inbox: &'a str,
        images: u64,
        total: u64,
    },

    // Definitions.
    LinkLeadsElsewhere {
        link: &'a str,
    },
    LinkUnreachable {
        link: &'a str,
        cause: &'a Error,
    },
    ReceiversUnchecked {
        link: &'a str,
        cause: &'a ClientError,
    },
    RemoteSealDiffers {
        receiver: &'a str,
    },
    KeyStaysRevoked {
        subject: &'a str,
    },
    RemovalDeletes {
        inbox: &'a str,
        waiting: u64,
        retained: u64,
    },

    // Erasures.
    /// What is about to be erased in an inbox or an archive.
    ToErase {
        name: &'a str,
        images: u64,
    },
    /// Later stages contradict the filter, so their families are left out.
    SearchingAgain,

    // Replays and refills.
    ContinuingInboxReplay {
        began: WallTime,
    },
    ContinuingArchiveReplay {
        began: WallTime,
    },
    OtherReplayUnfinished,
    ClusterRestored,
    ReplayForgotten {
        images_at_risk: u64,
    },
    BypassesRoute {
        receiver: &'a str,
    },
    FollowsRoute {
        receiver: &'a str,
    },
    EmptyPlaces {
        inbox: &'a str,
        places: u64,
    },
    IncludesUnreceived {
        inbox: &'a str,
        images: u64,
    },
    SeveralStagesInInbox {
        inbox: &'a str,
    },
    SeveralStagesInArchive {
        archive: &'a str,
    },
    /// Images are left out because they are copies that earlier replays have made.
    CopiesLeftOut {
        name: &'a str,
        images: u64,
    },
    WaitingForSpace {
        cause: &'a Error,
    },
    ImageSkipped {
        cause: &'a Error,
    },
    ImageRefused {
        object: &'a str,
        cause: &'a SendError,
    },
    NotRefilled {
        pool: &'a str,
        place: u64,
        reason: &'a str,
    },
}
