//! The commands that need `helio` or many seconds, in their shortest form. No speed is judged.
//!
//! `cargo test-long` builds both programs. `commit` and `images` run in `tests/commands`.

#![allow(clippy::unwrap_used)]

use serde_json::Value;

/// Runs `bench` and returns its output. It must succeed, and leave no file.
fn printed(words: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    let mut command = cluster::command(env!("CARGO_BIN_EXE_bench"));
    command.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/../net/python"));
    let output = command.args(words.split(' ')).current_dir(&dir).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 0);
    String::from_utf8(output.stdout).unwrap()
}

fn bench(words: &str) -> Value {
    printed(words).parse().unwrap()
}

fn check_text(words: &str, expected: &[&str]) {
    let text = printed(words);
    assert!(expected.iter().all(|part| text.contains(part)), "{expected:?}: {text}");
}

/// Checks that the list has `rows` rows, and that each has these figures above zero.
fn check_rows(list: &Value, rows: usize, keys: &[&str]) {
    assert_eq!(list.as_array().unwrap().len(), rows, "{list}");
    for row in list.as_array().unwrap() {
        assert!(keys.iter().all(|key| row[key].as_f64() > Some(0.0)), "{row}");
    }
}

/// The flags for the modules. `.ci/run` names a Python with all extras, and a checkout whose TypeScript is compiled.
fn module_flags() -> Option<(String, String)> {
    let source = std::env::var("HELIO_BENCH_SOURCE").ok()?;
    Some((format!("--python {} --source {source}", std::env::var("HELIO_BENCH_PYTHON").ok()?), source))
}

fn names_in(list: &Value) -> Vec<&str> {
    list.as_array().unwrap().iter().map(|row| row["row"].as_str().unwrap()).collect()
}

fn check_spread(spread: &Value) {
    let [min, median, max] = ["min", "median", "max"].map(|key| spread[key].as_f64().unwrap());
    assert!(0.0 < min && min <= median && median <= max, "{spread}");
}

#[test]
fn images_arrive_through_every_interface() {
    let flags = module_flags().map_or(String::new(), |(flags, _)| format!(" {flags}"));
    let result = bench(&format!("interfaces --size 4K --images 5 --in-flight 2 --turns 1 --json{flags}"));
    assert!(result["shape"]["keys"] == true && result["shape"]["history"] == true, "{result}");
    let not_run = names_in(&result["not_run"]);
    let may_be_missing = |row: &&str| ["ftp", "asyncio-", "typescript-"].iter().any(|start| row.starts_with(start));
    assert!(not_run.iter().all(|row| flags.is_empty() && may_be_missing(row)), "{result}");
    assert_eq!(names_in(&result["rows"]).len() + not_run.len(), 32);
    for row in result["rows"].as_array().unwrap() {
        check_spread(&row["images_per_second"]);
        if row["row"] != "rust" {
            check_spread(&row["percent_of_rust"]);
        }
    }
}

