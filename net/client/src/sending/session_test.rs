//! Scripts against the sender session. A line of a script is `MS INPUT`; the text is what the session did.
//! Inputs that are separated by ` ; ` share one turn.

use proto::bundles::AcceptedBundle;
use proto::client::{ClientReply, ImageHead};
use proto::ids::{Fingerprint, Holder, ImageId, LogIndex, RequestId, Sequence, SessionId};
use proto::limits::{RECEIVERS_MAX, SESSION_WINDOW};
use proto::time::Timestamp;

use crate::connecting::actions::{ConnectionInput, RequestKey, Routing, SessionAction, SessionOptions};
use crate::connecting::scripted::{ScriptedConnections, at_ms, bytes, client_of, compare, number, options, refusal};
use crate::sending::events::{ImageJob, KeyedId, SenderEvent, SenderInput, SenderSession};

const SESSION: SessionId = SessionId(7);

pub(super) struct SenderScript {
    pub session: SenderSession,
    connections: ScriptedConnections,
    request: u64,
    pub text: String,
}

impl SenderScript {
    /// With a session that sends each image alone.
    pub fn new(options: SessionOptions) -> SenderScript {
        let mut script = SenderScript::with_bundles(options);
        script.session.forgo_bundles();
        script
    }

    pub fn with_bundles(options: SessionOptions) -> SenderScript {
        let session = SenderSession::new(options, "sender").unwrap();
        SenderScript { session, connections: ScriptedConnections::default(), request: 0, text: String::new() }
    }

    /// With an open session at node 1.
    fn open(routing: Routing) -> SenderScript {
        let mut script = SenderScript::new(options(&["a", "b", "c"], routing));
        script.run("0 start\n 0 up 1\n 0 opened");
        script.text.clear();
        script
    }

