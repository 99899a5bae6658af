//! The rules of `docs/design/routes.md`.

use proto::limits::RECEIVERS_MAX;
use proto::links::{self, Link, LinkAction, LinkChange, OUTBOXES, Origin};
use proto::peer::Intent;
use proto::pools::PoolPlace;
use proto::routes::{
    ROUTE_SENDERS_MAX, ROUTES_MAX, RULES_MAX, Route, RouteChange, RouteRule, RouteStatus, is_unrouted,
};
use proto::versions::Version;

use super::*;
use crate::group::state::{Rebuild, Standing, content_of};

const EAST: ClusterId = ClusterId(2);

/// Each rule is a pattern for the sender, and targets with spaces between them.
fn route(name: &str, rules: &[(&str, &str)], default: &str) -> Route {
    let mut route = Route::new(name);
    for (sender, targets) in rules {
        let mut rule = RouteRule::to(targets.split(' '));
        rule.sender = sender.to_string();
        route.add(&rule);
    }
    route.default = default.split_whitespace().map(str::to_owned).collect();
    route
}

fn label(text: &str) -> Details {
    Details::default().with_label_text(text).unwrap()
}

fn refusal_of(outcome: Outcome) -> Option<Refusal> {
    if let Outcome::Inbox(Err((refusal, _)), _) = outcome { Some(refusal) } else { None }
}

impl Site {
    fn with_route(name: &str, rules: &[(&str, &str)], default: &str) -> Site {
        let mut site = Site::new();
        site.set_route(name, rules, default);
        site
    }

    fn change_route(&mut self, route: Route, is_removed: bool) -> Option<Refusal> {
        let change = RouteChange { revision: self.state.routes().revision(), route: route.into(), is_removed };
        refusal_of(self.apply(RecordBody::ChangeRoute(change)))
    }

    fn set_route(&mut self, name: &str, rules: &[(&str, &str)], default: &str) {
        assert_eq!(self.change_route(route(name, rules, default), false), None);
    }

    fn remove_route(&mut self, name: &str) {
        assert_eq!(self.change_route(Route::new(name), true), None);
    }

    fn status(&self, name: &str) -> RouteStatus {
        self.state.routes_from(name, None).routes.remove(0)
    }

    fn register(&mut self, name: &str, seal: &str) -> Option<Refusal> {
        refusal_of(self.apply(RecordBody::Register { name: name.into(), seal: seal.into() }))
    }

    fn change_link(&mut self, action: LinkAction) {
        (0..OUTBOXES).for_each(|number| _ = self.register(&links::outbox("east", number), ""));
        let link = Link { name: "east".into(), cluster: EAST, key: 7, image_bytes_max: 1000, ..Link::default() };
        self.apply(RecordBody::ChangeLink(LinkChange { action, link }));
        self.register("far@east", "");
    }

    fn intent(&mut self, sender: &str, names: &str) -> Intent {
        let session = self.session(sender);
        let sequence = self.state.sessions().next_of(session).unwrap();
        Intent {
            key: session_key(sender, ""),
            image: ImageId { session, sequence },
            low_water: sequence,
            fingerprint: Fingerprint { length: 10, checksum: 1 },
            receivers: names.split(' ').map(str::to_owned).collect(),
            description: Description::named("a.png"),
            origin: None,
            seals: 0,
            after: None,
            input: None,
            passes: false,
            output: 0,
            witness: 0,
        }
    }

    /// Passes on the first image of the pool.
    fn passing(&mut self, names: &str) -> Intent {
        let input = Some(PoolPlace { name: "pool".into(), inbox: self.id("pool"), place: InboxSeq(1) }.into());
        let description = Description::new("checked.png", label("verdict=fail")).unwrap();
        Intent { input, description, passes: true, ..self.intent("worker", names) }
    }

