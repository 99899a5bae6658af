//! `bench images --beside` and `--light-sender`: the same load on several builds, in alternating turns.
//!
//! A machine's speed drifts, so a ratio is taken within each turn. The rate also depends on what the leader's node does
//! for the images, so the builds have the same role in each turn.

use std::path::{Path, PathBuf};
use std::thread;

use clap::ValueEnum;
use serde_json::{Value, json};

use super::arguments::ImagesArguments;
use super::counts::KernelCounters;
use crate::failure::{BenchError, failed};
use crate::harness::programs;
use crate::harness::testbed::Testbed;
use crate::measure::leader::{self, LeaderRole};
use crate::measure::rounds;
use crate::parallel;
use crate::report::numbers::{measured_us, print_table};
use crate::report::spread::FigureSpread;
use crate::report::{progress, shape};
use crate::traffic::stream::{self, Contents, StreamOutcome, StreamPlan};

const LIGHT_BYTES: usize = 4 << 10;
const LIGHT_PER_SECOND: f64 = 100.0;
const LIGHT_IN_FLIGHT: usize = 256;

/// Each figure of a turn: its key in JSON, its label, and its decimals.
const FIGURES: [(&str, &str, usize); 8] = [
    ("images_per_second", "images/s", 0),
    ("p50_us", "accepted, p50 us", 0),
    ("p99_us", "accepted, p99 us", 0),
    ("light_p50_us", "light sender, p50 us", 0),
    ("light_p99_us", "light sender, p99 us", 0),
    ("node_cpu_us", "node CPU us each", 0),
    ("disk_writes", "disk writes each", 2),
    ("disk_flushes", "flushes each", 2),
];

/// In the order of `FIGURES`, as far as they were measured.
type TrialFigures = [Option<f64>; FIGURES.len()];

/// The cluster of one program.
struct Build {
    program: PathBuf,
    testbed: Testbed,
    /// Receiver names for each role of the leader. The last entry is for the light sender.
    receivers: Vec<Vec<String>>,
}

/// The trials of each build, for one number of images in flight.
struct BuildsStep {
    in_flight: usize,
    turns: Vec<Vec<TrialFigures>>,
}

/// Measures and prints.
pub fn run(arguments: &ImagesArguments, contents: &Contents) -> Result<(), BenchError> {
    let programs = programs::builds(arguments.helio.as_deref(), arguments.beside.iter().map(PathBuf::as_path))?;
    let builds = programs.into_iter().map(|program| Build::start(arguments, program));
    let builds: Vec<Build> = builds.collect::<Result<_, _>>()?;
    let mut steps = Vec::new();
    for pace in arguments.paces() {
        let in_flight = pace.in_flight;
        let mut turns = vec![Vec::new(); builds.len()];
        for turn in 0..usize::from(arguments.turns) {
            progress::stage(format!("{in_flight} in flight, turn {} of {}", turn + 1, arguments.turns));
            for at in rounds::order(turn, builds.len()) {
                let build = &builds[at];
                let (light, receivers) =
                    build.receivers[turn % build.receivers.len()].split_last().expect("two or more");
                let plan = arguments.plan(contents, receivers, pace);
                let light = if arguments.light_sender { Some(light_plan(&plan, light)) } else { None };
                turns[at].push(build.measure(&plan, light.as_ref(), &arguments.dir)?);
            }
        }
        steps.push(BuildsStep { in_flight, turns });
    }
    if arguments.steps.json {
        let steps = Value::from_iter(steps.iter().map(|step| step.json(&builds)));
        shape::print_json(builds[0].testbed.shape, json!({ "turns": arguments.turns, "steps": steps }));
    } else {
        shape::print(builds[0].testbed.shape);
        say!("medians of {} turns, and their range", arguments.turns);
        for step in &steps {
            step.print(&builds);
        }
    }
    Ok(())
}

fn light_plan(heavy: &StreamPlan, receiver: &str) -> StreamPlan {
    let plan = StreamPlan::new(stream::noise(1, LIGHT_BYTES), &[receiver], LIGHT_IN_FLIGHT, heavy.duration);
    StreamPlan { rate: Some(LIGHT_PER_SECOND), ..plan }
}

impl Build {
    fn start(arguments: &ImagesArguments, program: PathBuf) -> Result<Build, BenchError> {
        let testbed = arguments.layout(Some(&program))?.start().map_err(failed(&program.display().to_string()))?;
        let roles = arguments.leader.map_or_else(|| LeaderRole::value_variants().to_vec(), |role| vec![role]);
        let receivers = leader::register_for_roles(&testbed.options, arguments.receivers + 1, &roles)?;
        Ok(Build { program, testbed, receivers })
    }

