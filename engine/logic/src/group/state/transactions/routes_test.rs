//! Tests of routes. `docs/design/queues.md#routes` has the reasons.

use proto::limits::RECEIVERS_MAX;
use proto::links::{self, Link, LinkAction, LinkChange, OUTBOXES, Origin};
use proto::peer::Intent;
use proto::pools::PoolPlace;
use proto::routes::{
    ROUTE_SENDERS_MAX, ROUTES_MAX, RULES_MAX, Route, RouteChange, RouteRule, RouteStatus, is_unrouted,
};
use proto::versions::Version;

use super::*;
use crate::group::state::{AcceptanceStatus, StateBuilder, content_checksum};
use crate::io::replies::Rejection;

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

fn refusal_of(outcome: ApplyOutcome) -> Option<Refusal> {
    if let ApplyOutcome::Inbox(Err(Rejection { refusal, .. }), _) = outcome { Some(refusal) } else { None }
}

impl TestCluster {
    fn with_route(name: &str, rules: &[(&str, &str)], default: &str) -> TestCluster {
        let mut cluster = TestCluster::new();
        cluster.set_route(name, rules, default);
        cluster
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
            reuses_input: false,
            output: 0,
            proof: 0,
        }
    }

    /// Passes on the first image of the pool.
    fn passing(&mut self, names: &str) -> Intent {
        let input =
            Some(PoolPlace { name: "pool".into(), inbox: self.id("pool"), place: InboxSeq(1), worker: 0 }.into());
        let description = Description::new("checked.png", label("verdict=fail")).unwrap();
        Intent { input, description, reuses_input: true, ..self.intent("worker", names) }
    }

    /// The record that a leader makes now.
    fn propose(&self, intent: &Intent) -> Result<Ready, Refusal> {
        let addressed = self.state.resolve_recipients(intent).map_err(|rejection| rejection.refusal)?;
        Ok(Ready {
            image: intent.image,
            low_water: intent.low_water,
            fingerprint: intent.fingerprint,
            description: intent.description.clone(),
            receivers: addressed.inboxes,
            holders: if intent.reuses_input { Vec::new() } else { vec![holder(1), holder(2)] },
            origin: intent.origin.clone(),
            after: None,
            input: intent.finishes(),
            output: intent.as_output(),
            routed: addressed.routed,
            worker: 0,
        })
    }

    /// The names of the receivers, or the refusal.
    fn deliver(&mut self, intent: &Intent) -> String {
        let ready = match self.propose(intent) {
            Ok(ready) => ready,
            Err(refusal) => return format!("{refusal:?}"),
        };
        let outcome = self.apply(RecordBody::Ready(ready.clone()));
        if let AcceptanceStatus::Refused(refusal) =
            self.state.acceptance_status(ready.image, ready.low_water, ready.fingerprint, None)
        {
            return format!("{refusal:?}");
        }
        assert!(outcome.accepted().is_some(), "{outcome:?}");
        self.stored.extend((!intent.reuses_input).then_some(self.state.applied));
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
    fn overtake(&mut self, name: &str, change: impl FnOnce(&mut TestCluster)) -> String {
        let intent = self.intent("cam", name);
        let ready = self.propose(&intent).unwrap();
        change(self);
        assert_eq!(self.apply(RecordBody::Ready(ready)), ApplyOutcome::Ignored);
        self.deliver(&intent)
    }
}

#[test]
fn record_with_an_outdated_revision_is_ignored_and_proposed_anew() {
    let mut cluster = TestCluster::with_route("line", &[], "a");
    assert_eq!(cluster.overtake("line", |cluster| cluster.set_route("line", &[], "b")), "b");
    assert_eq!((&*cluster.show("a"), cluster.status("line").defaulted), ("", 1));
}

#[test]
fn creating_and_removing_a_route_outdates_records_too() {
    let mut cluster = TestCluster::new();
    assert_eq!(cluster.overtake("a", |cluster| cluster.set_route("a", &[("", "a b")], "")), "a b");
    assert_eq!(cluster.overtake("a", |cluster| cluster.remove_route("a")), "a");
    cluster.set_route("line", &[], "a");
    assert_eq!(cluster.overtake("line", |cluster| cluster.remove_route("line")), "UnknownReceiver");
}