    /// The record that a leader makes now.
    fn propose(&self, intent: &Intent) -> Result<Ready, Refusal> {
        let addressed = self.state.address(intent).map_err(|(refusal, _)| refusal)?;
        Ok(Ready {
            image: intent.image,
            low_water: intent.low_water,
            fingerprint: intent.fingerprint,
            description: intent.description.clone(),
            receivers: addressed.inboxes,
            holders: if intent.passes { Vec::new() } else { vec![holder(1), holder(2)] },
            origin: intent.origin.clone(),
            after: None,
            input: intent.finishes(),
            output: intent.as_output(),
            routed: addressed.routed,
        })
    }

    /// The names of the receivers, or the refusal.
    fn deliver(&mut self, intent: &Intent) -> String {
        let ready = match self.propose(intent) {
            Ok(ready) => ready,
            Err(refusal) => return format!("{refusal:?}"),
        };
        let outcome = self.apply(RecordBody::Ready(ready.clone()));
        if let Standing::Refused(refusal) = self.state.standing(ready.image, ready.low_water, ready.fingerprint, None) {
            return format!("{refusal:?}");
        }
        assert!(outcome.accepted().is_some(), "{outcome:?}");
        self.stored.extend((!intent.passes).then_some(self.state.applied));
        let names = ready.receivers.iter().map(|&inbox| self.state.inboxes().name_of(inbox).unwrap());
        names.filter(|name| !links::is_outbox(name)).collect::<Vec<_>>().join(" ")
    }

    fn send_as(&mut self, sender: &str, names: &str) -> String {
        let intent = self.intent(sender, names);
        self.deliver(&intent)
    }

    fn upload(&mut self, name: &str) -> String {
        let description = Description::new("a.png", Details::default().with_etag("ab").unwrap()).unwrap();
        let intent = Intent { description, ..self.intent("cam", name) };
        self.deliver(&intent)
    }

    fn arrive(&mut self, name: &str) -> String {
        let intent = self.intent(&links::session_sender(EAST), name);
        self.deliver(&Intent { origin: Some(Origin { sender: "cam".into(), image: intent.image }), ..intent })
    }

    fn pass_to(&mut self, names: &str) -> String {
        let intent = self.passing(names);
        self.deliver(&intent)
    }

    /// Where an image goes whose first record comes after `change`.
    fn overtake(&mut self, name: &str, change: impl FnOnce(&mut Site)) -> String {
        let intent = self.intent("cam", name);
        let ready = self.propose(&intent).unwrap();
        change(self);
        assert_eq!(self.apply(RecordBody::Ready(ready)), Outcome::Ignored);
        self.deliver(&intent)
    }
}

#[test]
fn record_with_an_outdated_revision_is_ignored_and_proposed_anew() {
    let mut site = Site::with_route("line", &[], "a");
    assert_eq!(site.overtake("line", |site| site.set_route("line", &[], "b")), "b");
    assert_eq!((&*site.show("a"), site.status("line").defaulted), ("", 1));
}

#[test]
fn creating_and_removing_a_route_outdates_records_too() {
    let mut site = Site::new();
    assert_eq!(site.overtake("a", |site| site.set_route("a", &[("", "a b")], "")), "a b");
    assert_eq!(site.overtake("a", |site| site.remove_route("a")), "a");
    site.set_route("line", &[], "a");
    assert_eq!(site.overtake("line", |site| site.remove_route("line")), "UnknownReceiver");
}

#[test]
fn late_change_does_not_bring_back_a_removed_route() {
    let mut site = Site::with_route("line", &[], "a");
    site.remove_route("line");
    let late = RouteChange { revision: LogIndex(0), route: route("line", &[], "a").into(), is_removed: false };
    assert!(
        matches!(site.apply(RecordBody::ChangeRoute(late)), Outcome::Inbox(Ok(changed), _) if changed.is_unfinished)
    );
    assert!(site.state.routes().rules().is_empty());
}

