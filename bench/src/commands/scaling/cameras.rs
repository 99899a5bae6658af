//! Cameras that send to one name as fast as their images are accepted. Each knows all nodes, in the same order.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use heliograph::{KeySource, Options, Sender};
use serde_json::json;

use crate::failure::{BenchError, failed};
use crate::parallel;
use crate::traffic::python;
use crate::traffic::sending::{SendTotals, Workload};

pub struct Cameras {
    pub count: usize,
    /// The workload of each camera.
    pub load: Workload,
}

/// Each camera sends at least one image, and stops at the first of the two limits.
pub struct CameraPlan<'a> {
    /// A key file for each camera.
    pub keys: &'a [PathBuf],
    pub to: &'a str,
    pub duration: Duration,
    pub images_max: u64,
}

impl Cameras {
    pub fn send_from_rust(&self, options: &Options, plan: &CameraPlan<'_>) -> Result<SendTotals, BenchError> {
        let started = Instant::now();
        let counts = parallel::map(0..self.count, |number| self.camera(number, options, plan))?;
        Ok(SendTotals { counts, seconds: started.elapsed().as_secs_f64() })
    }

    pub fn send_from_python(&self, gateways: &[String], plan: &CameraPlan<'_>) -> Result<SendTotals, BenchError> {
        let image = python::file_with(&self.load.image)?;
        let keys = Vec::from_iter(plan.keys.iter().map(|path| path.to_string_lossy()));
        let plan = json!({
            "gateways": gateways, "keys": keys, "to": plan.to, "image": image.path().to_string_lossy(),
            "in_flight": self.load.in_flight, "seconds": plan.duration.as_secs_f64(), "images_max": plan.images_max,
        });
        python::send(python::command(&self.load.python, include_str!("cameras.py")).arg(plan.to_string()))
    }

    /// Returns how many images were accepted.
    fn camera(&self, number: usize, options: &Options, plan: &CameraPlan<'_>) -> Result<u64, BenchError> {
        let name = format!("camera-{number}");
        let options = Options { key: Some(KeySource::File(plan.keys[number].clone())), ..options.clone() };
        let sender = Sender::connect(options, &name).map_err(failed(&name))?;
        let end = Instant::now() + plan.duration;
        let goes_on = |count| count == 0 || Instant::now() < end && count < plan.images_max;
        self.load.send(&sender, number, plan.to, goes_on).map_err(failed(&name))
    }
}