#[test]
fn interface_is_measured_alone_and_one_without_its_interpreter_is_named() {
    let rows = "--rows rust-outputs,python-send,typescript-work --no-share --python missing --node missing";
    // So many outputs need a second frame, which has only one.
    let text = printed(&format!("interfaces {rows} --size 1K --images 201 --turns 1"));
    for part in ["not run: python-send: missing cannot", "not run: typescript-work: missing cannot", "\nrust-outputs "]
    {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(!text.contains("\nrust "), "{text}");
}

#[test]
fn two_builds_are_compared_in_every_row() {
    let helio = std::path::Path::new(env!("CARGO_BIN_EXE_bench")).with_file_name("helio");
    let flags = module_flags().map_or(String::new(), |(flags, source)| format!(" {flags} --beside-source {source}"));
    let result = bench(&format!("builds --beside {} --turns 1 --seconds 0.05 --json{flags}", helio.display()));
    let not_run = names_in(&result["not_run"]);
    assert_eq!(not_run, if flags.is_empty() { vec!["python-outputs", "typescript-outputs"] } else { Vec::new() });
    assert_eq!(names_in(&result["rows"]).len() + not_run.len(), 10);
    for row in result["rows"].as_array().unwrap() {
        for key in ["ratio", "per_second", "beside_per_second"] {
            check_spread(&row[key]);
        }
    }
}

#[test]
fn full_store_turns_over_through_a_restart_and_a_lost_node() {
    let result = bench("ageing --in-memory --store 768M --turnovers 3 --json");
    let turnovers = result["turnovers"].as_array().unwrap();
    assert_eq!(Vec::from_iter(turnovers.iter().map(|turnover| &turnover["fault"])), ["", "restart", "lost node"]);
    assert!(turnovers[1]["stored_percent"].as_f64() > Some(70.0), "{result}");
    assert_eq!(result["refused_with_room"], 0, "{result}");
}

#[test]
fn python_sends_each_image_once_while_its_node_is_frozen() {
    let result = bench("failover --silent --kills 1 --size 1000 --in-flight 1 --json");
    assert_eq!(result["python"]["kills"], 1, "{result}");
}

/// Two copies are two entries and two writes. The rest is headers, the log, and images under way at both ends of the run.
#[test]
fn each_accepted_byte_enters_nodes_and_is_written_about_twice_on_a_full_network() {
    let dir = env!("CARGO_TARGET_TMPDIR");
    let result = bench(&format!("scaling --bandwidth 20Mbit --nodes 6 --size 128K --in-flight 8 --dir {dir} --json"));
    let points = result["points"].as_array().unwrap();
    assert_eq!(Vec::from_iter(points.iter().map(|point| &point["to"])), ["pool", "inboxes"]);
    for point in points {
        let times = ["times_entered", "times_written"].map(|key| point["this"][key].as_f64().unwrap());
        assert!((1.8..2.3).contains(&times[0]) && (1.8..3.0).contains(&times[1]), "{point}");
    }
}

#[test]
fn folders_are_sent_and_received_by_each_route() {
    check_rows(&bench("folders --files 50 --rounds 1 --json")["routes"], 4, &["per_s", "beside_per_s", "bar"]);
}

#[test]
fn watched_folder_sends_each_file_once() {
    let expected = ["--watch --remove", "50 new files were accepted", "idle CPU", "lost 0, duplicates 0"];
    check_text("watch --files 4 --rounds 1 --staying 10 --scans 1", &expected);
}

#[test]
fn images_of_a_lost_node_are_copied_beside_a_sender() {
    let result = bench("copies --stored 128M --size 1K --in-flight 1 --seconds 0.05 --rounds 1 --json");
    assert!(result["idle"]["copied_mb_per_second"].as_f64() > Some(0.0), "{result}");
    assert_eq!(result["audit"]["good"], true);
}

#[test]
fn history_is_searched_and_replayed() {
    check_text("history --images 1000", &["1000 images were sent", "labels are scanned", "replay: ", "full history"]);
}

#[test]
fn ordered_pool_is_compared_with_a_plain_one() {
    let expected = ["live cameras: ordered", "stored images: with the backlog", "the order was checked"];
    check_text("ordered --keys 8 --workers 2 --images 256 --backlog 300 --turns 1", &expected);
}

#[test]
fn backlog_outlasts_starts_and_a_node_that_was_away() {
    let expected = ["after kill -9", "during snapshots", "caught up", "210 of 210 received"];
    check_text("backlog --images 200 --receivers 2 --senders 2 --seconds 1", &expected);
}

#[test]
fn each_route_of_http_is_compared() {
    let result = bench("http --size 1K --in-flight 2 --waiting 10 --rounds 1 --seconds 0.1 --json");
    // On a busy machine, so short a turn may end before its first image.
    check_rows(&result["routes"], 5, &["bar"]);
    assert!(result["waiting"]["threads"].as_u64() > Some(0), "{result}");
}

#[test]
fn python_cameras_reach_the_gateways_of_a_cluster_with_keys() {
    let words = "scaling --nodes 1 --cores 1 --from python --to receiver --cameras 2 --size 4K --seconds 0.1 --json";
    assert!(bench(words)["points"][0]["this"]["images_per_second"].as_f64() > Some(0.0));
}

#[test]
fn pool_is_compared_with_an_ordered_inbox() {
    check_text("images --pool --workers 2 --size 1K --seconds 1", &["2 workers", "lost 0, duplicates 0"]);
}

#[test]
fn slow_follower_and_slow_leader_lose_no_image() {
    let result = bench("failover --slow pauses --rate 6 --seconds 1 --size 1K --json");
    assert_eq!(result["slow"].as_array().unwrap().len(), 2);
    assert_eq!(result["audit"]["good"], true);
}

#[test]
fn pinned_and_polling_node_are_compared_with_the_default() {
    check_text("cores --size 1K --seconds 0.1 --turns 1", &["pinned", "polling lowers p50 of one image"]);
}

#[test]
fn limits_of_the_machine_are_measured() {
    check_rows(&bench("disk --seconds 0.05 --json")["log_flushes"], 6, &["records_per_second"]);
    check_text("ceiling --size 1K --in-flight 2 --seconds 0.1", &["images/s"]);
}
