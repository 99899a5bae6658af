use std::time::Duration;

use proto::client::{ClientReply, ClientRequest, ImageHead};
use proto::ids::{ClusterId, CoreId, Fingerprint, ImageId, InboxId, InboxSeq, LogIndex, Sequence, SessionId};
use proto::links::{Link, RelayTask};
use proto::time::Timestamp;
use proto::versions::Version;

use crate::scripted::{CLUSTER, ScriptedConnections, bytes, compare, number, refusal, welcome};
use crate::{RelayEvent, RelayInput, RelaySession};
use heliograph::connecting::actions::{ConnectionInput, SessionAction};

const INBOX: InboxId = InboxId(5);
const SESSION: SessionId = SessionId(9);

/// Each line is an input of the relay. Returns them, each with the actions that follow it.
///
/// From its own node: `welcome`, `opened UPTO`, `head PLACE BYTES`, `damaged PLACE`, `chunk PLACE OFFSET`, `acked UPTO`, `closed`.
/// From the other cluster, besides those of `Links`: `session`, `from PLACE BYTES`, `accepted PLACE [FULL...]`,
/// `refused PLACE REASON`. The lines `status`, `why` and `sent` ask whether it gets through, why not, and how many did.
fn play(script: &str) -> String {
    let connection =
        Link { name: "c".into(), addresses: vec!["a".into()], cluster: CLUSTER, key: 1, ..Link::default() };
    let relay = RelayTask { outbox: "@c/3".to_owned(), link: connection, source: ClusterId(7) };
    let mut relay = RelaySession::new(relay, 1);
    let mut connections = ScriptedConnections::default();
    let mut now = Timestamp::ZERO;
    let mut said = String::new();
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let words: Vec<&str> = line.split_whitespace().collect();
        if words == ["status"] {
            said += if relay.status().up { "status\n> works\n" } else { "status\n> fails\n" };
            continue;
        }
        if words == ["sent"] {
            said += &format!("sent\n> {}\n", relay.status().images);
            continue;
        }
        if words == ["why"] {
            said += &format!("why\n> {}\n", relay.status().text);
            continue;
        }
        let image = |place: &str| ImageId { session: SESSION, sequence: Sequence(number(place)) };
        let there = |reply| {
            RelayInput::Connection(ConnectionInput::Reply { connection: connections.connection(), reply, body: None })
        };
        let input = match words[..] {
            ["wait", us] => {
                now += Duration::from_micros(number(us));
                RelayInput::Tick
            }
            ["welcome"] => RelayInput::OwnNodeReply(welcome_of_home()),
            ["opened", upto] => {
                RelayInput::OwnNodeReply(ClientReply::InboxOpened { inbox: INBOX, acked_upto: InboxSeq(number(upto)) })
            }
            ["head", place, length] => {
                RelayInput::OwnNodeReply(ClientReply::Head(head(number(place), number(length), false)))
            }
            ["damaged", place] => RelayInput::OwnNodeReply(ClientReply::Head(head(number(place), 10, true))),
            ["chunk", place, offset] => {
                let (seq, offset) = (InboxSeq(number(place)), number(offset));
                RelayInput::OwnNodeReply(ClientReply::Chunk { inbox: INBOX, seq, offset, crc32: 0 })
            }
            ["acked", upto] => {
                RelayInput::OwnNodeReply(ClientReply::Acked { inbox: INBOX, upto: InboxSeq(number(upto)) })
            }
            ["closed"] => RelayInput::OwnNodeClosed,
            ["session"] => {
                let request = proto::ids::RequestId(links_requests(&said));
                there(ClientReply::SessionOpened {
                    request,
                    session: SESSION,
                    next: Sequence(1),
                    accepted: Sequence(0),
                })
            }
            ["from", place, offset] => {
                there(ClientReply::BeginReply { image: image(place), resume_from: number(offset) })
            }
            ["accepted", place, ref names @ ..] => {
                let full = names.iter().map(|&name| name.to_owned()).collect();
                let (image, records, holders) = (image(place), vec![LogIndex(1)], Vec::new());
                there(ClientReply::Accepted { image, records, holders, full, timeline: 0 })
            }
            ["refused", place, reason] => {
                there(ClientReply::Refused { image: image(place), refusal: refusal(reason), text: "no".to_owned() })
            }
            _ => RelayInput::Connection(connections.input(&words).unwrap_or_else(|| panic!("{line}"))),
        };
        said += &format!("{line}\n");
        let mut actions = Vec::new();
        relay.step(now, input, &mut actions);
        for action in actions {
            let text = connections.text(&action).unwrap_or_else(|| match &action {
                SessionAction::Event(RelayEvent::Forward(_, chunk)) => {
                    format!("forward {} from {}", chunk.image.sequence, bytes(chunk.offset))
                }
                SessionAction::Event(RelayEvent::Ask(ClientRequest::Ack { upto, .. })) => format!("ack {upto}"),
                SessionAction::Event(RelayEvent::Ask(ClientRequest::InboxCredit { credit })) => {
                    format!("permit {}", bytes(*credit))
                }
                SessionAction::Event(RelayEvent::Ask(ClientRequest::OpenInbox { name, .. })) => format!("open {name}"),
                other => format!("{other:?}"),
            });
            said += &format!("> {text}\n");
        }
    }
    said
}

