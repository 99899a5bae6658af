//! `bench --nodes` leaves a cluster as it found it, however the run ends.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use cluster::{Cluster, NodeProcess, Problem, Setup};
use heliograph::{Client, Image, Query, Retention, RouteRule, Routing, Sender};
use proto::cluster_change::ClusterChange;
use proto::grants::Grant;
use proto::ids::InboxSeq;
use signal_hook::consts::{SIGINT, SIGTERM};
use tempfile::TempDir;

use crate::{BENCH, keys};
use cluster::timeout::TIMEOUT;

const BRIEF: &str = "images --in-flight 4 --seconds 0.1";

/// A node with keys. Its users have a route and an inbox with names like those of `bench`, and there a retained and a
/// waiting image.
struct InUse {
    cluster: Cluster,
    client: Client,
    key: PathBuf, // that `bench` gets
    keys: TempDir,
}

impl InUse {
    fn start() -> InUse {
        let keys = keys::make(1).unwrap();
        let mut setup = Setup::new(BENCH);
        setup.nodes = 1;
        setup.has_history = true;
        setup.keys = Some(keys.path().to_owned());
        setup.settings.push("memory_bytes = \"1M\"".to_owned());
        let cluster = Cluster::start(setup).unwrap();
        let options = cluster.options(Routing::Home, TIMEOUT);
        let mut client = Client::new(options.clone()).unwrap();
        client.retain_by_default(Duration::from_secs(86_400)).unwrap();
        client.register("bench-0").unwrap();
        client.change_route("bench-route-0", |route| _ = route.add(&RouteRule::to(["bench-0"]))).unwrap();
        let sender = Sender::connect(options, "camera").unwrap();
        for name in ["retained", "waiting"] {
            sender.send(Image::from_bytes(name.into(), name).to(["bench-0"])).unwrap();
        }
        let inbox = client.inbox("bench-0").unwrap();
        client.drop_images(&inbox, InboxSeq(1), |_| {}).unwrap();
        InUse { cluster, client, key: keys.path().join("admin.pem"), keys }
    }

    fn command(&self, words: &str) -> Command {
        let mut command = cluster::command(BENCH);
        command.args(words.split(' ')).args(["--size", "1K", "--nodes", &self.cluster.client_addresses()[0]]);
        command.current_dir(self.cluster.folder()).env("HELIO_KEY", &self.key);
        command
    }

