//! Printing that never panics, and the files that results are written to.
//!
//! A run goes on after its output has failed, so that it still stops its nodes and removes its files and names.

use std::fmt;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};

use super::incidents;
use crate::failure::{BenchError, failed};

static FIRST_ERROR: OnceLock<io::Error> = OnceLock::new();
static HAS_JSON: AtomicBool = AtomicBool::new(false);

/// Prints a line of a result.
macro_rules! say {
    ($($text:tt)+) => { $crate::report::output::say(format_args!($($text)+)) };
}

/// A closed pipe is no error. `check` reports any other.
pub fn say(text: fmt::Arguments<'_>) {
    if let Err(error) = writeln!(io::stdout(), "{text}")
        && error.kind() != ErrorKind::BrokenPipe
    {
        _ = FIRST_ERROR.set(error);
    }
}

/// Prints a result, which is an object, with the incidents of the run.
pub fn say_json(mut result: Value) {
    result["incidents"] = incidents::json();
    HAS_JSON.store(true, Ordering::Relaxed);
    say!("{result:#}");
}

/// Prints what the result has left out: the incidents, and for JSON why there is no result.
pub fn finish(error: Option<&BenchError>, is_json: bool) {
    if !is_json {
        for line in incidents::lines() {
            say!("{line}");
        }
    } else if let Some(error) = error
        && !HAS_JSON.load(Ordering::Relaxed)
    {
        say_json(json!({ "error": error.to_string() }));
    }
}

/// Prints a line to standard error, if that is possible.
pub fn note(text: &str) {
    _ = writeln!(io::stderr(), "bench: {text}");
}

/// Fails if a result could not be printed.
pub fn check() -> Result<(), BenchError> {
    match FIRST_ERROR.get() {
        Some(error) => Err(failed("cannot print")(error)),
        None => Ok(()),
    }
}

/// Finds a bad path before the run instead of after it. An existing file keeps its content.
pub fn prepare_file(path: Option<&Path>) -> Result<(), BenchError> {
    let Some(path) = path else { return Ok(()) };
    let tried = match OpenOptions::new().create_new(true).write(true).open(path) {
        // A run that is interrupted leaves no empty file.
        Ok(_) => fs::remove_file(path),
        Err(_) => OpenOptions::new().create(true).append(true).open(path).map(drop),
    };
    tried.map_err(failed(&path.display().to_string()))
}

/// Writes a file, if the user asked for it.
pub fn write_file(path: Option<&Path>, text: impl FnOnce() -> String) -> Result<(), BenchError> {
    path.map_or(Ok(()), |path| fs::write(path, text()).map_err(failed(&path.display().to_string())))
}
