//! A quality record: a model and a person label the same pictures, and its archive is restored.

use cluster::Setup;
use serde_json::json;

use crate::archive::fixture::{Site, single};
use crate::archive::store::Kind;

const FAILED: &str = "--archive $A --latest=review,verdict --label verdict=fail";

/// The model fails `a` and `b`. Anna passes `a`, and fails `c`. The archiver's key sees only its pool.
fn site(kind: Kind) -> Site {
    let site = Site::with(kind, Setup { makes_keys: true, ..single() });
    site.ok("helio register detect review again --pool; helio keys client own --receive records --no-manage");
    site.ok("helio route add sorted --path b --to records; helio route add sorted --default --to review,records");
    site.ok("send 'a b c' --to records,detect --from camera");
    site.ok("helio work detect --pass-on --result-to sorted -- sed 's/[ab]/verdict=fail/; s/^c/verdict=unsure/'");
    site.ok("helio work review --pass-on --result-to records -- sed 's/^a/review=pass/; s/^c/review=fail/'");
    site
}

fn sorted(site: &Site, words: &str) -> String {
    let names = site.finds(words);
    let mut names = Vec::from_iter(names.split_whitespace());
    names.sort_unstable();
    names.join(" ")
}

#[test]
fn review_outlasts_a_new_model() {
    let site = site(Kind::Any);
    site.ok("archive");
    assert_eq!(sorted(&site, FAILED), "b c");
    site.ok("helio replay detect --to detect");
    site.ok("helio work detect --pass-on --result-to records -- echo verdict=pass; archive");
    assert_eq!(sorted(&site, FAILED), "c");
    assert_eq!(sorted(&site, "--archive $A --latest=review,verdict --label review=pass"), "a b");
    assert_eq!(sorted(&site, "--archive $A --latest --label verdict=pass"), "a b c");
    assert_eq!(sorted(&site, "--archive $A --latest --label review=fail"), "c");
    assert_eq!(sorted(&site, "--archive $A --latest --label review=pass --label verdict=pass"), "a");
    assert_eq!(sorted(&site, "--archive $A --latest --label verdict=fail"), "");

    site.says("helio find --archive $A --latest=reveiw,verdict", 0, "has the label reveiw");
    assert!(!site.ok(&format!("helio find {FAILED}")).contains("spelling"));

    assert!(!site.ok(&format!("helio replay {FAILED} --to again")).contains("several stages"));
    assert_eq!(site.finds("again --label review=fail"), "c");
    for flag in ["--latest=", "--latest=verdict=fail", "--latest=a,,b"] {
        site.says(&format!("helio find --archive $A {flag}"), 2, "keys of labels");
    }
    site.says("helio erase --archive-only --archive $A --latest=review --path a --yes", 2, "--latest");
}

#[test]
fn replay_says_that_it_sends_several_stages() {
    let site = site(Kind::Any);
    site.ok("archive");
    for source in ["--archive $A", "records"] {
        for flag in ["--dry-run", ""] {
            site.says(&format!("helio replay {source} --to again {flag}"), 0, "several stages of one picture");
            let one_each = site.ok(&format!("helio replay {source} --sender camera --to again {flag}"));
            assert!(!one_each.contains("stages"), "{one_each}");
        }
    }
}

#[test]
fn refill_gives_the_same_rows_again_and_no_erased_image() {
    let site = site(Kind::Folder);
    site.ok("archive; helio erase --archive-only --archive $A --path a --yes; cp -a $A backup");
    site.ok("send 'd e f' --to records --from camera; archive");
    site.ok("helio erase --everywhere --archive $A --path e --yes");
    let before = site.json("helio find --archive $A");
    site.ok("send g --to records; rm -r $A; cp -a backup $A");
    // A copy may also lack the object of a row.
    site.store.remove(site.json("helio find --archive $A --path b")[0]["object"].as_str().unwrap());

    let refill = |flags: &str| site.json(&format!("archive --refill --key own.pem {flags}")).remove(0);
    assert_eq!(refill("--until 2020-01-01")["refilled"], 0);
    assert_eq!(refill(""), json!({ "refilled": 3, "bytes": 6, "present": 4, "erased": 3, "failed": 0 }));
    assert_eq!(site.json("helio find --archive $A"), before);
    site.verify(7);
    assert_eq!(refill("")["present"], 7);
    site.says("archive --refill", 0, "Repeat each erasure");
    assert_eq!(site.finds("records --state waiting"), "g");
}

#[test]
fn refill_refuses_mistakes_and_changes_nothing() {
    let site = site(Kind::Folder);
    site.says("mkdir empty; helio archive records --to empty --refill", 2, "no archive");
    site.ok("rmdir empty");
    site.ok("archive");
    site.says("helio archive gallery --to $A --refill", 2, "no pool");
    site.says("archive --refill --follow", 2, "--follow");
    site.says("archive --since today", 2, "--refill");
    site.ok("helio register records --pool --retain-for 0 --yes");
    site.until(|| site.finds("records").is_empty());
    site.says("archive --refill", 0, "none can be refilled");
}
