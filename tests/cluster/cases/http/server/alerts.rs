//! What the alert rules need is served to the key that the manual makes for Prometheus.

use std::fs;

use cluster::keyring::token_in;
use serde_json::Value;

use super::fixture::{Fixture, until};

const RULES: &str = include_str!("../../../../../docs/alerts.yml");

/// Makes that key, and returns how to get a page of node 1 with it.
fn prometheus(fixture: &Fixture) -> impl Fn(&str) -> String + use<> {
    let file = fixture.file("prometheus.pem");
    fixture.helio(&["keys", "client", "prometheus", "--receive", "prometheus", "--out", &file]).ok();
    let bearer = format!("Bearer {}", token_in(file).unwrap());
    let endpoint = fixture.endpoints[0];
    move |path| {
        let answer = cluster::http::ask(endpoint, &format!("GET {path}"), &[("Authorization", &bearer)], b"").unwrap();
        String::from_utf8(answer.body).unwrap()
    }
}

#[test]
fn every_metric_of_the_alert_rules_is_served() {
    for has_inboxes in [false, true] {
        let fixture = Fixture::start(1, |fixture| {
            fixture.keys(&["renew", "--days", "9"]).ok(); // So that there is a health issue.
            Vec::from_iter(has_inboxes.then(|| "--metrics-inboxes=100".to_owned()))
        });
        let picture = fixture.file("cat.png");
        fs::write(&picture, "cat").unwrap();
        fixture.helio(&["route", "add", "line", "--to", "gallery"]).ok();
        fixture.helio(&["send", &picture, "--to", "line"]).ok();
        fixture.helio(&["inbox", "gallery", "--out", &fixture.file("out")]).ok();
        let get = prometheus(&fixture);
        until("the node has told its memory", || get("/metrics").contains("heliograph_memory_"));
        let page = get("/metrics");
        assert_eq!(page.contains("heliograph_inbox_retained_images{inbox=\"gallery\"} 1\n"), has_inboxes, "{page}");
        let served: Vec<&str> = page.lines().filter_map(|line| line.split([' ', '{']).next()).collect();
        let words = RULES.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        // Watchers, archivers and the FTP server write their metrics into files. Their own tests check those.
        let of_clients = ["heliograph_watch_", "heliograph_archive_", "heliograph_ftp_"];
        let is_of_clients = |word: &str| of_clients.iter().any(|prefix| word.starts_with(prefix));
        let is_of_nodes = |word: &&str| word.starts_with("heliograph_") && !is_of_clients(word);
        let used: Vec<&str> = words.filter(is_of_nodes).collect();
        assert!(used.len() > 10, "{used:?}");
        for name in used {
            let tells_names = name.starts_with("heliograph_inbox_") || name.starts_with("heliograph_route_");
            assert_eq!(served.contains(&name), has_inboxes || !tells_names, "{name}: {page}");
        }
    }
}

#[test]
fn command_http_and_metrics_show_an_expiring_key_until_it_is_renewed() {
    let fixture = Fixture::start(3, |fixture| {
        fixture.keys(&["node", "3", "--days", "9"]).ok();
        Vec::new()
    });
    let get = prometheus(&fixture);
    let health = |json: &str| serde_json::from_str::<Value>(json).unwrap()["health"].take();
    let all_show = |state: &str, line: &str| {
        let reported = health(&fixture.helio(&["status", "--json"]).stdout);
        let page = get("/metrics");
        let lines = [&format!("heliograph_health{{state=\"{state}\"}} 1\n"), line];
        reported["state"] == state
            && reported == health(&get("/v1/cluster"))
            && lines.iter().all(|line| page.contains(line))
    };
    until("the key expires", || all_show("degraded", "heliograph_troubles{kind=\"key_expires\"} 1\n"));
    fixture.keys(&["renew"]).ok();
    until("it is renewed", || all_show("healthy", "heliograph_survives_nodes 1\n"));
}
