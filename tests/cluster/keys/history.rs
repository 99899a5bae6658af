//! History needs the right to its inbox, and a sender learns only the fate of its own images.

// A replay needs the right to receive for its source, and the rights to send under its name to its receivers. To replay
// into the same inbox under the key's own name, the right to receive is enough.

use std::fs;

use cluster::{Problem, problem};
use heliograph::{Client, ErasureScope, Forward, Query};
use proto::ids::InboxSeq;

use crate::fixture::{Fixture, ensure, ensure_refused};

const REFUSAL: &str = "may not";

pub fn run(_: bool) -> Result<String, Problem> {
    let fixture = Fixture::make(&[])?;
    fixture.client("camera", &["--send-to", "gallery", "--send-to", "archive"])?;
    fixture.client("gallery", &["--receive", "gallery", "--send-to", "review"])?;
    fixture.client("review", &[])?;
    fixture.client("worker", &["--receive", "gallery", "--no-manage"])?;
    ["a", "b", "c"].into_iter().try_for_each(|name| fs::write(fixture.file(name), name)).map_err(problem("write"))?;
    fixture.run("admin", "register gallery archive review --retain-for 1d")?;
    fixture.run("camera", "send a b --to gallery,archive")?;
    fixture.run("gallery", "inbox gallery --out got --wait 0")?;
    fixture.run("admin", "send c --to gallery")?;
    reading(&fixture)?;
    without_the_checks_of_the_commands(&fixture)?;
    replaying(&fixture)?;
    deleting(&fixture)?;
    interrupted_erasure(&fixture)?;
    erasure_beside_a_worker(&fixture)?;
    Ok("history is read, replayed and erased only with the right to its inbox".to_owned())
}

/// The command succeeds, and prints `part`.
fn says(fixture: &Fixture, holder: &str, words: &str, part: &str) -> Result<String, Problem> {
    let said = fixture.run(holder, words)?;
    ensure(said.contains(part), || format!("{holder}: {words}: {said}")).map(|()| said)
}

fn reading(fixture: &Fixture) -> Result<(), Problem> {
    says(fixture, "worker", "find gallery --out found", "3 of 3")?;
    says(fixture, "camera", "where a", "archive: waiting")?;
    let said = says(fixture, "gallery", "where a", "gallery: received")?;
    ensure(!said.contains("archive"), || said.clone())?;
    ensure_refused(fixture.run("camera", "where c"), "cannot tell")?;
    ensure_refused(fixture.run("review", "where a"), "cannot tell")?;
    ensure_refused(fixture.run("camera", "where gallery 1"), REFUSAL)?;
    ensure_refused(fixture.run("camera", "find gallery"), REFUSAL)
}

/// A key that knows the ids and places of another inbox gains nothing from them.
fn without_the_checks_of_the_commands(fixture: &Fixture) -> Result<(), Problem> {
    let mut administrator = fixture.administrator()?;
    let gallery = administrator.inbox("gallery").map_err(problem("look up"))?;
    let image = administrator.find_first(&Query::of("gallery"), 1).map_err(problem("find"))?.remove(0);
    let mut client = Client::new(fixture.options(&fixture.file("review.pem"))).map_err(problem("client"))?;
    let first = [InboxSeq(1)];
    ensure_refused(client.peek_history("gallery", first[0], 0), REFUSAL)?;
    ensure_refused(client.forward(&Forward::new(&gallery, "review", ["review"], "k"), &first), REFUSAL)?;
    ensure_refused(client.erase_in(&gallery, &image), REFUSAL)?;
    ensure_refused(client.erase(&image), "administrator")?;
    let mut misnamed = gallery.clone();
    misnamed.name = "review".to_owned();
    ensure_refused(client.forward(&Forward::new(&misnamed, "review", ["review"], "k"), &first), "another inbox")?;
    ensure_refused(client.delete_retained(&misnamed, first[0]), "another inbox")?;
    administrator.register_sealed("vault", &seal::Keys::generate().public()).map_err(problem("register"))?;
    ensure_refused(administrator.forward(&Forward::new(&gallery, "helio", ["vault"], "k"), &first), "same public key")
}

fn replaying(fixture: &Fixture) -> Result<(), Problem> {
    ensure_refused(fixture.run("gallery", "replay gallery --to archive"), REFUSAL)?;
    ensure_refused(fixture.run("gallery", "replay gallery --to review --from camera"), REFUSAL)?;
    fixture.run("admin", "route add review --to review")?;
    fixture.client("filler", &["--receive", "gallery", "--send-to", "review"])?;
    ensure_refused(fixture.run("filler", "replay gallery --before-route review --to review"), "may not read")?;
    fixture.run("admin", "route remove review --all")?;
    says(fixture, "gallery", "replay gallery --state received --to review", "2 images")?;
    says(fixture, "review", "peek review", "gallery (origin camera)")?;
    let said = says(fixture, "camera", "where a", "not shown to your key")?;
    ensure(!said.contains("review"), || said.clone())
}

