//! Commands of tests, and what they print.

use std::borrow::BorrowMut;
use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

use crate::{Problem, keyring};

/// A command that finds neither the keys nor the cluster of the user who runs the tests.
pub fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.env("XDG_CONFIG_HOME", "/proc/self/none").env_remove("HELIO_KEY").env_remove("HELIO_KNOWN_RECEIVERS");
    command.env_remove("HELIO_NODES").env_remove("RUST_LOG");
    command
}

/// A command for these nodes, which are separated by commas. It has the administrator's key if the fixture made it.
pub fn command_at(program: &str, nodes: &str) -> Command {
    let mut command = command(program);
    command.env("HELIO_NODES", nodes).envs(keyring::key_for(nodes).map(|key| ("HELIO_KEY", key)));
    command
}

/// The first arguments of a node without a configuration file.
pub fn node_arguments(id: impl ToString, cores: u16, data: impl AsRef<Path>) -> Vec<OsString> {
    let words = ["node", "--id", &id.to_string(), "--cores", &cores.to_string(), "--data"];
    words.into_iter().map(OsString::from).chain([data.as_ref().into()]).collect()
}

/// Runs a command to its end. Panics if it cannot be started.
pub fn run(mut command: impl BorrowMut<Command>) -> Ran {
    let command: &mut Command = command.borrow_mut();
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    Ran {
        code: output.status.code().unwrap_or(-1),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// A finished command.
#[derive(Debug)]
pub struct Ran {
    /// Its exit code, or -1 after a signal.
    pub code: i32,
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
}

impl Ran {
    /// Checks that it succeeded.
    #[track_caller]
    pub fn ok(self) -> Ran {
        assert_eq!(self.code, 0, "{self:?}");
        self
    }

    /// Checks that it failed with `code` and said why in one line that contains `part`. Lines about retries do not count.
    #[track_caller]
    pub fn fails(self, code: i32, part: &str) -> Ran {
        let is_last_word = |line: &&str| line.starts_with("helio: ") && !line.contains("; trying again for ");
        let lines: Vec<&str> = self.stderr.lines().filter(is_last_word).collect();
        assert!(self.code == code && lines.len() == 1, "expected code {code} and one line: {self:?}");
        assert!(lines[0].to_lowercase().contains(&part.to_lowercase()), "expected {part:?}: {self:?}");
        self
    }

    /// Its standard output if it succeeded, else its standard error.
    pub fn result(self) -> Result<String, Problem> {
        match self.code {
            0 => Ok(self.stdout),
            _ if self.stderr.is_empty() => Err(Problem(format!("exit code {}", self.code))),
            _ => Err(Problem(self.stderr)),
        }
    }

    /// Both outputs.
    pub fn said(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }
}

/// One value for each line.
#[cfg(feature = "harness")]
pub fn json_lines(text: &str) -> Vec<serde_json::Value> {
    text.lines().map(|line| line.parse().unwrap_or_else(|error| panic!("{error}: {line}"))).collect()
}
