//! Scripts against the inbox session: what it gives out, stores and acknowledges.

use proto::ids::InboxSeq;

use super::script::InboxScript;
use crate::connecting::actions::Routing;
use crate::connecting::scripted::{CHUNK, ScriptedConnections, client_of, compare, number, options};
use crate::receiving::session::InboxSession;

/// Credit is left out: it has a test of its own.
fn check(mut script: InboxScript, lines: &str, expected: &str) {
    script.run(lines);
    let text: Vec<&str> = script.text.lines().filter(|line| !line.starts_with("credit")).collect();
    compare(&text.join("\n"), expected);
}

#[test]
fn image_is_given_out_stored_and_acknowledged() {
    check(
        InboxScript::new(),
        "0 start
         1 up 1
         2 opened 0
         3 head 1
         3 chunk 1 0
         9 stored 1
         10 acked 1
         11 head 2
         11 chunk 2 0
         11 chunk 2 1
         12 stored 2
         13 acked 2",
        "connect a for ME
         open inbox of ME
         ! opened b4 acked 0
         ! begin 1
         ! write 1 @0
         ! finish 1
         ack b4 upto 1
         ! acked 1
         ! begin 2
         ! write 2 @0
         ! write 2 @1M
         ! finish 2
         ack b4 upto 2
         ! acked 2",
    );
}

#[test]
fn damaged_image_takes_its_place_without_bytes() {
    check(
        InboxScript::new(),
        "0 start
         1 up 1
         2 opened 0
         3 damaged 1
         4 stored 1
         5 head 2
         5 chunk 2 0
         6 damaged 2
         7 stored 2
         8 head 3",
        "connect a for ME
         open inbox of ME
         ! opened b4 acked 0
         ! damaged 1
         ack b4 upto 1
         ! begin 2
         ! write 2 @0
         ! abort 2
         ! damaged 2
         ack b4 upto 2
         ! begin 3",
    );
}

#[test]
fn acknowledgements_are_cumulative_and_batched() {
    let mut script = InboxScript::open();
    for seq in 1..=3 {
        script.run(&format!("10 head {seq}"));
        for part in 0..seq {
            script.run(&format!("10 chunk {seq} {part}"));
        }
    }
    script.text.clear();
    script.run(
        "11 stored 1
         11 stored 3
         14 tick
         15 stored 2
         16 tick
         17 tick",
    );
    compare(
        &script.text,
        "ack b4 upto 1
         ack b4 upto 3",
    );
    assert_eq!(script.session.stored_upto(), InboxSeq(3));
}

#[test]
fn redelivered_image_that_is_stored_is_only_acknowledged_again() {
    let mut script = InboxScript::open();
    script.run(
        "5 head 1
         5 chunk 1 0
         6 stored 1
         7 head 2
         7 chunk 2 0
         7 chunk 2 1
         8 drop",
    );
    script.text.clear();
    // The acknowledgement of 1 was not committed. The shell has 2, but stores it only later.
    script.run(
        "9 up 1
         10 opened 0
         11 head 1
         11 chunk 1 0
         12 head 2
         12 chunk 2 0
         12 chunk 2 1
         13 stored 2
         20 head 3
         20 chunk 3 0",
    );
    let text: Vec<&str> = script.text.lines().filter(|line| !line.starts_with("credit")).collect();
    compare(
        &text.join("\n"),
        "open inbox of ME
         ! opened b4 acked 0
         ack b4 upto 1
         ack b4 upto 2
         ! begin 3
         ! write 3 @0",
    );
}

#[test]
fn place_is_acknowledged_only_after_its_image_was_named_on_the_same_connection() {
    check(
        InboxScript::open(),
        "1 head 1
         1 chunk 1 0
         2 drop
         3 stored 1
         4 up 1
         5 opened 0
         9 tick
         10 head 1",
        "! begin 1
         ! write 1 @0
         ! finish 1
         connect b for ME
         open inbox of ME
         ! opened b4 acked 0
         ack b4 upto 1",
    );
}

