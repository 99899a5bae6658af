//! The drive of an archive fills up, is unmounted, and loses its power.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use cluster::Process;
use cluster::drive::Volume;

use crate::setup::PATIENCE;
use crate::target_site::Site;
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
    let site = Site::new(folder);
    site.shell("mkdir drive mnt; mount -t tmpfs -o size=4M drive drive; mount --bind drive mnt").ok();
    site.shell(CREATE).ok();
    let log = folder.join("archiver.log");
    let mut command = site.command(&format!("{ARCHIVE} --follow --metrics-file metrics"));
    let _archiver = Process::start(&mut command, &log).unwrap();
    let metric = |name: &str| -> f64 {
        let line = site.shell(&format!("grep ^heliograph_archive_{name} metrics")).stdout;
        line.split_whitespace().last().map_or(0.0, |value| value.parse().unwrap())
    };
    site.send("pool");
    until("the first image", &log, || site.waiting("pool") == 0);
    for [fault, remedy] in FAULTS {
        let failures = metric("store_failures");
        site.shell(&format!("{fault}; head -c 200000 /dev/urandom | helio send - --to pool")).ok();
        until(fault, &log, || metric("store_failures") > failures + 1.0 && metric("held_up") > 0.0);
        assert_eq!(site.waiting("pool"), 1, "{fault}");
        site.shell(remedy).ok();
        until(remedy, &log, || site.waiting("pool") == 0 && metric("held_up") < 1.0);
    }
    check(&site, FAULTS.len() + 1);
    site.shell(&format!("umount -l mnt; {ARCHIVE}")).fails(10, "is not mounted");
    // A new home directory knows nothing of the drive.
    site.shell("mkdir etc; echo server:/records $PWD/mnt nfs >etc/fstab; mount --bind etc /etc").ok();
    site.shell(&format!("export HELIO_KNOWN_FOLDERS=$PWD/new; {ARCHIVE}")).fails(10, "/etc/fstab");
    site.shell("umount /etc; rmdir mnt").ok();
}

/// Each round lets one more flush pass before the cut, until the archiver ends by itself.
pub fn power_cuts(folder: &Path) {
    let site = Site::new(folder);
    Volume::format(&folder.join("drive"), DRIVE_BYTES).unwrap();
    let mount = || Volume::mount(&folder.join("drive"), &folder.join("point"), &folder.join("mnt")).unwrap();
    let cut = |volume: Volume, archiver: Option<Process>| {
        volume.drive().cut(|| false).unwrap();
        drop(archiver);
        volume.unmount().unwrap();
        mount()
    };
    let mut volume = mount();
    site.shell(&format!("helio register pool --attempts 5 --lease 1s; {CREATE}")).ok();
    for round in 1.. {
        site.send("pool");
        volume.drive().hold_flush();
        let mut archiver = Process::start(&mut site.command(ARCHIVE), &folder.join("archiver.log")).unwrap();
        let has_ended = !reaches_flush(&volume, &mut archiver, round);
        volume = cut(volume, Some(archiver));
        site.shell(ARCHIVE).ok();
        volume = cut(volume, None);
        check(&site, round);
        if has_ended {
            assert!(round > 2, "row and object need a flush each");
            break;
        }
    }
    site.shell("helio erase --archive-only --archive mnt/archive --sender camera --yes").ok();
    volume = cut(volume, None);
    check(&site, 0);
    assert_eq!(site.shell("find mnt/archive/images mnt/archive/index -type f").ok().stdout, "");
    assert_eq!(fs::read_dir(folder.join("mnt/archive/.partial")).unwrap().count(), 0);
    volume.unmount().unwrap();
}

/// Holds the flush with this number, unless the process ends before it.
fn reaches_flush(volume: &Volume, process: &mut Process, mut number: usize) -> bool {
    let began = Instant::now();
    while process.ended().unwrap().is_none() {
        assert!(began.elapsed() < PATIENCE, "the archiver hangs");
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

fn check(site: &Site, images: usize) {
    let verified = site.shell("helio archive --verify mnt/archive").ok();
    assert!(verified.stdout.starts_with(&format!("{images} image")), "{verified:?}");
}
