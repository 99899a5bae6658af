//! The network namespace in which the benchmark makes those of its nodes. It ends with its last process, so nothing stays.

use std::os::unix::process::CommandExt;
use std::process::Command;

use cluster::network::{probe, run};

use crate::failure::failed;

/// Set in the process that has the namespace.
const INSIDE: &str = "HELIO_BENCH_HAS_NETWORK";
/// Succeeds if the kernel and the programs can do all that a run needs.
const NEEDS: &str = "nsenter -V && ip link add one type veth peer name other && tc qdisc add dev one root tbf rate 1mbit burst 96k latency 1ms";
const BITS_PER_SECOND: std::ops::RangeInclusive<f64> = 1e6..=1e11;

/// `20M` or `20Mbit`. As usual for networks, the units are powers of 1000.
pub fn bits_per_second(text: &str) -> Result<u64, String> {
    let short = ["bit/s", "bit"].iter().find_map(|unit| text.strip_suffix(unit)).unwrap_or(text);
    let scaled = [('M', 1e6), ('m', 1e6), ('G', 1e9), ('g', 1e9)]
        .into_iter()
        .find_map(|(unit, factor)| Some(short.strip_suffix(unit)?.trim().parse::<f64>().ok()? * factor));
    match scaled.filter(|bits| BITS_PER_SECOND.contains(bits)) {
        Some(bits) => Ok(bits as u64),
        None => Err("give bits a second, from 1Mbit to 100Gbit, such as 20Mbit".to_owned()),
    }
}

/// Runs this program again with a network of its own. Returns only there, or with an error.
pub fn enter_namespace() -> Result<(), String> {
    let routes = std::fs::read_to_string("/proc/self/net/route").map_err(failed("/proc/self/net/route"))?;
    // The variable alone must not lead to changes in the machine's own network.
    if std::env::var_os(INSIDE).is_some() && routes.lines().count() <= 1 {
        return run("ip", &["link", "set", "lo", "up"]).map_err(|problem| problem.0);
    }
    probe(unshare(), NEEDS).map_err(|problem| {
        format!(
            "--bandwidth needs root or user namespaces, the programs of util-linux and iproute2, and a kernel with veth and \
             sch_tbf: {problem}"
        )
    })?;
    let own = std::env::current_exe().map_err(failed("own executable"))?;
    Err(failed("cannot run unshare")(unshare().arg(own).args(std::env::args_os().skip(1)).env(INSIDE, "1").exec()))
}

fn unshare() -> Command {
    let mut command = Command::new("unshare");
    // Not every user has the administrator's commands in the path.
    command.env("PATH", std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin");
    if !rustix::process::geteuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    command.arg("--net");
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bandwidth_is_in_bits_and_needs_a_unit() {
        let parsed = ["20M", "20mbit", "1.5 Gbit/s", "20", "20MB", "0M", "NaNM"].map(|text| bits_per_second(text).ok());
        assert_eq!(parsed, [Some(20_000_000), Some(20_000_000), Some(1_500_000_000), None, None, None, None]);
    }
}