    fn run(&self, words: &str, code: i32, text: &str) -> String {
        let output = self.command(words).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{words}: {said}");
        assert!(said.contains(text), "{words}: {said}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Starts a long run, and returns it with its inbox once images have passed through that.
    fn begin(&mut self, words: &str, other_inbox: &str) -> (NodeProcess, String) {
        let process = NodeProcess::spawn(self.command(words).args(["--seconds", "1h"])).unwrap();
        let name = self.cluster.wait_for("images are received", TIMEOUT, |_| {
            let mut inboxes = self.client.inboxes("", "").unwrap().inboxes.into_iter();
            let own = inboxes.find(|inbox| inbox.acked.0 > 2 && inbox.name != other_inbox);
            own.map(|inbox| inbox.name).ok_or_else(|| Problem("none are".to_owned()))
        });
        (process, name.unwrap())
    }

    /// Gives `bench` a client's key, and returns the grant for the caller to complete.
    fn use_client_key(&mut self) -> Grant {
        let admin = fs::read_to_string(&self.key).unwrap();
        let authority = &admin[admin.rfind("-----BEGIN").unwrap()..];
        self.key = self.keys.path().join("bench.pem");
        fs::write(&self.key, format!("Token: {}\n{authority}", "07".repeat(32))).unwrap();
        Grant {
            key: node::keys::key_id(&[7; 32]),
            name: "bench".to_owned(),
            send_as: vec!["bench*".to_owned()],
            send_to: vec!["*".to_owned()],
            receive: vec!["bench-*".to_owned()],
            ..Grant::default()
        }
    }

    fn check_unchanged(&mut self) {
        let inboxes = self.client.inboxes("", "").unwrap().inboxes;
        let inboxes = Vec::from_iter(inboxes.iter().map(|inbox| (&*inbox.name, inbox.images, &*inbox.seal)));
        assert_eq!(inboxes, [("bench-0", 1, "")]);
        let routes = self.client.routes().unwrap();
        assert_eq!(Vec::from_iter(routes.iter().map(|status| &status.route.name)), ["bench-route-0"]);
        assert_eq!(self.client.find_first(&Query::of("bench-0"), 10).unwrap().len(), 2);
    }
}

#[test]
fn report_has_the_costs_of_the_nodes_themselves() {
    let site = InUse::start();
    let report = site.run("images --in-flight 4 --seconds 2.5 --json", 0, "");
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    let step = &report["steps"][0];
    assert!(step["nodes_cpu_us"].as_f64() > Some(0.0), "{step}");
    assert!(step["nodes"][0]["load"]["drives"][0]["written_bytes_per_second"].as_u64() > Some(0), "{step}");
    assert!(step.get("bottleneck").is_some(), "{step}");
}

#[test]
fn finished_runs_change_nothing() {
    let mut site = InUse::start();
    let tables = site.run(&format!("{BRIEF} --receivers 2 --sealed"), 0, "");
    site.check_unchanged();
    let commits = site.run("commit --in-flight 4 --seconds 0.1", 0, "");
    // This machine's disk and limits are not the cluster's.
    for report in [tables, commits] {
        assert!(report.contains("on this load machine"), "{report}");
        for word in ["ceiling", "baseline", "disk", "fdatasync", "CPU us"] {
            assert!(!report.contains(word), "{report}");
        }
    }
    site.check_unchanged();
}

#[test]
fn failed_runs_change_nothing() {
    let mut site = InUse::start();
    let grant = site.use_client_key();
    site.client.change_cluster(ClusterChange::Grant(grant)).unwrap();
    site.run(&format!("{BRIEF} --rules 2"), 1, "only administrators");
    site.check_unchanged();
    site.run(&format!("{BRIEF} --html /dev/full"), 1, "/dev/full");
    site.check_unchanged();
}

/// `bench` removes only the inboxes and routes that this run made, under its random prefix.
#[test]
fn interrupted_runs_retain_nothing_and_remove_only_their_own_names() {
    let mut site = InUse::start();
    let (mut first, first_inbox) = site.begin("images --rate 20", "");
    for words in ["images --pool", "images --rules 2 --in-flight 64"] {
        let (mut second, inbox) = site.begin(words, &first_inbox);
        let histories = site.client.histories().unwrap().inboxes;
        for name in [&first_inbox, &inbox] {
            let history = histories.iter().find(|history| history.name == *name).unwrap();
            assert_eq!((history.retention, history.images), (Some(Retention::OFF), 0));
        }
        second.terminate().unwrap();
        assert_eq!(second.wait(TIMEOUT).unwrap().unwrap().signal(), Some(SIGTERM));
        site.client.inbox(&first_inbox).unwrap();
    }
    first.interrupt().unwrap();
    assert_eq!(first.wait(TIMEOUT).unwrap().unwrap().signal(), Some(SIGINT));
    site.check_unchanged();
}

/// A signal removes an inbox in which images wait, but only if all are the run's own.
#[test]
fn image_of_another_sender_is_neither_received_nor_removed() {
    let mut site = InUse::start();
    let sender = Sender::connect(site.cluster.options(Routing::Home, TIMEOUT), "camera").unwrap();
    let (mut receiving, first) = site.begin("images --rate 20", "");
    // Its name has the form of those that `bench` gives.
    sender.send(Image::from_bytes(vec![1], "0.1.2.3.0123456789abcdef.0").to([&first])).unwrap();
    assert_eq!(receiving.wait(TIMEOUT).unwrap().unwrap().code(), Some(1));
    let left = site.client.find_first(&Query::of(&first), 10_000).unwrap();
    assert_eq!(left.iter().filter(|image| image.sender == "camera").count(), 1);

    for is_shared in [false, true] {
        let mut command = site.command("images --mode receive --backlog 1000000");
        let mut sending = NodeProcess::spawn(&mut command).unwrap();
        let second = site.cluster.wait_for("images wait", TIMEOUT, |_| {
            let mut inboxes = site.client.inboxes("", "").unwrap().inboxes.into_iter();
            let own = inboxes.find(|inbox| inbox.images > 4 && inbox.name != first);
            own.map(|inbox| inbox.name).ok_or_else(|| Problem("none do".to_owned()))
        });
        let second = second.unwrap();
        if is_shared {
            sender.send(Image::from_bytes(vec![2], "cat.png").to([&second])).unwrap();
        }
        sending.interrupt().unwrap();
        sending.wait(TIMEOUT).unwrap().unwrap();
        let left = site.client.find_first(&Query::of(&second), 10_000);
        assert_eq!(left.map(|left| left.iter().any(|image| image.sender == "camera")).ok(), is_shared.then_some(true));
    }
}

/// `bench` receives for a fixed name only if nothing waited there, and the cluster has no default history.
#[test]
fn key_that_cannot_manage_names_measures_only_where_nothing_is_lost() {
    let mut site = InUse::start();
    let grant = site.use_client_key();
    site.client.grant_restricted(grant).unwrap();
    site.run(BRIEF, 1, "helio keys client bench");
    site.check_unchanged();

    site.client.retain_by_default(Duration::ZERO).unwrap();
    site.run(BRIEF, 1, "images wait for bench-0");
    let inbox = site.client.inbox("bench-0").unwrap();
    assert_eq!(site.client.delete_waiting(&inbox, InboxSeq(2)).unwrap(), 1);
    site.run(BRIEF, 0, "and stay");
}

#[test]
fn partial_second_has_sums_and_lines_have_the_unit_of_their_table() {
    let site = InUse::start();
    let output = site.command("images --rate 0.2 --in-flight 1").output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    // On a busy machine, the only image may fall into a whole second.
    assert!(said.contains("accepted the last 1, ") || said.contains("accepted 1/s"), "{said}");
    let table = site.run("commit --rate 20 --seconds 0.1", 0, " us, p99 ");
    assert!(table.contains("latencies in microseconds"), "{table}");
}

#[test]
fn pool_is_removed_while_its_workers_have_images() {
    let mut site = InUse::start();
    let mut process = NodeProcess::spawn(&mut site.command("images --pool --workers 2 --seconds 2")).unwrap();
    cluster::wait::until("images are in the pool", || {
        site.client.inboxes("", "").unwrap().inboxes.iter().any(|inbox| inbox.pool.is_some() && inbox.images > 0)
    });
    process.interrupt().unwrap();
    assert_eq!(process.wait(TIMEOUT).unwrap().unwrap().signal(), Some(SIGINT));
    site.check_unchanged();
}
