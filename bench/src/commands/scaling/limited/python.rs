//! Cameras in Python. One process holds a client for each camera, and sends images on request.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Stdio};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;

use serde_json::json;
use tempfile::NamedTempFile;

use crate::failure::{BenchError, failed};
use crate::traffic::python;
use crate::traffic::sending::Workload;

/// Waits until an image is accepted.
pub type Acceptance<'a> = Box<dyn FnOnce() -> Result<(), BenchError> + 'a>;

/// The waiter for each image's outcome, by image name. `None` once the process has ended.
type PendingImages = Mutex<Option<BTreeMap<String, mpsc::Sender<String>>>>;

/// The Python process of all cameras. Dropping it ends the process.
pub struct PythonCameras {
    child: Child,
    stdin: Mutex<ChildStdin>,
    waiting: Arc<PendingImages>,
    _image: NamedTempFile,
}

impl PythonCameras {
    pub fn start(load: &Workload, gateways: &[String], keys: &[PathBuf]) -> Result<PythonCameras, BenchError> {
        let image = python::file_with(&load.image)?;
        let keys = Vec::from_iter(keys.iter().map(|path| path.to_string_lossy()));
        let threads = keys.len() * load.in_flight;
        let plan =
            json!({ "gateways": gateways, "keys": keys, "image": image.path().to_string_lossy(), "threads": threads });
        let mut command = python::command(&load.python, include_str!("orders.py"));
        command.arg(plan.to_string());
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(failed("start Python"))?;
        let outcomes = BufReader::new(child.stdout.take().expect("piped above"));
        let waiting = Arc::new(Mutex::new(Some(BTreeMap::new())));
        thread::spawn({
            let waiting = waiting.clone();
            move || pass_on(outcomes, &waiting)
        });
        Ok(PythonCameras { stdin: Mutex::new(child.stdin.take().expect("piped above")), child, waiting, _image: image })
    }

    pub fn submit(&self, camera: usize, count: u64, to: &str) -> Result<Acceptance<'static>, BenchError> {
        let (tell, outcome) = mpsc::channel();
        if let Some(waiting) = &mut *self.waiting.lock().unwrap_or_else(PoisonError::into_inner) {
            waiting.insert(format!("{camera}.{count}"), tell);
        }
        let mut stdin = self.stdin.lock().unwrap_or_else(PoisonError::into_inner);
        stdin.write_all(format!("{camera} {count} {to}\n").as_bytes()).map_err(failed("Python"))?;
        Ok(Box::new(move || match outcome.recv() {
            Ok(error) if error.is_empty() => Ok(()),
            Ok(error) => Err(BenchError::Check(format!("camera-{camera}: {error}"))),
            Err(_) => Err(BenchError::Check("Python has ended".to_owned())),
        }))
    }
}

impl Drop for PythonCameras {
    fn drop(&mut self) {
        // Both fail only for a child that is gone already.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

fn pass_on(outcomes: impl BufRead, waiting: &PendingImages) {
    let lock = || waiting.lock().unwrap_or_else(PoisonError::into_inner);
    for line in outcomes.lines().map_while(Result::ok) {
        let (name, error) = line.split_once(' ').unwrap_or((&line, ""));
        if let Some(tell) = lock().as_mut().and_then(|waiting| waiting.remove(name)) {
            _ = tell.send(error.to_owned());
        }
    }
    *lock() = None;
}
