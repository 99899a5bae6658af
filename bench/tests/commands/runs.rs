//! Runs `bench` to its end.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::BENCH;

pub fn bench(dir: &Path, words: &str) -> Command {
    let mut command = cluster::command(BENCH);
    command.args(words.split(' ')).current_dir(dir);
    command
}

pub fn json_of(command: &mut Command) -> Value {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

pub fn check_failure(command: &mut Command, code: i32, text: &str) {
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{command:?}: {said}");
    assert!(said.contains(text), "{command:?}: {said}");
}
