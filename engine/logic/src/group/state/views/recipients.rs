//! Resolves the names that a sender gives, through routes and links, to the inboxes that get the image. The leader
//! resolves them; applying the record only checks that no route has changed since.

use std::borrow::Cow;
use std::sync::Arc;

use proto::checksum::crc64;
use proto::description::Description;
use proto::grants::Grant;
use proto::history::ForwardRecord;
use proto::ids::{Fingerprint, InboxId, LogIndex, SessionId};
use proto::key_order::{order_key_hash, order_key_of};
use proto::limits::RECEIVERS_MAX;
use proto::links::{inbox_for, is_outbox, is_remote, link_of};
use proto::peer::Intent;
use proto::reasons::Reason;
use proto::record::{OutputRef, Ready};
use proto::refusal::Refusal;
use proto::remedies;
use proto::routes::{RULES_MAX, Route, Routed};
use proto::seals::digest;

use super::missed;
use crate::group::state::routing::sender_of;
use crate::group::state::sessions::content_checksum;
use crate::group::state::shared::{ApplyRule, InboxPlace};
use crate::group::state::{State, mutants};
use crate::io::mutant::Mutant;
use crate::io::replies::Rejection;

/// Who gets an image.
#[derive(Clone, Debug)]
pub struct Recipients<'a> {
    /// The receivers, without routes.
    pub names: Cow<'a, [String]>,
    /// For `Ready::receivers`.
    pub inboxes: Vec<InboxId>,
    /// For `Ready::routed`.
    pub routed: Option<Box<Routed>>,
}

impl Recipients<'_> {
    /// For `State::resolve_recipients_again`, if routes have chosen.
    pub fn into_choice(self) -> Option<Recipients<'static>> {
        Some(Recipients { routed: Some(self.routed?), names: self.names.into_owned().into(), inboxes: Vec::new() })
    }
}

impl State {
    /// The hash of an image's key in an inbox; 0 unless that is an ordered pool.
    pub(crate) fn order_key_in(&self, inbox: InboxId, sender: &Arc<str>, description: &Description) -> u64 {
        let Some(order_by) = self.inboxes.order_of(inbox) else { return 0 };
        order_key_hash(order_key_of(order_by, &self.links.shown_sender(sender), description.details()))
    }

