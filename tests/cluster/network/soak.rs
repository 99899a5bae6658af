//! The soak: a steady load on every route at every node, for long enough to show what leaks or wedges.
//!
//! ```text
//! first third    each node in turn is killed, given up, and comes back empty; the others copy its images
//! second third   memory and descriptors are measured
//! last third     they are measured again, and compared
//! ```
//!
//! The losses come first because a node that starts again hides what it has leaked. The three nodes have their default
//! settings. The other end of their links is a cluster of one node.

// No client may get an error that it should not retry. Time in which a client's own node is down does not count towards
// a step, except for making new copies.

mod backlogs;
mod flows;
mod meter;
mod routes;

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use cluster::timeout::TIMEOUT;
use cluster::{Problem, problem};
use proto::ids::NodeId;

use self::backlogs::Backlogs;
use self::flows::Plan;
use self::meter::{Meter, Route};
use crate::hosts::Site;
use crate::nodes::Nodes;
use crate::slow::wait_empty;
use crate::{ScenarioContext, ensure};

/// 20 GB in 30 minutes.
const MEGABYTES_PER_HOUR: u64 = 40_000;
/// How much memory and descriptors may differ between the last two thirds.
const DRIFT_PERCENT_MAX: f64 = 10.0;
const SAMPLE_GAP: Duration = Duration::from_millis(500);
const HTTP_ADDRESS: &str = "127.0.0.1:7480";

/// What a node uses, on average.
#[derive(Clone, Copy, Default)]
struct Usage {
    megabytes: f64,
    descriptors: f64,
}

/// Runs the soak, prints its table, and fails unless every bar holds.
pub fn soak(context: &ScenarioContext) -> Result<String, Problem> {
    let length = Duration::from_secs(context.arguments.seconds);
    let bytes = context.arguments.megabytes.unwrap_or(MEGABYTES_PER_HOUR * length.as_secs() / 3600) * 1_000_000;
    println!("soak: {length:?}, at least {} MB", bytes / 1_000_000);
    let site = Site::first()?;
    let mut west = Nodes::prepare(context, &site, "west", vec![site.host()?, site.host()?, site.host()?])?;
    let mut east = Nodes::prepare(context, &site, "east", vec![site.host()?])?;
    west.flags = vec!["--http", HTTP_ADDRESS];
    west.start_all()?;
    east.start_all()?;
    west.link_to(&east)?;
    east.link_to(&west)?;
    // History would grow throughout, and hide a leak.
    west.stop_retaining()?;
    east.stop_retaining()?;

    let meter = Meter::new();
    let backlogs = Backlogs::fill(&mut west, &site, &meter)?;
    let flows = flows::prepare(&mut west, &east, &site, &backlogs, Plan { bytes, length })?;
    let usages = thread::scope(|scope| {
        for flow in flows {
            scope.spawn(|| flow.run(&meter).unwrap_or_else(|problem| meter.abort(&problem)));
        }
        let usages = conduct(&mut west, &backlogs, &meter, length).inspect_err(|problem| meter.abort(problem));
        meter.stop();
        usages.ok()
    });
    if usages.is_some() {
        // An image that is left over now was stored twice.
        let emptied = backlogs.empty(&meter).and_then(|()| wait_empty(&mut west, TIMEOUT));
        emptied.and_then(|()| wait_empty(&mut east, TIMEOUT)).unwrap_or_else(|problem| meter.abort(&problem));
    }

    let mut missed = meter.report(bytes);
    missed.extend(usages.map_or_else(|| vec!["the soak ended early".to_owned()], |usages| report_usages(&usages)));
    ensure(missed.is_empty(), || format!("\nmissed:\n  {}", missed.join("\n  ")))?;
    Ok("\nevery bar holds".to_owned())
}