    fn measure(&self, plan: &StreamPlan, light: Option<&StreamPlan>, dir: &Path) -> Result<TrialFigures, BenchError> {
        self.stream(&StreamPlan { duration: plan.duration / 4, ..plan.clone() })?; // warms up
        let before = KernelCounters::now(&self.testbed.process_ids(), dir);
        let (heavy, light) = thread::scope(|scope| {
            let light = light.map(|light| scope.spawn(|| self.stream(light)));
            (self.stream(plan), light.map(parallel::join))
        });
        let heavy = heavy?;
        let light = light.transpose()?;
        let images = heavy.times.len() as f64;
        let [cpu, _, writes, flushes, _] =
            KernelCounters::now(&self.testbed.process_ids(), dir).since(before).each(images);
        let counted = |each: f64| if each > 0.0 && each.is_finite() { Some(each) } else { None };
        let light_us = |percentile| measured_us(&light.as_ref()?.accepted, percentile);
        Ok([
            heavy.rate(),
            measured_us(&heavy.accepted, 50.0),
            measured_us(&heavy.accepted, 99.0),
            light_us(50.0),
            light_us(99.0),
            counted(cpu),
            counted(writes),
            counted(flushes),
        ])
    }

    fn stream(&self, plan: &StreamPlan) -> Result<StreamOutcome, BenchError> {
        let outcome = stream::run(&self.testbed.options, plan)?;
        outcome.audit.check().map(|()| outcome).map_err(failed(&self.program.display().to_string()))
    }
}

impl BuildsStep {
    fn values(&self, build: usize, figure: usize) -> Option<FigureSpread> {
        FigureSpread::new(self.turns[build].iter().filter_map(|turn| turn[figure]))
    }

    /// The first build's figure, divided by that of another one.
    fn ratios(&self, other: usize, figure: usize) -> Option<FigureSpread> {
        if other == 0 {
            return None;
        }
        let pairs = self.turns[0].iter().zip(&self.turns[other]);
        FigureSpread::new(pairs.filter_map(|(this, other)| Some(this[figure]? / other[figure]?)))
    }

    fn print(&self, builds: &[Build]) {
        let mut head = vec![format!("{} in flight", self.in_flight), "this build".to_owned()];
        head.extend(
            builds[1..].iter().flat_map(|build| [build.program.display().to_string(), "this / that".to_owned()]),
        );
        let rows = FIGURES.iter().enumerate().filter_map(|(figure, &(_, label, decimals))| {
            let mut row = vec![label.to_owned(), self.values(0, figure)?.text(decimals)];
            for other in 1..builds.len() {
                let cells = [(self.values(other, figure), decimals), (self.ratios(other, figure), 2)];
                row.extend(cells.map(|(spread, decimals)| spread.map_or("-".to_owned(), |found| found.text(decimals))));
            }
            Some(row)
        });
        say!("");
        print_table(&Vec::from_iter(head.iter().map(String::as_str)), rows);
    }

    fn json(&self, builds: &[Build]) -> Value {
        let figures = |spread_of: &dyn Fn(usize) -> Option<FigureSpread>| {
            Value::from_iter(
                FIGURES.iter().enumerate().map(|(at, (key, ..))| (*key, json!(spread_of(at).map(FigureSpread::json)))),
            )
        };
        let builds = builds.iter().enumerate().map(|(at, build)| {
            json!({
                "program": build.program.display().to_string(), "figures": figures(&|figure| self.values(at, figure)),
                "ratios": (at > 0).then(|| figures(&|figure| self.ratios(at, figure))),
            })
        });
        json!({ "in_flight": self.in_flight, "builds": Value::from_iter(builds) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratio_is_taken_within_each_turn() {
        let turns = |rates: [Option<f64>; 4]| Vec::from(rates.map(|rate| [rate; FIGURES.len()]));
        let this = turns([Some(200.0), Some(30.0), Some(100.0), Some(7.0)]);
        let other = turns([Some(100.0), Some(10.0), Some(200.0), None]);
        let step = BuildsStep { in_flight: 1, turns: vec![this, other] };
        assert_eq!(step.ratios(1, 0), Some(FigureSpread { median: 2.0, min: 0.5, max: 3.0 }));
        assert_eq!(step.ratios(0, 0), None);
        assert_eq!(step.values(0, 0), Some(FigureSpread { median: 65.0, min: 7.0, max: 200.0 }));
    }
}
