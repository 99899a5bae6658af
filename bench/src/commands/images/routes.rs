//! `bench images --rules N`: the same images straight to their inboxes and through routes, in alternating rounds.
//!
//! A sender connects to the home of the name that it gives, and bytes are stored at the home of the inbox. So there are two routes,
//! whose names have that home and another one.

use std::time::Duration;

use cluster::Shape;
use heliograph::{Client, Description, Details, DetailsError, Options, RouteRule};
use serde_json::{Value, json};

use crate::failure::{BenchError, failed};
use crate::harness::names::RunNames;
use crate::measure::rounds;
use crate::report::numbers::{median, print_table, round};
use crate::report::{progress, shape};
use crate::traffic::stream::{self, StreamPlan};

/// Chosen so that each variant, direct or routed, goes first equally often.
const ROUNDS: usize = 6;
/// Names that are tried to find a route with the wanted home.
const NAMES_TRIED: usize = 10_000;

/// Measures and prints each plan. All have the same single receiver.
pub fn compare(
    options: &Options,
    names: &RunNames,
    shape: Shape,
    plans: &[StreamPlan],
    rules: u16,
    is_json: bool,
) -> Result<(), BenchError> {
    let inbox = &plans[0].receivers[0];
    let mut client = Client::new(options.clone()).map_err(failed("client"))?;
    let ring = client.status().map_err(failed("status"))?.ring;
    let home = |name: &str| ring.home(name).map(|member| member.node);
    let mut ways = vec![("direct", inbox.clone())];
    for (way, is_near) in [("route, same home", true), ("route, other home", false)] {
        let mut tried = (0..NAMES_TRIED).map(|number| names.name_for(&format!("route-{number}")));
        ways.extend(tried.find(|name| (home(name) == home(inbox)) == is_near).map(|name| (way, name)));
    }
    let all: Vec<RouteRule> = (0..rules).map(|at| rule(at, inbox)).collect::<Result<_, _>>().map_err(failed("rule"))?;
    for (_, name) in &ways[1..] {
        names.add_route(name, &all).map_err(failed("--rules"))?;
    }
    let measured: Result<Vec<_>, _> = plans.iter().map(|plan| measure(options, plan, &ways, rules)).collect();
    print(shape, &measured?.concat(), rules, is_json);
    Ok(())
}

/// The medians of one variant.
#[derive(Clone)]
struct RouteStep {
    in_flight: usize,
    way: &'static str,
    rate: f64,
    /// The rate as a percentage of the direct rate in the same round.
    percent: f64,
}

fn measure(
    options: &Options,
    plan: &StreamPlan,
    ways: &[(&'static str, String)],
    rules: u16,
) -> Result<Vec<RouteStep>, BenchError> {
    let rate_of = |to: &str, duration: Duration| {
        let address = |turn: u64, name: &str, _: &str| {
            (described(turn, name, rules).expect("these details are valid"), to.to_owned())
        };
        let outcome =
            stream::run_addressed(options, &StreamPlan { duration, ..plan.clone() }, Duration::ZERO, &address)?;
        match outcome.rate() {
            Some(rate) if outcome.audit.is_good() => Ok(rate),
            _ => Err(BenchError::Check(format!("{} images to {to}: {}", outcome.times.len(), outcome.audit))),
        }
    };
    rate_of(&ways[0].1, plan.duration)?; // warms up
    let mut rates = vec![Vec::new(); ways.len()];
    for at in (0..ROUNDS).flat_map(|round| rounds::order(round, ways.len())) {
        progress::stage(format!("{} in flight, round {} of {ROUNDS}", plan.in_flight, rates[at].len() + 1));
        rates[at].push(rate_of(&ways[at].1, plan.duration)?);
    }
    let steps = ways.iter().zip(&rates).map(|((way, _), own)| {
        let percents = own.iter().zip(&rates[0]).map(|(own, direct)| 100.0 * own / direct);
        RouteStep { in_flight: plan.in_flight, way, rate: median(own.clone()), percent: median(percents) }
    });
    Ok(steps.collect())
}

/// A rule that matches only the images of `station`. Most rules also have a condition that all images meet, so they
/// fail late.
fn rule(station: u16, inbox: &str) -> Result<RouteRule, DetailsError> {
    let mut rule = RouteRule::to([inbox]);
    match station % 3 {
        0 => {
            rule.labels =
                Details::default().with_label("plant", "north")?.with_label("station", &station.to_string())?
        }
        1 => {
            rule.sender = "bench-*".to_owned();
            rule.path = format!("*/station-{station}/*.jpg");
        }
        _ => {
            rule.labels = Details::default().with_label("verdict", "pass")?;
            rule.path = format!("Line-A/station-{station}/*");
        }
    }
    Ok(rule)
}

fn described(turn: u64, name: &str, stations: u16) -> Result<Description, DetailsError> {
    let station = turn % u64::from(stations);
    let details = Details::default()
        .with_path(&format!("Line-A/station-{station}/{name}.jpg"))?
        .with_label("plant", "north")?
        .with_label("serial", &format!("SN{turn:08}"))?
        .with_label("station", &station.to_string())?
        .with_label("verdict", "pass")?;
    Description::new("", details)
}

fn print(shape: Shape, steps: &[RouteStep], rules: u16, is_json: bool) {
    if is_json {
        let steps = steps.iter().map(|step| {
            json!({
                "in_flight": step.in_flight, "way": step.way, "images_per_second": round(step.rate),
                "percent_of_direct": round(step.percent),
            })
        });
        return shape::print_json(shape, json!({ "rules": rules, "rounds": ROUNDS, "steps": Value::from_iter(steps) }));
    }
    let rows = steps.iter().map(|RouteStep { in_flight, way, rate, percent }| {
        vec![in_flight.to_string(), way.to_string(), format!("{rate:.0}"), format!("{percent:.0} %")]
    });
    shape::print(shape);
    say!("{rules} rules, medians of {ROUNDS} rounds; the target is 90 % of the direct rate");
    print_table(&["in flight", "", "images/s", "of direct"], rows);
}
