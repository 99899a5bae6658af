//! Admits requests to forward images. The state checks each record again; the leader finds out why a session has
//! stopped.

use proto::history::{ForwardRecord, ForwardRequest, Forwarded};
use proto::ids::InboxSeq;
use proto::peer::LeaderReply;
use proto::pools::PLACES_MAX;
use proto::record::RecordBody;
use proto::refusal::Refusal;

use super::admission::Admitter;
use super::answers::answer;
use crate::group::state::FetchedDescriptions;
use crate::io::mutant::Mutant;
use crate::io::replies::{Rejection, ReplyTo};

impl Admitter<'_> {
    /// Proposes forwards for the first places that the session has not passed. A final `OpenSession` record then reports
    /// the progress, and the client asks again for the rest.
    pub(super) fn forward_images(
        &mut self,
        asker: ReplyTo,
        forwarding: ForwardRequest,
        is_repeat: bool,
    ) -> Result<(), Rejection> {
        let ForwardRequest { sender, key, name, inbox, mut places, receivers, is_send_only } = forwarding;
        let state = self.state;
        // A request is repeated while its records wait behind others. Each repetition would add as many again.
        if self.proposer.forwarders().any(|waiting| waiting == asker) {
            return Ok(());
        }
        let Some(mut forwarded) = state.sessions().forwarded_by(key) else {
            state.check_session(&sender, true)?;
            self.proposer.propose_progress(asker, sender, key);
            return Ok(());
        };
        if state.sessions().sender_of_key(key).is_some_and(|other| *other != *sender) {
            return Err(Rejection::new(Refusal::NotPermitted, "another sender uses this key for its images"));
        }
        let Forwarded { session, upto, .. } = forwarded;
        // This repetition has crossed its answer, after which the client asks for the rest itself.
        if is_repeat && places.first().is_some_and(|first| *first <= upto) {
            places.clear();
        }
        // Skip passed places first: the source of an accepted forward may be gone by now.
        places.retain(|place| {
            *place > upto || Mutant::SourceBeforeSession.is_planted() && state.source_at((inbox, *place)).is_none()
        });
        if let Some(&first) = places.first() {
            state.check_inbox(&name, inbox)?;
            // A place past the end must not be reported as missing: this leader may be deposed.
            if let Some(place) = places.last().filter(|place| Some(**place) > state.inboxes().last_of(inbox)) {
                return Err(Rejection::new(
                    Refusal::BadRequest,
                    format!("{name:?} has had no image at place {place} yet"),
                ));
            }

            forwarded.missing =
                places.iter().copied().filter(|&place| state.source_at((inbox, place)).is_none()).collect();
            if !forwarded.missing.is_empty() {
                answer(self.out, asker, LeaderReply::Forwarded(forwarded));
                return Ok(());
            }
            let mut forward = ForwardRecord {
                session,
                source: (inbox, first),
                previous: InboxSeq(0),
                receivers,
                is_send_only,
                order_keys: Vec::new(),
            };
            state.check_forward(&forward)?;
            if let Some(name) = self.proposer.remote_full.find(&forward.receivers, self.now.mono) {
                return Err(Rejection::new(
                    Refusal::NoSpace,
                    format!("too much waits for {name:?} in its cluster: it must receive some"),
                ));
            }
            // Replays share one batch, or heartbeats and new images would wait behind all of theirs.
            let share = PLACES_MAX.div_ceil(1 + self.proposer.forwarders().count());
            for place in places.into_iter().take(share) {
                forward.source.1 = place;
                match state.read(&FetchedDescriptions::new(), |reader| {
                    reader.order_keys_of(forward.source, &forward.receivers)
                }) {
                    Ok(order_keys) => forward.order_keys = order_keys,
                    Err(missing) => {
                        self.proposer.missing_descriptions.extend(missing);
                        if place == first {
                            return Err(Rejection::new(
                                Refusal::Busy,
                                "the leader is reading the images' keys; try again",
                            ));
                        }
                        break;
                    }
                }
                self.proposer.propose(None, RecordBody::Forward(forward.clone()));
                forward.previous = place;
            }
        }
        self.proposer.propose_progress(asker, sender, key);
        Ok(())
    }
}

#[cfg(test)]
#[path = "forwards_test.rs"]
mod tests;
