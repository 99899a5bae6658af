//! `helio cluster self-test`: runs the self-test, and prints its figures and what follows from them.

use std::ops::RangeInclusive;
use std::time::Duration;

use admin::access::connect;
use admin::selftest::Measurements;
use admin::selftest::forecast::{Bound, Forecast, Resource};
use admin::selftest::outliers::{self, Outlier};
use admin::selftest::run::SelfTest;
use admin::status::survey::Survey;
use admin::text::numbers::counted;
use heliograph::Options;
use heliograph::health::{rate_text, time_text};
use proto::ids::NodeId;
use proto::selftest::SELF_TEST_MS_MAX;
use serde_json::{Value, json};

use super::arguments::SelfTestArguments;
use super::maintenance;
use crate::terminal::consent::{confirm, has_terminal};
use crate::terminal::exit::{Cause, Failure};
use crate::terminal::table::Table;

const SECONDS_RANGE: RangeInclusive<f64> = 0.1..=SELF_TEST_MS_MAX as f64 / 1000.0;

pub(super) fn run(arguments: &SelfTestArguments) -> Result<(), Failure> {
    if !SECONDS_RANGE.contains(&arguments.seconds) {
        return Err(Failure::new(Cause::Usage, "--seconds is out of range: use 0.1 to 10 seconds"));
    }
    let survey = maintenance::survey(&arguments.nodes)?;
    let newest = survey.newest().expect("a majority has answered");
    if newest.grant.as_ref().is_some_and(|grant| !grant.administer) {
        return Err(Failure::new(
            Cause::Refused,
            "only an administrator may run the self-test: name that key with --key",
        ));
    }
    let options = Options { cluster: newest.cluster, ..connect::options(&arguments.nodes)? };
    let is_encrypted = options.key.is_some();
    let test = SelfTest::new(&survey, options, Duration::from_secs_f64(arguments.seconds));
    let seconds = test.estimate().as_secs() + 1;
    if newest.clients > 0 && !arguments.yes {
        ask(newest.clients, seconds)?;
    }
    note!("Testing {} for about {seconds} s.", counted(survey.nodes.len() as u64, "node"));
    let mut found = test.run()?;
    let silent = survey.all().into_iter().filter(|node| !survey.nodes.contains_key(node));
    found.failures.extend(silent.map(|node| (node, "it does not answer; see `helio status`".to_owned())));
    let copies = newest.settings.copies.unwrap_or(1);
    let report = Report::new(&survey, Forecast { found: &found, ring: &survey.ring, copies, is_encrypted });
    if arguments.json {
        say!("{:#}", report.json());
    } else {
        report.print();
    }
    if found.failures.is_empty() {
        return Ok(());
    }
    let failures = Vec::from_iter(found.failures.iter().map(|(node, reason)| format!("{node}: {reason}")));
    Err(Failure::new(Cause::Failed, format!("the self-test is incomplete: {}", failures.join("; "))))
}

fn ask(names: u64, seconds: u64) -> Result<(), Failure> {
    let names = counted(names, "registered name");
    note!(
        "This cluster is in use: it has {names}. The test fills its drives' queues and its ports for about {seconds} s."
    );
    note!("Images are slower meanwhile, and their traffic lowers the figures.");
    if !has_terminal() {
        return Err(Failure::new(Cause::Refused, "nothing was tested; add --yes to test a cluster that is in use"));
    }
    if confirm("Run the test?") { Ok(()) } else { Err(Failure::new(Cause::Refused, "nothing was tested")) }
}

struct Report<'a> {
    found: &'a Measurements,
    forecast: Forecast<'a>,
    nodes: Vec<NodeId>,
    outliers: Vec<Outlier>,
    commit: Option<Duration>,
}