    pub fn run(&mut self, lines: &str) {
        for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let words: Vec<&str> = line.split_whitespace().collect();
            let now = at_ms(number(words[0]));
            let inputs = words[1..].split(|word| *word == ";").map(|words| self.input(words)).collect();
            self.turn(now, inputs);
        }
    }

    fn step(&mut self, now: Timestamp, input: SenderInput) {
        self.turn(now, vec![input]);
    }

    fn turn(&mut self, now: Timestamp, inputs: Vec<SenderInput>) {
        let mut actions = Vec::new();
        for input in inputs {
            self.session.take(now, input, &mut actions);
        }
        self.session.turn(now, &mut actions);
        self.session.check_invariants();
        for action in &actions {
            let line = match self.connections.text(action) {
                Some(line) => line,
                None => self.event(action),
            };
            if line.starts_with("open session") {
                self.request += 1;
            }
            self.text.push_str(&line);
            self.text.push('\n');
        }
    }

    fn event(&self, action: &SessionAction<SenderEvent>) -> String {
        let SessionAction::Event(event) = action else { unreachable!() };
        match event {
            SenderEvent::SendChunk { connection, image, offset, length, .. } => {
                assert_eq!(*connection, self.connections.connection());
                format!("chunk {image} @{} +{}", bytes(*offset), bytes(u64::from(*length)))
            }
            SenderEvent::SendBundle { connection, keys, bundle } => {
                assert_eq!((*connection, keys.len()), (self.connections.connection(), bundle.images.len()));
                let images = bundle.images.iter().map(|image| match image.after {
                    Some(after) => format!("{} after {after}", image.image),
                    None => image.image.to_string(),
                });
                format!("bundle {} to {}", Vec::from_iter(images).join(", "), bundle.receivers.join(","))
            }
            SenderEvent::SessionOpened { session } => format!("! session {session}"),
            SenderEvent::KeyOpened { key, session, next, .. } => format!("! key {} is {session} at {next}", key.0),
            SenderEvent::Begun { key, image } => format!("! {} is {image}", key.0),
            SenderEvent::Progress { key, durable_end } => format!("! {} durable {}", key.0, bytes(*durable_end)),
            SenderEvent::Accepted { key, records, .. } => format!("! {} accepted at {}", key.0, records[0]),
            SenderEvent::Refused { key, refusal, .. } => format!("! {} refused {refusal:?}", key.0),
            SenderEvent::GaveUp { key, begun, last_errors } => {
                let last = last_errors.last().map(|t| t.refusal.map_or(t.text.clone(), |r| format!("{r:?}")));
                format!("! {} given up, begun {begun}, last {}", key.0, last.unwrap_or_default())
            }
            SenderEvent::Failed(failure) => {
                let text = format!("{failure:?}");
                format!("! failed {}", text.split_whitespace().next().unwrap())
            }
        }
    }

    fn input(&self, words: &[&str]) -> SenderInput {
        if let Some(input) = self.connections.input(words) {
            return SenderInput::Connection(input);
        }
        let image = |word: &str| {
            word.parse().unwrap_or_else(|_| ImageId { session: SESSION, sequence: Sequence(number(word)) })
        };
        let reply = match words {
            ["start"] => return SenderInput::Start,
            ["tick"] => return SenderInput::Tick,
            ["withdraw", key, unsent] => {
                return SenderInput::Withdraw { key: RequestKey(number(key)), unsent: number(unsent) };
            }
            ["submit", key, length, receivers @ ..] => {
                let job = ImageJob {
                    key: RequestKey(number(key)),
                    receivers: receivers.iter().map(|&name| name.to_owned()).collect(),
                    fingerprint: Fingerprint { length: number(length), checksum: 1 },
                    name: "x.jpg".to_owned(),
                    seals: 0,
                };
                return SenderInput::Submit { job, details: Default::default(), keyed: None, input: None };
            }
            ["key", key] => return SenderInput::OpenKey { key: RequestKey(number(key)), secret: 9 },
            [kind @ ("keyed" | "recall"), key, id] => {
                let SenderInput::Submit { job, details, .. } = self.input(&["submit", key, "9", "gallery"]) else {
                    unreachable!()
                };
                let keyed = KeyedId { image: image(id), secret: 9, is_recall: *kind == "recall" };
                return SenderInput::Submit { job, details, keyed: Some(keyed), input: None };
            }
            ["opened", next @ ..] => {
                let next = Sequence(next.first().map_or(1, |next| number(next)));
                ClientReply::SessionOpened {
                    request: RequestId(self.request),
                    session: SESSION,
                    next,
                    accepted: Sequence(0),
                }
            }
            ["closed", reason] => ClientReply::Failure {
                request: Some(RequestId(self.request)),
                refusal: refusal(reason),
                text: "no".to_owned(),
            },
            ["answer", sequence, from] => ClientReply::BeginReply { image: image(sequence), resume_from: number(from) },
            ["progress", sequence, end] => ClientReply::Progress { image: image(sequence), durable_end: number(end) },
            ["accepted", sequence] => ClientReply::Accepted {
                image: image(sequence),
                records: vec![LogIndex(99)],
                holders: Vec::<Holder>::new(),
                full: Vec::new(),
                timeline: 0,
            },
            ["bundled", sequences @ ..] => ClientReply::AcceptedBundle(AcceptedBundle {
                images: sequences.iter().map(|sequence| image(sequence)).collect(),
                records: sequences.iter().map(|sequence| LogIndex(100 + number(sequence))).collect(),
                holders: Vec::new(),
                timeline: 0,
            }),
            ["refused", sequence, reason] => {
                ClientReply::Refused { image: image(sequence), refusal: refusal(reason), text: "no".to_owned() }
            }
            ["credit", total] => ClientReply::Credit { credit: number(total) },
            ["nonsense"] => ClientReply::Head(ImageHead {
                inbox: Default::default(),
                seq: Default::default(),
                image: image("1"),
                fingerprint: Fingerprint::default(),
                sender: String::new(),
                name: String::new(),
                details: Default::default(),
                index: LogIndex(0),
                is_damaged: false,
                receivers: Vec::new(),
            }),
            other => panic!("{other:?}"),
        };
        SenderInput::Connection(ConnectionInput::Reply { connection: self.connections.connection(), reply, body: None })
    }
}

fn check(mut script: SenderScript, lines: &str, expected: &str) {
    script.run(lines);
    compare(&script.text, expected);
}

#[test]
fn image_is_announced_and_sent_at_once_and_accepted() {
    check(
        SenderScript::new(options(&["a"], Routing::Any)),
        "0 submit 5 2500000 gallery
         0 start
         1 up 1
         2 opened
         4 progress 1 1M
         5 progress 1 2500000
         6 accepted 1",
        "connect a for any
         open session q1 of sender
         ! session s7
         ! 5 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +1M
         chunk s7.1 @1M +1M
         chunk s7.1 @2M +402848
         ! 5 durable 1M
         ! 5 durable 2500000
         ! 5 accepted at 99",
    );
}

