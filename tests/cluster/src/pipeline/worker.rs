//! A worker of the pipeline. Like a tracker, it remembers the last frame of each key. After some jobs a new one
//! replaces it, so that its keys move.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use heliograph::{Fault, Job, Options, Outcome, Output, Worker};

use super::frames::{Frame, INBOX, POOL, PREVIOUS_LABEL};
use super::progress::{Phase, Shared};
use crate::random::Random;
use crate::{Problem, ensure, problem};

/// Runs one worker after another, until all end.
pub fn run(shared: &Shared, name: &str, options: &Options, mut random: Random) -> Result<(), Problem> {
    for life in 1.. {
        let stop = Arc::new(AtomicBool::new(false));
        {
            let mut progress = shared.lock();
            if progress.phase == Phase::AllEnd {
                break;
            }
            progress.worker_stops.retain(|stop| !stop.load(Ordering::Acquire));
            progress.worker_stops.push(stop.clone());
        }
        // The first life is short, so that keys move in a short run, too.
        let jobs = if life == 1 { random.between(10, 30) } else { random.between(30, 150) };
        live(shared, &format!("{name}.{life}"), options, jobs, &stop)?;
    }
    Ok(())
}

fn live(shared: &Shared, name: &str, options: &Options, mut jobs: u64, stop: &Arc<AtomicBool>) -> Result<(), Problem> {
    let worker = Worker::open(options.clone(), POOL).and_then(|worker| worker.with_name(name));
    let worker = worker.and_then(|worker| worker.with_results_to("tracker", &[INBOX.to_owned()]));
    let mut worker = worker.map_err(problem("opening"))?.with_stop(stop.clone());
    let mut last_frames = HashMap::new();
    let mut checked = Ok(());
    let worked = worker.process(|job, bytes| {
        jobs = jobs.saturating_sub(1);
        if jobs == 0 {
            stop.store(true, Ordering::Release);
        }
        match frame_of(job, &bytes) {
            Ok(frame) => {
                note(shared, name, job, &frame);
                track(job, &frame, &mut last_frames)
            }
            Err(wrong) => {
                stop.store(true, Ordering::Release);
                checked = Err(wrong);
                Err(Fault::Rejected("it is not what was sent".to_owned()))
            }
        }
    });
    checked.and(worked.map_err(problem("working")))
}

fn frame_of(job: &Job, bytes: &[u8]) -> Result<Frame, Problem> {
    let name = &job.head.name;
    let frame = Frame::from_name(name).ok_or_else(|| Problem(format!("{name} was never sent")))?;
    ensure(bytes == frame.bytes(), || format!("{name} has other bytes than were sent"))?;
    ensure(job.order_key() == Some(&frame.key), || format!("{name} has the key {:?}", job.order_key()))?;
    Ok(frame)
}

fn note(shared: &Shared, worker: &str, job: &Job, frame: &Frame) {
    let mut progress = shared.lock();
    let key = progress.keys.entry(frame.key.clone()).or_default();
    let has_moved = key.begun > 0 && key.worker != worker;
    key.begun = key.begun.max(frame.number + 1);
    worker.clone_into(&mut key.worker);
    progress.events.moves += u64::from(has_moved);
    progress.events.retries += u64::from(job.attempt > 1);
    progress.events.continued += u64::from(!job.begins_key);
}

/// `last_frames` has the number of the last frame of each key, unless that failed.
fn track(job: &Job, frame: &Frame, last_frames: &mut HashMap<String, u64>) -> Result<Outcome, Fault> {
    let previous = last_frames.remove(&frame.key);
    if frame.fails_once() && job.attempt == 1 {
        return Err(Fault::Failed("the first attempt fails".to_owned()));
    }
    last_frames.insert(frame.key.clone(), frame.number);
    let result = frame.result();
    let mut outcome = if frame.is_passed_on() { Outcome::pass_on() } else { Outcome::result(result.bytes) };
    if !job.begins_key {
        outcome = outcome.label(PREVIOUS_LABEL, previous.map_or("unknown".to_owned(), |number| number.to_string()));
    }
    for output in frame.outputs() {
        outcome = outcome.output(Output::new(output.bytes).name(output.name));
    }
    Ok(outcome.name(result.name))
}
