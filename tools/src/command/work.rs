//! `helio work`: workers of a pool, which run a command for each image.

mod arguments;
mod child;
mod running;

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use client::file_name::printable;
use client::{ClientError, Ending, Fault, FileSource, Job, Options, SendError, Shift, Worker};
use serde_json::json;

pub use self::arguments::WorkArguments;
use crate::connect::{self, Watch};
use crate::exit::{Cause, Failure, send_failure};
use crate::signals::{self, Second};
use crate::table::counted;

/// How long a worker waits for an image before it looks whether it should end.
const LOOK: Duration = Duration::from_secs(1);
/// The same without --follow.
const LOOK_FOR_END: Duration = Duration::from_millis(200);

/// Works until the pool is drained, or until interrupted.
pub fn run(arguments: &WorkArguments) -> Result<(), Failure> {
    let mut options = connect::options(&arguments.nodes)?;
    options.seals.own = connect::own_seal_key(arguments.seal_key.as_deref(), &arguments.name)?;
    options.seals.pinned.clone_from(&arguments.receiver_key);
    let watch = Watch::start(&arguments.nodes, |text| note!("{text}"))?;
    let workers = (0..arguments.jobs).map(|_| open(arguments, &options)).collect::<Result<Vec<_>, _>>()?;
    drop(watch);
    let stop = signals::on_stop(Arc::default(), Second::Exits)?;
    thread::scope(|scope| {
        let start = |worker| {
            let mut hand = Hand { arguments, worker, stop: &stop };
            // An error is none of a single image, so the others would meet it, too.
            scope.spawn(move || hand.run().inspect_err(|_| hand.stop.store(true, Ordering::Release)))
        };
        let threads: Vec<_> = workers.into_iter().map(start).collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })?;
    let name = &arguments.name;
    if arguments.follow {
        return Ok(());
    }
    if stop.load(Ordering::Acquire) {
        return Err(Failure::new(Cause::Interrupted, format!("interrupted; images may still wait for {name}")));
    }
    if let Some(pool) = connect::client(&arguments.nodes)?.inbox(name)?.pool.filter(|pool| pool.failed > 0) {
        note!("helio: {} failed: see `helio peek {name} --failed`", counted(pool.failed, "image"));
    }
    Ok(())
}

fn open(arguments: &WorkArguments, options: &Options) -> Result<Worker, Failure> {
    let worker = Worker::open(options.clone(), &arguments.name)?;
    if arguments.result_to.is_empty() {
        return Ok(worker);
    }
    let own = options.key.as_ref().and_then(|key| Some(key.load().ok()?.name()?.to_owned()));
    let sender = arguments.from.clone().or(own).unwrap_or_else(|| arguments.name.clone());
    Ok(worker.with_results_to(&sender, &arguments.result_to)?)
}

/// One of the jobs that run side by side.
struct Hand<'a> {
    arguments: &'a WorkArguments,
    worker: Worker,
    stop: &'a AtomicBool,
}

impl Hand<'_> {
    fn run(&mut self) -> Result<(), Failure> {
        let follows = self.arguments.follow;
        while !self.stop.load(Ordering::Acquire) {
            let mut shift = Shift::begin();
            match self.worker.take(if follows { LOOK } else { LOOK_FOR_END }) {
                Ok(Some(job)) if !shift.admits(job.is_suspect) || self.stop.load(Ordering::Acquire) => {
                    self.worker.give_back(&job)?
                }
                Ok(Some(mut job)) => match self.work_on(&mut job) {
                    Ok(ending) => self.show(&job, &ending),
                    Err(Trouble::Cluster(error)) => self.bear(error)?,
                    Err(Trouble::Here(failure)) => {
                        self.worker.give_back(&job)?;
                        return Err(failure);
                    }
                },
                Ok(None) if !follows && self.worker.is_drained()? => break,
                Ok(None) => {}
                Err(error) => self.bear(error.into())?,
            }
        }
        Ok(())
    }

    /// With --follow, a cluster that cannot be reached is waited for.
    fn bear(&self, error: SendError) -> Result<(), Failure> {
        if !self.arguments.follow || !matches!(error, SendError::Client(ClientError::TimedOut { .. })) {
            return Err(send_failure(&error));
        }
        note!("helio: {error}; trying again");
        Ok(())
    }

    fn work_on(&mut self, job: &mut Job) -> Result<Ending, Trouble> {
        let folder = tempfile::Builder::new().prefix("helio-work-").tempdir();
        let folder = folder.map_err(|error| unwritten(&std::env::temp_dir(), &error))?;
        let file = |name: &str| {
            let path = folder.path().join(name);
            File::options()
                .read(true)
                .write(true)
                .create_new(true)
                .open(&path)
                .map_err(|error| unwritten(&path, &error))
        };
        if let Some(ending) = self.worker.read(job, file("partial")?)? {
            return Ok(ending);
        }
        // The name of a sealed image is known only now.
        let input = folder.path().join(child::file_name(&job.head.name));
        std::fs::rename(folder.path().join("partial"), &input).map_err(|error| unwritten(&input, &error))?;
        let result = (!self.arguments.result_to.is_empty()).then(|| file("result")).transpose()?;
        let output = result.as_ref().map(|file| running::Output { file, bytes_max: self.worker.result_bytes_max() });
        let task = child::Task { command: &self.arguments.command, job, input: &input, output };
        if let Some(fault) = task.run(self.worker.attempt_time()).map_err(Trouble::Here)? {
            return Ok(self.worker.fail(job, fault)?);
        }
        let result = result.map(FileSource::of).transpose().map_err(|error| unwritten(folder.path(), &error))?;
        match result {
            Some(result) if client::ImageSource::length(&result) > 0 => {
                self.worker.send_result(job, Arc::new(result)).map_err(Trouble::Cluster)
            }
            Some(_) if !self.arguments.allow_empty => {
                let reason =
                    "the command wrote no result to standard output; with --allow-empty, such an image is done";
                Ok(self.worker.fail(job, Fault::Failed(reason.to_owned()))?)
            }
            _ => Ok(self.worker.done(job)?),
        }
    }

    fn show(&self, job: &Job, ending: &Ending) {
        let (head, attempt) = (&job.head, job.attempt);
        let (how, reason) = match ending {
            Ending::Done => ("done", None),
            Ending::Superseded => ("superseded", None),
            Ending::Fault(Fault::Failed(reason)) => ("failed", Some(reason)),
            Ending::Fault(Fault::Rejected(reason)) => ("rejected", Some(reason)),
        };
        let path = head.details.path().unwrap_or(&head.name);
        if self.arguments.json {
            let image = head.image.to_string();
            let line = json!({ "place": head.seq.0, "image": image, "path": path, "attempt": attempt, "ending": how, "reason": reason });
            return say!("{line}");
        }
        let why = reason.and_then(|reason| reason.lines().last()).map(|line| format!(": {}", printable(line)));
        note!("helio: {}, place {}, attempt {attempt}: {how}{}", printable(path), head.seq, why.unwrap_or_default());
    }
}

/// Why a job has no ending.
enum Trouble {
    Cluster(SendError),
    /// The image is still leased.
    Here(Failure),
}

impl From<ClientError> for Trouble {
    fn from(error: ClientError) -> Trouble {
        Trouble::Cluster(error.into())
    }
}

fn unwritten(path: &Path, error: &std::io::Error) -> Trouble {
    Trouble::Here(Failure::new(Cause::File, format!("{}: {error}; TMPDIR names another folder", path.display())))
}
