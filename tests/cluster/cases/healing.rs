//! Rotten logs. A node that was down recovers lost entries from the others and becomes a full member again by itself. A
//! running node repairs its log without a restart.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use client::{Routing, Sender};
use cluster::{Cluster, Ledger, Problem};

use crate::setup::{PATIENCE, helio, receive_and_check, register, send, three_nodes, three_nodes_with, wait_settled};

/// Changes a byte of the node's log, at `thousandths` of the used part of its last segment.
fn rot(cluster: &Cluster, number: u64, thousandths: usize) {
    let mut segments: Vec<_> = fs::read_dir(cluster.data_path(number).join("log"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "seg"))
        .collect();
    segments.sort();
    let used = |path: &std::path::PathBuf| fs::read(path).unwrap().iter().rposition(|&byte| byte != 0).unwrap_or(0);
    let (path, end) = segments.iter().map(|path| (path, used(path))).rfind(|&(_, end)| end > 4096).unwrap();
    let aim = 4096 + (end - 4096) * thousandths / 1000;
    // A zero may be the padding after an entry, which nobody reads.
    let at = aim + fs::read(path).unwrap()[aim..].iter().position(|&byte| byte != 0).unwrap();
    let file = OpenOptions::new().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at as u64).unwrap();
    // Unlike a flip, a second call does not undo this.
    file.write_all_at(&[byte[0].wrapping_add(4)], at as u64).unwrap();
}

fn sender(cluster: &Cluster) -> Sender {
    Sender::connect(cluster.options(Routing::Any, PATIENCE), "camera").unwrap()
}

#[test]
fn a_node_with_a_rotten_log_heals_and_is_needed_for_the_next_majority() {
    let mut cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    // In the middle, where later entries prove the loss; and in the last round, where only its identifier does.
    for (round, thousandths) in [(1, 500), (2, 999)] {
        for image in 0..20 {
            send(&sender(&cluster), &mut ledger, &format!("before-{round}-{image}"), &["gallery"], 2000);
        }
        let (victim, other) = (2, 3);
        cluster.kill(victim).unwrap();
        let data = cluster.data_path(victim).to_str().unwrap().to_owned();
        let before = helio("", &["log", "verify", &data]);
        assert!(matches!(before.code, 0 | 11 | 12), "a kill leaves no rot: {before:?}");
        rot(&cluster, victim, thousandths);
        let after = helio("", &["log", "verify", &data, "--json"]);
        let said: serde_json::Value = serde_json::from_str(&after.stdout).unwrap();
        assert!(
            matches!((after.code, said["judgement"].as_str()), (13, Some("rot")) | (12, Some("uncertain"))),
            "{after:?}"
        );
        assert!(said["next_start"].as_str().unwrap().contains("recover the lost ones from the others"), "{after:?}");
        cluster.start_node(victim).unwrap();
        cluster.wait_ready(PATIENCE).unwrap();
        assert!(cluster.log_tail(victim, 200).contains("the log lost entries"), "{}", cluster.log_tail(victim, 200));
        let healed = |cluster: &mut Cluster| match cluster.status(victim)? {
            status if status.healing => Err(Problem(format!("{status:?}"))),
            _ => Ok(()),
        };
        cluster.wait_for("the log to be whole again", PATIENCE, healed).unwrap();
        cluster.kill(other).unwrap();
        for image in 0..5 {
            send(&sender(&cluster), &mut ledger, &format!("without-{round}-{image}"), &["gallery"], 2000);
        }
        cluster.start_node(other).unwrap();
        cluster.wait_ready(PATIENCE).unwrap();
    }
    receive_and_check(&cluster, &ledger, "gallery");
    cluster.check_alive().unwrap();
}

#[test]
fn a_leader_whose_log_rots_while_it_runs_hands_over_and_has_nothing_to_heal_afterwards() {
    let mut cluster = three_nodes_with(&["scrub_seconds = 1"]);
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    for image in 0..20 {
        send(&sender(&cluster), &mut ledger, &format!("before-{image}"), &["gallery"], 2000);
    }
    let victim = cluster.wait_leader(PATIENCE).unwrap().0;
    rot(&cluster, victim, 500);
    let hands_over = |cluster: &mut Cluster| match cluster.status(victim)? {
        status if status.leader.0 == victim || status.leader.0 == 0 => Err(Problem(format!("{status:?}"))),
        _ => Ok(()),
    };
    cluster.wait_for("another node to lead", PATIENCE, hands_over).unwrap();
    for image in 0..20 {
        send(&sender(&cluster), &mut ledger, &format!("afterwards-{image}"), &["gallery"], 2000);
    }
    let is_whole = |cluster: &mut Cluster| {
        let tail = cluster.log_tail(victim, 200);
        if tail.contains("the corrupt part of the log was deleted") { Ok(()) } else { Err(Problem(tail)) }
    };
    cluster.wait_for("the log to be whole again", PATIENCE, is_whole).unwrap();
    cluster.stop(victim).unwrap();
    helio("", &["log", "verify", cluster.data_path(victim).to_str().unwrap()]).ok();
    cluster.start_node(victim).unwrap();
    cluster.wait_ready(PATIENCE).unwrap();
    assert!(!cluster.log_tail(victim, 200).contains("the log lost entries"));
    receive_and_check(&cluster, &ledger, "gallery");
    cluster.check_alive().unwrap();
}