#[test]
fn image_that_is_sent_again_under_a_key_gets_the_first_answer_or_a_new_one_if_it_was_refused() {
    let repeated = SessionOptions { is_repeated: true, ..options(&["a"], Routing::Any) };
    let begun = "connect a for any
         open session q1 of sender
         ! session s7
         ! 5 is s7.2
         begin s7.2 low 2 to gallery"; // Its bytes are not needed again.
    let start = "0 submit 5 9 gallery
         0 start
         1 up 1
         2 opened 3";
    check(
        SenderScript::new(repeated.clone()),
        &format!("{start}\n6 accepted 2"),
        &format!("{begun}\n! 5 accepted at 99"),
    );
    check(
        SenderScript::new(repeated.clone()),
        &format!("{start}\n6 refused 2 UnknownReceiver\n7 refused 3 UnknownReceiver"),
        &format!("{begun}\n! 5 is s7.3\nbegin s7.3 low 3 to gallery\nchunk s7.3 @0 +9\n! 5 refused UnknownReceiver"),
    );
    check(
        SenderScript::new(repeated),
        &format!("{start}\n6 refused 2 DifferentBytes"),
        &format!("{begun}\n! 5 refused DifferentBytes"),
    );
}

#[test]
fn image_with_a_key_names_the_one_before_it_and_is_announced_again_if_that_fails() {
    check(
        SenderScript::open(Routing::Any),
        "1 keyed 1 s11.1
         1 recall 9 s19.1
         1 keyed 2 s12.1
         1 keyed 3 s13.2
         2 refused s12.1 SessionUnknown
         12 tick
         13 accepted s11.1
         13 keyed 4 s14.1",
        "! 1 is s11.1
         begin s11.1 low 1 to gallery
         chunk s11.1 @0 +9
         ! 9 is s19.1
         begin s19.1 low 1 to gallery
         ! 2 is s12.1
         begin s12.1 low 1 to gallery after s11.1
         chunk s12.1 @0 +9
         ! 3 is s13.2
         begin s13.2 low 2 to gallery after s12.1
         chunk s13.2 @0 +9
         ! 2 refused SessionUnknown
         begin s13.2 low 2 to gallery after s11.1
         ! 1 accepted at 99
         ! 4 is s14.1
         begin s14.1 low 1 to gallery after s13.2
         chunk s14.1 @0 +9",
    );
}

#[test]
fn sender_waits_until_its_cluster_has_enabled_the_base_version() {
    check(
        SenderScript::new(options(&["a"], Routing::Any)),
        "0 start
         0 submit 1 9 gallery
         0 forming 1
         1000 tick
         1000 up 1
         1000 opened",
        "connect a for any
         close
         connect a for any
         open session q1 of sender
         ! session s7
         ! 1 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +9",
    );
}

#[test]
fn image_for_a_cluster_that_never_enables_the_base_version_is_given_up_unsent() {
    check(
        SenderScript::new(options(&["a"], Routing::Any)),
        "0 start
         0 submit 1 9 gallery
         0 forming 1
         61000 tick",
        "connect a for any
         close
         ! 1 given up, begun false, last NotReady
         connect a for any",
    );
}

#[test]
fn key_is_asked_for_until_it_is_opened_or_refused_and_the_sender_goes_on() {
    check(
        SenderScript::open(Routing::Any),
        "1 key 1
         2 closed Busy
         300 tick
         301 opened 2
         302 key 2
         303 closed NotPermitted
         304 submit 3 9 gallery",
        "open session q2 of sender
         open session q3 of sender
         ! key 1 is s7 at 2
         open session q4 of sender
         ! 2 refused NotPermitted
         ! 3 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +9",
    );
}

#[test]
fn sender_whose_images_go_well_is_seldom_woken() {
    let mut script = SenderScript::open(Routing::Any);
    script.run("1000 submit 1 9 gallery");
    assert!(script.session.wake_at() >= Some(at_ms(1200)));
    script.run("1001 refused 1 Busy");
    assert!(script.session.wake_at() <= Some(at_ms(1011)));
}

