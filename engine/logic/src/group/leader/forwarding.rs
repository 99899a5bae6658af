//! The part of the leader's desk for forwards. The state judges each record again; the leader finds out why a session has stopped.

use proto::error::Refusal;
use proto::history::{Forward, Forwarded, Forwarding};
use proto::ids::InboxSeq;
use proto::peer::LeaderAnswer;
use proto::record::RecordBody;

use super::admission::LeaderDesk;
use super::answers::{Asker, answer};
use crate::seam::mutant::Mutant;

impl LeaderDesk<'_> {
    /// Proposes the places that the session has not passed. Opening it once more after them tells how far they have come.
    pub(super) fn forward_images(&mut self, asker: Asker, forwarding: Forwarding) -> Result<(), (Refusal, String)> {
        let Forwarding { sender, key, name, inbox, mut places, receivers, is_guest } = forwarding;
        let state = self.state;
        let Some(mut forwarded) = state.sessions().forwarded_by(key) else {
            state.check_session(&sender, true)?;
            self.admission.propose_progress(asker, sender, key);
            return Ok(());
        };
        if state.sessions().sender_of_key(key).is_some_and(|other| *other != *sender) {
            return Err((Refusal::NotPermitted, "another sender uses this key for its images".to_owned()));
        }
        let Forwarded { session, upto, .. } = forwarded;
        // First: the source of an accepted forward may be gone by now.
        places.retain(|place| {
            *place > upto || Mutant::SourceBeforeSession.is_planted() && state.source_at((inbox, *place)).is_none()
        });
        if let Some(&first) = places.first() {
            state.check_inbox(&name, inbox)?;
            // Such a place is not missing: this leader may be deposed.
            if let Some(place) = places.last().filter(|place| Some(**place) > state.inboxes().last_of(inbox)) {
                return Err((Refusal::BadRequest, format!("{name:?} has had no image at place {place} yet")));
            }

            forwarded.missing =
                places.iter().copied().filter(|&place| state.source_at((inbox, place)).is_none()).collect();
            if !forwarded.missing.is_empty() {
                answer(self.out, asker, LeaderAnswer::Forwarded(forwarded));
                return Ok(());
            }
            let mut forward = Forward { session, source: (inbox, first), previous: InboxSeq(0), receivers, is_guest };
            state.judge_forward(&forward)?;
            if let Some(name) = self.admission.full_there.find(&forward.receivers, self.now.mono_us) {
                return Err((
                    Refusal::NoSpace,
                    format!("too much waits for {name:?} in its cluster: it must receive some"),
                ));
            }
            for place in places {
                forward.source.1 = place;
                self.admission.propose(None, RecordBody::Forward(forward.clone()));
                forward.previous = place;
            }
        }
        self.admission.propose_progress(asker, sender, key);
        Ok(())
    }
}

#[cfg(test)]
#[path = "forwarding_test.rs"]
mod tests;