#[test]
fn retry_after_a_change_is_known_by_the_names_that_the_sender_gave() {
    let mut site = Site::with_route("line", &[], "a");
    let intent = site.intent("cam", "line");
    assert_eq!(site.deliver(&intent), "a");
    let first = site.state.applied;
    site.set_route("line", &[], "b");
    let retry = |name| {
        let content = content_of(&intent.description, [name].into_iter(), None);
        site.state.standing(intent.image, intent.low_water, intent.fingerprint, Some(content))
    };
    assert!(matches!(retry("line"), Standing::Ready { index, .. } if index == first));
    assert_eq!(retry("a"), Standing::Refused(Refusal::DifferentBytes));
    assert_eq!(site.apply(RecordBody::Ready(site.propose(&intent).unwrap())), Outcome::Ignored);
}

#[test]
fn slips_go_by_the_name_that_the_sender_gave() {
    let mut site = Site::with_route("line", &[], "a");
    assert_eq!(site.upload("line"), "a");
    site.set_route("line", &[], "b");
    assert_eq!(site.upload("line"), "Repeated");
    assert_eq!(site.status("line").defaulted, 1);
    assert_eq!(site.state.slip("cam", "line", "a.png").unwrap().unwrap().place, InboxSeq(0));
    assert_eq!(site.upload("a"), "a");
}

#[test]
fn slips_outlast_taking_over_a_name_and_giving_it_back() {
    let mut site = Site::new();
    assert_eq!(site.upload("a"), "a");
    site.set_route("a", &[("", "b a")], "");
    assert_eq!(site.upload("a"), "Repeated");
    site.remove_route("a");
    assert_eq!(site.upload("a"), "Repeated");
}

#[test]
fn slip_is_withdrawn_when_the_first_target_loses_its_image() {
    let mut site = Site::with_route("line", &[], "a b");
    site.upload("line");
    site.change("a", HistoryAction::DeleteWaiting { upto: InboxSeq(1) });
    assert_eq!(site.upload("line"), "a b");
}

#[test]
fn each_target_gets_the_image_once_and_the_bytes_are_stored_once() {
    let mut site = Site::with_route("line", &[("", "a b"), ("cam", "b"), ("other", "pool")], "pool");
    site.set_route("second", &[], "b");
    assert_eq!(site.send_as("cam", "line a second"), "a b");
    assert_eq!(NAMES.map(|name| site.show(name)), ["1w", "1w", ""]);
    assert_eq!(site.state.images().owners().count(), 1);
    assert_eq!((site.status("line").matched, site.status("second").defaulted), (vec![1, 1, 0], 1));
}

#[test]
fn all_targets_get_the_image_or_none() {
    let mut site = Site::with_route("line", &[], "a b");
    site.configure("b", Rules { max_images: Some(1), ..Rules::default() });
    assert_eq!([(); 2].map(|()| site.send_as("cam", "line")), ["a b", "NoSpace"]);
}

#[test]
fn target_that_drops_its_oldest_blocks_no_other() {
    let mut site = Site::with_route("line", &[], "a b");
    site.configure("b", Rules { max_images: Some(1), drops_oldest: Some(true), ..Rules::default() });
    assert_eq!([(); 2].map(|()| site.send_as("cam", "line")), ["a b", "a b"]);
}

#[test]
fn image_without_a_match_or_default_is_refused() {
    let mut site = Site::with_route("line", &[("other", "a")], "");
    let intent = site.intent("cam", "b line");
    let (refusal, text) = site.state.address(&intent).unwrap_err();
    assert!(is_unrouted(refusal, &text), "{text}");
    site.set_route("line", &[("other", "a")], "pool");
    assert_eq!(site.deliver(&intent), "b pool");
}

#[test]
fn targets_have_no_seal() {
    let mut site = Site::with_route("line", &[("", "a")], "pool");
    assert_eq!([site.register("a", "age1x"), site.register("b", "age1x")], [Some(Refusal::BadRequest), None]);
    site.work("pool", InboxAction::Configure { is_pool: true, rules: Rules::default(), seal: "age1x".into() });
    assert_eq!(NAMES.map(|name| site.state.inboxes().seal_of(name)), ["", "age1x", ""]);
    assert_eq!(site.change_route(route("line", &[], "b"), false), Some(Refusal::BadRequest));
    let sealed = Intent { seals: 1, ..site.intent("cam", "line") };
    assert_eq!(site.deliver(&sealed), "WrongSeal");
}