    /// All receivers of an image, or why none gets it.
    pub fn resolve_recipients<'a>(&self, intent: &'a Intent) -> Result<Recipients<'a>, Rejection> {
        self.resolve_recipients_again(intent, None)
    }

    /// As `resolve_recipients`, but reuses the `earlier` choice if no route has changed since.
    pub fn resolve_recipients_again<'a>(
        &self,
        intent: &'a Intent,
        earlier: Option<&Recipients<'static>>,
    ) -> Result<Recipients<'a>, Rejection> {
        // Check for a repeated output first, since the receivers that got it may be full by now.
        if let Some(output) = intent.as_output() {
            let names = intent.receivers.iter().map(String::as_str);
            let content = self.output_checksum(intent.fingerprint, &intent.description, names);
            if self.output_refusal(&output, content) == Some(Refusal::Repeated) {
                return Err(Rejection::new(Refusal::Repeated, "this output was accepted before"));
            }
        }
        let mut recipients = match earlier {
            Some(earlier @ Recipients { routed: Some(routed), .. }) if routed.revision == self.routes.revision() => {
                earlier.clone()
            }
            _ => self.resolve(intent)?,
        };
        let input = intent.input.as_deref();
        let seals = match input {
            Some(input) if intent.reuses_input => self.seals_to_share(&input.name, &recipients.names)?,
            _ => intent.seals,
        };
        let length = intent.fingerprint.length;
        let finished = intent.finishes();
        if Mutant::FullTargetSkipped.is_planted() && recipients.routed.is_some() {
            let fits = |name: &[String]| self.inboxes_for(intent.image.session, name, length, finished, seals).is_ok();
            mutants::skip_full_target(recipients.names.to_mut(), fits);
        }
        recipients.inboxes = self.inboxes_for(intent.image.session, &recipients.names, length, finished, seals)?;
        Ok(recipients)
    }

    /// The source of a forward and the inboxes that it names, or why it does not count now.
    pub fn check_forward(&self, forward: &ForwardRecord) -> Result<(LogIndex, Vec<InboxId>), Rejection> {
        let ForwardRecord { session, source, ref receivers, .. } = *forward;
        let record = self.source_at(source).ok_or_else(|| Rejection::new(Refusal::NotWaiting, "the image is gone"))?;
        let name = &self.inboxes.at(source.0).name;
        let length = self.images.length_of(record);
        let seals = self.seals_to_share(name, receivers)?;
        for receiver in receivers {
            // If a route has the receiver's name, a replay still reaches only the inbox. That bypasses the route, which
            // only an administrator may do, or a replay from that same inbox.
            if forward.is_send_only && receiver != &**name {
                self.check_replay_target(&self.sessions.sender_of(session), receiver)?;
            }
            let inbox = self
                .inboxes
                .id_of(receiver)
                .ok_or_else(|| Rejection::new(Refusal::UnknownReceiver, self.no_inbox_text(receiver)))?;
            // Old images must not push unread ones out of an inbox that drops its oldest.
            if let Some(rejection) = self.why_full(inbox, length, None) {
                return Err(rejection);
            }
        }
        Ok((record, self.inboxes_for(session, receivers, length, None, seals)?))
    }

    /// Whether a key may ask what this target of that route has missed.
    pub fn check_missed(&self, route: &str, target: &str, grant: Option<&Grant>) -> Result<(), Rejection> {
        missed::check_missed(self, route, target, grant)
    }

    /// A replay reads no descriptions. So it may only go where the rules would lead any image of its sender.
    fn check_replay_target(&self, sender: &str, receiver: &str) -> Result<(), Rejection> {
        let route = self.routes.rules().get(receiver);
        if self.inboxes.id_of(receiver).is_none() || route.is_none_or(|route| route.always_routes_to(sender, receiver))
        {
            return Ok(());
        }
        let text = remedies::replay_bypasses_route(receiver, sender);
        Err(Rejection::new(Refusal::NotPermitted, text))
    }

    /// Receivers for whom no more images should come over a link, if the session is that of one.
    pub fn full_receivers(&self, session: SessionId, receivers: &[String]) -> Vec<String> {
        if !self.sessions.is_link_session(session) {
            return Vec::new();
        }
        let is_full =
            |name: &str| self.inboxes.id_of(name).is_some_and(|inbox| self.check_capacity(inbox, 0, None).is_err());
        // The other cluster does not know the rules, so a route counts as full if any of its targets is.
        let has_full = |name: &&String| {
            self.routes.rules().get(*name).map_or_else(|| is_full(name), |route| route.targets().any(is_full))
        };
        receivers.iter().filter(has_full).cloned().collect()
    }

    /// The id that senders know a name by: its route's, or else its inbox's.
    pub fn id_for_senders(&self, name: &str) -> Option<InboxId> {
        self.routes.all().get(name).map(|status| status.id).or_else(|| self.inboxes.id_of(name))
    }

    /// Whether the name still has this inbox.
    pub fn check_inbox(&self, name: &str, inbox: InboxId) -> Result<(), Rejection> {
        let text = match self.inboxes.id_of(name) {
            Some(found) if found == inbox => return Ok(()),
            Some(_) => format!("{name:?} was registered anew, and has another inbox now"),
            None => self.no_inbox_text(name),
        };
        Err(Rejection::new(Refusal::UnknownReceiver, text))
    }

    /// Why no inbox has this name, with the remedy.
    pub fn no_inbox_text(&self, name: &str) -> String {
        if self.routes.contains(name) { remedies::is_a_route(name) } else { remedies::unknown_receiver(name) }
    }

    /// Whether the routes are still those by which the leader made this record. Its inboxes must exist.
    // A record without routes lapses when a route takes one of its names. Otherwise a new consumer would miss the
    // images that were under way.
    pub(crate) fn has_current_routes(&self, record: &Ready) -> bool {
        match &record.routed {
            Some(routed) => routed.revision == self.routes.revision() || Mutant::OutdatedRoute.is_planted(),
            None if self.routes.all().is_empty() || Mutant::TakeOverLags.is_planted() => true,
            None => self.names_given(record).all(|name| !self.routes.contains(name)),
        }
    }

    /// The names that the sender gave, by which its retries are known. The record's inboxes must exist.
    pub(crate) fn names_given<'a>(&'a self, record: &'a Ready) -> impl Iterator<Item = &'a str> {
        let (names, inboxes) = match &record.routed {
            Some(routed) if !Mutant::RetryByTargets.is_planted() => (&routed.names[..], &[][..]),
            _ => (&[][..], &record.receivers[..]),
        };
        let direct = inboxes.iter().map(|inbox| &*self.inboxes.at(*inbox).name).filter(|name| !is_outbox(name));
        names.iter().map(String::as_str).chain(direct)
    }

    /// What tells two outputs of one number apart: bytes, description, and the names that the worker gave as receivers.
    /// `None` while the cluster goes by the number alone.
    pub(crate) fn output_checksum<'a>(
        &self,
        fingerprint: Fingerprint,
        description: &'a Description,
        names: impl Iterator<Item = &'a str>,
    ) -> Option<u64> {
        if !ApplyRule::OutputContents.applies_in(self.enabled()) {
            return None;
        }
        let content_type = crc64(description.details().content_type().unwrap_or_default().as_bytes());
        let parts =
            [fingerprint.length, fingerprint.checksum, content_type, content_checksum(description, names, None)];
        Some(crc64(parts.map(u64::to_le_bytes).as_flattened()))
    }

    /// Why an output with this `output_checksum` is refused. No number counts before the one below it.
    pub(crate) fn output_refusal(&self, output: &OutputRef, content: Option<u64>) -> Option<Refusal> {
        let Some(out) = self.leases.get(output.input).filter(|out| !self.images.is_erased(out.record)) else {
            return Some(Refusal::NotWaiting);
        };
        if output.number > out.outputs {
            return if output.number - out.outputs > 1 { Some(Refusal::Withdrawn) } else { None };
        }
        if content.is_none_or(|content| self.leases.has_output(output, content)) {
            Some(Refusal::Repeated)
        } else {
            None
        }
    }

    /// Replaces routes by their targets.
    fn resolve<'a>(&self, intent: &'a Intent) -> Result<Recipients<'a>, Rejection> {
        let routes = self.routes.rules();
        if !intent.receivers.iter().any(|name| routes.contains_key(name)) {
            return Ok(Recipients { names: Cow::Borrowed(&intent.receivers), inboxes: Vec::new(), routed: None });
        }
        if intent.seals != 0 {
            return Err(Rejection::new(
                Refusal::WrongSeal,
                "a route takes no sealed images: send them to their inboxes",
            ));
        }
        let sender = self.sessions.sender_of(intent.image.session);
        let sender = self.links.shown_sender(&sender_of(&sender, intent.origin.as_ref()));
        let refused = |why: String| Err(Rejection::new(Refusal::BadRequest, format!("{}: {why}", Reason::Unrouted)));
        let mut names: Vec<String> = Vec::new();
        let mut matched = Vec::new();
        let mut case_misses = Vec::new();
        for (position, name) in intent.receivers.iter().enumerate() {
            let mut targets = vec![name.as_str()];
            if let Some(route) = routes.get(name) {
                let choice = route.choose_in(self.enabled(), &sender, &intent.description);
                if choice.targets.is_empty() {
                    return refused(unmatched_route_text(route, &sender, &choice.case_misses));
                }
                if let Some(input) = intent
                    .input
                    .as_ref()
                    .filter(|input| intent.output == 0 && choice.targets.contains(&input.name.as_str()))
                {
                    return refused(remedies::result_returns_to_pool(name, &input.name));
                }
                let code_of = |rule: &usize| (position * RULES_MAX + rule) as u64;
                matched.extend(choice.rules.iter().map(code_of));
                case_misses.extend(choice.case_misses.iter().map(code_of));
                case_misses.truncate(RECEIVERS_MAX);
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
        let routed = Routed { revision: self.routes.revision(), names: intent.receivers.clone(), matched, case_misses };
        Ok(Recipients { names: names.into(), inboxes: Vec::new(), routed: Some(routed.into()) })
    }

    /// The inboxes that a `Ready` record names for an image of `session`: those of the receivers in their order, then
    /// the outboxes in which it waits for clients of other clusters. Or why it is refused.
    pub(crate) fn inboxes_for(
        &self,
        session: SessionId,
        receivers: &[String],
        length: u64,
        input: Option<InboxPlace>,
        seals: u64,
    ) -> Result<Vec<InboxId>, Rejection> {
        self.check_memory(input)?;
        // An image that came over a link is always accepted: its own cluster has accepted it already.
        let is_of_link = self.sessions.is_link_session(session);
        let mut inboxes = Vec::with_capacity(receivers.len());
        let mut outboxes = Vec::new();
        for receiver in receivers {
            self.links.check(receiver, length)?;
            let inbox = self.inboxes.id_of(receiver).ok_or_else(|| unknown(receiver))?;
            if !is_of_link {
                self.check_capacity(inbox, length, input)?;
            }
            inboxes.push(inbox);
            if link_of(receiver).is_some() {
                let outbox = self.outbox_for(session, receiver)?;
                if !outboxes.contains(&outbox) {
                    outboxes.push(outbox);
                }
            }
        }
        if !is_of_link {
            self.check_seals(receivers, &inboxes, seals)?;
        }
        inboxes.append(&mut outboxes);
        if Mutant::ForwardArrivals.is_planted() && is_of_link {
            inboxes.extend(mutants::inboxes_over_all_links(self, receivers));
        }
        Ok(inboxes)
    }

    fn outbox_for(&self, session: SessionId, receiver: &str) -> Result<InboxId, Rejection> {
        let name = inbox_for(receiver, &self.sessions.sender_of(session));
        let outbox = self.inboxes.id_of(&name).ok_or_else(|| unknown(receiver))?;
        let limit = self.cluster.outbox_images_max();
        if self.inboxes.at(outbox).images >= limit {
            // The limit is a setting, which every key sees. The count is not.
            let text = remedies::outbox_full(receiver, limit);
            return Err(Rejection::new(Refusal::NoSpace, text));
        }
        Ok(outbox)
    }

    fn check_capacity(&self, inbox: InboxId, length: u64, input: Option<InboxPlace>) -> Result<(), Rejection> {
        match self.why_full(inbox, length, input) {
            Some(rejection) if !self.drops_oldest(inbox) => Err(rejection),
            _ => Ok(()),
        }
    }

    /// An image must be sealed for the keys that its receivers have now. Images that come over a link are checked by
    /// their ingest.
    fn check_seals(&self, receivers: &[String], inboxes: &[InboxId], seals: u64) -> Result<(), Rejection> {
        let seal = |inbox: &InboxId| self.inboxes.at(*inbox).seal();
        let sealed = inboxes.iter().position(|inbox| !seal(inbox).is_empty());
        if sealed.is_none() && seals == 0
            || seals == digest(inboxes.iter().map(seal))
            || seals != 0 && Mutant::AnySealPasses.is_planted()
        {
            return Ok(());
        }
        let text = match sealed {
            Some(at) if seals == 0 => {
                format!("{:?} takes only images that are sealed for its key {}", receivers[at], seal(&inboxes[at]))
            }
            _ => "the image is sealed for other keys than its receivers have now; send it again".to_owned(),
        };
        Err(Rejection::new(Refusal::WrongSeal, text))
    }

    /// The digest of the receivers' public keys, if they all have the same key as the inbox `name`.
    fn seals_to_share(&self, name: &str, receivers: &[String]) -> Result<u64, Rejection> {
        // The keys are compared as they are now. An image that is older than its inbox's key is forwarded as it was
        // accepted.
        let seal = self.inboxes.seal_of(name);
        if let Some(other) =
            receivers.iter().find(|other| self.inboxes.inbox_of(other).is_some() && self.inboxes.seal_of(other) != seal)
        {
            let text =
                format!("{name:?} and {other:?} do not have the same public key: save the images, and send them anew");
            return Err(Rejection::new(Refusal::WrongSeal, text));
        }
        Ok(digest(receivers.iter().map(|_| seal)))
    }
}

fn unknown(receiver: &str) -> Rejection {
    Rejection::new(Refusal::UnknownReceiver, remedies::unknown_receiver(receiver))
}

fn unmatched_route_text(route: &Route, sender: &str, case_misses: &[usize]) -> String {
    let name = &route.name;
    let remedy = remedies::default_rule(name);
    if is_remote(sender) && route.targets().any(is_remote) {
        return format!(
            "it comes from another cluster, and no rule of {name:?} leads it to an inbox of this one; {remedy}"
        );
    }
    if let Some(number) = case_misses.first().map(|position| route.rules[*position].number) {
        return format!("no rule of {name:?} matches it, though rule {number} differs only by letter case; {remedy}");
    }
    format!("no rule of {name:?} matches it; {remedy}")
}
