//! The README's commands compile each crate once, and optimise only what they must.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;

use crate::source::{root, sources};

/// The features of each crate in a build. A crate that macros or build scripts use, too, may have two lists.
fn features(selection: &str, edges: &str) -> BTreeMap<String, BTreeSet<String>> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--locked", "--prefix", "none", "--format", "{p}|{f}", "--edges", edges, selection])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "cargo tree: {}", String::from_utf8_lossy(&output.stderr));
    let mut features: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        if let Some((package, enabled)) = line.trim_end_matches(" (*)").split_once('|') {
            features.entry(package.to_owned()).or_default().insert(enabled.to_owned());
        }
    }
    assert!(features.keys().any(|package| package.starts_with("node v")), "{selection} has no engine");
    features
}

/// With other features, cargo compiles a crate again, and everything that depends on it.
fn check_reuses_helio(selection: &str, edges: &str, remedy: &str) {
    let helio = features("-ptools", "normal,build");
    let mut findings = Vec::new();
    for (package, lists) in features(selection, edges) {
        if let Some(built) = helio.get(&package).filter(|built| !lists.is_subset(built)) {
            findings.push(format!("{package}\n  -ptools: {built:?}\n  {selection}: {lists:?}"));
        }
    }
    assert!(findings.is_empty(), "\n{}\n{remedy}", findings.join("\n"));
}

#[test]
fn bench_and_helio_share_their_libraries() {
    check_reuses_helio("-pbench", "normal,build", "add what either lacks to bench/Cargo.toml or tools/Cargo.toml");
}

#[test]
fn tests_reuse_the_build_of_the_demo() {
    check_reuses_helio("--workspace", "normal,build,dev", "do without these features, or give them to helio, too");
}

#[test]
fn readme_and_ci_have_the_same_two_commands() {
    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    let script = fs::read_to_string(root().join(".ci/run")).unwrap();
    let commands = Vec::from_iter(readme.lines().filter(|line| line.starts_with("cargo ")).take(2));
    assert_eq!(commands, ["cargo run -- demo", "cargo test --workspace"]);
    for call in [" cargo run -- demo;", " cargo_tests test --workspace;"] {
        assert!(script.contains(call), ".ci/run lacks{call}");
    }
    for setting in ["export CARGO_PROFILE_", "CARGO_INCREMENTAL", "RUST_TEST_THREADS", "RUSTFLAGS"] {
        assert!(!script.contains(setting), "with {setting}, .ci/run does not build and test as users do");
    }
}

#[test]
fn crates_that_are_checked_without_debug_assertions_have_none() {
    for file in ["engine/logic", "net/client", "tests/sim"].into_iter().flat_map(sources) {
        assert!(!file.code.contains("debug_assert"), "{}: the simulator would skip it; use `assert!`", file.path);
    }
}

/// `doctest = false` saves a run of rustdoc, and would leave an example untested.
#[test]
fn crates_without_doctests_have_no_examples_in_their_comments() {
    let mut findings = Vec::new();
    for file in sources("").into_iter().filter(|file| file.text.contains("```")) {
        let Some((package, _)) = file.path.split_once("/src/") else { continue };
        let manifest = fs::read_to_string(root().join(package).join("Cargo.toml")).unwrap_or_default();
        let comments = file.text.lines().map(str::trim_start).filter(|line| line.starts_with("//"));
        let fences = comments.filter_map(|line| line.trim_start_matches(['/', '!', ' ']).strip_prefix("```"));
        let has_example = fences.step_by(2).any(|language| !["text", "toml", "json", "sh"].contains(&language));
        if has_example && manifest.contains("doctest = false") {
            findings.push(&file.path);
        }
    }
    assert!(findings.is_empty(), "turn on `doctest` for the crates of {findings:?}");
}

#[test]
fn settings_for_a_quick_build_do_not_reach_dist() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let settings = |table: &str| -> BTreeMap<&str, &str> {
        let lines = manifest.lines().skip_while(|line| *line != table).skip(1);
        let lines = lines.take_while(|line| !line.starts_with('[')).filter(|line| !line.starts_with('#'));
        lines.filter_map(|line| line.split_once(" = ")).collect()
    };
    let best = |key: &str| if key.ends_with(".codegen-units") { "1" } else { "3" };
    let quick = settings("[profile.release.package]");
    assert!(!quick.is_empty());
    let undone: BTreeMap<&str, &str> = quick.into_keys().map(|key| (key, best(key))).collect();
    assert_eq!(settings("[profile.dist.package]"), undone, "undo each setting of a package in Cargo.toml");
}
