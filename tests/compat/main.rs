//! Programs for release 0.7.0 keep working, and what any release stored opens. README.md explains the files.

#![allow(clippy::unwrap_used)]

mod script;

// Frozen code follows neither later lints nor later formatting.
#[allow(warnings, unused, unused_qualifications, clippy::all)]
#[rustfmt::skip]
#[path = "910be940/programs.rs"]
mod programs;

use std::fs;
use std::path::Path;

use script::Site;

const COMPAT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/compat");

fn site() -> Site {
    Site::new(env!("CARGO_BIN_EXE_helio"))
}

fn read_steps(name: &str) -> String {
    fs::read_to_string(format!("{COMPAT}/{name}.steps")).unwrap()
}

/// A sandbox in which these files of steps have run.
fn site_after(names: &[&str]) -> Site {
    let mut site = site();
    for name in names {
        println!("{name}.steps");
        site.run(&read_steps(name));
    }
    site
}

/// Makes a test of each row, which runs its files in one sandbox.
macro_rules! steps {
    ($($test:ident: $($name:literal),+;)+) => {$(
        #[test]
        fn $test() {
            crate::site_after(&[$($name),+]);
        }
    )+};
}

/// Commands, flags, exit codes and JSON fields.
mod commands {
    steps! {
        every_flag_is_understood: "910be940/commands/flags";
        images_are_sent_and_received: "910be940/commands/basics";
        some_need_no_cluster: "910be940/commands/offline";
        files_of_a_node_are_read: "910be940/commands/inspecting";
        drives_are_verified_and_taken_back: "910be940/commands/drives";
        nodes_keys_and_links_are_managed: "910be940/commands/cluster";
        status_has_its_fields: "910be940/commands/status";
        details_and_rules_are_kept: "910be940/commands/details";
        labels_have_their_texts: "910be940/commands/labels";
        pools_are_worked_on: "910be940/commands/pools";
        order_standbys_and_elections_are_shown: "910be940/commands/order";
        images_are_routed_found_and_replayed: "910be940/commands/pipeline";
        erasures_are_made_and_audited: "910be940/commands/erasing";
        streams_are_split_into_frames: "910be940/commands/frames";
        keys_have_their_rights: "910be940/commands/keys";
        definitions_are_exported_and_applied: "910be940/commands/definitions";
        archive_is_written_and_searched: "910be940/commands/archive";
        archive_tells_stages_apart_and_is_refilled: "910be940/commands/stages";
    }

    #[test]
    fn folders_are_watched() {
        let mut site = crate::site().with_local_folders(&["emptied", "moved", "sent"]);
        site.run(&crate::read_steps("910be940/commands/watching"));
    }
}

/// The keys of `node.toml`.
mod config {
    steps! {
        keys_for_nodes_are_understood: "910be940/config/nodes";
        keys_for_gateways_are_understood: "910be940/config/gateways";
        keys_for_machines_are_understood: "910be940/config/machines";
    }
}

/// The routes of HTTP and S3.
mod http {
    steps! {
        images_are_sent_and_received: "910be940/http/basics";
        tokens_have_their_rights: "910be940/http/keys";
        details_and_rules_are_kept: "910be940/http/details";
        images_are_leased: "910be940/http/pools";
        batches_are_leased: "910be940/http/batches";
        pools_keep_order_and_receivers_stand_by: "910be940/http/order";
        modules_find_their_routes: "910be940/http/described";
        history_is_searched_and_replayed: "910be940/http/history";
        erasures_are_made_and_audited: "910be940/http/erasing";
        reviews_are_undone: "910be940/http/reviews";
        probes_and_metrics_answer: "910be940/http/monitoring";
        s3_stores_lists_and_deletes: "910be940/s3/objects";
        s3_takes_forms_copies_and_routes: "910be940/s3/extras";
    }
}

mod rust {
    use super::{programs, site};

    #[test]
    fn program_sends_and_receives() {
        programs::send_and_receive(site()).unwrap();
    }

