//! A program that runs beside a turn. If it ends early, the error has its last words.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use cluster::NodeProcess;
use tempfile::NamedTempFile;

use crate::failure::{BenchError, failed};
use crate::harness::testbed::TIMEOUT;

/// How much of standard error an error shows.
const LAST_LINES: usize = 5;

/// Dropping it kills the program.
pub struct Background {
    name: String,
    process: NodeProcess,
    log: NamedTempFile,
}

impl Background {
    pub fn start(name: &str, command: &mut Command) -> Result<Background, BenchError> {
        let log = NamedTempFile::new().map_err(failed("a log"))?;
        let errors = File::create(log.path()).map_err(failed("a log"))?;
        let process = NodeProcess::spawn(command.stdout(Stdio::null()).stderr(errors)).map_err(failed(name))?;
        Ok(Background { name: name.to_owned(), process, log })
    }

    /// Fails if it has ended.
    pub fn check(&mut self) -> Result<(), BenchError> {
        match self.process.ended().map_err(failed(&self.name))? {
            None => Ok(()),
            Some(status) => Err(self.failure(&format!("ended with {status}"))),
        }
    }

    /// Lets it finish its work, and give back its leases.
    pub fn stop(mut self) -> Result<(), BenchError> {
        self.check()?;
        self.process.terminate().map_err(failed(&self.name))?;
        match self.process.wait(TIMEOUT).map_err(failed(&self.name))? {
            Some(_) => Ok(()),
            None => Err(self.failure("does not stop")),
        }
    }

    fn failure(&self, what: &str) -> BenchError {
        BenchError::Check(format!("{} {what}: {}", self.name, last_words(&self.log, LAST_LINES)))
    }
}

/// The last lines of a log.
pub fn last_words(log: &NamedTempFile, count: usize) -> String {
    let text = fs::read_to_string(log.path()).unwrap_or_default();
    let lines = Vec::from_iter(text.trim_end().lines());
    lines[lines.len().saturating_sub(count)..].join("\n")
}
