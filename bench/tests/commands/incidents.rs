//! Runs that are disturbed, or ended early.

use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;

use cluster::wait::until;
use cluster::{Cluster, NodeProcess, Setup};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::BENCH;
use crate::runs::{bench, json_of};
use cluster::timeout::LONG_TIMEOUT;

#[test]
fn election_is_reported_and_the_next_step_finds_the_new_leader() {
    let mut cluster = Cluster::start(Setup::new(BENCH)).unwrap();
    let first = cluster.wait_leader(LONG_TIMEOUT).unwrap().0;
    let other = first % 3 + 1;
    let before = cluster.status(other).unwrap();
    let [out, page] = ["out", "page"].map(|name| cluster.folder().join(name));
    let mut command = cluster::command(BENCH);
    command
        .args("commit --rate 50,51 --seconds 2 --json --html page --nodes".split(' '))
        .arg(&cluster.address(other).client);
    let mut bench =
        NodeProcess::spawn(command.current_dir(cluster.folder()).stdout(File::create(&out).unwrap())).unwrap();
    until("it measures", || cluster.status(other).is_ok_and(|now| now.applied.0 > before.applied.0 + 20));
    cluster.process(first).pause().unwrap();
    until("another node leads", || cluster.status(other).is_ok_and(|now| ![0, first].contains(&now.leader.0)));
    cluster.process(first).resume().unwrap();
    assert!(bench.wait(LONG_TIMEOUT).unwrap().unwrap().success());
    let result: Value = fs::read_to_string(out).unwrap().parse().unwrap();
    assert!(result["incidents"]["elections"][0]["reason"].is_string(), "{result:#}");
    assert_eq!(result["steps"][1]["node"], result["steps"][1]["leader"]);
    let page = fs::read_to_string(page).unwrap();
    assert!(page.contains("ELECTIONS: ") && !page.contains("via leader"), "{page}");
}

#[test]
fn failed_run_says_why_in_json() {
    let ran = cluster::run(
        cluster::command(BENCH).args(["commit", "--size", "2K", "--json"]).current_dir(std::env::temp_dir()),
    );
    let result: Value = ran.stdout.parse().unwrap();
    assert!(ran.code == 1 && result["error"].as_str().unwrap().contains("at most"), "{ran:?}");
}

#[test]
fn no_signal_leaves_a_file_or_a_process() {
    for signal in [Signal::INT, Signal::TERM, Signal::USR1] {
        let dir = tempfile::tempdir().unwrap();
        let mut command = cluster::command(BENCH);
        command.args(["failover"]).current_dir(dir.path()).env("TMPDIR", dir.path());
        let mut bench = NodeProcess::spawn(&mut command).unwrap();
        let processes = || {
            let all = fs::read_dir("/proc").unwrap().flatten();
            all.filter(|process| fs::read_link(process.path().join("cwd")).is_ok_and(|cwd| cwd == dir.path())).count()
        };
        until("its nodes run", || processes() >= 5);
        assert_ne!(fs::read_dir(dir.path()).unwrap().count(), 0);
        kill_process(Pid::from_raw(bench.id() as i32).unwrap(), signal).unwrap();
        assert_eq!(bench.wait(LONG_TIMEOUT).unwrap().unwrap().signal(), Some(signal.as_raw()));
        assert_eq!((fs::read_dir(dir.path()).unwrap().count(), processes()), (0, 0));
    }
}

#[test]
fn commits_follow_the_successor_of_a_lost_node_and_the_next_run_names_that() {
    for (via, is_frozen) in [("leader", false), ("leader", true), ("any", true)] {
        let mut cluster = Cluster::start(Setup::new(BENCH)).unwrap();
        let leader = cluster.wait_leader(LONG_TIMEOUT).unwrap().0;
        let first = if via == "leader" { leader } else { leader % 3 + 1 };
        let other = first % 3 + 1;
        let before = cluster.status(other).unwrap();
        let flags = format!("--json --nodes {},{}", cluster.address(first).client, cluster.address(other).client);
        let out = cluster.folder().join("out");
        let mut command = bench(cluster.folder(), &format!("commit --rate 30 --seconds 3 --via {via} {flags}"));
        let mut running = NodeProcess::spawn(command.stdout(File::create(&out).unwrap())).unwrap();
        until("it measures", || cluster.status(other).is_ok_and(|now| now.applied.0 > before.applied.0 + 30));
        if is_frozen {
            cluster.process(first).pause().unwrap();
            let applied = cluster.status(other).unwrap().applied.0;
            until("commits go on", || cluster.status(other).is_ok_and(|now| now.applied.0 > applied + 20));
        }
        cluster.kill(first).unwrap();
        assert!(running.wait(LONG_TIMEOUT).unwrap().unwrap().success());
        let result: Value = fs::read_to_string(out).unwrap().parse().unwrap();
        let step = &result["steps"][0];
        assert!(step["node"] == first && step["last_node"] != first, "{result:#}");
        assert_eq!(step["latency"]["count"].as_u64().unwrap() + step["unsent"].as_u64().unwrap(), 90);

        let words = format!("images --size 1K --in-flight 1 --seconds 0.1 {flags}");
        let next = json_of(&mut bench(cluster.folder(), &words));
        let reason = next["incidents"]["failures"][0]["reason"].as_str().unwrap();
        assert!(reason.starts_with(&format!("n{first} ")) && reason.contains("before the run"), "{reason}");
    }
}
