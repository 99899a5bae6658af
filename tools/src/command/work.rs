//! `helio work`: workers of a pool, which run a command for each image.

mod arguments;

use std::env;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use admin::access::connect::{self, StallMonitor};
use admin::text::numbers::counted;
use heliograph::files::file_name::printable;
use heliograph::{Client, ClientError, Ending, Fault, FileSource, Job, Options, Worker};
use serde_json::json;

pub use self::arguments::WorkArguments;
use crate::process::signals::{self, SecondSignal};
use crate::terminal::exit::{Cause, Failure, is_output_closed, send_failure};
use crate::terminal::notices;
use crate::workers::subprocess::guard::ProcessGuard;
use crate::workers::subprocess::results::{self, UnusableResult};
use crate::workers::subprocess::scratch::{self, DownloadFile, ScratchFolder};
use crate::workers::subprocess::{child, supervisor};

/// How long a worker waits for an image before it checks whether it should end.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The same without --follow.
const SHORT_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after this machine could not start a job.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Works until the pool is drained, or until interrupted.
pub fn run(arguments: &WorkArguments) -> Result<(), Failure> {
    arguments.check()?;
    let mut options = connect::options(&arguments.nodes)?;
    options.seals.own = connect::seal_key_file(arguments.seal_key.as_deref(), &arguments.name)?;
    options.seals.pinned.clone_from(&arguments.receiver_key);
    if arguments.result_to.contains(&arguments.name) {
        note!(
            "helio: warning: results go back into {}, where they replace their images and are worked on again",
            arguments.name
        );
    }
    scratch::sweep();
    let monitor = StallMonitor::start(&arguments.nodes, notices::print)?;
    let mut workers = Vec::new();
    while workers.len() < usize::from(arguments.jobs) {
        match open(arguments, &options, workers.first()) {
            Err(error @ ClientError::TimedOut { .. }) if arguments.follow => note!("helio: {error}; trying again"),
            worker => {
                let worker = worker?;
                options.cluster = worker.cluster();
                workers.push(worker);
            }
        }
    }
    drop(monitor);
    // A service may start before its program is installed.
    if !arguments.follow {
        check_program(Path::new(&arguments.command[0]))?;
    }
    let stop = signals::on_stop(Arc::default(), SecondSignal::Exits)?;
    let guard = ProcessGuard::default();
    let has_run = AtomicBool::new(false);
    thread::scope(|scope| {
        let start = |worker: Worker| {
            let worker = worker.with_stop(stop.clone());
            let mut runner = JobRunner { arguments, worker, stop: &stop, guard: &guard, has_run: &has_run };
            scope.spawn(move || runner.run())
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
    let status = Client::new(options)?.inbox(name)?;
    if let Some(pool) = status.pool.filter(|pool| pool.failed > 0) {
        note!("helio: {} failed: see `helio peek {name} --failed`", counted(pool.failed, "image"));
        if let Some(order) = status.order.filter(|order| order.stopped_images > 0) {
            note!(
                "helio: stopped keys hold up {}: retry or drop the failed ones",
                counted(order.stopped_images, "image")
            );
        }
    } else if !has_run.load(Ordering::Relaxed) && !arguments.json {
        note!("helio: the pool {name} is empty");
    }
    Ok(())
}

/// Refuses a program that certainly does not exist. Any other mistake shows with the first image.
fn check_program(program: &Path) -> Result<(), Failure> {
    let is_absent = |path: &Path| matches!(path.try_exists(), Ok(false));
    let is_missing = if program.as_os_str().as_encoded_bytes().contains(&b'/') {
        is_absent(program)
    } else {
        env::var_os("PATH").is_some_and(|list| env::split_paths(&list).all(|place| is_absent(&place.join(program))))
    };
    if !is_missing {
        return Ok(());
    }
    let remedy = if program.is_file() { "give its path, as in ./NAME" } else { "check its name" };
    Err(Failure::new(Cause::Usage, format!("cannot run {}: no such program; {remedy}", program.display())))
}

fn open(arguments: &WorkArguments, options: &Options, first: Option<&Worker>) -> Result<Worker, ClientError> {
    let worker = Worker::open(options.clone(), &arguments.name)?.with_prefetch(arguments.prefetch);
    let worker = match (first, &arguments.worker) {
        (Some(first), _) => worker.beside(first),
        (None, Some(name)) => worker.with_name(name)?,
        (None, None) => worker,
    };
    let worker = if arguments.follow { worker.with_endless_retries() } else { worker };
    let worker = if arguments.reveal_details { worker.with_revealed_details() } else { worker };
    if !arguments.sends() {
        return Ok(worker);
    }
    let own = options.key.as_ref().and_then(|key| Some(key.load().ok()?.name()?.to_owned()));
    let sender = arguments.from.clone().or(own).unwrap_or_else(|| arguments.name.clone());
    Ok(worker.with_results_to(&sender, &arguments.result_to)?.with_fixed_outputs())
}

type Show<'a> = &'a (dyn Fn(&Job, &Ending) + Sync);

/// One of the jobs that run side by side.
struct JobRunner<'a> {
    arguments: &'a WorkArguments,
    worker: Worker,
    stop: &'a AtomicBool,
    guard: &'a ProcessGuard,
    /// Whether the command has started once, so that it is not mistyped.
    has_run: &'a AtomicBool,
}

impl JobRunner<'_> {
    fn run(&mut self) -> Result<(), Failure> {
        let JobRunner { arguments, stop, .. } = *self;
        let show = |job: &Job, ending: &Ending| show(arguments, stop, job, ending);
        // Such an error is not about a single image, so the other jobs would meet it, too.
        let halt = |_: &Failure| stop.store(true, Ordering::Release);
        let ended = self.work_on_all(&show).inspect_err(halt);
        ended.and(self.worker.settle(&show).map_err(|error| send_failure(&error)))
    }

    fn work_on_all(&mut self, show: Show<'_>) -> Result<(), Failure> {
        let follows = self.arguments.follow;
        while !self.stop.load(Ordering::Acquire) {
            let next = self.worker.next_ahead(if follows { POLL_INTERVAL } else { SHORT_POLL_INTERVAL }, show);
            let Some(mut job) = next.map_err(|error| send_failure(&error))? else {
                if !follows && self.worker.is_drained()? {
                    break;
                }
                continue;
            };
            match self.work_on(&mut job, show) {
                Ok(ending) => {
                    if let Some(ending) = &ending {
                        show(&job, ending);
                    }
                }
                Err(JobError::Fatal(failure)) => return Err(failure),
                Err(JobError::Local(failure, kind)) => {
                    self.worker.give_back(&job)?;
                    self.on_local_error(failure, kind)?;
                }
            }
        }
        Ok(())
    }

    /// With --follow, only what looks like a mistake at the start is final. A script may be missing or busy while it is
    /// replaced.
    fn on_local_error(&self, failure: Failure, kind: ErrorKind) -> Result<(), Failure> {
        let is_mistake =
            matches!(kind, ErrorKind::NotFound | ErrorKind::PermissionDenied) && !self.has_run.load(Ordering::Relaxed);
        if is_mistake || !self.arguments.follow {
            return Err(failure);
        }
        note!("helio: {failure}; trying again");
        thread::sleep(RETRY_DELAY);
        Ok(())
    }

    /// Runs one job. Returns `None` if `show` gets its end later, once that is committed.
    fn work_on(&mut self, job: &mut Job, show: Show<'_>) -> Result<Option<Ending>, JobError> {
        let scratch = ScratchFolder::new()?;
        let mut download = DownloadFile(Ok(scratch.create("partial")?));
        if let Some(ending) = self.worker.read(job, &mut download)? {
            return Ok(Some(ending));
        }
        if let Err(error) = download.0 {
            return self.fail(job, &format!("cannot store the image in {}", text_of_unwritten(&error)));
        }
        // The name of a sealed image is known only now.
        let input = scratch.path(&child::file_name(&job.head.name));
        std::fs::rename(scratch.path("partial"), &input)?;
        std::fs::create_dir(scratch.path(results::OUTPUTS))?;
        let result = if self.arguments.result_to.is_empty() { None } else { Some(scratch.create(results::PRINTED)?) };
        let output =
            result.as_ref().map(|file| supervisor::OutputCapture { file, bytes_max: self.worker.result_bytes_max() });
        let task = child::Invocation {
            command: &self.arguments.command,
            job,
            input: &input,
            scratch: &scratch,
            output,
            guard: self.guard,
        };
        let failed = task.run(|| self.worker.overtime()).map_err(|error| {
            let program = Path::new(&task.command[0]);
            let is_there = error.kind() == ErrorKind::NotFound && program.is_file();
            let hint = if is_there {
                "; give its path, as in ./NAME, and check its first line and its line endings"
            } else {
                ""
            };
            let text = format!("cannot run {}: {error}{hint}", program.display());
            JobError::Local(Failure::new(Cause::Usage, text), error.kind())
        })?;
        self.has_run.store(true, Ordering::Relaxed);
        if let Some((fault, summary)) = failed {
            if result.is_none() && is_output_closed() {
                self.worker.give_back(job)?;
                return Err(JobError::Fatal(Failure::new(
                    Cause::File,
                    "nobody reads standard output any more, so commands fail",
                )));
            }
            return Ok(Some(self.worker.fail_with_summary(job, fault, &summary)?));
        }
        match results::outcome(self.arguments.result_options(), &scratch, result.map(FileSource::of).transpose()?) {
            Ok(outcome) => self
                .worker
                .finish_behind(job, outcome, show)
                .map(|()| None)
                .map_err(|error| JobError::Fatal(send_failure(&error))),
            Err(UnusableResult { summary, detail: None }) => self.fail(job, summary),
            Err(UnusableResult { summary, detail: Some(detail) }) => {
                Ok(Some(self.worker.fail_with_summary(job, Fault::Failed(format!("{summary}: {detail}")), summary)?))
            }
        }
    }

    /// Fails a job for a reason that says nothing about the image.
    fn fail(&mut self, job: &Job, reason: &str) -> Result<Option<Ending>, JobError> {
        Ok(Some(self.worker.fail_with_summary(job, Fault::Failed(reason.to_owned()), reason)?))
    }
}

fn show(arguments: &WorkArguments, stop: &AtomicBool, job: &Job, ending: &Ending) {
    let head = &job.head;
    let attempt = job.attempt;
    let (how, reason) = match ending {
        Ending::Done => ("done", None),
        Ending::Superseded if !arguments.json && stop.load(Ordering::Acquire) => ("not finished here", None),
        Ending::Superseded => ("superseded", None),
        Ending::Fault(Fault::Failed(reason)) => ("failed", Some(reason)),
        Ending::Fault(Fault::Rejected(reason)) => ("rejected", Some(reason)),
    };
    let path = head.details.path().unwrap_or(&head.name);
    if arguments.json {
        let image = head.image.to_string();
        let line = json!({ "place": head.seq.0, "image": image, "path": path, "attempt": attempt, "ending": how,
                "reason": reason, "origin": head.details.origin() });
        return say!("{line}");
    }
    let why = reason.and_then(|reason| reason.lines().last()).map(|line| format!(": {}", printable(line)));
    let origin = head.details.origin().map(|origin| format!(", origin {origin}")).unwrap_or_default();
    note!(
        "helio: {}{origin}, place {}, attempt {attempt}: {how}{}",
        printable(path),
        head.seq,
        why.unwrap_or_default()
    );
}

/// Why a job has no `Ending`.
enum JobError {
    Fatal(Failure),
    /// An error on this machine. The image is still leased.
    Local(Failure, ErrorKind),
}

impl From<ClientError> for JobError {
    fn from(error: ClientError) -> JobError {
        JobError::Fatal(error.into())
    }
}

/// An I/O error here concerns the temporary folder.
impl From<io::Error> for JobError {
    fn from(error: io::Error) -> JobError {
        JobError::Local(Failure::new(Cause::File, text_of_unwritten(&error)), error.kind())
    }
}

fn text_of_unwritten(error: &io::Error) -> String {
    format!("{}: {error}; TMPDIR names another directory", env::temp_dir().display())
}
