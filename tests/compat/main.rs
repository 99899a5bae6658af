//! What worked with a release keeps working, and what it stored opens. README.md explains the files.

#![allow(clippy::unwrap_used)]

mod script;

// Frozen code follows neither later lints nor later formatting.
#[allow(warnings, unused, unused_qualifications, irrefutable_let_patterns, clippy::all)]
#[rustfmt::skip]
#[path = "5adb3b5a/programs.rs"]
mod programs;

use std::fs;
use std::path::Path;

use script::Site;

const COMPAT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/compat");

fn site() -> Site {
    Site::new(env!("CARGO_BIN_EXE_helio"))
}

fn unpacked() -> Site {
    let mut site = site();
    site.run(include_str!("238621f/unpack.steps"));
    site
}

#[test]
fn every_flag_is_understood() {
    site().run(include_str!("238621f/flags.steps"));
}

#[test]
fn commands_send_and_receive() {
    site().run(include_str!("238621f/commands.steps"));
}

#[test]
fn commands_manage_nodes_keys_and_links() {
    site().run(include_str!("238621f/cluster.steps"));
}

#[test]
fn commands_without_a_cluster_work() {
    site().run(include_str!("238621f/tools.steps"));
}

#[test]
fn every_key_of_the_configuration_is_understood() {
    site().run(include_str!("238621f/config.steps"));
}

#[test]
fn every_route_answers() {
    site().run(include_str!("238621f/http.steps"));
}

#[test]
fn stored_cluster_delivers_every_image() {
    unpacked().run(include_str!("238621f/stored.steps"));
}

#[test]
fn stored_files_are_whole_until_they_are_damaged() {
    unpacked().run(include_str!("238621f/inspect.steps"));
}

#[test]
fn stored_sealed_image_opens_with_the_stored_key() {
    let mut site = unpacked();
    let keys = seal::Keys::parse(&fs::read_to_string(site.path("config/heliograph/vault.seal-key")).unwrap()).unwrap();
    let mut picture = Vec::new();
    let name = seal::open(&keys, &include_bytes!("238621f/stored/sealed.tar.age")[..], &mut picture).unwrap().unwrap();
    fs::create_dir(site.path("opened")).unwrap();
    fs::write(site.path(&format!("opened/000000000001-{name}")), picture).unwrap();
    site.run("$ sh check opened sealed-1.png");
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
    kill_while_converting(unpacked(), include_str!("238621f/stored.steps"));
}

