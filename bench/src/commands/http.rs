//! `bench http`: compares each use of the HTTP gateway with the native client, in alternating turns.
//!
//! Every turn ends with an empty inbox, so that all begin with the same free space. The first round only warms up.

mod receiving;
mod sending;
mod waiting;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use cluster::Shape;
use cluster::ledger::bytes_of;
use serde_json::{Value, json};

use self::sending::TrialResult;
use crate::failure::{BenchError, failed};
use crate::harness::keys;
use crate::harness::testbed::{Gateways, RECEIVER, Testbed, TestbedLayout};
use crate::measure::rounds;
use crate::report::numbers::{name_of, print_table, round};
use crate::report::{progress, shape};
use crate::traffic::audit::DeliveryAudit;
use crate::traffic::python;
use crate::traffic::sending::Workload;
use crate::values::{self, TypedFlags};

/// Part of the client's rate that sending by HTTP must reach.
const GOAL: f64 = 0.5;
/// The default number of cameras: this many per image in flight, and the maximum.
const CAMERAS: (usize, usize) = (8, 500);

/// `bench http`. Starts three nodes and a gateway on loopback. Exit code 1 if an image was lost, changed, or came twice or out of
/// order.
#[derive(Args, Debug)]
pub struct HttpArguments {
    /// What to measure.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "send,receive,events,python,cameras,waiting",
        value_name = "ROUTE,..."
    )]
    routes: Vec<HttpCase>,
    /// Size of each image.
    #[arg(long, default_value_t = 256 << 10, value_name = "SIZE", value_parser = values::image_size)]
    size: usize,
    /// Images in flight.
    #[arg(long, default_value_t = 64, value_name = "N", value_parser = values::count::<usize>(values::IN_FLIGHT_MAX))]
    in_flight: usize,
    /// Cameras, each with a key and a connection [default: 8 for each image in flight, at most 500]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=2000))]
    cameras: Option<u16>,
    /// Receivers and workers that wait [default: 160 for each image in flight, at most 10,000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=20_000))]
    waiting: Option<u32>,
    /// A Python that can import the module `heliograph`. Without one, that route is not measured.
    #[arg(long, default_value = "python3", value_name = "PROGRAM")]
    python: PathBuf,
    /// Turns of each.
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = values::count::<usize>(1000))]
    rounds: usize,
    /// Length of each turn.
    #[arg(long, default_value_t = 3.0, value_name = "SECONDS", value_parser = values::seconds(0.1..=3600.0))]
    seconds: f64,
    /// Directory for the nodes' data, which is removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    dir: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum HttpCase {
    /// One connection for each image in flight
    Send,
    /// One receiver lists, reads and acknowledges, one request at a time
    Receive,
    /// How soon a new image appears in the stream of events
    Events,
    /// The module for Python sends from 16 threads
    Python,
    /// Many senders with a key each, to a cluster with keys
    Cameras,
    /// Threads and memory of a gateway at which many receivers and workers wait
    Waiting,
}

/// What a route must reach, relative to its baseline. Only the JSON output shows it.
#[derive(Clone, Copy)]
enum HttpGoal {
    /// This fraction of the baseline's images per second.
    Share(f64),
    /// At most this many milliseconds above the baseline.
    Within(f64),
}

/// A route's result.
struct HttpResult {
    route: HttpCase,
    what: String,
    found: f64,
    yardstick: &'static str,
    beside: f64,
    goal: HttpGoal,
    audit: DeliveryAudit,
}

impl HttpArguments {
    pub fn refuse_unused(&self, typed: &TypedFlags<'_>) -> Result<(), BenchError> {
        for (route, id) in
            [(HttpCase::Cameras, "cameras"), (HttpCase::Waiting, "waiting"), (HttpCase::Python, "python")]
        {
            typed.only_if(self.routes.contains(&route), &[id], &format!("without the route `{id}`"))?;
        }
        typed.only_if(self.routes != [HttpCase::Waiting], &["rounds"], "on the route `waiting`")
    }
}