#[test]
fn status_reports_rot_at_the_end_of_a_running_log_until_more_entries_follow() {
    let mut cluster = three_nodes_with(&["scrub_seconds = 1"]);
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    for image in 0..20 {
        send(&sender(&cluster), &mut ledger, &format!("before-{image}"), &["gallery"], 2000);
    }
    let leader = cluster.wait_leader(PATIENCE).unwrap().0;
    let victim = cluster.numbers().into_iter().find(|number| *number != leader).unwrap();
    let nodes = cluster.client_addresses().join(",");
    // On a busy machine the leader probes the disks. Such an entry writes the damaged block again, or lets the node replace its log
    // at once. So each try damages a new last entry.
    let mut tries: Vec<Instant> = Vec::new();
    let tells = |cluster: &mut Cluster| {
        if !cluster.status(victim)?.log_rotten && tries.last().is_none_or(|at| at.elapsed() > Duration::from_secs(5)) {
            send(&sender(cluster), &mut ledger, &format!("try-{}", tries.len()), &["gallery"], 2000);
            wait_settled(cluster);
            rot(cluster, victim, 999);
            tries.push(Instant::now());
        }
        let before = cluster.status(victim)?;
        let shown = helio(&nodes, &["status"]).stdout;
        let told: serde_json::Value = serde_json::from_str(&helio(&nodes, &["status", "--json"]).stdout).unwrap();
        let status = cluster.status(victim)?;
        let is_shown = shown.matches("follower, rot").count() == 1;
        if status.log_rotten && status.last == before.last && is_shown { Ok(told) } else { Err(Problem(shown)) }
    };
    let told = cluster.wait_for("the node to report the rot", PATIENCE, tells).unwrap();
    let rotten: Vec<u64> = (told["nodes"].as_array().unwrap().iter())
        .filter(|node| node["log_rotten"] == true)
        .map(|node| node["node"].as_u64().unwrap())
        .collect();
    assert_eq!(rotten, [victim], "{told:#}");
    for image in 0..20 {
        send(&sender(&cluster), &mut ledger, &format!("afterwards-{image}"), &["gallery"], 2000);
    }
    let is_mended = |cluster: &mut Cluster| match cluster.status(victim)? {
        status if status.log_rotten => Err(Problem(format!("{status:?}"))),
        _ => Ok(()),
    };
    cluster.wait_for("the node to replace the rot", PATIENCE, is_mended).unwrap();
    receive_and_check(&cluster, &ledger, "gallery");
    cluster.check_alive().unwrap();
}

#[test]
fn a_log_restored_from_an_old_copy_is_healed_while_a_leader_remembers() {
    let mut cluster = three_nodes();
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    for image in 0..10 {
        send(&sender(&cluster), &mut ledger, &format!("before-{image}"), &["gallery"], 2000);
    }
    wait_settled(&mut cluster);
    let leader = cluster.wait_leader(PATIENCE).unwrap().0;
    let (victim, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.stop(victim).unwrap();
    let (log, copy) = (cluster.data_path(victim).join("log"), cluster.folder().join("copy"));
    let put = |from: &std::path::Path, to: &std::path::Path| {
        fs::create_dir_all(to).unwrap();
        for file in fs::read_dir(from).unwrap().map(|entry| entry.unwrap().path()) {
            fs::copy(&file, to.join(file.file_name().unwrap())).unwrap();
        }
    };
    put(&log, &copy);
    cluster.start_node(victim).unwrap();
    cluster.wait_ready(PATIENCE).unwrap();
    for image in 0..10 {
        send(&sender(&cluster), &mut ledger, &format!("after-{image}"), &["gallery"], 2000);
    }
    wait_settled(&mut cluster);
    cluster.stop(victim).unwrap();
    fs::remove_dir_all(&log).unwrap();
    put(&copy, &log);
    cluster.start_node(victim).unwrap();
    let told = |cluster: &mut Cluster| match cluster.log_tail(victim, 200) {
        text if text.contains("the log has everything again") => Ok(text),
        text => Err(Problem(text)),
    };
    let text = cluster.wait_for("the log to be whole again", PATIENCE, told).unwrap();
    assert!(text.contains("entries that this node had acknowledged"), "{text}");
    cluster.kill(other).unwrap();
    for image in 0..5 {
        send(&sender(&cluster), &mut ledger, &format!("needed-{image}"), &["gallery"], 2000);
    }
    cluster.start_node(other).unwrap();
    cluster.wait_ready(PATIENCE).unwrap();
    receive_and_check(&cluster, &ledger, "gallery");
    cluster.check_alive().unwrap();
}
