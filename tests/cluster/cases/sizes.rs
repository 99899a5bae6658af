//! A node and a gateway choose their sizes by the machine, and really use them.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::thread;

use cluster::address::{free_ports, own_address};
use cluster::wait::soon;
use cluster::{Cluster, NodeProcess, Problem, Setup, Shape};
use proto::ids::ImageId;
use serde_json::{Value, json};

use crate::setup::{HELIO, TIMEOUT, helio, register};

const LARGE: [&str; 4] = ["--machine-cpus", "64", "--machine-memory-bytes", "256G"];
const SMALL: [&str; 4] = ["--machine-cpus", "1", "--machine-memory-bytes", "512M"];
const MIB: u64 = 1 << 20;
/// Requests at a time: more than one session of a gateway carries before it opens another.
const CROWD: usize = 96;

/// One node with its gateway.
struct Fixture {
    cluster: Cluster,
    http: SocketAddr,
    /// What `helio doctor` said before the start.
    doctor: Value,
}

impl Fixture {
    /// The node has these flags, and otherwise its defaults.
    fn start(machine: &[&str]) -> Fixture {
        let http = free_address();
        let mut setup = Setup::from_shape(HELIO, Shape { nodes: 1, cores: 0, ..Shape::PLAIN });
        setup.settings = vec![format!("http = \"{http}\""), "segment_bytes = \"1M\"".to_owned()];
        setup.checks_discards = true;
        let mut cluster = Cluster::prepare(setup).unwrap();
        let config = cluster.config_path(1);
        let doctor = helio("", &[&["doctor", "--json", "--config", config.to_str().unwrap()], machine].concat()).ok();
        cluster.bring_up(1, machine);
        register(&cluster, &["gallery"]);
        Fixture { cluster, http, doctor: serde_json::from_str(&doctor.stdout).unwrap() }
    }

    /// Checks that the node logs what `helio doctor` said, and runs with it. Returns its cores.
    fn check_node(&mut self) -> u64 {
        let log = self.cluster.log_path(1);
        let process = self.cluster.process(1).id();
        for name in ["machine_memory_bytes", "cores", "core_bytes", "memory_bytes", "connections_max"] {
            assert_eq!(self.doctor[name], logged(&log, "sizes of the node", name), "{name}");
        }
        for (name, size) in self.doctor["gateway"].as_object().unwrap() {
            assert_eq!(*size, logged(&log, "sizes of the gateway", name), "{name}");
        }
        check_threads(process, self.doctor["gateway"]["http_threads"].as_u64().unwrap());
        let loops: BTreeSet<String> = threads(process).filter(|name| name.starts_with("node-1-core-")).collect();
        assert_eq!(self.doctor["cores"], loops.len(), "{loops:?}");
        let budget = |cluster: &mut Cluster| {
            let status = helio(&cluster.address(1).client, &["status", "--json"]).stdout;
            let status: Value = serde_json::from_str(&status).unwrap_or_default();
            let parts = ["image_bytes_max", "key_bytes_max"].map(|part| status["memory"][part].as_u64());
            parts.into_iter().sum::<Option<u64>>().ok_or_else(|| Problem(status.to_string()))
        };
        assert_eq!(self.doctor["memory_bytes"], self.cluster.wait_for("the budget is known", TIMEOUT, budget).unwrap());
        loops.len() as u64
    }

