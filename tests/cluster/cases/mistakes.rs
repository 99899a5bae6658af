//! Mistakes that everybody makes once: a volume that is not mounted, a forgotten list of members, a wrong address.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use cluster::address::{free_ports, own_address};
use cluster::wait::soon;
use cluster::{Cluster, NodeProcess, Setup, node_arguments};

use crate::setup::{HELIO, Ran, TIMEOUT, helio, run, shape, shaped};

/// A command for a small node at free ports, with its client address. As in a first trial, it has no key and one drive.
fn node(id: &str, data: &Path, more: &[&str]) -> (Command, String) {
    let ip = own_address();
    let ports = free_ports(ip, 2).unwrap();
    let client = format!("{ip}:{}", ports[0]);
    let peer = format!("{ip}:{}", ports[1]);
    let mut command = cluster::command(HELIO);
    command.args(node_arguments(id, shape().cores, data)).args(["--segment-bytes", "1M"]);
    command.args(["--client", &client, "--peer", &peer]).args(more);
    (command, client)
}

/// Starts a node, waits until it serves, stops it, and returns its log.
fn serves(id: &str, data: &Path, more: &[&str], folder: &Path) -> String {
    let (mut command, client) = node(id, data, more);
    let log = folder.join("log");
    let _ = fs::remove_file(&log);
    let mut process = NodeProcess::start(command.arg("--exit-with-parent"), &log).unwrap();
    let is_over = soon(|| helio(&client, &["status"]).code == 0 || process.ended().unwrap().is_some());
    assert!(is_over && process.ended().unwrap().is_none(), "{}", fs::read_to_string(&log).unwrap());
    process.terminate().unwrap();
    assert!(process.wait(TIMEOUT).unwrap().unwrap().success());
    cluster::discards::check(&log).unwrap();
    fs::read_to_string(&log).unwrap()
}

#[test]
fn an_empty_directory_becomes_a_new_node_only_with_new() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("volume");
    fs::create_dir(&data).unwrap();
    run(node("1", &data, &[]).0)
        .fails(5, "is empty: if its volume is not mounted, mount it; for a new node or disk, add --new");
    assert_eq!(fs::read_dir(&data).unwrap().count(), 0);
    // A new filesystem is empty, too.
    fs::create_dir(data.join("lost+found")).unwrap();
    run(node("1", &data, &[]).0).fails(5, "--new");
    let log = serves("1", &data, &["--new"], folder.path());
    assert!(log.contains("formed a new cluster"), "{log}");
    // From now on the directory is in use, with and without `--new`.
    for more in [&[][..], &["--new"]] {
        let log = serves("1", &data, more, folder.path());
        assert!(
            !log.contains("formed a new cluster") && log.contains("--new has no effect") != more.is_empty(),
            "{log}"
        );
    }
    // Nothing is made if the parent directories are missing, too.
    run(node("1", &folder.path().join("mnt/disk1/data"), &[]).0).fails(5, "mnt/disk1: does not exist");
    assert!(!folder.path().join("mnt").exists());
}

#[test]
fn a_node_that_is_alone_says_so_and_only_node_1_may_be() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("d");
    run(node("2", &data, &[]).0).fails(2, "--member");
    assert!(!data.exists());
    let log = serves("1", &data, &[], folder.path());
    for part in ["this node forms a new cluster of its own", "--member", data.to_str().unwrap()] {
        assert!(log.contains(part), "expected {part}: {log}");
    }
}

#[test]
fn a_node_that_formed_a_cluster_of_its_own_is_named_in_both_logs() {
    let mut cluster = Cluster::prepare(Setup { nodes: 3, ..shaped() }).unwrap();
    // Node 1 was started without the list of members.
    let config = fs::read_to_string(cluster.config_path(1)).unwrap();
    fs::write(cluster.config_path(1), config.split("[[members]]").next().unwrap()).unwrap();
    cluster.start_node(1).unwrap();
    cluster.wait_for("node 1 is alone", TIMEOUT, |cluster| cluster.status(1)).unwrap();
    cluster.start_node(2).unwrap();
    for number in [1, 2] {
        let part = "of which n2 is not a member. If n1 formed it by mistake, stop n1, delete its data directory";
        cluster.until_logged(number, part);
    }
}

