//! What `helio demo --stay` keeps running for visitors with a browser.
//!
//! ```text
//! cameras --> line (route) --> detect (pool of workers) --> review (pool, for people) --> approved
//!                          \-> samples (only the JPEG files of camera-1)
//! ```
//! Every inbox is bounded, so it may run for days.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use heliograph::{
    Client, Description, Details, Fault, Image, Job, MemorySource, Options, RouteRule, Rules, Sender, Worker,
};
use local::{Problem, problem};

use super::images::Photograph;

pub const REVIEW: &str = "review";
const ROUTE: &str = "line";
const SAMPLES: &str = "samples";
const DETECT: &str = "detect";
const APPROVED: &str = "approved";
const CAMERAS: [&str; 3] = ["camera-1", "camera-2", "camera-3"];
const WORKERS: usize = 2;
/// Bytes in each inbox, after which the oldest images go.
const BYTES_MAX: u64 = 256 << 20;
/// This many images are sent without a pause and passed on, so that the first visitor has something to review.
const FIRST_IMAGES: u64 = 40;
/// Of the later images, one in this many is passed on.
const REVIEW_EVERY: u64 = 10;
/// The longest pause between two images.
const PAUSE_MS_MAX: u64 = 1000;
/// One file in this many is truncated, and fails in `DETECT`.
const CUT_EVERY: u64 = 70;
/// How often a worker checks whether it should end.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Registers the inboxes, and makes the route.
pub fn register(options: &Options) -> Result<(), Problem> {
    let mut client = Client::new(options.clone()).map_err(problem("client"))?;
    let rules = Rules { max_bytes: Some(BYTES_MAX), drops_oldest: Some(true), ..Rules::default() };
    for (name, is_pool) in [(DETECT, true), (REVIEW, true), (APPROVED, false), (SAMPLES, false)] {
        client.configure(name, is_pool, rules, "").map_err(problem(format!("registering {name}")))?;
    }
    let mut sample = RouteRule::to([SAMPLES]);
    sample.sender = CAMERAS[0].to_owned();
    sample.path = "*.jpg".to_owned();
    let made = client.change_route(ROUTE, |route| {
        route.add(&RouteRule::to([DETECT]));
        route.add(&sample);
    });
    made.map_err(problem("making the route"))
}

/// Starts cameras and workers. They end with `is_over`, and begin again after a failure: visitors are invited to kill
/// nodes.
pub fn start(options: &Options, photographs: &[Photograph], is_over: &Arc<AtomicBool>) {
    let photographs = photographs.to_vec();
    let mut taken = 0;
    keep_running(options, is_over, move |options, is_over| photograph(options, &photographs, &mut taken, is_over));
    for _ in 0..WORKERS {
        keep_running(options, is_over, work);
    }
}

fn keep_running(
    options: &Options,
    is_over: &Arc<AtomicBool>,
    mut run: impl FnMut(&Options, &AtomicBool) -> Result<(), Problem> + Send + 'static,
) {
    let options = options.clone();
    let is_over = is_over.clone();
    thread::spawn(move || {
        while let Some(problem) = run(&options, &is_over).err().filter(|_| !is_over.load(Ordering::Acquire)) {
            tracing::warn!("{problem}");
            thread::sleep(POLL_INTERVAL);
        }
    });
}

fn photograph(options: &Options, all: &[Photograph], taken: &mut u64, is_over: &AtomicBool) -> Result<(), Problem> {
    let senders: Result<Vec<Sender>, _> = CAMERAS.iter().map(|name| Sender::connect(options.clone(), name)).collect();
    let senders = senders.map_err(problem("camera"))?;
    while !is_over.load(Ordering::Acquire) {
        // Each round begins with another photograph.
        let Photograph { name, bytes } = &all[(*taken + *taken / all.len() as u64 * 2) as usize % all.len()];
        *taken += 1;
        let is_cut = *taken % CUT_EVERY == CUT_EVERY / 2;
        let file = if is_cut { Arc::new(bytes[..bytes.len().div_ceil(2)].to_vec()) } else { bytes.clone() };
        let random = getrandom::u64().unwrap_or(*taken);
        let camera = random as usize % CAMERAS.len();
        let ending = Path::new(name).extension().unwrap_or("img".as_ref());
        let name = format!("IMG_{taken:04}.{}", ending.display());
        let line = (camera + 1).to_string();
        let details = Details::default().with_path(&format!("{}/{name}", CAMERAS[camera]));
        let description = details.and_then(|details| Description::new(&name, details.with_label("line", &line)?));
        let source = Arc::new(MemorySource(file));
        let description = description.map_err(problem("camera"))?;
        let pending = senders[camera].start(Image::new(source).description(description.clone()).to([ROUTE]));
        pending.and_then(|pending| pending.wait()).map_err(problem("camera"))?;
        thread::sleep(Duration::from_millis(if *taken < FIRST_IMAGES { 0 } else { random % PAUSE_MS_MAX }));
    }
    Ok(())
}

/// Rejects the images that cannot be decoded, and passes on a sample of the others.
fn work(options: &Options, is_over: &AtomicBool) -> Result<(), Problem> {
    let worker =
        Worker::open(options.clone(), DETECT).and_then(|worker| worker.with_results_to(DETECT, &[REVIEW.to_owned()]));
    let mut worker = worker.map_err(problem("worker"))?.with_optional_results();
    let check = |job: &Job, file: Vec<u8>| match thumbnailer::decode(&file, 1) {
        Ok(_) => Ok((job.head.seq.0 <= FIRST_IMAGES || job.head.seq.0.is_multiple_of(REVIEW_EVERY)).then_some(file)),
        Err(error) => Err(Fault::Rejected(error.to_string())),
    };
    while !is_over.load(Ordering::Acquire) {
        worker.run_until_idle(POLL_INTERVAL, check).map_err(problem("worker"))?;
    }
    Ok(())
}
