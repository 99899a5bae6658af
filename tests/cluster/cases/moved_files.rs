//! `helio inbox` is stopped before each system call that changes its folder, beside a program that moves files away.
//!
//! `HELIO_RELEASED` may name the program of release 0.7.0, which then runs in between. Otherwise today's program does.

mod fixture;
mod power;

use std::fs;
use std::path::Path;

use self::fixture::{Answer, Fixture, RECORD, Step, Times};
use self::power::{Disk, Survivor};
use crate::setup::HELIO;

/// The receiver may have removed it first.
fn remove(file: &Path) {
    let _ = fs::remove_file(file);
    assert!(!file.exists());
}

/// Kills a receiver at that step, and moves each file away as soon as it appears.
fn kill(fixture: &Fixture, at: usize) -> usize {
    fixture.receive_in_steps(HELIO, |step| {
        fixture.move_away();
        step.kill_at(at)
    })
}

/// Kills a receiver when it has recorded its drafts and renamed one.
fn kill_after_a_rename(fixture: &Fixture) -> usize {
    let mut has_renamed = false;
    let steps = fixture.receive_in_steps(HELIO, |step| {
        let answer = if has_renamed { Answer::Kill } else { Answer::Go };
        has_renamed |= step.call == "renameat2";
        answer
    });
    assert!(has_renamed);
    steps
}

/// Runs a receiver until `ask` kills it, and cuts the power then.
fn cut_power(fixture: &Fixture, disk: Disk, survivor: Survivor, ask: impl FnMut(&Step) -> Answer) -> usize {
    let (disk, steps) = follow(fixture, disk, ask);
    disk.cut(survivor);
    steps
}

fn follow(fixture: &Fixture, mut disk: Disk, mut ask: impl FnMut(&Step) -> Answer) -> (Disk, usize) {
    let steps = fixture.receive_in_steps(HELIO, |step| {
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
    let fixture = Fixture::new("", "");
    fixture.at_each_step(Times::Once, |at| kill(&fixture, at));
}

#[test]
fn sealed_images_with_sidecars_come_once_although_their_folders_are_moved_away() {
    let fixture = Fixture::new("--seal", "--layout {sender}/{path} --sidecar json");
    fixture.at_each_step(Times::Once, |at| kill(&fixture, at));
}

#[test]
fn second_kill_at_each_step_of_the_recovery_repeats_nothing() {
    let fixture = Fixture::new("", "");
    fixture.at_each_step(Times::Once, |at| {
        kill_after_a_rename(&fixture);
        kill(&fixture, at)
    });
}

#[test]
fn folder_of_a_pool_does_not_get_a_moved_image_again() {
    let fixture = Fixture::new("--pool --lease 1s --retry-after 10ms", "");
    fixture.round(0, Times::Once, || kill_after_a_rename(&fixture));
}

/// A whiteout proves delivery after a power cut only because the draft's bytes were synced before the rename.
#[test]
fn power_cut_at_each_step_loses_and_repeats_nothing() {
    let fixture = Fixture::new("", "");
    for survivor in [Survivor::Record, Survivor::Names] {
        fixture.at_each_step(Times::Once, |at| {
            cut_power(&fixture, Disk::new(&fixture.out), survivor, |step| step.kill_at(at))
        });
    }
}

/// A starting receiver deletes a draft, and must then leave its image unacknowledged.
#[test]
fn power_cut_while_a_start_removes_drafts_loses_nothing() {
    let fixture = Fixture::new("", "");
    fixture.at_each_step(Times::Once, |at| {
        let first_rename = |step: &Step| if step.call == "renameat2" { Answer::Kill } else { Answer::Go };
        let (disk, _) = follow(&fixture, Disk::new(&fixture.out), first_rename);
        cut_power(&fixture, disk, Survivor::Names, |step| step.kill_at(at))
    });
}

/// A receiver deletes a file that it could not sync only after its draft is durably struck from the record.
#[test]
fn failed_step_and_a_power_cut_after_its_cleanup_lose_nothing() {
    let fixture = Fixture::new("", "");
    // A full Btrfs refuses even to overwrite the record.
    for stays_full in [false, true] {
        fixture.at_each_step(Times::AtLeastOnce, |at| {
            let mut is_cleaning = false;
            cut_power(&fixture, Disk::new(&fixture.out), Survivor::Names, |step| {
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
    let fixture = Fixture::new("", "");
    for failing in 0..3 {
        fixture.round(failing, Times::Once, || {
            let mut renames = 0;
            let steps = fixture.receive_in_steps(HELIO, |step| {
                fixture.move_away();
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
    let fixture = Fixture::new("", "");
    // The shell's order: one file before each step, until the receiver and `rm` are killed.
    fixture.at_each_step(Times::AtLeastOnce, |at| {
        let mut listed = Vec::new();
        fixture.receive_in_steps(HELIO, |step| {
            fixture.move_away();
            if step.number == at {
                listed = fixture.partials();
            }
            listed.get(step.number.wrapping_sub(at)).inspect(|file| remove(file));
            if step.number < at + 2 { Answer::GoOrGiveUp } else { Answer::Kill }
        })
    });
}

#[test]
fn sweep_that_takes_only_the_drafts_loses_and_repeats_nothing() {
    let fixture = Fixture::new("", "");
    fixture.at_each_step(Times::Once, |at| {
        let steps = kill(&fixture, at);
        for file in fixture.partials().iter().filter(|file| file.is_file()) {
            remove(file);
        }
        steps
    });
}

#[test]
fn sweep_beside_a_running_receiver_loses_nothing() {
    let fixture = Fixture::new("", "");
    fixture.at_each_step(Times::AtLeastOnce, |at| {
        fixture.receive_in_steps(HELIO, |step| {
            if step.number != at {
                return Answer::Go;
            }
            for file in fixture.partials().iter() {
                remove(file);
            }
            Answer::GoOrGiveUp
        })
    });
}

#[test]
fn release_in_between_loses_nothing() {
    let fixture = Fixture::new("", "");
    let released = std::env::var("HELIO_RELEASED").unwrap_or_else(|_| HELIO.to_owned());
    // It continues whatever this version left, and repeats nothing if the files stay.
    fixture.at_each_step(Times::Once, |at| {
        let steps = fixture.receive_in_steps(HELIO, |step| step.kill_at(at));
        fixture.receive_in_steps(&released, |_| Answer::Go);
        steps
    });
    // It is killed itself.
    fixture.at_each_step(Times::AtLeastOnce, |at| {
        kill_after_a_rename(&fixture);
        fixture.move_away();
        fixture.receive_in_steps(&released, |step| step.kill_at(at))
    });
    // This version continues whatever it left.
    fixture.at_each_step(Times::Once, |at| {
        let steps = fixture.receive_in_steps(&released, |step| step.kill_at(at));
        fixture.receive_in_steps(HELIO, |_| Answer::Go);
        steps
    });
}
