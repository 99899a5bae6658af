//! The frozen programs for `bench`. Only tests of its own package know where it is.

#![allow(clippy::unwrap_used)]

mod script;

fn check(steps: &str) {
    // The site sets HELIO_NODES, with which `bench` asks for `--local`. The steps themselves do not need it.
    script::Site::new(env!("CARGO_BIN_EXE_bench")).run(&format!("= HELIO_NODES\n{steps}"));
}

#[test]
fn every_flag_is_understood() {
    check(include_str!("910be940/bench/flags.steps"));
}

#[test]
fn machine_is_measured() {
    check(include_str!("910be940/bench/machine.steps"));
}

#[test]
fn commits_are_measured() {
    check(include_str!("910be940/bench/commits.steps"));
}

#[test]
fn images_are_measured() {
    check(include_str!("910be940/bench/images.steps"));
}

#[test]
fn clients_are_measured() {
    check(include_str!("910be940/bench/clients.steps"));
}

#[test]
fn scaling_is_measured() {
    check(include_str!("910be940/bench/scaling.steps"));
}

#[test]
fn rate_of_zero_is_refused() {
    check("$ bench images --rate 0\n    exit 1");
}