#[test]
fn targets_cannot_be_unregistered_and_lose_nothing_by_the_attempt() {
    let mut site = Site::with_route("line", &[], "a");
    site.send_as("cam", "line");
    site.unregister("a");
    assert_eq!(site.show("a"), "1w");
    site.remove_route("line");
    site.unregister("a");
    assert_eq!(site.change_route(route("line", &[], "a"), false), Some(Refusal::UnknownReceiver));
}

#[test]
fn link_of_a_target_stays_open() {
    let mut site = Site::new();
    site.change_link(LinkAction::Add);
    site.set_route("line", &[], "far@east");
    site.change_link(LinkAction::Remove);
    assert_eq!(site.send_as("cam", "line"), "far@east");
    site.remove_route("line");
    site.change_link(LinkAction::Remove);
    assert_eq!(site.change_route(route("line", &[], "far@east"), false), Some(Refusal::UnknownReceiver));
}

#[test]
fn arrivals_over_a_link_reach_only_local_targets() {
    let mut site = Site::new();
    site.change_link(LinkAction::Add);
    for (targets, default, reached) in
        [("far@east a", "b", "a"), ("far@east", "b far@east", "b"), ("far@east", "far@east", "BadRequest")]
    {
        site.set_route("line", &[("cam@east", targets)], default);
        assert_eq!(site.arrive("line"), reached);
    }
}

#[test]
fn sending_resolves_routes_first() {
    assert_eq!(Site::with_route("a", &[], "b").send_as("cam", "a"), "b");
}

#[test]
fn receiving_replays_and_targets_resolve_only_inboxes() {
    let mut site = Site::with_route("a", &[], "b");
    site.set_route("line", &[], "a");
    assert_eq!(site.send_as("cam", "line"), "a");
    assert!(site.forward("anna", "a", 1, "a") && !site.forward("bert", "a", 1, "line"));
    site.receive("a", 1);
    assert_eq!([site.show("a"), site.show("b")], ["1r 2w", ""]);
    assert_eq!([site.register("a", ""), site.register("line", "")], [None, Some(Refusal::BadRequest)]);
    assert_eq!(site.change_route(route("second", &[], "line"), false), Some(Refusal::UnknownReceiver));
}

#[test]
fn inbox_whose_name_a_route_takes_becomes_its_default() {
    let mut site = Site::with_route("a", &[("other", "b")], "");
    assert_eq!([site.send_as("cam", "a"), site.send_as("other", "a")], ["a", "b"]);
    assert_eq!((site.status("a").id, site.status("a").has_inbox), (site.id("a"), true));
}

#[test]
fn sealed_inbox_cannot_be_taken_over() {
    let mut site = Site::with_route("a", &[], "pool");
    assert_eq!([site.register("a", "age1x"), site.register("b", "age1x")], [Some(Refusal::BadRequest), None]);
    assert_eq!(site.change_route(route("b", &[], "pool"), false), Some(Refusal::BadRequest));
}

#[test]
fn result_that_a_rule_leads_into_its_own_pool_is_refused() {
    let mut site = Site::with_route("line", &[("", "a pool")], "");
    assert_eq!(site.send_as("cam", "line"), "a pool");
    for passes in [false, true] {
        let intent = Intent { passes, ..site.passing("line") };
        let (refusal, text) = site.state.address(&intent).unwrap_err();
        assert!(is_unrouted(refusal, &text) && text.contains("its pool"), "{text}");
    }
}

/// Whether a rule admits an image with all details, and one without any.
#[track_caller]
fn check_rule(condition: impl FnOnce(&mut RouteRule), expected: [bool; 2]) {
    let mut route = route("line", &[("", "a")], "");
    condition(&mut route.rules[0]);
    let details = label("verdict=fail").with_label("line", "2").unwrap().with_path("Day/Süd/Ä1.JPG").unwrap();
    let details = details.with_origin("cam-1").unwrap().with_content_type("image/JPEG; q=1").unwrap();
    let images = [Description::new("", details.with_modified_ns(-1)).unwrap(), Description::named("b.png")];
    assert_eq!(images.map(|image| route.choose("worker", &image).targets == ["a"]), expected);
}