#[test]
fn sender_that_serves_many_receivers_in_turn_stays_where_it_is() {
    let mut script = SenderScript::open(Routing::Home);
    script.run("1 submit 1 9 gallery");
    assert_eq!(script.text, "find gallery\n");
    script.run("2 withdraw 1 0\n 3 submit 2 9 archive");
    assert!(script.text.ends_with("chunk s7.1 @0 +9\n") && !script.text.contains("find archive"), "{}", script.text);
    script.run("4 accepted 1\n 5 submit 3 9 archive");
    assert!(script.text.ends_with("find archive\n"), "{}", script.text);
}

#[test]
fn bytes_obey_the_credit_of_the_connection() {
    check(
        SenderScript::open(Routing::Any),
        "1 submit 1 10M gallery
         2 credit 9M
         2 credit 1M
         3 submit 2 5 gallery
         4 credit 10M
         5 credit 11M",
        "! 1 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +1M
         chunk s7.1 @1M +1M
         chunk s7.1 @2M +1M
         chunk s7.1 @3M +1M
         chunk s7.1 @4M +1M
         chunk s7.1 @5M +1M
         chunk s7.1 @6M +1M
         chunk s7.1 @7M +1M
         chunk s7.1 @8M +1M
         chunk s7.1 @9M +1M
         ! 2 is s7.2
         begin s7.2 low 1 to gallery
         chunk s7.2 @0 +5",
    );
}

#[test]
fn after_a_lost_connection_every_image_resumes_where_the_cluster_says() {
    check(
        SenderScript::open(Routing::Any),
        "1 submit 1 3M gallery
         1 submit 2 2M other
         2 drop
         3 up 2
         4 answer 2 2M
         5 answer 1 1M
         6 accepted 2
         7 accepted 1
         8 submit 3 1 gallery",
        "! 1 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +1M
         chunk s7.1 @1M +1M
         chunk s7.1 @2M +1M
         ! 2 is s7.2
         begin s7.2 low 1 to other
         chunk s7.2 @0 +1M
         chunk s7.2 @1M +1M
         connect b for any
         begin s7.1 low 1 to gallery
         begin s7.2 low 1 to other
         ! 2 durable 2M
         ! 1 durable 1M
         chunk s7.1 @1M +1M
         chunk s7.1 @2M +1M
         ! 2 accepted at 99
         ! 1 accepted at 99
         ! 3 is s7.3
         begin s7.3 low 3 to gallery
         chunk s7.3 @0 +1",
    );
}

#[test]
fn lower_answer_rewinds() {
    check(
        SenderScript::open(Routing::Any),
        "1 submit 1 2M gallery
         3 progress 1 1M
         4 answer 1 0
         5 answer 1 1048577",
        "! 1 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +1M
         chunk s7.1 @1M +1M
         ! 1 durable 1M
         ! 1 durable 0
         chunk s7.1 @0 +1M
         chunk s7.1 @1M +1M
         ! 1 durable 1M
         chunk s7.1 @1M +1M",
    );
}

#[test]
fn answer_skips_what_the_cluster_has() {
    check(
        SenderScript::open(Routing::Any),
        "1 submit 1 20M gallery
         2 answer 1 19M
         3 credit 30M",
        "! 1 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +1M
         chunk s7.1 @1M +1M
         chunk s7.1 @2M +1M
         chunk s7.1 @3M +1M
         chunk s7.1 @4M +1M
         chunk s7.1 @5M +1M
         chunk s7.1 @6M +1M
         chunk s7.1 @7M +1M
         ! 1 durable 19M
         chunk s7.1 @19M +1M",
    );
}

#[test]
fn answer_beyond_the_end_ends_the_connection() {
    check(
        SenderScript::open(Routing::Any),
        "1 submit 1 5 gallery
         2 answer 1 6",
        "! 1 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +5
         close
         connect b for any",
    );
}

#[test]
fn low_water_is_the_lowest_unfinished_whatever_finishes_first() {
    check(
        SenderScript::open(Routing::Any),
        "1 submit 1 1 gallery
         1 submit 2 1 gallery
         1 submit 3 1 gallery
         2 accepted 2
         3 submit 4 1 gallery
         4 refused 1 DifferentBytes
         5 submit 5 1 gallery
         6 accepted 3
         6 accepted 3
         7 submit 6 1 gallery",
        "! 1 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +1
         ! 2 is s7.2
         begin s7.2 low 1 to gallery
         chunk s7.2 @0 +1
         ! 3 is s7.3
         begin s7.3 low 1 to gallery
         chunk s7.3 @0 +1
         ! 2 accepted at 99
         ! 4 is s7.4
         begin s7.4 low 1 to gallery
         chunk s7.4 @0 +1
         ! 1 refused DifferentBytes
         ! 5 is s7.5
         begin s7.5 low 3 to gallery
         chunk s7.5 @0 +1
         ! 3 accepted at 99
         ! 6 is s7.6
         begin s7.6 low 4 to gallery
         chunk s7.6 @0 +1",
    );
}

