//! The arrows between the crates (ARCHITECTURE.md): all I/O in crates that cannot decide, all decisions in a crate that
//! cannot do I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use crate::source;
use serde_json::Value;

/// Each crate of the workspace and the crates of the workspace it may name, for whatever kind of dependency.
const ARROWS: &[(&str, &[&str])] = &[
    ("wire-derive", &[]),
    ("proto", &["wire-derive"]),
    ("executor", &[]),
    ("logic", &["proto", "samples"]),
    ("disk", &["logic", "proto", "executor"]),
    ("transport", &["proto", "executor"]),
    ("seal", &[]),
    ("heliograph-macros", &[]),
    ("heliograph", &["proto", "seal", "heliograph-macros"]),
    ("relay", &["heliograph", "proto"]),
    ("node", &["proto", "relay", "logic", "disk", "transport", "heliograph", "executor"]),
    ("gateway", &["heliograph", "proto", "seal"]),
    ("watch", &["heliograph", "proto", "splitter"]),
    ("archive", &["heliograph", "proto", "seal"]),
    ("inspect", &["node", "disk", "logic", "heliograph", "proto"]),
    ("thumbnailer", &["seal"]),
    ("splitter", &["proto"]),
    ("admin", &["archive", "heliograph", "proto", "seal"]),
    ("local", &["heliograph", "proto"]),
    ("cluster", &["local", "heliograph", "proto"]),
    ("samples", &["proto"]),
    ("sim", &["logic", "relay", "heliograph", "proto"]),
    ("tidy", &[]),
    (
        "tools",
        &[
            "node",
            "watch",
            "heliograph",
            "seal",
            "gateway",
            "disk",
            "logic",
            "proto",
            "executor",
            "cluster",
            "inspect",
            "local",
            "thumbnailer",
            "archive",
            "admin",
            "splitter",
            "samples",
        ],
    ),
    ("bench", &["node", "heliograph", "seal", "gateway", "disk", "logic", "proto", "executor", "cluster", "admin"]),
];

/// Crates that must not depend on the runtime, not even indirectly: they decide, simulate, or are linked into other programs.
const WITHOUT_GLOMMIO: &[&str] = &["proto", "logic", "heliograph", "sim", "cluster", "gateway", "watch"];

/// Cargo's metadata of the workspace, for this platform only: a fresh machine has not downloaded the crates of other
/// platforms.
fn metadata() -> Value {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--offline", "--locked", "--format-version", "1"])
        .args(["--filter-platform", &platform(), "--manifest-path"])
        .arg(source::root().join("Cargo.toml"))
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "cargo metadata: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("cargo metadata prints JSON")
}

/// The target triple of this machine, as `cargo -vV` names it.
fn platform() -> String {
    let output = Command::new(env!("CARGO")).arg("-vV").output().expect("cargo runs");
    let text = String::from_utf8(output.stdout).expect("cargo prints text");
    let host = text.lines().find_map(|line| line.strip_prefix("host: "));
    host.unwrap_or_else(|| panic!("no host in {text}")).to_owned()
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value[key].as_str().unwrap_or_else(|| panic!("{key} in {value}"))
}

fn array<'a>(value: &'a Value, key: &str) -> &'a [Value] {
    value[key].as_array().unwrap_or_else(|| panic!("{key} in {value}"))
}

/// Packages of the workspace: id and name.
fn members(metadata: &Value) -> BTreeMap<String, String> {
    let ids: BTreeSet<&str> = array(metadata, "workspace_members").iter().filter_map(Value::as_str).collect();
    array(metadata, "packages")
        .iter()
        .filter(|package| ids.contains(text(package, "id")))
        .map(|package| (text(package, "id").to_owned(), text(package, "name").to_owned()))
        .collect()
}

#[test]
fn crates_name_only_the_crates_they_may() {
    let metadata = metadata();
    let members = members(&metadata);
    let names: BTreeSet<&str> = members.values().map(String::as_str).collect();
    let known: BTreeSet<&str> = ARROWS.iter().map(|(name, _)| *name).collect();
    assert_eq!(names, known, "a crate of the workspace without arrows, or arrows without a crate");
    for package in array(&metadata, "packages") {
        if !members.contains_key(text(package, "id")) {
            continue;
        }
        let name = text(package, "name");
        let (_, allowed) = ARROWS.iter().find(|(other, _)| *other == name).expect("compared above");
        for dependency in array(package, "dependencies") {
            let target = text(dependency, "name");
            let is_ours = dependency["path"].is_string();
            assert!(!is_ours || allowed.contains(&target), "{name} -> {target}: this arrow is not allowed");
        }
    }
}

