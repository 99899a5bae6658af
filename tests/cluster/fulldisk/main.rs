//! Full disks and changing mounts. Each test gets a small filesystem: a tmpfs in a user and mount namespace of a child process. So it needs no root, and leaves
//! no mount. Where such namespaces are forbidden, the tests count as ignored. So do `ROOT_TESTS` without root, loop devices and FUSE.
//!
//! With `HELIO_FILESYSTEM`, the tests get that filesystem on a loop device, and all need root.

#![allow(clippy::unwrap_used)]

mod ageing;
mod archiving;
mod copies;
mod cores;
mod drives;
mod files;
mod history;
mod mounts;
mod nodes;
mod process_one;
#[path = "../cases/receiver_fixture.rs"]
mod receiver_fixture;
mod remedies;
mod scattered;
#[allow(dead_code)] // The other process tests use the rest.
#[path = "../cases/setup.rs"]
mod setup;
mod small;
mod volatile;
mod watching;

use std::env;
use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode};

use clap::Parser;
use cluster::drive::filesystem;
use cluster::runner::{Completion, Runner, trial};
use cluster::wait::soon;
use cluster::{Problem, ensure, network};

/// Tells the child where its filesystem is.
const FOLDER: &str = "HELIO_TEST_SMALL_FILESYSTEM";

