//! The rows of the modules for Python and TypeScript.
//!
//! A script runs through all turns, so that no turn pays for its start or for a cold JIT compiler. Each turn is an
//! exchange of lines:
//! ```text
//! order, as JSON -->
//!                <-- null: it is prepared
//! empty line     -->
//!                <-- null: it has finished
//!                <-- the images that it has received
//! ```

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::arrivals::{Arrivals, Expected};
use super::background::last_words;
use super::batch::{Batch, RESULT_BYTES};
use super::native;
use super::site::{FRAMES, POOLS, SENDER, Site};
use crate::failure::{BenchError, failed};
use crate::harness::testbed::RECEIVER;
use crate::report::output::note;
use crate::traffic::python;

/// The longest that a script may take for a turn.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(300);
/// A receiver's time to claim its inbox. If images wait there first, Python pauses for a former receiver, which would
/// take most of a turn.
const CLAIM_TIME: Duration = Duration::from_millis(200);
/// How much of standard error shows why a script has ended.
const LAST_LINES: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Language {
    Python,
    Asyncio,
    TypeScript,
}

/// The interpreters, and where they find the modules.
#[derive(Clone)]
pub struct Interpreters {
    pub python: PathBuf,
    pub node: PathBuf,
    /// The absolute path of a checkout, whose modules replace the installed ones.
    pub source: Option<PathBuf>,
}

/// A running script. Dropping it kills it.
pub struct Script {
    child: Child,
    answers: Receiver<String>,
    log: NamedTempFile,
}

impl Interpreters {
    /// Fails if `source`, which the flag `flag` gave, is no checkout.
    pub fn new(python: &Path, node: &Path, source: Option<&Path>, flag: &str) -> Result<Interpreters, BenchError> {
        if let Some(source) = source.filter(|source| !source.join("net/python/heliograph").is_dir()) {
            let shown = source.display();
            return Err(BenchError::Check(format!("{flag}: {shown} has no net/python; name the top of a checkout")));
        }
        let source = source.map(std::path::absolute).transpose().map_err(failed(flag))?;
        Ok(Interpreters { python: python.to_owned(), node: node.to_owned(), source })
    }

    pub fn python(&self, script: &str) -> Command {
        let mut command = python::command(&self.python, script);
        command.envs(self.source.as_ref().map(|source| ("PYTHONPATH", source.join("net/python"))));
        command
    }

    /// Fails with the remedy unless Python can import these modules, which the extra `extra` installs.
    pub fn check_python(&self, modules: &str, extra: &str) -> Result<(), BenchError> {
        if succeeds(&mut self.python(&format!("import {modules}"))) {
            return Ok(());
        }
        let python = self.python.display();
        let remedy = format!("pip install './net/python{extra}', or name another with --python");
        Err(BenchError::Check(format!("{python} cannot import {modules}: {remedy}")))
    }

    /// Fails with the remedy if an interpreter or a module is missing.
    pub fn check(&self, language: Language) -> Result<(), BenchError> {
        match language {
            Language::Python => self.check_python("heliograph", ""),
            Language::Asyncio => self.check_python("heliograph, aiohttp", "[asyncio]"),
            Language::TypeScript if succeeds(&mut self.node("await import(process.argv[1])")) => Ok(()),
            Language::TypeScript => Err(BenchError::Check(format!(
                "{} cannot import {}: run `npm install --prefix net/typescript` in a checkout, and name that with \
                 --source; --node names another Node.js",
                self.node.display(),
                self.typescript_module().display()
            ))),
        }
    }

    fn typescript_module(&self) -> PathBuf {
        self.source.as_ref().map_or("heliograph".into(), |source| source.join("net/typescript/dist/index.js"))
    }

    fn node(&self, script: &str) -> Command {
        let mut command = Command::new(&self.node);
        command.args(["--input-type=module", "--eval", script, "--"]).arg(self.typescript_module());
        command
    }
}

fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

