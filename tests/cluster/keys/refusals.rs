//! A refusal tells no more of an inbox or a route than the key may see. A key that may read them gets the details.

use std::fs;
use std::net::SocketAddr;

use cluster::{Problem, http, problem};
use heliograph::{Client, Forward, Image, Retention, Sender};
use proto::ids::InboxSeq;
use proto::inboxes::InboxStatus;
use proto::pools::PoolPlace;
use proto::timelines::ImageProof;

use crate::fixture::{Fixture, ensure};

pub fn run(_: bool) -> Result<String, Problem> {
    let fixture = Fixture::make(&[])?;
    fixture.client("camera", &["--send-to", "full", "--send-to", "line", "--receive", "own*"])?;
    fixture.client("reader", &["--send-to", "*", "--receive", "*"])?;
    ["a", "b"].into_iter().try_for_each(|name| fs::write(fixture.file(name), name)).map_err(problem("write"))?;
    for words in [
        "register own --retain-for 1d",
        "register full own-pool --pool --retain-for 1d --max-images 2 --attempts 1",
        "route add line --from *A* --to full",
        "route add line --label verdict=FAIL --to full",
        "route add secret --to own",
        "send a b --to full,own",
    ] {
        fixture.run("admin", words)?;
    }
    let mut texts = details_are_for_readers(&fixture)?;
    texts.extend(ids_of_other_inboxes_tell_nothing(&fixture)?);
    ensure(texts.is_empty(), || texts.join("\n"))?;
    Ok("refusals told only what their keys may see".to_owned())
}

/// Returns the refusals that say too much or too little.
fn details_are_for_readers(fixture: &Fixture) -> Result<Vec<String>, Problem> {
    let gateway = fixture.gateway(fixture.options(&fixture.file("admin.pem")))?;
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
            let text = refusal(fixture, gateway.address(), holder, request)?;
            if !text.contains(reason) || text.contains(detail) != (holder == "reader") {
                wrong.push(format!("{holder}, {request}: {text}"));
            }
        }
    }
    Ok(wrong)
}

/// `request` is a command, a request of HTTP, or `forward`: the command `replay` would wait for space.
fn refusal(fixture: &Fixture, gateway: SocketAddr, holder: &str, request: &str) -> Result<String, Problem> {
    if request == "forward" {
        let options = fixture.options(&fixture.file(&format!("{holder}.pem")));
        let mut client = Client::new(options).map_err(problem("client"))?;
        let own = client.inbox("own").map_err(problem("look up"))?;
        return Ok(format!("{:?}", client.forward(&Forward::new(&own, holder, ["full"], "k"), &[InboxSeq(1)])));
    }
    if !request.starts_with("POST") {
        return Ok(format!("{:?}", fixture.run(holder, request)));
    }
    let line = format!("{request}&from={holder}");
    let answer = http::ask(gateway, &line, &[("Authorization", &fixture.bearer(holder)?)], b"c")?;
    Ok(String::from_utf8_lossy(&answer.body).into_owned())
}

/// A key is judged by the name in its request. The id in it may be that of any inbox, and must make no difference.
fn ids_of_other_inboxes_tell_nothing(fixture: &Fixture) -> Result<Vec<String>, Problem> {
    let mut administrator = fixture.administrator()?;
    let full = administrator.inbox("full").map_err(problem("look up"))?;
    let misnamed = InboxStatus { name: "own".to_owned(), ..full.clone() };
    let options = fixture.options(&fixture.file("camera.pem"));
    let mut client = Client::new(options.clone()).map_err(problem("client"))?;
    let mut pairs = Vec::new();

    // An image waits at the first of these places.
    let proofs = [1, 9].map(|place| ImageProof { place: InboxSeq(place), digest: 1 });
    pairs.push(proofs.map(|proof| format!("{:?}", client.acknowledge(&misnamed, proof))));

    // The first is the inbox's retention.
    pairs.push([86_400_000, 1].map(|for_ms| {
        let retention = Some(Retention::new(Some(for_ms), Some(0)));
        format!("{:?}", client.change_retention(&misnamed, retention, retention))
    }));

    // A result needs no space in the pool that its input leaves, and a worker has the first image.
    let gateway = fixture.gateway(options.clone())?;
    let lease = "PUT /v1/pools/full/leases/0000000000000001?place=1";
    let leased = http::ask(gateway.address(), lease, &[("Authorization", &fixture.bearer("reader")?)], b"")?;
    ensure(leased.status == 200, || leased.head.clone())?;
    let sender = Sender::connect(options, "camera").map_err(problem("connect"))?;
    pairs.push([1, 9].map(|place| {
        let input = PoolPlace { name: "own-pool".to_owned(), inbox: full.inbox, place: InboxSeq(place), worker: 0 };
        match sender.send(Image::from_bytes(vec![7], "c").to(["full"]).result_of(input)) {
            Err(heliograph::SendError::Refused { refusal, text, .. }) => format!("{refusal:?}: {text}"),
            other => format!("{other:?}"),
        }
    }));
    Ok(pairs.into_iter().filter(|[one, other]| one != other).map(|pair| pair.join(" differs from ")).collect())
}
