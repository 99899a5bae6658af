//! Erased images leave the files of the nodes, and no other image does.

use std::fs;
use std::process::Command;

use cluster::{Cluster, Setup};

use crate::setup::{shaped, start};

/// Images that share a write, and one of several chunks.
const REPEATS: [usize; 4] = [1, 300, 20, 100_000];

/// Its images consist of this text.
fn pixels(customer: &str) -> String {
    format!("pixels-of-{customer}\n")
}

/// Sends the images of the customers in turns, so that they are neighbours.
fn send(cluster: &Cluster, customers: &[&str], receivers: &str) {
    let folder = tempfile::tempdir().unwrap();
    for (number, repeats) in REPEATS.into_iter().enumerate() {
        for customer in customers {
            let path = folder.path().join(format!("{number}-{customer}"));
            fs::write(&path, pixels(customer).repeat(repeats)).unwrap();
            cluster.helio(&format!("send {} --label customer={customer} --to {receivers}", path.display())).ok();
        }
    }
}

fn has_bytes_of(cluster: &Cluster, number: u64, customer: &str) -> bool {
    let mut grep = Command::new("grep");
    grep.env("LC_ALL", "C").args(["-rqF", "--include=*.chk", pixels(customer).trim_end()]);
    let ran = cluster::run(grep.args(cluster.drive_paths(number)));
    assert!(ran.code < 2, "{ran:?}");
    ran.code == 0
}

fn wait_overwritten(cluster: &mut Cluster, customer: &str) {
    let having = |cluster: &Cluster| {
        Vec::from_iter(cluster.running().into_iter().filter(|number| has_bytes_of(cluster, *number, customer)))
    };
    cluster.until("the erased bytes are overwritten", having, Vec::is_empty);
}

/// Every node has all that it should have, and the inbox gives out the images of this customer.
fn check_intact(cluster: &mut Cluster, receiver: &str, customer: &str) {
    let out = tempfile::tempdir().unwrap();
    let saving = format!("--layout {{path}} --out {}", out.path().display());
    cluster.helio(&format!("find {receiver} --label customer={customer} {saving}")).ok();
    for (number, repeats) in REPEATS.into_iter().enumerate() {
        let found = fs::read_to_string(out.path().join(format!("{number}-{customer}"))).unwrap();
        assert!(found == pixels(customer).repeat(repeats), "image {number}");
    }
    cluster.stop_all().unwrap();
    for number in cluster.numbers() {
        let mut verify = cluster.helio_command(["log", "verify", "--images"]);
        verify.arg(cluster.data_path(number));
        cluster.drive_paths(number).iter().skip(1).for_each(|drive| _ = verify.arg("--drive").arg(drive));
        cluster::run(verify).ok();
    }
}

#[test]
fn erased_bytes_leave_running_nodes_and_one_that_was_down() {
    let setup = Setup { nodes: 3, has_history: true, ..shaped() };
    let mut cluster = start(setup, &["scrub_seconds = 1"]);
    cluster.helio("register records --pool").ok();
    send(&cluster, &["acme", "bolt"], "records");
    let away = (1..=3).find(|number| has_bytes_of(&cluster, *number, "acme")).unwrap();
    cluster.kill(away).unwrap();
    cluster.helio("erase --everywhere --label customer=acme --yes").ok();
    wait_overwritten(&mut cluster, "acme");
    assert!(has_bytes_of(&cluster, away, "acme"));
    cluster.bring_up(away, &[]);
    wait_overwritten(&mut cluster, "acme");
    cluster.until("all is healthy", |cluster| cluster.helio("status"), |ran| ran.code == 0);
    check_intact(&mut cluster, "records", "bolt");
}

/// The images of `gone` were freed earlier, as a copy is that has moved to another node.
#[test]
fn free_blocks_are_overwritten_although_the_node_is_killed_after_the_erasure() {
    let mut cluster = start(Setup { nodes: 1, has_history: true, ..shaped() }, &[]);
    ["records", "bin"].into_iter().for_each(|name| _ = cluster.helio(&format!("register {name}")).ok());
    send(&cluster, &["acme", "bolt"], "records");
    send(&cluster, &["gone"], "bin");
    cluster.helio("drop bin 4 --yes").ok();
    assert!(has_bytes_of(&cluster, 1, "gone"), "only an erasure overwrites");
    cluster.helio("erase --everywhere --label customer=acme --yes").ok();
    cluster.kill(1).unwrap();
    cluster.bring_up(1, &[]);
    for customer in ["acme", "gone"] {
        wait_overwritten(&mut cluster, customer);
    }
    check_intact(&mut cluster, "records", "bolt");
}