    #[test]
    fn program_tells_failures_apart() {
        programs::fail(site()).unwrap();
    }

    #[test]
    fn program_works_on_pools() {
        programs::work(site()).unwrap();
    }

    #[test]
    fn program_works_in_order() {
        programs::work_in_order(site()).unwrap();
    }

    #[test]
    fn program_stands_by() {
        programs::stand_by(site()).unwrap();
    }

    #[test]
    fn program_seals_and_opens() {
        programs::seal(site()).unwrap();
    }

    #[test]
    fn program_finds_and_replays() {
        programs::find_and_replay(site()).unwrap();
    }

    #[test]
    fn program_administers() {
        programs::administer(site()).unwrap();
    }

    #[test]
    fn program_watches_a_folder() {
        programs::watch_folder(site()).unwrap();
    }

    #[tokio::test]
    async fn program_runs_on_tokio() {
        programs::on_tokio(site()).await.unwrap();
    }
}

/// What each release stored opens whole, and the jobs that it began are finished.
mod stored {
    steps! {
        cluster_of_0_1_0_delivers_every_image: "238621f/unpack", "238621f/stored";
        pools_drives_folders_and_journal_of_981ba18_continue: "981ba18/unpack", "981ba18/stored";
        node_of_0_2_0_opens_whole_and_empties_its_outboxes: "93aacb89/unpack", "93aacb89/stored", "93aacb89/cores";
        outboxes_that_0_2_0_mixed_up_lose_no_image: "93aacb89/mixed";
        node_of_0_3_0_keeps_its_images_reviews_and_audit_trail: "fb2e7839/unpack", "fb2e7839/stored";
        definitions_of_0_3_0_rebuild_a_cluster: "fb2e7839/unpack", "fb2e7839/rebuild";
        jobs_of_0_3_0_are_finished: "fb2e7839/jobs";
        node_and_archives_of_0_4_0_continue: "e34648de/unpack", "e34648de/stored";
        jobs_of_0_4_0_are_finished: "e34648de/jobs";
        archive_of_0_5_0_keeps_its_stages_and_erasures: "faaa16c1/unpack", "faaa16c1/stored";
        jobs_of_0_5_0_are_finished: "faaa16c1/unpack", "faaa16c1/jobs";
        jobs_of_0_6_0_are_finished: "5adb3b5a/unpack", "5adb3b5a/jobs";
        definitions_of_0_6_0_rebuild_a_cluster: "5adb3b5a/unpack", "5adb3b5a/rebuild";
        jobs_of_0_7_0_are_finished: "910be940/unpack", "910be940/start", "910be940/jobs";
        definitions_of_0_7_0_rebuild_a_cluster: "910be940/unpack", "910be940/rebuild";
    }

    /// The steps compare the cluster with its export. With more memory than the machine that wrote it had, the nodes
    /// would raise the default limit of an inbox.
    #[test]
    fn cluster_and_archive_of_0_6_0_continue() {
        let mut site = crate::site_after(&["5adb3b5a/unpack"]);
        site.run("= NODE ${NODE} --machine-memory-bytes 8G");
        site.run(&crate::read_steps("5adb3b5a/stored"));
    }

    #[test]
    fn cluster_and_archive_of_0_7_0_continue_and_each_key_keeps_its_order() {
        let mut site = crate::site_after(&["910be940/unpack", "910be940/inspect", "910be940/start", "910be940/stored"]);
        for order in ["origin", "line"] {
            for batch in ["early", "late"] {
                site.run(&format!("= POOL by-{order}-{batch}\n= BY {order}"));
                site.run(&crate::read_steps("910be940/ordered"));
            }
        }
    }
}

/// `log verify` and `snapshot inspect` succeed only if all checksums are right.
#[test]
fn stored_files_are_whole_until_they_are_damaged() {
    site_after(&["238621f/unpack", "238621f/inspect"]);
}

