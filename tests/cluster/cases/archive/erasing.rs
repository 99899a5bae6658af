//! `helio erase --archive`.

mod families;
mod selection;

use cluster::Setup;
use serde_json::json;

use crate::archive::proxy::Fault;
use crate::archive::fixture::{Site, single};
use crate::archive::store::Kind;

const ERASE: &str = "helio erase --everywhere --archive $A --label customer=acme";

#[test]
fn erasing_everywhere_fails_while_a_known_archive_is_left_out() {
    let mut site = Site::with(Kind::Any, Setup { makes_keys: true, ..single() });
    site.ok("helio register second --pool; helio keys client worker --receive second; helio archive --create other");
    site.ok("send a --to records,second --label customer=acme; archive");
    site.ok("helio archive second --to other --key worker.pem");
    site.restart_after("true");
    let pools = |key: &str| {
        Vec::from_iter(site.json(&format!("helio archive --list {key}")).iter().map(|line| line["pool"].clone()))
    };
    assert_eq!(pools(""), ["records", "second"]);
    assert_eq!(pools("--key worker.pem"), ["second"]);
    site.ok("helio unregister second --yes");
    let left = &site.json(&format!("{ERASE} --dry-run"))[0]["archives_left"];
    assert!(left.as_array().unwrap().len() == 1 && left[0].as_str().unwrap().ends_with("/other"), "{left}");
    site.says(&format!("{ERASE} --yes"), 3, "/other: run it again with --archive");
    assert_eq!((site.finds("--archive $A"), site.finds("--archive other")), (String::new(), "a".to_owned()));

    // Neither a copy nor another archive at its path stands in for it.
    site.ok("mv other moved; helio archive --create other");
    site.says(&format!("{ERASE} --archive other --archive moved --yes"), 3, "copies may be left in");
    site.ok(&format!("rm -r other; mv moved other; {ERASE} --archive other --yes"));
    assert_eq!(site.finds("--archive other"), "");

    site.says("helio archive --forget other --key worker.pem", 3, "administrator");
    site.says("helio archive --forget moved", 3, "--list");
    site.ok(&format!("helio archive --forget other; {ERASE} --yes"));
    assert!(site.ok("helio audit").contains("forgot the archive"));

    let _archiver = site.spawn(crate::archive::fixture::FOLLOW);
    site.ok("send b --to records");
    site.until(|| site.finds("--archive $A") == "b");
    site.ok("helio archive --forget $A");
    site.until(|| site.json("helio archive --list").len() == 1);
}

#[test]
fn nothing_is_written_without_rights_consent_and_the_expected_count() {
    let site = Site::with(Kind::Any, Setup { makes_keys: true, ..single() });
    site.ok("helio keys client worker --receive '*'; helio keys client reader --read '*'");
    site.ok("send 'archived both' --to records --label customer=acme; send other --to records; archive");
    site.says("helio erase --everywhere --path archived --yes", 3, "copies may be left in");
    site.ok("send waiting --to records --label customer=acme");
    let before = site.store.names("");
    for (flags, code, part) in [
        ("--dry-run", 0, "2 images would be erased in"),
        ("--dry-run --yes", 0, "2 images would be erased from"),
        ("", 3, "--yes"),
        ("--yes --at-most 2", 3, "namely 3"),
        ("--yes --key worker.pem", 3, "administrator"),
        ("--yes --key reader.pem", 3, "administrator"),
        ("--yes --path '**'", 3, "the path has no value"),
        ("--yes --state waiting", 2, "about inboxes"),
    ] {
        site.says(&format!("{ERASE} {flags}"), code, part);
    }
    for flags in ["--everywhere", "--archive-only", "--path both", "records --path both"] {
        site.says(&format!("helio erase --archive $A --yes {flags}"), 2, "--archive needs");
    }
    assert_eq!(site.store.names(""), before);
    assert_eq!(site.finds("records --label customer=acme"), "both waiting");
    site.ok(&format!("{ERASE} --yes --at-most 3; archive"));
    assert_eq!(site.finds("--everywhere --label customer=acme"), "");
    assert_eq!(site.finds("--archive $A"), "other");
    site.verify(1);
}