/// A name, the bytes of the filesystem, and what runs on it.
type Test = (&'static str, u64, fn(&Path));

const TESTS: [Test; 21] = [
    ("node_with_a_key_or_peers_refuses_tmpfs", volatile::FILESYSTEM_BYTES, volatile::memory),
    ("full_or_unmounted_archive_holds_images_up_and_fails_none", archiving::FILESYSTEM_BYTES, archiving::held_up),
    ("new_copies_pass_a_full_core", ageing::FILESYSTEM_BYTES, ageing::full_core),
    ("images_leave_the_data_directory_for_the_log_or_on_request", ageing::FILESYSTEM_BYTES, ageing::making_way),
    ("room_that_is_shown_takes_an_image_through_http", ageing::FILESYSTEM_BYTES, ageing::shown_free_bytes),
    ("restart_of_a_node_that_was_full_evicts_no_history", ageing::FILESYSTEM_BYTES, ageing::restart),
    ("emptied_disk_takes_images_for_the_inboxes_of_all_cores", cores::FILESYSTEM_BYTES, cores::run),
    ("ten_volumes_pass_through_default_history_without_a_refusal", history::FILESYSTEM_BYTES, history::passing),
    ("default_history_gives_way_to_a_backlog", history::FILESYSTEM_BYTES, history::yielding),
    ("retention_set_by_hand_is_kept_and_new_images_are_refused", history::FILESYSTEM_BYTES, history::kept),
    ("dropping_images_or_enlarging_the_filesystem_makes_room", remedies::FILESYSTEM_BYTES, remedies::free_space),
    ("nothing_is_received_into_a_folder_whose_mount_has_changed", mounts::FILESYSTEM_BYTES, mounts::changed),
    ("bare_mount_point_is_refused_until_the_user_accepts_it", mounts::FILESYSTEM_BYTES, mounts::bare),
    ("full_drive_does_not_stop_the_others", drives::FILESYSTEM_BYTES, drives::run),
    ("drive_without_inodes_is_named_until_it_has_some", drives::FILESYSTEM_BYTES, drives::inodes),
    ("full_filesystem_leaves_no_partial_files_and_existing_ones_still_work", files::FILESYSTEM_BYTES, files::run),
    ("full_disk_is_reported_and_accepted_images_survive_it", nodes::FILESYSTEM_BYTES, nodes::run),
    ("scattered_small_images_make_way_for_a_large_one", scattered::FILESYSTEM_BYTES[1], scattered::run),
    ("scattered_small_images_make_way_within_the_only_file", scattered::FILESYSTEM_BYTES[0], scattered::run),
    ("files_of_a_bind_mount_that_comes_back_are_not_sent_again", watching::FILESYSTEM_BYTES, watching::bound),
    ("sender_notices_a_writer_that_uses_another_mount", watching::FILESYSTEM_BYTES, watching::other_path),
];

const ROOT_TESTS: [Test; 15] = [
    ("node_with_a_key_or_peers_refuses_overlayfs", volatile::FILESYSTEM_BYTES, volatile::overlay),
    ("sparse_copy_is_allocated_and_outlasts_a_full_disk", copies::FILESYSTEM_BYTES, copies::sparse),
    ("sparse_copy_without_room_starts_and_says_so", copies::FILESYSTEM_BYTES, copies::cramped),
    ("node_that_shares_blocks_with_a_backup_outlasts_a_full_disk", copies::FILESYSTEM_BYTES, copies::shared),
    ("signal_to_every_process_of_a_container_counts_once", process_one::FILESYSTEM_BYTES, process_one::echo),
    ("power_cut_undoes_nothing_that_was_archived_or_erased", archiving::FILESYSTEM_BYTES, archiving::power_cuts),
    ("drive_or_share_is_known_again_under_another_device_number", mounts::FILESYSTEM_BYTES, mounts::devices),
    ("file_stays_unacknowledged_if_its_last_sync_fails_or_outlasts_its_path", mounts::FILESYSTEM_BYTES, mounts::syncs),
    ("mapped_file_on_overlayfs_is_neither_sent_nor_removed", watching::FILESYSTEM_BYTES, watching::mapped),
    ("file_on_overlayfs_stays_for_a_writer_that_cannot_be_seen", watching::FILESYSTEM_BYTES, watching::unseen),
    ("copying_up_and_mounting_again_send_nothing_twice", watching::FILESYSTEM_BYTES, watching::layers),
    ("file_of_another_user_is_read_again_before_it_is_removed", watching::FILESYSTEM_BYTES, watching::foreign_file),
    ("sidecar_of_another_user_delays_the_removal", watching::FILESYSTEM_BYTES, watching::foreign_sidecar),
    ("process_one_collects_orphans_and_passes_on_signals_and_codes", process_one::FILESYSTEM_BYTES, process_one::run),
    ("process_one_kills_a_frozen_node_that_is_told_to_end", process_one::FILESYSTEM_BYTES, process_one::frozen_node),
];

/// The options of `unshare`, and a script that succeeds if the tests can run.
type Needs = (&'static [&'static str], &'static str);

const USER: Needs = (&["--user", "--map-root-user", "--mount"], "mount -t tmpfs heliograph /tmp");
/// FUSE servers end with their process namespace.
const ROOT: Needs = (
    &["--mount", "--pid", "--fork", "--mount-proc"],
    "losetup --find && ls /dev/fuse && mkfs.ext4 -V && mkfs.xfs -V && bindfs --version && python3 -V && setpriv -V",
);

/// Each core keeps a chunk file on each drive. Returns the bytes that these take on a node, beyond the first one.
fn further_files_bytes() -> u64 {
    let shape = setup::shape();
    (u64::from(shape.cores) * u64::from(shape.drives) - 1) * (64 << 20)
}

/// Gives a filesystem of `bytes`, which so many nodes share, the space for their further files.
fn resize(folder: &Path, bytes: u64, nodes: u64) {
    small::resize(folder, bytes + nodes * further_files_bytes());
}

/// Waits for a condition. A failure shows the log of the process that should bring it about.
fn until(what: &str, log: &Path, is_so: impl Fn() -> bool) {
    assert!(soon(is_so), "waited in vain: {what}\n{}", fs::read_to_string(log).unwrap());
}

fn main() -> ExitCode {
    if let Some(folder) = env::var_os(FOLDER) {
        let wanted = env::args().nth(1).unwrap();
        let (_, bytes, run) = TESTS.into_iter().chain(ROOT_TESTS).find(|(name, ..)| *name == wanted).unwrap();
        small::mount(Path::new(&folder), bytes);
        run(Path::new(&folder));
        return ExitCode::SUCCESS;
    }
    let trial = |(name, ..): Test, needs| trial(name, move || in_namespace(name, needs));
    let least = if filesystem::chosen().is_some() { ROOT } else { USER };
    let trials = TESTS.map(|test| trial(test, least)).into_iter().chain(ROOT_TESTS.map(|test| trial(test, ROOT)));
    Runner::parse().run(trials, None).exit_code()
}

/// Runs one test in a child that has the filesystem.
fn in_namespace(name: &str, (options, probe): Needs) -> Result<Completion, Problem> {
    let folder = tempfile::tempdir().unwrap();
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(options);
        command
    };
    if let Err(reason) = network::probe(unshare(), probe) {
        return Ok(Completion::ignored_with(reason));
    }
    let ran = cluster::run(unshare().arg(env::current_exe().unwrap()).arg(name).env(FOLDER, folder.path()));
    ensure(ran.code == 0, || ran.said()).map(|()| Completion::Completed)
}
