//! The part of the leader's desk for forwards. The state judges each record again; the leader finds out why a session has stopped.

use proto::error::Refusal;
use proto::history::{Forward, Forwarded, Forwarding};
use proto::ids::InboxSeq;
use proto::peer::LeaderAnswer;
use proto::record::RecordBody;

use super::admission::{LeaderDesk, answer};
use crate::group::leader::undecided::Asker;
use crate::seam::mutant::Mutant;

impl LeaderDesk<'_> {
    /// Proposes the places that the session has not passed. Opening it once more after them tells how far they have come.
    pub(super) fn forward_images(&mut self, asker: Asker, forwarding: Forwarding) -> Result<(), (Refusal, String)> {
        let Forwarding { sender, key, name, inbox, mut places, receivers, finishes } = forwarding;
        let state = self.state;
        let Some((session, upto)) = state.forwarded_by(key) else {
            state.check_session(&sender, true)?;
            self.admission.propose(Some(asker), RecordBody::OpenSession { sender, key });
            return Ok(());
        };
        if state.sender_of_key(key).is_some_and(|other| *other != *sender) {
            return Err((Refusal::NotPermitted, "another sender uses this key for its images".to_owned()));
        }
        // First: the source of an accepted forward may be gone by now.
        places.retain(|place| {
            *place > upto
                || Mutant::SourceBeforeSession.is_planted() && state.source_at((inbox, *place), finishes).is_none()
        });
        if let Some(&first) = places.first() {
            state.check_inbox(&name, inbox)?;
            // Such a place is not missing: this leader may be deposed.
            if let Some(place) = places.last().filter(|place| Some(**place) > state.last_of(inbox)) {
                return Err((Refusal::BadRequest, format!("{name:?} has had no image at place {place} yet")));
            }
            let mut forwarded = Forwarded::default();
            forwarded.session = session;
            forwarded.upto = upto;
            forwarded.missing =
                places.iter().copied().filter(|&place| state.source_at((inbox, place), finishes).is_none()).collect();
            if !forwarded.missing.is_empty() {
                answer(self.out, asker, LeaderAnswer::Forwarded(forwarded));
                return Ok(());
            }
            let mut forward = Forward { session, source: (inbox, first), previous: InboxSeq(0), receivers, finishes };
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
        self.admission.propose(Some(asker), RecordBody::OpenSession { sender, key });
        Ok(())
    }
}

#[cfg(all(test, feature = "mutants"))]
mod tests {
    use proto::checksum::session_key;
    use proto::history::HistoryAction;

    use super::*;
    use crate::group::state::Site;

    #[test]
    fn repeated_forward_is_not_missing_although_its_source_has_gone() {
        let mut site = Site::new();
        (0..2).for_each(|_| _ = site.send(&["a"]));
        assert!(site.forward("ops", "a", 1, "b"));
        site.change("a", HistoryAction::DeleteWaiting { upto: InboxSeq(2) });
        let is_missing = |place| {
            let forwarding = Forwarding {
                sender: "ops".into(),
                key: session_key("ops", ""),
                name: "a".into(),
                inbox: site.id("a"),
                places: vec![InboxSeq(place)],
                receivers: vec!["b".into()],
                finishes: false,
            };
            let mut desk = LeaderDesk {
                admission: &mut Default::default(),
                state: &site.state,
                now: Default::default(),
                out: &mut Vec::new(),
            };
            assert_eq!(desk.forward_images(Default::default(), forwarding), Ok(()));
            !desk.out.is_empty()
        };
        assert!(!is_missing(1) && is_missing(2));
        assert!(Mutant::SourceBeforeSession.while_planted(|| is_missing(1)));
    }
}
