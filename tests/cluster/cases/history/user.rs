//! A user with a shell, a cluster of one with `gallery` and `pool`, and the files `a`, `b` and `c`, which contain their names.

use std::fs;

use serde_json::Value;
use tempfile::TempDir;

use cluster::Setup;

use crate::receiver_fixture::Fixture;
use crate::setup::{Ran, shaped, start};

pub struct User {
    pub fixture: Fixture,
    home: TempDir,
}

impl User {
    pub fn new() -> User {
        let home = tempfile::tempdir().unwrap();
        for name in ["a", "b", "c"] {
            fs::write(home.path().join(name), name).unwrap();
        }
        // The tests search at once for what they sent, and a follower might lag.
        let cluster = start(Setup { nodes: 1, has_history: true, ..shaped() }, &[]);
        User { fixture: Fixture::on(cluster, home.path()), home }
    }

    pub fn helio(&self, words: &str) -> Ran {
        self.fixture.shell(&format!("TZ=CET-1 helio {words}"))
    }

    /// The command succeeds, and prints all of these.
    pub fn hears(&self, words: &str, parts: &[&str]) {
        let ran = self.helio(words).ok();
        let text = ran.stderr + &ran.stdout;
        assert!(parts.iter().all(|part| text.contains(part)), "{words}: {text}");
    }

    pub fn json(&self, words: &str) -> Value {
        serde_json::from_str(&self.helio(&format!("{words} --json")).ok().stdout).unwrap()
    }

    /// One field of each line, with spaces between them.
    pub fn column(&self, words: &str, field: &str) -> String {
        let cell = |line| serde_json::from_str::<Value>(line).unwrap()[field].to_string().replace('"', "");
        self.helio(&format!("{words} --json")).ok().stdout.lines().map(cell).collect::<Vec<_>>().join(" ")
    }

    /// The names of the images that `helio find` finds.
    pub fn finds(&self, words: &str) -> String {
        self.column(&format!("find {words}"), "name")
    }

    /// Empties an inbox into the folder of its name.
    pub fn receive(&self, receiver: &str) {
        self.fixture.receive(receiver, receiver).ok();
    }

    pub fn read(&self, path: &str) -> String {
        fs::read_to_string(self.home.path().join(path)).unwrap()
    }
}
