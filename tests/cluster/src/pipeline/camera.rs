//! A camera of the pipeline. It hands over a burst of frames at once, so that a bundle has several frames of each key.

use std::thread;
use std::time::{Duration, Instant};

use heliograph::{Description, Details, Image, Options, Sender};

use super::frames::{Frame, KEY_LABEL, POOL};
use super::progress::{Phase, Shared};
use crate::random::Random;
use crate::{Problem, problem};

const KEYS: usize = 3;
/// A camera rests while so many of its frames wait for a worker. So the pool empties soon at the end.
const BACKLOG_MAX: u64 = 24;
const POLL: Duration = Duration::from_millis(50);

/// Sends until the cameras end. Each frame must be accepted.
pub fn run(shared: &Shared, name: &str, options: Options, gap: Duration, mut random: Random) -> Result<(), Problem> {
    let sender = Sender::connect(options, name).map_err(problem("connecting"))?;
    // The next frame of each key.
    let mut next = Vec::from_iter((1..=KEYS).map(|lane| Frame { key: format!("{name}-lane{lane}"), number: 0 }));
    let mut due = Instant::now();
    while !shared.has_reached(Phase::CamerasEnd) {
        if Instant::now() < due || backlog(shared, &next) >= BACKLOG_MAX {
            thread::sleep(POLL);
            continue;
        }
        due = Instant::now() + gap * random.between(50, 150) as u32 / 100;
        let mut burst = Vec::new();
        for _ in 0..random.between(4, 12) {
            let frame = &mut next[random.between(0, KEYS as u64 - 1) as usize];
            burst.push(frame.clone());
            frame.number += 1;
        }
        send(shared, &sender, burst)?;
    }
    Ok(())
}

fn backlog(shared: &Shared, next: &[Frame]) -> u64 {
    let progress = shared.lock();
    let begun = |frame: &Frame| progress.keys.get(&frame.key).map_or(0, |key| key.begun);
    next.iter().map(|frame| frame.number.saturating_sub(begun(frame))).sum()
}

fn send(shared: &Shared, sender: &Sender, burst: Vec<Frame>) -> Result<(), Problem> {
    let bundled_before = sender.bundled_images();
    let images = burst.iter().map(image_of).collect::<Result<Vec<_>, _>>()?;
    let pending = Vec::from_iter(images.into_iter().map(|image| sender.start(image)));
    for (frame, pending) in burst.into_iter().zip(pending) {
        pending.and_then(|pending| pending.wait()).map_err(problem(&frame))?;
        shared.lock().accepted.push(frame);
    }
    shared.lock().events.bundled += sender.bundled_images() - bundled_before;
    Ok(())
}

fn image_of(frame: &Frame) -> Result<Image, Problem> {
    let details = Details::default().with_label(KEY_LABEL, &frame.key);
    let description = details.and_then(|details| Description::new(&frame.to_string(), details));
    Ok(Image::from_bytes(frame.bytes(), "").description(description.map_err(problem(frame))?).to([POOL]))
}
