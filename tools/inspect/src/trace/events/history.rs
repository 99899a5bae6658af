//! Traces retention, forwards and erasure: how long the image stays after it was received, and who shares its bytes.

use logic::group::state::{ApplyOutcome, ApplyRule, StoredImage, returned_image_id};
use proto::history::{ForwardRecord, HistoryAction, HistoryChange};
use proto::ids::{ImageId, InboxId, InboxSeq, LogIndex};

use super::{EventKind, ImageSummary, ImageTrace, LogLocation, OpenRecord, TracedReceiver};
use crate::log::id_of_forward;

impl ImageTrace {
    pub(super) fn on_forward(&mut self, at: &LogLocation, forward: &ForwardRecord) {
        self.on_shared(at, id_of_forward(forward), forward.source, &forward.receivers);
    }

    /// If this record counts, it makes `image` of the bytes at `source`.
    fn on_shared(&mut self, at: &LogLocation, image: ImageId, source: (InboxId, InboxSeq), receivers: &[String]) {
        let is_own = image == self.image;
        match self.row_at(at) {
            Some(row) if is_own => {
                let description = Some(row.item.description.clone()).filter(|known| !known.name().is_empty());
                self.summary = Some(ImageSummary { description, fingerprint: row.item.fingerprint });
                self.sender.get_or_insert_with(|| row.item.sender.to_string());
                self.open.push(self.open_of(&row));
                self.emit_row(at, &row);
            }
            Some(row) if self.original_of(&row) == self.image || self.has_place(source) => {
                self.emit(at, self.forwarded(&row));
            }
            None if is_own => {
                let source = self.receivers_at(&[source]).remove(0);
                let receivers = receivers.to_vec();
                self.emit(at, EventKind::ForwardProposed { source, receivers, is_ignored: !self.is_state_unknown() });
            }
            _ => {}
        }
    }

    /// A worker has passed on some image, which may have the bytes of this one.
    pub(super) fn on_other_passed(&mut self, at: &LogLocation) {
        if let Some(row) = self.row_at(at).filter(|row| self.original_of(row) == self.image) {
            self.emit(at, self.forwarded(&row));
        }
    }

    pub(super) fn row_at(&self, at: &LogLocation) -> Option<StoredImage> {
        self.state.as_ref()?.stored_image(LogIndex(at.index))
    }

    pub(super) fn on_history(&mut self, at: &LogLocation, change: &HistoryChange, outcome: Option<ApplyOutcome>) {
        if matches!(outcome, Some(ApplyOutcome::Inbox(Err(_), _))) {
            return;
        }
        if let HistoryAction::Undo { place, result, .. } = change.body {
            let returned = returned_image_id(LogIndex(at.index), place);
            self.on_shared(at, returned, (change.inbox, place), std::slice::from_ref(&change.name));
            if result == Some(self.image) && self.is_state_unknown() {
                self.notes.push(format!("entry {} asks to withdraw it: its effect is not known", at.index));
            } else if result == Some(self.image) && self.row_at(at).is_some() {
                self.end_with(at, EventKind::Withdrawn);
            }
            return;
        }
        let named = change.erased();
        if change.name.is_empty() {
            let is_own = |original| original == self.image || self.open.iter().any(|open| open.original == original);
            // What a worker made at the last moment goes with its input, and is not named.
            let freed = outcome.iter().filter(|_| !named.is_empty()).flat_map(ApplyOutcome::freed);
            let freed = freed.filter(|freed| !freed.holders.is_empty()).map(|freed| freed.image);
            if named.iter().map(|named| named.image).chain(freed).any(is_own) {
                self.end_with(at, EventKind::Erased { receiver: None });
            }
        } else if let Some(open) =
            self.open.iter_mut().find(|open| named.iter().any(|named| named.record.0 == open.index))
        {
            let is_there = |receiver: &mut TracedReceiver| receiver.inbox == change.inbox;
            let receiver = open.waiting.extract_if(.., is_there).chain(open.retained.extract_if(.., is_there)).next();
            if receiver.is_some() {
                self.emit(at, EventKind::Erased { receiver });
            }
        }
    }