    /// Starts `helio gateway`, and checks its threads and its memory for bodies. Its folder for files does not exist, so it
    /// accepts only what it keeps in memory.
    fn check_gateway(&mut self, flags: &[&str], threads: u64, memory_bytes: u64) -> (NodeProcess, SocketAddr) {
        let address = free_address();
        let log = self.cluster.folder().join(format!("gateway-{address}.log"));
        let mut command = self.cluster.client_command(HELIO);
        command.args(["gateway", "--log", "info", "--http", &address.to_string()]).args(flags);
        let process = NodeProcess::start(command.env("TMPDIR", self.cluster.folder().join("absent")), &log).unwrap();
        let is_live = |_: &mut Cluster| cluster::http::ask(address, "GET /livez", &[], b"");
        self.cluster.wait_for("the gateway listens", TIMEOUT, is_live).unwrap();
        let sizes = ["http_threads", "http_memory_bytes"].map(|name| logged(&log, "sizes of the gateway", name));
        assert_eq!(sizes, [threads, memory_bytes], "{flags:?}");
        check_threads(process.id(), threads);
        let body_bytes = (memory_bytes / 2).min(49 * MIB) as usize;
        let beyond = if body_bytes as u64 == memory_bytes / 2 { 503 } else { 201 };
        assert_eq!([body_bytes, body_bytes + 1].map(|bytes| send(address, bytes).status), [201, beyond], "{flags:?}");
        (process, address)
    }
}

fn free_address() -> SocketAddr {
    let ip = own_address();
    SocketAddr::new(ip, free_ports(ip, 1).unwrap()[0])
}

/// The number of a field in the line of the log that has this message.
fn logged(log: &Path, message: &str, name: &str) -> u64 {
    let text = fs::read_to_string(log).unwrap();
    let line = text.lines().find(|line| line.contains(message)).unwrap_or_else(|| panic!("{text}"));
    let field = line.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix('=')?.parse().ok());
    field.unwrap_or_else(|| panic!("no {name} in {line}"))
}

fn threads(process: u32) -> impl Iterator<Item = String> {
    let tasks = fs::read_dir(format!("/proc/{process}/task")).unwrap();
    tasks.filter_map(|task| Some(fs::read_to_string(task.ok()?.path().join("comm")).ok()?.trim().to_owned()))
}

/// For a gateway that has had no work. One further thread accepts connections, and one may keep space for bodies.
fn check_threads(process: u32, expected: u64) {
    // A thread names itself once it runs.
    let count = || threads(process).filter(|name| name == "http").count() as u64;
    let is_right = || (expected + 1..=expected + 2).contains(&count());
    assert!(soon(is_right), "{} threads for {expected}", count());
}

fn send(gateway: SocketAddr, bytes: usize) -> cluster::http::Answer {
    cluster::http::ask(gateway, "POST /v1/images?from=camera&to=gallery", &[], &vec![7; bytes]).unwrap()
}

/// The sessions in which a gateway sends the images of one sender's crowd of requests.
fn sessions(gateway: SocketAddr) -> usize {
    let session = || {
        let receipt: Value = serde_json::from_slice(&send(gateway, 100).body).unwrap();
        receipt["image"].as_str().unwrap().parse::<ImageId>().unwrap().session
    };
    thread::scope(|scope| {
        let requests: Vec<_> = (0..CROWD).map(|_| scope.spawn(|| [session(), session(), session()])).collect();
        requests.into_iter().flat_map(|request| request.join().unwrap()).collect::<BTreeSet<_>>().len()
    })
}

#[test]
fn node_and_gateway_grow_on_a_machine_with_64_cpus_and_256_gb() {
    let mut fixture = Fixture::start(&LARGE);
    let cores = fixture.check_node();
    let Fixture { doctor, http, .. } = &fixture;
    // The limits of this user may cost cores, but never silently.
    let warning = format!("limits give a new node {cores} cores, although its CPUs and memory would serve 32");
    assert_eq!(cores < 32, doctor["findings"].to_string().contains(&warning), "{doctor}");
    assert!((4..=32).contains(&cores), "{doctor}");
    assert!((116 << 30..120 << 30).contains(&doctor["memory_bytes"].as_u64().unwrap()), "{doctor}");
    let files = doctor["open_files_max"].as_u64().unwrap();
    assert_eq!(doctor["connections_max"], (512 * cores).min(files / 8).max(4096));
    let expected = json!({ "http_threads": 32, "http_memory_bytes": 512 * MIB, "http_connections_max": (files / 16).min(8192),
        "uploads": 1024, "decoders": 8, "s3_index_bytes": 4096 * MIB });
    assert_eq!(doctor["gateway"], expected);
    let beside = *http;
    let (_gateway, alone) = fixture.check_gateway(&LARGE, 64, 1024 * MIB);
    for gateway in [beside, alone] {
        fixture.cluster.until("a busy sender uses several connections", |_| sessions(gateway), |count| *count > 1);
    }
}

