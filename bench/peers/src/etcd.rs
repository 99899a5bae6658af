//! etcd, the peer for small records: the sender puts a key for each image, and the receiver watches the keys.
//!
//! The receiver acknowledges nothing, which favours etcd. Concurrent puts commit in any order.

use std::sync::Arc;

use anyhow::{Context, Result};
use etcd_client::{Client, DeleteOptions, WatchOptions, WatchStream};
use tokio::time::timeout;

use crate::ledger::{Ledger, RECEIVE_WAIT};
use crate::load::{Load, Sent};

const PREFIX: &str = "images/";
/// One answer of a watch may hold many images.
const ANSWER_BYTES_MAX: usize = 1 << 30;

pub async fn run(members: &[String], load: &Load, ledger: &Arc<Ledger>) -> Result<Sent> {
    let mut client = Client::connect(members, None).await?;
    let mut watcher = client.watch_client().max_decoding_message_size(ANSWER_BYTES_MAX);
    let mut watch = watcher.watch(PREFIX, Some(WatchOptions::new().with_prefix())).await?;
    watch.message().await?.context("etcd did not confirm the watch")?;
    let receiver = tokio::spawn(receive(watch, ledger.clone()));
    let submit = async |id: u64, image: Vec<u8>| {
        let mut keys = client.kv_client();
        Ok(async move { Ok(keys.put(format!("{PREFIX}{id:012}"), image, None).await.map(drop)?) })
    };
    let sent = load.send(ledger, submit).await?;
    receiver.await??;
    // Deleted values count against etcd's quota until they are compacted.
    let deleted = client.delete(PREFIX, Some(DeleteOptions::new().with_prefix())).await?;
    client.compact(deleted.header().context("etcd sent no revision")?.revision(), None).await?;
    Ok(sent)
}

async fn receive(mut watch: WatchStream, ledger: Arc<Ledger>) -> Result<()> {
    loop {
        match timeout(RECEIVE_WAIT, watch.message()).await {
            Ok(answer) => {
                let answer = answer?.context("etcd ended the watch")?;
                for pair in answer.events().iter().filter_map(|event| event.kv()) {
                    ledger.on_received(pair.value())?;
                }
            }
            Err(_) if ledger.is_finished() => return Ok(()),
            Err(_) => {}
        }
    }
}