    /// Emits the events for entering and leaving history, and for when nobody waits or needs the bytes any more.
    pub(super) fn emit_retention(&mut self, at: &LogLocation) {
        let state = self.state.as_ref();
        self.has_history = state.map_or(self.has_history, |state| ApplyRule::SizedDefaults.applies_in(state.enabled()));
        let mut events = Vec::new();
        self.open.retain_mut(|open| {
            if let Some(state) = state {
                let is_retained =
                    |at: &TracedReceiver| at.seq.is_some_and(|place| state.history().is_retained(at.inbox, place));
                events.extend(
                    open.retained.extract_if(.., |at| !is_retained(at)).map(|receiver| EventKind::Trimmed { receiver }),
                );
                for receiver in &open.receivers {
                    if is_retained(receiver) && !open.retained.contains(receiver) {
                        open.retained.push(receiver.clone());
                        events.push(EventKind::Retained { receiver: receiver.clone() });
                    }
                }
            }
            if !open.waiting.is_empty() {
                return true;
            }
            let ready = open.index;
            let is_kept = state.map_or(self.has_history, |state| state.images().holders_of(LogIndex(ready)).is_some());
            if !std::mem::replace(&mut open.is_over, true) {
                events.push(EventKind::Freed { ready, holders: open.holders.clone(), is_kept });
            } else if !is_kept {
                events.push(EventKind::Removed { ready, holders: open.holders.clone() });
            }
            is_kept
        });
        for kind in events {
            self.emit(at, kind);
        }
    }

    /// Emits what a row of the image says beside its places: erasure and forwards.
    pub(super) fn emit_row(&mut self, at: &LogLocation, row: &StoredImage) {
        if row.is_erased {
            return self.end_with(
                at,
                if row.is_withdrawn { EventKind::Withdrawn } else { EventKind::Erased { receiver: None } },
            );
        }
        if row.owner != row.item.index {
            self.emit(at, EventKind::Forward { original: self.original_of(row), receivers: self.receivers_of(row) });
        }
        let forwards = self.state.iter().flat_map(|state| state.stored_forwards(row.item.index));
        let events: Vec<EventKind> = forwards.map(|forward| self.forwarded(&forward)).collect();
        for kind in events {
            self.emit(at, kind);
        }
    }

    pub(super) fn open_of(&self, row: &StoredImage) -> OpenRecord {
        OpenRecord {
            index: row.item.index.0,
            original: self.original_of(row),
            holders: row.item.holders.clone(),
            receivers: self.receivers_of(row),
            waiting: self.receivers_at(&row.waiting),
            is_over: row.waiting.is_empty(),
            ..OpenRecord::default()
        }
    }

    pub(super) fn receivers_at(&self, places: &[(InboxId, InboxSeq)]) -> Vec<TracedReceiver> {
        places
            .iter()
            .map(|&(inbox, place)| TracedReceiver { inbox, name: self.name_of(inbox), seq: Some(place) })
            .collect()
    }

    fn end_with(&mut self, at: &LogLocation, end: EventKind) {
        self.open.clear();
        if self.events.iter().all(|event| event.kind != end) {
            self.emit(at, end);
        }
    }

    fn has_place(&self, (inbox, place): (InboxId, InboxSeq)) -> bool {
        self.open.iter().flat_map(|open| &open.receivers).any(|at| at.inbox == inbox && at.seq == Some(place))
    }

    fn forwarded(&self, row: &StoredImage) -> EventKind {
        EventKind::Forwarded { image: row.item.image, receivers: self.receivers_of(row) }
    }

    fn receivers_of(&self, row: &StoredImage) -> Vec<TracedReceiver> {
        row.item.receivers.iter().map(|&inbox| self.receiver(inbox, row.item.index.0)).collect()
    }

    pub(super) fn original_of(&self, row: &StoredImage) -> ImageId {
        self.state
            .as_ref()
            .and_then(|state| state.images().image_at(row.owner))
            .map_or(row.item.image, |(image, _)| image)
    }
}
