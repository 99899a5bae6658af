//! The cluster of one run of `bench scaling`, with keys and history.

use std::path::Path;

use client::{Options, Routing};
use cluster::address::{free_ports, own_address};
use cluster::{Cluster, Problem, Setup, problem};

use super::case::{Case, Language};
use crate::failure::failed;
use crate::harness::node;
use crate::report::shape;
use crate::traffic::ground::PATIENCE;

/// A cluster that is ready.
pub struct Subject {
    pub cluster: Cluster,
    pub options: Options,
    /// For Python; else empty.
    pub gateways: Vec<String>,
}

pub fn setup(case: Case, copies: u8, program: &Path, keys: &Path) -> Result<Setup, String> {
    let mut setup = node::setup(Path::new("."), case.cores)?;
    setup.program = std::path::absolute(program).map_err(failed("the program"))?;
    setup.nodes = case.nodes;
    setup.keys = Some(keys.to_owned());
    setup.has_history = true;
    setup.settings = vec![
        format!("copies = {}", case.nodes.min(copies.into())),
        // By default, a node has a core for every second CPU.
        format!("machine_cpus = {}", 2 * case.cores),
        format!("http_threads = {}", case.http_threads()),
        "http = \"off\"".to_owned(),
    ];
    Ok(setup)
}

impl Subject {
    pub fn start(case: Case, setup: Setup) -> Result<Subject, Problem> {
        let own = own_address();
        let hosts = setup.places.iter().filter_map(|place| place.ip).chain(std::iter::repeat(own));
        let count = if case.from == Language::Python { case.nodes as usize } else { 0 };
        let hosts = Vec::from_iter(hosts.take(count));
        let cluster = Cluster::prepare(setup)?;
        let ports = free_ports(own, count).map_err(problem("ports for HTTPS"))?;
        let gateways = hosts.iter().zip(ports).map(|(ip, port)| format!("https://{ip}:{port}")).collect();
        let mut subject = Subject { options: cluster.options(Routing::Home, PATIENCE), cluster, gateways };
        (1..=case.nodes).try_for_each(|number| subject.start_node(number))?;
        let leader = subject.cluster.wait_ready(PATIENCE)?;
        subject.cluster.wait_for("the newest version and the history are enabled", PATIENCE, |cluster| {
            let status = cluster.status(leader.0)?;
            let has_history = shape::of_cluster(&subject.options).map_err(problem("the shape"))?.has_history;
            if status.enabled >= status.version && has_history {
                Ok(())
            } else {
                Err(Problem("they are not".to_owned()))
            }
        })?;
        Ok(subject)
    }

    /// Stops each node in turn, and starts it again when the others have noticed.
    pub fn restart(&mut self) -> Result<(), Problem> {
        for number in self.cluster.numbers() {
            self.cluster.stop(number)?;
            self.cluster.wait_ready(PATIENCE)?;
            self.start_node(number)?;
            self.cluster.wait_ready(PATIENCE)?;
        }
        Ok(())
    }

    pub fn process_ids(&self) -> Vec<u32> {
        self.cluster.numbers().into_iter().filter_map(|number| self.cluster.process_id(number)).collect()
    }

    fn start_node(&mut self, number: u64) -> Result<(), Problem> {
        let http = self.gateways.get(number as usize - 1).map(|url| ["--http", url.trim_start_matches("https://")]);
        self.cluster.start_node_with(number, http.as_ref().map_or(&[], |flags| flags))
    }
}