#[test]
fn a_malformed_address_is_an_error_at_once() {
    for address in
        ["localhost", "7400", "127.0.0.1:74000", ":7400", "http://127.0.0.1:7400", "127.0.0.1:7400/", "a b:1"]
    {
        for command in
            [&["status"][..], &["register", "gallery"], &["send", HELIO, "--to", "gallery"], &["inbox", "x"], &["list"]]
        {
            let since = Instant::now();
            let ran = helio("", &[command, &["--nodes", address]].concat()).fails(2, "host:port");
            assert!(ran.stderr.contains(address) && since.elapsed() < Duration::from_secs(5), "{ran:?}");
        }
    }
}

#[test]
fn an_unreachable_node_is_reported_at_once_and_tried_again() {
    let folder = tempfile::tempdir().unwrap();
    let (mut command, client) = node("1", &folder.path().join("d"), &[]);
    let mut register = cluster::command(HELIO);
    register.args(["register", "gallery", "--timeout", "50", "--nodes", &client]);
    let since = Instant::now();
    let mut child = register.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(child.stderr.take().unwrap()).read_line(&mut line).unwrap();
    assert!(since.elapsed() < Duration::from_secs(5), "{:?}", since.elapsed());
    assert!(line.contains(&client) && line.contains("refused") && line.contains("trying again for "), "{line}");
    let _node = NodeProcess::start(command.arg("--exit-with-parent"), &folder.path().join("log")).unwrap();
    assert!(child.wait().unwrap().success());
}

#[test]
fn status_fails_if_its_nodes_belong_to_different_clusters() {
    // No key is admitted by two clusters.
    let clusters = [(); 2].map(|()| Cluster::start(Setup { makes_keys: false, ..shaped() }).unwrap());
    let nodes = clusters.each_ref().map(|cluster| cluster.address(1).client.clone()).join(",");
    helio(&nodes, &["status"]).fails(3, "different clusters");
}

/// Runs `helio doctor` with a configuration for the node 1 of `cluster`, in which `changes` replace or add keys.
fn doctor(cluster: &Cluster, changes: &[(&str, &str)]) -> Ran {
    let text = fs::read_to_string(cluster.config_path(1)).unwrap();
    let keys = text.lines().take_while(|line| *line != "[[members]]");
    let kept = keys.filter(|line| !changes.iter().any(|(key, _)| line.starts_with(&format!("{key} ="))));
    let lines: Vec<String> =
        kept.map(str::to_owned).chain(changes.iter().map(|(key, value)| format!("{key} = {value}"))).collect();
    let config = cluster.folder().join("doctor.toml");
    fs::write(&config, lines.join("\n")).unwrap();
    helio("", &["doctor", "--config", config.to_str().unwrap()])
}

/// The resolver refuses a label of this length without asking anybody.
fn unresolvable() -> String {
    format!("{}:7400", "x".repeat(64))
}