#[test]
fn crates_that_decide_or_simulate_cannot_reach_the_runtime() {
    let metadata = metadata();
    let members = members(&metadata);
    let nodes: BTreeMap<&str, Vec<&str>> = array(&metadata["resolve"], "nodes")
        .iter()
        .map(|node| {
            // Dependencies of tests count, too: the simulator is a test.
            (text(node, "id"), array(node, "deps").iter().map(|dep| text(dep, "pkg")).collect())
        })
        .collect();
    let glommio: BTreeSet<&str> = array(&metadata, "packages")
        .iter()
        .filter(|package| text(package, "name").starts_with("glommio"))
        .map(|package| text(package, "id"))
        .collect();
    assert!(!glommio.is_empty(), "the workspace uses glommio");
    for (id, name) in &members {
        let mut reached: BTreeSet<&str> = BTreeSet::new();
        let mut open = vec![id.as_str()];
        while let Some(next) = open.pop() {
            if reached.insert(next) {
                open.extend(nodes.get(next).into_iter().flatten());
            }
        }
        let reaches = reached.iter().any(|id| glommio.contains(id));
        if WITHOUT_GLOMMIO.contains(&name.as_str()) {
            assert!(!reaches, "{name} reaches glommio");
        }
        if name == "node" {
            assert!(reaches, "this test sees no arrow to glommio at all");
        }
    }
}

/// The crates that a package is made of, with these flags for cargo.
fn parts_of(package: &str, flags: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--locked", "--package", package, "--edges", "normal", "--prefix", "none"])
        .args(flags)
        .current_dir(source::root())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "cargo tree: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout)
        .lines()
        .filter_map(|line| Some(line.split_once(' ')?.0.to_owned()))
        .collect()
}

#[test]
fn helio_has_nothing_of_the_tests_and_its_client_build_no_engine() {
    let full = parts_of("tools", &[]);
    let client = parts_of("tools", &["--no-default-features"]);
    assert!(!full.contains("cluster") && client.contains("watch"), "{full:?}");
    for name in ["glommio-ng", "raft", "logic", "disk", "node", "gateway", "tokio", "image"] {
        assert!(full.contains(name) && !client.contains(name), "{name}");
    }
}

#[test]
fn clients_have_no_library_of_the_archive() {
    let full = parts_of("tools", &[]);
    for (package, features) in [("tools", "--no-default-features"), ("heliograph", "--all-features")] {
        let parts = parts_of(package, &[features]);
        for name in ["archive", "object_store", "parquet", "reqwest", "hyper", "chrono", "url", "flate2"] {
            assert!(full.contains(name) && !parts.contains(name), "{name} in {package} {features}");
        }
    }
}

#[test]
fn every_crate_uses_the_lints_of_the_workspace() {
    let metadata = metadata();
    for package in array(&metadata, "packages").iter().filter(|package| package["source"].is_null()) {
        let manifest = std::fs::read_to_string(text(package, "manifest_path")).expect("a manifest can be read");
        assert!(manifest.contains("[lints]\nworkspace = true"), "{} has its own lints", text(package, "name"));
    }
}

#[test]
fn only_the_client_and_its_dependencies_can_be_published() {
    let metadata = metadata();
    let ours = array(&metadata, "packages").iter().filter(|package| package["source"].is_null());
    let public = ours.filter(|package| package["publish"].is_null()).map(|package| text(package, "name"));
    let expected = ["heliograph", "heliograph-macros", "proto", "seal", "wire-derive"];
    assert_eq!(public.collect::<BTreeSet<_>>(), BTreeSet::from(expected));
}

#[test]
fn cargo_run_finds_helio() {
    let root = std::fs::read_to_string(source::root().join("Cargo.toml")).expect("the root manifest can be read");
    assert!(root.contains("default-members = [\"tools\"]"), "default-members must be [\"tools\"]");
    let metadata = metadata();
    let tools = array(&metadata, "packages").iter().find(|package| text(package, "name") == "tools");
    let binaries: Vec<&str> = array(tools.expect("a package tools"), "targets")
        .iter()
        .filter(|target| array(target, "kind").iter().any(|kind| kind == "bin"))
        .map(|target| text(target, "name"))
        .collect();
    assert_eq!(binaries, ["helio"]);
}
