//! The archive outlives a cluster that is restored, rebuilt or salvaged.

use cluster::Setup;

use crate::archive::fixture::{FOLLOW, REGISTER, Site, single};
use crate::archive::store::Kind;
use crate::setup::TIMEOUT;

/// One directory has all data, and with one core the ids repeat.
fn site() -> Site {
    Site::with(Kind::Any, Setup { drives: 1, cores: 1, ..single() })
}

#[test]
fn restore_overwrites_nothing_and_brings_back_nothing_that_was_erased() {
    let mut site = site();
    site.ok("send 'kept erased-late' --to records; archive; send 'twice erased-early' --to records");
    site.ok("helio replay records --path erased-late --to records");
    site.restart_after("cp -a $D backup");
    let erase = "helio erase --everywhere --archive $A --yes --path";
    site.ok(&format!("{erase} erased-early; send lost --to records; archive; {erase} erased-late"));
    site.restart_after("rm -r $D; mv backup $D");
    site.says("sleep 1; send new --to records; archive", 0, "2 erased images left out");
    assert_eq!(site.finds("--archive $A"), "kept twice lost new");
    site.verify(4);
}

#[test]
fn id_that_a_rebuilt_cluster_uses_again_neither_overwrites_nor_erases_another_image() {
    let mut site = site();
    let mut ids = Vec::new();
    let id = loop {
        let round = ids.len();
        assert!(round < 10, "no id came twice: {ids:?}");
        site.ok(&format!("echo {round} | helio send - --to records --label round={round}; archive"));
        let id = site.column("records", "image");
        if ids.contains(&id) {
            break id;
        }
        ids.push(id);
        site.restart_after("rm -r $D");
        site.ok(REGISTER);
    };
    site.says(&format!("helio find --archive $A --image {id} --out found"), 0, "2 of 2");
    assert_eq!(site.ok("sort -u found/*").lines().count(), 2);
    let erase = format!("helio erase --archive $A --image {id} --yes");
    site.says(&format!("{erase} --everywhere"), 3, "2 different images");
    site.says(&format!("{erase} --archive-only"), 3, "2 different images");
    site.verify(ids.len() + 1);
    site.says(&format!("{erase} --everywhere --all --dry-run"), 0, "2 images would be erased in");
    site.ok(&format!("{erase} --everywhere --label round={}", ids.len()));
    site.verify(ids.len());
}

#[test]
fn erasure_warns_of_relatives_that_a_salvage_has_separated_and_everywhere_leaves_none() {
    let mut site = site();
    site.ok("helio register detect --pool; helio register crops
        for name in acme other; do send $name --to records,gallery,detect --label customer=$name; done
        helio work detect --result-to crops -- sed s/^/crop/; helio definitions export --out definitions.toml");
    let erase = "helio erase --label customer=acme --derived --yes";
    assert!(!site.ok(&format!("{erase} --everywhere --dry-run")).contains("separated"));
    site.restart_after("cp -a $D old");
    site.ok("archive");
    site.restart_after("rm -r $D");
    site.says(
        "helio definitions apply definitions.toml; helio salvage old --nodes $HELIO_NODES",
        0,
        "Repeat recent erasures",
    );
    site.ok("archive");
    site.verify(4);
    assert_eq!(site.json(&format!("{erase} gallery --dry-run"))[0]["separated"].as_array().unwrap().len(), 2);
    site.says(&format!("{erase} gallery"), 0, "warning: 2 images that may be copies or results");
    assert!(!site.ok(&format!("{erase} --everywhere --archive $A")).contains("separated"));
    assert_eq!(site.finds("--everywhere --label customer=acme"), "");
    assert_eq!(site.finds("--archive $A"), "other other");
    site.verify(2);
}

#[test]
fn running_archiver_goes_on_after_a_restart_and_ends_at_another_cluster() {
    let mut site = site();
    let mut archiver = site.spawn(FOLLOW);
    for script in ["true", "rm -r $D"] {
        site.ok("send \"$(seq 20)\" --to records");
        site.until(|| site.cluster.waiting("records") == 0);
        site.restart_after(script);
    }
    site.ok(&format!("{REGISTER}; send new --to records"));
    assert_eq!(archiver.wait(TIMEOUT).unwrap().and_then(|status| status.code()), Some(3), "{}", site.read("log"));
    assert_eq!(site.metric("held_up"), Some(1));
    site.verify(40);
}