#[test]
fn each_prompt_acceptance_lets_two_images_begin_and_a_late_one_none() {
    let mut script = SenderScript::open(Routing::Any);
    (1..=20).for_each(|key| script.run(&format!("1 submit {key} 1 gallery")));
    let mut begun_after = |line| {
        script.run(line);
        script.text.matches("begin").count()
    };
    assert_eq!(["2 tick", "3 accepted 1", "4 accepted 2", "1200 accepted 3"].map(&mut begun_after), [4, 6, 8, 8]);
}

#[test]
fn window_bounds_what_is_in_flight() {
    let mut script = SenderScript::open(Routing::Any);
    script.session.ignore_queues();
    for key in 1..=SESSION_WINDOW + 10 {
        script.run(&format!("1 submit {key} 1 gallery"));
    }
    let begun = script.text.matches("begin").count() as u64;
    assert_eq!(begun, SESSION_WINDOW);
    script.text.clear();
    script.run("2 accepted 2");
    compare(&script.text, "! 2 accepted at 99");
    script.text.clear();
    script.run("3 accepted 1");
    compare(
        &script.text,
        "! 1 accepted at 99
         ! 1025 is s7.1025
         begin s7.1025 low 3 to gallery
         chunk s7.1025 @0 +1
         ! 1026 is s7.1026
         begin s7.1026 low 3 to gallery
         chunk s7.1026 @0 +1",
    );
    assert_eq!(script.session.unfinished(), SESSION_WINDOW as usize + 8);
}

#[test]
fn transient_refusal_is_followed_by_a_later_begin_of_the_same_image() {
    check(
        SenderScript::open(Routing::Any),
        "1 submit 1 2M gallery
         2 refused 1 Busy
         5 tick
         6 tick
         60 tick
         61 answer 1 1M
         62 accepted 1",
        "! 1 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +1M
         chunk s7.1 @1M +1M
         begin s7.1 low 1 to gallery
         ! 1 durable 1M
         chunk s7.1 @1M +1M
         ! 1 accepted at 99",
    );
}

#[test]
fn node_that_keeps_refusing_is_left_for_another() {
    check(
        SenderScript::open(Routing::Any),
        "1 submit 1 1 gallery
         2 refused 1 NoLeader
         100 tick
         101 refused 1 NoLeader
         200 tick
         201 refused 1 NoLeader
         202 up 2
         400 tick
         401 answer 1 0",
        "! 1 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +1
         begin s7.1 low 1 to gallery
         begin s7.1 low 1 to gallery
         close
         connect b for any
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +1",
    );
}

#[test]
fn permanent_refusal_is_reported_at_once() {
    for reason in ["UnknownReceiver", "ImageTooLarge", "NoSpace", "AlreadyFinished", "OutOfWindow"] {
        check(
            SenderScript::open(Routing::Any),
            &format!("1 submit 1 1 gallery\n 2 refused 1 {reason}\n 900 tick"),
            &format!(
                "! 1 is s7.1
                 begin s7.1 low 1 to gallery
                 chunk s7.1 @0 +1
                 ! 1 refused {reason}"
            ),
        );
    }
}

#[test]
fn image_that_no_cluster_accepts_is_refused_without_asking() {
    let many: Vec<String> = (0..=RECEIVERS_MAX).map(|i| format!("r{i}")).collect();
    check(
        SenderScript::open(Routing::Any),
        &format!(
            "1 submit 1 0 gallery
             1 submit 2 5
             1 submit 3 5 a a
             1 submit 4 5 gallery@other@more
             1 submit 5 99999999999 gallery
             1 submit 6 5 {}",
            many.join(" ")
        ),
        "! 1 refused ImageEmpty
         ! 2 refused BadRequest
         ! 3 refused BadRequest
         ! 4 refused NameInvalid
         ! 5 refused ImageTooLarge
         ! 6 refused BadRequest",
    );
}

