//! `helio inbox` is stopped before each system call that changes its folder, beside a program that moves files away.
//!
//! `HELIO_RELEASED` may name the program of release 0.6.0, which then runs in between. Otherwise today's program does.

mod power;
mod site;

use std::fs;
use std::path::Path;

use self::power::{Disk, Survivor};
use self::site::{Answer, RECORD, Site, Step, Times};
use crate::setup::HELIO;

/// The receiver may have removed it first.
fn remove(file: &Path) {
    let _ = fs::remove_file(file);
    assert!(!file.exists());
}

/// Kills a receiver at that step, and moves each file away as soon as it appears.
fn kill(site: &Site, at: usize) -> usize {
    site.receive_in_steps(HELIO, |step| {
        site.move_away();
        step.kill_at(at)
    })
}

/// Kills a receiver when it has recorded its drafts and renamed one.
fn kill_after_a_rename(site: &Site) -> usize {
    let mut has_renamed = false;
    let steps = site.receive_in_steps(HELIO, |step| {
        let answer = if has_renamed { Answer::Kill } else { Answer::Go };
        has_renamed |= step.call == "renameat2";
        answer
    });
    assert!(has_renamed);
    steps
}

/// Runs a receiver until `ask` kills it, and cuts the power then.
fn cut_power(site: &Site, disk: Disk, survivor: Survivor, ask: impl FnMut(&Step) -> Answer) -> usize {
    let (disk, steps) = follow(site, disk, ask);
    disk.cut(survivor);
    steps
}

fn follow(site: &Site, mut disk: Disk, mut ask: impl FnMut(&Step) -> Answer) -> (Disk, usize) {
    let steps = site.receive_in_steps(HELIO, |step| {
        let answer = ask(step);
        if answer == Answer::Go {
            disk.on_step(step);
        }
        answer
    });
    (disk, steps)
}

#[test]
fn receiver_that_is_killed_at_each_step_delivers_each_image_once() {
    let site = Site::new("", "");
    site.at_each_step(Times::Once, |at| kill(&site, at));
}

#[test]
fn sealed_images_with_sidecars_come_once_although_their_folders_are_moved_away() {
    let site = Site::new("--seal", "--layout {sender}/{path} --sidecar json");
    site.at_each_step(Times::Once, |at| kill(&site, at));
}

#[test]
fn second_kill_at_each_step_of_the_recovery_repeats_nothing() {
    let site = Site::new("", "");
    site.at_each_step(Times::Once, |at| {
        kill_after_a_rename(&site);
        kill(&site, at)
    });
}

#[test]
fn folder_of_a_pool_does_not_get_a_moved_image_again() {
    let site = Site::new("--pool --lease 1s --retry-after 10ms", "");
    site.round(0, Times::Once, || kill_after_a_rename(&site));
}

#[test]
fn power_cut_at_each_step_loses_and_repeats_nothing() {
    let site = Site::new("", "");
    for survivor in [Survivor::Record, Survivor::Names] {
        site.at_each_step(Times::Once, |at| cut_power(&site, Disk::new(&site.out), survivor, |step| step.kill_at(at)));
    }
}

#[test]
fn power_cut_while_a_start_removes_drafts_loses_nothing() {
    let site = Site::new("", "");
    site.at_each_step(Times::Once, |at| {
        let first_rename = |step: &Step| if step.call == "renameat2" { Answer::Kill } else { Answer::Go };
        let (disk, _) = follow(&site, Disk::new(&site.out), first_rename);
        cut_power(&site, disk, Survivor::Names, |step| step.kill_at(at))
    });
}

#[test]
fn failed_step_and_a_power_cut_after_its_cleanup_lose_nothing() {
    let site = Site::new("", "");
    // A full Btrfs refuses even to overwrite the record.
    for stays_full in [false, true] {
        site.at_each_step(Times::AtLeastOnce, |at| {
            let mut is_cleaning = false;
            cut_power(&site, Disk::new(&site.out), Survivor::Names, |step| {
                if step.number == at || step.number > at && stays_full && step.file.ends_with(RECORD) {
                    return Answer::Fail;
                }
                let has_cleaned = is_cleaning && step.call != "unlinkat";
                is_cleaning |= step.number > at && step.call == "unlinkat";
                if has_cleaned { Answer::Kill } else { Answer::Go }
            })
        });
    }
}

#[test]
fn failed_rename_loses_and_repeats_nothing() {
    let site = Site::new("", "");
    for failing in 0..3 {
        site.round(failing, Times::Once, || {
            let mut renames = 0;
            let steps = site.receive_in_steps(HELIO, |step| {
                site.move_away();
                renames += usize::from(step.call == "renameat2");
                if step.call == "renameat2" && renames > failing { Answer::Fail } else { Answer::Go }
            });
            assert!(renames > failing);
            steps
        });
    }
}

#[test]
fn rm_of_the_partial_files_loses_nothing() {
    let site = Site::new("", "");
    // The shell's order: one file before each step, until the receiver and `rm` are killed.
    site.at_each_step(Times::AtLeastOnce, |at| {
        let mut listed = Vec::new();
        site.receive_in_steps(HELIO, |step| {
            site.move_away();
            if step.number == at {
                listed = site.partials();
            }
            listed.get(step.number.wrapping_sub(at)).inspect(|file| remove(file));
            if step.number < at + 2 { Answer::GoOrGiveUp } else { Answer::Kill }
        })
    });
}

#[test]
fn sweep_that_takes_only_the_drafts_loses_and_repeats_nothing() {
    let site = Site::new("", "");
    site.at_each_step(Times::Once, |at| {
        let steps = kill(&site, at);
        site.partials().iter().filter(|file| file.is_file()).for_each(|file| remove(file));
        steps
    });
}

#[test]
fn sweep_beside_a_running_receiver_loses_nothing() {
    let site = Site::new("", "");
    site.at_each_step(Times::AtLeastOnce, |at| {
        site.receive_in_steps(HELIO, |step| {
            if step.number != at {
                return Answer::Go;
            }
            site.partials().iter().for_each(|file| remove(file));
            Answer::GoOrGiveUp
        })
    });
}

#[test]
fn release_in_between_loses_nothing() {
    let site = Site::new("", "");
    let released = std::env::var("HELIO_RELEASED").unwrap_or_else(|_| HELIO.to_owned());
    // It continues whatever this version left, and repeats nothing if the files stay.
    site.at_each_step(Times::Once, |at| {
        let steps = site.receive_in_steps(HELIO, |step| step.kill_at(at));
        site.receive_in_steps(&released, |_| Answer::Go);
        steps
    });
    // It is killed itself.
    site.at_each_step(Times::AtLeastOnce, |at| {
        kill_after_a_rename(&site);
        site.move_away();
        site.receive_in_steps(&released, |step| step.kill_at(at))
    });
    // This version continues whatever it left.
    site.at_each_step(Times::Once, |at| {
        let steps = site.receive_in_steps(&released, |step| step.kill_at(at));
        site.receive_in_steps(HELIO, |_| Answer::Go);
        steps
    });
}
