//! `helio inbox --follow` and `helio send --watch` outlast an outage at their start, a revoked key and a missing key file.

use std::fs;

use cluster::{Problem, problem};

use crate::ground::{Ground, await_success, ensure, ensure_refused};

const RECEIVERS: [&str; 2] = ["gallery", "detect"];
const MAKE_KEY: &str = "keys client site --receive * --send-to * --no-manage";

pub fn run(_: bool) -> Result<String, Problem> {
    let mut ground = Ground::make(&[])?;
    for words in ["register gallery", "register detect --pool", MAKE_KEY] {
        ground.run("admin", words)?;
    }
    fs::create_dir(ground.file("card")).map_err(problem("folder"))?;
    ground.cluster.kill_together(&[1, 2, 3])?;
    let mut running =
        vec![ground.start("site", "send card --watch --settle 100ms --to gallery,detect --timeout 1", "watcher")?];
    for name in RECEIVERS {
        running.push(ground.start("site", &format!("inbox {name} --follow --out {name}.d --timeout 1"), name)?);
    }
    await_all(&ground, "trying again")?;
    ground.cluster.start_all()?;
    fs::write(ground.file("card/first.png"), "first").map_err(problem("write"))?;
    await_all(&ground, "first.png")?;
    await_all(&ground, "the wait is over")?;

    ground.run("admin", "keys revoke site")?;
    fs::write(ground.file("card/second.png"), "second").map_err(problem("write"))?;
    await_all(&ground, "revoked")?;
    ground.await_text("watcher", "revoked")?;
    ensure_refused(ground.run("site", "inbox gallery --follow --out other"), "revoked")?;
    fs::remove_file(ground.file("site.pem")).map_err(problem("remove"))?;
    ground.await_text("watcher", "site.pem")?;
    ground.run("admin", MAKE_KEY)?;
    await_all(&ground, "second.png")?;

    running.iter().try_for_each(|process| process.terminate()).map_err(problem("signal"))?;
    running.iter_mut().try_for_each(await_success)?;
    for name in RECEIVERS {
        let count = fs::read_dir(ground.file(&format!("{name}.d"))).map_err(problem(name))?.count();
        ensure(count == 3, || format!("{name} has {count} files, not its record and two images"))?;
    }
    Ok("receivers and watchers go on".to_owned())
}

fn await_all(ground: &Ground, part: &str) -> Result<(), Problem> {
    RECEIVERS.iter().try_for_each(|name| ground.await_text(name, part).map(drop))
}
