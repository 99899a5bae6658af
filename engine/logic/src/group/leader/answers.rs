//! The leader's answers. Those that accept images wait until a whole batch of entries is applied, and share a message.

use proto::ids::{CoreAddress, Holder, LogIndex};
use proto::intent_batches::{AcceptedBatch, BATCH_IMAGES_MAX};
use proto::peer::{Lane, LeaderReply, PeerMessage};
use proto::refusal::Refusal;

use crate::group::consensus::RoutedRequest;
use crate::group::state::State;
use crate::io::events::Effect;
use crate::io::replies::ReplyTo;
use crate::io::small_map::SmallMap;

pub(super) fn answer(out: &mut Vec<Effect>, asker: ReplyTo, body: LeaderReply) {
    let ReplyTo { core: to, request } = asker;
    send(out, to, PeerMessage::Reply { request, body });
}

pub(super) fn refuse(out: &mut Vec<Effect>, asker: ReplyTo, refusal: Refusal, text: &str) {
    answer(out, asker, LeaderReply::Refused { refusal, text: text.to_owned() });
}

/// Refuses a request, or each image of a batch.
pub(crate) fn refuse_all(out: &mut Vec<Effect>, request: &RoutedRequest, refusal: Refusal, text: &str) {
    for number in request.body.requests(request.request) {
        refuse(out, ReplyTo { core: request.origin, request: number }, refusal, text);
    }
}

fn send(out: &mut Vec<Effect>, to: CoreAddress, message: PeerMessage) {
    out.push(Effect::Send { to, lane: Lane::Control, message, body: None });
}

/// Acceptances that have not been sent yet, by ingest.
#[derive(Debug, Default)]
pub(crate) struct Acceptances(SmallMap<CoreAddress, Vec<AcceptedBatch>>);

impl Acceptances {
    /// Notes that the record at `index` has accepted an image.
    pub(super) fn add(&mut self, state: &State, asker: ReplyTo, index: LogIndex, holders: &[Holder]) {
        let ReplyTo { core: to, request } = asker;
        let timeline = state.timelines().id_at(index);
        let messages = self.0.entry(to).or_default();
        if messages.last().is_none_or(|last| last.timeline != timeline || last.images.len() == BATCH_IMAGES_MAX) {
            messages.push(AcceptedBatch { timeline, ..AcceptedBatch::default() });
        }
        messages.last_mut().expect("there is one now").push(request, index, holders);
    }

    /// Answers about an image whose record was just applied: with the others if possible, and otherwise at once.
    pub(super) fn answer(&mut self, out: &mut Vec<Effect>, state: &State, asker: ReplyTo, body: LeaderReply) {
        match body {
            LeaderReply::Ready { index, holders, full, .. } if full.is_empty() => {
                self.add(state, asker, index, &holders);
            }
            other => answer(out, asker, other),
        }
    }

    /// Sends the queued acceptances.
    pub fn flush(&mut self, out: &mut Vec<Effect>) {
        for (to, messages) in std::mem::take(&mut self.0) {
            for accepted in messages {
                send(out, to, PeerMessage::AcceptedBatch(accepted));
            }
        }
    }
}
