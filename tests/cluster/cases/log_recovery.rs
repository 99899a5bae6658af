//! Corrupt logs. A node that was down recovers lost entries from the others and becomes a full member again by itself. A
//! running node repairs its log without a restart.

use std::fs::{self};
use std::time::{Duration, Instant};

use cluster::files::{change_byte, files_with};
use cluster::{Cluster, Ledger, Problem};
use heliograph::Routing;

use crate::setup::{
    TIMEOUT, helio, receive_and_check, register, send, send_many, three_nodes, three_nodes_with, wait_settled,
};

/// Changes a byte of the node's log, at `thousandths` of the used part of its last segment.
fn corrupt(cluster: &Cluster, number: u64, thousandths: usize) {
    let segments = files_with(&cluster.data_path(number).join("log"), "seg");
    let used = |path: &std::path::PathBuf| fs::read(path).unwrap().iter().rposition(|&byte| byte != 0).unwrap_or(0);
    let (path, end) = segments.iter().map(|path| (path, used(path))).rfind(|&(_, end)| end > 4096).unwrap();
    let aim = 4096 + (end - 4096) * thousandths / 1000;
    // A zero may be the padding after an entry, which nobody reads.
    let at = aim + fs::read(path).unwrap()[aim..].iter().position(|&byte| byte != 0).unwrap();
    // Unlike a flip, a second call does not undo this.
    change_byte(path, at as u64, |byte| byte.wrapping_add(4));
}

#[test]
fn node_with_a_corrupt_log_repairs_it_and_is_needed_for_the_next_majority() {
    let mut cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    // In the middle, where later entries prove the loss; and in the last round, where only its identifier does.
    for (round, thousandths) in [(1, 500), (2, 999)] {
        send_many(&cluster, &mut ledger, &format!("before-{round}"), 20, 2000);
        let victim = 2;
        let other = 3;
        // Damage in a round that the kill interrupts would rightly count as a torn write.
        wait_settled(&mut cluster);
        cluster.kill(victim).unwrap();
        let data = cluster.data_path(victim).to_str().unwrap().to_owned();
        let before = helio("", &["log", "verify", &data]);
        assert!(matches!(before.code, 0 | 11 | 12), "a kill leaves no rot: {before:?}");
        corrupt(&cluster, victim, thousandths);
        let after = helio("", &["log", "verify", &data, "--json"]);
        let said: serde_json::Value = serde_json::from_str(&after.stdout).unwrap();
        assert!(
            matches!((after.code, said["judgement"].as_str()), (13, Some("rot")) | (12, Some("uncertain"))),
            "{after:?}"
        );
        assert!(said["next_start"].as_str().unwrap().contains("recover the lost ones from the others"), "{after:?}");
        cluster.bring_up(victim, &[]);
        assert!(cluster.log_tail(victim, 200).contains("the log lost entries"), "{}", cluster.log_tail(victim, 200));
        cluster.until_status(victim, "the log to be whole again", |status| !status.is_repairing_log);
        cluster.kill(other).unwrap();
        send_many(&cluster, &mut ledger, &format!("without-{round}"), 5, 2000);
        cluster.bring_up(other, &[]);
    }
    receive_and_check(&cluster, &ledger, "gallery");
    cluster.check_alive().unwrap();
}

#[test]
fn a_leader_whose_log_rots_while_it_runs_hands_over_and_has_nothing_to_heal_afterwards() {
    let mut cluster = three_nodes_with(&["scrub_seconds = 1"]);
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    send_many(&cluster, &mut ledger, "before", 20, 2000);
    let victim = cluster.wait_leader(TIMEOUT).unwrap().0;
    corrupt(&cluster, victim, 500);
    cluster.until_status(victim, "another node to lead", |status| status.leader.0 != victim && status.leader.0 != 0);
    send_many(&cluster, &mut ledger, "afterwards", 20, 2000);
    cluster.until_logged(victim, "the corrupt part of the log was deleted");
    cluster.stop(victim).unwrap();
    helio("", &["log", "verify", cluster.data_path(victim).to_str().unwrap()]).ok();
    cluster.bring_up(victim, &[]);
    assert!(!cluster.log_tail(victim, 200).contains("the log lost entries"));
    receive_and_check(&cluster, &ledger, "gallery");
    cluster.check_alive().unwrap();
}

