//! Heliograph, through the Rust client of this checkout. The sender awaits its images and lends their bytes.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use heliograph::{Client, Image, Inbox, Options, Outcome, Rules, Sender, Worker};

use crate::ledger::{Ledger, RECEIVE_WAIT};
use crate::load::{Load, Sent};

const RECEIVER: &str = "viewer";
const POOL: &str = "workers";
const FLUSH_TIME_MAX: Duration = Duration::from_secs(30);

pub async fn run(nodes: Vec<String>, load: &Load, ledger: &Arc<Ledger>) -> Result<Sent> {
    let options = Options::new(nodes);
    Client::new(options.clone())?.register(RECEIVER)?;
    let inbox = Inbox::open(options.clone(), RECEIVER)?;
    // Not `spawn_blocking`: if sending fails, the runtime would wait for this thread for ever.
    let receiver = std::thread::spawn({
        let ledger = ledger.clone();
        move || receive(inbox, &ledger)
    });
    let sent = send(options, RECEIVER, load, ledger).await?;
    receiver.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    Ok(sent)
}

/// The images first pass `pools` others, with one worker each.
pub async fn run_pool(nodes: Vec<String>, workers: u16, pools: u16, load: &Load, ledger: &Arc<Ledger>) -> Result<Sent> {
    let options = Options::new(nodes);
    Client::new(options.clone())?.configure(POOL, true, Rules::default(), "")?;
    let mut threads = Vec::new();
    for number in 0..usize::from(workers) {
        // As on several machines: each has its own name, and they begin at different nodes.
        let mut own = options.clone();
        own.nodes.rotate_left(number % options.nodes.len());
        let worker = Worker::open(own, POOL)?.with_name(&format!("worker-{number}"))?;
        let ledger = ledger.clone();
        threads.push(std::thread::spawn(move || work(worker, &ledger)));
    }
    let mut first = POOL.to_owned();
    for number in 0..pools {
        let next = std::mem::replace(&mut first, format!("stage-{number}"));
        Client::new(options.clone())?.configure(&first, true, Rules::default(), "")?;
        let worker = Worker::open(options.clone(), &first)?.with_results_to(&first, &[next])?;
        let ledger = ledger.clone();
        threads.push(std::thread::spawn(move || pass_on(worker, &ledger)));
    }
    let sent = send(options, &first, load, ledger).await?;
    threads
        .into_iter()
        .try_for_each(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))?;
    Ok(sent)
}

async fn send(options: Options, to: &str, load: &Load, ledger: &Ledger) -> Result<Sent> {
    let sender = Sender::connect(options, "camera")?;
    let receivers = [to.to_owned()];
    let submit = async |id, image| {
        let pending = sender.start(Image::from_bytes(image, &format!("{id}.img")).to(&receivers))?;
        Ok(async move { Ok(pending.await.map(drop)?) })
    };
    load.send(ledger, submit).await
}

/// An image that the ledger refuses stays lost there.
fn work(mut worker: Worker, ledger: &Ledger) -> Result<()> {
    while !ledger.is_finished() {
        worker.run_until_idle(RECEIVE_WAIT, |_, image| match ledger.on_received(&image) {
            Ok(()) => Ok(None),
            Err(error) => Err(heliograph::Fault::Rejected(error.to_string())),
        })?;
    }
    Ok(())
}

fn pass_on(mut worker: Worker, ledger: &Ledger) -> Result<()> {
    while !ledger.is_finished() {
        worker.process_until_idle(RECEIVE_WAIT, |_, image| Ok(Outcome::pass_on().label("bytes", image.len())))?;
    }
    Ok(())
}

fn receive(mut inbox: Inbox, ledger: &Ledger) -> Result<()> {
    loop {
        match inbox.receive(RECEIVE_WAIT)? {
            Some(delivery) => {
                ledger.on_received(&delivery.bytes)?;
                inbox.acknowledge(delivery.head.seq)?;
            }
            None if ledger.is_finished() => break,
            None => {}
        }
    }
    ensure!(inbox.flush(FLUSH_TIME_MAX)?, "the receiver's acknowledgements were not committed");
    Ok(())
}
