//! Counts which kinds of records and requests occur in runs. The kinds are read from the source of `proto`, so a new
//! one counts at once.

use std::any::type_name;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Debug;

const ENUMS: [(&str, &str); 5] = [
    ("RecordBody", include_str!("../../../proto/src/record.rs")),
    ("ClientRequest", include_str!("../../../proto/src/client.rs")),
    ("LeaderRequest", include_str!("../../../proto/src/peer.rs")),
    ("InboxAction", include_str!("../../../proto/src/pools.rs")),
    ("HistoryAction", include_str!("../../../proto/src/history.rs")),
];

thread_local! {
    // Not in a world, since a run may have several and replace them.
    static MET: RefCell<Option<BTreeSet<String>>> = const { RefCell::new(None) };
}

/// All kinds, such as `RecordBody::Ready`.
pub fn declared() -> BTreeSet<String> {
    let mut kinds = BTreeSet::new();
    for (name, source) in ENUMS {
        let head = format!("pub enum {name} {{");
        let body = source.lines().skip_while(|line| *line != head).take_while(|line| *line != "}");
        // rustfmt indents variants once, and their fields twice.
        let variants = body.filter_map(|line| line.strip_prefix("    ")).map(first_word);
        kinds.extend(variants.filter(|variant| !variant.is_empty()).map(|variant| format!("{name}::{variant}")));
    }
    kinds
}

/// The kinds that occur on this thread during `runs`.
pub fn met_in<T>(runs: impl FnOnce() -> T) -> BTreeSet<String> {
    MET.set(Some(BTreeSet::new()));
    runs();
    MET.take().unwrap_or_default()
}

/// A record or an action was committed, a node got a client's request, or it asked the leader.
pub(crate) fn note<T: Debug>(value: &T) {
    MET.with_borrow_mut(|met| {
        let Some(met) = met else { return };
        let name = type_name::<T>().rsplit("::").next().unwrap_or_default();
        met.insert(format!("{name}::{}", first_word(&format!("{value:?}"))));
    });
}

fn first_word(text: &str) -> &str {
    text.split(|letter: char| !letter.is_alphanumeric()).next().unwrap_or_default()
}
