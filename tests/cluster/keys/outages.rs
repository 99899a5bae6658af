//! `helio inbox --follow` and `helio send --watch` outlast an outage at their start, a revoked key and a missing key file.

use std::fs;

use cluster::{Problem, problem};

use crate::fixture::{Fixture, await_success, ensure, ensure_refused};

const RECEIVERS: [&str; 2] = ["gallery", "detect"];
const MAKE_KEY: &str = "keys client site --receive * --send-to * --no-manage";

pub fn run(_: bool) -> Result<String, Problem> {
    let mut fixture = Fixture::make(&[])?;
    for words in ["register gallery", "register detect --pool", MAKE_KEY] {
        fixture.run("admin", words)?;
    }
    fs::create_dir(fixture.file("card")).map_err(problem("folder"))?;
    fixture.cluster.kill_together(&[1, 2, 3])?;
    let mut running =
        vec![fixture.start("site", "send card --watch --settle 100ms --to gallery,detect --timeout 1", "watcher")?];
    for name in RECEIVERS {
        running.push(fixture.start("site", &format!("inbox {name} --follow --out {name}.d --timeout 1"), name)?);
    }
    await_all(&fixture, "trying again")?;
    fixture.cluster.start_all()?;
    fs::write(fixture.file("card/first.png"), "first").map_err(problem("write"))?;
    await_all(&fixture, "first.png")?;
    await_all(&fixture, "the wait is over")?;

    fixture.run("admin", "keys revoke site")?;
    fs::write(fixture.file("card/second.png"), "second").map_err(problem("write"))?;
    await_all(&fixture, "revoked")?;
    fixture.await_text("watcher", "revoked")?;
    ensure_refused(fixture.run("site", "inbox gallery --follow --out other"), "revoked")?;
    fs::remove_file(fixture.file("site.pem")).map_err(problem("remove"))?;
    fixture.await_text("watcher", "site.pem")?;
    fixture.run("admin", MAKE_KEY)?;
    await_all(&fixture, "second.png")?;

    running.iter().try_for_each(|process| process.terminate()).map_err(problem("signal"))?;
    running.iter_mut().try_for_each(await_success)?;
    for name in RECEIVERS {
        let count = fs::read_dir(fixture.file(&format!("{name}.d"))).map_err(problem(name))?.count();
        ensure(count == 3, || format!("{name} has {count} files, not its record and two images"))?;
    }
    Ok("receivers and watchers go on".to_owned())
}

fn await_all(fixture: &Fixture, part: &str) -> Result<(), Problem> {
    RECEIVERS.iter().try_for_each(|name| fixture.await_text(name, part).map(drop))
}
