//! The version gate, as operators and clients see it.

use std::fs;
use std::os::unix::fs::symlink;

use cluster::{Cluster, Setup};
use heliograph::ClientError;
use logic::group::membership::identity::NodeIdentity;
use proto::cluster_change::ClusterChange;
use proto::ids::{Incarnation, NodeId};
use proto::refusal::Refusal;
use proto::versions::{Version, VersionRange, VersionReport};
use serde_json::{Value, json};

use crate::setup::{TIMEOUT, helio, shaped, three_nodes, wait_enabled};

/// The format version and the minimum version in a node's identity file.
fn min_version_of(cluster: &Cluster, number: u64) -> (u8, u8) {
    let bytes = fs::read(cluster.data_path(number).join("identity")).unwrap();
    (bytes[8], bytes[42])
}

#[test]
fn new_cluster_enables_its_version_and_shows_it() {
    let mut cluster = three_nodes();
    let nodes = cluster.client_addresses().join(",");
    assert_eq!(helio(&nodes, &["cluster", "upgraded"]).ok().stdout.trim(), "version 15 is enabled");
    for number in 1..=3 {
        wait_enabled(&mut cluster, number);
    }
    assert_eq!([1, 2, 3].map(|number| min_version_of(&cluster, number)), [(3, 15); 3]);
    assert!(helio(&nodes, &["status"]).ok().stdout.contains("version 15 on all nodes"));

    cluster.stop(3).unwrap();
    let status: Value = serde_json::from_str(&helio(&nodes, &["status", "--json"]).ok().stdout).unwrap();
    let of_nodes =
        |field: &str| Value::from_iter(status["nodes"].as_array().unwrap().iter().map(|node| node[field].clone()));
    assert_eq!((&status["enabled_version"], of_nodes("version")), (&json!(15), json!([15, 15, 15])));
    assert_eq!(of_nodes("intents"), json!([0, 0, null]));

    let data = cluster.data_path(3);
    let log = helio(&nodes, &["log", "dump", data.to_str().unwrap()]).ok().stdout;
    for part in ["n3 i1 runs version 15, and none below 15", "version 15 is enabled"] {
        assert!(log.contains(part), "{part}: {log}");
    }
}

#[test]
fn request_that_needs_a_later_version_names_the_nodes_to_upgrade() {
    let cluster = three_nodes();
    let later = Version(Version::CURRENT.0 + 1);
    let error = cluster.client().change_cluster(ClusterChange::Require(later)).unwrap_err();
    assert!(matches!(error, ClientError::Refused { refusal: Refusal::VersionUnsupported, .. }), "{error:?}");
    assert!(error.to_string().contains("this needs version 16 on every node: upgrade n1 n2 n3"), "{error}");

    // No client can speak for a node.
    let report = VersionReport {
        node: NodeId(1),
        incarnation: Incarnation(1),
        versions: VersionRange { min_version: later, running: later },
    };
    let error = cluster.client().probe(&report.encode()).unwrap_err();
    assert!(matches!(error, ClientError::Refused { refusal: Refusal::BadRequest, .. }), "{error:?}");
}

#[test]
fn node_that_joins_later_gets_the_min_version() {
    let mut cluster = Cluster::start(Setup { nodes: 3, spare: 1, ..shaped() }).unwrap();
    for number in 1..=3 {
        wait_enabled(&mut cluster, number);
    }
    cluster.join_node(4).unwrap();
    wait_enabled(&mut cluster, 4);
    assert_eq!(min_version_of(&cluster, 4), (3, 15));
}

#[test]
fn node_without_space_to_store_its_min_version_keeps_running_and_raises_it_later() {
    let mut cluster = three_nodes();
    cluster.stop(3).unwrap();
    let path = cluster.data_path(3).join("identity");
    let identity = NodeIdentity::decode(&fs::read(&path).unwrap()).unwrap();
    fs::write(&path, NodeIdentity { min_version: Version::FIRST, ..identity }.encode()).unwrap();
    symlink("/dev/full", path.with_extension("new")).unwrap();

    cluster.start_node(3).unwrap();
    let look = |cluster: &Cluster| cluster.log_tail(3, 20);
    cluster.until("the node has tried", look, |text| text.contains("cannot note a newer version"));
    cluster.wait_ready(TIMEOUT).unwrap();
    assert_eq!(min_version_of(&cluster, 3), (2, 0));

    fs::remove_file(path.with_extension("new")).unwrap();
    cluster.until("the floor is raised", |cluster| min_version_of(cluster, 3), |found| *found == (3, 15));
}
