//! The checks of the real workers can fail.

use sim::mutants::{SEEDS_MAX, WorkerMutant};
use sim::scenario::Limits;
use sim::shrink::try_run;

#[test]
fn every_mutant_of_the_worker_is_caught() {
    let limits = Limits { pools: true, ..Limits::FULL };
    for (mutant, complaint) in [
        (WorkerMutant::DoneBeforeResult, "which is not done"),
        (WorkerMutant::NoRenewal, "does not renew"),
        (WorkerMutant::UntouchedIsCharged, "charges the untouched"),
    ] {
        let caught =
            (1..=SEEDS_MAX).find_map(|seed| Some(seed).zip(mutant.while_planted(|| try_run(seed, limits)).err()));
        let (seed, failure) = caught.unwrap_or_else(|| panic!("{mutant:?} is not caught"));
        println!("{mutant:?}, seed {seed}: {}", failure.text);
        assert!(failure.text.contains(complaint));
        assert!(try_run(seed, limits).is_ok(), "it also fails without the mutant");
    }
}
