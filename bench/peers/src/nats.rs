//! NATS JetStream: a work queue in files on three servers. It confirms before any sync, unless `compare` has `--sync`.
//!
//! The sender and the receiver connect to the server that leads the stream, which is the shortest route.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::{self, stream};
use futures_lite::StreamExt;
use tokio::time::{sleep, timeout};

use crate::ledger::{Ledger, RECEIVE_WAIT};
use crate::load::{Load, Sent};

/// Images that the receiver asks for at once.
const BATCH: usize = 64;
/// How often a new consumer is asked, and the pause in between.
const PULLS_MAX: usize = 100;
const PULL_PAUSE: Duration = Duration::from_millis(50);

pub async fn run(servers: &[String], load: &Load, ledger: &Arc<Ledger>) -> Result<Sent> {
    let name = format!("images-{}", std::process::id());
    let created = connect(&servers[0]).await?.create_stream(work_queue(&name)).await?;
    let leader = created.cached_info().cluster.as_ref().and_then(|cluster| cluster.leader.as_deref());
    let leader = servers.iter().find(|server| Some(&*server_name(server)) == leader);
    let leader = leader.context("the stream has no leader")?;

    let config = pull::Config { durable_name: Some("viewer".to_owned()), ..Default::default() };
    let consumer = connect(leader).await?.create_consumer_on_stream(config, &name).await?;
    wait_for_answer(&consumer).await?;
    let messages = consumer.stream().max_messages_per_batch(BATCH).messages().await?;
    let receiver = tokio::spawn(receive(messages, ledger.clone()));

    let sender = connect(leader).await?;
    let submit = async |_, image: Vec<u8>| {
        let confirm = sender.publish(name.clone(), image.into()).await?;
        Ok(async move { Ok(confirm.await.map(drop)?) })
    };
    let sent = load.send(ledger, submit).await?;
    receiver.await??;
    sender.delete_stream(&name).await?;
    Ok(sent)
}

pub fn work_queue(name: &str) -> stream::Config {
    stream::Config {
        name: name.to_owned(),
        retention: stream::RetentionPolicy::WorkQueue,
        storage: stream::StorageType::File,
        num_replicas: 3,
        ..Default::default()
    }
}

/// `compare` names each server after its address.
pub fn server_name(address: &str) -> String {
    address.replace(['.', ':'], "-")
}

async fn connect(server: &str) -> Result<jetstream::Context> {
    Ok(jetstream::new(async_nats::connect(server).await?))
}

/// A new consumer is confirmed before the other servers know where to send its pulls. Call it while its stream is empty.
async fn wait_for_answer(consumer: &PullConsumer) -> Result<()> {
    for _ in 0..PULLS_MAX {
        if consumer.fetch().max_messages(1).messages().await?.next().await.is_none() {
            return Ok(());
        }
        sleep(PULL_PAUSE).await;
    }
    bail!("a new consumer of NATS does not answer")
}

async fn receive(mut messages: pull::Stream, ledger: Arc<Ledger>) -> Result<()> {
    loop {
        match timeout(RECEIVE_WAIT, messages.next()).await {
            Ok(Some(message)) => {
                let message = message?;
                ledger.on_received(&message.payload)?;
                message.ack().await.map_err(|error| anyhow!(error))?;
            }
            Ok(None) => bail!("NATS ended the receiver"),
            Err(_) if ledger.is_finished() => return Ok(()),
            Err(_) => {}
        }
    }
}