#[test]
fn rule_matches_the_whole_sender_or_origin() {
    check_rule(|rule| rule.sender = "w*r".into(), [true, true]);
    check_rule(|rule| rule.sender = "work".into(), [false, false]);
    check_rule(|rule| rule.origin = "cam-*".into(), [true, false]);
    check_rule(|rule| rule.origin = "worker".into(), [false, true]);
}

#[test]
fn rule_matches_path_and_content_type_in_either_case() {
    check_rule(|rule| rule.path = "DAY/*.jpg".into(), [true, false]);
    check_rule(|rule| rule.path = "ä1.jpg".into(), [true, false]);
    check_rule(|rule| rule.path = "Süd/*".into(), [false, false]);
    check_rule(|rule| rule.path = "*.PNG".into(), [false, true]);
    check_rule(|rule| rule.content_type = "Image/jpeg".into(), [true, false]);
    check_rule(|rule| rule.content_type = "*".into(), [true, false]);
    check_rule(|rule| rule.content_type = "*/png".into(), [false, false]);
}

#[test]
fn rule_needs_all_its_labels_and_conditions() {
    check_rule(|_| {}, [true, true]);
    check_rule(|rule| rule.labels = label("verdict=fail"), [true, false]);
    check_rule(|rule| rule.labels = label("verdict=fail").with_label("line", "3").unwrap(), [false, false]);
    let both = |rule: &mut RouteRule| {
        rule.labels = label("verdict=fail");
        rule.path = "*.png".into();
    };
    check_rule(both, [false, false]);
}

/// The rules lead to `a` and `b`. Expects the targets, and the positions of the rules that miss by case.
#[track_caller]
fn check_spelling(enabled: Version, rules: &[&str], own: &str, expected: &str) {
    let mut route = route("line", &[("", "a"), ("", "b")][..rules.len()], "rest");
    route.rules.iter_mut().zip(rules).for_each(|(rule, text)| rule.labels = label(text));
    let choice = route.choose_in(enabled, "camera", &Description::new("a.png", label(own)).unwrap());
    assert_eq!(format!("{} {:?}", choice.targets.join(" "), choice.case_misses), expected);
}

#[test]
fn rules_take_both_spellings_of_a_truth_value_in_every_version() {
    check_spelling(Version::BASE, &["defect=True"], "defect=true", "a []");
    check_spelling(Version::BASE, &["defect=false"], "defect=False", "a []");
    check_spelling(Version::BASE, &["defect=True", "defect=true"], "defect=true", "b []");
    check_spelling(Version::BASE, &["defect=True", "defect=True"], "defect=true", "a b []");
    check_spelling(Version::BASE, &["defect=True", "defect=1"], "defect=TRUE", "rest [0]");
    check_spelling(Version::BASE, &["Teil=GRÜN"], "teil=grün", "rest [0]");
    check_spelling(Version::BASE, &["verdict=FAIL", "verdict=fail"], "verdict=fail", "b []");
}

#[test]
fn rules_ignore_the_case_of_labels_unless_each_spelling_has_one() {
    let new = Version::CASELESS_ROUTES;
    check_spelling(new, &["verdict=fail"], "verdict=FAIL", "a []");
    check_spelling(new, &["Teil=GRÜN"], "teil=grün", "a []");
    check_spelling(new, &["verdict=fail"], "verdict=failed", "rest []");
    check_spelling(new, &["verdict=FAIL", "verdict=fail"], "verdict=fail", "b []");
    check_spelling(new, &["Verdict=fail", "verdict=fail"], "verdict=fail", "b []");
    check_spelling(new, &["verdict=FAIL", "verdict=fail"], "verdict=Fail", "a b []");
    check_spelling(new, &["defect=True", "defect=true"], "defect=true", "b []");
}

