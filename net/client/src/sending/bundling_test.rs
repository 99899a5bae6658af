//! When a bundle leaves, and what becomes of its images. The scripts are those of `session_test`.

use std::ops::RangeInclusive;

use proto::client::ClientRequest;
use proto::codec::{Encoder, decode_client_request, encode_client_request};
use proto::description::Details;
use proto::frame::{FrameHeader, FrameLimits};
use proto::ids::{Fingerprint, InboxId, InboxSeq};
use proto::limits::{FILE_NAME_BYTES_MAX, LABEL_BYTES_MAX, LABELS_MAX, NAME_BYTES_MAX, UPLOAD_CREDIT_BYTES};
use proto::pools::PoolPlace;

use super::session_test::SenderScript;
use crate::connecting::actions::{RequestKey, Routing, SessionAction};
use crate::connecting::scripted::{at_ms, compare, options};
use crate::sending::events::{ImageJob, PoolInput, SenderEvent, SenderInput};

/// With an open session, and the first window.
fn with_window() -> SenderScript {
    let mut script = SenderScript::with_bundles(options(&["a", "b", "c"], Routing::Any));
    script.run("0 start\n 0 up 1\n 0 opened");
    script
}

fn open() -> SenderScript {
    let mut script = with_window();
    script.session.ignore_queues();
    script
}

/// The inputs that submit these images.
fn burst(keys: RangeInclusive<u64>, length: u64, receivers: &str) -> String {
    Vec::from_iter(keys.map(|key| format!("submit {key} {length} {receivers}"))).join(" ; ")
}

/// Runs lines, and returns what the session did.
fn text_of(script: &mut SenderScript, lines: &str) -> String {
    script.text.clear();
    script.run(lines);
    std::mem::take(&mut script.text)
}

/// Runs lines, and compares how images left: `alone`, or the size of their bundle.
#[track_caller]
fn check(script: &mut SenderScript, lines: &str, expected: &str) {
    let departure = |line: &str| match line.split_once(' ')? {
        ("begin", _) => Some("alone".to_owned()),
        ("bundle", images) => Some(images.split(", ").count().to_string()),
        _ => None,
    };
    assert_eq!(Vec::from_iter(text_of(script, lines).lines().filter_map(departure)).join(" "), expected);
}

#[test]
fn lone_image_never_waits_and_later_ones_gather_until_they_are_as_many_as_are_under_way() {
    let script = &mut open();
    check(script, "1 submit 1 9 a", "alone");
    check(script, "1 submit 2 9 a", "alone");
    check(script, "1 submit 3 9 a", "");
    check(script, "1 submit 4 9 a", "2");
    check(script, &format!("2 {}", burst(5..=7, 9, "a")), "");
    check(script, "3 accepted 1", "3");
}

#[test]
fn bundle_lingers_no_longer_than_its_first_image_may_wait() {
    let script = &mut open();
    check(script, &format!("1 {}", burst(1..=9, 9, "a")), "9");
    check(script, "2 submit 10 9 a\n 6 submit 11 9 a", "");
    assert_eq!(script.session.wake_at(), Some(at_ms(7)));
    check(script, "7 tick", "2");
    assert!(script.session.wake_at() > Some(at_ms(7)));
}

#[test]
fn successors_of_accepted_images_gather_for_a_moment() {
    let script = &mut open();
    check(script, &format!("1 {}", burst(1..=4, 9, "a")), "4");
    check(script, "2 bundled 1 2 3 4\n 2 submit 5 9 a\n 2 submit 6 9 a\n 2 submit 7 9 a", "");
    check(script, "2 submit 8 9 a", "4");
    check(script, "9 bundled 5 6 7 8\n 9 submit 9 9 a", "");
    assert_eq!(script.session.wake_at(), Some(at_ms(10)));
    check(script, "10 tick", "alone");
    check(script, "11 accepted 9\n 11 submit 10 9 a", "alone");
}

#[test]
fn full_bundle_leaves_at_once() {
    check(&mut open(), &format!("1 {}", burst(1..=250, 9, "a")), "120 120");
    check(&mut open(), &format!("1 {}", burst(1..=31, 65_536, "a")), "15 15");
}

#[test]
fn large_bundle_takes_half_of_the_images_and_is_replaced_while_the_other_is_under_way() {
    check(&mut open(), &format!("1 {}", burst(1..=32, 9, "a")), "32");
    let script = &mut open();
    check(script, &format!("1 {}", burst(1..=100, 9, "a")), "50 50");
    let first = Vec::from_iter((1..=50).map(|sequence| sequence.to_string())).join(" ");
    check(script, &format!("2 bundled {first}\n 2 {}", burst(101..=149, 9, "a")), "");
    check(script, "2 submit 150 9 a", "50");
}

#[test]
fn image_that_cannot_join_ends_the_bundle_and_keeps_its_place() {
    let first = burst(1..=3, 9, "a");
    let last = burst(6..=10, 9, "a");
    check(&mut open(), &format!("1 {first} ; {} ; {last}", burst(4..=5, 9, "a b")), "3 2 5");
    check(&mut open(), &format!("1 {first} ; {} ; {last}", burst(4..=5, 65_537, "a")), "3 alone alone 5");
    let many = Vec::from_iter((0..17).map(|number| format!("r{number}"))).join(" ");
    check(&mut open(), &format!("1 {}", burst(1..=3, 9, &many)), "alone alone alone");
    check(&mut open(), "1 keyed 1 s11.1 ; keyed 2 s12.1 ; keyed 3 s13.1 ; recall 4 s14.1", "3 alone");
}

