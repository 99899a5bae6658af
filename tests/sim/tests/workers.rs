//! Workers under faults.

use sim::faults::{Fault, FaultMask};
use sim::mutants::{SEEDS_MAX, WorkerMutant, with_worker_mutant};
use sim::scenario::{Run, RunLimits};
use sim::shrink::try_run;
use sim::world::WorldPlan;

#[test]
fn every_mutant_of_the_worker_is_caught() {
    for (mutant, complaint) in [
        (WorkerMutant::DoneBeforeResult, "which is not done"),
        (WorkerMutant::NoRenewal, "does not renew"),
        (WorkerMutant::UntouchedIsCharged, "charges the untouched"),
        (WorkerMutant::OutageCommits, "the cluster never said so"),
        (WorkerMutant::SuspectInCompany, "is not alone"),
        (WorkerMutant::RunsOutOfTurn, "out of turn"),
    ] {
        let mut limits = RunLimits { pools: true, ..RunLimits::FULL };
        if mutant == WorkerMutant::RunsOutOfTurn {
            // Without faults of the cluster, workers lease further ahead.
            limits = RunLimits { order: true, mask: FaultMask::NONE, ..limits };
        }
        // Few seeds have an outage at that moment. Beginning with a known one only saves time.
        let first = if mutant == WorkerMutant::OutageCommits { 278 } else { 1 };
        let caught = (first..first + SEEDS_MAX)
            .find_map(|seed| Some(seed).zip(with_worker_mutant(mutant, || try_run(seed, limits)).err()));
        let (seed, failure) = caught.unwrap_or_else(|| panic!("{mutant:?} is not caught"));
        println!("{mutant:?}, seed {seed}: {}", failure.text);
        assert!(failure.text.contains(complaint));
        assert!(try_run(seed, limits).is_ok(), "it also fails without the mutant");
    }
}

#[test]
fn keys_stay_in_order_under_all_faults() {
    let limits = RunLimits { pools: true, order: true, history: true, bundles: true, ..RunLimits::FULL };
    let runs = [1, 4, 5, 8, 9, 12, 13, 16, 17, 20, 21, 24]
        .map(|seed| try_run(seed, limits).unwrap_or_else(|failure| panic!("{}", failure.text)));
    assert!(runs.iter().map(|run| run.in_turn).sum::<u64>() > 100 && runs.iter().any(|run| run.ahead > 0), "{runs:?}");
}

#[test]
fn standby_takes_over_only_from_a_receiver_that_has_ended_or_is_silent() {
    for seed in 1..=3 {
        Run::new(WorldPlan { cores: 2, ..WorldPlan::quiet(seed, 3) }).standby_takes_over();
    }
}

#[test]
fn worker_that_hears_of_no_image_gets_no_lease() {
    let faults = [Fault::Isolate, Fault::Stop, Fault::Clog, Fault::Kill, Fault::OneWay, Fault::LinkBreak];
    let run =
        |seed| Run::new(WorldPlan { cores: 2, ..WorldPlan::quiet(seed, 3 + seed % 2 * 2) }).workers_ask_once(&faults);
    let runs = Vec::from_iter((1..=20).map(run));
    assert!(runs.iter().any(|(dismissed, refused)| *dismissed > 50 && *refused > 0), "{runs:?}");
}
