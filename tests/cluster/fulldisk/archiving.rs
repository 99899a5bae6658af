//! The drive of an archive fills up, is unmounted, and loses its power.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use cluster::NodeProcess;
use cluster::drive::Volume;

use crate::receiver_fixture::Fixture;
use crate::setup::TIMEOUT;
use crate::until;

/// The journal of each XFS in it takes 64 MiB.
pub const FILESYSTEM_BYTES: u64 = 1 << 30;
const DRIVE_BYTES: u64 = 16 << 20;
const CREATE: &str = "helio archive --create mnt/archive";
const ARCHIVE: &str = "exec helio archive pool --to mnt/archive";

/// A fault, and its remedy.
const FAULTS: [[&str; 2]; 4] = [
    ["! cat /dev/zero >mnt/filler", "rm mnt/filler"],
    // The row fits, and the image does not.
    ["! cat /dev/zero >mnt/filler; truncate -s -64K mnt/filler", "rm mnt/filler"],
    ["umount -l mnt", "rmdir mnt; mkdir mnt; mount --bind drive mnt"],
    ["cp -r mnt/archive copy; mount --bind copy mnt/archive", "umount -l mnt/archive"],
];

pub fn held_up(folder: &Path) {
    let fixture = Fixture::new(folder);
    fixture.shell("mkdir drive mnt; mount -t tmpfs -o size=4M drive drive; mount --bind drive mnt").ok();
    fixture.shell(CREATE).ok();
    let log = folder.join("archiver.log");
    let mut command = fixture.command(&format!("{ARCHIVE} --follow --metrics-file metrics"));
    let _archiver = NodeProcess::start(&mut command, &log).unwrap();
    let metric = |name: &str| -> f64 {
        let line = fixture.shell(&format!("grep ^heliograph_archive_{name} metrics")).stdout;
        line.split_whitespace().last().map_or(0.0, |value| value.parse().unwrap())
    };
    fixture.send("pool");
    until("the first image", &log, || fixture.waiting("pool") == 0);
    for [fault, remedy] in FAULTS {
        let failures = metric("store_failures");
        fixture.shell(&format!("{fault}; head -c 200000 /dev/urandom | helio send - --to pool")).ok();
        until(fault, &log, || metric("store_failures") > failures + 1.0 && metric("held_up") > 0.0);
        assert_eq!(fixture.waiting("pool"), 1, "{fault}");
        fixture.shell(remedy).ok();
        until(remedy, &log, || fixture.waiting("pool") == 0 && metric("held_up") < 1.0);
    }
    check(&fixture, FAULTS.len() + 1);
    fixture.shell(&format!("umount -l mnt; {ARCHIVE}")).fails(10, "is not mounted");
    // A new home directory knows nothing of the drive.
    fixture.shell("mkdir etc; echo server:/records $PWD/mnt nfs >etc/fstab; mount --bind etc /etc").ok();
    fixture.shell(&format!("export HELIO_KNOWN_FOLDERS=$PWD/new; {ARCHIVE}")).fails(10, "/etc/fstab");
    fixture.shell("umount /etc; rmdir mnt").ok();
}

/// Each round lets one more flush pass before the cut, until the archiver ends by itself.
pub fn power_cuts(folder: &Path) {
    let fixture = Fixture::new(folder);
    Volume::format(&folder.join("drive"), DRIVE_BYTES).unwrap();
    let mount = || Volume::mount(&folder.join("drive"), &folder.join("point"), &folder.join("mnt")).unwrap();
    let cut = |volume: Volume, archiver: Option<NodeProcess>| {
        volume.drive().cut(|| false).unwrap();
        drop(archiver);
        volume.unmount().unwrap();
        mount()
    };
    let mut volume = mount();
    fixture.shell(&format!("helio register pool --attempts 5 --lease 1s; {CREATE}")).ok();
    for round in 1.. {
        fixture.send("pool");
        volume.drive().hold_flush();
        let mut archiver = NodeProcess::start(&mut fixture.command(ARCHIVE), &folder.join("archiver.log")).unwrap();
        let has_ended = !reaches_flush(&volume, &mut archiver, round);
        volume = cut(volume, Some(archiver));
        fixture.shell(ARCHIVE).ok();
        volume = cut(volume, None);
        check(&fixture, round);
        if has_ended {
            assert!(round > 2, "row and object need a flush each");
            break;
        }
    }
    fixture.shell("helio erase --archive-only --archive mnt/archive --sender camera --yes").ok();
    volume = cut(volume, None);
    check(&fixture, 0);
    assert_eq!(fixture.shell("find mnt/archive/images mnt/archive/index -type f").ok().stdout, "");
    assert_eq!(fs::read_dir(folder.join("mnt/archive/.partial")).unwrap().count(), 0);
    volume.unmount().unwrap();
}

/// Holds the flush with this number, unless the process ends before it.
fn reaches_flush(volume: &Volume, process: &mut NodeProcess, mut number: usize) -> bool {
    let began = Instant::now();
    while process.ended().unwrap().is_none() {
        assert!(began.elapsed() < TIMEOUT, "the archiver hangs");
        if volume.drive().wait_held(Duration::from_millis(20)) {
            number -= 1;
            if number == 0 {
                return true;
            }
            volume.drive().hold_flush();
        }
    }
    false
}

fn check(fixture: &Fixture, images: usize) {
    let verified = fixture.shell("helio archive --verify mnt/archive").ok();
    assert!(verified.stdout.starts_with(&format!("{images} image")), "{verified:?}");
}
