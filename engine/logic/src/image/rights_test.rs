use std::collections::BTreeMap;
use std::sync::Arc;

use proto::client::{ClientRequest, NodeStatus, RelayStatus};
use proto::grants::{Grant, KeyId};
use proto::history::ForwardRequest;
use proto::ids::{ImageId, InboxId, InboxSeq, RequestId};
use proto::inboxes::InboxDrop;
use proto::time::{Timestamp, WallTime};

use super::{check_right, grant_of, redact_status};
use crate::io::events::{Caller, Now};

fn names(patterns: &[&str]) -> Vec<String> {
    patterns.iter().map(|&name| name.to_owned()).collect()
}

fn grant(send_as: &[&str], send_to: &[&str], receive: &[&str]) -> Grant {
    let send_as = names(send_as);
    let send_to = names(send_to);
    let receive = names(receive);
    Grant { name: "x".into(), send_as, send_to, receive, ..Grant::default() }
}

/// Whether three keys may ask for that: a camera that sends to the gallery, the gallery, and another cluster.
fn check(request: &ClientRequest, expected: [bool; 3]) {
    let camera = grant(&["camera-*"], &["gallery", "*@east"], &[]);
    let gallery = grant(&[], &[], &["gallery"]);
    let link = grant(&["@*"], &["*"], &[]);
    let found = [camera, gallery, link].map(|grant| check_right(&grant, request.class().right).is_none());
    assert_eq!(found, expected, "{request:?}");
}

#[test]
fn key_allows_what_its_grant_names() {
    let request = RequestId(1);
    let register = |name: &str| ClientRequest::Register { request, name: name.into(), seal: String::new() };
    let open =
        |name: &str| ClientRequest::OpenInbox { name: name.into(), credit: 1, resume_seq: InboxSeq(0), resume_from: 0 };
    let session =
        |sender: &str| ClientRequest::OpenSession { request, sender: sender.into(), key: 1, is_temporary: false };
    let drop = |name: &str| InboxDrop { name: name.into(), inbox: InboxId(7), upto: InboxSeq(9), unregister: true };
    let list = |prefix: &str| ClientRequest::Inboxes { request, prefix: prefix.into(), after: String::new() };
    let begin = |sender: &str, origin, receivers: &[&str]| {
        let begin = samples::client_requests().into_iter().find_map(|sample| match sample {
            ClientRequest::Begin(begin) => Some(begin),
            _ => None,
        });
        ClientRequest::Begin(proto::client::Begin {
            sender: sender.into(),
            origin,
            receivers: names(receivers),
            ..begin.unwrap()
        })
    };
    check(&session("camera-1"), [true, false, false]);
    check(&session("gallery"), [false, false, false]);
    check(&session("@000000000000000000000000000000ff"), [false, false, true]);
    check(&session("camera-1@000000000000000000000000000000ff"), [false; 3]);
    check(&begin("camera-1", None, &["gallery"]), [true, false, false]);
    check(&begin("camera-1", None, &["gallery", "a@east"]), [true, false, false]);
    check(&begin("camera-1", None, &["gallery", "other"]), [false; 3]);
    check(&begin("scanner", None, &["gallery"]), [false; 3]);
    let origin = Some(ImageId::default());
    check(&begin("camera-1", origin, &["gallery"]), [false, false, true]);
    check(&begin("camera-1", origin, &["gallery", "other"]), [false, false, true]);
    let seals = |receivers: &[&str]| ClientRequest::Seals { request, names: names(receivers) };
    check(&seals(&["gallery"]), [true, true, true]);
    check(&seals(&["gallery", "other"]), [false, false, true]);
    let dedup_record = |sender: &str, name: &str| ClientRequest::DedupRecord {
        request,
        sender: sender.into(),
        name: name.into(),
        path: "a".into(),
    };
    check(&dedup_record("camera-1", "gallery"), [true, false, false]);
    check(&dedup_record("camera-1", "other"), [false; 3]);
    check(&dedup_record("other", "gallery"), [false; 3]);
    let search = |name: &str| ClientRequest::Search {
        request,
        search: proto::search::InboxSearch { name: name.into(), ..Default::default() },
    };
    check(&search("gallery"), [false, true, false]);
    check(&search("other"), [false; 3]);
    let postpone = |name: &str, inbox| {
        let postponement =
            proto::postponed_limits::Postponement { name: name.into(), inbox, change: Default::default(), delay_ms: 1 };
        ClientRequest::Postpone { request, postponement }
    };
    check(&postpone("gallery", InboxId(5)), [false, true, false]);
    check(&postpone("other", InboxId(5)), [false; 3]);
    check(&postpone("gallery", proto::postponed_limits::ALL_INBOXES), [false; 3]);
    check(&register("gallery"), [false, true, false]);
    check(&register("camera-1"), [false, false, false]);
    check(&open("gallery"), [false, true, false]);
    check(&open("other"), [false, false, false]);
    check(&open("@east/3"), [false, false, false]);
    check(&ClientRequest::Drop { request, drop: drop("gallery"), proof: 0 }, [false, true, false]);
    check(&ClientRequest::Drop { request, drop: drop("other"), proof: 0 }, [false, false, false]);
    let look = InboxDrop { inbox: InboxId(0), ..drop("gallery") };
    check(&ClientRequest::Drop { request, drop: look, proof: 0 }, [true; 3]);
    let look = InboxDrop { inbox: InboxId(0), ..drop("other") };
    check(&ClientRequest::Drop { request, drop: look, proof: 0 }, [false, false, true]);
    check(&list(""), [true; 3]);
    check(&ClientRequest::Probe { request, payload: vec![] }, [true; 3]);
    // Nobody reads an outbox over a connection, whatever its key says.
    assert!(check_right(&grant(&["*"], &["*"], &["*"]), open("@east/3").class().right).is_some());
}