impl Script {
    /// The script reaches the site's gateways at `urls`.
    pub fn start(
        site: &Site,
        urls: &[String],
        interpreters: &Interpreters,
        language: Language,
    ) -> Result<Script, BenchError> {
        if language == Language::Python && interpreters.check_python("awscrt", "").is_err() {
            note("Python lacks awscrt, so its checksums are slow: pip install awscrt");
        }
        let mut command = match language {
            Language::Python | Language::Asyncio => interpreters.python(include_str!("module_rows.py")),
            Language::TypeScript => interpreters.node(include_str!("module_rows.mjs")),
        };
        let settings = json!({
            "urls": urls, "key_file": site.key_file.to_string_lossy(), "sender": SENDER,
            "result_bytes": RESULT_BYTES, "is_asyncio": language == Language::Asyncio,
        });
        let log = NamedTempFile::new().map_err(failed("a log"))?;
        command.arg(settings.to_string()).stderr(File::create(log.path()).map_err(failed("a log"))?);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(failed("a script"))?;
        let lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let (teller, answers) = sync_channel(1);
        thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| teller.send(line)));
        Ok(Script { child, answers, log })
    }

    /// Sends through a stream.
    pub fn send(&mut self, site: &Site, batch: &Batch) -> Result<f64, BenchError> {
        self.prepare(site, batch, json!({ "action": "send", "to": RECEIVER }))?;
        native::receive(site, batch, Expected::Ordered, |_| self.run(|| Ok(())))
    }

    pub fn receive(&mut self, site: &Site, batch: &Batch) -> Result<f64, BenchError> {
        self.prepare(site, batch, json!({ "action": "receive", "name": RECEIVER, "count": batch.count }))?;
        self.tell("")?;
        thread::sleep(CLAIM_TIME);
        let arrivals = Arrivals::start(batch, Expected::Ordered);
        native::send(site, batch, RECEIVER)?;
        self.answer()?;
        arrivals.stop_clock();
        for image in self.answer()?.as_array().into_iter().flatten() {
            arrivals.note_json(image, |_| image["is_same"] == true);
        }
        arrivals.rate()
    }

    /// One worker makes small results.
    pub fn work(&mut self, site: &Site, batch: &Batch) -> Result<f64, BenchError> {
        let order = json!({ "action": "work", "name": POOLS[0], "count": batch.count, "result_to": RECEIVER });
        self.prepare(site, batch, order)?;
        native::receive(site, batch, Expected::Result, |_| self.run(|| native::send(site, batch, POOLS[0])))
    }

    /// One worker makes the batch as outputs for the inbox `to`.
    pub fn outputs(&mut self, site: &Site, batch: &Batch, to: &str) -> Result<f64, BenchError> {
        let order = json!({
            "action": "outputs", "name": POOLS[0], "count": batch.frames().count, "result_to": FRAMES, "to": to,
            "outputs_each": batch.outputs_each(),
        });
        self.prepare(site, batch, order)?;
        native::receive_outputs(site, batch, to, |_| self.run(|| Ok(())))
    }

    fn prepare(&mut self, site: &Site, batch: &Batch, mut order: Value) -> Result<(), BenchError> {
        let folder = site.testbed.scratch()?;
        let image = |number| {
            let labels = Value::from_iter(batch.labels(number));
            json!({ "path": batch.path(number), "labels": labels, "variant": batch.variant(number) })
        };
        order["images"] = (0..batch.count).map(image).collect();
        order["files"] = batch.write_variants(folder.path())?.iter().map(|file| file.to_string_lossy()).collect();
        self.tell(&order.to_string())?;
        self.answer().map(drop)
    }

    /// Carries out the prepared order, while `feed` runs.
    fn run(&mut self, feed: impl FnOnce() -> Result<(), BenchError>) -> Result<(), BenchError> {
        self.tell("")?;
        feed()?;
        self.answer().and_then(|_| self.answer()).map(drop)
    }

    fn tell(&mut self, line: &str) -> Result<(), BenchError> {
        writeln!(self.child.stdin.as_mut().expect("it is piped"), "{line}").map_err(|_| self.failure("has ended"))
    }

    fn answer(&self) -> Result<Value, BenchError> {
        match self.answers.recv_timeout(ANSWER_TIMEOUT) {
            Ok(line) => line.parse().map_err(failed("a script's answer")),
            Err(RecvTimeoutError::Timeout) => Err(self.failure("does not answer")),
            Err(RecvTimeoutError::Disconnected) => Err(self.failure("has ended")),
        }
    }

    fn failure(&self, what: &str) -> BenchError {
        BenchError::Check(format!("the script {what}: {}", last_words(&self.log, LAST_LINES)))
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        // Both fail only if it is gone already.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}