#[test]
fn unknown_session_ends_everything_and_no_image_gets_a_second_id() {
    check(
        SenderScript::open(Routing::Any),
        "1 submit 1 1 gallery
         1 submit 2 9M gallery
         1 submit 3 9M gallery
         2 refused 1 SessionUnknown
         3 submit 4 1 gallery
         99 tick",
        "! 1 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +1
         ! 2 is s7.2
         begin s7.2 low 1 to gallery
         chunk s7.2 @0 +1M
         chunk s7.2 @1M +1M
         chunk s7.2 @2M +1M
         chunk s7.2 @3M +1M
         chunk s7.2 @4M +1M
         chunk s7.2 @5M +1M
         chunk s7.2 @6M +1M
         close
         ! 1 given up, begun true, last SessionUnknown
         ! 2 given up, begun true, last SessionUnknown
         ! 3 given up, begun false, last SessionUnknown
         ! failed SessionUnknown
         ! 4 refused SessionUnknown",
    );
}

#[test]
fn image_without_progress_is_given_up_with_the_last_reason() {
    let mut script = SenderScript::open(Routing::Fixed);
    script.run("1 submit 1 1 gallery\n 2 refused 1 NoLeader");
    let mut now_ms = 3;
    while script.session.unfinished() > 0 {
        assert!(now_ms < 61_000);
        now_ms += 10;
        let at = script.text.len();
        script.run(&format!("{now_ms} tick"));
        let new = script.text[at..].to_owned();
        if new.contains("begin") {
            script.run(&format!("{now_ms} refused 1 NoLeader"));
        }
        if new.contains("ping") {
            script.run(&format!("{now_ms} pong"));
        }
        if let Some(connect) = script.text[at..].lines().find(|line| line.starts_with("connect")) {
            let node = ["a", "b", "c"].iter().position(|name| connect.contains(&format!(" {name} "))).unwrap() + 1;
            script.run(&format!("{now_ms} up {node}"));
        }
    }
    assert!(script.text.contains("! 1 given up, begun true, last NoLeader"), "{}", script.text);
    assert!(now_ms > 60_000, "{now_ms}");
    let begins = script.text.matches("begin s7.1 ").count();
    assert!((40..200).contains(&begins), "back-off is capped at a second: {begins} tries in a minute");
}

#[test]
fn deadline_counts_from_the_last_progress_and_waiting_images_share_it() {
    let mut script = SenderScript::open(Routing::Any);
    script.run("1 submit 1 60M gallery\n 1 submit 2 1M gallery");
    for second in 1..50 {
        script.run(&format!("{second}000 progress 1 {second}M\n {second}000 credit {}M", 8 + second));
    }
    for second in 50..109 {
        script.run(&format!("{second}000 pong"));
    }
    assert!(!script.text.contains("given up"), "{}", script.text);
    script.run("109010 tick");
    assert!(script.text.contains("! 1 given up, begun true"), "{}", script.text);
    assert!(!script.text.contains("connect"), "{}", script.text);
}

#[test]
fn image_without_news_is_announced_again() {
    check(
        SenderScript::open(Routing::Any),
        "1 submit 1 1 gallery
         1900 pong
         3800 pong
         5700 pong
         6000 pong
         6012 tick
         6013 answer 1 1
         6014 accepted 1",
        "! 1 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +1
         begin s7.1 low 1 to gallery
         ! 1 durable 1
         ! 1 accepted at 99",
    );
}

#[test]
fn silent_node_is_pinged_and_then_left() {
    check(
        SenderScript::open(Routing::Any),
        "1499 tick
         1500 tick
         1501 pong
         3001 tick
         4250 tick
         4251 tick
         4251 tick",
        "ping
         ping
         close
         connect b for any",
    );
}

/// A slow line may look like a dead node: the next one gets more time.
#[test]
fn silent_node_gets_more_time_after_another_was_left() {
    check(
        SenderScript::open(Routing::Any),
        "1500 tick
         2750 tick
         2750 tick
         2751 up 2
         4251 tick
         6762 tick
         6763 tick",
        "ping
         close
         connect b for any
         ping
         close",
    );
}