#[test]
fn status_reports_corruption_at_the_end_of_a_running_log_until_more_entries_follow() {
    let mut cluster = three_nodes_with(&["scrub_seconds = 1"]);
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    send_many(&cluster, &mut ledger, "before", 20, 2000);
    let leader = cluster.wait_leader(TIMEOUT).unwrap().0;
    let victim = cluster.numbers().into_iter().find(|number| *number != leader).unwrap();
    let nodes = cluster.client_addresses().join(",");
    // On a busy machine the leader probes the disks. Such an entry writes the damaged block again, or lets the node replace its log
    // at once. So each try damages a new last entry.
    let mut tries: Vec<Instant> = Vec::new();
    let tells = |cluster: &mut Cluster| {
        if !cluster.status(victim)?.is_log_corrupt
            && tries.last().is_none_or(|at| at.elapsed() > Duration::from_secs(5))
        {
            send(&cluster.camera(Routing::Any), &mut ledger, &format!("try-{}", tries.len()), &["gallery"], 2000);
            wait_settled(cluster);
            corrupt(cluster, victim, 999);
            tries.push(Instant::now());
        }
        let before = cluster.status(victim)?;
        let shown = helio(&nodes, &["status"]).stdout;
        let report: serde_json::Value = serde_json::from_str(&helio(&nodes, &["status", "--json"]).stdout).unwrap();
        let status = cluster.status(victim)?;
        let is_shown = shown.matches("follower, rot").count() == 1;
        if status.is_log_corrupt && status.last == before.last && is_shown { Ok(report) } else { Err(Problem(shown)) }
    };
    let report = cluster.wait_for("the node to report the rot", TIMEOUT, tells).unwrap();
    let corrupt_nodes: Vec<u64> = (report["nodes"].as_array().unwrap().iter())
        .filter(|node| node["log_rotten"] == true)
        .map(|node| node["node"].as_u64().unwrap())
        .collect();
    assert_eq!(corrupt_nodes, [victim], "{report:#}");
    send_many(&cluster, &mut ledger, "afterwards", 20, 2000);
    cluster.until_status(victim, "the node to replace the rot", |status| !status.is_log_corrupt);
    receive_and_check(&cluster, &ledger, "gallery");
    cluster.check_alive().unwrap();
}

#[test]
fn a_log_restored_from_an_old_copy_is_healed_while_a_leader_remembers() {
    let mut cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    send_many(&cluster, &mut ledger, "before", 10, 2000);
    wait_settled(&mut cluster);
    let leader = cluster.wait_leader(TIMEOUT).unwrap().0;
    let victim = leader % 3 + 1;
    let other = (leader + 1) % 3 + 1;
    cluster.stop(victim).unwrap();
    let log = cluster.data_path(victim).join("log");
    let copy = cluster.folder().join("copy");
    let put = |from: &std::path::Path, to: &std::path::Path| {
        fs::create_dir_all(to).unwrap();
        for file in fs::read_dir(from).unwrap().map(|entry| entry.unwrap().path()) {
            fs::copy(&file, to.join(file.file_name().unwrap())).unwrap();
        }
    };
    put(&log, &copy);
    cluster.bring_up(victim, &[]);
    send_many(&cluster, &mut ledger, "after", 10, 2000);
    wait_settled(&mut cluster);
    cluster.stop(victim).unwrap();
    fs::remove_dir_all(&log).unwrap();
    put(&copy, &log);
    cluster.start_node(victim).unwrap();
    let text = cluster.until_logged(victim, "the log has everything again");
    assert!(text.contains("entries that this node had acknowledged"), "{text}");
    cluster.kill(other).unwrap();
    send_many(&cluster, &mut ledger, "needed", 5, 2000);
    cluster.bring_up(other, &[]);
    receive_and_check(&cluster, &ledger, "gallery");
    cluster.check_alive().unwrap();
}