#[test]
fn no_pattern_allows_the_name_of_another_clusters_client() {
    for pattern in ["*", "camera-*", "*@*", "camera-1@east", "@*"] {
        let key = grant(&[pattern], &[], &[]);
        assert!(!key.may_send_as("camera-1@east"), "{pattern}");
        assert_eq!(key.may_send_as("@east"), pattern == "@*", "{pattern}");
    }
}

/// Each kind of request is either harmless, or judged by name above, or only for administrators.
#[test]
fn changes_of_the_cluster_are_only_for_administrators() {
    let everything_else = grant(&["*", "@*"], &["*"], &["*"]);
    for request in samples::client_requests() {
        let is_refused = check_right(&everything_else, request.class().right).is_some();
        let is_for_administrators = match &request {
            ClientRequest::Probe { payload, .. } => !payload.is_empty(),
            ClientRequest::ChangeHistory { change, .. } => change.name.is_empty(),
            ClientRequest::ChangeCluster { .. }
            | ClientRequest::ChangeLink { .. }
            | ClientRequest::ChangeRoute { .. }
            | ClientRequest::GiveUp { .. }
            | ClientRequest::Restrict { .. }
            | ClientRequest::Links { .. }
            | ClientRequest::Audit { .. }
            | ClientRequest::Missing { .. }
            | ClientRequest::TakeBack { .. }
            | ClientRequest::SelfTest { .. }
            | ClientRequest::Filler { .. }
            | ClientRequest::RepairRate { .. }
            | ClientRequest::Grants { .. } => true,
            _ => false,
        };
        assert_eq!(is_refused, is_for_administrators, "{request:?}");
    }
}

#[test]
fn who_is_not_admitted_is_told_why() {
    let known = KeyId([1; 32]);
    let ended = KeyId([2; 32]);
    let gone = KeyId([3; 32]);
    let lost = KeyId([4; 32]);
    let some = |key| Grant { key, ..grant(&["*"], &["*"], &["*"]) };
    let all = [some(known), Grant { until_ms: 1000, ..some(ended) }, Grant { key: gone, ..Grant::default() }];
    let grants: BTreeMap<KeyId, Arc<Grant>> = all.into_iter().map(|grant| (grant.key, Arc::new(grant))).collect();
    let check = |caller, expected: &str| {
        let found =
            match grant_of(&grants, caller, Now { mono: Timestamp::from_micros(0), wall: WallTime::from_millis(1000) })
            {
                Ok(None) => "everything".to_owned(),
                Ok(Some(grant)) if grant.receive.is_empty() => "nothing".to_owned(),
                Ok(Some(_)) => "its grant".to_owned(),
                Err(why) => why.to_owned(),
            };
        assert!(found.starts_with(expected), "{caller:?}: {found}");
    };
    check(Caller::Anyone, "everything");
    check(Caller::Administrator(lost), "everything");
    check(Caller::Administrator(gone), "this key was revoked");
    check(Caller::Node(lost), "nothing");
    check(Caller::Node(gone), "this key was revoked");
    check(Caller::Client(known), "its grant");
    check(Caller::Client(ended), "this key has expired");
    check(Caller::Client(gone), "this key was revoked");
    check(Caller::Client(lost), "this cluster does not know the key");
}

#[test]
fn status_tells_clients_that_a_link_fails_but_not_why() {
    let relay = |text: &str| RelayStatus { text: text.into(), ..RelayStatus::default() };
    let mut status =
        NodeStatus { relays: vec![relay(""), relay("too much waits for \"gallery\"")], ..NodeStatus::default() };
    redact_status(&mut status);
    assert_eq!(status.relays, [relay(""), relay(proto::grants::HIDDEN_LINK_ERROR_TEXT)]);
}

#[test]
fn forwarding_needs_the_source_and_receivers_may_only_undo() {
    let may = |grant: &Grant, sender: &str, name: &str, to: &str| {
        let forwarding = ForwardRequest {
            sender: sender.into(),
            key: 1,
            name: name.into(),
            inbox: InboxId(7),
            places: Vec::new(),
            receivers: names(&[to]),
            is_send_only: false,
        };
        check_right(grant, ClientRequest::Forward { request: RequestId(1), forwarding }.class().right).is_none()
    };
    let receiver = grant(&[], &[], &["a"]);
    assert!(may(&receiver, "x", "a", "a") && !may(&receiver, "camera", "a", "a") && !may(&receiver, "x", "a", "b"));
    let worker = grant(&["x"], &["b"], &["a"]);
    assert!(may(&worker, "x", "a", "b") && !may(&worker, "camera", "a", "b"));
    assert!(!may(&worker, "x", "c", "b") && !may(&worker, "x", "b", "b"));
}