#[test]
fn late_change_does_not_bring_back_a_removed_route() {
    let mut cluster = TestCluster::with_route("line", &[], "a");
    cluster.remove_route("line");
    let late = RouteChange { revision: LogIndex(0), route: route("line", &[], "a").into(), is_removed: false };
    assert!(
        matches!(cluster.apply(RecordBody::ChangeRoute(late)), ApplyOutcome::Inbox(Ok(changed), _) if changed.is_unfinished)
    );
    assert!(cluster.state.routes().rules().is_empty());
}

#[test]
fn retry_after_a_change_is_known_by_the_names_that_the_sender_gave() {
    let mut cluster = TestCluster::with_route("line", &[], "a");
    let intent = cluster.intent("cam", "line");
    assert_eq!(cluster.deliver(&intent), "a");
    let first = cluster.state.applied;
    cluster.set_route("line", &[], "b");
    let retry = |name| {
        let content = content_checksum(&intent.description, [name].into_iter(), None);
        cluster.state.acceptance_status(intent.image, intent.low_water, intent.fingerprint, Some(content))
    };
    assert!(matches!(retry("line"), AcceptanceStatus::Ready { index, .. } if index == first));
    assert_eq!(retry("a"), AcceptanceStatus::Refused(Refusal::DifferentBytes));
    assert_eq!(cluster.apply(RecordBody::Ready(cluster.propose(&intent).unwrap())), ApplyOutcome::Ignored);
}

#[test]
fn dedup_records_go_by_the_name_that_the_sender_gave() {
    let mut cluster = TestCluster::with_route("line", &[], "a");
    assert_eq!(cluster.upload("line"), "a");
    cluster.set_route("line", &[], "b");
    assert_eq!(cluster.upload("line"), "Repeated");
    assert_eq!(cluster.status("line").defaulted, 1);
    assert_eq!(cluster.state.dedup_record("cam", "line", "a.png").unwrap().unwrap().place, InboxSeq(0));
    assert_eq!(cluster.upload("a"), "a");
}

#[test]
fn dedup_records_outlast_taking_over_a_name_and_giving_it_back() {
    let mut cluster = TestCluster::new();
    assert_eq!(cluster.upload("a"), "a");
    cluster.set_route("a", &[("", "b a")], "");
    assert_eq!(cluster.upload("a"), "Repeated");
    cluster.remove_route("a");
    assert_eq!(cluster.upload("a"), "Repeated");
}

#[test]
fn dedup_record_is_withdrawn_when_the_first_target_loses_its_image() {
    let mut cluster = TestCluster::with_route("line", &[], "a b");
    cluster.upload("line");
    cluster.change("a", HistoryAction::DeleteWaiting { upto: InboxSeq(1) });
    assert_eq!(cluster.upload("line"), "a b");
}

#[test]
fn each_target_gets_the_image_once_and_the_bytes_are_stored_once() {
    let mut cluster = TestCluster::with_route("line", &[("", "a b"), ("cam", "b"), ("other", "pool")], "pool");
    cluster.set_route("second", &[], "b");
    assert_eq!(cluster.send_as("cam", "line a second"), "a b");
    assert_eq!(NAMES.map(|name| cluster.show(name)), ["1w", "1w", ""]);
    assert_eq!(cluster.state.images().owners().count(), 1);
    assert_eq!((cluster.status("line").matched, cluster.status("second").defaulted), (vec![1, 1, 0], 1));
}

#[test]
fn all_targets_get_the_image_or_none() {
    let mut cluster = TestCluster::with_route("line", &[], "a b");
    cluster.configure("b", Rules { max_images: Some(1), ..Rules::default() });
    assert_eq!([(); 2].map(|()| cluster.send_as("cam", "line")), ["a b", "NoSpace"]);
}

#[test]
fn target_that_drops_its_oldest_blocks_no_other() {
    let mut cluster = TestCluster::with_route("line", &[], "a b");
    cluster.configure("b", Rules { max_images: Some(1), drops_oldest: Some(true), ..Rules::default() });
    assert_eq!([(); 2].map(|()| cluster.send_as("cam", "line")), ["a b", "a b"]);
}