#[test]
fn place_that_has_another_image_now_is_delivered_again() {
    // The cluster was restored from a copy that is older than image 2.
    let acknowledged = "1 head 1
         1 chunk 1 0
         2 stored 1
         3 head 2
         3 chunk 2 0
         3 chunk 2 1
         5 stored 2
         6 acked 2
         7 drop
         8 up 1
         9 opened 0
         10 head 1
         11 other-head 2
         12 chunk 2 0
         12 chunk 2 1
         13 stored 2";
    check(
        InboxScript::open(),
        acknowledged,
        "! begin 1
         ! write 1 @0
         ! finish 1
         ack b4 upto 1
         ! begin 2
         ! write 2 @0
         ! write 2 @1M
         ! finish 2
         ack b4 upto 2
         ! acked 2
         connect b for ME
         open inbox of ME
         ! opened b4 acked 0
         ack b4 upto 1
         ! begin 2
         ! write 2 @0
         ! write 2 @1M
         ! finish 2
         ack b4 upto 2",
    );
    // As long as the user has not stored the old image, `stored` would count for the new one.
    check(
        InboxScript::open(),
        "1 head 1
         1 chunk 1 0
         7 drop
         8 up 1
         9 opened 0
         10 other-head 1
         11 stored 1
         12 up 1
         13 opened 0
         14 other-head 1",
        "! begin 1
         ! write 1 @0
         ! finish 1
         connect b for ME
         open inbox of ME
         ! opened b4 acked 0
         close
         connect c for ME
         open inbox of ME
         ! opened b4 acked 0
         ! begin 1",
    );
}

#[test]
fn image_that_the_user_has_since_an_earlier_run_is_acknowledged_without_its_bytes() {
    check(
        InboxScript::new(),
        "0 start
         1 up 1
         2 opened 1
         3 head 2
         3 stored 2
         3 had 2
         4 chunk 2 0
         5 head 3
         6 chunk 3 0
         7 had 3
         7 chunk 3 1
         7 chunk 3 2
         8 head 4",
        "connect a for ME
         open inbox of ME
         ! opened b4 acked 1
         ! begin 2
         ack b4 upto 2
         ! begin 3
         ! write 3 @0
         ack b4 upto 3
         ! begin 4",
    );
}

#[test]
fn partly_received_image_resumes_where_it_stopped() {
    // The home starts over, or resumes where the receiver stopped.
    for again in ["6 chunk 2 0\n 6 chunk 2 1", "6 chunk 2 1"] {
        check(
            InboxScript::open(),
            &format!(
                "1 head 1
                 1 chunk 1 0
                 1 head 2
                 1 chunk 2 0
                 2 drop
                 3 up 1
                 4 opened 1
                 5 head 2
                 {again}"
            ),
            "! begin 1
             ! write 1 @0
             ! finish 1
             ! begin 2
             ! write 2 @0
             connect b for ME
             open inbox of ME, 2 from 1048576
             ! opened b4 acked 1
             ! write 2 @1M
             ! finish 2",
        );
    }
}

#[test]
fn wrong_bytes_never_finish() {
    check(
        InboxScript::open(),
        "1 head 1
         1 chunk 1 0
         2 stored 1
         3 head 2
         3 chunk 2 0
         3 bad-chunk 2 1
         4 up 1
         5 opened 1
         6 head 2
         6 chunk 2 0
         6 chunk 2 1",
        "! begin 1
         ! write 1 @0
         ! finish 1
         ack b4 upto 1
         ! begin 2
         ! write 2 @0
         ! write 2 @1M
         ! corrupt 2
         ! abort 2
         close
         connect b for ME
         open inbox of ME
         ! opened b4 acked 1
         ! begin 2
         ! write 2 @0
         ! write 2 @1M
         ! finish 2",
    );
}

#[test]
fn gap_or_disorder_ends_the_connection() {
    for (lines, given) in [
        ("1 head 2", ""),
        ("1 chunk 1 0", ""),
        ("1 head 1\n 1 head 2", "! begin 1"),
        ("1 head 1\n 1 chunk 2 0", "! begin 1"),
        ("1 head 1\n 1 chunk 1 1", "! begin 1"),
        (
            "1 head 1\n 1 chunk 1 0\n 2 head 2\n 2 chunk 2 0\n 2 chunk 2 0",
            "! begin 1\n! write 1 @0\n! finish 1\n! begin 2\n! write 2 @0",
        ),
        ("1 head 1\n 1 chunk 1 0\n 2 head 1", "! begin 1\n! write 1 @0\n! finish 1"),
    ] {
        check(InboxScript::open(), lines, &format!("{given}\nclose\nconnect b for ME"));
    }
}

#[test]
fn receiver_follows_its_home() {
    let mut script = InboxScript::open();
    script.run("1 moved 2 1");
    let to = script.text.lines().last().unwrap().to_owned();
    let home = crate::connecting::scripted::ring(2, &[1]).home(&script.name).unwrap().clone();
    assert_eq!(to, format!("connect {} for ME", home.client_address));
    script.text.clear();
    // The first home comes back, and the receiver returns to it.
    script.run(&format!("2 up {}\n 3 opened 0\n 90 moved 3\n 91 up 1\n 92 opened 0", home.node.0));
    compare(
        &script.text,
        "open inbox of ME
         ! opened b4 acked 0
         close
         connect a for ME
         open inbox of ME
         ! opened b4 acked 0",
    );
}

