//! The walk of images through whole worlds.

use sim::faults::{Fault, Mask};
use sim::scenario::{Limits, Run, plan, run};
use sim::world::Plan;

fn healthy(seed: u64, nodes: u64) -> Run {
    Run::new(Plan {
        segment_bytes: 1 << 20,
        seed,
        nodes,
        cores: 2,
        is_busy: seed.is_multiple_of(2),
        is_mixed: false,
        upload_idle_us: 60_000_000,
        session_idle_ms: 7 * 24 * 3_600_000,
        trace_lines: 0,
    })
}

#[test]
fn images_of_all_sizes_cross_a_healthy_cluster() {
    for seed in 1..=10 {
        let mut run = healthy(seed, 3);
        run.submit(30);
        run.settle();
    }
}

#[test]
fn a_cluster_of_one_works() {
    let mut run = healthy(7, 1);
    run.submit(30);
    run.settle();
}

#[test]
fn no_image_is_lost_whatever_breaks() {
    for seed in 100..115 {
        run(seed, Limits::FULL);
    }
}

#[test]
fn images_under_way_are_accepted_soon_after_the_leader_died() {
    for seed in 1..=30 {
        healthy(seed, 3).kill_leader();
    }
}

#[test]
fn images_arrive_while_any_one_node_is_cut_off() {
    for seed in 1..=20 {
        healthy(seed, 3).isolate_each();
    }
}

#[test]
fn the_same_seed_does_the_same() {
    assert_eq!(run(42, Limits::FULL), run(42, Limits::FULL));
}

/// A node that had lost its log, but not its identity and vote, began a new log and voted for one that lacked accepted images.
#[test]
fn a_member_without_its_log_refuses_to_start() {
    let mut run = healthy(5, 3);
    run.submit(3);
    run.settle();
    let node = run.world.nodes()[1];
    run.world.empty(node, false);
    assert!(run.world.refusal_of(node).is_some_and(|text| text.contains("nothing in log")));
}

/// Runs a seed with these faults only.
fn with(seed: u64, faults: &[Fault], phases: u64) {
    run(seed, Limits { mask: Mask::of(faults), phases, ..Limits::FULL });
}

/// A home told the ingest that an image was ready, and the message was lost. The home began the image again, and the sender
/// waited forever.
#[test]
fn lost_news_of_a_ready_image_is_asked_for() {
    for seed in [5, 7, 12, 13, 19, 29] {
        with(seed, &[Fault::Loss], 12);
    }
}

/// Two nodes that took turns as home asked each other for bytes that neither had, which kept the upload alive forever.
#[test]
fn homes_do_not_keep_each_others_empty_uploads_alive() {
    with(36, &[Fault::Kill], 3);
    with(25, &[Fault::Kill, Fault::IndexRot], 9);
}

/// A home read a rotten chunk for a further holder again and again, and the image was never accepted.
#[test]
fn a_rotten_chunk_of_an_upload_is_sent_again() {
    with(70, &[Fault::ChunkRot, Fault::OneWay, Fault::Isolate, Fault::Stop, Fault::SlowDisk, Fault::LinkBreak], 5);
    for seed in 1..20 {
        with(seed, &[Fault::ChunkRot, Fault::SlowDisk, Fault::Stop], 6);
    }
}

/// A holder of other bytes under the same id counted as a holder of the image, and its bytes were delivered.
#[test]
fn other_bytes_under_the_same_id_are_never_delivered() {
    let faults = [Fault::OtherBytes, Fault::Loss, Fault::Kill, Fault::FullDisk, Fault::ClientBreak, Fault::LinkBreak];
    for seed in [23, 31, 30, 41, 159] {
        with(seed, &faults, 4);
        with(seed, &faults[..3], 4);
    }
}

#[test]
fn a_node_that_lost_its_log_or_all_data_rejoins_when_its_operator_says_so() {
    for (seed, is_all) in (1..=10).flat_map(|seed| [(seed, true), (seed, false)]) {
        let mut run = healthy(seed, 3 + seed % 2 * 2);
        run.submit(8);
        run.settle();
        let node = run.world.nodes()[1];
        run.world.empty(node, is_all);
        run.submit(4);
        run.pass(1_000_000 + seed * 100_000);
        assert!(run.world.rejoin(node) && !run.world.rejoin(node), "seed {seed}");
        run.submit(4);
        run.settle();
        assert_eq!((run.world.rejoined, run.world.healed), (1, 1), "seed {seed}");
    }
}

