//! What the tests of HTTP share: gateways in this process, and requests to them.

use std::env;
use std::net::TcpListener;
use std::process::Command;
use std::sync::Arc;

use cluster::Cluster;
use cluster::http::Answer;
use gateway::{GatewayConfig, RunningGateway, serve};
use heliograph::{Options, Routing};
use serde_json::{Value, json};

use crate::setup::{TIMEOUT, run};

/// What the tests want to know of an answer.
pub trait Judge {
    fn json(&self) -> Value;
    /// Checks that it is a problem with this status, which names the remedy.
    fn fails(self, status: u16, part: &str);
}

impl Judge for Answer {
    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    fn fails(self, status: u16, part: &str) {
        let found = self.status;
        let problem = self.json();
        assert!(self.head.contains("application/problem+json"), "{problem}");
        assert!(found == status && problem["detail"].as_str().unwrap().contains(part), "{found} {problem}");
    }
}

/// All values of a header; empty if it is missing.
pub fn header(answer: &Answer, name: &str) -> String {
    answer.head.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).collect::<Vec<_>>().join(", ")
}

pub fn ask(gateway: &RunningGateway, line: &str, headers: &[(&str, &str)], body: &[u8]) -> Answer {
    cluster::http::ask(gateway.address(), line, headers, body).unwrap()
}

/// Lists `gallery` page by page, and acknowledges its images up to this place.
pub fn acknowledge(gateway: &RunningGateway, upto: u64) -> Value {
    loop {
        let list = ask(gateway, "GET /v1/inboxes/gallery", &[], b"").json();
        let last = list["images"].as_array().unwrap().iter().rfind(|image| image["place"].as_u64().unwrap() <= upto);
        let Some(last) = last else { return list };
        let answer = ask(gateway, &format!("POST {}", last["ack"].as_str().unwrap()), &[], b"");
        assert_eq!(answer.status, 200, "{}", answer.json());
        if last["place"] == upto || list["next_after"].is_null() {
            return answer.json();
        }
    }
}

/// Options that begin at this node, or at the only one.
pub fn options_at(cluster: &Cluster, number: u64) -> Options {
    let address = cluster.address(number.min(cluster.numbers().len() as u64));
    Options { nodes: vec![address.client.clone()], ..cluster.options(Routing::Any, TIMEOUT) }
}

/// A gateway that begins there. Requests to it have an administrator's token, if the cluster has keys.
pub fn gateway(cluster: &Cluster, number: u64) -> RunningGateway {
    gateway_with(cluster, options_at(cluster, number))
}

/// As `gateway`, with its own way to the nodes.
pub fn gateway_with(cluster: &Cluster, options: Options) -> RunningGateway {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let spool = cluster.folder().to_owned();
    let names = Vec::new();
    let report = Arc::new(|| json!({}));
    cluster.authorize(listener.local_addr().unwrap()).unwrap();
    serve(listener, GatewayConfig { options, spool, names, report, node: None, metrics: None }).unwrap()
}

/// Runs `body`, which is the test of that name, in a process of its own. All gateways of a process share their
/// budgets, so a test that uses one up would get other tests refused.
pub fn alone(name: &str, body: fn()) {
    if env::var_os("HELIO_TEST_ALONE").is_some() {
        return body();
    }
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", name]).env("HELIO_TEST_ALONE", "1");
    let ran = run(command);
    assert!(ran.code == 0 && ran.stdout.contains(" 1 passed"), "{}{}", ran.stdout, ran.stderr);
}