#[test]
fn image_without_a_match_or_default_is_refused() {
    let mut cluster = TestCluster::with_route("line", &[("other", "a")], "");
    let intent = cluster.intent("cam", "b line");
    let Rejection { refusal, text } = cluster.state.resolve_recipients(&intent).unwrap_err();
    assert!(is_unrouted(refusal, &text), "{text}");
    cluster.set_route("line", &[("other", "a")], "pool");
    assert_eq!(cluster.deliver(&intent), "b pool");
}

#[test]
fn targets_have_no_seal() {
    let mut cluster = TestCluster::with_route("line", &[("", "a")], "pool");
    assert_eq!([cluster.register("a", "age1x"), cluster.register("b", "age1x")], [Some(Refusal::BadRequest), None]);
    cluster.work(
        "pool",
        InboxAction::Configure {
            is_pool: true,
            rules: Rules::default(),
            seal: "age1x".into(),
            order_by: String::new(),
        },
    );
    assert_eq!(NAMES.map(|name| cluster.state.inboxes().seal_of(name)), ["", "age1x", ""]);
    assert_eq!(cluster.change_route(route("line", &[], "b"), false), Some(Refusal::BadRequest));
    let sealed = Intent { seals: 1, ..cluster.intent("cam", "line") };
    assert_eq!(cluster.deliver(&sealed), "WrongSeal");
}

#[test]
fn targets_cannot_be_unregistered_and_lose_nothing_by_the_attempt() {
    let mut cluster = TestCluster::with_route("line", &[], "a");
    cluster.send_as("cam", "line");
    cluster.unregister("a");
    assert_eq!(cluster.show("a"), "1w");
    cluster.remove_route("line");
    cluster.unregister("a");
    assert_eq!(cluster.change_route(route("line", &[], "a"), false), Some(Refusal::UnknownReceiver));
}

#[test]
fn link_of_a_target_stays_open() {
    let mut cluster = TestCluster::new();
    cluster.change_link(LinkAction::Add);
    cluster.set_route("line", &[], "far@east");
    cluster.change_link(LinkAction::Remove);
    assert_eq!(cluster.send_as("cam", "line"), "far@east");
    cluster.remove_route("line");
    cluster.change_link(LinkAction::Remove);
    assert_eq!(cluster.change_route(route("line", &[], "far@east"), false), Some(Refusal::UnknownReceiver));
}

#[test]
fn arrivals_over_a_link_reach_only_local_targets() {
    let mut cluster = TestCluster::new();
    cluster.change_link(LinkAction::Add);
    for (targets, default, reached) in
        [("far@east a", "b", "a"), ("far@east", "b far@east", "b"), ("far@east", "far@east", "BadRequest")]
    {
        cluster.set_route("line", &[("cam@east", targets)], default);
        assert_eq!(cluster.arrive("line"), reached);
    }
}

#[test]
fn sending_resolves_routes_first() {
    assert_eq!(TestCluster::with_route("a", &[], "b").send_as("cam", "a"), "b");
}

#[test]
fn receiving_replays_and_targets_resolve_only_inboxes() {
    let mut cluster = TestCluster::with_route("a", &[], "b");
    cluster.set_route("line", &[], "a");
    assert_eq!(cluster.send_as("cam", "line"), "a");
    assert!(cluster.forward("anna", "a", 1, "a") && !cluster.forward("bert", "a", 1, "line"));
    cluster.receive("a", 1);
    assert_eq!([cluster.show("a"), cluster.show("b")], ["1r 2w", ""]);
    assert_eq!([cluster.register("a", ""), cluster.register("line", "")], [None, Some(Refusal::BadRequest)]);
    assert_eq!(cluster.change_route(route("second", &[], "line"), false), Some(Refusal::UnknownReceiver));
}

#[test]
fn inbox_whose_name_a_route_takes_becomes_its_default() {
    let mut cluster = TestCluster::with_route("a", &[("other", "b")], "");
    assert_eq!([cluster.send_as("cam", "a"), cluster.send_as("other", "a")], ["a", "b"]);
    assert_eq!((cluster.status("a").id, cluster.status("a").has_inbox), (cluster.id("a"), true));
}

