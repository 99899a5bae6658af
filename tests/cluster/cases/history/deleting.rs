//! What ends history, and what asks before it does.

use serde_json::json;

use super::user::User;

/// Shortening a retention, or unregistering an inbox that has its own, needs `--yes` or an answer on a terminal.
#[test]
fn retained_images_go_only_with_consent_and_one_limit_leaves_the_other() {
    let user = User::new();
    assert_eq!(user.json("cluster set")["retain_for_ms"], 86_400_000);
    user.helio("send a b c --to gallery").ok();
    user.receive("gallery");
    user.helio("cluster set --retain-for off").fails(3, "--yes");
    user.helio("register gallery --retain-for 7d; helio register gallery --retain-bytes 2K; helio register gallery --max-images 9").ok();
    user.hears("cluster set --retain-for off", &["retain-for       off"]);
    for (change, count) in [("for 6m", 3), ("for off", 3), ("for default", 3), ("bytes 2", 1)] {
        let refused = user.helio(&format!("register gallery --retain-{change}")).fails(3, "--yes");
        assert!(refused.stderr.contains(&format!("up to {count} of 3 retained")), "{refused:?}");
    }
    user.helio("register gallery --retain-for 7d --retain-bytes 0").fails(2, "contradict");
    user.helio("unregister gallery").fails(3, "retains 3 images");
    user.hears("register gallery --ttl 1s", &["3 of 3 retained", "10 more minutes"]);
    let listed = user.json("list gallery");
    assert_eq!(listed["retention"], json!({ "for_ms": 604_800_000, "bytes": 2048 }));
    assert_eq!(
        [&listed["images"], &listed["retained"]["images"], &user.json("status")["history"]["images"]],
        [0, 3, 3]
    );
    assert_eq!(
        user.json("register gallery --retain-for unlimited")["retention"],
        json!({ "for_ms": null, "bytes": 2048 })
    );
    assert_eq!(user.json("register gallery --retain-bytes 2 --yes")["deletes_retained"], 1);
    user.helio("unregister gallery --yes; helio register gallery").ok();
    user.hears("find gallery", &["turns history on", "0 images found"]);
}

/// `helio drop` deletes retained images only with `--yes`.
#[test]
fn dropping_retains_nothing_and_default_history_holds_up_no_script() {
    let user = User::new();
    user.helio("send a b c --to gallery,pool; helio drop pool 2 --yes").ok();
    for name in ["gallery", "pool"] {
        user.receive(name);
    }
    user.hears("drop gallery 2", &["would delete 2 retained", "0 images"]);
    user.helio("send a b c --to gallery").ok();
    user.helio("drop gallery 4").fails(3, "--yes");
    for (words, counts, left) in [
        ("4 --only waiting", [1, 1, 0], "1 2 3 5 6"),
        ("1", [0, 0, 1], "2 3 5 6"),
        ("5", [1, 1, 2], "6"),
        ("9 --only retained", [0, 0, 0], "6"),
    ] {
        let dropped = user.json(&format!("drop gallery {words} --yes"));
        assert_eq!([&dropped["images"], &dropped["bytes"], &dropped["retained"]], counts, "{words}");
        assert_eq!(user.column("find gallery", "place"), left, "{words}");
    }
    user.helio("drop pool 3").fails(3, "--yes");
    assert_eq!(user.finds("pool"), "a c");
    user.helio("drop pool 3 --yes").ok();
    assert_eq!(user.finds("pool"), "a");
    let changed = user.json("register pool --ttl 5m");
    assert_eq!(json!([changed["deletes"], changed["deletes_retained"], changed["postponed"]]), json!([0, 1, null]));
    assert_eq!(user.json("unregister pool")["retained"], 1);
}

/// `helio erase` needs consent, and either `--all` or a name that means one image. Forwards go with the image; a
/// finished result goes with `--derived`, and otherwise the command names it.
#[test]
fn erasing_needs_consent_reaches_every_forward_and_names_what_remains() {
    let user = User::new();
    user.helio("register sums; helio send a b c --to pool; helio work pool --result-to sums -- cksum").ok();
    user.helio("replay pool --to gallery").ok();
    user.helio(&format!("erase {} --yes", user.column("find pool --path b", "index"))).fails(2, "plain number");
    user.helio("erase b --yes").fails(3, "--all");
    user.helio("erase gallery 2").fails(3, "nothing was erased");
    assert_eq!(user.finds("pool"), "a b c");
    let report = user.json("erase gallery 2 --yes");
    assert_eq!(report["results"], json!([user.column("find sums --path b", "image")]));
    assert_eq!([user.finds("pool"), user.column("peek gallery", "is_erased")], ["a c", "false true false"]);
    user.helio("peek gallery 2 --out copy").fails(3, "erased");
    user.hears("find gallery --out found", &["2 of 3 images saved"]);
    assert_eq!(user.column("inbox gallery --out gallery --wait 0", "erased"), "false true false");
    user.hears("erase c --all --yes", &["erased from 3 places", "overwritten"]);
    assert_eq!(["pool", "gallery", "sums"].map(|name| user.finds(name)), ["a", "a", "a b erased"]);
}

#[test]
fn places_of_erased_images_count_as_neither_found_nor_lost() {
    let user = User::new();
    user.helio("send a b c a b --to gallery; helio erase gallery 2 --yes; helio erase gallery 4 --yes").ok();
    user.hears("find gallery", &["3 images found", "the 2 places of erased ones"]);
    user.hears("drop gallery 2 --yes", &["2 images", "that includes 1 image erased before"]);
    let received = user.helio("inbox gallery --out gallery --wait 0").ok();
    assert!(received.stdout.contains("was erased") && !received.stderr.contains("WARN"), "{received:?}");
}

#[test]
fn erasing_by_filter_names_crops_or_takes_them_and_the_trail_has_the_order() {
    let user = User::new();
    user.helio("register crops; helio send a b --label customer=acme --to pool,gallery; helio send c --to pool").ok();
    user.helio("work pool --outputs-to crops --remove-label customer -- sh -c 'cp {} $HELIO_OUTPUTS/crop'").ok();
    let crop = user.column("find crops --limit 1", "image");
    user.hears("where pool 1", &[&format!("result {crop}")]);
    user.helio("erase --everywhere --yes").fails(2, "needs a filter");
    user.helio("erase --everywhere --label customer=acme").fails(3, "nothing was erased");
    user.helio("erase pool --label customer=acme --dry-run").fails(3, "still wait in 'gallery'");
    let plan = user.json("erase gallery --label customer=acme --dry-run");
    assert_eq!((&plan["images"], plan["results"].as_array().unwrap().len()), (&json!(2), 2));
    assert_eq!(user.column("find --everywhere --label customer=acme", "receiver"), "pool gallery pool gallery");

    for _ in 0..2 {
        user.hears(
            "find --everywhere --label customer=acme --out set --layout '{label.customer}/{name}' --sidecar json",
            &["2 of 2"],
        );
    }
    user.hears("register gallery; echo $(ls set/acme)", &["a a.json b b.json"]);

    user.hears("erase --everywhere --label customer=acme --derived --yes", &["4 images erased from 6 places"]);
    user.hears("erase --everywhere --label customer=acme --derived", &["0 images erased"]);
    assert_eq!(["pool", "gallery", "crops"].map(|name| user.finds(name)), ["c", "erased", "erased crop"]);
    let event = user.json("audit --action erase --since 1h");
    assert_eq!(
        (&event["images"], &event["detail"]),
        (&json!(4), &json!("--derived --everywhere --label customer=acme"))
    );
}
