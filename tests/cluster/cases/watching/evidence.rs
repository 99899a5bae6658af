//! What `helio send` does when the evidence for deleting, overwriting or reporting success is missing.

use std::os::unix::fs::symlink;

use client::{Image, Routing, Sender};
use cluster::Setup;
use proto::checksum::{crc32, crc64};

use super::*;
use crate::setup::{PATIENCE, shaped, wait_enabled};

const NOTHING: [&str; 0] = [];

impl Ground {
    /// One data directory is the whole cluster, so that another can take its place.
    fn of_one_node() -> Ground {
        let ground = Ground(crate::setup::start(Setup { nodes: 1, drives: 1, ..shaped() }, &[]));
        register(&ground.0, &["archive", "other"]);
        ground.write("a.jpg", "one", 1);
        ground
    }

    /// Another cluster takes the address. The present one is kept as `keep`, and `take` comes back if it was kept.
    fn swap_cluster(&mut self, keep: &str, take: &str) {
        self.0.kill(1).unwrap();
        fs::rename(self.0.data_path(1), self.path(keep)).unwrap();
        let _ = fs::rename(self.path(take), self.0.data_path(1));
        let _ = fs::remove_dir_all(self.path("out"));
        self.0.start_node(1).unwrap();
        wait_enabled(&mut self.0, 1);
        register(&self.0, &["archive"]);
    }

    fn start(&self, words: &str) -> Process {
        Process::start(&mut self.command(words), &self.path("watcher.txt")).unwrap()
    }

    fn watch_until(&mut self, flags: &str, metric: &str, value: u32) {
        let watcher = self.watch(flags);
        self.until_metric(metric, value);
        end(watcher);
    }

    fn empty_with(&mut self, flags: &str) {
        let watcher = self.watch(flags);
        self.until("it is empty", |ground| ground.left("in").is_empty());
        end(watcher);
    }

    fn link(&self, name: &str, folder: &str) {
        fs::create_dir_all(self.path(folder)).unwrap();
        symlink(folder, self.path("new link")).unwrap();
        fs::rename(self.path("new link"), self.path(name)).unwrap();
    }
}

#[test]
fn what_another_cluster_got_counts_as_unsent() {
    let mut ground = Ground::of_one_node();
    ground.watch_until("", "accepted_total", 1);
    ground.swap_cluster("trial", "real");
    ground.empty_with("--remove");
    assert_eq!(ground.arrived(), ["a.jpg=one"]);
}

#[test]
fn cluster_that_is_replaced_under_a_watcher_gets_the_files_and_the_first_is_remembered() {
    let mut ground = Ground::of_one_node();
    let watcher = ground.watch("");
    ground.until_metric("accepted_total", 1);
    ground.swap_cluster("first", "second");
    ground.until_metric("accepted_total", 2);
    assert_eq!(ground.arrived(), ["a.jpg=one"]);
    end(watcher);
    ground.swap_cluster("second", "first");
    ground.empty_with("--remove --from somebody-else");
    assert_eq!(ground.arrived(), ["a.jpg=one"]);
}

#[test]
fn entry_without_a_cluster_prevents_sending_and_justifies_no_removal() {
    let mut ground = Ground::of_one_node();
    let version = [3, 1_000_000_000, 0, crc64(b"one")].map(u64::to_le_bytes);
    let sent = [b"\x02\x05\0a.jpg", version.as_flattened()].concat();
    let frame = [&b"HWJ1"[..], &(sent.len() as u64).to_le_bytes(), &crc32(&sent).to_le_bytes(), &sent].concat();
    fs::create_dir(ground.path("journal")).unwrap();
    fs::write(ground.path("journal/journal"), frame).unwrap();
    // The first run records the file's present stamp, which must prove nothing to the second.
    for flags in ["--remove", "--move-to sent"] {
        ground.watch_until(flags, "passed_over_files", 1);
    }
    assert!(ground.said().contains("which cluster got it; add --resend-unproven"));
    assert_eq!(ground.arrived(), NOTHING);
    ground.empty_with("--remove --resend-unproven");
    assert_eq!(ground.arrived(), ["a.jpg=one"]);
}

