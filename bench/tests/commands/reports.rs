//! What `bench` prints and writes.

use std::fs::{self, File};
use std::io;

use serde_json::Value;

use crate::BENCH;
use crate::runs::{bench, check_failure, json_of};

const SCALING: &str = "scaling --nodes 1 --cameras 2 --in-flight 2 --size 4K --seconds 0.05 --json";

#[test]
fn cluster_and_baseline_account_for_every_request_that_was_due() {
    let dir = tempfile::tempdir().unwrap();
    let words = "commit --size 10..1000 --rate 200 --seconds 0.25 --html page --interval-log log --json";
    let result = json_of(&mut bench(dir.path(), words));
    assert!(result["shape"]["keys"] == true && result["shape"]["history"] == true, "{result}");
    let [page, log] = ["page", "log"].map(|name| fs::read_to_string(dir.path().join(name)).unwrap());
    for (side, run) in [("cluster", &result["steps"][0]), ("baseline", &result["steps"][0]["baseline"])] {
        assert_eq!(run["latency"]["count"].as_u64().unwrap() + run["unsent"].as_u64().unwrap(), 50);
        let mean = run["latency"]["bytes"].as_u64().unwrap() / run["latency"]["count"].as_u64().unwrap();
        assert!((11..1000).contains(&mean), "{run}");
        assert!(log.contains(&format!("\nTag={side}-1024-rate-200,")), "{log}");
    }
    assert_eq!(page.matches("<polyline").count(), 4);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
}

#[test]
fn scaling_compares_two_builds() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = bench(dir.path(), &format!("{SCALING} --cores 4 --from rust --to route --svg plot"));
    let point = &json_of(command.args(["--helio", BENCH, "--beside", BENCH]))["points"][0];
    for build in ["this", "other"] {
        let [data, leader, all] =
            ["data_core_us", "leader_core_0_us", "all_threads_us"].map(|key| point[build][key].as_f64().unwrap());
        assert!(data > 0.0 && leader > 0.0 && all > data.max(leader), "{point}");
        assert!(point[build]["http_thread_us"].is_null());
    }
    assert!(point["percent_of_other"]["bound_per_second"].is_number());
    assert_eq!(fs::read_to_string(dir.path().join("plot")).unwrap().matches("<circle").count(), 2);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn scaling_measures_an_inbox_with_its_receiver() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = bench(dir.path(), &format!("{SCALING} --cores 1 --from rust --to receiver"));
    let point = &json_of(command.args(["--helio", BENCH]))["points"][0];
    assert!(point["this"]["bound_per_second"].is_number() && point["other"].is_null(), "{point}");
}

#[test]
fn new_directory_is_named_once() {
    let dir = tempfile::tempdir().unwrap();
    let ran = cluster::run(bench(dir.path(), "commit --dir new --size 2K"));
    assert_eq!(ran.stderr.matches("made the missing directory new").count(), 1, "{ran:?}");
}

#[test]
fn bad_arguments_are_refused_before_a_node_starts() {
    let dir = tempfile::tempdir().unwrap();
    check_failure(&mut bench(dir.path(), "commit --rate 0"), 2, "--rate");
    check_failure(&mut bench(dir.path(), "commit --as-deployed --cores 2"), 2, "--cores");
    check_failure(&mut bench(dir.path(), "commit --html a --interval-log a"), 1, "same file");
    check_failure(&mut bench(dir.path(), "commit --html a --interval-log missing/b"), 1, "missing/b");
    assert!(!dir.path().join("a").exists());
    for (words, text) in [
        ("interfaces --size 4K,0", "--size"),
        ("interfaces --size 5M --images 1000", "at most 409 images"),
        ("interfaces --seconds 1m", "raise --turns"),
        ("interfaces --source missing", "name the top of a checkout"),
        ("builds --beside missing", "missing is not a file"),
        ("scaling --size 0", "--size"),
        ("scaling --bandwidth 20Mbit --seconds 0.5", "--seconds 1 or more"),
        ("scaling --bandwidth 20Mbit --size 5M", "--seconds 70 or more"),
        ("scaling --bandwidth 20Mbit --copies 5", "lower --copies"),
        ("scaling --beside missing", "--beside"),
        ("scaling --python missing", "--from rust"),
        ("scaling --from rust --svg missing/plot", "missing/plot"),
    ] {
        check_failure(bench(dir.path(), words).args(["--helio", BENCH]), 1, text);
    }
}

#[test]
fn closed_pipe_changes_no_exit_code_but_a_full_disk_does() {
    let dir = tempfile::tempdir().unwrap();
    let brief = "ceiling --size 1K --in-flight 2 --seconds 0.1";
    let closed = || io::pipe().unwrap().1;
    for (words, code) in [(brief, 0), ("images --rate 0", 1)] {
        assert_eq!(bench(dir.path(), words).stdout(closed()).stderr(closed()).status().unwrap().code(), Some(code));
    }
    let full = File::options().write(true).open("/dev/full").unwrap();
    check_failure(bench(dir.path(), brief).stdout(full), 1, "cannot print");
}

#[test]
fn only_an_unoptimised_build_warns_of_its_figures() {
    let dir = tempfile::tempdir().unwrap();
    let ran = cluster::run(bench(dir.path(), "ceiling --size 1K --in-flight 2 --seconds 0.1")).ok();
    assert_eq!(ran.stderr.contains("this build is unoptimised"), cfg!(debug_assertions), "{}", ran.stderr);
}

#[test]
fn images_compares_two_builds_with_a_light_sender() {
    let dir = tempfile::tempdir().unwrap();
    let run = |seconds: &str| {
        let mut command = bench(dir.path(), "images --bare --size 4K --in-flight 4 --turns 3 --light-sender --json");
        json_of(command.args(["--seconds", seconds, "--helio", BENCH, "--beside", BENCH]))
    };
    // On a busy machine, a short turn may end before its first image.
    let has_ratios = |result: &Value| {
        let ratios = &result["steps"][0]["builds"][1]["ratios"];
        ratios["images_per_second"].is_object() && ratios["light_p99_us"].is_object()
    };
    let result = ["0.1", "1", "5"].into_iter().map(run).find(has_ratios).expect("no turn gave figures");
    let builds = &result["steps"][0]["builds"];
    assert!(builds[0]["ratios"].is_null(), "{result}");
    for figure in ["images_per_second", "light_p99_us"] {
        for spread in [&builds[0]["figures"][figure], &builds[1]["figures"][figure], &builds[1]["ratios"][figure]] {
            let [min, median, max] = ["min", "median", "max"].map(|key| spread[key].as_f64().unwrap());
            assert!(0.0 < min && min <= median && median <= max, "{result}");
        }
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    check_failure(&mut bench(dir.path(), "images --light-sender --helio /bin/true"), 1, "/bin/true: node");
    check_failure(&mut bench(dir.path(), "images --turns 3"), 2, "--beside");
    check_failure(&mut bench(dir.path(), "images --light-sender --nodes 127.0.0.1:1"), 2, "--nodes");
    check_failure(bench(dir.path(), "images --beside missing").args(["--helio", BENCH]), 1, "missing is not a file");
}
