//! A sender needs the right to a route, and gains none to its targets. Only administrators change routes.

use std::fs;

use cluster::{Problem, problem};

use crate::ground::{Ground, ensure, ensure_refused};

pub fn run(_: bool) -> Result<String, Problem> {
    let ground = Ground::make(&[])?;
    let says = |holder: &str, words: &str, part: &str| {
        let said = ground.run(holder, words)?;
        ensure(said.contains(part), || format!("{holder}: {words}: {said}"))
    };
    ground.client("camera", &["--send-to", "line"])?;
    ground.client("archive", &["--receive", "archive", "--send-to", "archive"])?;
    ground.client("foreman", &["--receive", "line"])?;
    fs::write(ground.file("a"), "a").map_err(problem("write"))?;
    ground.run("admin", "register archive")?;
    ground.run("admin", "route add line --to archive")?;
    ground.run("camera", "send a --to line")?;
    ensure_refused(ground.run("camera", "send a --to archive"), "may not")?;
    ensure_refused(ground.run("archive", "send a --to line"), "may not")?;

    says("camera", "route list --json", r#""rules":[]"#)?;
    says("archive", "route list", "no routes")?;
    says("foreman", "route list", "camera")?;
    ensure_refused(ground.run("camera", "route test line"), "may only send")?;
    for holder in ["camera", "archive", "foreman"] {
        ensure_refused(ground.run(holder, "route add line --to archive"), "administrator")?;
    }
    ensure_refused(ground.run("foreman", "route remove line --all --yes"), "administrator")?;

    // This key does not see the route, so only the cluster can refuse.
    ensure_refused(ground.run("archive", "unregister archive --yes"), "sends to")?;
    says("archive", "peek archive", "1 image waiting")?;
    Ok("routes are used, seen and changed only with the right to do so".to_owned())
}
