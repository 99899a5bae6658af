//! Remedies of docs/recovery.md and docs/backups.md, each in the situation that it is for.

use std::fs;

use cluster::{Cluster, Problem};
use serde_json::Value;

use crate::salvage::site::{Site, files, flip, shell, text};
use crate::setup::PATIENCE;

pub fn wait_status(site: &mut Site, is_so: impl Fn(&Value) -> bool) {
    site.cluster.until_report("the status", is_so);
}

#[test]
fn images_of_a_machine_that_is_away_get_new_copies_and_it_may_come_back() {
    let mut site = Site::new(3);
    site.helio(&["cluster", "set", "--gone-seconds", "1"]).ok();
    site.send("kept", &["gallery"], &[5000; 4]);
    let away = site.cluster.status(1).unwrap().ring.home("gallery").unwrap().node.0;
    site.cluster.kill(away).unwrap();
    wait_status(&mut site, |status| {
        let holders = status["nodes"].as_array().into_iter().flatten().filter(|node| node["images"] == 4);
        status["nodes"][away as usize - 1]["gone"] == true && status["few_copies"] == 0 && holders.count() == 2
    });
    site.start(&[away]);
    site.receive("gallery");
}

#[test]
fn image_without_an_intact_copy_keeps_its_place_and_its_sender_is_told() {
    let mut site = Site::new(1);
    site.helio(&["register", "camera"]).ok();
    site.send("card", &["gallery"], &[5000; 3]);
    site.stop();
    assert_eq!(flip(&site.path("node1"), &site.sent["card/1.png"], 9), 1);
    site.start(&[1]);
    for (name, place) in [("gallery", 2), ("camera", 1)] {
        assert_eq!(site.helio(&["inbox", name, "--out", name]).code, 16);
        assert!(site.path(&format!("{name}/{place:012}-1.png.damaged")).exists(), "{:?}", files(&site.path(name)));
    }
    assert_eq!(fs::read(site.path("gallery/000000000003-2.png")).unwrap(), site.sent["card/2.png"]);
}

#[test]
fn single_node_is_restored_with_its_drive_and_later_images_are_salvaged() {
    let mut site = Site::new(1);
    let drive = site.path("drive");
    let restart_after = |site: &mut Site, script| {
        site.stop();
        shell(&site.path(""), script);
        site.cluster.bring_up(1, &["--drive", text(&drive)]);
    };
    restart_after(&mut site, "true");
    site.send("before", &["gallery"], &[300_000; 6]);
    restart_after(&mut site, "tar --create --sparse --file backup.tar node1 drive");
    let backed_up = site.waiting.clone();
    site.send("after", &["album"], &[300_000; 6]);
    site.receive("gallery");
    restart_after(&mut site, "mkdir old; mv node1 drive gallery old; tar --extract --file backup.tar");
    let old = [site.path("old/node1"), site.path("old/drive")];
    assert_eq!(site.salvage(&old, &[]).all, site.waiting);
    assert_eq!(site.salvage(&old, &["--all"]).all, &site.waiting | &backed_up);
    site.waiting = backed_up;
    site.receive("gallery");
}

#[test]
fn only_copies_are_salvaged_from_what_a_rejoin_has_set_aside() {
    let mut site = Site::new(3);
    site.helio(&["cluster", "set", "--copies", "1"]).ok();
    site.send("only", &["gallery"], &[5000; 3]);
    site.stop();
    let holds = |number: &u64| !site.salvage(&[site.cluster.data_path(*number)], &[]).all.is_empty();
    let holder = (1..=3).find(holds).unwrap();
    let data = site.cluster.data_path(holder);
    let held = site.salvage(std::slice::from_ref(&data), &[]).all;
    fs::remove_file(data.join("vote")).unwrap();
    site.start(&Vec::from_iter((1..=3).filter(|number| *number != holder)));
    let last = format!("the last copies of {} images, and nothing was changed", held.len());
    site.cluster.refused_start(holder, &["--rejoin"]).fails(5, &last);
    site.cluster.bring_up(holder, &["--rejoin", "--lose"]);
    assert_eq!(site.salvage(&[data.join("before-rejoin-1")], &[]).all, held);
    fs::remove_dir_all(data.join("before-rejoin-1")).unwrap();
    site.send("later", &["album"], &[5000]);
    site.receive("album");
}