#[test]
fn first_connection_to_another_node_goes_on_to_the_home() {
    let name = client_of(2);
    let session = InboxSession::new(options(&["a"], Routing::Home), &name, None).unwrap();
    check(
        InboxScript { session, connections: ScriptedConnections::default(), name, text: String::new() },
        "0 start
         1 up 1
         2 up 2
         3 opened 5",
        "connect a for ME
         close
         connect b for ME
         open inbox of ME
         ! opened b4 acked 5",
    );
}

#[test]
fn receiver_that_cannot_reach_its_home_stays_at_the_given_address() {
    // A round trip takes 600 ms, and the home's address swallows every packet. Later the home changes, and the connection breaks.
    let name = client_of(2);
    let session = InboxSession::new(options(&["a"], Routing::Home), &name, None).unwrap();
    check(
        InboxScript { session, connections: ScriptedConnections::default(), name, text: String::new() },
        "0 start
         900 up 1
         2950 tick
         2950 tick
         3800 up 3
         4400 opened 0
         4500 moved 2 2
         4700 tick
         5500 up 1
         6100 opened 0
         6200 drop
         6300 tick",
        "connect a for ME
         close
         connect b for ME
         close
         connect a for ME
         open inbox of ME
         ! opened b4 acked 0
         close
         connect a for ME
         open inbox of ME
         ! opened b4 acked 0
         connect a for ME",
    );
}

#[test]
fn while_the_home_is_down_others_are_asked_until_the_ring_names_a_new_one() {
    let name = client_of(2);
    let session = InboxSession::new(options(&["a"], Routing::Home), &name, None).unwrap();
    let mut script = InboxScript { session, connections: ScriptedConnections::default(), name, text: String::new() };
    script.run("0 start\n 1 up 1\n 2 fail\n 3 up 1\n 4 moved 1");
    let mut now_ms = 5;
    // The home stays down for two seconds; nodes 1 and 3 do not know it yet.
    while now_ms < 2_000 {
        let last = script.text.lines().last().unwrap().to_owned();
        let input = match &last[..] {
            "connect b for ME" => "fail",
            "connect a for ME" => "up 1",
            "connect c for ME" => "up 3",
            "open inbox of ME" => "moved 1",
            _ => "tick",
        };
        script.run(&format!("{now_ms} {input}"));
        now_ms += 1;
    }
    let asked = script.text.matches("open inbox").count();
    assert!((10..100).contains(&asked), "{asked}: {}", script.text);
    // Once they know it, the inbox is open within a tenth of a second or so.
    let home = crate::connecting::scripted::ring(2, &[2]).home(&script.name).unwrap().clone();
    while !script.text.contains("! opened") {
        let last = script.text.lines().last().unwrap().to_owned();
        let input = match &last[..] {
            "connect b for ME" => "fail",
            "connect a for ME" => "up 1",
            "connect c for ME" => "up 3",
            "open inbox of ME"
                if script.text.ends_with(&format!("connect {} for ME\nopen inbox of ME\n", home.client_address)) =>
            {
                "opened 0"
            }
            "open inbox of ME" => "moved 2 2",
            _ => "tick",
        };
        script.run(&format!("{now_ms} {input}"));
        now_ms += 1;
    }
    assert!(now_ms < 2_000 + 150, "opened after {} ms", now_ms - 2_000);
}

#[test]
fn superseded_receiver_stops() {
    check(
        InboxScript::open(),
        "1 head 1
         2 failure Superseded
         3 tick
         9000 tick",
        "! begin 1
         ! abort 1
         close
         ! failed Superseded",
    );
}

#[test]
fn unknown_receiver_is_an_error_only_after_a_grace_period() {
    let mut script = InboxScript::new();
    script.run("0 start\n 0 up 1\n 1 unknown");
    assert!(!script.text.contains("failed"), "{}", script.text);
    let mut now_ms = 2;
    while !script.text.contains("failed") && now_ms < 10_000 {
        let last = script.text.lines().last().unwrap().to_owned();
        let input = match &last[..] {
            "connect a for ME" => "up 1",
            "connect b for ME" | "connect c for ME" => "fail",
            "open inbox of ME" => "unknown",
            _ => "tick",
        };
        script.run(&format!("{now_ms} {input}"));
        now_ms += 1;
    }
    assert!(script.text.contains("! failed UnknownReceiver") && now_ms > 2_000, "at {now_ms}: {}", script.text);
}

#[test]
fn other_inbox_under_the_name_is_an_error() {
    check(
        InboxScript::open(),
        "1 drop
         2 up 1
         3 opened-other",
        "connect b for ME
         open inbox of ME
         close
         ! failed InboxChanged",
    );
}

