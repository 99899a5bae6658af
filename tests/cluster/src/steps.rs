//! The steps that many tests take with a cluster. Each panics if it fails, or waits longer than `TIMEOUT`.

#![allow(clippy::unwrap_used)]

use std::fmt::Debug;
use std::process::Command;

use heliograph::{Client, Routing, Sender};
use proto::client::NodeStatus;
use serde_json::Value;

use crate::wait::TIMEOUT;
use crate::{Cluster, Problem, Ran, command, ensure, run};

impl Cluster {
    /// Starts a node with further arguments, and waits until the cluster is ready.
    #[track_caller]
    pub fn bring_up(&mut self, number: u64, arguments: &[&str]) {
        self.start_node_with(number, arguments).unwrap();
        self.wait_ready(TIMEOUT).unwrap();
    }

    /// As `bring_up`, for all nodes that are not running.
    #[track_caller]
    pub fn bring_up_all(&mut self) {
        self.start_all().unwrap();
        self.wait_ready(TIMEOUT).unwrap();
    }

    /// Runs a node that must refuse to start.
    pub fn refused_start(&self, number: u64, arguments: &[&str]) -> Ran {
        run(command(&self.program()).args(["node", "--config"]).arg(self.config_path(number)).args(arguments))
    }

    /// `helio` for an administrator who works in the cluster's folder, and has `config` and `state` there.
    pub fn helio_command<'a>(&self, arguments: impl IntoIterator<Item = &'a str>) -> Command {
        let mut command = self.client_command(&self.program());
        command.args(arguments).current_dir(self.folder());
        command.env("XDG_STATE_HOME", self.folder().join("state")).env("XDG_CONFIG_HOME", self.folder().join("config"));
        command
    }

    /// Runs `helio_command` with arguments that are separated by blanks.
    pub fn helio(&self, words: &str) -> Ran {
        run(self.helio_command(words.split(' ')))
    }

    /// An administrator's client.
    pub fn client(&self) -> Client {
        Client::new(self.options(Routing::Any, TIMEOUT)).unwrap()
    }

    /// A sender with the name `camera`.
    #[track_caller]
    pub fn camera(&self, routing: Routing) -> Sender {
        Sender::connect(self.options(routing, TIMEOUT), "camera").unwrap()
    }

    /// How many images wait in an inbox. Failed ones count, too.
    #[track_caller]
    pub fn waiting(&self, name: &str) -> u64 {
        self.client().inbox(name).unwrap().images
    }

    /// Waits until `look` finds a value that passes, and returns it.
    #[track_caller]
    pub fn until<T: Debug>(
        &mut self,
        what: &str,
        mut look: impl FnMut(&Cluster) -> T,
        is_so: impl Fn(&T) -> bool,
    ) -> T {
        let check = |cluster: &mut Cluster| {
            let found = look(cluster);
            ensure(is_so(&found), || format!("{found:?}")).map(|()| found)
        };
        self.wait_for(what, TIMEOUT, check).unwrap()
    }

    /// Waits until a node's status meets the condition.
    #[track_caller]
    pub fn until_status(&mut self, number: u64, what: &str, is_so: impl Fn(&NodeStatus) -> bool) {
        self.until(what, |cluster| cluster.status(number), |status| status.as_ref().is_ok_and(&is_so)).unwrap();
    }

    /// Waits until the status of every running node meets the condition.
    #[track_caller]
    pub fn until_all(&mut self, what: &str, is_so: impl Fn(&NodeStatus) -> bool) {
        let look = |cluster: &Cluster| Vec::from_iter(cluster.running().into_iter().map(|at| cluster.status(at)));
        self.until(what, look, |all| all.iter().all(|status| status.as_ref().is_ok_and(&is_so)));
    }

    /// Waits for what `helio status --json` reports, and returns it.
    #[track_caller]
    pub fn until_report(&mut self, what: &str, is_so: impl Fn(&Value) -> bool) -> Value {
        let look = |cluster: &mut Cluster| {
            let ran = cluster.helio("status --json");
            ran.stdout.parse().ok().filter(&is_so).ok_or_else(|| Problem(ran.said()))
        };
        self.wait_for(what, TIMEOUT, look).unwrap()
    }

    /// Waits until the last 200 lines of a node's log have `part`, and returns them.
    #[track_caller]
    pub fn until_logged(&mut self, number: u64, part: &str) -> String {
        self.until(part, |cluster| cluster.log_tail(number, 200), |tail| tail.contains(part))
    }
}
