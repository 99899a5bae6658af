//! An operator with a cluster, and images that wait for `gallery`.

use cluster::{Cluster, Ledger, Problem, Setup};
use heliograph::Routing;
use serde_json::Value;

use crate::setup::{Ran, TIMEOUT, helio, receive_and_check, register, send, shaped, wait_enabled};

pub struct Operator {
    pub cluster: Cluster,
    ledger: Ledger,
}

impl Operator {
    /// Starts no node.
    pub fn prepare(nodes: u64) -> Operator {
        Operator::from_setup(Setup { nodes, ..shaped() })
    }

    /// Starts no node.
    pub fn from_setup(setup: Setup) -> Operator {
        let cluster = Cluster::prepare(Setup { spare: 1, ..setup }).unwrap();
        Operator { cluster, ledger: Ledger::new() }
    }

    pub fn start(nodes: u64) -> Operator {
        let mut operator = Operator::prepare(nodes);
        operator.form();
        operator
    }

    pub fn form(&mut self) {
        self.start_all();
        self.cluster.wait_ready(TIMEOUT).unwrap();
        wait_enabled(&mut self.cluster, 1);
        register(&self.cluster, &["gallery"]);
    }

    /// Starts the nodes that do not run, and waits until the cluster is healthy.
    pub fn start_all(&mut self) {
        self.cluster.start_all().unwrap();
        self.healthy();
    }

    pub fn restart(&mut self, number: u64, arguments: &[&str]) {
        self.cluster.kill(number).unwrap();
        self.cluster.start_node_with(number, arguments).unwrap();
    }

    pub fn helio(&self, line: &str) -> Ran {
        self.cluster.helio(line)
    }

    /// Changes the cluster, and waits until all nodes that run know it.
    pub fn set(&mut self, flags: &str) {
        self.helio(&format!("cluster set {flags}")).ok();
        let applied = |cluster: &mut Cluster| -> Result<Vec<u64>, Problem> {
            cluster.running().into_iter().map(|number| Ok(cluster.status(number)?.applied.0)).collect()
        };
        let is_known = |cluster: &mut Cluster| {
            let all = applied(cluster)?;
            if all.iter().all(|index| *index == all[0]) { Ok(()) } else { Err(Problem(format!("{all:?}"))) }
        };
        self.cluster.wait_for("the change is known", TIMEOUT, is_known).unwrap();
    }

    /// Returns the nodes that store the last image.
    pub fn send(&mut self, images: usize, length: usize) -> Vec<u64> {
        let sender = self.cluster.camera(Routing::Any);
        let mut holders = Vec::new();
        for _ in 0..images {
            let name = format!("image-{}", self.ledger.sent().len());
            holders = send(&sender, &mut self.ledger, &name, &["gallery"], length).holders;
        }
        holders.iter().map(|holder| holder.address.node.0).collect()
    }

    pub fn receive_all(&self) {
        receive_and_check(&self.cluster, &self.ledger, "gallery");
    }

    /// Waits for a health issue whose remedy has these words.
    #[track_caller]
    pub fn sees(&mut self, kind: &str, remedy: &str) -> Value {
        self.sees_after(kind, remedy, |_| {})
    }

    /// The same, but does something before each look.
    #[track_caller]
    pub fn sees_after(&mut self, kind: &str, remedy: &str, cause: impl Fn(&mut Cluster)) -> Value {
        let is_it = |issue: &Value| issue["kind"] == kind && issue["remedy"].as_str().unwrap().contains(remedy);
        self.wait(kind, cause, |health| health["troubles"].as_array().unwrap().iter().any(is_it))
    }

    #[track_caller]
    pub fn healthy(&mut self) -> Value {
        self.wait("healthy", |_| {}, |health| health["state"] == "healthy")
    }

    /// Waits until the node may be stopped, as a script for rolling maintenance does.
    pub fn may_stop(&mut self, number: u64) {
        let words = format!("cluster can-stop {number}");
        self.cluster.until("the node may be stopped", |cluster| cluster.helio(&words), |ran| ran.code == 0);
    }

    #[track_caller]
    fn wait(&mut self, what: &str, cause: impl Fn(&mut Cluster), holds: impl Fn(&Value) -> bool) -> Value {
        let look = |cluster: &mut Cluster| {
            cause(cluster);
            let health = health_of(&cluster.client_addresses().join(","));
            if holds(&health) { Ok(health) } else { Err(Problem(health.to_string())) }
        };
        self.cluster.wait_for(what, TIMEOUT, look).unwrap()
    }
}

pub fn health_of(nodes: &str) -> Value {
    serde_json::from_str::<Value>(&helio(nodes, &["status", "--json", "--timeout", "1"]).stdout).unwrap()["health"]
        .take()
}