/// A node that had lost everything still greeted the others, so they took it for alive: it stayed the home of its receivers.
#[test]
fn a_node_that_lost_everything_is_passed_over() {
    for seed in 1..=6 {
        let mut run = healthy(seed, 3);
        run.submit(10);
        run.settle();
        let node = run.world.nodes()[(seed % 3) as usize];
        run.world.empty(node, true);
        assert!(run.world.start(node), "it restarts before the others notice its silence");
        run.submit(10);
        run.settle();
    }
}

/// While every node of the ring was down, an ingest had no home for the receivers. It took this for all being ready and
/// told the sender that its image was accepted.
#[test]
fn an_image_without_any_home_is_not_accepted() {
    run(257, Limits::FULL);
}

/// Refusals and cancels named no checksum: a refusal of other bytes under the same id reached the sender of an image that
/// was then delivered.
#[test]
fn a_refusal_of_other_bytes_does_not_reach_the_sender_of_the_image() {
    run(1239, Limits::FULL);
    for seed in 1..=12 {
        with(seed, &[Fault::OtherBytes, Fault::Twins, Fault::Loss, Fault::Isolate, Fault::Kill], 5);
    }
}

/// Records named holders that had dropped the bytes. A holder for two homes kept them for the receivers of one only: it had
/// restarted and not heard from the other again, or that home had taken over more receivers without telling it.
#[test]
fn every_holder_that_a_record_names_has_the_bytes() {
    with(
        39,
        &[Fault::Loss, Fault::Duplicate, Fault::Reorder, Fault::Clog, Fault::Isolate, Fault::Kill, Fault::FullDisk],
        3,
    );
    with(171, &[Fault::Loss, Fault::Reorder, Fault::Clog, Fault::Stop, Fault::Overload], 2);
    with(67, &[Fault::Loss, Fault::Reorder, Fault::Power, Fault::Stop, Fault::ClientBreak, Fault::ClientGone], 2);
    for seed in [26, 99, 109, 111, 134] {
        run(seed, Limits::FULL);
    }
}

/// Bytes rotted and were forgotten after the leader had been told of them; the record that named them came later.
#[test]
fn rotten_bytes_stay_once_the_leader_was_told_of_them() {
    run(511, Limits::FULL);
}

/// A home found no room for a further copy and dropped its bytes, although another home counted on it as a holder.
#[test]
fn bytes_that_others_count_on_stay_when_there_is_no_room_for_a_further_copy() {
    use Fault::{
        ChunkRot, ClientBreak, ClockSkew, FullDisk, Kill, LinkBreak, Loss, OtherBytes, Overload, PowerAll, Stop,
    };
    let faults =
        [Loss, LinkBreak, Kill, PowerAll, Stop, FullDisk, ChunkRot, ClockSkew, OtherBytes, Overload, ClientBreak];
    with(1166, &faults, 6);
    run(1166, Limits::FULL);
}

/// The news that an image was delivered got lost. Much later its sender was told that its bytes were not those of the image.
#[test]
fn bytes_given_up_for_others_are_not_refused_for_good() {
    use Fault::{ClockJump, Clog, Duplicate, LinkBreak, OneWay, OtherBytes, SlowDisk};
    with(381, &[Duplicate, Clog, LinkBreak, OneWay, SlowDisk, ClockJump, OtherBytes], 2);
    run(381, Limits::FULL);
}

/// A home asked for an image that its receiver had acknowledged on an older connection, was told so, and never asked again.
#[test]
fn an_inbox_goes_on_after_acknowledgements_of_an_older_connection() {
    use Fault::{ClockSkew, Clog, Duplicate, Kill, LinkBreak, LogRot, Loss, OtherBytes, Overload, Reorder};
    with(1864, &[Loss, Duplicate, Reorder, Clog, LinkBreak, Kill, LogRot, ClockSkew, OtherBytes, Overload], 3);
    run(1864, Limits::FULL);
}