#[test]
fn sealed_inbox_cannot_be_taken_over() {
    let mut cluster = TestCluster::with_route("a", &[], "pool");
    assert_eq!([cluster.register("a", "age1x"), cluster.register("b", "age1x")], [Some(Refusal::BadRequest), None]);
    assert_eq!(cluster.change_route(route("b", &[], "pool"), false), Some(Refusal::BadRequest));
}

#[test]
fn result_that_a_rule_leads_into_its_own_pool_is_refused() {
    let mut cluster = TestCluster::with_route("line", &[("", "a pool")], "");
    assert_eq!(cluster.send_as("cam", "line"), "a pool");
    for reuses_input in [false, true] {
        let intent = Intent { reuses_input, ..cluster.passing("line") };
        let Rejection { refusal, text } = cluster.state.resolve_recipients(&intent).unwrap_err();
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
    for (rule, text) in route.rules.iter_mut().zip(rules) {
        rule.labels = label(text);
    }
    let choice = route.choose_in(enabled, "camera", &Description::new("a.png", label(own)).unwrap());
    assert_eq!(format!("{} {:?}", choice.targets.join(" "), choice.case_misses), expected);
}

#[test]
fn rules_take_both_spellings_of_a_truth_value_in_every_version() {
    let old = Version(Version::CASELESS_ROUTES.0 - 1);
    check_spelling(old, &["defect=True"], "defect=true", "a []");
    check_spelling(old, &["defect=false"], "defect=False", "a []");
    check_spelling(old, &["defect=True", "defect=true"], "defect=true", "b []");
    check_spelling(old, &["defect=True", "defect=True"], "defect=true", "a b []");
    check_spelling(old, &["defect=True", "defect=1"], "defect=TRUE", "rest [0]");
    check_spelling(old, &["Teil=GRÜN"], "teil=grün", "rest [0]");
    check_spelling(old, &["verdict=FAIL", "verdict=fail"], "verdict=fail", "b []");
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
    let mut cluster = TestCluster::with_route("line", &[("other", "b"), ("", "a"), ("cam", "b")], "");
    cluster.send_as("cam", "line");
    let mut route = Route::clone(&cluster.status("line").route);
    route.rules.retain(|rule| rule.number == 2);
    assert_eq!(["a", "b"].map(|to| route.add(&RouteRule::to([to]))), [2, 4]);
    cluster.change_route(route, false);
    assert_eq!(cluster.status("line").matched, [1, 0]);
}

#[test]
fn cluster_with_the_most_routes_can_still_change_them() {
    let mut cluster = TestCluster::new();
    for number in 0..ROUTES_MAX {
        cluster.set_route(&format!("r{number}"), &[], "a");
    }
    assert_eq!(cluster.change_route(route("line", &[], "a"), false), Some(Refusal::BadRequest));
    cluster.set_route("r0", &[], "b");
    cluster.remove_route("r1");
    cluster.set_route("line", &[], "a");
}

#[test]
fn rules_their_bytes_and_their_matches_are_limited() {
    let large = |name: &str, rules: usize, path_bytes: usize| {
        let mut route = route(name, &[("", "a")], "");
        route.rules[0].path = "*".repeat(path_bytes);
        route.rules = vec![route.rules[0].clone(); rules];
        for (rule, number) in route.rules.iter_mut().zip(1..) {
            rule.number = number;
        }
        route.last_number = rules as u32;
        route
    };
    let mut cluster = TestCluster::new();
    assert_eq!(cluster.change_route(large("line", RULES_MAX + 1, 0), false), Some(Refusal::BadRequest));
    assert_eq!(cluster.change_route(large("line", RULES_MAX, 200), false), Some(Refusal::BadRequest));
    let names: Vec<String> = (0..=RECEIVERS_MAX / RULES_MAX).map(|number| format!("r{number}")).collect();
    for name in names.iter() {
        assert_eq!(cluster.change_route(large(name, RULES_MAX, 1), false), None);
    }
    assert_eq!(cluster.send_as("cam", &names.join(" ")), "BadRequest");
    assert_eq!(cluster.send_as("cam", &names[1..].join(" ")), "a");
    assert_eq!(cluster.status("r2").matched, [1; RULES_MAX]);
}

#[test]
fn route_forgets_the_sender_that_was_silent_for_the_longest() {
    let mut cluster = TestCluster::with_route("line", &[], "a");
    for number in (0..ROUTE_SENDERS_MAX).chain([0, ROUTE_SENDERS_MAX]) {
        cluster.time_ms += 1;
        cluster.send_as(&format!("cam{number:04}"), "line");
    }
    let senders = cluster.status("line").senders;
    assert_eq!((senders.len(), &*senders[1].name), (ROUTE_SENDERS_MAX, "cam0002"));
    assert_eq!((senders[0].images, senders[0].last_ms), (2, cluster.time_ms - 1));
}

#[test]
fn key_sees_the_rules_only_of_routes_that_it_may_read() {
    let mut cluster = TestCluster::new();
    for name in ["read", "secret", "sent"].iter() {
        cluster.set_route(name, &[("", "a")], "b");
    }
    cluster.send_as("cam", "read sent");
    let grant = Grant { send_to: vec!["sen*".into()], receive: vec!["read".into()], ..Grant::default() };
    let mut hidden = RouteStatus::default();
    hidden.route = Route::new("sent").into();
    hidden.id = cluster.status("sent").id;
    hidden.revision = cluster.status("sent").revision;
    hidden.is_hidden = true;
    assert_eq!(cluster.state.routes_from("", Some(&grant)).routes, [cluster.status("read"), hidden]);
    assert_eq!(with_tiny_pages(|| cluster.state.routes_from("", Some(&grant))).next, "sent");
}

#[test]
fn snapshot_has_the_routes_as_they_were_when_it_began() {
    let mut cluster = TestCluster::with_route("line", &[("cam", "a")], "b");
    cluster.set_route("b", &[("other", "a")], "");
    cluster.send_as("cam", "line b");
    cluster.remove_route("gone");
    let before = cluster.state.routes_from("", None);
    let mut rebuild = StateBuilder::new(cluster.state.applied());
    cluster.state.freeze();
    cluster.send_as("other", "line");
    cluster.remove_route("b");
    for piece in std::iter::from_fn(|| cluster.state.take_piece()) {
        rebuild.add(piece).unwrap();
    }
    cluster.state = rebuild.finish().unwrap();
    assert_eq!(cluster.state.routes_from("", None), before);
    assert_eq!(cluster.send_as("other", "b"), "a");
}

#[test]
fn passed_image_follows_its_new_labels_and_keeps_its_bytes() {
    let mut cluster = TestCluster::formed(false);
    let mut route = route("line", &[("", "b")], "a");
    route.rules[0].labels = label("verdict=fail");
    cluster.change_route(route, false);
    let owner = cluster.send(&["pool"]);
    assert_eq!([cluster.pass_to("line"), cluster.pass_to("line")], ["b", "NotWaiting"]);
    let entry = cluster.state.reader().entries_after(cluster.id("b"), InboxSeq(0), 1).remove(0);
    assert_eq!((entry.original_record, entry.holders.len(), cluster.stored.len()), (owner, 2, 1));
    cluster.receive("b", 1);
    assert!(cluster.stored.is_empty());
}

#[test]
fn pass_with_another_fingerprint_leaves_its_input() {
    let mut cluster = TestCluster::new();
    cluster.send(&["pool"]);
    let intent = Intent { fingerprint: Fingerprint { length: 10, checksum: 2 }, ..cluster.passing("a") };
    assert_eq!([cluster.deliver(&intent), cluster.show("pool")], ["DifferentBytes", "1w"]);
}

#[test]
fn damaged_image_is_not_passed_on() {
    let mut cluster = TestCluster::new();
    let record = cluster.send(&["pool"]);
    for node in [1, 2] {
        cluster.lose(record, node);
    }
    assert_eq!([cluster.pass_to("a"), cluster.show("a")], ["Damaged", ""]);
}

#[test]
fn erased_image_is_not_passed_on() {
    let mut cluster = TestCluster::new();
    let record = cluster.send(&["pool"]);
    cluster.lease(1);
    cluster.erase("", record);
    assert_eq!(cluster.pass_to("a"), "NotWaiting");
}

#[test]
fn image_of_an_ordered_inbox_is_not_passed_on() {
    let mut cluster = TestCluster::new();
    cluster.send(&["a"]);
    let input = Some(PoolPlace { name: "a".into(), inbox: cluster.id("a"), place: InboxSeq(1), worker: 0 }.into());
    let intent = Intent { input, ..cluster.passing("b") };
    assert_eq!([cluster.deliver(&intent), cluster.show("a")], ["NotWaiting", "1w"]);
}

/// An image that was passed on shares the bytes of its input, so it goes with that.
#[test]
fn erasing_an_image_erases_what_was_passed_on() {
    let mut cluster = TestCluster::new();
    let record = cluster.send(&["pool"]);
    cluster.pass_to("a");
    cluster.erase("", record);
    cluster.trim_after(0);
    assert!(cluster.stored.is_empty() && cluster.find(Query::everywhere()).is_empty());
}

#[test]
fn image_is_passed_only_to_receivers_with_the_seal_of_its_pool() {
    let mut cluster = TestCluster::with_route("line", &[], "a");
    cluster.register("b", "age1x");
    cluster.register("other", "age1y");
    assert_eq!(cluster.pass_to("b"), "WrongSeal");
    cluster.register("pool", "age1x");
    cluster.send(&["pool"]);
    assert_eq!(["a", "line", "other", "b a"].map(|names| cluster.pass_to(names)), ["WrongSeal"; 4]);
    assert_eq!(cluster.pass_to("b"), "b");
}

#[test]
fn replay_of_a_passed_image_keeps_its_labels_and_origin_after_its_source_is_gone() {
    let mut cluster = TestCluster::formed(false);
    let owner = cluster.send(&["pool"]);
    cluster.pass_to("a");
    assert!(cluster.forward("anna", "a", 1, "b"));
    cluster.receive("a", 1);
    let found = cluster.find(Query::of("b")).remove(0);
    let expected = Description::new("checked.png", label("verdict=fail").with_origin("cam").unwrap()).unwrap();
    assert_eq!((found.original_record, found.description, cluster.stored.len()), (owner, expected, 1));
}

#[test]
fn outputs_count_once_and_in_order_whoever_sends_them_until_their_input_is_gone() {
    let mut cluster = TestCluster::new();
    cluster.send(&["pool"]);
    let send = |cluster: &mut TestCluster, sender, output| {
        let intent = Intent { input: cluster.passing("a").input, output, ..cluster.intent(sender, "a") };
        cluster.deliver(&intent)
    };
    cluster.lease(1);
    assert_eq!([2, 1, 1].map(|number| send(&mut cluster, "gpu-1", number)), ["Withdrawn", "a", "Repeated"]);
    cluster.work("pool", InboxAction::GiveBack { lease: 1, how: GiveBackKind::Reject, reason: String::new() });
    cluster.work("pool", InboxAction::Retry { places: vec![InboxSeq(1)] });
    assert_eq!([1, 2].map(|number| send(&mut cluster, "gpu-2", number)), ["Repeated", "a"]);
    assert_eq!([cluster.pass_to("b"), send(&mut cluster, "gpu-1", 3)], ["b", "NotWaiting"]);
}

impl TestCluster {
    /// Sends an output of the pool's first image, whose bytes have this checksum.
    fn send_output(&mut self, output: u32, checksum: u64, name: &str, to: &str) -> String {
        let input = self.passing(to).input;
        let fingerprint = Fingerprint { length: 10, checksum };
        let description = Description::named(name);
        let intent = Intent { input, output, fingerprint, description, ..self.intent("gpu", to) };
        self.deliver(&intent)
    }
}

#[test]
fn output_is_skipped_only_for_one_of_its_number_with_the_same_bytes_name_and_receivers() {
    let mut cluster = TestCluster::upgraded();
    cluster.set_route("line", &[], "a");
    cluster.send(&["pool"]);
    cluster.lease(1);
    for (number, checksum, name, to, expected) in [
        (1, 7, "x", "line", "a"),
        (1, 7, "x", "line", "Repeated"),
        (2, 7, "x", "line", "a"),
        (1, 8, "x", "line", "a"),
        (1, 8, "y", "line", "a"),
        (1, 8, "y", "b", "b"),
        (1, 8, "y", "b", "Repeated"),
        (2, 7, "x", "line", "Repeated"),
        (4, 9, "x", "a", "Withdrawn"),
        (3, 9, "x", "a", "a"),
    ] {
        assert_eq!(cluster.send_output(number, checksum, name, to), expected, "{number} {checksum} {name} {to}");
    }
}

#[test]
fn contents_of_outputs_count_from_version_14_outlast_a_snapshot_and_go_with_their_input() {
    let mut cluster = TestCluster::new();
    cluster.send(&["pool"]);
    cluster.lease(1);
    assert_eq!([7, 8].map(|checksum| cluster.send_output(1, checksum, "x", "a")), ["a", "Repeated"]);
    assert_eq!(cluster.state.leases().remembered_outputs(), 0);
    cluster.apply(RecordBody::Enable { version: proto::versions::Version(14), is_new: false });
    assert_eq!(cluster.send_output(1, 8, "x", "a"), "a");

    let mut rebuild = StateBuilder::new(cluster.state.applied());
    cluster.state.freeze();
    for piece in std::iter::from_fn(|| cluster.state.take_piece()) {
        rebuild.add(piece).unwrap();
    }
    cluster.state = rebuild.finish().unwrap();
    assert_eq!([8, 7].map(|checksum| cluster.send_output(1, checksum, "x", "a")), ["Repeated", "a"]);
    assert_eq!(cluster.pass_to("b"), "b");
    assert_eq!(cluster.state.leases().remembered_outputs(), 0);
}

#[test]
fn rules_take_decomposed_accents() {
    let mut route = route("line", &[], "b");
    let [mut by_path, mut by_label] = [(); 2].map(|()| RouteRule::to(["a"]));
    by_path.path = "prüfung*".into();
    by_label.labels = label("step=prüfung");
    _ = [route.add(&by_path), route.add(&by_label)];
    let mut cluster = TestCluster::upgraded();
    cluster.change_route(route, false);
    for description in
        [Description::named("PRU\u{308}FUNG.png"), Description::new("", label("step=pru\u{308}fung")).unwrap()]
    {
        let intent = Intent { description, ..cluster.intent("cam", "line") };
        assert_eq!(cluster.deliver(&intent), "a");
    }
}

#[test]
fn restricted_key_replays_to_a_taken_name_only_where_all_its_images_go() {
    for (rules, default, may_replay) in [
        (&[("cam", "a")][..], "b", false),
        (&[("guest", "b")], "a", false),
        (&[("", "b")], "a", false),
        (&[("cam", "b")], "a", true),
        (&[("gue*", "a b")], "b", true),
    ] {
        let mut cluster = TestCluster::upgraded();
        cluster.send(&["pool", "a"]);
        // The route may change after the leader has made the record.
        let [restricted, back] = [("guest", "pool"), ("worker", "a")]
            .map(|(sender, source)| ForwardRecord { is_send_only: true, ..cluster.plan(sender, source, 1, "a") });
        cluster.set_route("a", rules, default);
        assert_eq!(cluster.counts(restricted), may_replay, "{rules:?} {default}");
        assert!(cluster.counts(back) && cluster.forward("admin", "pool", 1, "a"));
    }
}

#[test]
fn target_has_missed_what_the_rules_send_it_and_it_has_not_got() {
    let mut cluster = TestCluster::upgraded();
    cluster.set_route("line", &[("", "a")], "");
    for sender in ["cam", "other", "cam", "scanner", "cam"] {
        cluster.send_as(sender, "line");
    }
    cluster.set_route("line", &[("", "a"), ("cam", "b")], "");
    cluster.send_as("cam", "line");
    assert!(
        cluster.forward("ops", "a", 3, "b")
            && cluster.forward("scanner", "a", 2, "a")
            && cluster.forward("ops", "a", 5, "a")
    );
    cluster.set_route("line", &[("", "a"), ("cam", "b"), ("scanner", "b")], "");
    cluster.send_as("cam", "a");
    let missed = cluster.find(Query::of("a").missed_by(&cluster.status("line"), "b"));
    assert_eq!(Vec::from_iter(missed.iter().map(|image| image.place().0)), [1, 4, 5]);
    assert!(cluster.state.check_missed("line", "pool", None).is_err());
}
