//! Counts the retained images that a change would delete within `GRACE_MS`, by the same clock that deletes them.

use proto::history::{HistoryLimit, Retention};
use proto::ids::{InboxId, InboxSeq, LogIndex};
use proto::limits::BLOCK_BYTES;
use proto::postponed_limits::{DeletionPreview, GRACE_MS};
use proto::time::{LogTime, millis};

use crate::group::state::State;
use crate::io::limits::SEARCH_IMAGES_MAX;
use crate::io::mutant::sized;

/// A retained image, and the log time from which its age counts.
type Aged = (InboxSeq, LogIndex, LogTime);

/// See `State::preview_history`.
pub(super) fn preview_history(
    state: &State,
    name: &str,
    change: HistoryLimit,
    counted: DeletionPreview,
) -> Option<DeletionPreview> {
    let inbox = state.inboxes.id_of(name)?;
    // If the last image that was counted has gone meanwhile, so have those before it.
    let counted = if state.history.is_retained(inbox, counted.upto) { counted } else { DeletionPreview::default() };
    if let Some(keep_ms) = change.keep_ms {
        let rows = state.history.table().range([inbox.0, counted.upto.0 + 1], [inbox.0, u64::MAX]);
        let images = rows.map(|[_, place, record, ..]| {
            (InboxSeq(place), LogIndex(record), state.waiting_since(inbox, LogIndex(record)))
        });
        return Some(count_over(state, inbox, Retention::new(Some(keep_ms), None), images, counted));
    }
    let images = state.history.received_after(inbox, counted.upto);
    let images =
        images.filter_map(|(received_at, place)| Some((place, state.history.record_at((inbox, place))?, received_at)));
    Some(count_over(state, inbox, tightened(state, inbox, change.retention), images, counted))
}

/// The limits of `after` that are tighter than those which the inbox has.
fn tightened(state: &State, inbox: InboxId, after: Option<Retention>) -> Retention {
    let before = state.inboxes.retention_of(inbox);
    if before.is_some() && after.is_none() {
        let own = state.history.total_of(inbox);
        let used = state.history.default_usage();
        let limit = state.default_limits();
        let bytes = used.bytes + own.bytes + own.images * BLOCK_BYTES as u64;
        if used.images + own.images > limit.images || bytes > limit.bytes {
            return Retention::OFF; // The default history cannot hold them, so any may go.
        }
    }
    let default = Retention::new(Some(millis(state.history.default_retention())), None);
    let [before, after] = [before, after].map(|own| own.unwrap_or(default));
    let lower = |new: Option<u64>, old: Option<u64>| new.filter(|new| *new < old.unwrap_or(u64::MAX));
    Retention::new(lower(after.for_ms, before.for_ms), lower(after.bytes, before.bytes))
}

/// `images` are in the order in which these limits delete them.
fn count_over(
    state: &State,
    inbox: InboxId,
    limits: Retention,
    images: impl Iterator<Item = Aged>,
    counted: DeletionPreview,
) -> DeletionPreview {
    let all = state.history.total_of(inbox);
    if limits.is_off() || limits.for_ms.is_some_and(|for_ms| for_ms <= GRACE_MS) {
        return DeletionPreview { images: all.images, bytes: all.bytes, ..DeletionPreview::default() };
    }
    let mut tally = DeletionPreview { is_unfinished: false, ..counted };
    for (examined, (place, record, since)) in images.enumerate() {
        if examined == sized(SEARCH_IMAGES_MAX, 2) {
            return DeletionPreview { is_unfinished: true, ..tally };
        }
        let age_ms = millis(state.log_time - since);
        let is_old = limits.for_ms.is_some_and(|for_ms| age_ms.saturating_add(GRACE_MS) >= for_ms);
        let is_over = limits.bytes.is_some_and(|limit| all.bytes.saturating_sub(tally.bytes) > limit);
        if !(is_old || is_over) {
            break;
        }
        tally.upto = place;
        tally.images = tally.images.saturating_add(1);
        tally.bytes = tally.bytes.saturating_add(state.images.length_of(record));
    }
    tally
}
