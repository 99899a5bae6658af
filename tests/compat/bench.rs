//! The frozen programs for `bench`. Only tests of its own package know where it is.

#![allow(clippy::unwrap_used)]

mod script;

fn check(steps: &str) {
    script::Site::new(env!("CARGO_BIN_EXE_bench")).run(steps);
}

#[test]
fn every_flag_is_understood() {
    check(include_str!("238621f/bench_flags.steps"));
    check(include_str!("981ba18/bench_flags.steps"));
    check(include_str!("93aacb89/bench_flags.steps"));
    check(include_str!("fb2e7839/bench_flags.steps"));
    check(include_str!("e34648de/bench_flags.steps"));
    check(include_str!("faaa16c1/bench_flags.steps"));
}

#[test]
fn commands_measure() {
    check(include_str!("238621f/bench.steps"));
}

#[test]
fn commands_of_the_second_release_measure() {
    check(include_str!("981ba18/bench.steps"));
}

#[test]
fn commands_of_the_third_release_measure() {
    check(include_str!("93aacb89/bench.steps"));
}

#[test]
fn commands_of_the_fourth_release_measure() {
    check(include_str!("fb2e7839/bench.steps"));
}

#[test]
fn commands_of_the_fifth_release_measure() {
    check(include_str!("e34648de/bench.steps"));
}

#[test]
fn commands_of_the_sixth_release_measure() {
    check(include_str!("faaa16c1/bench.steps"));
}

#[test]
fn links_are_measured() {
    check(include_str!("238621f/bench_links.steps"));
}

#[test]
fn nodes_join_and_are_killed() {
    check("$ bench nodes --count 4 --seconds 1\n    says lost 0, duplicates 0");
}

#[test]
fn rate_of_zero_is_refused() {
    check("$ bench images --rate 0\n    exit 1");
}