fn deleting(fixture: &Fixture) -> Result<(), Problem> {
    for words in ["erase a --yes", "register gallery --retain-for off --yes", "drop gallery 9 --only retained --yes"] {
        ensure_refused(fixture.run("worker", words), "--no-manage")?;
    }
    says(fixture, "worker", "drop gallery 9 --yes", "1 image")?;
    ensure_refused(fixture.run("gallery", "cluster set --retain-for off"), "administrator")?;
    ensure_refused(fixture.run("camera", "erase a --yes"), "no inbox of your key")?;
    ensure_refused(fixture.run("review", "erase b --yes"), "behind other images")?;
    says(fixture, "review", "erase a --yes", "erased from 1 place")?;
    says(fixture, "gallery", "erase b --yes", "erased from 1 place")?;
    for (name, count) in [("gallery", "1 of 1"), ("review", "1 of 1"), ("archive", "2 of 2")] {
        says(fixture, "admin", &format!("find {name} --out {name}"), count)?;
    }
    says(fixture, "admin", "erase a --yes", "erased from 2 places")?;
    ensure_refused(fixture.run("admin", "where a"), "cannot tell")?;
    ensure_refused(fixture.run("gallery", "audit"), "administrator")?;
    for (key, event) in [("gallery", "replay"), ("worker", "drop"), ("review", "erase"), ("admin", "no-manage")] {
        says(fixture, "admin", &format!("audit --by {key}"), event)?;
    }
    let said = says(fixture, "review", "find --everywhere", "1 image")?;
    ensure(!said.contains("archive"), || said.clone())
}

/// Each step has a new plan, as after a kill. The search finds only the places in `team-detect`.
/// Without an administrator's key, the matches of the search are erased last, so that a repetition finds the rest.
fn interrupted_erasure(fixture: &Fixture) -> Result<(), Problem> {
    fixture.client("team", &["--receive", "team-*"])?;
    fixture.run("admin", "register team-detect team-crops --pool --retain-for 1d")?;
    fixture.run("admin", "register team-originals team-results others")?;
    fixture.run("admin", "send c --to team-results")?;
    fixture.run("admin", "send a b --from camera --to team-detect,team-originals --label customer=acme")?;
    fixture.run("admin", "work team-detect --result-to team-crops,team-results,others -- echo crop")?;
    fixture.run("admin", "work team-crops --result-to team-results -- echo size")?;
    ensure_refused(fixture.run("team", "erase team-detect --label customer=acme --yes"), "wait in 'team-originals'")?;
    let erase = "erase --everywhere --sender camera --state received --derived --yes";
    // Results wait behind `c`. As long as they stay, no repetition succeeds.
    for _ in 0..2 {
        ensure_refused(fixture.run("team", erase), "find it again")?;
    }
    fixture.run("team", "drop team-results 1 --yes")?;
    let mut client = Client::new(fixture.options(&fixture.file("team.pem"))).map_err(problem("client"))?;
    let mut query = Query::everywhere();
    query.sender = "camera".to_owned();
    query.fates = heliograph::Fate::Received.bit();
    for _ in 0..10 {
        let mut erasure = client.plan_erasure(&query, ErasureScope::Derived).map_err(problem("plan"))?;
        client.continue_erasure(&mut erasure).map_err(problem("erase"))?;
    }
    let left = client.find_in_all(&Query::everywhere()).map_err(problem("find"))?.images;
    ensure(left.is_empty(), || format!("the erasure has left {left:?}"))?;
    says(fixture, "admin", "find others --out others", "2 of 2").map(drop)
}

/// The results are made after the plan, and the erasure is killed after its first step.
/// A match must stay for as long as one of its results does.
fn erasure_beside_a_worker(fixture: &Fixture) -> Result<(), Problem> {
    fixture.run("admin", "send a b --to team-detect --label customer=globex")?;
    let mut client = Client::new(fixture.options(&fixture.file("team.pem"))).map_err(problem("client"))?;
    let mut query = Query::of("team-detect");
    query.details = query.details.with_label("customer", "globex").map_err(problem("label"))?;
    let mut erasure = client.plan_erasure(&query, ErasureScope::Derived).map_err(problem("plan"))?;
    fixture.run("admin", "work team-detect --result-to team-crops -- echo crop")?;
    client.continue_erasure(&mut erasure).map_err(problem("erase"))?;
    fixture.run("team", "erase --everywhere --label customer=globex --state received --derived --yes")?;
    let left = client.find_in_all(&Query::everywhere()).map_err(problem("find"))?.images;
    ensure(left.is_empty(), || format!("the erasure has left {left:?}"))
}