#[test]
fn time_range_of_a_rule_includes_only_its_start() {
    check_rule(|rule| rule.modified_since_ms = Some(-1), [true, false]);
    check_rule(|rule| rule.modified_since_ms = Some(0), [false, false]);
    check_rule(|rule| rule.modified_until_ms = Some(0), [true, false]);
    check_rule(|rule| rule.modified_until_ms = Some(-1), [false, false]);
}

#[test]
fn rule_keeps_its_count_and_its_number_is_never_given_again() {
    let mut site = Site::with_route("line", &[("other", "b"), ("", "a"), ("cam", "b")], "");
    site.send_as("cam", "line");
    let mut route = Route::clone(&site.status("line").route);
    route.rules.retain(|rule| rule.number == 2);
    assert_eq!(["a", "b"].map(|to| route.add(&RouteRule::to([to]))), [2, 4]);
    site.change_route(route, false);
    assert_eq!(site.status("line").matched, [1, 0]);
}

#[test]
fn cluster_with_the_most_routes_can_still_change_them() {
    let mut site = Site::new();
    (0..ROUTES_MAX).for_each(|number| site.set_route(&format!("r{number}"), &[], "a"));
    assert_eq!(site.change_route(route("line", &[], "a"), false), Some(Refusal::BadRequest));
    site.set_route("r0", &[], "b");
    site.remove_route("r1");
    site.set_route("line", &[], "a");
}

#[test]
fn rules_their_bytes_and_their_matches_are_limited() {
    let large = |name: &str, rules: usize, path_bytes: usize| {
        let mut route = route(name, &[("", "a")], "");
        route.rules[0].path = "*".repeat(path_bytes);
        route.rules = vec![route.rules[0].clone(); rules];
        route.rules.iter_mut().zip(1..).for_each(|(rule, number)| rule.number = number);
        route.last_number = rules as u32;
        route
    };
    let mut site = Site::new();
    assert_eq!(site.change_route(large("line", RULES_MAX + 1, 0), false), Some(Refusal::BadRequest));
    assert_eq!(site.change_route(large("line", RULES_MAX, 200), false), Some(Refusal::BadRequest));
    let names: Vec<String> = (0..=RECEIVERS_MAX / RULES_MAX).map(|number| format!("r{number}")).collect();
    names.iter().for_each(|name| assert_eq!(site.change_route(large(name, RULES_MAX, 1), false), None));
    assert_eq!(site.send_as("cam", &names.join(" ")), "BadRequest");
    assert_eq!(site.send_as("cam", &names[1..].join(" ")), "a");
    assert_eq!(site.status("r2").matched, [1; RULES_MAX]);
}

#[test]
fn route_forgets_the_sender_that_was_silent_for_the_longest() {
    let mut site = Site::with_route("line", &[], "a");
    for number in (0..ROUTE_SENDERS_MAX).chain([0, ROUTE_SENDERS_MAX]) {
        site.time_ms += 1;
        site.send_as(&format!("cam{number:04}"), "line");
    }
    let senders = site.status("line").senders;
    assert_eq!((senders.len(), &*senders[1].name), (ROUTE_SENDERS_MAX, "cam0002"));
    assert_eq!((senders[0].images, senders[0].last_ms), (2, site.time_ms - 1));
}

#[test]
fn key_sees_the_rules_only_of_routes_that_it_may_read() {
    let mut site = Site::new();
    ["read", "secret", "sent"].iter().for_each(|name| site.set_route(name, &[("", "a")], "b"));
    site.send_as("cam", "read sent");
    let grant = Grant { send_to: vec!["sen*".into()], receive: vec!["read".into()], ..Grant::default() };
    let mut hidden = RouteStatus::default();
    hidden.route = Route::new("sent").into();
    hidden.id = site.status("sent").id;
    hidden.revision = site.status("sent").revision;
    hidden.is_hidden = true;
    assert_eq!(site.state.routes_from("", Some(&grant)).routes, [site.status("read"), hidden]);
    assert_eq!(with_tiny_pages(|| site.state.routes_from("", Some(&grant))).next, "sent");
}