/// The number of the last request for a session.
fn links_requests(said: &str) -> u64 {
    let asked = said.lines().rev().find_map(|line| line.strip_prefix("> open session ")).expect(said);
    asked.chars().filter(char::is_ascii_digit).take(1).collect::<String>().parse().expect(said)
}

fn welcome_of_home() -> ClientReply {
    let welcome = *welcome(1, "");
    ClientReply::Welcome {
        version: 3,
        cluster: ClusterId(7),
        node: welcome.node,
        core: CoreId(0),
        home_info: welcome.home_info,
        image_bytes_max: 1,
        credit: 1,
        enabled: Version::CURRENT,
        restored: 0,
    }
}

fn head(place: u64, length: u64, is_damaged: bool) -> ImageHead {
    ImageHead {
        inbox: INBOX,
        seq: InboxSeq(place),
        image: ImageId { session: SessionId(40), sequence: Sequence(place) },
        fingerprint: Fingerprint { length, checksum: 1 },
        sender: "camera".to_owned(),
        name: String::new(),
        details: Default::default(),
        index: LogIndex(50),
        is_damaged,
        receivers: vec!["gallery".to_owned()],
    }
}

/// The relay starts and begins image 7, which has `length` bytes. Then `rest` follows.
fn check_after_begin(length: &str, rest: &str) {
    let script = format!(
        "wait 1
         > Event(Open)
         welcome
         > open @c/3
         opened 6
         head 7 {length}
         > connect a for gallery
         up 1
         > open session q1 of @00000000000000000000000000000007
         session
         > begin s9.7 low 7 to gallery
         {rest}"
    );
    let inputs: Vec<&str> = script.lines().filter(|line| !line.trim().starts_with('>')).collect();
    compare(&play(&inputs.join("\n")), &script);
}