#[test]
fn nodes_are_tried_in_turn_with_growing_waits() {
    let mut script = SenderScript::new(options(&["a", "b"], Routing::Fixed));
    script.run("0 start");
    let mut starts = vec![0];
    for now_ms in 1..10_000 {
        let at = script.text.len();
        script.run(&format!("{now_ms} {}", if script.text.ends_with("any\n") { "fail" } else { "tick" }));
        if script.text[at..].contains("connect") {
            starts.push(now_ms);
            script.text.push_str("- any\n");
        }
    }
    // Two nodes, each at most once a half second once the wait is at its cap, and first waits are short.
    assert!((10..60).contains(&starts.len()), "{starts:?}");
    assert!(starts[3] < 100 && starts.windows(2).all(|pair| pair[1] - pair[0] <= 1000), "{starts:?}");
}

#[test]
fn session_is_asked_for_again_until_it_opens() {
    check(
        SenderScript::new(options(&["a", "b"], Routing::Any)),
        "0 start
         0 up 1
         1 closed NoLeader
         2 tick
         50 tick
         51 drop
         52 up 2
         53 opened",
        "connect a for any
         open session q1 of sender
         open session q2 of sender
         connect b for any
         open session q3 of sender
         ! session s7",
    );
    check(
        SenderScript::new(options(&["a", "b"], Routing::Any)),
        "0 start
         0 up 1
         1 closed NameInvalid",
        "connect a for any
         open session q1 of sender
         close
         ! failed Refused",
    );
}

#[test]
fn node_of_an_older_release_is_skipped_until_no_other_is_left() {
    let script = || SenderScript::new(options(&["a", "b"], Routing::Any));
    check(script(), "0 start\n 1 refuse VersionUnsupported", "connect a for any\n connect b for any");
    check(
        script(),
        "0 start\n 1 refuse VersionUnsupported\n 2 refuse VersionUnsupported",
        "connect a for any
         connect b for any
         ! failed VersionUnsupported",
    );
}

#[test]
fn wrong_cluster_is_an_error_when_no_other_node_is_left() {
    check(
        SenderScript::new(options(&["a", "b"], Routing::Any)),
        "0 start\n 1 refuse WrongCluster\n 2 fail",
        "connect a for any
         connect b for any
         ! failed WrongCluster",
    );
    check(
        SenderScript::open(Routing::Any),
        "1 drop
         2 refuse WrongCluster
         3 up 3",
        "connect b for any
         connect c for any",
    );
}

#[test]
fn sender_goes_to_the_home_of_its_receiver_and_falls_back() {
    let receiver = client_of(3);
    check(
        SenderScript::open(Routing::Home),
        &format!(
            "1 submit 1 1 {receiver}
             1 found {receiver}
             2 fail
             3 up 1
             4 accepted 1
             500 submit 2 1 {receiver}
             501 up 3"
        ),
        &format!(
            "find {receiver}
             close
             connect c for {receiver}
             connect a for {receiver}
             ! 1 is s7.1
             begin s7.1 low 1 to {receiver}
             chunk s7.1 @0 +1
             ! 1 accepted at 99
             close
             connect c for {receiver}
             ! 2 is s7.2
             begin s7.2 low 2 to {receiver}
             chunk s7.2 @0 +1"
        ),
    );
}

#[test]
fn busy_sender_to_a_pool_returns_to_its_first_node_once_nothing_is_in_flight() {
    let mut script = SenderScript::open(Routing::Home);
    script.run("1 submit 1 1 pool\n 1 stay 1 pool\n 2 drop\n 3 up 2\n 3 answer 1 1");
    assert!(script.text.contains("connect b for any"), "{}", script.text);
    script.text.clear();
    check(
        script,
        "2500 pong
         2500 submit 2 1 pool
         2500 stay 2 pool
         3500 submit 3 1 pool
         3501 accepted 1
         3502 accepted 2
         3503 up 1
         3503 fit
         3504 stay 1 pool",
        "find pool
         ! 2 is s7.2
         begin s7.2 low 1 to pool
         chunk s7.2 @0 +1
         ! 1 accepted at 99
         ! 2 accepted at 99
         close
         connect a for any
         status q0
         find pool
         ! 3 is s7.3
         begin s7.3 low 3 to pool
         chunk s7.3 @0 +1",
    );
}

#[test]
fn sender_does_not_return_to_a_node_that_is_catching_up() {
    let mut script = SenderScript::open(Routing::Home);
    script.run("1 submit 1 1 pool\n 1 stay 1 pool\n 2 drop\n 3 up 2\n 3 accepted 1\n 3 stay 2 pool\n 2500 pong");
    script.text.clear();
    check(
        script,
        "3500 submit 2 1 pool
         3503 up 1
         3503 behind",
        "close
         connect a for any
         status q0
         close
         connect b for any",
    );
}