#[test]
fn stored_cluster_of_981ba18_is_whole_after_kills_while_it_converts() {
    let mut site = site();
    site.run(include_str!("981ba18/unpack.steps"));
    kill_while_converting(site, include_str!("981ba18/stored.steps"));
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

/// What 981ba18 added.
mod second_release {
    use super::site;

    #[test]
    fn every_flag_is_understood() {
        site().run(include_str!("981ba18/flags.steps"));
    }

    #[test]
    fn commands_label_work_and_watch() {
        site().with_local_folders(&["emptied", "moved", "sent"]).run(include_str!("981ba18/commands.steps"));
    }

    #[test]
    fn every_key_of_the_configuration_is_understood() {
        site().run(include_str!("981ba18/config.steps"));
    }

    #[test]
    fn every_route_answers() {
        site().run(include_str!("981ba18/http.steps"));
    }

    #[test]
    fn every_s3_operation_answers() {
        site().run(include_str!("981ba18/s3.steps"));
    }

    #[test]
    fn stored_pools_drives_folders_and_journal_continue() {
        let mut site = site();
        site.run(include_str!("981ba18/unpack.steps"));
        site.run(include_str!("981ba18/stored.steps"));
    }
}

/// What 93aacb89 added.
mod third_release {
    use super::site;

    #[test]
    fn every_flag_is_understood() {
        site().run(include_str!("93aacb89/flags.steps"));
    }

    #[test]
    fn commands_route_find_replay_and_erase() {
        site().run(include_str!("93aacb89/commands.steps"));
    }

    #[test]
    fn every_key_of_the_configuration_is_understood() {
        site().run(include_str!("93aacb89/config.steps"));
    }

    #[test]
    fn every_route_answers() {
        site().run(include_str!("93aacb89/http.steps"));
    }

    #[test]
    fn every_s3_operation_answers() {
        site().run(include_str!("93aacb89/s3.steps"));
    }

    #[test]
    fn stored_node_with_four_cores_opens_whole_and_empties_its_outboxes() {
        let mut site = site();
        site.run(include_str!("93aacb89/unpack.steps"));
        site.run(include_str!("93aacb89/stored.steps"));
        site.run(include_str!("93aacb89/cores.steps"));
    }

    #[test]
    fn values_are_those_of_the_release() {
        site().run(include_str!("93aacb89/values.steps"));
    }

    #[test]
    fn jobs_that_the_release_began_are_finished() {
        site().run(include_str!("93aacb89/jobs.steps"));
    }

    #[test]
    fn jobs_are_finished_with_respelled_labels() {
        site().run(include_str!("93aacb89/respelled.steps"));
    }

    #[test]
    fn outboxes_that_were_mixed_up_lose_no_image() {
        site().run(include_str!("93aacb89/mixed.steps"));
    }
}

/// What fb2e7839 added.
mod fourth_release {
    use super::site;

    #[test]
    fn every_flag_is_understood() {
        site().run(include_str!("fb2e7839/flags.steps"));
    }

    #[test]
    fn commands_find_erase_and_audit() {
        site().run(include_str!("fb2e7839/commands.steps"));
    }

    #[test]
    fn definitions_are_exported_and_applied() {
        site().run(include_str!("fb2e7839/definitions.steps"));
    }

    #[test]
    fn every_key_of_the_configuration_is_understood() {
        site().run(include_str!("fb2e7839/config.steps"));
    }

    #[test]
    fn every_route_answers() {
        site().run(include_str!("fb2e7839/http.steps"));
    }

    #[test]
    fn s3_decodes_labels() {
        site().run(include_str!("fb2e7839/s3.steps"));
    }

    #[test]
    fn stored_node_keeps_its_images_reviews_and_audit_trail() {
        let mut site = site();
        site.run(include_str!("fb2e7839/unpack.steps"));
        site.run(include_str!("fb2e7839/stored.steps"));
    }

    #[test]
    fn values_are_those_of_the_release() {
        site().run(include_str!("fb2e7839/values.steps"));
    }

    #[test]
    fn jobs_that_the_release_began_are_finished() {
        site().run(include_str!("fb2e7839/jobs.steps"));
    }

    #[test]
    fn stored_definitions_rebuild_a_cluster() {
        let mut site = site();
        site.run(include_str!("fb2e7839/unpack.steps"));
        site.run(include_str!("fb2e7839/rebuild.steps"));
    }
}

/// What e34648de added.
mod fifth_release {
    use super::site;

    #[test]
    fn every_flag_is_understood() {
        site().run(include_str!("e34648de/flags.steps"));
    }

    #[test]
    fn commands_send_frames_and_make_keys_for_reading() {
        site().run(include_str!("e34648de/commands.steps"));
    }

    #[test]
    fn commands_archive_find_erase_and_replay() {
        site().run(include_str!("e34648de/archive.steps"));
    }

    #[test]
    fn node_uses_only_its_drive_gains_a_core_and_takes_an_image_back() {
        site().run(include_str!("e34648de/config.steps"));
    }

    #[test]
    fn every_route_answers() {
        site().run(include_str!("e34648de/http.steps"));
    }

    #[test]
    fn stored_node_and_archives_open_whole_and_continue() {
        let mut site = site();
        site.run(include_str!("e34648de/unpack.steps"));
        site.run(include_str!("e34648de/stored.steps"));
    }

    #[test]
    fn values_are_those_of_the_release() {
        site().run(include_str!("e34648de/values.steps"));
    }

    #[test]
    fn jobs_that_the_release_began_are_finished() {
        site().run(include_str!("e34648de/jobs.steps"));
    }
}

/// What faaa16c1 added.
mod sixth_release {
    use super::{Site, site};

    fn unpacked() -> Site {
        let mut site = site();
        site.run(include_str!("faaa16c1/unpack.steps"));
        site
    }

    #[test]
    fn every_flag_is_understood() {
        site().run(include_str!("faaa16c1/flags.steps"));
    }

    #[test]
    fn commands_create_archives_split_streams_and_verify_images() {
        site().run(include_str!("faaa16c1/commands.steps"));
    }

    #[test]
    fn stored_archive_keeps_its_stages_and_erasures() {
        unpacked().run(include_str!("faaa16c1/stored.steps"));
    }

    #[test]
    fn jobs_that_the_release_began_are_finished() {
        unpacked().run(include_str!("faaa16c1/jobs.steps"));
    }

    #[test]
    fn killed_receivers_lose_no_image_with_their_drafts() {
        let mut site = unpacked();
        site.run("$ rm killed/.heliograph-partial* described/.heliograph-partial*");
        site.run(include_str!("faaa16c1/jobs.steps"));
    }
}

/// The lines that `sha256sum` prints for all files in `folder`.
fn checksums(folder: &Path) -> Vec<String> {
    let lines = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).flat_map(|path| {
        if path.is_dir() {
            return checksums(&path);
        }
        let sum = ring::digest::digest(&ring::digest::SHA256, &fs::read(&path).unwrap());
        let sum: String = sum.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        vec![format!("{sum}  {}", path.strip_prefix(COMPAT).unwrap().display())]
    });
    lines.collect()
}

#[test]
fn frozen_files_are_unchanged() {
    let folders = ["238621f", "981ba18", "93aacb89", "fb2e7839", "e34648de", "faaa16c1", "5adb3b5a", "archive1"];
    let found = folders.map(|folder| checksums(&Path::new(COMPAT).join(folder))).concat();
    let listed: Vec<String> = include_str!("SHA256SUMS").lines().map(str::to_owned).collect();
    let odd = found.iter().chain(&listed).filter(|line| !found.contains(line) || !listed.contains(line));
    let odd: Vec<&String> = odd.collect();
    assert!(
        odd.is_empty(),
        "Frozen files were changed, added or removed: {odd:#?}\nThey stand for programs and data that users have, and \
         are never edited to follow a change. Restore them, and mend the product."
    );
}
