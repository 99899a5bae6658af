//! `helio migrate`, on directories that the program of format 1 wrote, and into real nodes.

#![allow(clippy::unwrap_used)]

mod fixture;
mod moving;
mod reading;

use std::process::Command;

use serde_json::Value;

use crate::fixture::{Fixture, Inboxes};

const HELIO: &str = env!("CARGO_BIN_EXE_helio");

/// A finished command.
#[derive(Debug)]
struct Ran {
    code: i32,
    stdout: String,
    stderr: String,
}

/// `helio` with these words, in the folder of the fixture, which is also its home.
fn command(fixture: &Fixture, words: &str) -> Command {
    let mut command = cluster::command(HELIO);
    command.args(words.split_whitespace()).current_dir(fixture.path("")).env("XDG_STATE_HOME", fixture.path("state"));
    command.env("HELIO_KNOWN_RECEIVERS", fixture.path("known")).env_remove("RUST_LOG").env_remove("HELIO_NODES");
    command
}

/// Runs `helio`, and checks its exit code and that it prints `part`.
#[track_caller]
fn check(fixture: &Fixture, words: &str, code: i32, part: &str) -> Ran {
    let output = command(fixture, words).output().unwrap();
    let (stdout, stderr) = (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
    let ran = Ran { code: output.status.code().unwrap_or(-1), stdout, stderr };
    let is_right = ran.code == code && (ran.stdout.contains(part) || ran.stderr.contains(part));
    assert!(
        is_right,
        "{words}: expected {code} and {part:?}, found {}:\n{:.2000}\n{:.4000}",
        ran.code, ran.stdout, ran.stderr
    );
    ran
}

impl Ran {
    /// The images that `--json` lists with this outcome.
    fn listed(&self, outcome: &str) -> Inboxes {
        let mut inboxes = Inboxes::new();
        for line in self.stdout.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()) {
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
}