#[test]
fn file_stays_if_a_receiver_is_new_or_was_registered_anew() {
    let mut ground = Ground::of_one_node();
    ground.watch_until("", "accepted_total", 1);
    ground.watch_until("--remove --to other", "passed_over_files", 1);
    let mut client = ground.0.client();
    let inbox = client.inbox("archive").unwrap();
    client.unregister(&inbox, true, |_| {}).unwrap();
    client.register("archive").unwrap();
    ground.watch_until("--remove", "passed_over_files", 1);
    ground.watch_until("--resend-unproven --to other", "accepted_total", 1);
    ground.empty_with("--remove");
    assert_eq!(ground.arrived(), ["a.jpg=one"]);
}

#[test]
fn leftover_of_a_killed_removal_needs_proof_like_any_file() {
    let mut ground = Ground::of_one_node();
    ground.watch_until("", "accepted_total", 1);
    ground.write("b.jpg", "unsent", 1);
    for name in ["a.jpg", "b.jpg"] {
        let path = ground.path("in").join(name);
        let metadata = path.metadata().unwrap();
        let parts = [std::os::unix::fs::MetadataExt::ino(&metadata), metadata.len(), 1_000_000_000];
        let tag = crc64(parts.map(u64::to_le_bytes).as_flattened());
        fs::rename(path, ground.path(&format!("in/.heliograph-leaving-{tag:016x}-{name}"))).unwrap();
    }
    ground.write("a.jpg", "two", 2);
    ground.empty_with("--remove");
    let mut arrived = ground.arrived();
    arrived.sort();
    assert_eq!(arrived, ["a.jpg=one", "a.jpg=two", "b.jpg=unsent"]);
}

#[test]
fn file_on_a_share_is_removed_long_after_it_was_sent() {
    let mut ground = Ground::of_one_node();
    let watcher = ground.watch("--remove --cache-time 0");
    ground.until_metric("awaiting_removal_files", 1);
    assert_eq!(ground.left("in"), ["a.jpg"]);
    ground.write("a.jpg", "all", 1);
    ground.until_metric("accepted_total", 2);
    end(watcher);
    assert!(ground.said().contains("after 15 minutes"));
    ground.empty_with("--remove --cache-time 0 --remove-after 300ms");
    assert_eq!(ground.arrived(), ["a.jpg=one", "a.jpg=all"]);
}

#[test]
fn second_watcher_is_refused_and_nested_ones_send_each_file_once() {
    let mut ground = Ground::of_one_node();
    fs::create_dir(ground.path("in/sub")).unwrap();
    let flags = "-r --remove --remove-after 500ms";
    let outer = ground.watch(flags);
    let inner = ground.start(&format!("send in/sub --watch --to archive --journal inner --settle 100ms {flags}"));
    ground.until("both run", |ground| ground.said().matches("helio: watching").count() == 2);
    ground.helio("send in -r --watch --to archive --journal twin --move-to sent").fails(5, "already empties");
    for number in 0..20 {
        // Removing one name of a file changes the stamp of the other.
        ground.write(".new", "linked", 2);
        fs::hard_link(ground.path("in/.new"), ground.path(&format!("in/sub/{number}.jpg"))).unwrap();
        fs::rename(ground.path("in/.new"), ground.path(&format!("in/sub/{number}.png"))).unwrap();
    }
    ground.until("all are gone", |ground| ground.left("in/sub").is_empty() && ground.left("in") == ["sub"]);
    end(outer);
    end(inner);
    assert_eq!(ground.arrived().len(), 41, "{}", ground.said());
}