#[test]
fn window_counts_images() {
    let script = &mut with_window();
    check(script, &format!("1 {}", burst(1..=20, 9, "a")), "4");
    check(script, "9 tick", "");
    check(script, "10 bundled 1 2 3 4", "6");
}

#[test]
fn bundle_takes_no_more_than_the_credit_and_waits_for_more_without_spinning() {
    let script = &mut open();
    check(script, &format!("1 {}", burst(1..=140, 65_536, "a")), "15 15 15 15 15 15 15 15 8");
    check(script, "9 tick", "");
    assert!(script.session.wake_at() > Some(at_ms(9)));
    check(script, &format!("10 credit {}", UPLOAD_CREDIT_BYTES + 3 * 65_536 - 1), "2");
    check(script, "11 withdraw 130 65536", "1");
}

#[test]
fn each_image_of_a_bundle_has_its_own_outcome() {
    let script = &mut open();
    check(script, &format!("1 {}", burst(1..=4, 9, "a")), "4");
    let lines = "2 bundled 1
         3 refused 2 DifferentBytes
         3 refused 3 Busy
         500 tick
         501 answer 3 0
         502 bundled 1 3 4";
    let expected = "! 1 accepted at 101
         ! 2 refused DifferentBytes
         begin s7.3 low 3 to a
         chunk s7.3 @0 +9
         ! 3 accepted at 103
         ! 4 accepted at 104";
    compare(&text_of(script, lines), expected);
}

#[test]
fn after_a_lost_connection_each_image_is_asked_for_and_only_missing_bytes_are_sent() {
    let script = &mut open();
    check(script, &format!("1 {}", burst(1..=3, 9, "a")), "3");
    script.run("2 bundled 1\n 3 drop");
    let expected = "begin s7.2 low 2 to a
         begin s7.3 low 2 to a
         ! 2 durable 9
         chunk s7.3 @0 +9";
    compare(&text_of(script, "4 up 2\n 5 answer 2 9\n 5 answer 3 0"), expected);
}

#[test]
fn image_with_a_key_is_announced_again_if_the_one_before_it_is_left_out() {
    let script = &mut open();
    let sent = text_of(script, "1 keyed 1 s11.1 ; keyed 2 s12.1 ; keyed 3 s13.1");
    assert_eq!(sent.lines().last(), Some("bundle s11.1, s12.1 after s11.1, s13.1 after s12.1 to gallery"));
    compare(&text_of(script, "1 withdraw 2 9\n 100 tick"), "begin s13.1 low 1 to gallery after s11.1");
}

/// Results with the longest names, and with labels from none to as many as there may be.
#[test]
fn bundle_with_many_labels_fits_into_a_frame() {
    let receivers = Vec::from_iter((0..16).map(|number| format!("{number:r>NAME_BYTES_MAX$}")));
    for labels in 0..=LABELS_MAX {
        let value = "v".repeat(LABEL_BYTES_MAX / LABELS_MAX - 3);
        let label = |details: Details, number| details.with_label(&format!("k{number:02}"), &value).unwrap();
        let details = (0..labels).fold(Details::default().with_modified_ns(1), label);
        let mut session = open().session;
        let mut actions = Vec::new();
        for key in 1..=240 {
            let job = ImageJob {
                key: RequestKey(key),
                receivers: receivers.clone(),
                fingerprint: Fingerprint { length: 9, checksum: 1 },
                name: "n".repeat(FILE_NAME_BYTES_MAX),
                seals: 1,
            };
            let place =
                PoolPlace { name: "p".repeat(NAME_BYTES_MAX), inbox: InboxId(3), place: InboxSeq(key), worker: 0 };
            let input = Some(PoolInput { place: Box::new(place), is_passed: false, output: 1, proof: 1 });
            let submit = SenderInput::Submit { job, details: details.clone(), keyed: None, input };
            session.take(at_ms(1), submit, &mut actions);
        }
        session.turn(at_ms(9), &mut actions);
        let mut sizes = Vec::new();
        for action in actions {
            let SessionAction::Event(SenderEvent::SendBundle { bundle, .. }) = action else { continue };
            sizes.push(bundle.images.len());
            let request = ClientRequest::Bundle(bundle);
            let mut frame = Vec::new();
            encode_client_request(&mut Encoder::new(), &request, 9, &mut frame);
            let (header, meta) = frame.split_first_chunk().unwrap();
            let header = FrameHeader::parse(header, FrameLimits::CLIENT_REQUEST).unwrap();
            assert_eq!(decode_client_request(&header, meta).unwrap(), request);
        }
        assert_eq!(sizes.iter().sum::<usize>(), 240, "{labels} labels");
        assert!(labels < LABELS_MAX || sizes.len() > 2, "the labels never fill a frame");
    }
}