/// The leader refused acknowledgements for lack of room in its log; its own core repeated them at once, forever.
#[test]
fn acknowledgements_wait_while_the_log_has_no_room() {
    run(1969, Limits::FULL);
}

/// A leader read entries for a follower from a part of the log that was still being written.
#[test]
fn entries_are_read_only_as_far_as_they_are_written() {
    use Fault::{ClientGone, Duplicate, Kill, LinkBreak, Reorder, SlowDisk};
    with(296, &[Duplicate, Reorder, LinkBreak, Kill, SlowDisk, ClientGone], 2);
    run(1142, Limits::FULL);
}

/// A restarted holder of an image accepted other bytes under its id, and would have had only those after the next start.
#[test]
fn a_start_that_finds_two_versions_of_an_image_keeps_both_until_a_record_names_one() {
    use Fault::{Power, PowerAll, SnapshotRot, Twins, VoteRot};
    let faults = Fault::ALL.into_iter().filter(|fault| ![Power, PowerAll, SnapshotRot, VoteRot, Twins].contains(fault));
    with(60_420_067, &faults.collect::<Vec<_>>(), 11);
}

/// Another home counted on a copy here, but the leader's log had no room for the image; the copy was dropped after one idle
/// second.
#[test]
fn a_copy_that_another_home_counts_stays_when_its_own_home_gives_up() {
    use Fault::{
        ClientBreak, ClientGone, ClockSkew, Clog, Duplicate, FullDisk, Isolate, Kill, LinkBreak, Loss, Overload,
        Reorder, SlowDisk, Stop,
    };
    let faults = [
        Loss,
        Duplicate,
        Reorder,
        Clog,
        LinkBreak,
        Isolate,
        Kill,
        Stop,
        SlowDisk,
        FullDisk,
        ClockSkew,
        Overload,
        ClientBreak,
        ClientGone,
    ];
    with(9697, &faults, 8);
}

/// A claim that comes with a snapshot does not name the receivers. A home that already had the leader's answer asks again,
/// instead of holding the upload forever.
#[test]
fn a_claim_that_comes_with_a_snapshot_after_the_answer_ends_the_upload() {
    use sim::faults::Fault::{
        AckAhead, ChangedFile, ChunkRot, ClientBreak, ClientGone, ClockJump, ClockSkew, Clog, Duplicate, FullDisk,
        Kill, LinkBreak, Loss, OneWay, Overload, SlowDisk, SnapshotRot, Stop,
    };
    let faults = [
        Loss,
        Duplicate,
        Clog,
        LinkBreak,
        OneWay,
        Kill,
        Stop,
        SlowDisk,
        FullDisk,
        SnapshotRot,
        ChunkRot,
        ClockJump,
        ClockSkew,
        ChangedFile,
        AckAhead,
        Overload,
        ClientBreak,
        ClientGone,
    ];
    with(501_026, &faults, 8);
}

/// A holder had no room, and its replacement lost its directory. Nobody asked the first one again, which had room by then.
#[test]
fn a_node_without_room_is_asked_again_when_no_other_is_left() {
    use Fault::{
        ChangedFile, ClientBreak, ClockSkew, Clog, Emptied, FullDisk, Isolate, LinkBreak, Loss, Overload, Power,
        SlowDisk, Stop,
    };
    let faults = [
        Loss,
        Clog,
        LinkBreak,
        Isolate,
        Power,
        Stop,
        SlowDisk,
        FullDisk,
        ClockSkew,
        Emptied,
        ChangedFile,
        Overload,
        ClientBreak,
    ];
    with(900_452, &faults, 4);
}

/// An impostor that begins the next image of a sender with other bytes, and then stops, does not keep the sender waiting.
#[test]
fn an_incomplete_upload_of_other_bytes_keeps_nobody_waiting() {
    for seed in 1..=8 {
        healthy(seed, 3).outlast_rival();
    }
}

/// The seed decides whether a cluster has three or five nodes, and one to three cores.
#[test]
fn seeds_differ_in_the_size_of_their_cluster() {
    let sizes: std::collections::BTreeSet<(u64, u16)> =
        (0..24).map(|seed| plan(seed, Limits::FULL)).map(|plan| (plan.nodes, plan.cores)).collect();
    assert_eq!(sizes.len(), 6);
}
