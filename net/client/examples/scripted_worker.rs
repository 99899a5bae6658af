//! A worker, or a receiver, that runs until SIGTERM. Its function does what the name of each image says.
//!
//! `tests/workers` runs it beside the same program in other languages; `scenario.py` there explains the steps and the environment.

use std::error::Error;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use heliograph::working::worker::{Outcome, Output};
use heliograph::{Batching, ClientError, DirectoryInbox, Fault, Job, KeySource, Options, SendError, Worker};
use serde_json::{Map, Value, json};
use signal_hook::consts::{SIGKILL, SIGTERM};

const POLL: Duration = Duration::from_millis(200);

fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_ansi(false).with_writer(std::io::stderr).init();
    let stop = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(SIGTERM, stop.clone())?;

    let mut options = Options::new(setting("HELIO_NODES").split(','));
    options.key = std::env::var_os("HELIO_KEY").map(|path| KeySource::File(path.into()));
    options.seals.own = std::env::var_os("SEAL_KEY").map(Into::into);
    options.deadline = None;
    if setting("ROLE") == "receive" {
        return receive(options, &stop);
    }

    let mut threads = Vec::new();
    for _ in 0..setting("JOBS").parse::<u32>()? {
        let mut worker = open(options.clone())?.with_stop(stop.clone());
        threads.push(std::thread::spawn(move || work(&mut worker).map_err(|error| error.to_string())));
    }
    for thread in threads {
        thread.join().map_err(|_| "a worker has panicked")??;
    }
    Ok(())
}

fn open(options: Options) -> Result<Worker, Box<dyn Error>> {
    let worker = Worker::open(options, &setting("INBOX"))?;
    let mut worker = worker.with_results_to(&setting("SENDER"), &[setting("RESULTS")])?;
    if let Ok(name) = std::env::var("WORKER") {
        worker = worker.with_name(&name)?;
    }
    if std::env::var_os("REVEAL").is_some() {
        worker = worker.with_revealed_details();
    }
    if let Ok(images) = setting("PREFETCH").parse() {
        worker = worker.with_prefetch(images);
    }
    Ok(worker)
}

fn work(worker: &mut Worker) -> Result<(), SendError> {
    let Ok(batching) = setting("BATCH").parse().map(Batching::of) else {
        return worker.process(|job, bytes| note_call(job).and_then(|()| handle(job, bytes)));
    };
    let wait = setting("BATCH_WAIT_MS").parse().map(Duration::from_millis);
    let batching = wait.map_or(batching, |wait| batching.wait(wait));
    worker.process_batches_by_job(batching, |mut images| {
        append("BATCHES", &Vec::from_iter(images.iter().map(|(job, _)| tag_of(job))).join(" "))?;
        images.iter().try_for_each(|(job, _)| note_call(job))?;
        if setting("TAKING") == "keyed" {
            images.reverse();
        }
        let answered = images.into_iter().filter(|(job, _)| !job.head.name.contains(".short"));
        Ok(answered.map(|(job, bytes)| (job.clone(), handle(&job, bytes))).collect())
    })
}

fn tag_of(job: &Job) -> &str {
    job.head.name.split('.').next().unwrap_or_default()
}

fn note_call(job: &Job) -> Result<(), Fault> {
    append("CALLS", &format!("{} {} {}", tag_of(job), job.attempt, std::process::id()))
}

fn append(file: &str, line: &str) -> Result<(), Fault> {
    Ok(OpenOptions::new().append(true).open(setting(file))?.write_all(format!("{line}\n").as_bytes())?)
}

