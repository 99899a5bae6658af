//! RabbitMQ: a quorum queue on three nodes, persistent messages, and publisher confirms.
//!
//! The sender and the receiver connect to the node that leads the queue, which is the shortest route.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use futures_lite::StreamExt;
use lapin::options::{BasicPublishOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable, ShortString};
use lapin::{BasicProperties, Channel, Confirmation, Connection, Consumer};
use tokio::time::{sleep, timeout};

use crate::ledger::{Ledger, RECEIVE_WAIT};
use crate::load::{Load, Sent};

/// Images that all receivers together may hold unacknowledged.
/// RabbitMQ's manual advises a high number, so that consumers do not wait for their acknowledgements.
const PREFETCH: u16 = 64;
/// AMQP's delivery mode for messages that are stored on disk.
const PERSISTENT: u8 = 2;
/// Time for the followers of a new queue to start.
const QUEUE_START_TIME: Duration = Duration::from_secs(1);

/// The images first pass `stages` other queues, with one consumer each.
pub async fn run(node: &str, workers: u16, stages: u16, load: &Load, ledger: &Arc<Ledger>) -> Result<Sent> {
    let (_connection, channel) = connect(node).await?;
    for stage in 0..=stages {
        declare(&channel, queue_of(stage)).await?;
    }
    sleep(QUEUE_START_TIME).await;

    let mut receivers = Vec::new();
    for stage in (0..stages).chain(std::iter::repeat_n(stages, workers.max(1).into())) {
        let (connection, inbox) = connect(node).await?;
        let prefetch = if stage < stages { PREFETCH } else { PREFETCH.div_ceil(workers.max(1)) };
        inbox.basic_qos(prefetch, Default::default()).await?;
        let consumer =
            inbox.basic_consume(queue_of(stage), "viewer".into(), Default::default(), Default::default()).await?;
        let next = (stage < stages).then(|| (inbox.clone(), stage + 1));
        receivers.push((tokio::spawn(receive(consumer, next, ledger.clone())), connection, inbox));
    }

    let submit = async |id: u64, image: Vec<u8>| {
        let properties = BasicProperties::default().with_message_id(id.to_string().into());
        publish(&channel, queue_of(0), &image, properties).await
    };
    let sent = load.send(ledger, submit).await?;
    for (receiver, ..) in &mut receivers {
        receiver.await??;
    }
    for stage in 0..=stages {
        channel.queue_delete(queue_of(stage), Default::default()).await?;
    }
    Ok(sent)
}

fn queue_of(stage: u16) -> ShortString {
    format!("images-{stage}").into()
}

pub async fn declare(channel: &Channel, queue: ShortString) -> Result<()> {
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
    arguments.insert("x-quorum-initial-group-size".into(), AMQPValue::LongInt(3));
    channel.queue_declare(queue, QueueDeclareOptions { durable: true, ..Default::default() }, arguments).await?;
    Ok(())
}

pub async fn connect(node: &str) -> Result<(Connection, Channel)> {
    let connection = Connection::connect(&format!("amqp://guest:guest@{node}/%2f"), Default::default()).await?;
    let channel = connection.create_channel().await?;
    channel.confirm_select(Default::default()).await?;
    Ok((connection, channel))
}

/// The future is ready when the image is confirmed.
pub async fn publish(
    channel: &Channel,
    queue: ShortString,
    image: &[u8],
    properties: BasicProperties,
) -> Result<impl Future<Output = Result<()>> + use<>> {
    let options = BasicPublishOptions { mandatory: true, ..Default::default() };
    let properties = properties.with_delivery_mode(PERSISTENT);
    let confirm = channel.basic_publish("".into(), queue, options, image, properties).await?;
    Ok(async move {
        match confirm.await? {
            Confirmation::Ack(None) => Ok(()),
            Confirmation::Ack(Some(_)) => bail!("RabbitMQ found no queue for an image"),
            Confirmation::Nack(_) | Confirmation::NotRequested => bail!("RabbitMQ did not confirm an image"),
        }
    })
}

/// With `next`, each image gets a header, and is acknowledged once that stage has it. If not, the ledger counts it as lost.
async fn receive(mut consumer: Consumer, next: Option<(Channel, u16)>, ledger: Arc<Ledger>) -> Result<()> {
    loop {
        match timeout(RECEIVE_WAIT, consumer.next()).await {
            Ok(Some(delivery)) if let Some((channel, stage)) = &next => {
                let delivery = delivery?;
                let mut headers = FieldTable::default();
                headers.insert("bytes".into(), AMQPValue::LongLongInt(delivery.data.len().try_into()?));
                let properties = delivery.properties.clone().with_headers(headers);
                let confirmed = publish(channel, queue_of(*stage), &delivery.data, properties).await?;
                tokio::spawn(async move {
                    confirmed.await?;
                    anyhow::Ok(delivery.ack(Default::default()).await?)
                });
            }
            Ok(Some(delivery)) => {
                let delivery = delivery?;
                ledger.on_received(&delivery.data)?;
                delivery.ack(Default::default()).await?;
            }
            Ok(None) => bail!("RabbitMQ cancelled the receiver"),
            Err(_) if ledger.is_finished() => return Ok(()),
            Err(_) => {}
        }
    }
}
