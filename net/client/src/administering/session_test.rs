//! Scripts against the request session. A line of a script is `MS INPUT`; the text is what the session did.

use proto::client::{ClientReply, NodeStatus};
use proto::ids::{InboxId, LogIndex, RequestId};

use crate::administering::session::{RequestEvent, RequestInput, RequestSession, Rpc};
use crate::connecting::actions::{ConnectionInput, RequestKey, Routing, SessionAction, SessionOptions};
use crate::connecting::scripted::{CLUSTER, ScriptedConnections, at_ms, compare, number, options, refusal};

fn check(lines: &str, expected: &str) {
    check_with(RequestSession::new(options(&["a", "b"], Routing::Any)), lines, expected);
}

fn check_with(mut session: RequestSession, lines: &str, expected: &str) {
    let (mut connections, mut text) = (ScriptedConnections::default(), String::new());
    for line in lines.lines().map(str::trim) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let mut actions = Vec::new();
        session.step(at_ms(number(words[0])), input(&connections, &words[1..]), &mut actions);
        for action in &actions {
            text.push_str(&connections.text(action).unwrap_or_else(|| event(action)));
            text.push('\n');
        }
    }
    compare(&text, expected);
}

fn input(connections: &ScriptedConnections, words: &[&str]) -> RequestInput {
    if let Some(input) = connections.input(words) {
        return RequestInput::Connection(input);
    }
    let ask = |key: &str, rpc| RequestInput::Ask { key: RequestKey(number(key)), rpc };
    let reply = match words {
        ["start"] => return RequestInput::Start,
        ["tick"] => return RequestInput::Tick,
        ["ask", key, "register", name] => return ask(key, Rpc::Register((*name).to_owned(), String::new())),
        ["ask", key, "status"] => return ask(key, Rpc::Status),
        ["ask", key, "probe", length] => return ask(key, Rpc::Probe(vec![0; number(length) as usize])),
        ["registered", request] => ClientReply::Registered { request: RequestId(number(request)), inbox: InboxId(5) },
        ["status", request] => ClientReply::Status {
            request: RequestId(number(request)),
            status: Box::new(NodeStatus::default()),
            condition: None,
        },
        ["done", request] => ClientReply::Done { request: RequestId(number(request)), index: LogIndex(8) },
        ["no", request, reason] => ClientReply::Failure {
            request: Some(RequestId(number(request))),
            refusal: refusal(reason),
            text: "no".to_owned(),
        },
        other => panic!("{other:?}"),
    };
    RequestInput::Connection(ConnectionInput::Reply { connection: connections.connection(), reply, body: None })
}

fn event(action: &SessionAction<RequestEvent>) -> String {
    let SessionAction::Event(event) = action else { unreachable!() };
    match event {
        RequestEvent::Answered { key, answer } => {
            format!("! {} {}", key.0, format!("{answer:?}").split('(').next().unwrap())
        }
        RequestEvent::Refused { key, refusal, .. } => format!("! {} refused {refusal:?}", key.0),
        RequestEvent::GaveUp { key, .. } => format!("! {} given up", key.0),
        RequestEvent::Failed(failure) => {
            format!("! failed {}", format!("{failure:?}").split_whitespace().next().unwrap())
        }
    }
}

#[test]
fn node_that_does_not_answer_is_left_sooner_while_another_was_not_tried() {
    check(
        "0 start
         900 tick
         1000 tick
         1001 tick
         4000 tick
         5502 tick",
        "connect a for any
         close
         connect b for any
         close",
    );
}

#[test]
fn requests_are_answered_in_any_order() {
    check(
        "0 ask 1 register gallery
         0 start
         1 up 1
         2 ask 2 status
         2 ask 3 probe 150
         3 done 3
         3 status 2
         3 status 1
         3 registered 1
         4 registered 1",
        "connect a for any
         register q1 gallery
         status q2
         probe q3 +150
         ! 3 Probed
         ! 2 Status
         ! 1 Registered",
    );
}

#[test]
fn request_is_repeated_after_a_lost_connection_and_a_transient_refusal() {
    check(
        "0 start
         0 ask 1 register gallery
         1 up 1
         2 drop
         3 up 2
         4 no 1 NoLeader
         5 tick
         50 tick
         51 registered 1",
        "connect a for any
         register q1 gallery
         connect b for any
         register q1 gallery
         register q1 gallery
         ! 1 Registered",
    );
}

#[test]
fn silent_node_is_left_for_another() {
    check(
        "0 start
         0 up 1
         0 ask 1 status
         1900 pong
         3800 pong
         5700 pong
         6999 tick
         7000 tick
         7001 up 2
         7002 status 1",
        "connect a for any
         status q1
         close
         connect b for any
         status q1
         ! 1 Status",
    );
}

#[test]
fn permanent_refusal_is_reported_at_once() {
    check(
        "0 start
         0 up 1
         0 ask 1 register a@b@c
         0 ask 2 probe 1025
         0 ask 3 register gallery
         1 no 1 BadRequest",
        "connect a for any
         ! 1 refused NameInvalid
         ! 2 refused BadRequest
         register q1 gallery
         ! 3 refused BadRequest",
    );
}

