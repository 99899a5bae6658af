//! Heliograph, through the Rust client of this checkout. The sender awaits its images and lends their bytes.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use client::{Client, Inbox, MemorySource, Options, Sender};

use crate::ledger::{Ledger, RECEIVE_WAIT};
use crate::load::{Load, Sent};

const RECEIVER: &str = "viewer";
const FLUSH_TIME_MAX: Duration = Duration::from_secs(30);

pub async fn run(nodes: Vec<String>, load: &Load, ledger: &Arc<Ledger>) -> Result<Sent> {
    let options = Options::new(nodes);
    Client::new(options.clone())?.register(RECEIVER)?;
    let sender = Sender::connect(options.clone(), "camera")?;
    let inbox = Inbox::open(options, RECEIVER)?;
    // Not `spawn_blocking`: if sending fails, the runtime would wait for this thread for ever.
    let receiver = std::thread::spawn({
        let ledger = ledger.clone();
        move || receive(inbox, &ledger)
    });
    let receivers = [RECEIVER.to_owned()];
    let submit = async |id, image| {
        let pending = sender.submit(Arc::new(MemorySource(Arc::new(image))), &format!("{id}.img"), &receivers)?;
        Ok(async move { Ok(pending.await.map(drop)?) })
    };
    let sent = load.send(ledger, submit).await?;
    receiver.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    Ok(sent)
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
