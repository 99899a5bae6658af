//! Why the leader changed, as the running cluster and a node's log tell it.

use admin::text::utc_time;
use cluster::files::files;
use cluster::{Cluster, json_lines};
use heliograph::Routing;
use serde_json::{Value, json};

use crate::setup::{TIMEOUT, helio, register, three_nodes};

/// The elections that this node lists.
fn elections_at(cluster: &Cluster, number: u64) -> Vec<Value> {
    let ran = helio(&cluster.address(number).client, &["cluster", "elections", "--limit", "100", "--json"]).ok();
    json_lines(&ran.stdout)[0]["elections"].as_array().unwrap().clone()
}

#[test]
fn cluster_and_log_tell_each_leader_and_cause_after_snapshots_and_restarts() {
    let started_ms = utc_time::now_ms();
    let mut cluster = three_nodes();
    let former = cluster.wait_leader(TIMEOUT).unwrap().0;
    assert!(cluster.stop(former).unwrap().success());
    cluster.bring_up(former, &[]);
    register(&cluster, &["gallery"]);

    // A busy machine may add elections of its own.
    let before = elections_at(&cluster, former);
    let handed_over = before.iter().find(|election| election["reason"] == "shutdown").expect("a hand-over");
    assert_eq!([&handed_over["cause"], &handed_over["former"]], [&json!("hand-over"), &json!(former)]);
    assert!((started_ms..=utc_time::now_ms()).contains(&handed_over["time_ms"].as_u64().unwrap()), "{handed_over}");
    let leader = handed_over["leader"].as_u64().unwrap();
    assert_ne!(leader, former);
    let cause = format!("a hand-over by n{former}, which was shutting down");
    let table = cluster.helio("cluster elections").ok().stdout;
    assert!(table.contains(&format!("n{leader}      {cause}")), "{table}");
    assert_eq!(cluster.helio("cluster elections --limit 101").code, 2);

    let data = cluster.data_path(leader);
    let log = |words: &[&str]| helio("", &[&["log"], words, &[data.to_str().unwrap()]].concat()).ok().stdout;
    let dump = log(&["dump", "--kind", "election"]);
    let line = dump.lines().find(|line| line.contains(&format!("n{leader} leads, cause: {cause}"))).expect(&dump);
    assert_eq!(utc_time::parse(line.rsplit(' ').next().unwrap()).ok(), handed_over["time_ms"].as_u64(), "{line}");
    let time = handed_over["time_ms"].to_string();
    assert!(log(&["dump", "--kind", "election", "--since", &time, "--until", &time]).contains(&cause));
    let timelines = json_lines(&log(&["dump", "--kind", "timeline", "--json"]));
    let logged = Vec::from_iter(timelines.iter().map(|entry| &entry["record"]["body"]["election"]));
    assert_eq!(logged[0]["cause"] == "first", logged[0]["term"] == json_lines(&log(&["dump", "--json"]))[0]["term"]);
    assert!(before.iter().all(|election| logged.contains(&election)), "{before:#?} {logged:#?}");
    assert!(log(&["stat"]).contains(&cause));
    let stat: Value = log(&["stat", "--json"]).parse().unwrap();
    assert!(stat["terms"].as_array().unwrap().iter().any(|term| term["election"] == *handed_over), "{stat:#}");

    let killed = cluster.wait_leader(TIMEOUT).unwrap().0;
    cluster.kill(killed).unwrap();
    register(&cluster, &["archive"]);
    cluster.bring_up(killed, &[]);
    let before = elections_at(&cluster, killed);
    assert!(
        before.iter().any(|election| election["cause"] == "silence" && election["former"] == killed),
        "{before:#?}"
    );

    // A start applies no record that its snapshot covers.
    let has_snapshot = |cluster: &Cluster, number: u64| {
        files(&cluster.data_path(number)).iter().any(|path| path.extension().is_some_and(|found| found == "snap"))
    };
    cluster::probes::commit(&cluster.options(Routing::Any, TIMEOUT), 1000, TIMEOUT).unwrap();
    cluster.until(
        "each node has a snapshot",
        |cluster| [1, 2, 3].map(|at| has_snapshot(cluster, at)),
        |all| *all == [true; 3],
    );
    cluster.kill_together(&[1, 2, 3]).unwrap();
    cluster.bring_up_all();
    for number in cluster.numbers() {
        let after = elections_at(&cluster, number);
        assert!(after.starts_with(&before), "node {number}: {after:#?}");
        assert!(after[before.len()..].iter().any(|election| election["cause"] == "restart"), "{after:#?}");
    }
    let newest = cluster.helio("cluster elections --limit 1").ok();
    assert!(newest.stdout.lines().count() == 2 && newest.stderr.contains("--limit"), "{newest:?}");
}