#[test]
fn request_is_given_up_at_its_deadline() {
    check(
        "0 start
         0 ask 1 status
         1 fail
         2 fail
         60000 tick",
        "connect a for any
         connect b for any
         ! 1 given up
         connect b for any",
    );
}

#[test]
fn wrong_cluster_ends_the_session_when_no_other_node_is_left() {
    check(
        "0 start
         0 ask 1 status
         1 refuse WrongCluster
         1 fail
         2 ask 2 status",
        "connect a for any
         connect b for any
         ! 1 given up
         ! failed WrongCluster
         ! 2 refused NotReady",
    );
}

#[test]
fn foreign_node_beside_nodes_that_are_down_is_an_outage_until_it_has_all_addresses() {
    let session = || RequestSession::new(SessionOptions { cluster: CLUSTER, ..options(&["a", "b"], Routing::Any) });
    for (refusal, failure) in [("WrongCluster", "WrongCluster"), ("NotPermitted", "Refused")] {
        let outage = format!("0 start\n 0 ask 1 status\n 1 refuse {refusal}\n 2 fail\n 100 tick");
        let tried = "connect a for any\n connect b for any\n connect b for any";
        check_with(
            session(),
            &format!("{outage}\n 101 up 2\n 102 status 1"),
            &format!("{tried}\n status q1\n ! 1 Status"),
        );
        check_with(
            session(),
            &format!("{outage}\n 101 refuse WrongCluster"),
            &format!("{tried}\n ! 1 given up\n ! failed {failure}"),
        );
    }
}

#[test]
fn foreign_node_that_has_gone_counts_for_nothing() {
    check_with(
        RequestSession::new(SessionOptions { cluster: CLUSTER, ..options(&["a", "b"], Routing::Any) }),
        "0 start
         1 refuse WrongCluster
         2 fail
         100 tick
         101 fail
         102 fail
         900 tick
         901 fail
         902 refuse WrongCluster",
        "connect a for any
         connect b for any
         connect b for any
         connect a for any
         connect a for any
         connect b for any",
    );
}

#[test]
fn rebuilt_cluster_need_not_answer_where_the_former_one_named_nodes() {
    check_with(
        RequestSession::new(options(&["a"], Routing::Any)),
        "0 start
         0 up 1
         1 drop
         2 fail
         100 tick
         101 refuse WrongCluster
         900 tick
         901 refuse WrongCluster
         902 fail",
        "connect a for any
         connect c for any
         connect a for any
         connect a for any
         connect b for any
         ! failed WrongCluster",
    );
}

#[test]
fn worker_returns_to_its_first_node_between_requests() {
    let mut session = RequestSession::new(options(&["a", "b"], Routing::Home));
    session.fails_back = true;
    check_with(
        session,
        "0 start
         0 fail
         0 up 2
         1 ask 1 status
         3500 pong
         3500 ask 2 status
         3501 status 1
         3501 status 2
         3502 ask 3 status
         3503 up 1
         3503 fit",
        "connect a for any
         connect b for any
         status q1
         status q2
         ! 1 Status
         ! 2 Status
         close
         connect a for any
         status q0
         status q3",
    );
}

#[test]
fn worker_leaves_a_slow_node_between_requests_and_returns_once_it_has_recovered() {
    let mut session = RequestSession::new(options(&["a", "b"], Routing::Home));
    session.fails_back = true;
    check_with(
        session,
        "0 start
         0 up 1
         1 ask 1 status
         2 slow 1
         3 status 1
         4 ask 2 status
         5 up 2 slow 1
         6 fit
         7 status 2
         4000 pong
         4000 ask 3 status
         4001 slow
         4001 status 3
         4002 ask 4 status",
        "connect a for any
         status q1
         ! 1 Status
         close
         connect b for any
         status q0
         status q2
         ! 2 Status
         status q3
         ! 3 Status
         close
         connect a for any",
    );
}

#[test]
fn client_that_reaches_no_other_node_goes_back_to_the_slow_one_and_tries_again_later() {
    check(
        "0 start
         0 ask 1 status
         1 up 1 slow 1
         2 fail
         3 up 1 slow 1
         4 status 1
         2900 pong
         2900 ask 2 status
         2901 status 2
         3100 ask 3 status
         3101 up 3 slow 1
         3102 behind
         3103 up 1 slow 1",
        "connect a for any
         close
         connect b for any
         connect a for any
         status q1
         ! 1 Status
         status q2
         ! 2 Status
         close
         connect c for any
         status q0
         close
         connect a for any
         status q3",
    );
}

#[test]
fn client_stays_at_a_slow_node_if_it_has_no_better_one() {
    let stays = |session, welcome: &str| {
        check_with(session, &format!("0 start\n 1 {welcome}\n 2 ask 1 status"), "connect a for any\n status q1");
    };
    let session = |nodes, routing| RequestSession::new(options(nodes, routing));
    stays(session(&["a"], Routing::Fixed), "up 1 slow 1");
    stays(session(&["a", "b"], Routing::Fixed), "up 1 slow 1 2");
    stays(session(&["a", "b"], Routing::Any), "up 1 slow 2");
    let mut beside_node = session(&["a"], Routing::Home);
    beside_node.stay_at_slow_nodes();
    stays(beside_node, "up 1 slow 1");
}
