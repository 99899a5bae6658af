//! Cameras that send to one name as fast as their images are accepted. Each knows all nodes, in the same order.

use std::collections::VecDeque;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use client::{KeySource, MemorySource, Options, Sender};
use serde_json::json;

use crate::failure::failed;
use crate::traffic::tally::Sent;

pub struct Cameras {
    pub count: usize,
    /// Of each.
    pub in_flight: usize,
    pub image: Arc<Vec<u8>>,
    pub python: PathBuf,
}

/// Each camera sends at least one image, and stops at the first of the two limits.
pub struct Plan<'a> {
    /// A file for each camera.
    pub keys: &'a [PathBuf],
    pub to: &'a str,
    pub duration: Duration,
    pub images_max: u64,
}

impl Cameras {
    pub fn send_from_rust(&self, options: &Options, plan: &Plan<'_>) -> Result<Sent, String> {
        let started = Instant::now();
        let counts = thread::scope(|scope| {
            let start = |number| scope.spawn(move || self.camera(number, options, plan));
            let threads = Vec::from_iter((0..self.count).map(start));
            let joined = threads.into_iter().map(|thread| thread.join().map_err(|_| "a camera panicked".to_owned())?);
            joined.collect::<Result<_, String>>()
        })?;
        Ok(Sent { counts, seconds: started.elapsed().as_secs_f64() })
    }

    pub fn send_from_python(&self, gateways: &[String], plan: &Plan<'_>) -> Result<Sent, String> {
        let mut image = tempfile::NamedTempFile::new().map_err(failed("a file for the image"))?;
        image.write_all(&self.image).map_err(failed("a file for the image"))?;
        let keys = Vec::from_iter(plan.keys.iter().map(|path| path.to_string_lossy()));
        let plan = json!({
            "gateways": gateways, "keys": keys, "to": plan.to, "image": image.path().to_string_lossy(),
            "in_flight": self.in_flight, "seconds": plan.duration.as_secs_f64(), "images_max": plan.images_max,
        });
        let mut command = Command::new(&self.python);
        command.args(["-B", "-c", include_str!("cameras.py"), &plan.to_string()]).env("no_proxy", "*");
        Sent::by_python(&mut command)
    }

    /// Returns how many images were accepted.
    fn camera(&self, number: usize, options: &Options, plan: &Plan<'_>) -> Result<u64, String> {
        let name = format!("camera-{number}");
        let options = Options { key: Some(KeySource::File(plan.keys[number].clone())), ..options.clone() };
        let sender = Sender::connect(options, &name).map_err(failed(&name))?;
        let receivers = [plan.to.to_owned()];
        let end = Instant::now() + plan.duration;
        let mut pending = VecDeque::new();
        let mut count = 0;
        loop {
            while pending.len() < self.in_flight && (count == 0 || Instant::now() < end && count < plan.images_max) {
                let source = Arc::new(MemorySource(self.image.clone()));
                let submitted = sender.submit(source, &format!("{number}.{count}"), &receivers);
                pending.push_back(submitted.map_err(failed(&name))?);
                count += 1;
            }
            let Some(oldest) = pending.pop_front() else { return Ok(count) };
            oldest.wait().map_err(failed(&name))?;
        }
    }
}
