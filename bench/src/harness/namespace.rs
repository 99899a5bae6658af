//! Re-executes this program in a new namespace. A namespace ends with its last process, so no mount or network stays.

use std::os::unix::process::CommandExt;
use std::process::Command;

use cluster::network::{probe, run};

use crate::failure::{BenchError, failed};

/// The flags of `unshare` that need no root.
pub const AS_USER: [&str; 2] = ["--user", "--map-root-user"];
/// Set in the process that has the namespace.
const INSIDE: &str = "HELIO_BENCH_HAS_NAMESPACE";
/// Succeeds if the kernel and the programs can do all that a run needs.
const NEEDS: &str = "nsenter -V && ip link add one type veth peer name other && tc qdisc add dev one root tbf rate 1mbit burst 96k latency 1ms";

/// Re-executes this program in a mount namespace. Returns only inside it, or with an error.
pub fn enter_mounts(flags: &[&str]) -> Result<(), BenchError> {
    if std::env::var_os(INSIDE).is_some() {
        return Ok(());
    }
    run("unshare", &[flags, &["--mount", "true"]].concat()).map_err(BenchError::from_cause)?;
    run_again(Command::new("unshare").args(flags).arg("--mount"))
}

/// Re-executes this program in a network namespace. Returns only inside it, or with an error.
pub fn enter_network() -> Result<(), BenchError> {
    let routes = std::fs::read_to_string("/proc/self/net/route").map_err(failed("/proc/self/net/route"))?;
    // The variable alone must not lead to changes in the machine's own network.
    if std::env::var_os(INSIDE).is_some() && routes.lines().count() <= 1 {
        return run("ip", &["link", "set", "lo", "up"]).map_err(BenchError::from_cause);
    }
    probe(unshare(), NEEDS).map_err(|problem| {
        format!(
            "--bandwidth needs root or user namespaces, the programs of util-linux and iproute2, and a kernel with veth and \
             sch_tbf: {problem}"
        )
    })?;
    run_again(&mut unshare())
}

fn run_again(unshare: &mut Command) -> Result<(), BenchError> {
    let own = std::env::current_exe().map_err(failed("own executable"))?;
    Err(failed("cannot run unshare")(unshare.arg(own).args(std::env::args_os().skip(1)).env(INSIDE, "1").exec()))
}

fn unshare() -> Command {
    let mut command = Command::new("unshare");
    // Not every user has the administrator's commands in the path.
    command.env("PATH", std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin");
    if !rustix::process::geteuid().is_root() {
        command.args(AS_USER);
    }
    command.arg("--net");
    command
}
