//! A refusal tells no more of an inbox or a route than the key may see. A key that may read them gets the details.

use std::fs;
use std::net::SocketAddr;

use client::{Client, Forward, Image, Retention, Sender};
use cluster::{Problem, http, problem};
use proto::ids::InboxSeq;
use proto::inboxes::InboxStatus;
use proto::pools::PoolPlace;
use proto::timelines::Witness;

use crate::ground::{Ground, ensure};

pub fn run(_: bool) -> Result<String, Problem> {
    let ground = Ground::make(&[])?;
    ground.client("camera", &["--send-to", "full", "--send-to", "line", "--receive", "own*"])?;
    ground.client("reader", &["--send-to", "*", "--receive", "*"])?;
    ["a", "b"].into_iter().try_for_each(|name| fs::write(ground.file(name), name)).map_err(problem("write"))?;
    for words in [
        "register own --retain-for 1d",
        "register full own-pool --pool --retain-for 1d --max-images 2 --attempts 1",
        "route add line --from *A* --to full",
        "route add line --label verdict=FAIL --to full",
        "route add secret --to own",
        "send a b --to full,own",
    ] {
        ground.run("admin", words)?;
    }
    let mut texts = details_are_for_readers(&ground)?;
    texts.extend(ids_of_other_inboxes_tell_nothing(&ground)?);
    ensure(texts.is_empty(), || texts.join("\n"))?;
    Ok("refusals told only what their keys may see".to_owned())
}

/// Returns the refusals that say too much or too little.
fn details_are_for_readers(ground: &Ground) -> Result<Vec<String>, Problem> {
    let gateway = ground.gateway(ground.options(&ground.file("admin.pem")))?;
    let mut wrong = Vec::new();
    for (request, reason, detail) in [
        ("send a --to full --label new=1", "too much waits", "max-images 2"),
        ("send a --to line --label verdict=FAIL", "too much waits", "max-images 2"),
        ("forward", "too much waits", "max-images 2"),
        ("POST /v1/images?to=full", "too much waits", "max-images 2"),
        ("send a --to line --label verdict=pass", "no rule of", "rule 1"),
        ("unregister own --yes", "sends to", "secret"),
        ("register own --seal --seal-key own.key", "carries plain images", "secret"),
    ] {
        for holder in ["camera", "reader"] {
            let text = refusal(ground, gateway.address(), holder, request)?;
            if !text.contains(reason) || text.contains(detail) != (holder == "reader") {
                wrong.push(format!("{holder}, {request}: {text}"));
            }
        }
    }
    Ok(wrong)
}

/// `request` is a command, a request of HTTP, or `forward`: the command `replay` would wait for room.
fn refusal(ground: &Ground, gateway: SocketAddr, holder: &str, request: &str) -> Result<String, Problem> {
    if request == "forward" {
        let options = ground.options(&ground.file(&format!("{holder}.pem")));
        let mut client = Client::new(options).map_err(problem("client"))?;
        let own = client.inbox("own").map_err(problem("look up"))?;
        return Ok(format!("{:?}", client.forward(&Forward::new(&own, holder, ["full"], "k"), &[InboxSeq(1)])));
    }
    if !request.starts_with("POST") {
        return Ok(format!("{:?}", ground.run(holder, request)));
    }
    let line = format!("{request}&from={holder}");
    let answer = http::ask(gateway, &line, &[("Authorization", &ground.bearer(holder)?)], b"c")?;
    Ok(String::from_utf8_lossy(&answer.body).into_owned())
}

/// A key is judged by the name in its request. The id in it may be that of any inbox, and must make no difference.
fn ids_of_other_inboxes_tell_nothing(ground: &Ground) -> Result<Vec<String>, Problem> {
    let mut administrator = ground.administrator()?;
    let full = administrator.inbox("full").map_err(problem("look up"))?;
    let misnamed = InboxStatus { name: "own".to_owned(), ..full.clone() };
    let options = ground.options(&ground.file("camera.pem"));
    let mut client = Client::new(options.clone()).map_err(problem("client"))?;
    let mut pairs = Vec::new();

    // An image waits at the first of these places.
    let witnesses = [1, 9].map(|place| Witness { place: InboxSeq(place), digest: 1 });
    pairs.push(witnesses.map(|witness| format!("{:?}", client.acknowledge(&misnamed, witness))));

    // The first is the inbox's retention.
    pairs.push([86_400_000, 1].map(|for_ms| {
        let retention = Some(Retention::new(Some(for_ms), Some(0)));
        format!("{:?}", client.change_retention(&misnamed, retention, retention))
    }));

    // A result needs no room in the pool that its input leaves, and a worker has the first image.
    let gateway = ground.gateway(options.clone())?;
    let lease = "PUT /v1/pools/full/leases/0000000000000001?place=1";
    let leased = http::ask(gateway.address(), lease, &[("Authorization", &ground.bearer("reader")?)], b"")?;
    ensure(leased.status == 200, || leased.head.clone())?;
    let sender = Sender::connect(options, "camera").map_err(problem("connect"))?;
    pairs.push([1, 9].map(|place| {
        let input = PoolPlace { name: "own-pool".to_owned(), inbox: full.inbox, place: InboxSeq(place) };
        match sender.send(Image::from_bytes(vec![7], "c").to(["full"]).result_of(input)) {
            Err(client::SendError::Refused { refusal, text, .. }) => format!("{refusal:?}: {text}"),
            other => format!("{other:?}"),
        }
    }));
    Ok(pairs.into_iter().filter(|[one, other]| one != other).map(|pair| pair.join(" differs from ")).collect())
}
