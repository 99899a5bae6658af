//! RabbitMQ: a quorum queue on three nodes, persistent messages, and publisher confirms.
//!
//! The sender and the receiver connect to the node that leads the queue, which is the shortest route.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use futures_lite::StreamExt;
use lapin::options::{BasicPublishOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Confirmation, Connection, Consumer};
use tokio::time::{sleep, timeout};

use crate::ledger::{Ledger, RECEIVE_WAIT};
use crate::load::{Load, Sent};

const QUEUE: &str = "images";
/// Images that all receivers together may hold unacknowledged.
const PREFETCH: u16 = 64;
/// AMQP's delivery mode for messages that are stored on disk.
const PERSISTENT: u8 = 2;
/// Time for the followers of a new queue to start.
const QUEUE_START_TIME: Duration = Duration::from_secs(1);

pub async fn run(node: &str, workers: u16, load: &Load, ledger: &Arc<Ledger>) -> Result<Sent> {
    let address = format!("amqp://guest:guest@{node}/%2f");
    let sending = Connection::connect(&address, Default::default()).await?;
    let channel = sending.create_channel().await?;
    channel.confirm_select(Default::default()).await?;
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
    arguments.insert("x-quorum-initial-group-size".into(), AMQPValue::LongInt(3));
    channel.queue_declare(QUEUE.into(), QueueDeclareOptions { durable: true, ..Default::default() }, arguments).await?;
    sleep(QUEUE_START_TIME).await;

    let mut receivers = Vec::new();
    for _ in 0..workers.max(1) {
        let receiving = Connection::connect(&address, Default::default()).await?;
        let inbox = receiving.create_channel().await?;
        inbox.basic_qos(PREFETCH.div_ceil(workers.max(1)), Default::default()).await?;
        let consumer =
            inbox.basic_consume(QUEUE.into(), "viewer".into(), Default::default(), Default::default()).await?;
        receivers.push((tokio::spawn(receive(consumer, ledger.clone())), receiving, inbox));
    }

    let submit = async |id: u64, image: Vec<u8>| {
        let options = BasicPublishOptions { mandatory: true, ..Default::default() };
        let properties =
            BasicProperties::default().with_delivery_mode(PERSISTENT).with_message_id(id.to_string().into());
        let confirm = channel.basic_publish("".into(), QUEUE.into(), options, &image, properties).await?;
        Ok(async move {
            match confirm.await? {
                Confirmation::Ack(None) => Ok(()),
                Confirmation::Ack(Some(_)) => bail!("RabbitMQ found no queue for image {id}"),
                Confirmation::Nack(_) | Confirmation::NotRequested => bail!("RabbitMQ did not confirm image {id}"),
            }
        })
    };
    let sent = load.send(ledger, submit).await?;
    for (receiver, ..) in &mut receivers {
        receiver.await??;
    }
    channel.queue_delete(QUEUE.into(), Default::default()).await?;
    Ok(sent)
}

async fn receive(mut consumer: Consumer, ledger: Arc<Ledger>) -> Result<()> {
    loop {
        match timeout(RECEIVE_WAIT, consumer.next()).await {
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
