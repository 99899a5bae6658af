//! Stored bytes that rot, in whole worlds.

use sim::faults::Fault;
use sim::scenario::Run;
use sim::world::Plan;

fn world(seed: u64) -> Run {
    Run::new(Plan {
        segment_bytes: 1 << 20,
        seed,
        nodes: if seed.is_multiple_of(3) { 5 } else { 3 },
        cores: 2,
        is_busy: seed.is_multiple_of(2),
        is_mixed: false,
        upload_idle_us: 60_000_000,
        session_idle_ms: 7 * 24 * 3_600_000,
        trace_lines: 0,
    })
}

#[test]
fn rotten_chunks_are_fetched_from_the_other_holder() {
    for seed in 1..=6 {
        let (repaired, given_up, damaged) = world(seed).rot_one_after_the_other(Fault::ChunkRot);
        assert!(repaired > 0, "seed {seed}");
        assert_eq!((given_up, damaged), (0, 0), "seed {seed}");
    }
}

#[test]
fn chunks_missing_from_a_rotten_index_are_fetched_from_the_other_holder() {
    let mut sum = 0;
    for seed in 1..=6 {
        let (repaired, given_up, damaged) = world(seed).rot_one_after_the_other(Fault::IndexRot);
        assert_eq!((given_up, damaged), (0, 0), "seed {seed}");
        sum += repaired;
    }
    assert!(sum > 0);
}

#[test]
fn images_survive_the_loss_of_as_many_nodes_as_they_have_copies() {
    for seed in [3, 6, 9, 12, 15, 18] {
        assert_eq!(world(seed).lose_one_after_the_other(), 0, "seed {seed}");
    }
}

#[test]
fn an_image_without_a_good_copy_is_delivered_as_damaged() {
    let (mut images, mut damaged) = (0, 0);
    for seed in 1..=8 {
        let found = world(seed).rot_everything();
        (images, damaged) = (images + found.0, damaged + found.1);
    }
    // Chunks in memory are still good.
    assert!(damaged > images / 2, "{damaged} of {images}");
}