#[test]
fn snapshot_has_the_routes_as_they_were_when_it_began() {
    let mut site = Site::with_route("line", &[("cam", "a")], "b");
    site.set_route("b", &[("other", "a")], "");
    site.send_as("cam", "line b");
    site.remove_route("gone");
    let before = site.state.routes_from("", None);
    let mut rebuild = Rebuild::new(site.state.applied());
    site.state.freeze();
    site.send_as("other", "line");
    site.remove_route("b");
    std::iter::from_fn(|| site.state.take_piece()).for_each(|piece| rebuild.add(piece).unwrap());
    site.state = rebuild.finish().unwrap();
    assert_eq!(site.state.routes_from("", None), before);
    assert_eq!(site.send_as("other", "b"), "a");
}

#[test]
fn passed_image_follows_its_new_labels_and_keeps_its_bytes() {
    let mut site = Site::formed(false);
    let mut route = route("line", &[("", "b")], "a");
    route.rules[0].labels = label("verdict=fail");
    site.change_route(route, false);
    let owner = site.send(&["pool"]);
    assert_eq!([site.pass_to("line"), site.pass_to("line")], ["b", "NotWaiting"]);
    let entry = site.state.reader().entries_after(site.id("b"), InboxSeq(0), 1).remove(0);
    assert_eq!((entry.owner, entry.holders.len(), site.stored.len()), (owner, 2, 1));
    site.receive("b", 1);
    assert!(site.stored.is_empty());
}

#[test]
fn pass_with_another_fingerprint_leaves_its_input() {
    let mut site = Site::new();
    site.send(&["pool"]);
    let intent = Intent { fingerprint: Fingerprint { length: 10, checksum: 2 }, ..site.passing("a") };
    assert_eq!([site.deliver(&intent), site.show("pool")], ["DifferentBytes", "1w"]);
}

#[test]
fn damaged_image_is_not_passed_on() {
    let mut site = Site::new();
    let record = site.send(&["pool"]);
    [1, 2].into_iter().for_each(|node| site.lose(record, node));
    assert_eq!([site.pass_to("a"), site.show("a")], ["Damaged", ""]);
}

#[test]
fn erased_image_is_not_passed_on() {
    let mut site = Site::new();
    let record = site.send(&["pool"]);
    site.lease(1);
    site.erase("", record);
    assert_eq!(site.pass_to("a"), "NotWaiting");
}

#[test]
fn image_of_an_ordered_inbox_is_not_passed_on() {
    let mut site = Site::new();
    site.send(&["a"]);
    let input = Some(PoolPlace { name: "a".into(), inbox: site.id("a"), place: InboxSeq(1) }.into());
    let intent = Intent { input, ..site.passing("b") };
    assert_eq!([site.deliver(&intent), site.show("a")], ["NotWaiting", "1w"]);
}

#[test]
fn erasing_an_image_erases_what_was_passed_on() {
    let mut site = Site::new();
    let record = site.send(&["pool"]);
    site.pass_to("a");
    site.erase("", record);
    site.trim_after(0);
    assert!(site.stored.is_empty() && site.find(Query::everywhere()).is_empty());
}

#[test]
fn image_is_passed_only_to_receivers_with_the_seal_of_its_pool() {
    let mut site = Site::with_route("line", &[], "a");
    site.register("b", "age1x");
    site.register("other", "age1y");
    assert_eq!(site.pass_to("b"), "WrongSeal");
    site.register("pool", "age1x");
    site.send(&["pool"]);
    assert_eq!(["a", "line", "other", "b a"].map(|names| site.pass_to(names)), ["WrongSeal"; 4]);
    assert_eq!(site.pass_to("b"), "b");
}

