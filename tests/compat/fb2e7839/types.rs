//! Takes apart and builds again every type that fb2e7839 added to what the calls of `client`, `watch` and `gateway` take or return.
//! No pattern has a wildcard, so a new field or variant does not compile: add a new type and a new call instead.
//!
//! Types that may grow are in `signatures.rs`.

use std::convert::identity as is;
use proto::ids::{InboxSeq, LogIndex};
use proto::timelines::{Past, Timeline, Witness};

fn past_shape(it: Past) -> Past {
    let Past { timeline, index } = it;
    Past { timeline: is::<u64>(timeline), index: is::<LogIndex>(index) }
}

fn timeline_shape(it: Timeline) -> Timeline {
    let Timeline { id, start, end } = it;
    Timeline { id: is::<u64>(id), start: is::<LogIndex>(start), end: is::<LogIndex>(end) }
}

fn witness_shape(it: Witness) -> Witness {
    let Witness { place, digest } = it;
    Witness { place: is::<InboxSeq>(place), digest: is::<u64>(digest) }
}
