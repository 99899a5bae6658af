//! `helio archive`: several archivers, outages and mistakes.

use std::thread;
use std::time::Duration;

use cluster::Setup;

use crate::archive::proxy::Fault;
use crate::archive::fixture::{FOLLOW, Site, single};
use crate::archive::store::Kind;
use crate::setup::shaped;

#[test]
fn two_archivers_with_a_workers_key_share_one_archive_and_the_pool() {
    let site = Site::with(Kind::Any, Setup { makes_keys: true, ..shaped() });
    site.ok("helio keys client archiver --receive records --no-manage; send \"$(seq 400)\" --to records");
    for archiver in [(); 2].map(|()| site.spawn("helio archive records --to $A --jobs 1 --key archiver.pem")) {
        site.join(archiver);
    }
    site.verify(400);
    site.until(|| site.cluster.waiting("records") == 0);
}

#[test]
fn image_of_a_frozen_archiver_is_taken_over_and_found_once() {
    let site = Site::new(Kind::Bucket);
    site.ok("helio register records --lease 1s --attempts 5; send a --to records");
    site.store.proxy().set(Fault::HoldsImages);
    let frozen = site.spawn("helio archive records --to $A");
    site.until(|| site.store.proxy().uploads() > 0);
    frozen.pause().unwrap();
    site.store.proxy().set(Fault::None);
    assert_eq!(site.json("archive")[0]["images"], 1);
    frozen.resume().unwrap();
    site.join(frozen);
    assert_eq!(site.finds("--archive $A"), "a");
    site.verify(1);
}

#[test]
fn bucket_that_is_down_hangs_or_loses_answers_fails_no_image() {
    let site = Site::new(Kind::Bucket);
    let proxy = site.store.proxy();
    site.ok("helio register records --lease 2s --attempt-time 1s; send 'a b c' --to records");
    proxy.set(Fault::Down);
    site.says("archive --timeout 1", 4, "s3://");
    let archiver = site.spawn(&format!("{FOLLOW} --timeout 4"));
    site.until(|| site.metric("store_failures_total") > Some(0));
    // A request that hangs outlasts both the lease and the attempt time.
    for fault in [Fault::HoldsImages, Fault::LosesAnswers] {
        proxy.set(fault);
        site.until(|| proxy.uploads() > 0);
        let failures = site.metric("store_failures_total");
        site.until(|| site.metric("store_failures_total") > failures);
        assert_eq!(site.metric("held_up"), Some(1));
        assert_eq!(site.finds("records --state waiting,leased"), "a b c");
    }
    proxy.set(Fault::None);
    site.until(|| site.metric("held_up") == Some(0) && site.metric("images_total") == Some(3));
    assert!(site.metric("last_success_timestamp_seconds") > Some(0));
    archiver.terminate().unwrap();
    site.join(archiver);
    assert_eq!(site.cluster.waiting("records"), 0);
    site.verify(3);
}

#[test]
fn folder_that_is_moved_or_takes_no_more_bytes_fails_no_image() {
    let site = Site::new(Kind::Folder);
    site.ok(
        "helio register records --lease 2s --attempt-time 1s; head -c 500000 /dev/zero | helio send - --to records",
    );
    // The limit stands in for a full drive.
    site.says("trap '' XFSZ; ulimit -f 100; archive --timeout 2", 10, "cannot write");
    assert_eq!(site.store.names(".partial").len() + site.store.names("images").len(), 0);
    let _archiver = site.spawn(FOLLOW);
    site.until(|| site.cluster.waiting("records") == 0 && site.metric("held_up") == Some(0));
    site.ok("mv store moved; mkdir store; send 'a b' --to records");
    site.until(|| site.metric("held_up") == Some(1));
    thread::sleep(Duration::from_secs(3)); // The outage.
    assert_eq!(site.finds("records --state waiting,leased"), "a b");
    site.ok("rmdir store; mv moved store");
    site.until(|| site.cluster.waiting("records") == 0 && site.metric("held_up") == Some(0));
    site.verify(3);
}

#[test]
fn wrong_pool_or_foreign_prefix_changes_nothing() {
    let site = Site::without_archive(Kind::Any, single());
    site.says("send a --to records,gallery; helio archive gallery --to $A", 3, "pool");
    site.says("helio archive recorsd --to $A", 3, "recorsd");
    site.says("helio find --archive $A", 2, "is empty");
    site.store.write("invoice.pdf", b"foreign");
    for command in [
        FOLLOW,
        "helio archive --create $A",
        "helio archive --verify $A",
        "helio find --archive $A",
        "helio replay --archive $A --to gallery",
        "helio erase --everywhere --archive $A --path a --yes",
    ] {
        site.says(command, 2, "holds other files");
    }
    assert_eq!(site.metric("held_up"), Some(1));
    assert_eq!(site.store.names(""), ["invoice.pdf"]);
    assert_eq!(site.finds("records --state waiting"), "a");
}

#[test]
fn no_output_has_credentials_whether_they_are_right_or_wrong() {
    let site = Site::new(Kind::Bucket);
    site.ok("send a --to records");
    let wrong = "export AWS_ACCESS_KEY_ID=hush-id AWS_SECRET_ACCESS_KEY=hush-secret AWS_SESSION_TOKEN=hush-token";
    let mut output = String::new();
    for (variables, code) in [(wrong, 3), ("A=s3://id:hush-secret@bucket", 2), ("true", 0)] {
        for command in [
            "archive --metrics-file metrics",
            "helio archive --verify $A",
            "helio find --archive $A --out found",
            "helio replay --archive $A --to gallery",
            "helio erase --everywhere --archive $A --path a --yes",
        ] {
            let ran = site.shell(&format!("{variables}; {command} --log trace"));
            assert!(ran.code == code && (code == 0 || ran.stderr.contains("AWS_SECRET_ACCESS_KEY")), "{ran:?}");
            output.extend([ran.stdout, ran.stderr, site.read("metrics")]);
        }
    }
    assert!(output.contains("TRACE") && output.contains("1 image replayed"), "{output}");
    let [(_, id), (_, secret)] = site.store.credentials();
    for hidden in ["hush-", "Signature=", &id, &secret] {
        assert_eq!(output.lines().find(|line| line.contains(hidden)), None);
    }
}

#[test]
fn refused_image_stays_in_the_pool_and_holds_up_no_other() {
    let site = Site::new(Kind::Mock);
    site.store.mock().bytes_max = Some(50_000);
    site.ok("send a --to records; seq 20000 >large; helio send large --to records; send 'b c' --to records");
    site.says("archive --jobs 1", 16, "413; raise the size limit");
    assert_eq!(site.finds("records --state failed"), "large");
    site.verify(3);
    site.store.mock().bytes_max = None;
    site.ok("helio retry records --all; archive");
    site.verify(4);
}

#[test]
fn only_create_begins_an_archive() {
    let site = Site::without_archive(Kind::Folder, single());
    site.ok("send a --to records; mkdir empty");
    site.says("helio archive records --to empty --follow", 2, "--create");
    site.says("helio archive records --to absent", 10, "--create");
    site.ok("rmdir empty; test ! -e absent");
    site.says("helio archive --create $A", 0, "is a new archive");
    site.ok("archive");
    site.says("helio archive --create $A", 0, "already");
    site.verify(1);
}
