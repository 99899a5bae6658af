//! Hosts that restrict locked memory or io_uring.

use std::process::Command;

use cluster::{Cluster, NodeProcess, Setup};
use rustix::io::Errno;

use crate::setup::{HELIO, TIMEOUT, run, shaped};

const IO_URING_SETUP: u32 = 425;
const IO_URING_ENTER: u32 = 426;
const IO_URING_REGISTER: u32 = 427;

/// The subject is the start of one process.
fn stopped_node() -> Cluster {
    Cluster::prepare(Setup { nodes: 1, ..shaped() }).unwrap()
}

/// The node and the doctor, each after these words for a shell.
fn commands(cluster: &Cluster, prefix: &str) -> [Command; 2] {
    let [mut node, mut doctor] = ["sh"; 2].map(cluster::command);
    for command in [&mut node, &mut doctor] {
        command.args(["-c", &format!("{prefix} \"$@\""), "sh", HELIO]).current_dir(cluster.folder());
    }
    node.args(cluster.command(1).get_args());
    doctor.args(["doctor", "--data"]).arg(cluster.folder().join("new"));
    [node, doctor]
}

fn check_refusal(cluster: &Cluster, prefix: &str, remedy: &str) {
    for mut command in commands(cluster, &format!("{prefix} timeout {}", TIMEOUT.as_secs())) {
        // A node of the tests ends when its standard input closes.
        let (input, _open) = std::io::pipe().unwrap();
        command.stdin(input);
        let ran = run(command);
        assert!(ran.code == 7 && (ran.stdout.contains(remedy) || ran.stderr.contains(remedy)), "{prefix}: {ran:?}");
    }
}

#[test]
fn soft_limit_of_locked_memory_is_raised_and_a_hard_one_gets_its_remedy() {
    let cluster = stopped_node();
    check_refusal(&cluster, "ulimit -l 64 &&", "--ulimit memlock=");
    let [mut node, doctor] = commands(&cluster, "ulimit -S -l 64 && exec");
    run(doctor).ok();
    let _node = NodeProcess::start(&mut node, &cluster.folder().join("node.txt")).unwrap();
    cluster.client().register("gallery").unwrap();
}

#[test]
fn node_adds_no_cores_that_its_locked_memory_could_not_start() {
    let mut cluster = Cluster::start(Setup { nodes: 1, cores: 1, ..shaped() }).unwrap();
    cluster.stop(1).unwrap();
    let [mut node, _] = commands(&cluster, &format!("ulimit -l 512 && timeout {}", TIMEOUT.as_secs()));
    let (input, _open) = std::io::pipe().unwrap();
    node.args(["--cores", "12"]).stdin(input);
    let ran = run(node);
    assert!(ran.code == 7 && ran.stderr.contains("no cores are added"), "{ran:?}");
    cluster.bring_up(1, &[]);
}

#[test]
fn each_refusal_of_io_uring_gets_its_own_remedy() {
    let cluster = stopped_node();
    std::fs::write(cluster.folder().join("deny.c"), include_str!("deny.c")).unwrap();
    let mut compiler = Command::new("cc");
    compiler.args(["-o", "deny", "deny.c"]).current_dir(cluster.folder());
    run(compiler).ok();
    for (call, error, remedy) in [
        (IO_URING_SETUP, Errno::PERM, "seccomp filter denies"),
        (IO_URING_ENTER, Errno::PERM, "seccomp filter denies"),
        (IO_URING_REGISTER, Errno::PERM, "seccomp filter denies"),
        (IO_URING_SETUP, Errno::NOSYS, "seccomp filter probably hides"),
        (IO_URING_SETUP, Errno::ACCESS, "SELinux"),
        (IO_URING_SETUP, Errno::NOMEM, "locked memory allowed"),
        (IO_URING_SETUP, Errno::MFILE, "no file descriptor"),
    ] {
        check_refusal(&cluster, &format!("./deny {call} {}", error.raw_os_error()), remedy);
    }
}