#[test]
fn killed_receivers_of_0_5_0_lose_no_image_with_their_drafts() {
    let mut site = site_after(&["faaa16c1/unpack"]);
    site.run("$ rm killed/.heliograph-partial* described/.heliograph-partial*");
    site.run(&read_steps("faaa16c1/jobs"));
}

#[test]
fn stored_sealed_image_opens_with_the_stored_key() {
    let mut site = site_after(&["238621f/unpack"]);
    let keys = seal::Keys::parse(&fs::read_to_string(site.path("config/heliograph/vault.seal-key")).unwrap()).unwrap();
    let mut picture = Vec::new();
    let name = seal::open(&keys, &include_bytes!("238621f/stored/sealed.tar.age")[..], &mut picture).unwrap().unwrap();
    fs::create_dir(site.path("opened")).unwrap();
    fs::write(site.path(&format!("opened/000000000001-{name}")), picture).unwrap();
    site.run("$ sh check opened sealed-1.png");
}

/// A cluster from before 0.7.0 stops all nodes, and starts them with today's program. One of them may come later.
#[test]
fn stored_cluster_of_0_1_0_delivers_every_image_while_a_member_is_missing() {
    site_after(&["238621f/unpack", "member_missing"]);
}

/// Kills all nodes while they give their chunk files lists, and again while they write their first pages. Then runs `stored`.
fn kill_while_converting(mut site: Site, stored: &str) {
    let starts: Vec<&str> = stored.lines().filter(|line| line.starts_with("& n")).take(3).collect();
    let mut round = |steps: &str| {
        site.run(&starts.join("\n"));
        site.run(&format!("$ helio cluster upgraded\n    soon\n{steps}\n! n1 KILL\n! n2 KILL\n! n3 KILL"));
    };
    round("");
    round(
        "$ helio register filler; deep=filler/$(printf %0250d/ 1 2 3); mkdir -p $deep; seq 6000 | split -l 1 -a 4 - $deep\n\
         & filler helio send -r filler --to filler\n\
         $ until ls node?/snapshots | grep -q pages; do sleep 0.002; done",
    );
    round("! filler KILL\n$ helio unregister filler --yes\n    soon");
    site.run(stored);
}

#[test]
fn stored_cluster_of_238621f_is_whole_after_kills_while_it_converts() {
    kill_while_converting(site_after(&["238621f/unpack"]), &read_steps("238621f/stored"));
}

#[test]
fn stored_cluster_of_981ba18_is_whole_after_kills_while_it_converts() {
    kill_while_converting(site_after(&["981ba18/unpack"]), &read_steps("981ba18/stored"));
}

/// The lines that `sha256sum` prints for all files in `folder`.
fn checksums(folder: &Path) -> Vec<String> {
    let lines = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).flat_map(|path| {
        if path.is_dir() {
            return checksums(&path);
        }
        let sum = ring::digest::digest(&ring::digest::SHA256, &fs::read(&path).unwrap());
        let sum = hex::encode(sum);
        vec![format!("{sum}  {}", path.strip_prefix(COMPAT).unwrap().display())]
    });
    lines.collect()
}

#[test]
fn frozen_files_are_unchanged() {
    let folders =
        ["238621f", "981ba18", "93aacb89", "fb2e7839", "e34648de", "faaa16c1", "5adb3b5a", "910be940", "archive1"];
    let found = folders.map(|folder| checksums(&Path::new(COMPAT).join(folder))).concat();
    let listed: Vec<String> = include_str!("SHA256SUMS").lines().map(str::to_owned).collect();
    let odd = found.iter().chain(&listed).filter(|line| !found.contains(line) || !listed.contains(line));
    let odd: Vec<&String> = odd.collect();
    assert!(
        odd.is_empty(),
        "Frozen files were changed, added or removed: {odd:#?}\nThey stand for programs and data that users have. \
         Restore them, and mend the product. tests/compat/README.md says when a program may change."
    );
}
