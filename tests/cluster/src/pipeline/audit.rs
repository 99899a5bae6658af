//! Checks the pipeline's inbox against the frames that were accepted.
//!
//! Each frame gives its outputs in their order, and then its result: each once, and intact. All of these come before
//! those of the key's next frame. A job that did not begin its key has followed the previous frame on the same worker.

use std::collections::{BTreeMap, HashMap};

use proto::ids::ImageId;

use super::frames::Frame;
use crate::ledger::LedgerFindings;

/// A result or an output, as it was received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Arrival {
    pub image: ImageId,
    pub name: String,
    pub bytes: Vec<u8>,
    /// See `PREVIOUS_LABEL`.
    pub previous: Option<String>,
}

struct Expected<'a> {
    frame: &'a Frame,
    /// Ascends within a key, in the promised order.
    rank: usize,
    bytes: Vec<u8>,
    has_come: bool,
}

/// `accepted` has each key's frames in their order, and `arrivals` are in the order of their places.
pub fn findings(accepted: &[Frame], arrivals: &[Arrival]) -> LedgerFindings {
    let mut expected = BTreeMap::new();
    for frame in accepted {
        for product in frame.outputs().into_iter().chain([frame.result()]) {
            let rank = expected.len();
            expected.insert(product.name, Expected { frame, rank, bytes: product.bytes, has_come: false });
        }
    }
    let mut found = LedgerFindings { received: arrivals.len(), ..LedgerFindings::default() };
    let mut first = None;
    let mut count = |counter: &mut usize, text: String| {
        *counter += 1;
        first.get_or_insert(text);
    };
    // The highest rank of each key so far, and its name.
    let mut latest: HashMap<&str, (usize, &str)> = HashMap::new();
    for Arrival { name, bytes, previous, .. } in arrivals {
        let Some(due) = expected.get_mut(name) else {
            count(&mut found.unexpected, format!("{name} is of no frame that was accepted"));
            continue;
        };
        if *bytes != due.bytes {
            count(&mut found.wrong_bytes, format!("{name} has other bytes than its worker made"));
        }
        if std::mem::replace(&mut due.has_come, true) {
            count(&mut found.duplicates, format!("{name} came twice"));
            continue;
        }
        match latest.get(&*due.frame.key) {
            Some((rank, later)) if *rank > due.rank => {
                count(&mut found.out_of_order, format!("{name} follows {later}"))
            }
            _ => drop(latest.insert(&due.frame.key, (due.rank, name))),
        }
        if let Some(previous) = previous
            && previous.parse().ok().map(|number: u64| number + 1) != Some(due.frame.number)
        {
            count(&mut found.out_of_order, format!("the worker of {name} continued from frame {previous}"));
        }
    }
    for (name, _) in expected.iter().filter(|(_, due)| !due.has_come) {
        count(&mut found.lost, format!("{name} did not come"));
    }
    LedgerFindings { first, ..found }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Audits two keys with three frames each, after a change to what a correct cluster delivers:
    /// a-0.crop1, a-0.crop2, a-0.crop3, a-0.result, the same four of b-0, and the results of a-1, b-1, a-2 and b-2.
    #[track_caller]
    fn check(change: impl FnOnce(&mut Vec<Arrival>), expected: Option<&str>) {
        let frames = (0..3).flat_map(|number| ["a", "b"].map(|key| Frame { key: key.to_owned(), number }));
        let frames = Vec::from_iter(frames);
        let products = frames.iter().flat_map(|frame| frame.outputs().into_iter().chain([frame.result()]));
        let image = ImageId::default();
        let arrivals = products.map(|it| Arrival { image, name: it.name, bytes: it.bytes, previous: None });
        let mut arrivals = Vec::from_iter(arrivals);
        change(&mut arrivals);
        let found = findings(&frames, &arrivals);
        assert_eq!((found.first.as_deref(), found.wrong()), (expected, usize::from(expected.is_some())));
    }

    #[test]
    fn keys_may_overtake_each_other() {
        check(|_| {}, None);
        check(|arrivals| arrivals.swap(8, 9), None);
        check(|arrivals| arrivals.swap(3, 4), None);
    }

    #[test]
    fn results_and_outputs_of_one_key_may_not() {
        check(|arrivals| arrivals.swap(8, 10), Some("a-1.result follows a-2.result"));
        check(|arrivals| arrivals.swap(0, 1), Some("a-0.crop1 follows a-0.crop2"));
        check(|arrivals| arrivals.swap(2, 3), Some("a-0.crop3 follows a-0.result"));
    }

    #[test]
    fn worker_continues_only_from_the_previous_frame() {
        let continued = |previous: &'static str| move |all: &mut Vec<Arrival>| all[10].previous = Some(previous.into());
        check(continued("1"), None);
        check(continued("0"), Some("the worker of a-2.result continued from frame 0"));
        check(continued("unknown"), Some("the worker of a-2.result continued from frame unknown"));
    }

    #[test]
    fn each_comes_once_and_intact() {
        check(|arrivals| drop(arrivals.remove(1)), Some("a-0.crop2 did not come"));
        check(|arrivals| drop(arrivals.pop()), Some("b-2.result did not come"));
        check(|arrivals| arrivals.push(arrivals[11].clone()), Some("b-2.result came twice"));
        check(|arrivals| arrivals[9].bytes[0] ^= 1, Some("b-1.result has other bytes than its worker made"));
        let stray = |all: &mut Vec<Arrival>| all.push(Arrival { name: "a-3.result".into(), ..all[0].clone() });
        check(stray, Some("a-3.result is of no frame that was accepted"));
    }
}