#[test]
fn own_output_is_not_sent_in_circles() {
    let mut ground = Ground::of_one_node();
    ground.helio("send in --to other").ok();
    ground.watch_until("-r --move-to in/sent", "accepted_total", 1);
    ground.helio("inbox archive --out in/back --keep-paths").ok();
    ground.helio("inbox other --out in/relay --keep-paths").ok();
    let watcher = ground.watch("-r --remove");
    ground.until_idle();
    end(watcher);
    let watcher = ground.start("send in/back --watch --remove --to archive --journal back --settle 100ms");
    ground.until("it is passed over", |ground| ground.said().contains("so it would be sent in circles"));
    end(watcher);
    assert_eq!(ground.arrived(), ["relay/a.jpg=one"]);
    for folder in ["in/back", "in/sent"] {
        assert!(ground.path(folder).join("a.jpg").exists() && ground.said().contains(&format!("{folder}: left out")));
    }
}

#[test]
fn patterns_work_as_typed_and_one_that_matches_nothing_is_reported() {
    let mut ground = Ground::of_one_node();
    ground.write("Личное/b.jpg", "private", 2);
    let flags = format!("-r --include *.jpg,*.pgn --exclude {}", ground.path("in/личное").display());
    let report = "--include '*.pgn' matches nothing";
    assert!(ground.helio(&format!("send in --to archive {flags}")).ok().stderr.contains(report));
    let watcher = ground.watch(&format!("--remove {flags}"));
    ground.until_idle();
    end(watcher);
    assert!(ground.said().contains(report) && ground.metric("unmatched_patterns") == Some(1.0));
    assert_eq!(ground.arrived(), ["a.jpg=one"; 2]);
}

#[test]
fn removal_that_fails_shows_in_the_metrics_and_is_retried_when_the_file_changes() {
    let mut ground = Ground::of_one_node();
    // Every name that it could get is taken, which shows only after the file was set aside.
    fs::create_dir(ground.path("sent")).unwrap();
    fs::write(ground.path("sent/a.jpg"), "older").unwrap();
    for number in 1..=10_000 {
        fs::hard_link(ground.path("sent/a.jpg"), ground.path(&format!("sent/a~{number}.jpg"))).unwrap();
    }
    let watcher = ground.watch("--move-to sent");
    ground.until_metric("passed_over_files", 1);
    ground.until_idle();
    let failures = ground.metric("removal_failures_total");
    ground.until_idle();
    assert!(failures >= Some(1.0) && ground.metric("removal_failures_total") == failures);
    fs::remove_file(ground.path("sent/a.jpg")).unwrap();
    fs::set_permissions(ground.path("in/a.jpg"), fs::Permissions::from_mode(0o600)).unwrap();
    ground.until("it is moved", |ground| ground.path("sent/a.jpg").exists());
    ground.until_metric("passed_over_files", 0);
    end(watcher);
    assert_eq!(ground.arrived(), ["a.jpg=one"]);
}

#[test]
fn nothing_is_moved_into_a_folder_that_took_the_place_of_the_target() {
    let mut ground = Ground::of_one_node();
    ground.link("sent", "drive");
    let watcher = ground.watch("-r --move-to sent");
    ground.until("it is moved", |ground| ground.left("drive") == ["a.jpg"]);
    ground.link("sent", "bare");
    ground.write("b.jpg", "two", 2);
    ground.until_metric("passed_over_files", 1);
    ground.until_metric("move_to_missing", 1);
    ground.link("sent", "drive");
    ground.until("it is moved", |ground| ground.left("drive") == ["a.jpg", "b.jpg"]);
    symlink("../in/sub", ground.path("drive/sub")).unwrap();
    ground.write("sub/c.jpg", "three", 3);
    ground.until("the circle is found", |ground| ground.said().contains("leads back"));
    end(watcher);
    ground.link("sent", "bare");
    ground
        .helio("send in --watch --to archive --journal journal --move-to sent")
        .fails(10, "If the change is intended");
    assert_eq!(ground.left("bare"), NOTHING);
}