#[test]
fn image_that_is_erased_during_its_upload_does_not_stay() {
    let site = Site::new(Kind::Bucket);
    site.ok("send 'a b' --to records --label customer=acme; send other --to records");
    site.store.proxy().set(Fault::HoldsImages);
    let archiver = site.spawn("helio archive records --to $A --jobs 1");
    site.until(|| site.store.proxy().uploads() > 0);
    site.ok(&format!("{ERASE} --yes --at-most 2"));
    site.store.proxy().set(Fault::None);
    site.join(archiver);
    assert!(site.read("log").contains("left out"), "{}", site.read("log"));
    assert_eq!(site.finds("--archive $A"), "other");
    site.verify(1);
}

#[test]
fn forwards_go_with_their_image_results_on_request_and_other_spellings_stay() {
    let mut site = Site::new(Kind::Any);
    site.ok(
        "helio register detect --pool; send a --to records,detect --from one; send b --to records,detect --from two",
    );
    site.ok("helio replay detect --to records; helio work detect --result-to records --result-name {stem}.crop -- cat");
    site.ok("send upper --to records --label ok=True; send lower --to records --label ok=true --label n=7.0; archive");
    site.says("helio erase --everywhere --archive $A --sender one --yes", 0, "2 images erased in");
    site.says("helio erase --everywhere --archive $A --sender two --derived --yes", 0, "3 images erased in");
    site.cluster.kill(1).unwrap();
    let erase = "helio erase --archive-only --archive $A";
    assert_eq!(site.json(&format!("{erase} --label n=7 --dry-run"))[0]["archives"][0]["images"], 1);
    site.says(&format!("{erase} --label ok=true --yes"), 0, "1 archived image with the other spelling");
    assert_eq!(site.finds("--archive $A"), "a.crop upper");
    site.verify(2);
}

#[test]
fn results_that_only_the_cluster_knows_go_from_every_archive_that_is_named() {
    let site = Site::new(Kind::Any);
    site.ok("helio register detect more --pool; send a --to detect --label customer=acme");
    site.ok("helio work detect --result-to records,more --remove-label customer -- cat; archive");
    site.says("helio archive more --to '~/second'", 2, "full path");
    site.says("helio archive --create second; helio archive more --to second", 0, "is a new archive");
    site.ok(&format!("{ERASE} --archive second --derived --yes --at-most 2"));
    assert_eq!(site.finds("--archive second"), "");
    site.verify(0);
    site.says("rm second/archive.json; helio find --archive second", 2, "restore that");
}

#[test]
fn erasure_in_a_versioned_bucket_only_hides_and_fails_each_time() {
    let site = Site::new(Kind::Versioned);
    site.ok("send a --to records --label customer=acme; send other --to records; archive");
    for (flag, code) in [("--dry-run", 0), ("--yes", 3), ("--yes", 3)] {
        site.says(&format!("{ERASE} {flag}"), code, "hidden, not destroyed");
    }
    assert_eq!(site.finds("--everywhere --label customer=acme"), "");
    assert_eq!(site.finds("--archive $A"), "other");
}