/// Measures and prints.
pub fn run(arguments: &HttpArguments) -> Result<(), BenchError> {
    let mut rows = Vec::new();
    let mut omitted = Vec::new();
    let clients = arguments.waiting.unwrap_or(arguments.in_flight.saturating_mul(160).clamp(1, 10_000) as u32);
    let mut waited = None;
    let load = Workload {
        image: bytes_of(1, arguments.size),
        in_flight: arguments.in_flight,
        duration: Duration::from_secs_f64(arguments.seconds),
        python: arguments.python.clone(),
    };
    for &route in &arguments.routes {
        progress::stage(format!("route {route:?}"));
        let is_possible = match route {
            HttpCase::Python => python::check(&arguments.python),
            HttpCase::Waiting => waiting::check(clients),
            _ => Ok(()),
        };
        if let Err(why) = is_possible {
            omitted.push(why.to_string());
            continue;
        }
        let has_keys = route == HttpCase::Cameras;
        let testbed =
            TestbedLayout { has_keys, gateways: Gateways::InThisProcess, ..TestbedLayout::new(&arguments.dir, 1)? }
                .start()?;
        testbed.register(&[RECEIVER])?;
        match route {
            HttpCase::Waiting => waited = Some(waiting::measure(&testbed, &load, clients)?),
            _ => rows.push(measure(arguments, route, &testbed, &load)?),
        }
    }
    if arguments.json {
        let send = rows.iter().find(|row| row.route == HttpCase::Send);
        let own = send.map(|row| row.beside);
        let http = send.map(|row| row.found);
        let routes: Vec<Value> = rows.iter().map(HttpResult::json).collect();
        let all = json!({
            "image_bytes": arguments.size, "client": own, "http": http, "bar": GOAL, "routes": routes, "not_run": omitted,
            "waiting": waited.map(|waited| waited.json()),
        });
        shape::print_json(shape::plain(1), all);
    } else {
        shape::print(shape::plain(1));
        if let Some(row) = rows.iter().find(|row| row.shape().has_keys) {
            say!("shape for the cameras: {}", row.shape());
        }
        if !rows.is_empty() {
            let HttpArguments { size, in_flight, rounds, .. } = arguments;
            say!("images of {size} bytes, {in_flight} in flight; medians of {rounds} rounds");
            let head = ["", "found", "beside", "", "result", "lost", "duplicates", "out of order"];
            print_table(&head, rows.iter().map(HttpResult::cells));
        }
        if let Some(waited) = &waited {
            say!("{}", waited.text());
        }
        for why in &omitted {
            say!("not run: {why}");
        }
    }
    for row in &rows {
        row.audit.check().map_err(failed(&row.what))?;
    }
    Ok(())
}

fn measure(
    arguments: &HttpArguments,
    route: HttpCase,
    testbed: &Testbed,
    load: &Workload,
) -> Result<HttpResult, BenchError> {
    // `turns` returns the baseline's figure first.
    let compare = |what: String, goal, yardstick, turns: &dyn Fn() -> Result<[TrialResult; 2], BenchError>| {
        let mut audit = DeliveryAudit::default();
        let mut run = |number| {
            progress::stage(format!("{what}, round {number} of {}", arguments.rounds));
            let turns = turns().map_err(failed(&what))?;
            for (_, faults) in &turns {
                audit.add(*faults);
            }
            Ok(turns.map(|(figure, _)| figure))
        };
        run(0)?;
        let [beside, found] = rounds::medians((1..=arguments.rounds).map(run))?;
        Ok(HttpResult { route, what, found, yardstick, beside, goal, audit })
    };
    let beside_images = |what, share, turn: &dyn Fn() -> _| {
        compare(what, HttpGoal::Share(share), "bench images", &|| Ok([sending::by_stream(testbed, load)?, turn()?]))
    };
    match route {
        HttpCase::Waiting => unreachable!("it is compared with nothing"),
        HttpCase::Send => {
            let turns = || Ok([sending::by_client(testbed, load)?, sending::by_http(testbed, load)?]);
            compare("sending".into(), HttpGoal::Share(GOAL), "our client", &turns)
        }
        HttpCase::Receive => beside_images("receiving".into(), 0.6, &|| receiving::backlog(testbed, load)),
        HttpCase::Events => compare("events, p99".into(), HttpGoal::Within(10.0), "delivery", &|| {
            receiving::delivery_and_event_ms(testbed, load)
        }),
        HttpCase::Python => {
            let what = format!("Python, {} threads", sending::PYTHON_THREADS);
            beside_images(what, 0.6, &|| sending::by_python(testbed, load))
        }
        HttpCase::Cameras => {
            let usual = arguments.in_flight.saturating_mul(CAMERAS.0).clamp(1, CAMERAS.1);
            let tokens = keys::grant_cameras(&testbed.options, arguments.cameras.map_or(usual, usize::from), RECEIVER)?;
            beside_images(format!("{} cameras with keys", tokens.len()), 0.7, &|| {
                sending::by_cameras(testbed, load, &tokens)
            })
        }
    }
}

impl HttpResult {
    fn shape(&self) -> Shape {
        Shape { has_keys: self.route == HttpCase::Cameras, ..shape::plain(1) }
    }

    fn is_met(&self) -> bool {
        match self.goal {
            HttpGoal::Share(share) => self.found >= share * self.beside,
            HttpGoal::Within(ms) => self.found <= self.beside + ms,
        }
    }

    fn cells(&self) -> Vec<String> {
        let HttpResult { found, beside, audit, .. } = *self;
        let [found, beside, result] = match self.goal {
            HttpGoal::Share(_) => {
                [format!("{found:.0}/s"), format!("{beside:.0}/s"), format!("{:.0} %", found / beside * 100.0)]
            }
            HttpGoal::Within(_) => {
                [format!("{found:.1} ms"), format!("{beside:.1} ms"), format!("{:+.1} ms", found - beside)]
            }
        };
        let faults = [audit.lost, audit.duplicates, audit.out_of_order].map(|count| count.to_string());
        [self.what.clone(), found, self.yardstick.to_owned(), beside, result].into_iter().chain(faults).collect()
    }

    fn json(&self) -> Value {
        let (unit, goal) = match self.goal {
            HttpGoal::Share(share) => ("images/s", share),
            HttpGoal::Within(ms) => ("ms", ms),
        };
        json!({
            "route": name_of(&self.route), "unit": unit,
            "found": round(self.found), "yardstick": self.yardstick, "beside": round(self.beside), "bar": goal,
            "met": self.is_met(), "audit": self.audit.json(),
            "shape": shape::json(self.shape()),
        })
    }
}