#[test]
fn source_behind_a_changed_link_is_reported_and_its_files_need_their_own_proof() {
    let mut ground = Ground::of_one_node();
    fs::rename(ground.path("in"), ground.path("first")).unwrap();
    ground.link("in", "first");
    let watcher = ground.watch("");
    ground.until_metric("accepted_total", 1);
    ground.link("in", "second");
    ground.until_metric("folder_changes_total", 1);
    ground.write("a.jpg", "two", 1);
    ground.until_metric("accepted_total", 1);
    end(watcher);
    for card in ["six", "ten"] {
        ground.link("in", card);
        ground.write("a.jpg", card, 1);
        ground.watch_until("--move-to in/sent", "accepted_total", 1);
        assert_eq!(ground.metric("folder_changes_total"), Some(1.0));
        assert_eq!(ground.left("in/sent"), ["a.jpg"]);
    }
    assert_eq!(ground.arrived(), ["a.jpg=one", "a.jpg=two", "a.jpg=six", "a.jpg=ten"]);
}

#[test]
fn journal_and_metrics_overwrite_no_file_of_the_user() {
    let ground = Ground::of_one_node();
    ground.write("diary/journal", "one", 1);
    ground.helio("send in --watch --to archive --journal in/diary").fails(5, "not a watcher's journal");
    ground
        .helio("send in --watch --to archive --journal journal --metrics-file in/a.jpg")
        .fails(10, "would be overwritten");
    for name in ["in/a.jpg", "in/diary/journal"] {
        assert_eq!(fs::read_to_string(ground.path(name)).unwrap(), "one");
    }
}

#[test]
fn sender_tidies_only_its_own_files_among_kept_images() {
    let ground = Ground::of_one_node();
    ground.helio("register archive --seal").ok();
    let own = format!("{:032x}-{:016x}.{:016x}.age", 10, 11, 12);
    ground.write(&own, "old", 1);
    let mut options = ground.0.options(Routing::Any, PATIENCE);
    options.idempotency_key = Some("key".to_owned());
    options.seals.kept = Some(ground.path("in"));
    Sender::connect(options, "camera").unwrap().send(Image::from_bytes(vec![1], "b.jpg").to(["archive"])).unwrap();
    assert!(ground.path("in/a.jpg").exists() && !ground.left("in").contains(&own));
}

#[test]
fn empty_idempotency_key_is_refused() {
    let ran = Ground::of_one_node().helio("send in --to archive --idempotency-key=");
    assert!(ran.code == 2 && ran.stderr.contains("a value is required for '--idempotency-key"), "{ran:?}");
}

#[test]
fn image_that_is_dropped_or_erased_does_not_count_as_received() {
    for order in ["drop archive 2 --yes", "erase archive 2 --yes"] {
        let mut ground = Ground::of_one_node();
        ground.helio("send in --to archive").ok();
        let mut sending = ground.start("send in --to archive --wait received");
        ground.until("it is accepted", |ground| ground.said().contains("accepted as"));
        ground.helio(order).ok();
        ground.helio("inbox archive --out out --wait 0");
        assert_eq!(sending.wait(PATIENCE).unwrap().and_then(|status| status.code()), Some(17), "{order}");
        assert!(ground.said().contains("deleted"), "{order}: {}", ground.said());
    }
}

#[test]
fn another_cluster_cannot_confirm_that_an_image_was_received() {
    let mut ground = Ground::of_one_node();
    let mut sending = ground.start("send in --to archive --wait received");
    ground.until("it is accepted", |ground| ground.said().contains("accepted as"));
    ground.swap_cluster("first", "second");
    assert_eq!(sending.wait(PATIENCE).unwrap().and_then(|status| status.code()), Some(17));
    assert!(ground.said().contains("not known whether it was received"));
}