#[test]
fn node_and_gateway_stay_small_in_a_small_container_unless_sizes_are_set() {
    let mut fixture = Fixture::start(&SMALL);
    assert_eq!(fixture.check_node(), 1);
    assert_eq!(fixture.doctor["memory_bytes"], 61 * MIB);
    assert_eq!(fixture.doctor["connections_max"], 4096);
    assert_eq!(fixture.doctor["gateway"]["http_threads"], 2);
    assert_eq!(fixture.doctor["gateway"]["http_memory_bytes"], 32 * MIB);
    assert_eq!(sessions(fixture.http), 1);
    fixture.check_gateway(&SMALL, 2, 32 * MIB);
    let set = ["--http-threads", "5", "--http-memory-bytes", "96M", "--http-connections-max", "7"];
    fixture.check_gateway(&[&SMALL[..], &set].concat(), 5, 96 * MIB);
    helio("127.0.0.1:1", &["gateway", "--http-memory-bytes", "512"]).fails(2, "must be at least 32M");

    // The node takes the same settings.
    assert!(fixture.cluster.stop(1).unwrap().success());
    fixture.cluster.clear_log(1).unwrap();
    fixture.cluster.bring_up(1, &set);
    check_threads(fixture.cluster.process(1).id(), 5);
    let sizes = ["http_memory_bytes", "http_connections_max"]
        .map(|name| logged(&fixture.cluster.log_path(1), "sizes of the gateway", name));
    assert_eq!(sizes, [96 * MIB, 7]);
}

#[test]
fn far_more_cores_than_cpus_can_be_forced() {
    let mut cluster = Cluster::prepare(Setup::from_shape(HELIO, Shape { nodes: 1, cores: 5, ..Shape::PLAIN })).unwrap();
    cluster.bring_up(1, &["--machine-cpus", "1"]);
    assert_eq!(cluster.status(1).unwrap().ring.members()[0].cores, 5);
    assert!(fs::read_to_string(cluster.log_path(1)).unwrap().contains("5 cores will wait for each other"));
}

#[test]
fn doctor_names_sizes_that_cannot_hold() {
    let mut setup = Setup::from_shape(HELIO, Shape { nodes: 1, cores: 2, ..Shape::PLAIN });
    setup.settings = vec![format!("http = \"{}\"", free_address()), "http_memory_bytes = \"3G\"".to_owned()];
    let mut cluster = Cluster::prepare(setup).unwrap();
    cluster.bring_up(1, &["--machine-memory-bytes", "4G"]);
    assert!(cluster.stop(1).unwrap().success());
    let warning = "HTTP bodies may take 3072 MiB of the 4096 MiB";
    assert!(fs::read_to_string(cluster.log_path(1)).unwrap().contains(warning));
    let config = cluster.config_path(1);
    let data = cluster.data_path(1);
    let doctor = helio("", &["doctor", "--config", config.to_str().unwrap(), "--machine-memory-bytes", "4G"]).ok();
    assert!(doctor.stdout.contains(warning), "{}", doctor.stdout);
    let doctor = helio("", &["doctor", "--data", data.to_str().unwrap(), "--cores", "1"]);
    assert!(doctor.stdout.contains("was made for `cores = 2`, not 1"), "{}", doctor.stdout);
    doctor.fails(7, "a node cannot run here");
}

#[test]
fn gateway_whose_threads_cannot_start_ends_with_the_remedy() {
    let script = r#"ulimit -v 2000000 && exec timeout -s KILL 60 "$0" gateway --nodes 127.0.0.1:1 --http-threads 1024 --http "$1""#;
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", script, HELIO, &free_address().to_string()]).env_remove("RUST_MIN_STACK");
    let ran = cluster::run(shell);
    assert!(ran.code == 6 && ran.stderr.contains("lower http_threads"), "{ran:?}");
}
