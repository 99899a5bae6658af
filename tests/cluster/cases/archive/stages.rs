//! Pictures that a camera and a worker each send to the archive.

use cluster::Setup;

use crate::archive::fixture::{Fixture, single};
use crate::archive::store::Kind;

/// The model reads each picture's customer from it. The archiver's key sees only its pool.
fn fixture() -> Fixture {
    let fixture = Fixture::with(Kind::Any, Setup { makes_keys: true, ..single() });
    fixture
        .ok("helio register detect crop records --pool --retain-for 0 --yes; helio keys client own --receive records");
    fixture.ok("send 'acme birch' --to records,detect,crop,gallery --from camera --label verdict=none");
    fixture.ok("helio work detect --pass-on --result-to records --label verdict=pass -- sed s/^/customer=/");
    fixture
}

#[test]
fn find_and_replay_take_the_last_stage() {
    let fixture = fixture();
    fixture.ok("archive --key own.pem; helio register again");
    assert_eq!(fixture.finds("--archive $A --latest --label verdict=none"), "");
    fixture.ok("helio replay --archive $A --latest --to again");
    // One at a time, since a pool keeps no order.
    for name in ["acme", "birch"] {
        let original = fixture.column(&format!("gallery --path {name}"), "image");
        for flags in ["--sender camera", "--latest"] {
            assert_eq!(fixture.column(&format!("--archive $A --path {name} {flags}"), "original"), original);
        }
        for flags in ["", "--label verdict=pass"] {
            assert_eq!(fixture.finds(&format!("again --path {name} {flags}")), name);
        }
    }
    fixture.says("helio find gallery --latest", 2, "--latest");
}

#[test]
fn erasure_after_the_history_reaches_the_original_everywhere_and_is_audited() {
    let fixture = fixture();
    fixture.ok("helio work crop --result-to records --result-name {stem}.crop -- head -c 2; archive --key own.pem");
    assert_eq!(fixture.finds("--everywhere --label customer=acme"), "");
    let erase = "helio erase --everywhere --archive $A --label customer=acme";
    fixture.says(&format!("{erase} --dry-run"), 0, "1 result in");
    fixture.says(&format!("{erase} --derived --yes --at-most 2"), 3, "namely 3");
    assert_eq!(fixture.json("helio audit --action erase").len(), 0);
    fixture.says(&format!("{erase} --derived --yes --at-most 3"), 0, "3 images erased in");
    assert_eq!([fixture.finds("--archive $A --path 'acme*'"), fixture.finds("gallery")], ["", "birch"]);
    fixture.verify(3);
    let events = fixture.json("helio audit --action erase");
    assert_eq!(Vec::from_iter(events.iter().map(|event| event["images"].as_u64().unwrap())), [0, 1, 3]);
    let detail = events[2]["detail"].as_str().unwrap();
    assert!(detail.starts_with("finished") && detail.contains("customer=acme --archive"), "{events:?}");
}

#[test]
fn erasure_waits_for_a_damaged_file_and_names_a_crop_whose_input_is_not_archived() {
    let fixture = fixture();
    fixture.ok("archive; helio register sort --pool --retain-for 0; helio work crop --result-to sort -- head -c 2");
    let file = fixture.store.names("index").remove(0);
    fixture.ok("helio work sort --pass-on --result-to records -- true; archive");
    let crops = fixture.store.names("index").into_iter().find(|name| *name != file).unwrap();
    let bytes = fixture.store.remove(&crops);
    fixture.store.write(&crops, b"damaged");
    let erase = "helio erase --archive-only --archive $A --derived --yes --path acme";
    fixture.says(erase, 16, "Nothing was erased");
    fixture.store.write(&crops, &bytes);
    fixture.verify(6);
    let crop = fixture.column("--archive $A --path acme --sender sort", "image");
    let report = fixture.json(&format!("{erase} --label customer=acme")).remove(0);
    assert!(report["archives"][0]["suspected"].as_array().unwrap().contains(&crop.into()), "{report}");
    fixture.verify(4);
}

#[test]
fn key_that_only_reads_an_inbox_gets_no_success_for_it() {
    let fixture = fixture();
    fixture.ok("helio keys client both --read gallery --receive crop");
    for words in ["gallery --path acme", "gallery --path nothing", "gallery 1"] {
        fixture.says(&format!("helio erase {words} --yes --key both.pem"), 3, "may only read");
    }
    assert_eq!(fixture.finds("crop"), "acme birch");
    fixture.says("helio erase --everywhere --path acme --yes --key both.pem", 3, "gallery, place 1: not erased");
    fixture.ok("helio erase crop --path birch --yes --key both.pem");
    assert_eq!([fixture.finds("crop"), fixture.finds("gallery")], ["", "acme birch"]);
}