fn handle(job: &Job, bytes: Vec<u8>) -> Result<Outcome, Fault> {
    let script = format!("{}{}", job.head.name, setting("ALWAYS"));
    let mut steps = script.split('.');
    let tag = steps.next().unwrap_or_default();
    let is_passed = steps.clone().any(|step| step == "pass");
    let mut outcome =
        if is_passed { Outcome::pass_on() } else { Outcome::result([b"seen ".as_slice(), &bytes].concat()) };
    let ending = if script.contains(".vary") { format!(" of attempt {}", job.attempt) } else { String::new() };
    let crop = |number: u32| Output::new(format!("crop {number}{ending}").into()).label("kind", "crop");
    for step in steps {
        match step {
            "once" if job.attempt > 1 => break,
            "wait" => {
                while !Path::new(&format!("go-{tag}")).exists() {
                    std::thread::sleep(POLL);
                }
            }
            "hang" => std::thread::sleep(Duration::from_secs(3600)),
            "fail" => return Err(Fault::Failed("no model".to_owned())),
            "ramble" => return Err(Fault::Failed("é".repeat(3000))),
            "reject" => return Err(Fault::Rejected("not a cat".to_owned())),
            "panic" => panic!("out of bounds"),
            "crash" => signal_hook::low_level::raise(SIGKILL)?,
            "empty" => return Ok(Outcome::result(Vec::new())),
            "huge" => return Ok(Outcome::result(vec![0; 2 << 20])),
            "label" => outcome = outcome.label("score", 0.9).label("ok", true).label("line", 4),
            "turn" => {
                let key = job.order_key().unwrap_or_default();
                outcome = outcome.label("turn", format!("{key},{},{}", u8::from(job.begins_key), std::process::id()));
            }
            "told" => outcome = serde_json::from_slice::<Map<_, _>>(&bytes)?.iter().fold(outcome, labelled),
            "unlabel" => outcome = outcome.remove_label("line").remove_label("absent"),
            "facts" => return Ok(Outcome::result(facts_of(job).to_string().into())),
            "mislabel" => outcome = outcome.label("no key", "x"),
            "rename" => outcome = outcome.name(format!("{tag}.json")),
            "crops" => outcome = outcome.output(crop(1)).output(crop(2)),
            _only_a_name => {}
        }
    }
    Ok(outcome)
}

fn labelled(outcome: Outcome, (key, value): (&String, &Value)) -> Outcome {
    match value {
        Value::String(text) => outcome.label(key, text),
        Value::Number(number) if number.is_f64() => outcome.label(key, number.as_f64().unwrap_or_default()),
        other => outcome.label(key, other),
    }
}

fn facts_of(job: &Job) -> Value {
    let head = &job.head;
    let details = &head.details;
    let labels: Map<_, _> = details.labels().map(|(key, value)| (key.to_owned(), value.into())).collect();
    let checksum = format!("{:016x}", head.fingerprint.checksum);
    let modified = details.modified_ns().map(|ns| ns / 1_000_000_000);
    json!([
        head.name,
        details.path(),
        head.sender,
        job.first_sender(),
        details.content_type(),
        head.image.to_string(),
        head.seq.0,
        head.fingerprint.length,
        checksum,
        job.accepted_ms(),
        job.attempt,
        modified,
        labels,
    ])
}

/// An inbox outlasts outages by itself. After a refused key it must be opened anew.
fn receive(options: Options, stop: &AtomicBool) -> Result<(), Box<dyn Error>> {
    let open = || DirectoryInbox::open(options.clone(), &setting("INBOX"), Path::new("received"));
    let mut opened = Ok(open()?);
    while !stop.load(Ordering::Relaxed) {
        opened = match opened {
            Ok(mut inbox) => inbox.receive(POLL).map(|_| inbox),
            Err(error @ (ClientError::Session(_) | ClientError::KeyUnusable { .. })) => {
                tracing::warn!("{error}; trying again");
                std::thread::sleep(POLL);
                open()
            }
            Err(error) => return Err(error.into()),
        };
    }
    opened?.flush(Duration::from_secs(10))?;
    Ok(())
}

fn setting(name: &str) -> String {
    std::env::var(name).unwrap_or_default()
}