#[test]
fn replay_of_a_passed_image_keeps_its_labels_and_origin_after_its_source_is_gone() {
    let mut site = Site::formed(false);
    let owner = site.send(&["pool"]);
    site.pass_to("a");
    assert!(site.forward("anna", "a", 1, "b"));
    site.receive("a", 1);
    let found = site.find(Query::of("b")).remove(0);
    let expected = Description::new("checked.png", label("verdict=fail").with_origin("cam").unwrap()).unwrap();
    assert_eq!((found.original_record, found.description, site.stored.len()), (owner, expected, 1));
}

#[test]
fn outputs_count_once_and_in_order_whoever_sends_them_until_their_input_is_gone() {
    let mut site = Site::new();
    site.send(&["pool"]);
    let send = |site: &mut Site, sender, output| {
        let intent = Intent { input: site.passing("a").input, output, ..site.intent(sender, "a") };
        site.deliver(&intent)
    };
    site.lease(1);
    assert_eq!([2, 1, 1].map(|number| send(&mut site, "gpu-1", number)), ["Withdrawn", "a", "Repeated"]);
    site.work("pool", InboxAction::GiveBack { lease: 1, how: Back::Reject, reason: String::new() });
    site.work("pool", InboxAction::Revive { places: vec![InboxSeq(1)] });
    assert_eq!([1, 2].map(|number| send(&mut site, "gpu-2", number)), ["Repeated", "a"]);
    assert_eq!([site.pass_to("b"), send(&mut site, "gpu-1", 3)], ["b", "NotWaiting"]);
}

#[test]
fn rules_take_decomposed_accents() {
    let mut route = route("line", &[], "b");
    let [mut by_path, mut by_label] = [(); 2].map(|()| RouteRule::to(["a"]));
    by_path.path = "prüfung*".into();
    by_label.labels = label("step=prüfung");
    _ = [route.add(&by_path), route.add(&by_label)];
    let mut site = Site::upgraded();
    site.change_route(route, false);
    for description in
        [Description::named("PRU\u{308}FUNG.png"), Description::new("", label("step=pru\u{308}fung")).unwrap()]
    {
        let intent = Intent { description, ..site.intent("cam", "line") };
        assert_eq!(site.deliver(&intent), "a");
    }
}

#[test]
fn guest_replays_to_a_taken_name_only_where_all_its_images_go() {
    for (rules, default, may_replay) in [
        (&[("cam", "a")][..], "b", false),
        (&[("guest", "b")], "a", false),
        (&[("", "b")], "a", false),
        (&[("cam", "b")], "a", true),
        (&[("gue*", "a b")], "b", true),
    ] {
        let mut site = Site::upgraded();
        site.send(&["pool", "a"]);
        // The route may change after the leader has made the record.
        let [of_guest, back] = [("guest", "pool"), ("worker", "a")]
            .map(|(sender, source)| Forward { is_guest: true, ..site.plan(sender, source, 1, "a") });
        site.set_route("a", rules, default);
        assert_eq!(site.counts(of_guest), may_replay, "{rules:?} {default}");
        assert!(site.counts(back) && site.forward("admin", "pool", 1, "a"));
    }
}

#[test]
fn target_has_missed_what_the_rules_send_it_and_it_has_not_got() {
    let mut site = Site::upgraded();
    site.set_route("line", &[("", "a")], "");
    for sender in ["cam", "other", "cam", "scanner", "cam"] {
        site.send_as(sender, "line");
    }
    site.set_route("line", &[("", "a"), ("cam", "b")], "");
    site.send_as("cam", "line");
    assert!(
        site.forward("ops", "a", 3, "b") && site.forward("scanner", "a", 2, "a") && site.forward("ops", "a", 5, "a")
    );
    site.set_route("line", &[("", "a"), ("cam", "b"), ("scanner", "b")], "");
    site.send_as("cam", "a");
    let missed = site.find(Query::of("a").missed_by(&site.status("line"), "b"));
    assert_eq!(Vec::from_iter(missed.iter().map(|image| image.place().0)), [1, 4, 5]);
    assert!(site.state.check_missed(("line", "pool"), None).is_err());
}
