//! `helio replay --archive`.

use cluster::Setup;

use crate::archive::fixture::{Fixture, single};
use crate::archive::store::Kind;

const REPLAY: &str = "helio replay --archive $A --to gallery";

#[test]
fn killed_replay_into_a_full_receiver_continues_in_order_and_without_duplicates() {
    let fixture = Fixture::with(Kind::Any, Setup { makes_keys: true, ..single() });
    fixture.ok("send \"$(seq 100)\" --to records; sleep 1; send \"$(seq 101 400)\" --to records; archive");
    fixture.ok("helio keys client operator --send-to gallery; helio register gallery --max-images 20");
    let replay = format!("{REPLAY} --key operator.pem");
    assert_eq!(fixture.json(&format!("{replay} --dry-run"))[0]["images"], 400);
    assert_eq!(fixture.cluster.waiting("gallery"), 0);
    fixture.says(&format!("{replay} --timeout 2"), 9, "the same command continues");
    fixture.ok("send late --to records; archive; helio register gallery --max-images 300");
    for images in [21, 150, 300] {
        let killed = fixture.spawn(&replay);
        fixture.until(|| fixture.cluster.waiting("gallery") >= images);
        killed.kill().unwrap();
    }
    fixture.ok("helio register gallery --max-images 20");
    let _receiver = fixture.spawn("helio inbox gallery --follow --out received");
    assert_eq!(fixture.json(&replay)[0]["replayed"], 400);
    fixture.until(|| fixture.cluster.waiting("gallery") == 0);
    assert_eq!(fixture.ok("cat received/*"), fixture.ok("seq 400"));
}

#[test]
fn large_image_and_result_with_many_labels_come_back_whole_and_once_for_a_key() {
    let fixture = Fixture::new(Kind::Any);
    fixture.ok("helio register detect --pool; send a.jpg --from camera --to detect $(seq -f --label=sent%g=7.0 32)
        helio work detect --result-to records $(seq -f --label=made%g=True 32) -- cat
        head -c 34000000 /dev/urandom >large.tif; helio send large.tif --from camera --to records; archive");
    for earlier in [0, 2] {
        assert_eq!(fixture.json(&format!("{REPLAY} --idempotency-key once"))[0]["earlier"], earlier);
    }
    assert_eq!(fixture.column("gallery", "origin"), "camera camera");
    let replayed = fixture.json("helio find gallery");
    assert_eq!(replayed[0]["labels"].as_object().unwrap().len(), 65);
    for (copy, original) in replayed.iter().zip(fixture.json("helio find records")) {
        for field in ["name", "path", "bytes", "checksum", "modified", "content_type", "labels"] {
            assert_eq!(copy.get(field).expect(field), &original[field]);
        }
    }
    fixture.ok("helio find --archive $A --path large.tif --out found; cmp large.tif found/*");
}

#[test]
fn image_that_is_too_large_or_fits_no_rule_holds_up_no_other() {
    let fixture = Fixture::new(Kind::Any);
    fixture.ok(
        "send unrouted --to records; head -c 2000000 /dev/zero | helio send - --name large --to records --label ok=1
        send \"$(seq 70)\" --to records --label ok=1; archive
        helio route add line --label ok=1 --to gallery; helio cluster set --image-bytes-max 1M",
    );
    fixture.says("helio replay --archive $A --to line", 3, "2 images not replayed");
    fixture.ok("helio route add line --default --to gallery; helio cluster set --image-bytes-max 2M");
    fixture.says("helio replay --archive $A --to line", 0, "72 images replayed to line, 70 of them by an earlier run");
    assert_eq!(fixture.finds("gallery"), fixture.ok("printf '%s ' $(seq 70)") + "unrouted large");
}

#[test]
fn replay_returns_to_an_image_from_cold_storage_and_not_to_what_it_has_sent() {
    let fixture = Fixture::new(Kind::Mock);
    fixture.ok("send a.cold --to records; sleep 1; send b.sent --to records; sleep 1; send c --to records; archive");
    fixture.store.mock().cold = Some(".cold".to_owned());
    for command in ["helio find --archive $A --out found", "helio archive --verify $A", REPLAY, REPLAY] {
        fixture.says(command, 16, ".cold is in cold storage");
    }
    fixture.store.mock().cold = Some(".sent".to_owned());
    fixture.says(REPLAY, 0, "3 images replayed to gallery, 2 of them by an earlier run");
    assert_eq!(fixture.finds("gallery"), "b.sent c a.cold");
}

#[test]
fn sealed_image_stays_sealed_and_is_replayed_only_with_its_key_to_a_sealed_receiver() {
    let fixture = Fixture::new(Kind::Any);
    fixture.ok("helio register records --seal --seal-key private; helio register vault --seal
        send secret.jpg --from camera --to records --label customer=acme; archive");
    fixture.verify(1);
    assert_eq!(fixture.finds("--archive $A --sender camera"), "sealed.tar.age");
    fixture.says("helio find --archive $A --label customer=acme", 0, "has sealed images");
    fixture.says("helio erase --archive-only --archive $A --label customer=acme --yes", 0, "sealed images");
    fixture.says("helio find --archive $A --out found", 18, "--seal-key");
    fixture.ok("helio find --archive $A --out found --seal-key private; cmp secret.jpg found/*-secret.jpg");
    fixture.says(&format!("{REPLAY} --seal-key private"), 18, "register the receivers with --seal");
    assert_eq!(fixture.cluster.waiting("gallery"), 0);
    let replay = "helio replay --archive $A --to vault --idempotency-key once";
    fixture.says(replay, 18, "--seal-key");
    fixture.ok(&format!("{replay} --seal-key private; rm -r .local; {replay} --seal-key private"));
    assert_eq!(fixture.finds("vault"), "sealed.tar.age");
    fixture.ok("helio inbox vault --layout {origin}/{label.customer}/{name} --out in
        cmp secret.jpg in/camera/acme/secret.jpg");
    fixture.ok("helio erase --everywhere --archive $A --sender camera --yes");
    fixture.verify(0);
}

#[test]
fn replay_leaves_out_what_earlier_replays_have_added_to_the_archive() {
    let fixture = Fixture::new(Kind::Folder);
    fixture.ok("send 'a a b' --from camera --to records; archive; sleep 1; helio replay records --to records; archive");
    for _ in 0..2 {
        assert_eq!(fixture.json("helio replay --archive $A --to records --dry-run")[0]["images"], 3);
        fixture.says("sleep 1; helio replay --archive $A --to records; archive", 0, "3 images replayed");
    }
    fixture.verify(12);
}