#[test]
fn doctor_finds_in_a_configuration_what_would_keep_its_node_from_starting() {
    // The configurations under test have no list of members.
    let mut cluster = Cluster::start(Setup { nodes: 1, ..shaped() }).unwrap();
    // The node that runs has the ports.
    assert!(doctor(&cluster, &[]).ok().stdout.contains(cluster.data_path(1).to_str().unwrap()));
    assert!(cluster.stop(1).unwrap().success());
    doctor(&cluster, &[]).ok();
    let keys = cluster.folder().join("keys");
    helio("", &["keys", "init", "--nodes", "2", "--dir", keys.to_str().unwrap()]).ok();
    let key = |name: &str| format!("{:?}", keys.join(name));
    doctor(&cluster, &[("key", &key("node-1.pem"))]).ok();
    let taken = TcpListener::bind((own_address(), 0)).unwrap();
    let taken = taken.local_addr().unwrap().to_string();
    let elsewhere = |name: &str| format!("{:?}", cluster.folder().join(name));
    let more = doctor(&cluster, &[("cores", &(cluster.cores(1) + 1).to_string())]).ok();
    assert!(more.stdout.contains("the next start adds cores"), "{}", more.stdout);
    for (changes, expected) in [
        (&[("node", "2")][..], "belongs to node 1"),
        (&[("data", &elsewhere("keys"))], "not a data directory"),
        (&[("data", &elsewhere("new")), ("node", "2")], "node 2 has no cluster"),
        (&[("key", &key("absent.pem"))], "absent.pem"),
        (&[("key", &key("node-2.pem"))], "not of node 1"),
        (&[("peer", &format!("{taken:?}"))], "cannot listen for peers"),
        (&[("client", &format!("{:?}", unresolvable()))], "correct the host name"),
        (&[("http", &format!("{taken:?}"))], "for HTTP"),
    ] {
        let ran = doctor(&cluster, changes).fails(7, "a node cannot run here");
        assert!(ran.stdout.lines().any(|line| line.starts_with("NO: ") && line.contains(expected)), "{ran:?}");
    }
    doctor(&cluster, &[("colour", "1")]).fails(2, "colour");
    helio("", &["doctor", "--config", "absent.toml"]).fails(2, "absent.toml");
    assert!(!cluster.folder().join("new").exists());
}

#[test]
fn the_service_starts_a_node_again_and_again_unless_its_configuration_is_wrong() {
    let unit = include_str!("../../../tools/package/heliograph.service");
    let setting = |section: &str, key: &str| {
        let lines = unit.lines().skip_while(|line| *line != section).skip(1);
        lines.take_while(|line| !line.starts_with('[')).find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
    };
    assert_eq!(setting("[Unit]", "StartLimitIntervalSec"), Some("0"), "systemd gives up after five quick failures");
    assert_eq!(setting("[Service]", "Restart"), Some("on-failure"));
    let last_codes = setting("[Service]", "RestartPreventExitStatus").unwrap();
    assert!(!last_codes.split(' ').any(|code| code == "7"), "a disk may be full or read-only for a while");
    let folder = tempfile::tempdir().unwrap();
    let ip = own_address();
    let config = folder.path().join("node.toml");
    let taken = TcpListener::bind((ip, 0)).unwrap();
    let free = format!("client = \"{ip}:0\"");
    fs::create_dir(folder.path().join("unmounted")).unwrap();
    for (data, lines, is_last) in [
        (folder.path().join("new"), format!("client = {:?}", unresolvable()), false),
        (folder.path().join("new"), format!("client = \"{}\"", taken.local_addr().unwrap()), false),
        (folder.path().join("new"), format!("{free}\nkey = {:?}", folder.path().join("later.pem")), false),
        (folder.path().join("unmounted"), free.clone(), false),
        (folder.path().join("new"), format!("{free}\ncores = 257"), true),
    ] {
        fs::write(&config, format!("node = 1\ndata = {data:?}\nhttp = \"off\"\npeer = \"{ip}:0\"\n{lines}")).unwrap();
        let ran = helio("", &["node", "--config", config.to_str().unwrap()]);
        assert!(ran.code > 0, "{lines}: {ran:?}");
        assert_eq!(last_codes.split(' ').any(|code| code == ran.code.to_string()), is_last, "{lines}: {ran:?}");
    }
}

#[test]
fn rights_with_commas_are_refused_with_the_remedy() {
    for option in ["--send-to", "--send-as", "--receive"] {
        helio("", &["keys", "client", "camera", option, "gallery,archive"]).fails(2, "repeat the option");
    }
}