impl<'a> Report<'a> {
    fn new(survey: &Survey, forecast: Forecast<'a>) -> Report<'a> {
        let nodes = Vec::from_iter(survey.all());
        let outliers = outliers::find(forecast.found, &nodes);
        let commit = survey.leader().and_then(|leader| forecast.commit(leader));
        Report { found: forecast.found, forecast, nodes, outliers, commit }
    }

    fn print(&self) {
        for table in [self.drives(), self.paths(), self.cores()].iter().filter(|table| !table.is_empty()) {
            say!("{}\n", table.render());
        }
        for Outlier { node, text } in &self.outliers {
            say!("{node} is odd: {text}");
        }
        if self.outliers.is_empty() && self.nodes.len() > 1 {
            say!("no node is much slower than the others");
        }
        let copies = self.forecast.copies;
        say!("with large images and {copies} {}, expect about:", if copies == 1 { "copy" } else { "copies" });
        say!("  many inboxes  {}", bound_text(self.forecast.many_inboxes()));
        say!("  one inbox     {}", bound_text(self.slowest_inbox()));
        say!(
            "  a commit      {}",
            self.commit.map_or("unknown".to_owned(), |time| format!("{} at best", time_text(time)))
        );
        say!("Small images, and the clients' own machines and networks, give less: `bench images` measures that.");
    }

    /// At the home that gives it the least.
    fn slowest_inbox(&self) -> Option<Bound> {
        let homes = self.forecast.ring.shares().filter(|(_, share)| *share > 0.0);
        homes.map(|(home, _)| self.forecast.one_inbox(home)).min().flatten()
    }

    fn name(&self, node: NodeId) -> String {
        if self.outliers.iter().any(|outlier| outlier.node == node) { format!("{node} odd") } else { node.to_string() }
    }

    fn drives(&self) -> Table {
        let mut table = Table::new(&["node", "drive", "durable writes", "4 KiB, p50", "p99"]);
        for (&node, drives) in &self.found.drives {
            for drive in drives {
                let rate = drive.bytes_per_second.map_or("-".to_owned(), rate_text);
                table.row(vec![
                    self.name(node),
                    drive.path.clone(),
                    rate,
                    us_text(drive.p50_us),
                    us_text(drive.p99_us),
                ]);
            }
        }
        table
    }

    fn paths(&self) -> Table {
        let mut table = Table::new(&["from", "to", "bandwidth", "round trip"]);
        for (&(from, to), path) in &self.found.paths {
            table.row(vec![
                self.name(from),
                self.name(to),
                rate_text(path.bytes_per_second),
                us_text(path.round_trip_us),
            ]);
        }
        table
    }

    fn cores(&self) -> Table {
        let mut table = Table::new(&["node", "cores", "slowest cipher", "slowest checksums"]);
        for (&node, cores) in &self.found.cores {
            let slowest = self.found.slowest_core(node).unwrap_or_default();
            let cores = cores.len().to_string();
            table.row(vec![self.name(node), cores, rate_text(slowest.cipher_bytes), rate_text(slowest.checksum_bytes)]);
        }
        table
    }

    fn json(&self) -> Value {
        let paths = self.found.paths.iter().map(|((from, to), path)| {
            json!({ "from": from.0, "to": to.0, "bytes_per_second": path.bytes_per_second, "round_trip_us": path.round_trip_us })
        });
        let failures = self.found.failures.iter().map(|(node, reason)| json!({ "node": node.0, "reason": reason }));
        json!({
            "nodes": Vec::from_iter(self.nodes.iter().map(|node| self.node_json(*node))),
            "paths": Vec::from_iter(paths),
            "expected": {
                "copies": self.forecast.copies,
                "many_inboxes": self.forecast.many_inboxes().map(bound_json),
                "one_inbox": self.slowest_inbox().map(bound_json),
                "commit_us": self.commit.map(proto::time::micros),
            },
            "failures": Vec::from_iter(failures),
        })
    }

    fn node_json(&self, node: NodeId) -> Value {
        let drives = self.found.drives.get(&node).into_iter().flatten().map(|drive| {
            json!({ "path": drive.path, "bytes_per_second": drive.bytes_per_second, "p50_us": drive.p50_us, "p99_us": drive.p99_us })
        });
        let cores = self.found.cores.get(&node).into_iter().flatten().map(|core| {
            json!({ "cipher_bytes_per_second": core.cipher_bytes, "checksum_bytes_per_second": core.checksum_bytes })
        });
        let odd = self.outliers.iter().filter(|outlier| outlier.node == node).map(|outlier| outlier.text.as_str());
        json!({
            "node": node.0,
            "drives": Vec::from_iter(drives),
            "cores": Vec::from_iter(cores),
            "odd": Vec::from_iter(odd),
            "one_inbox": self.forecast.one_inbox(node).map(bound_json),
        })
    }
}

fn us_text(us: u64) -> String {
    time_text(Duration::from_micros(us))
}

fn word_of(resource: Resource) -> &'static str {
    match resource {
        Resource::Drives => "drives",
        Resource::Port => "port",
        Resource::Cores => "cores",
    }
}

fn bound_text(bound: Option<Bound>) -> String {
    let Some(Bound { bytes_per_second, node, resource }) = bound else { return "unknown".to_owned() };
    format!("{}, limited by the {} of {node}", rate_text(bytes_per_second), word_of(resource))
}

fn bound_json(bound: Bound) -> Value {
    json!({ "bytes_per_second": bound.bytes_per_second, "node": bound.node.0, "limited_by": word_of(bound.resource) })
}
