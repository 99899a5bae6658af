//! The leader's answers. Those that accept images wait until a whole batch of entries is applied, and share a message.

use proto::error::Refusal;
use proto::ids::{Address, Holder, LogIndex, RequestId};
use proto::peer::{Lane, LeaderAnswer, PeerMessage};
use proto::runs::{Accepted, BATCH_IMAGES_MAX};

use crate::group::consensus::Request;
use crate::group::state::State;
use crate::seam::io::Effect;
use crate::seam::small_map::SmallMap;

/// Who waits for an answer.
pub(super) type Asker = (Address, RequestId);

pub(super) fn answer(out: &mut Vec<Effect>, (to, request): Asker, body: LeaderAnswer) {
    send(out, to, PeerMessage::Answer { request, body });
}

pub(super) fn refuse(out: &mut Vec<Effect>, asker: Asker, refusal: Refusal, text: &str) {
    answer(out, asker, LeaderAnswer::Refused { refusal, text: text.to_owned() });
}

/// Refuses a request, or each image of a batch.
pub(crate) fn refuse_all(out: &mut Vec<Effect>, request: &Request, refusal: Refusal, text: &str) {
    for number in request.body.requests(request.request) {
        refuse(out, (request.origin, number), refusal, text);
    }
}

fn send(out: &mut Vec<Effect>, to: Address, message: PeerMessage) {
    out.push(Effect::Send { to, lane: Lane::Control, message, body: None });
}

/// The accepted images that their ingests were not told yet.
#[derive(Debug, Default)]
pub(crate) struct Acceptances(SmallMap<Address, Vec<Accepted>>);

impl Acceptances {
    /// Notes that the record at `index` has accepted an image.
    pub(super) fn add(&mut self, state: &State, (to, request): Asker, index: LogIndex, holders: &[Holder]) {
        let (timeline, messages) = (state.timelines().id_at(index), self.0.entry(to).or_default());
        if messages.last().is_none_or(|last| last.timeline != timeline || last.images.len() == BATCH_IMAGES_MAX) {
            messages.push(Accepted { timeline, ..Accepted::default() });
        }
        messages.last_mut().expect("there is one now").push(request, index, holders);
    }

    /// Answers about an image whose record was just applied: with the others if possible, and otherwise at once.
    pub(super) fn answer(&mut self, out: &mut Vec<Effect>, state: &State, asker: Asker, body: LeaderAnswer) {
        match body {
            LeaderAnswer::Ready { index, holders, full, .. } if full.is_empty() => {
                self.add(state, asker, index, &holders);
            }
            other => answer(out, asker, other),
        }
    }

    /// Sends what was gathered.
    pub fn tell(&mut self, out: &mut Vec<Effect>) {
        for (to, messages) in std::mem::take(&mut self.0) {
            messages.into_iter().for_each(|accepted| send(out, to, PeerMessage::Accepted(accepted)));
        }
    }
}
