//! `helio` as process 1 of a namespace, as in a container.

use std::fs;
use std::path::Path;

use cluster::nodes::NodeLocation;
use cluster::{Cluster, NodeProcess, Setup};
use rustix::process::{Pid, Signal, kill_process};

use crate::receiver_fixture::Fixture;
use crate::setup::{TIMEOUT, shaped};
use crate::until;

pub const FILESYSTEM_BYTES: u64 = 64 << 20;

const ALONE: &str = "exec unshare --pid --fork --mount-proc --kill-child helio";

/// The children of a process, zombies too.
fn children(pid: u32) -> Vec<u32> {
    let child = |stat: String| {
        let parent = stat.rsplit_once(") ")?.1.split(' ').nth(1)?;
        stat.split(' ').next()?.parse().ok().filter(|_| parent == pid.to_string())
    };
    let processes = fs::read_dir("/proc").unwrap().flatten();
    processes.filter_map(|process| fs::read_to_string(process.path().join("stat")).ok()).filter_map(child).collect()
}

pub fn run(folder: &Path) {
    let fixture = Fixture::new(folder);
    assert_eq!(fixture.shell(&format!("{ALONE} list --no-such-flag")).code, 2);

    // Each job leaves an orphan.
    let mut command = fixture.command(&format!("{ALONE} work pool --follow -- sh -c 'sleep 0.1 &'"));
    let log = folder.join("worker.txt");
    let mut worker = NodeProcess::start(&mut command, &log).unwrap();
    for _ in 0..3 {
        fixture.send("pool");
    }
    until("all jobs are done", &log, || fixture.waiting("pool") == 0);
    let first = children(worker.id())[0];
    until("the orphans are collected", &log, || children(first).len() == 1);

    kill_process(Pid::from_raw(first as i32).unwrap(), Signal::TERM).unwrap();
    assert_eq!(worker.wait(TIMEOUT).unwrap().unwrap().code(), Some(0));
}

pub fn frozen_node(_: &Path) {
    let prefix = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"].map(str::to_owned).to_vec();
    let locations = vec![NodeLocation { prefix, ..NodeLocation::default() }];
    let mut cluster = Cluster::start(Setup { nodes: 1, locations, ..shaped() }).unwrap();
    let first = children(cluster.process(1).id())[0];
    for (process, signal) in [(children(first)[0], Signal::STOP), (first, Signal::TERM)] {
        kill_process(Pid::from_raw(process as i32).unwrap(), signal).unwrap();
    }
    assert_eq!(cluster.process(1).wait(TIMEOUT).unwrap().unwrap().code(), Some(137));
}

pub fn echo(folder: &Path) {
    let fixture = Fixture::new(folder);
    let mut command = fixture.command(&format!("{ALONE} work pool --follow -- sh -c 'touch began; sleep 2'"));
    let log = folder.join("worker.txt");
    let mut worker = NodeProcess::start(&mut command, &log).unwrap();
    fixture.send("pool");
    until("the job runs", &log, || folder.join("began").exists());
    let first = children(worker.id())[0];
    for process in [children(first)[0], first] {
        kill_process(Pid::from_raw(process as i32).unwrap(), Signal::TERM).unwrap();
        // Two signals that are pending together would count as one anyway.
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    assert_eq!(worker.wait(TIMEOUT).unwrap().unwrap().code(), Some(0));
    assert_eq!(fixture.waiting("pool"), 0);
}
