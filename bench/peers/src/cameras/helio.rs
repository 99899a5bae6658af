//! Heliograph's cameras, inboxes and workers. Each begins at its node, and goes where the client then takes it.

use std::rc::Rc;

use anyhow::Result;
use heliograph::{Client, Fault, Image, Inbox, Options, Rules, Sender, Worker};

use super::tally::Tally;
use super::turn::{Camera, Endpoint, Turn, WAIT_MAX};

pub(super) fn connect(turn: &Rc<Turn>) -> Result<Vec<Camera>> {
    for (number, receiver) in turn.receivers.iter().enumerate() {
        let mut client = Client::new(options(receiver))?;
        let tally = turn.tally.clone();
        let ended = turn.ended.clone();
        if turn.has_workers() {
            client.configure(&receiver.queue, true, Rules::default(), "")?;
            let worker = Worker::open(options(receiver), &receiver.queue)?.with_name(&format!("worker-{number}"))?;
            std::thread::spawn(move || ended.send(work(worker, &tally)));
        } else {
            client.register(&receiver.queue)?;
            let inbox = Inbox::open(options(receiver), &receiver.queue)?;
            std::thread::spawn(move || ended.send(receive(inbox, &tally)));
        }
    }
    let mut cameras = Vec::new();
    for (number, camera) in turn.cameras.iter().enumerate() {
        let sender = Sender::connect(options(camera), &format!("camera-{number}-{}", camera.queue))?;
        let receivers = [camera.queue.clone()];
        cameras.push(turn.camera(number, async move |id, image| {
            let pending = sender.start(Image::from_bytes(image, &format!("{id}.img")).to(&receivers))?;
            Ok(async move { Ok(pending.await.map(drop)?) })
        }));
    }
    Ok(cameras)
}

fn options(endpoint: &Endpoint) -> Options {
    let mut options = Options::new([&endpoint.server]);
    options.deadline = Some(WAIT_MAX);
    options
}

/// An image that the tally refuses stays lost there.
fn work(mut worker: Worker, tally: &Tally) -> Result<()> {
    loop {
        worker.run_until_idle(WAIT_MAX, |_, image| match tally.on_received(&image) {
            Ok(()) => Ok(None),
            Err(error) => Err(Fault::Rejected(error.to_string())),
        })?;
    }
}

fn receive(mut inbox: Inbox, tally: &Tally) -> Result<()> {
    loop {
        if let Some(delivery) = inbox.receive(WAIT_MAX)? {
            tally.on_received(&delivery.bytes)?;
            inbox.acknowledge(delivery.head.seq)?;
        }
    }
}