#[test]
fn images_that_another_receiver_acknowledged_are_skipped() {
    check(
        InboxScript::open(),
        "1 head 1
         1 chunk 1 0
         1 head 2
         1 chunk 2 0
         2 drop
         3 up 1
         4 opened 7
         5 head 8
         6 stored 1",
        "! begin 1
         ! write 1 @0
         ! finish 1
         ! begin 2
         ! write 2 @0
         connect b for ME
         open inbox of ME, 2 from 1048576
         ! abort 2
         ! opened b4 acked 7
         ! begin 8",
    );
}

#[test]
fn image_that_the_driver_lost_is_delivered_again() {
    check(
        InboxScript::open(),
        "1 head 1
         1 chunk 1 0
         2 lost 1
         3 up 1
         4 opened 0
         5 head 1
         5 chunk 1 0
         6 stored 1
         7 lost 1",
        "! begin 1
         ! write 1 @0
         ! finish 1
         close
         connect a for ME
         open inbox of ME
         ! opened b4 acked 0
         ! begin 1
         ! write 1 @0
         ! finish 1
         ack b4 upto 1",
    );
}

#[test]
fn credit_stays_ahead_and_bytes_beyond_it_end_the_connection() {
    let mut script = InboxScript::open();
    script.run("1 head 1\n 1 chunk 1 0\n 2 stored 1\n 2 head 2\n 2 chunk 2 0\n 2 chunk 2 1\n 2 stored 2");
    assert!(script.text.contains("credit 10485760"), "raised by the step: {}", script.text);
    let mut script = InboxScript::open();
    for seq in 1..=11 {
        script.run(&format!("3 head {seq}"));
        for part in 0..seq {
            script.run(&format!("3 chunk {seq} {part}"));
        }
    }
    assert!(!script.text.contains("close"), "{}", script.text);
    let last = script.text.lines().rfind(|line| line.starts_with("credit")).unwrap();
    let received = 66 * CHUNK;
    let credit = number(last.split_whitespace().nth(1).unwrap());
    assert!(credit >= received + 6 * CHUNK && credit <= received + 8 * CHUNK, "{last}");
}

/// Plays the nodes until the inbox is open, and returns the milliseconds that this took. Only `home` opens it; `ring` gives the epoch that
/// a node knows, and who is down in it.
fn search(mut script: InboxScript, home: u64, ring: impl Fn(u64) -> &'static str) -> u64 {
    let mut node = 0;
    for now_ms in 10..10_000 {
        let last: Vec<&str> = script.text.lines().last().unwrap().split(' ').collect();
        let input = match last[..] {
            ["connect", address, ..] => {
                node = "abc".find(address).unwrap() as u64 + 1;
                format!("up {node}")
            }
            ["open", ..] if node == home => return now_ms,
            ["open", ..] => format!("moved {}", ring(node)),
            _ => "tick".to_owned(),
        };
        script.run(&format!("{now_ms} {input}"));
    }
    panic!("the receiver never asks node {home}");
}

#[test]
fn receiver_leaves_a_home_that_is_cut_off_from_the_other_nodes() {
    let mut script = InboxScript::open();
    let home = crate::connecting::scripted::ring(2, &[1]).home(&script.name).unwrap().node.0;
    script.run("1 moved 1");
    assert!(search(script, home, |node| if node == 1 { "1" } else { "2 1" }) < 100);
}

#[test]
fn receiver_finds_its_home_in_a_cluster_that_was_restored_to_an_older_ring() {
    // Only the ring has the address of node 3, which was down before the restore.
    let name = client_of(3);
    let session = InboxSession::new(options(&["a"], Routing::Home), &name, None).unwrap();
    let mut script = InboxScript { session, connections: ScriptedConnections::default(), name, text: String::new() };
    script.run("0 start\n 1 up 1\n 2 up 3\n 3 moved 5 3");
    assert!(search(script, 3, |_| "1") < 3_000);
}

#[test]
fn receiver_that_cannot_reach_its_home_is_handed_over_by_a_node_that_is_not_slow() {
    let name = client_of(3);
    let session = InboxSession::new(options(&["a", "b"], Routing::Home), &name, None).unwrap();
    check(
        InboxScript { session, connections: ScriptedConnections::default(), name, text: String::new() },
        "0 start
         1 up 1
         2 fail
         3 up 1
         4 opened 0
         5 slow 1
         6 up 2 slow 1
         7 fit",
        "connect a for ME
         close
         connect c for ME
         connect a for ME
         open inbox of ME
         ! opened b4 acked 0
         close
         connect b for ME
         status q0
         open inbox of ME",
    );
}
