//! The pool of the demo: its workers share the photographs, and send the checksum of each as a result.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use heliograph::{Client, Options, Rules, Worker};
use local::{Problem, problem};
use proto::checksum::crc64;

use super::arguments::TIMEOUT;
use super::images::Photograph;

pub const POOL: &str = "inspect";
pub const WORKERS: usize = 2;
const RESULTS: &str = "checksums";

/// The workers, each in a thread of its own. Dropping this stops them.
pub struct DemoWorkers {
    options: Options,
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Result<(), Problem>>>,
}

impl DemoWorkers {
    /// Registers the pool and the receiver of its results, and starts the workers.
    pub fn start(options: Options) -> Result<DemoWorkers, Problem> {
        let mut client = Client::new(options.clone()).map_err(problem("client"))?;
        client.configure(POOL, true, Rules::default(), "").map_err(problem(format!("registering {POOL}")))?;
        client.register(RESULTS).map_err(problem(format!("registering {RESULTS}")))?;
        let mut workers = DemoWorkers { options, is_over: Arc::default(), threads: Vec::new() };
        for _ in 0..WORKERS {
            let worker = Worker::open(workers.options.clone(), POOL)
                .and_then(|worker| worker.with_results_to(POOL, &[RESULTS.to_owned()]));
            let mut worker = worker.map_err(problem("worker"))?.with_stop(workers.is_over.clone());
            let work =
                move || worker.run(|job, bytes| Ok(Some(result(&job.head.name, &bytes)))).map_err(problem("worker"));
            workers.threads.push(thread::spawn(work));
        }
        note!("registered the pool {POOL}; its {WORKERS} workers send their results to {RESULTS}");
        Ok(workers)
    }

    /// Waits for the results, and checks that each photograph has exactly one, made from its bytes.
    pub fn finish(mut self, photographs: &[Photograph]) -> Result<(), Problem> {
        // A lease that was granted just before the kill may have to expire first.
        let received = local::receive(self.options.clone(), RESULTS, photographs.len(), 3 * TIMEOUT)?;
        self.is_over.store(true, Ordering::Release);
        for thread in self.threads.drain(..) {
            thread.join().unwrap_or_else(|_| Err(Problem("a worker ended unexpectedly".into())))?;
        }
        // There are as many results as photographs, and no two photographs have the same name.
        for Photograph { name, bytes } in photographs {
            let expected = result(name, bytes);
            if !received.iter().any(|image| image.bytes == expected) {
                return Err(Problem(format!("{RESULTS}: the result for {name} is missing or wrong")));
            }
        }
        Ok(())
    }
}

impl Drop for DemoWorkers {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Release);
    }
}

fn result(name: &str, bytes: &[u8]) -> Vec<u8> {
    format!("{:016x}  {name}\n", crc64(bytes)).into_bytes()
}
