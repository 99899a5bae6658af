//! Errors in what the user has typed, which show without a cluster.

use heliograph::DetailsError;
use proto::limits::PATH_BYTES_MAX;

use crate::text::local_time::{self, TimeError};

/// Why filters, conditions or limits are invalid. `Display` is for people, with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum ArgumentError {
    #[error("{flag} '{text}': {error}")]
    Time { flag: String, text: String, error: TimeError },
    #[error(
        "{prefix}until ({until}) must be later than {prefix}since ({since}); for a whole day, end with the next one",
        since = local_time::format(*since_ms),
        until = local_time::format(*until_ms)
    )]
    EmptyTimeRange { prefix: &'static str, since_ms: i64, until_ms: i64 },
    #[error("a rule's times do not move with the clock: write '{time}' as a date, like 2026-12-26T08:00")]
    RelativeTimeInRule { time: String },
    #[error("--place counts within one inbox: name that instead of --everywhere")]
    PlaceEverywhere,
    #[error("--place and --state are about inboxes: leave them out with --archive")]
    InboxFilterForArchive,
    #[error("--path: a path has at most {PATH_BYTES_MAX} bytes")]
    PathTooLong,
    #[error("--origin {origin}: {error}")]
    Origin { origin: String, error: DetailsError },
    #[error("--label {label}: {error}")]
    Label { label: String, error: DetailsError },
    #[error("--label: {error}")]
    Labels { error: DetailsError },
    #[error(
        "--retain-for and --retain-bytes contradict each other: off, 0 and default stand alone; `unlimited` removes \
         one limit"
    )]
    ContradictoryRetention,
}
