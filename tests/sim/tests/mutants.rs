//! The simulator must be able to fail: every wrong decision planted into logic is caught.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use sim::mutants::{CAUGHT_BY_LOGIC, Mutant, SEEDS_MAX, hunt};

/// Lines with a mutant and the seed that last caught it. They only save time. tests/README.md says how to renew them.
const KNOWN_SEEDS: &str = include_str!("mutant-seeds");

fn known_seed(mutant: Mutant) -> Option<u64> {
    let (_, seed) = KNOWN_SEEDS.lines().filter_map(|line| line.split_once(' ')).find(|line| line.0 == mutant.name())?;
    seed.parse().ok().filter(|seed| (1..=SEEDS_MAX).contains(seed))
}

fn is_caught(mutant: Mutant) -> bool {
    let caught = known_seed(mutant).and_then(|seed| hunt(mutant, seed, 1)).or_else(|| hunt(mutant, 1, SEEDS_MAX));
    caught.inspect(|caught| println!("caught {} {}", mutant.name(), caught.seed)).is_some()
}

#[test]
fn every_mutant_is_caught() {
    let next = AtomicUsize::new(0);
    let missed = Mutex::new(Vec::new());
    let work = || {
        while let Some(&mutant) = Mutant::ALL.get(next.fetch_add(1, Ordering::Relaxed)) {
            if !CAUGHT_BY_LOGIC.contains(&mutant) && !is_caught(mutant) {
                missed.lock().unwrap().push(mutant.name());
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let missed = missed.into_inner().unwrap();
    // `hunt` silences what a panic says.
    for mutant in missed.iter() {
        eprintln!("not caught within {SEEDS_MAX} seeds: {mutant}");
    }
    assert!(missed.is_empty());
}
