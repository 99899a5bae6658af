//! A node keeps serving when its log output cannot be written, and later says how much of it is lost. No filter
//! hides the audit trail.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, PipeReader};
use std::net::TcpStream;
use std::path::Path;

use cluster::{Cluster, NodeProcess};

use crate::setup::{TIMEOUT, helio, shaped, wait_enabled};

/// A cluster of one, not started yet, with this log level.
fn alone(log: &str) -> Cluster {
    let mut setup = shaped();
    (setup.nodes, setup.log) = (1, log.to_owned());
    Cluster::prepare(setup).unwrap()
}

/// Checks that the node accepts and delivers an image, and stops on request.
fn serves(cluster: &mut Cluster, mut process: NodeProcess) {
    cluster.wait_for("the node serves", TIMEOUT, |cluster| cluster.status(1)).unwrap();
    let nodes = cluster.address(1).client.clone();
    let image = cluster.config_path(1);
    let out = cluster.folder().join("out");
    helio(&nodes, &["register", "gallery"]).ok();
    helio(&nodes, &["send", image.to_str().unwrap(), "--to", "gallery"]).ok();
    helio(&nodes, &["inbox", "gallery", "--out", out.to_str().unwrap()]).ok();
    assert!(process.ended().unwrap().is_none(), "the node ended");
    process.terminate().unwrap();
    let status = process.wait(TIMEOUT).unwrap().expect("the node stops");
    assert!(status.success(), "{status}");
}

#[test]
fn a_full_disk_or_a_closed_pipe_stops_the_log_but_not_the_node() {
    let mut cluster = alone("info");
    let full = NodeProcess::start(&mut cluster.command(1), Path::new("/dev/full")).unwrap();
    serves(&mut cluster, full);
    // As with `helio node 2>&1 | head -2`.
    let (reader, writer) = std::io::pipe().unwrap();
    let mut command = cluster.command(1);
    let closed = NodeProcess::spawn(command.stdout(writer.try_clone().unwrap()).stderr(writer)).unwrap();
    drop(command);
    assert_eq!(BufReader::new(reader).lines().take(2).count(), 2);
    serves(&mut cluster, closed);
}

#[test]
fn a_stalled_reader_does_not_block_the_node_and_is_told_how_much_it_missed() {
    let mut cluster = alone("debug");
    let (reader, writer) = std::io::pipe().unwrap();
    let mut command = cluster.command(1);
    let node =
        NodeProcess::spawn(command.stdout(File::options().write(true).open("/dev/null").unwrap()).stderr(writer));
    drop(command);
    cluster.wait_for("the node serves", TIMEOUT, |cluster| cluster.status(1)).unwrap();
    // Each connection logs a line: far more than the pipe and the queue hold.
    for _ in 0..8000 {
        TcpStream::connect(&cluster.address(1).client).unwrap();
    }
    let reader = std::thread::spawn(move || read_until_lost(reader));
    serves(&mut cluster, node.unwrap());
    let lost = reader.join().unwrap().expect("a line says how many are lost");
    assert!(lost > 100, "{lost}");
}

#[test]
fn no_filter_hides_audit_lines() {
    for filter in ["off", "warn,logic::group::scribe[{event}]=off"] {
        let mut cluster = alone(filter);
        cluster.start_all().unwrap();
        wait_enabled(&mut cluster, 1);
        helio(&cluster.address(1).client, &["register", "gallery"]).ok();
        let look = |cluster: &Cluster| fs::read_to_string(cluster.log_path(1)).unwrap();
        let log = cluster.until("the event has its line", look, |log| log.contains("subject=\"gallery\""));
        assert_eq!(log.matches("INFO").count(), log.matches("INFO logic::group::scribe: audit").count(), "{log}");
    }
}

/// Reads to the end. Returns how many lines are lost, as the log itself says.
fn read_until_lost(reader: PipeReader) -> Option<u64> {
    let lines = BufReader::new(reader).lines().map(Result::unwrap);
    let audited =
        lines.filter_map(|line| line.split_once(" lines of this log are lost").map(|(start, _)| start.to_owned()));
    audited.map(|start| start.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).reduce(|one, other| one + other)
}
