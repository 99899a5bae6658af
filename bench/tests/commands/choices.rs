//! `bench` measures what the user means, or refuses.

use crate::runs::{bench, check_failure, json_of};

/// Nothing connects there: each command fails before.
const NOBODY: &str = "127.0.0.1:1";

#[test]
fn named_cluster_makes_each_command_ask_whose_nodes_it_loads() {
    let dir = tempfile::tempdir().unwrap();
    let with_cluster = |words: &str| {
        let mut command = bench(dir.path(), words);
        command.env("HELIO_NODES", NOBODY);
        command
    };
    for words in ["commit", "images"] {
        check_failure(&mut with_cluster(words), 2, "add --nodes 127.0.0.1:1 to load that cluster, or --local");
    }
    let others = "failover ageing interfaces scaling backlog copies cores folders history http ordered watch";
    for words in others.split(' ').chain(["builds --beside old"]) {
        check_failure(&mut with_cluster(words), 2, "add --local");
    }
    for (flag, first) in [("--local", "its own nodes"), ("--nodes 127.0.0.1:1", "the running cluster at 127.0.0.1:1")] {
        let ran = cluster::run(with_cluster(&format!("commit --size 2K {flag}")));
        assert!(ran.stderr.starts_with(&format!("bench: loading {first}")), "{ran:?}");
    }
}

#[test]
fn bare_nodes_have_neither_keys_nor_history() {
    let dir = tempfile::tempdir().unwrap();
    let words = "images --local --bare --protocol http --mode send --size 1K --in-flight 2 --seconds 0.1 --json";
    let result = json_of(bench(dir.path(), words).env("HELIO_NODES", NOBODY));
    assert!(result["shape"]["keys"] == false && result["shape"]["history"] == false, "{result}");
    assert_eq!(result["steps"][0]["audit"]["good"], true);
}

#[test]
fn value_that_would_not_be_used_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    // The last flag of each line is the wrong one.
    let lines = "\
        commit --in-flight 100000, commit --in-flight 0, commit --seconds 0.001, commit --size 0, commit --cores 0, \
        commit --size 9..1, commit --p99-below 20, commit --rate 5 --p99-below 2ms, commit --start-at 1000, \
        commit --nodes 127.0.0.1:1 --flush mmap, commit --nodes 127.0.0.1:1 --local, \
        images --size 4K...1M, images --size 0, images --senders 0, images --receivers 0, images --in-flight 5000, images --seconds 2h, \
        images --nodes 127.0.0.1:1 --dir here, images --nodes 127.0.0.1:1 --bare, images --pictures here --size 1K, \
        images --senders 2 --workers 4, images --sealed --turns 2, images --backlog 5, images --pool --mode send, \
        images --mode receive --rate 5, images --mode drain --seconds 5, images --protocol s3 --sealed, \
        images --endpoints http://127.0.0.1:1, images --light-sender --interval-log log, \
        failover --kills 0, failover --kills 1 --rate 3, failover --silent --seconds 3, \
        failover --slow pauses --python here, disk --seconds 1h, ceiling --size 0, cores --turns 0, \
        copies --in-flight 0, backlog --starts --turns 2, backlog --receive --seconds 5, http --rounds 0, \
        http --routes send --cameras 5, scaling --from rust --python here, scaling --nodes 1 --copies 3, \
        interfaces --rows send --node here, builds --beside old --rows 4Kx1 --python here";
    for line in lines.split(", ") {
        let flag = line.split(' ').rfind(|word| word.starts_with("--")).unwrap();
        let ran = cluster::run(bench(dir.path(), line));
        assert!(ran.code == 2 && ran.stderr.lines().next().unwrap().contains(flag), "{line}: {ran:?}");
    }
    for (line, text) in [
        ("images --size 65M", "between 1 and 64M"),
        ("images --rate 0.00001", "--rate"),
        ("images --in-flight 1,2 --p99-below 1s", "one load"),
        ("images --nodes 127.0.0.1:1 --protocol http", "--endpoints"),
        ("ceiling --size 64M --in-flight 3", "at most 2"),
    ] {
        check_failure(&mut bench(dir.path(), line), 1, text);
    }
}

#[test]
fn help_lists_the_commands_of_a_user() {
    let help = cluster::run(bench(&std::env::temp_dir(), "--help")).ok().stdout;
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    let names = Vec::from_iter(listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next()));
    assert_eq!(names, ["commit", "images", "merge", "failover", "disk", "ageing", "help"]);
}

#[test]
fn flag_for_a_key_points_to_the_environment() {
    for words in ["images --key bench.pem", "commit --key=admin.pem"] {
        let ran = cluster::run(bench(&std::env::temp_dir(), words));
        assert!(ran.code == 2 && ran.stderr.contains("HELIO_KEY") && !ran.stderr.contains("--keys"), "{ran:?}");
    }
}
