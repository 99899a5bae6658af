//! From the names that a sender gives to the inboxes that get its image. The leader chooses; applying only checks that no route has
//! changed since.

use std::borrow::Cow;

use proto::error::Refusal;
use proto::ids::InboxId;
use proto::limits::RECEIVERS_MAX;
use proto::links::is_outbox;
use proto::peer::Intent;
use proto::record::Ready;
use proto::routes::{RULES_MAX, Routed, TEXT_OF_UNROUTED};

use super::State;
use super::links::sender_of;
use crate::seam::mutant::Mutant;

/// Who gets an image.
#[derive(Clone, Debug)]
pub struct Addressed<'a> {
    /// The receivers, without routes.
    pub names: Cow<'a, [String]>,
    /// For `Ready::receivers`.
    pub inboxes: Vec<InboxId>,
    /// For `Ready::routed`.
    pub routed: Option<Box<Routed>>,
}

impl Addressed<'_> {
    /// For `State::address_again`, if routes have chosen.
    pub fn into_choice(self) -> Option<Addressed<'static>> {
        Some(Addressed { routed: Some(self.routed?), names: self.names.into_owned().into(), inboxes: Vec::new() })
    }
}

impl State {
    /// All receivers of an image, or why none gets it.
    pub fn address<'a>(&self, intent: &'a Intent) -> Result<Addressed<'a>, (Refusal, String)> {
        self.address_again(intent, None)
    }

    /// The same. It spares the rules if they are still those that made an `earlier` choice.
    pub fn address_again<'a>(
        &self,
        intent: &'a Intent,
        earlier: Option<&Addressed<'static>>,
    ) -> Result<Addressed<'a>, (Refusal, String)> {
        // First, since the receivers that have it may be full by now.
        if intent.as_output().and_then(|output| self.fault_of_output(&output)) == Some(Refusal::Repeated) {
            return Err((Refusal::Repeated, "an output with this number was accepted before".to_owned()));
        }
        let mut addressed = match earlier {
            Some(earlier @ Addressed { routed: Some(routed), .. }) if routed.revision == self.routes.revision => {
                earlier.clone()
            }
            _ => self.resolve(intent)?,
        };
        let input = intent.input.as_deref();
        let seals = match input.filter(|_| intent.passes) {
            Some(input) => self.seals_to_share(&input.name, &addressed.names)?,
            None => intent.seals,
        };
        let image = (intent.fingerprint.length, intent.finishes());
        if Mutant::FullTargetSkipped.is_planted() && addressed.routed.is_some() && addressed.names.len() > 1 {
            let is_full =
                |name| self.inboxes_for(intent.image.session, std::slice::from_ref(name), image, seals).is_err();
            addressed
                .names
                .iter()
                .position(is_full)
                .into_iter()
                .for_each(|at| drop(addressed.names.to_mut().remove(at)));
        }
        addressed.inboxes = self.inboxes_for(intent.image.session, &addressed.names, image, seals)?;
        Ok(addressed)
    }

    /// Whether the routes are still those by which the leader made this record. Its inboxes must exist.
    pub(super) fn is_routed_as_now(&self, record: &Ready) -> bool {
        match &record.routed {
            Some(routed) => routed.revision == self.routes.revision || Mutant::OutdatedRoute.is_planted(),
            None if self.routes.all.is_empty() || Mutant::TakeOverLags.is_planted() => true,
            None => self.names_given(record).all(|name| !self.routes.all.contains_key(name)),
        }
    }

    /// The names that the sender gave, by which its retries are known. The record's inboxes must exist.
    pub(super) fn names_given<'a>(&'a self, record: &'a Ready) -> impl Iterator<Item = &'a str> {
        let (names, inboxes) = match record.routed.as_ref().filter(|_| !Mutant::RetryByTargets.is_planted()) {
            Some(routed) => (&routed.names[..], &[][..]),
            None => (&[][..], &record.receivers[..]),
        };
        let direct = inboxes.iter().map(|inbox| &*self.inboxes[inbox].name).filter(|name| !is_outbox(name));
        names.iter().map(String::as_str).chain(direct)
    }

    /// Replaces routes by their targets.
    fn resolve<'a>(&self, intent: &'a Intent) -> Result<Addressed<'a>, (Refusal, String)> {
        let routes = self.routes();
        if !intent.receivers.iter().any(|name| routes.contains_key(name)) {
            return Ok(Addressed { names: Cow::Borrowed(&intent.receivers), inboxes: Vec::new(), routed: None });
        }
        if intent.seals != 0 {
            return Err((Refusal::WrongSeal, "a route takes no sealed images: send them to their inboxes".to_owned()));
        }
        let sender = self.sessions.get(intent.image.session).map(|session| session.sender).unwrap_or_default();
        let sender = self.shown_sender(&sender_of(&sender, intent.origin.as_ref()));
        let refused = |why: String| Err((Refusal::BadRequest, format!("{TEXT_OF_UNROUTED}: {why}")));
        let mut names: Vec<String> = Vec::new();
        let mut matched = Vec::new();
        for (position, name) in intent.receivers.iter().enumerate() {
            let mut targets = vec![name.as_str()];
            if let Some(route) = routes.get(name) {
                let choice = route.choose(&sender, &intent.description);
                if choice.targets.is_empty() {
                    return refused(format!(
                        "no rule of {name:?} matches it; `helio route add {name} --default --to INBOX` takes such images"
                    ));
                }
                if let Some(input) = intent
                    .input
                    .as_ref()
                    .filter(|input| intent.output == 0 && choice.targets.contains(&input.name.as_str()))
                {
                    return refused(format!(
                        "{name:?} leads this result back into its pool {:?}; send results to another route, which `helio route add` makes",
                        input.name
                    ));
                }
                matched.extend(choice.rules.iter().map(|rule| (position * RULES_MAX + rule) as u64));
                targets = choice.targets;
            }
            targets.retain(|target| !names.iter().any(|known| known == target));
            names.extend(targets.into_iter().map(str::to_owned));
            if names.len().max(matched.len()) > RECEIVERS_MAX {
                return refused(format!(
                    "it matches more than {RECEIVERS_MAX} rules or inboxes; send it to fewer routes"
                ));
            }
        }
        let routed = Routed { revision: self.routes.revision, names: intent.receivers.clone(), matched };
        Ok(Addressed { names: names.into(), inboxes: Vec::new(), routed: Some(routed.into()) })
    }
}
