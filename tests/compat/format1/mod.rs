//! `helio migrate`, on directories that the program of format 1 wrote, and into real nodes.

mod fixture;
mod moving;
mod reading;

use std::process::Command;

use cluster::Ran;
use serde_json::Value;

use self::fixture::{Fixture, Inboxes};

const HELIO: &str = env!("CARGO_BIN_EXE_helio");

/// `helio` with these words, in the folder of the fixture, which is also its home.
fn command(fixture: &Fixture, words: &str) -> Command {
    let mut command = cluster::command(HELIO);
    command.args(words.split_whitespace()).current_dir(fixture.path("")).env("XDG_STATE_HOME", fixture.path("state"));
    command.env("HELIO_KNOWN_RECEIVERS", fixture.path("known"));
    command
}

/// Runs `helio`, and checks its exit code and that it prints `part`.
#[track_caller]
fn check(fixture: &Fixture, words: &str, code: i32, part: &str) -> Ran {
    let ran = cluster::run(command(fixture, words));
    let is_right = ran.code == code && (ran.stdout.contains(part) || ran.stderr.contains(part));
    assert!(
        is_right,
        "{words}: expected {code} and {part:?}, found {}:\n{:.2000}\n{:.4000}",
        ran.code, ran.stdout, ran.stderr
    );
    ran
}

/// The images that `--json` lists with this outcome.
fn listed(ran: &Ran, outcome: &str) -> Inboxes {
    let mut inboxes = Inboxes::new();
    for line in ran.stdout.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()) {
        let text = |key: &str| line[key].as_str().unwrap().to_owned();
        if text("outcome") == outcome {
            inboxes.entry(text("receiver")).or_default().push((
                text("sender"),
                line["bytes"].as_u64().unwrap(),
                text("name"),
            ));
        }
    }
    inboxes
}