/// Leads through the three thirds, and returns what the nodes used in the last two.
fn conduct(
    nodes: &mut Nodes<'_>,
    backlogs: &Backlogs<'_>,
    meter: &Meter,
    length: Duration,
) -> Result<[Vec<Usage>; 2], Problem> {
    let start = Instant::now();
    for number in nodes.numbers() {
        watch(nodes, meter, (length * number as u32 / 18).saturating_sub(start.elapsed()))?;
        lose(nodes, meter, number)?;
    }
    // The images have survived the loss of all their first holders. New ones lie where the ring puts them again.
    backlogs.renew(meter)?;
    watch(nodes, meter, (length / 3).saturating_sub(start.elapsed()))?;
    meter.say("measuring memory and descriptors");
    let before = watch(nodes, meter, length / 3)?;
    meter.say("measuring them again");
    Ok([before, watch(nodes, meter, length / 3)?])
}

/// Kills a node, gives it up, waits until its images have new copies, and lets it rejoin without its data.
fn lose(nodes: &mut Nodes<'_>, meter: &Meter, number: u64) -> Result<(), Problem> {
    meter.on_down(number);
    nodes.kill(number)?;
    nodes.wipe(number)?;
    let leader = nodes.wait_ready()?.leader.0;
    let mut lacking = 0;
    let mut since = Instant::now();
    nodes.administrator().run(&["cluster", "gone", &number.to_string()])?;
    nodes.wait_for("the images get new copies", TIMEOUT * 2, |nodes| {
        let status = nodes.status(leader)?;
        ensure(status.gone.contains(&NodeId(number)), || "the node is not gone".into())?;
        if status.under_replicated < lacking {
            meter.note_many(Route::Recopy, number, since, lacking - status.under_replicated);
            since = Instant::now();
        }
        lacking = status.under_replicated;
        ensure(lacking == 0, || format!("{lacking} lack one"))
    })?;
    nodes.start(number, &[nodes.members(), vec!["--rejoin".to_owned()]].concat())?;
    nodes.wait_ready()?;
    meter.on_up(number);
    Ok(())
}

/// Lets the load run for a while, and returns what each node used meanwhile.
fn watch(nodes: &mut Nodes<'_>, meter: &Meter, length: Duration) -> Result<Vec<Usage>, Problem> {
    let start = Instant::now();
    let mut means = vec![Usage::default(); nodes.hosts.len()];
    for count in 1u32.. {
        ensure(!meter.is_stopped(), || "a flow has ended".into())?;
        nodes.check_alive()?;
        for (number, mean) in nodes.numbers().zip(&mut means) {
            let now = usage_of(nodes.process_id(number).expect("all nodes run"))?;
            mean.megabytes += (now.megabytes - mean.megabytes) / f64::from(count);
            mean.descriptors += (now.descriptors - mean.descriptors) / f64::from(count);
        }
        if start.elapsed() >= length {
            break;
        }
        thread::sleep(SAMPLE_GAP);
    }
    Ok(means)
}

fn usage_of(process: u32) -> Result<Usage, Problem> {
    let status =
        fs::read_to_string(format!("/proc/{process}/status")).map_err(problem("status of a node's process"))?;
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next()?.parse().ok());
    let kibibytes: f64 = resident.ok_or_else(|| Problem(format!("process {process} has ended")))?;
    let descriptors = fs::read_dir(format!("/proc/{process}/fd")).map_err(problem("descriptors of a node"))?.count();
    Ok(Usage { megabytes: kibibytes * 1024.0 / 1e6, descriptors: descriptors as f64 })
}

/// Prints memory and descriptors, and returns the bars that they miss.
fn report_usages([before, after]: &[Vec<Usage>; 2]) -> Vec<String> {
    let mut missed = Vec::new();
    println!("\nmean of the second third -> of the last third");
    let mut row = |title: &str, value: fn(&Usage) -> f64| {
        print!("{title:<18}");
        for (number, (before, after)) in (1..).zip(before.iter().map(value).zip(after.iter().map(value))) {
            let percent = (after / before - 1.0) * 100.0;
            print!("{:>24}", format!("{before:.0} -> {after:.0} {percent:>+6.1} %"));
            if percent.abs() > DRIFT_PERCENT_MAX {
                missed.push(format!("node {number}: {title} changed by {percent:+.1} %"));
            }
        }
        println!();
    };
    row("memory (RSS, MB)", |usage| usage.megabytes);
    row("descriptors", |usage| usage.descriptors);
    missed
}
