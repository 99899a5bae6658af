use proto::cluster_change::ClusterChange;
use proto::ids::{ClusterId, Incarnation, LogIndex, NodeId};
use proto::peer::LeaderRequest;
use proto::record::{Record, RecordBody};
use proto::refusal::Refusal;
use proto::ring::Member;
use proto::time::{Timestamp, WallTime};
use proto::versions::{Version, VersionRange, VersionReport};

use super::VersionGate;
use crate::group::state::{State, StateBuilder};
use crate::io::events::Now;
use crate::io::replies::Rejection;

fn report(node: u64, min_version: u16, runs: u16) -> RecordBody {
    let versions = VersionRange { min_version: Version(min_version), running: Version(runs) };
    RecordBody::Probe { payload: VersionReport { node: NodeId(node), incarnation: Incarnation(1), versions }.encode() }
}

fn ring(node: u64, incarnation_number: u32, up: bool) -> RecordBody {
    let client_address = String::new();
    let peer_address = String::new();
    let node = NodeId(node);
    let incarnation = Incarnation(incarnation_number);
    let rejoin = (incarnation_number > 1).then_some(5);
    RecordBody::RingChange { node, incarnation, cores: 1, up, client_address, peer_address, rejoin }
}

/// Three members, of which the first two have the minimum version 8, and then these records, one each second.
fn state_after(records: &[RecordBody]) -> State {
    let members = (1..=3).map(NodeId).map(Member::new).collect();
    let genesis =
        RecordBody::Genesis { cluster: ClusterId(7), members, copies: 2, image_bytes_max: 1000, is_new: false };
    let mut state = State::default();
    for (index, body) in (1..).zip([genesis, report(1, 8, 8), report(2, 8, 8)].iter().chain(records)) {
        state.apply(LogIndex(index), &Record { time_ms: index * 1000, behind_s: 0, body: body.clone(), by: None });
    }
    state
}

/// What a node of version 8 makes of the records: its minimum version, whether it would enable 8, and its answer to a
/// request that needs 8.
fn check(records: &[RecordBody], expected: (u16, bool, &str)) {
    let state = state_after(records);
    let gate = VersionGate {
        led_since: Some(Timestamp::ZERO),
        ..VersionGate::new(VersionRange { min_version: Version(7), running: Version(8) })
    };
    let answer = match gate.refusal(
        &state,
        Version(8),
        Now { mono: Timestamp::from_micros(60_000_000), wall: WallTime::from_millis(0) },
    ) {
        None => "admitted".to_owned(),
        Some(Rejection { refusal: Refusal::Busy, .. }) => "later".to_owned(),
        Some(Rejection { text, .. }) => {
            text.replace("this needs version 8 on every node: ", "").replace("; `helio status` shows the versions", "")
        }
    };
    assert_eq!(
        (gate.due_min_version(&state).0, gate.version_to_enable(&state).is_some(), &*answer),
        expected,
        "{records:?}"
    );
}

#[test]
fn gate_opens_when_every_member_has_the_min_version() {
    check(&[], (7, false, "upgrade n3"));
    check(&[report(3, 7, 8)], (8, false, "later"));
    check(&[report(3, 8, 8)], (8, true, "later"));
    check(&[report(3, 8, 9)], (8, true, "later"));
    check(&[report(3, 8, 8), RecordBody::Enable { version: Version(8), is_new: false }], (8, false, "admitted"));
}

/// A leader of 0.7.0 enables that version only once it has the reports.
#[test]
fn requests_pass_before_the_base_is_enabled() {
    let gate = VersionGate::new(VersionRange { min_version: Version::BASE, running: Version::CURRENT });
    let request = LeaderRequest::Probe { payload: Vec::new() };
    assert_eq!(
        gate.refusal_of(
            &state_after(&[]),
            &request,
            Now { mono: Timestamp::from_micros(0), wall: WallTime::from_millis(0) }
        ),
        None
    );
}

#[test]
fn request_for_this_version_waits_until_it_is_enabled_and_names_a_node_of_the_base() {
    let gate = VersionGate {
        led_since: Some(Timestamp::ZERO),
        ..VersionGate::new(VersionRange { min_version: Version::BASE, running: Version::CURRENT })
    };
    let request = LeaderRequest::ChangeCluster(ClusterChange::Require(Version::CURRENT));
    let now = Now { mono: Timestamp::from_micros(60_000_000), wall: WallTime::from_millis(0) };
    let answer = |third: Version, enabled: Version| {
        let [base, current] = [Version::BASE.0, Version::CURRENT.0];
        let enable = RecordBody::Enable { version: enabled, is_new: true };
        let state =
            state_after(&[enable, report(1, base, current), report(2, base, current), report(3, base, third.0)]);
        gate.refusal_of(&state, &request, now)
    };
    let refused = answer(Version::BASE, Version::BASE).unwrap();
    assert_eq!(refused.refusal, Refusal::VersionUnsupported);
    assert!(refused.text.contains("upgrade n3"), "{}", refused.text);
    assert_eq!(answer(Version::CURRENT, Version::BASE).unwrap().refusal, Refusal::Busy);
    assert_eq!(answer(Version::CURRENT, Version::CURRENT), None);
}

#[test]
fn member_that_is_down_counts_with_what_it_reported() {
    check(&[ring(3, 1, false)], (7, false, "upgrade n3"));
    check(&[report(3, 7, 8), ring(3, 1, false)], (7, false, "start n3"));
    check(&[report(3, 8, 8), ring(3, 1, false)], (8, true, "later"));
}

#[test]
fn member_that_went_back_to_the_older_program_is_named_again() {
    check(&[report(3, 7, 8), ring(3, 1, false), ring(3, 1, true)], (7, false, "upgrade n3"));
    let unnoticed: Vec<_> = [report(3, 7, 8)].into_iter().chain(vec![report(1, 8, 8); 11]).collect();
    check(&unnoticed, (7, false, "upgrade n3"));
}

#[test]
fn min_version_holds_for_one_incarnation() {
    check(&[report(3, 8, 8), report(3, 7, 8)], (8, true, "later"));
    check(&[report(3, 8, 8), ring(3, 2, true), report(3, 8, 8)], (7, false, "upgrade n3"));
}

#[test]
fn node_that_has_just_started_blames_nobody() {
    let gate = VersionGate { led_since: Some(Timestamp::ZERO), ..VersionGate::new(VersionRange::default()) };
    let refusal = gate.refusal(
        &state_after(&[]),
        Version(8),
        Now { mono: Timestamp::from_micros(1_000_000), wall: WallTime::from_millis(0) },
    );
    assert_eq!(refusal.map(|rejection| rejection.refusal), Some(Refusal::Busy));
}

#[test]
fn member_that_missed_the_base_is_shown_with_the_version_that_it_ran() {
    let enable = RecordBody::Enable { version: Version::BASE, is_new: false };
    let state = state_after(&[report(3, 12, 12), enable, ring(3, 1, false)]);
    assert_eq!(state.versions()[2], (NodeId(3), Version(12)));
}

#[test]
fn snapshot_keeps_the_versions() {
    let mut state = state_after(&[RecordBody::Enable { version: Version(8), is_new: false }, report(3, 8, 9)]);
    let mut rebuild = StateBuilder::new(state.applied());
    state.freeze();
    while let Some(piece) = state.take_piece() {
        rebuild.add(piece).expect("a piece of a state");
    }
    let state = rebuild.finish().expect("all pieces");
    let versions: Vec<u16> = state.versions().iter().map(|(_, version)| version.0).collect();
    assert_eq!((state.enabled(), versions), (Version(8), vec![8, 8, 9]));
}