#[test]
fn cluster_in_three_zones_survives_the_loss_of_one() {
    let mut site = Site::new(4);
    for (node, zone) in [("1", "a"), ("2", "a"), ("3", "b"), ("4", "c")] {
        site.helio(&["cluster", "set", "--node", node, "--zone", zone]).ok();
    }
    site.helio(&["cluster", "set", "--voters", "3"]).ok();
    let is_spread = |cluster: &mut Cluster| {
        let voters = Vec::from_iter(cluster.status(3)?.ring.members().iter().map(|member| member.voter));
        if voters[0] != voters[1] && voters[2] && voters[3] { Ok(()) } else { Err(Problem(format!("{voters:?}"))) }
    };
    site.cluster.wait_for("each zone has one voter", PATIENCE, is_spread).unwrap();
    site.send("spread", &["detect"], &[5000; 20]);
    site.cluster.kill_together(&[1, 2]).unwrap();
    site.cluster.wait_ready(PATIENCE).unwrap();
    site.receive("detect");
}

#[test]
fn receiver_continues_in_its_restored_folder() {
    let mut site = Site::new(1);
    site.send("before", &["gallery"], &[5000; 2]);
    site.receive("gallery");
    shell(&site.path(""), "tar --create --file backup.tar gallery; mv gallery lost; tar --extract --file backup.tar");
    site.send("after", &["gallery"], &[5000; 2]);
    site.receive("gallery");
    assert_eq!(files(&site.path("gallery")).iter().filter(|file| text(file).ends_with(".png")).count(), 4);
}

/// Restarts a single node with a further drive, and sends until that has pictures.
fn fill_drive(site: &mut Site) {
    site.stop();
    let drive = site.path("drive");
    site.cluster.bring_up(1, &["--drive", text(&drive)]);
    let is_used = (0..200).any(|batch| {
        site.send(&format!("batch-{batch}"), &["gallery"], &[5000; 4]);
        site.cluster.status(1).unwrap().drives[1].image_bytes > 0
    });
    assert!(is_used);
}

#[test]
fn node_confirms_nothing_in_deleted_files_and_rescues_what_they_had() {
    let mut site = Site::new(1);
    fill_drive(&mut site);
    shell(&site.path(""), "rm drive/core-*/*.chk");
    wait_status(&mut site, |status| {
        status["health"]["troubles"][0]["kind"] == "failed_drive" && status["nodes"][0]["repairs"] == 0
    });
    site.send("later", &["gallery"], &[5000; 4]);

    shell(&site.path(""), "mv node1 moved");
    let ended = site.cluster.process(1).wait(PATIENCE).unwrap();
    assert_eq!(ended.and_then(|status| status.code()), Some(8));
    assert_eq!(site.salvage(&[site.path("moved")], &[]).all, site.waiting);
}

#[test]
fn pictures_that_were_delivered_as_damaged_are_salvaged_when_their_files_turn_up() {
    let mut site = Site::new(1);
    site.send("card", &["gallery"], &[5000; 3]);
    site.stop();
    shell(
        &site.path(""),
        "cd node1; for core in core-*; do mkdir -p ../found/$core; mv $core/*.chk ../found/$core; done",
    );
    site.start(&[1]);
    wait_status(&mut site, |status| status["health"]["troubles"][0]["kind"] == "stranded");
    site.helio(&["cluster", "give-up", "1", "--yes"]).ok();
    assert_eq!(site.helio(&["inbox", "gallery", "--out", "gallery"]).code, 16);
    site.stop();
    assert_eq!(site.salvage(&[site.path("node1"), site.path("found")], &[]).all, site.waiting);
}
