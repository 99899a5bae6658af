//! Pictures that a camera and a worker each send to the archive.

use cluster::Setup;

use crate::archive::fixture::{Site, single};
use crate::archive::store::Kind;

/// The model reads each picture's customer from it. The archiver's key sees only its pool.
fn site() -> Site {
    let site = Site::with(Kind::Any, Setup { makes_keys: true, ..single() });
    site.ok("helio register detect crop records --pool --retain-for 0 --yes; helio keys client own --receive records");
    site.ok("send 'acme birch' --to records,detect,crop,gallery --from camera --label verdict=none");
    site.ok("helio work detect --pass-on --result-to records --label verdict=pass -- sed s/^/customer=/");
    site
}

#[test]
fn find_and_replay_take_the_last_stage() {
    let site = site();
    site.ok("archive --key own.pem; helio register again");
    assert_eq!(site.finds("--archive $A --latest --label verdict=none"), "");
    site.ok("helio replay --archive $A --latest --to again");
    // One at a time, since a pool keeps no order.
    for name in ["acme", "birch"] {
        let original = site.column(&format!("gallery --path {name}"), "image");
        for flags in ["--sender camera", "--latest"] {
            assert_eq!(site.column(&format!("--archive $A --path {name} {flags}"), "original"), original);
        }
        for flags in ["", "--label verdict=pass"] {
            assert_eq!(site.finds(&format!("again --path {name} {flags}")), name);
        }
    }
    site.says("helio find gallery --latest", 2, "--latest");
}

#[test]
fn erasure_after_the_history_reaches_the_original_everywhere_and_is_audited() {
    let site = site();
    site.ok("helio work crop --result-to records --result-name {stem}.crop -- head -c 2; archive --key own.pem");
    assert_eq!(site.finds("--everywhere --label customer=acme"), "");
    let erase = "helio erase --everywhere --archive $A --label customer=acme";
    site.says(&format!("{erase} --dry-run"), 0, "1 result in");
    site.says(&format!("{erase} --derived --yes --at-most 2"), 3, "namely 3");
    assert_eq!(site.json("helio audit --action erase").len(), 0);
    site.says(&format!("{erase} --derived --yes --at-most 3"), 0, "3 images erased in");
    assert_eq!([site.finds("--archive $A --path 'acme*'"), site.finds("gallery")], ["", "birch"]);
    site.verify(3);
    let events = site.json("helio audit --action erase");
    assert_eq!(Vec::from_iter(events.iter().map(|event| event["images"].as_u64().unwrap())), [0, 1, 3]);
    let detail = events[2]["detail"].as_str().unwrap();
    assert!(detail.starts_with("finished") && detail.contains("customer=acme --archive"), "{events:?}");
}

#[test]
fn erasure_waits_for_a_damaged_file_and_names_a_crop_whose_input_is_not_archived() {
    let site = site();
    site.ok("archive; helio register sort --pool --retain-for 0; helio work crop --result-to sort -- head -c 2");
    let file = site.store.names("index").remove(0);
    site.ok("helio work sort --pass-on --result-to records -- true; archive");
    let crops = site.store.names("index").into_iter().find(|name| *name != file).unwrap();
    let bytes = site.store.remove(&crops);
    site.store.write(&crops, b"damaged");
    let erase = "helio erase --archive-only --archive $A --derived --yes --path acme";
    site.says(erase, 16, "Nothing was erased");
    site.store.write(&crops, &bytes);
    site.verify(6);
    let crop = site.column("--archive $A --path acme --sender sort", "image");
    let report = site.json(&format!("{erase} --label customer=acme")).remove(0);
    assert!(report["archives"][0]["suspected"].as_array().unwrap().contains(&crop.into()), "{report}");
    site.verify(4);
}

#[test]
fn key_that_only_reads_an_inbox_gets_no_success_for_it() {
    let site = site();
    site.ok("helio keys client both --read gallery --receive crop");
    for words in ["gallery --path acme", "gallery --path nothing", "gallery 1"] {
        site.says(&format!("helio erase {words} --yes --key both.pem"), 3, "may only read");
    }
    assert_eq!(site.finds("crop"), "acme birch");
    site.says("helio erase --everywhere --path acme --yes --key both.pem", 3, "gallery, place 1: not erased");
    site.ok("helio erase crop --path birch --yes --key both.pem");
    assert_eq!([site.finds("crop"), site.finds("gallery")], ["", "acme birch"]);
}