#[test]
fn bytes_pass_as_the_other_cluster_permits_and_its_acceptance_is_the_acknowledgement() {
    check_after_begin(
        "3M",
        "from 7 1M
         > permit 3M
         chunk 7 0
         chunk 7 1M
         > forward 7 from 1M
         chunk 7 2M
         > forward 7 from 2M
         head 8 10
         > begin s9.8 low 7 to gallery
         chunk 8 0
         > forward 8 from 0
         > permit 3145738
         accepted 8
         accepted 7 stranger gallery
         > Event(FullThere([\"gallery@c\"]))
         > ack 8
         > permit 6299668
         acked 8
         head 9 10
         > begin s9.9 low 9 to gallery",
    );
}

#[test]
fn backlog_of_small_images_begins_with_two_and_each_acceptance_adds_one() {
    check_after_begin(
        "4096",
        "from 7 0
         > permit 8192
         chunk 7 0
         > forward 7 from 0
         head 8 4096
         > begin s9.8 low 7 to gallery
         chunk 8 0
         > forward 8 from 0
         accepted 7
         > ack 7
         > permit 16384",
    );
}

#[test]
fn refusal_means_not_yet() {
    check_after_begin(
        "3M",
        "refused 7 NoSpace
         > Event(Close)
         > close
         wait 90000
         > Event(Open)
         welcome
         > open @c/3
         opened 6
         head 7 3M
         > connect a for gallery
         up 1
         > open session q2 of @00000000000000000000000000000007
         session
         > begin s9.7 low 7 to gallery
         refused 7 UnknownReceiver
         > register q3 gallery
         > Event(Close)
         > close",
    );
}

#[test]
fn later_images_wait_until_a_damaged_one_is_acknowledged() {
    check_after_begin(
        "10",
        "from 7 0
         > permit 8192
         chunk 7 0
         > forward 7 from 0
         damaged 8
         head 9 10
         accepted 7
         > ack 8
         acked 8
         > Event(Close)
         > close
         > Event(Open)",
    );
}

#[test]
fn image_that_was_accepted_before_needs_no_bytes() {
    check_after_begin(
        "3M",
        "accepted 7
         > ack 7
         > permit 6299648
         chunk 7 0
         chunk 7 1M
         chunk 7 2M
         head 8 10
         > begin s9.8 low 7 to gallery",
    );
}

/// The own node was permitted bytes that were to be thrown away. It must not spend them on the next image: the other cluster has
/// not permitted so many.
#[test]
fn relay_starts_over_when_its_node_leaves_out_the_rest_of_an_acknowledged_image() {
    check_after_begin(
        "3M",
        "accepted 7
         > ack 7
         > permit 6299648
         chunk 7 0
         acked 7
         head 8 20M
         > Event(Close)
         > close
         > Event(Open)",
    );
}

const FIRST_IMAGE: &str = "wait 1\nwelcome\nopened 6\nhead 7 10\nup 1\nsession";

#[test]
fn empty_outbox_reports_no_error_when_the_other_cluster_falls_silent() {
    let silence = "wait 1000000\n".repeat(60);
    let said = play(&format!("{FIRST_IMAGE}\naccepted 7\nacked 7\n{silence}status"));
    assert!(said.contains("> close") && said.ends_with("> works\n"), "{said}");
}

#[test]
fn error_ends_when_another_node_has_emptied_the_outbox() {
    for (upto, verdict) in [(6, "> fails\n"), (7, "> works\n")] {
        let said = play(&format!("{FIRST_IMAGE}\nrefused 7 NoSpace\nwait 90000\nwelcome\nopened {upto}\nstatus"));
        assert!(said.ends_with(verdict), "{said}");
    }
}

#[test]
fn image_that_is_accepted_in_two_attempts_counts_once() {
    let said = play(&format!("{FIRST_IMAGE}\naccepted 7\nclosed\nwait 9000000\n{FIRST_IMAGE}\naccepted 7\nsent"));
    assert!(said.matches("> ack 7").count() == 2 && said.ends_with("sent\n> 1\n"), "{said}");
}

/// The relay starts, and dials the other cluster for image 7. Then `rest` follows.
fn after_dialing(rest: &str) -> String {
    let said = play(&format!("wait 1\n welcome\n opened 6\n head 7 10\n {rest}"));
    said.split_once("> connect a for gallery\n").expect(&said).1.to_owned()
}

#[test]
fn relay_waits_until_the_other_cluster_has_enabled_the_base_version() {
    let said = after_dialing("forming 1\n why");
    assert!(said.contains("> a: its cluster uses version 13, and images need 14: wait if it is new"), "{said}");
    assert!(!said.contains("open session"), "{said}");
    let said = after_dialing("forming 1\n wait 1000000\n up 1\n session\n status");
    assert!(said.ends_with("> begin s9.7 low 7 to gallery\nstatus\n> works\n"), "{said}");
}

#[test]
fn link_to_an_older_cluster_names_the_remedy() {
    let said = after_dialing("refuse VersionUnsupported\n why");
    assert!(said.ends_with("older than 0.7.0, stop all its nodes, and start them with this program\n"), "{said}");
}

#[test]
fn link_whose_key_is_refused_names_the_remedy() {
    let said = after_dialing("refuse NotPermitted\n why");
    assert!(said.ends_with("`helio link add --access`\n"), "{said}");
}
