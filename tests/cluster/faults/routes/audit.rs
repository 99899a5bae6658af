//! Compares what the inboxes got with what the revisions demand.

use std::collections::{BTreeMap, BTreeSet};

use cluster::Problem;
use heliograph::Delivery;

use super::rules::{CAMERAS, INBOXES, Item, Part, Revisions};
use crate::case::Outcome;

pub struct Arrival {
    item: Item,
    record: u64,
    place: u64,
    is_intact: bool,
}

impl Arrival {
    pub fn from_delivery(Delivery { head, bytes }: &Delivery) -> Result<Arrival, Problem> {
        let item = Item::named(&head.name).ok_or_else(|| Problem(format!("nobody sent {head:?}")))?;
        let is_intact = *bytes == item.bytes() && head.details.label("class") == Some(&item.class().to_string());
        Ok(Arrival { item, record: head.index.0, place: head.seq.0, is_intact })
    }
}

/// `arrivals` are in the order of `INBOXES`.
pub fn judge(outcome: &mut Outcome, images: u64, arrivals: &[Vec<Arrival>], revisions: &Revisions) {
    let findings = &mut outcome.findings;
    let mut came: BTreeMap<Item, (u64, BTreeSet<&str>)> = BTreeMap::new();
    for (inbox, arrivals) in INBOXES.into_iter().zip(arrivals) {
        findings.received += arrivals.len();
        findings.out_of_order += arrivals.windows(2).filter(|pair| pair[0].record > pair[1].record).count();
        for (place, arrival) in (1..).zip(arrivals) {
            let (record, inboxes) = came.entry(arrival.item).or_insert((arrival.record, BTreeSet::new()));
            findings.duplicates += usize::from(!inboxes.insert(inbox) || *record != arrival.record);
            findings.wrong_bytes += usize::from(!arrival.is_intact);
            findings.gaps += usize::from(arrival.place != place);
            if findings.wrong() > 0 {
                findings.first.get_or_insert_with(|| format!("{:?} at place {place} of {inbox}", arrival.item));
            }
        }
    }
    let mut used = BTreeSet::new();
    let mut last_of_camera = [0; CAMERAS as usize];
    let mut previous = 0; // the record that the next item must follow
    for item in (0..images).flat_map(Item::all_of) {
        let Some((record, inboxes)) = came.get(&item) else {
            findings.lost += 1;
            findings.first.get_or_insert_with(|| format!("{item:?} reached no inbox"));
            continue;
        };
        if item.part == Part::Image {
            previous = std::mem::replace(&mut last_of_camera[item.camera() as usize], *record);
        }
        let (revision, expected) = revisions.at(*record, item);
        used.insert(revision);
        findings.lost += expected.difference(inboxes).count();
        findings.unexpected += inboxes.difference(&expected).count();
        findings.out_of_order += usize::from(*record <= previous);
        if findings.wrong() > 0 {
            findings.first.get_or_insert_with(|| {
                format!("{item:?}, record {record} after {previous}, reached {inboxes:?}; revision {revision} says {expected:?}")
            });
        }
        previous = *record;
    }
    outcome.accepted += images as usize;
    outcome.notes.push(format!("{} images, crops and results went by {} revisions", came.len(), used.len()));
}
