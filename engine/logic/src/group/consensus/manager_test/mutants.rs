//! The random runs detect planted bugs of consensus.

use super::faults::run;
use super::voters::two_changes_at_once;
use crate::io::mutant::Mutant;

/// Runs up to `seeds` seeds until one detects the bug. Returns that seed and its message.
fn noticed(mutant: Mutant, seeds: u64) -> Option<(u64, String)> {
    (0..seeds).find_map(|seed| {
        let error = std::panic::catch_unwind(|| mutant.while_planted(|| run(seed))).err()?;
        run(seed); // It must pass without the mutant.
        let text = error.downcast_ref::<String>().cloned();
        Some((seed, text.or(error.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default()))
    })
}

fn check(mutant: Mutant, expected: &[&str]) {
    let (seed, text) = noticed(mutant, 100).unwrap_or_else(|| panic!("no seed detects {}", mutant.name()));
    println!("{}: seed {seed}: {text}", mutant.name());
    assert!(expected.iter().any(|expected| text.contains(expected)), "{}: {text}", mutant.name());
}

#[test]
fn acknowledgement_before_the_flush_is_detected() {
    check(Mutant::AckBeforeSync, &["acknowledges"]);
}

#[test]
fn vote_before_it_is_durable_is_detected() {
    check(Mutant::VoteBeforeSync, &["a vote that is not durable", "is durable"]);
}

#[test]
fn batched_appends_are_detected() {
    check(Mutant::BatchAppend, &["refused what a correct peer sent"]);
}

#[test]
fn second_change_of_voters_before_the_first_is_committed_makes_logs_diverge() {
    let caught = std::panic::catch_unwind(|| Mutant::VotersTwice.while_planted(two_changes_at_once));
    let error = caught.expect_err("nodes 1, 4 and 5 commit, and so do 2 and 3");
    let text = error.downcast_ref::<String>().cloned().unwrap_or_default();
    assert!(text.contains("two entries chosen") || text.contains("lacks what was chosen"), "{text}");
}
