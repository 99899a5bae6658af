//! Clusters that send to each other, with everything that can go wrong on both sides.

use sim::scenario::RunLimits;
use sim::shrink::try_run;

#[test]
fn images_cross_exactly_once_and_in_order() {
    for seed in 1..=12 {
        let limits = RunLimits { links: true, ..RunLimits::FULL };
        if let Err(failure) = try_run(seed, limits) {
            panic!("seed {seed}: {}\nrepeat: cargo sim --links --seed {seed}", failure.text);
        }
    }
}