#[test]
fn picture_with_a_later_verdict_stays_at_every_entrance() {
    let site = Site::new(Kind::Any);
    site.ok(r#"helio register detect review --pool; send 'good cracked dented' --to detect,records
        helio work detect --pass-on --result-to review,records -- sed 's/dented/verdict=fail/;t;s/.*/verdict=pass/'
        helio work review --pass-on --result-to records -- sed 's/cracked/verdict=fail/;t;s/.*/verdict=pass/'
        archive"#);
    let stage = site.column("records --path cracked --label verdict=fail", "image");
    for reach in ["records", "--everywhere", "--everywhere --archive $A", "--archive-only --archive $A"] {
        let erase = format!("helio erase {reach} --label verdict=pass");
        site.says(&format!("{erase} --dry-run"), 0, &format!("cracked: image {stage} has verdict=fail"));
        let expected = json!([{ "image": stage, "path": "cracked", "label": "verdict=fail" }]);
        assert_eq!(site.json(&format!("{erase} --dry-run"))[0]["overturned"], expected, "{reach}");
        let question = "Keeping 1 picture whose later stage contradicts the filter";
        site.says(&format!("echo n | script -qec \"{erase}\" /dev/null"), 3, question);
        assert!(!site.ok(&format!("{erase} --path good --dry-run")).contains("later stage"), "{reach}");
    }
    site.verify(9);
    site.says("helio erase --everywhere --label verdict=pass --yes", 3, "2 images erased");
    assert_eq!(site.finds("records"), "cracked cracked cracked");
    let report = site.json("helio erase --everywhere --archive $A --label verdict=pass --yes").remove(0);
    assert_eq!((&report["archives"][0]["images"], &report["archives"][0]["arrived"]), (&json!(6), &json!(0)));
    assert_eq!([site.finds("records"), site.finds("--archive $A")], ["cracked cracked cracked"; 2]);
}

#[test]
fn cluster_gives_up_results_whose_input_only_the_archive_has() {
    let site = Site::new(Kind::Any);
    site.ok("helio register detect records --pool --retain-for 0 --yes; helio register crops --pool
        for name in acme birch; do echo $name | helio send - --to detect,records --label customer=$name; done; archive
        helio work detect --result-to records,crops --remove-label customer -- sed s/^/crop-/");
    let [crop, other] = ["acme", "birch"].map(|name| {
        let input = site.column(&format!("--archive $A --label customer={name}"), "image");
        site.column(&format!("crops --label input={input}"), "image")
    });
    site.says(&format!("{ERASE} --dry-run"), 0, &format!("its result {crop}"));
    assert_eq!(site.json(&format!("{ERASE} --dry-run"))[0]["results"], json!([crop]));
    site.ok(&format!("{ERASE} --derived --yes --at-most 2; archive"));
    assert_eq!(site.column("crops", "image"), other);
    site.verify(2);
}

#[test]
fn dry_run_ends_as_the_erasure_would_for_that_key() {
    let site = Site::with(Kind::Folder, Setup { makes_keys: true, ..single() });
    site.ok("helio keys client owner --receive gallery; helio keys client worker --receive gallery --no-manage");
    site.ok("send 'a b' --to gallery --label n=1; send other --to gallery; send c --to gallery --label n=1");
    let events = site.json("helio audit");
    for flag in ["--dry-run", "--yes"] {
        for words in ["gallery 1", "gallery --label n=1", "--everywhere --label n=1"] {
            site.says(&format!("helio erase {words} {flag} --key worker.pem"), 3, "--no-manage");
        }
        site.says(&format!("helio erase gallery 2 {flag} --key owner.pem"), 3, "behind other images");
    }
    site.says("helio erase gallery --path a --dry-run --key owner.pem", 0, "1 image would be erased from 1 place");
    let erase = "helio erase gallery --label n=1 --key owner.pem --json";
    let planned = site.shell(&format!("{erase} --dry-run")).fails(3, "stays in 1 place");
    assert_eq!(site.finds("gallery"), "a b other c");
    assert_eq!(site.json("helio audit"), events);
    let done = site.shell(&format!("{erase} --yes")).fails(3, "stays in 1 place");
    assert_eq!(planned.stdout.replace(r#""dry_run":true"#, r#""dry_run":false"#), done.stdout);
    assert_eq!(site.finds("gallery"), "other c");
}

#[test]
fn empty_filter_erases_nothing() {
    let site = Site::new(Kind::Folder);
    site.ok("send a --to records,gallery --label customer=; archive");
    for place in ["gallery", "--everywhere", "--everywhere --archive $A", "--archive-only --archive $A"] {
        for filter in ["--label customer=", "--path ' '"] {
            site.says(&format!("helio erase {place} --sender helio {filter} --yes"), 3, "has no value");
        }
        for flag in ["since", "until", "origin", "path", "label", "content-type", "image"] {
            assert_eq!(site.shell(&format!("helio erase {place} --sender helio --{flag} '' --yes")).code, 2, "{flag}");
        }
    }
    assert_eq!([site.finds("gallery"), site.finds("--archive $A")], ["a", "a"]);
}
