//! A sender needs the right to a route, and gains none to its targets. Only administrators change routes.

// The right to receive for a route's name shows its rules and senders, but no images of other inboxes. If a route has
// taken the name of an inbox, a key that may send to that name may replay into the inbox only if the route would send
// all of that key's images there anyway.

use std::fs;

use cluster::{Problem, problem};

use crate::fixture::{Fixture, ensure, ensure_refused};

pub fn run(_: bool) -> Result<String, Problem> {
    let fixture = Fixture::make(&[])?;
    let says = |holder: &str, words: &str, part: &str| {
        let said = fixture.run(holder, words)?;
        ensure(said.contains(part), || format!("{holder}: {words}: {said}"))
    };
    fixture.client("camera", &["--send-to", "line"])?;
    fixture.client("archive", &["--receive", "archive", "--send-to", "archive"])?;
    fixture.client("foreman", &["--receive", "line"])?;
    fs::write(fixture.file("a"), "a").map_err(problem("write"))?;
    fixture.run("admin", "register archive")?;
    fixture.run("admin", "route add line --to archive")?;
    fixture.run("camera", "send a --to line")?;
    ensure_refused(fixture.run("camera", "send a --to archive"), "may not")?;
    ensure_refused(fixture.run("archive", "send a --to line"), "may not")?;

    says("camera", "route list --json", r#""rules":[]"#)?;
    says("archive", "route list", "no routes")?;
    says("foreman", "route list", "camera")?;
    ensure_refused(fixture.run("camera", "route test line"), "may only send")?;
    for holder in ["camera", "archive", "foreman"] {
        ensure_refused(fixture.run(holder, "route add line --to archive"), "administrator")?;
    }
    ensure_refused(fixture.run("foreman", "route remove line --all --yes"), "administrator")?;

    // This key does not see the route, so only the cluster can refuse.
    ensure_refused(fixture.run("archive", "unregister archive --yes"), "sends to")?;
    says("archive", "peek archive", "1 image waiting")?;
    Ok("routes are used, seen and changed only with the right to do so".to_owned())
}
