//! What a node does with a real server: CPUs of its own, and several drives.

use std::fs;
use std::path::PathBuf;

use cluster::{Cluster, Ledger, Setup};
use heliograph::Routing;
use proto::ring::first_serving_core;

use crate::setup::{TIMEOUT, helio, receive_and_check, register, send, shaped};

const IMAGE_BYTES: usize = 100_000;

fn prepare(mut setup: Setup, settings: &[&str]) -> Cluster {
    setup.settings.extend(settings.iter().map(|line| (*line).to_owned()));
    Cluster::prepare(setup).unwrap()
}

fn drive(cluster: &Cluster, name: &str) -> PathBuf {
    cluster.folder().join(name)
}

/// The flags for these drives, and further ones.
fn flags(cluster: &Cluster, drives: &[&str], further: &[&str]) -> Vec<String> {
    let drives = drives.iter().map(|name| format!("--drive={}", drive(cluster, name).display()));
    drives.chain(further.iter().map(|flag| (*flag).to_owned())).collect()
}

fn start(cluster: &mut Cluster, number: u64, drives: &[&str], further: &[&str]) {
    let flags = flags(cluster, drives, further);
    cluster.start_node_with(number, &flags.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
}

/// Checks that node 1 refuses to start with these drives. Returns its message.
fn refused(cluster: &Cluster, drives: &[&str], expected: &str) -> String {
    let flags = flags(cluster, drives, &[]);
    cluster.refused_start(1, &Vec::from_iter(flags.iter().map(String::as_str))).fails(5, expected).stderr
}

/// Waits until the numbers of images on the drives of node 1 are as wanted.
fn wait_stored(cluster: &mut Cluster, is_right: impl Fn(&[u64]) -> bool) {
    cluster.until_status(1, "the drives hold the images", |status| {
        let images: Vec<u64> = status.drives.iter().map(|drive| drive.image_bytes / IMAGE_BYTES as u64).collect();
        is_right(&images) && status.drives.iter().all(|drive| drive.free_bytes > 0)
    });
}

#[test]
fn images_are_spread_over_added_drives_and_a_lost_drive_is_filled_from_other_nodes() {
    // The test adds the drives itself.
    let mut cluster = prepare(Setup { nodes: 3, drives: 1, ..shaped() }, &["copies = 3"]);
    cluster.bring_up_all();
    cluster.stop_retaining().unwrap();
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    let sender = cluster.camera(Routing::Any);
    send(&sender, &mut ledger, "before", &["gallery"], IMAGE_BYTES);
    cluster.stop(1).unwrap();
    start(&mut cluster, 1, &["b", "c"], &[]);
    cluster.wait_ready(TIMEOUT).unwrap();
    // Any data core may serve this sender.
    let data_cores = usize::from(first_serving_core(cluster.cores(1)).0)..usize::from(cluster.cores(1));
    let has_files = |core: &proto::client::CoreStatus| core.chunk_files >= 3;
    cluster.until_status(1, "each drive has a file", |status| status.cores[data_cores.clone()].iter().all(has_files));
    let mut send_one = |image| send(&sender, &mut ledger, &format!("image-{image}"), &["gallery"], IMAGE_BYTES);
    let receipts: Vec<_> = (0..12).map(&mut send_one).collect();
    wait_stored(&mut cluster, |images| images == [5, 4, 4]);
    assert_eq!(cluster.status(1).unwrap().drives[2].path, drive(&cluster, "c").to_str().unwrap());
    cluster.kill(1).unwrap();

    // The offline tools find the drives.
    let data = cluster.data_path(1).display().to_string();
    let traces = receipts[..3]
        .iter()
        .map(|receipt| helio("", &["trace", &receipt.image.to_string(), "--data", &data, "--json"]));
    let traces: String = traces.map(|ran| ran.ok().stdout).collect();
    let files = |core| [format!("/b/core-{core}/0001"), format!("/c/core-{core}/0002")];
    assert!(data_cores.map(files).any(|files| files.iter().all(|file| traces.contains(file))), "{traces}");
    refused(&cluster, &["c"], "is not in `drives`");
    refused(&cluster, &["b", "c", "b"], "name each drive once");
    fs::remove_dir_all(drive(&cluster, "b")).unwrap();
    fs::create_dir(drive(&cluster, "b")).unwrap();
    helio("", &["log", "verify", &data]).fails(14, "mount it");
    assert!(helio("", &["doctor", "--data", &data]).fails(7, "cannot run").stdout.contains("drive is not there"));

    let said = refused(&cluster, &["b", "c"], "mount it");
    let id = &said.split_once("--forget-drive ").unwrap().1[..16];
    fs::rename(drive(&cluster, "c"), drive(&cluster, "moved")).unwrap();
    start(&mut cluster, 1, &["b", "moved"], &["--forget-drive", id]);
    cluster.wait_ready(TIMEOUT).unwrap();
    wait_stored(&mut cluster, |images| images.iter().sum::<u64>() == 13 && images[1] >= 4);
    receive_and_check(&cluster, &ledger, "gallery");
    wait_stored(&mut cluster, |images| images == [0, 0, 0]);
}

/// The name of each thread of a process, and the CPUs that it may use.
fn threads(process: u32) -> Vec<(String, String)> {
    let read = |entry: std::io::Result<fs::DirEntry>| {
        let status = fs::read_to_string(entry.ok()?.path().join("status")).ok()?;
        let value = |key: &str| status.lines().find_map(|line| Some(line.strip_prefix(key)?.trim().to_owned()));
        value("Name:").zip(value("Cpus_allowed_list:"))
    };
    fs::read_dir(format!("/proc/{process}/task")).unwrap().filter_map(read).collect()
}

#[test]
fn polling_node_has_its_cpu_for_the_event_loop_alone_and_works() {
    let allowed = node::cpus::allowed().unwrap();
    let cpu = allowed[allowed.len() - 1].to_string();
    // Each event loop needs a CPU of its own, and the machine may have only one.
    let mut cluster = prepare(Setup { nodes: 1, cores: 1, ..shaped() }, &["flush = \"mmap\""]);
    cluster.refused_start(1, &["--cpus", "1023"]).fails(7, "cannot run on CPU 1023");
    start(&mut cluster, 1, &[], &["--cpus", &cpu, "--poll"]);
    cluster.wait_ready(TIMEOUT).unwrap();
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    let sender = cluster.camera(Routing::Any);
    send(&sender, &mut ledger, "image", &["gallery"], 3 << 20);
    receive_and_check(&cluster, &ledger, "gallery");
    let mut threads = threads(cluster.process(1).id());
    threads.retain(|(name, _)| !name.starts_with("iou-")); // The kernel places its workers.
    let pinned = threads.iter().filter(|(_, cpus)| *cpus == cpu).count();
    assert!(threads.iter().any(|(name, _)| name == "log-segments"), "{threads:?}");
    assert_eq!(pinned, if allowed.len() > 1 { 1 } else { threads.len() }, "{threads:?}");
    assert!(cluster.stop(1).unwrap().success());
}
