//! What `helio send` does when the evidence for deleting, overwriting or reporting success is missing.

use std::os::unix::fs::symlink;

use cluster::Setup;
use heliograph::{Image, Routing, Sender};
use proto::checksum::{crc32, crc64};

use super::*;
use crate::setup::{TIMEOUT, shaped, wait_enabled};

const NOTHING: [&str; 0] = [];

impl Fixture {
    /// One data directory is the whole cluster, so that another can take its place.
    fn of_one_node() -> Fixture {
        let fixture = Fixture(crate::setup::start(Setup { nodes: 1, drives: 1, ..shaped() }, &[]));
        register(&fixture.0, &["archive", "other"]);
        fixture.write("a.jpg", "one", 1);
        fixture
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

    fn start(&self, words: &str) -> NodeProcess {
        NodeProcess::start(&mut self.command(words), &self.path("watcher.txt")).unwrap()
    }

    fn watch_until(&mut self, flags: &str, metric: &str, value: u32) {
        let watcher = self.watch(flags);
        self.until_metric(metric, value);
        end(watcher);
    }

    fn empty_with(&mut self, flags: &str) {
        let watcher = self.watch(flags);
        self.until("it is empty", |fixture| fixture.left("in").is_empty());
        end(watcher);
    }

    fn link(&self, name: &str, folder: &str) {
        fs::create_dir_all(self.path(folder)).unwrap();
        symlink(folder, self.path("new link")).unwrap();
        fs::rename(self.path("new link"), self.path(name)).unwrap();
    }
}

/// A watcher deletes or moves a file only if this very cluster has accepted it.
#[test]
fn what_another_cluster_got_counts_as_unsent() {
    let mut fixture = Fixture::of_one_node();
    fixture.watch_until("", "accepted_total", 1);
    fixture.swap_cluster("trial", "real");
    fixture.empty_with("--remove");
    assert_eq!(fixture.arrived(), ["a.jpg=one"]);
}

#[test]
fn cluster_that_is_replaced_under_a_watcher_gets_the_files_and_the_first_is_remembered() {
    let mut fixture = Fixture::of_one_node();
    let watcher = fixture.watch("");
    fixture.until_metric("accepted_total", 1);
    fixture.swap_cluster("first", "second");
    fixture.until_metric("accepted_total", 2);
    assert_eq!(fixture.arrived(), ["a.jpg=one"]);
    end(watcher);
    fixture.swap_cluster("second", "first");
    fixture.empty_with("--remove --from somebody-else");
    assert_eq!(fixture.arrived(), ["a.jpg=one"]);
}

/// A watcher removes what an earlier run sent only if the journal's entry names the cluster.
#[test]
fn entry_without_a_cluster_prevents_sending_and_justifies_no_removal() {
    let mut fixture = Fixture::of_one_node();
    let version = [3, 1_000_000_000, 0, crc64(b"one")].map(u64::to_le_bytes);
    let sent = [b"\x02\x05\0a.jpg", version.as_flattened()].concat();
    let frame = [&b"HWJ1"[..], &(sent.len() as u64).to_le_bytes(), &crc32(&sent).to_le_bytes(), &sent].concat();
    fs::create_dir(fixture.path("journal")).unwrap();
    fs::write(fixture.path("journal/journal"), frame).unwrap();
    // The first run records the file's present stamp, which must prove nothing to the second.
    for flags in ["--remove", "--move-to sent"] {
        fixture.watch_until(flags, "passed_over_files", 1);
    }
    assert!(fixture.said().contains("which cluster got it; add --resend-unproven"));
    assert_eq!(fixture.arrived(), NOTHING);
    fixture.empty_with("--remove --resend-unproven");
    assert_eq!(fixture.arrived(), ["a.jpg=one"]);
}

/// A watcher removes what an earlier run sent only if each of the present inboxes got it.
#[test]
fn file_stays_if_a_receiver_is_new_or_was_registered_anew() {
    let mut fixture = Fixture::of_one_node();
    fixture.watch_until("", "accepted_total", 1);
    fixture.watch_until("--remove --to other", "passed_over_files", 1);
    let mut client = fixture.0.client();
    let inbox = client.inbox("archive").unwrap();
    client.unregister(&inbox, true, |_| {}).unwrap();
    client.register("archive").unwrap();
    fixture.watch_until("--remove", "passed_over_files", 1);
    fixture.watch_until("--resend-unproven --to other", "accepted_total", 1);
    fixture.empty_with("--remove");
    assert_eq!(fixture.arrived(), ["a.jpg=one"]);
}

/// Only the journal proves that a leftover was sent. Its name does not.
#[test]
fn leftover_of_a_killed_removal_needs_proof_like_any_file() {
    let mut fixture = Fixture::of_one_node();
    fixture.watch_until("", "accepted_total", 1);
    fixture.write("b.jpg", "unsent", 1);
    for name in ["a.jpg", "b.jpg"] {
        let path = fixture.path("in").join(name);
        let metadata = path.metadata().unwrap();
        let parts = [std::os::unix::fs::MetadataExt::ino(&metadata), metadata.len(), 1_000_000_000];
        let tag = crc64(parts.map(u64::to_le_bytes).as_flattened());
        fs::rename(path, fixture.path(&format!("in/.heliograph-leaving-{tag:016x}-{name}"))).unwrap();
    }
    fixture.write("a.jpg", "two", 2);
    fixture.empty_with("--remove");
    let mut arrived = fixture.arrived();
    arrived.sort();
    assert_eq!(arrived, ["a.jpg=one", "a.jpg=two", "b.jpg=unsent"]);
}

/// A file on a share is removed only once it is unchanged for `--remove-after`.
#[test]
fn file_on_a_share_is_removed_long_after_it_was_sent() {
    let mut fixture = Fixture::of_one_node();
    let watcher = fixture.watch("--remove --cache-time 0");
    fixture.until_metric("awaiting_removal_files", 1);
    assert_eq!(fixture.left("in"), ["a.jpg"]);
    fixture.write("a.jpg", "all", 1);
    fixture.until_metric("accepted_total", 2);
    end(watcher);
    assert!(fixture.said().contains("after 15 minutes"));
    fixture.empty_with("--remove --cache-time 0 --remove-after 300ms");
    assert_eq!(fixture.arrived(), ["a.jpg=one", "a.jpg=all"]);
}

/// A watcher takes a file only if no other watcher has claimed it.
#[test]
fn second_watcher_is_refused_and_nested_ones_send_each_file_once() {
    let mut fixture = Fixture::of_one_node();
    fs::create_dir(fixture.path("in/sub")).unwrap();
    let flags = "-r --remove --remove-after 500ms";
    let outer = fixture.watch(flags);
    let inner = fixture.start(&format!("send in/sub --watch --to archive --journal inner --settle 100ms {flags}"));
    fixture.until("both run", |fixture| fixture.said().matches("helio: watching").count() == 2);
    fixture.helio("send in -r --watch --to archive --journal twin --move-to sent").fails(5, "already empties");
    for number in 0..20 {
        // Removing one name of a file changes the stamp of the other.
        fixture.write(".new", "linked", 2);
        fs::hard_link(fixture.path("in/.new"), fixture.path(&format!("in/sub/{number}.jpg"))).unwrap();
        fs::rename(fixture.path("in/.new"), fixture.path(&format!("in/sub/{number}.png"))).unwrap();
    }
    fixture.until("all are gone", |fixture| fixture.left("in/sub").is_empty() && fixture.left("in") == ["sub"]);
    end(outer);
    end(inner);
    assert_eq!(fixture.arrived().len(), 41, "{}", fixture.said());
}

/// A watcher takes no file from a subdirectory that holds its own output.
#[test]
fn own_output_is_not_sent_in_circles() {
    let mut fixture = Fixture::of_one_node();
    fixture.helio("send in --to other").ok();
    fixture.watch_until("-r --move-to in/sent", "accepted_total", 1);
    fixture.helio("inbox archive --out in/back --keep-paths").ok();
    fixture.helio("inbox other --out in/relay --keep-paths").ok();
    let watcher = fixture.watch("-r --remove");
    fixture.until_idle();
    end(watcher);
    let watcher = fixture.start("send in/back --watch --remove --to archive --journal back --settle 100ms");
    fixture.until("it is passed over", |fixture| fixture.said().contains("so it would be sent in circles"));
    end(watcher);
    assert_eq!(fixture.arrived(), ["relay/a.jpg=one"]);
    for folder in ["in/back", "in/sent"] {
        assert!(fixture.path(folder).join("a.jpg").exists() && fixture.said().contains(&format!("{folder}: left out")));
    }
}

/// A watcher takes a file only if no interpretation of an `--exclude` pattern matches it.
#[test]
fn patterns_work_as_typed_and_one_that_matches_nothing_is_reported() {
    let mut fixture = Fixture::of_one_node();
    fixture.write("Личное/b.jpg", "private", 2);
    let flags = format!("-r --include *.jpg,*.pgn --exclude {}", fixture.path("in/личное").display());
    let report = "--include '*.pgn' matches nothing";
    assert!(fixture.helio(&format!("send in --to archive {flags}")).ok().stderr.contains(report));
    let watcher = fixture.watch(&format!("--remove {flags}"));
    fixture.until_idle();
    end(watcher);
    assert!(fixture.said().contains(report) && fixture.metric("unmatched_patterns") == Some(1.0));
    assert_eq!(fixture.arrived(), ["a.jpg=one"; 2]);
}

#[test]
fn removal_that_fails_shows_in_the_metrics_and_is_retried_when_the_file_changes() {
    let mut fixture = Fixture::of_one_node();
    // Every name that it could get is taken, which shows only after the file was set aside.
    fs::create_dir(fixture.path("sent")).unwrap();
    fs::write(fixture.path("sent/a.jpg"), "older").unwrap();
    for number in 1..=10_000 {
        fs::hard_link(fixture.path("sent/a.jpg"), fixture.path(&format!("sent/a~{number}.jpg"))).unwrap();
    }
    let watcher = fixture.watch("--move-to sent");
    fixture.until_metric("passed_over_files", 1);
    fixture.until_idle();
    let failures = fixture.metric("removal_failures_total");
    fixture.until_idle();
    assert!(failures >= Some(1.0) && fixture.metric("removal_failures_total") == failures);
    fs::remove_file(fixture.path("sent/a.jpg")).unwrap();
    fs::set_permissions(fixture.path("in/a.jpg"), fs::Permissions::from_mode(0o600)).unwrap();
    fixture.until("it is moved", |fixture| fixture.path("sent/a.jpg").exists());
    fixture.until_metric("passed_over_files", 0);
    end(watcher);
    assert_eq!(fixture.arrived(), ["a.jpg=one"]);
}

#[test]
fn nothing_is_moved_into_a_folder_that_took_the_place_of_the_target() {
    let mut fixture = Fixture::of_one_node();
    fixture.link("sent", "drive");
    let watcher = fixture.watch("-r --move-to sent");
    fixture.until("it is moved", |fixture| fixture.left("drive") == ["a.jpg"]);
    fixture.link("sent", "bare");
    fixture.write("b.jpg", "two", 2);
    fixture.until_metric("passed_over_files", 1);
    fixture.until_metric("move_to_missing", 1);
    fixture.link("sent", "drive");
    fixture.until("it is moved", |fixture| fixture.left("drive") == ["a.jpg", "b.jpg"]);
    symlink("../in/sub", fixture.path("drive/sub")).unwrap();
    fixture.write("sub/c.jpg", "three", 3);
    fixture.until("the circle is found", |fixture| fixture.said().contains("leads back"));
    end(watcher);
    fixture.link("sent", "bare");
    fixture
        .helio("send in --watch --to archive --journal journal --move-to sent")
        .fails(10, "If the change is intended");
    assert_eq!(fixture.left("bare"), NOTHING);
}

// If the watched directory is replaced, a file there is removed only with proof about that directory's bytes.
#[test]
fn source_behind_a_changed_link_is_reported_and_its_files_need_their_own_proof() {
    let mut fixture = Fixture::of_one_node();
    fs::rename(fixture.path("in"), fixture.path("first")).unwrap();
    fixture.link("in", "first");
    let watcher = fixture.watch("");
    fixture.until_metric("accepted_total", 1);
    fixture.link("in", "second");
    fixture.until_metric("folder_changes_total", 1);
    fixture.write("a.jpg", "two", 1);
    fixture.until_metric("accepted_total", 1);
    end(watcher);
    for card in ["six", "ten"] {
        fixture.link("in", card);
        fixture.write("a.jpg", card, 1);
        fixture.watch_until("--move-to in/sent", "accepted_total", 1);
        assert_eq!(fixture.metric("folder_changes_total"), Some(1.0));
        assert_eq!(fixture.left("in/sent"), ["a.jpg"]);
    }
    assert_eq!(fixture.arrived(), ["a.jpg=one", "a.jpg=two", "a.jpg=six", "a.jpg=ten"]);
}

#[test]
fn journal_and_metrics_overwrite_no_file_of_the_user() {
    let fixture = Fixture::of_one_node();
    fixture.write("diary/journal", "one", 1);
    fixture.helio("send in --watch --to archive --journal in/diary").fails(5, "not a watcher's journal");
    fixture
        .helio("send in --watch --to archive --journal journal --metrics-file in/a.jpg")
        .fails(10, "would be overwritten");
    for name in ["in/a.jpg", "in/diary/journal"] {
        assert_eq!(fs::read_to_string(fixture.path(name)).unwrap(), "one");
    }
}

#[test]
fn sender_tidies_only_its_own_files_among_kept_images() {
    let fixture = Fixture::of_one_node();
    fixture.helio("register archive --seal").ok();
    let own = format!("{:032x}-{:016x}.{:016x}.age", 10, 11, 12);
    fixture.write(&own, "old", 1);
    let mut options = fixture.0.options(Routing::Any, TIMEOUT);
    options.idempotency_key = Some("key".to_owned());
    options.seals.kept = Some(fixture.path("in"));
    Sender::connect(options, "camera").unwrap().send(Image::from_bytes(vec![1], "b.jpg").to(["archive"])).unwrap();
    assert!(fixture.path("in/a.jpg").exists() && !fixture.left("in").contains(&own));
}

#[test]
fn empty_idempotency_key_is_refused() {
    let ran = Fixture::of_one_node().helio("send in --to archive --idempotency-key=");
    assert!(ran.code == 2 && ran.stderr.contains("a value is required for '--idempotency-key"), "{ran:?}");
}

#[test]
fn image_that_is_dropped_or_erased_does_not_count_as_received() {
    for command in ["drop archive 2 --yes", "erase archive 2 --yes"] {
        let mut fixture = Fixture::of_one_node();
        fixture.helio("send in --to archive").ok();
        let mut sending = fixture.start("send in --to archive --wait received");
        fixture.until("it is accepted", |fixture| fixture.said().contains("accepted as"));
        fixture.helio(command).ok();
        fixture.helio("inbox archive --out out --wait 0");
        assert_eq!(sending.wait(TIMEOUT).unwrap().and_then(|status| status.code()), Some(17), "{command}");
        assert!(fixture.said().contains("deleted"), "{command}: {}", fixture.said());
    }
}

/// `--wait received` succeeds only on the word of the cluster that accepted the image.
#[test]
fn another_cluster_cannot_confirm_that_an_image_was_received() {
    let mut fixture = Fixture::of_one_node();
    let mut sending = fixture.start("send in --to archive --wait received");
    fixture.until("it is accepted", |fixture| fixture.said().contains("accepted as"));
    fixture.swap_cluster("first", "second");
    assert_eq!(sending.wait(TIMEOUT).unwrap().and_then(|status| status.code()), Some(17));
    assert!(fixture.said().contains("not known whether it was received"));
}