#[test]
fn busy_sender_returns_to_the_home_of_its_receiver() {
    let receiver = client_of(1);
    let mut script = SenderScript::open(Routing::Home);
    script.run(&format!("1 submit 1 1 {receiver}\n 1 found {receiver}\n 2 drop\n 3 up 2\n 3 answer 1 1"));
    script.text.clear();
    check(
        script,
        &format!("2500 pong\n 2500 submit 2 1 {receiver}\n 2501 accepted 1"),
        &format!("! 1 accepted at 99\n close\n connect a for {receiver}"),
    );
}

#[test]
fn home_that_cannot_be_reached_is_not_tried_at_every_image() {
    let receiver = client_of(3);
    let mut script = SenderScript::open(Routing::Home);
    for image in 1..=20 {
        script.run(&format!("{image}000 submit {image} 1 {receiver}"));
        if image == 1 {
            script.run(&format!("{image}000 found {receiver}"));
        }
        while let Some(address) = script.text.lines().last().and_then(|line| line.strip_prefix("connect ")) {
            let up = if address.starts_with('c') { "fail" } else { "up 1" };
            script.run(&format!("{image}001 {up}"));
        }
        script.run(&format!("{image}002 accepted {image}"));
    }
    assert_eq!(script.text.matches("connect c").count(), 3, "{}", script.text);
    script.run(&format!("50000 pong\n 50000 submit 30 1 {receiver}"));
    assert_eq!(script.text.matches("connect c").count(), 4, "{}", script.text);
}

#[test]
fn rotating_sender_changes_the_node_between_images() {
    check(
        SenderScript::open(Routing::Rotate),
        "1 submit 1 1 gallery
         1 submit 2 1 gallery
         2 accepted 1
         3 accepted 2
         4 submit 3 1 gallery
         5 up 2",
        "! 1 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +1
         ! 2 is s7.2
         begin s7.2 low 1 to gallery
         chunk s7.2 @0 +1
         ! 1 accepted at 99
         ! 2 accepted at 99
         close
         connect b for any
         ! 3 is s7.3
         begin s7.3 low 3 to gallery
         chunk s7.3 @0 +1",
    );
}

#[test]
fn withdrawn_image_is_not_reported_again_and_its_credit_serves_the_next() {
    check(
        SenderScript::open(Routing::Any),
        "1 submit 1 9M gallery
         1 submit 2 9M gallery
         1 submit 3 1M gallery
         2 withdraw 2 0
         3 withdraw 1 7M
         4 accepted 1
         5 nonsense
         6 accepted 2",
        "! 1 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +1M
         chunk s7.1 @1M +1M
         chunk s7.1 @2M +1M
         chunk s7.1 @3M +1M
         chunk s7.1 @4M +1M
         chunk s7.1 @5M +1M
         chunk s7.1 @6M +1M
         chunk s7.1 @7M +1M
         ! 3 is s7.2
         begin s7.2 low 2 to gallery
         chunk s7.2 @0 +1M
         ! 3 accepted at 99",
    );
}

#[test]
fn replies_on_an_older_connection_are_ignored() {
    let mut script = SenderScript::open(Routing::Any);
    script.run("1 submit 1 1 gallery");
    let old = script.input(&["accepted", "1"]);
    script.run("2 drop\n 3 up 2");
    script.text.clear();
    script.step(at_ms(4), old);
    compare(&script.text, "");
    assert_eq!(script.session.unfinished(), 1);
}

#[test]
fn sender_that_had_to_stay_at_a_slow_node_tries_again_once_nothing_is_in_flight() {
    check(
        SenderScript::new(options(&["a", "b"], Routing::Fixed)),
        "0 start
         0 up 1 slow 1
         1 fail
         2 up 1 slow 1
         3 opened
         2900 pong
         2900 submit 1 5 gallery
         3100 submit 2 5 gallery
         3200 accepted 1
         3201 up 2 slow 1
         3202 fit",
        "connect a for any
         close
         connect b for any
         connect a for any
         open session q1 of sender
         ! session s7
         ! 1 is s7.1
         begin s7.1 low 1 to gallery
         chunk s7.1 @0 +5
         ! 1 accepted at 99
         close
         connect b for any
         status q0
         ! 2 is s7.2
         begin s7.2 low 2 to gallery
         chunk s7.2 @0 +5",
    );
}
