//! An S3 store with a public bucket: the sender puts an object, and the receiver gets and deletes it.
//!
//! Real users also need a queue that tells the receiver, and they sign their requests. Here the queue is a channel in
//! this process and nothing is signed, which favours the store.

use std::sync::Arc;

use anyhow::{Result, ensure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;

use crate::ledger::Ledger;
use crate::load::{Load, Sent};

const BUCKET: &str = "images";
/// Stored images that may wait for the receiver before the sender is held back.
const BACKLOG_MAX: usize = 1 << 20;

struct Store {
    server: String,
    /// At most one connection for each request that was ever in flight at the same time.
    idle: Mutex<Vec<BufReader<TcpStream>>>,
}

pub async fn run(server: &str, load: &Load, ledger: &Arc<Ledger>) -> Result<Sent> {
    let store = Arc::new(Store { server: server.to_owned(), idle: Mutex::default() });
    let (stored, backlog) = mpsc::channel(BACKLOG_MAX);
    let receiver = tokio::spawn(receive(store.clone(), backlog, load.in_flight(), ledger.clone()));
    let submit = async move |id, image: Vec<u8>| {
        let (store, stored) = (store.clone(), stored.clone());
        Ok(async move {
            store.request("PUT", id, &image).await?;
            // If the receiver has failed, its own error is reported below.
            stored.send(id).await.ok();
            Ok(())
        })
    };
    let sent = load.send(ledger, submit).await?;
    receiver.await??;
    Ok(sent)
}

/// Fetches `in_flight` images at a time, so they arrive in any order. Ends when the sender has dropped the channel.
async fn receive(
    store: Arc<Store>,
    mut backlog: mpsc::Receiver<u64>,
    in_flight: usize,
    ledger: Arc<Ledger>,
) -> Result<()> {
    let mut flying = JoinSet::new();
    while let Some(id) = backlog.recv().await {
        let (store, ledger) = (store.clone(), ledger.clone());
        flying.spawn(async move {
            ledger.on_received(&store.request("GET", id, &[]).await?)?;
            store.request("DELETE", id, &[]).await.map(drop)
        });
        if flying.len() == in_flight {
            flying.join_next().await.expect("a request was just added")??;
        }
    }
    flying.join_all().await.into_iter().collect()
}

impl Store {
    /// Makes one request on a kept connection, and returns the body of a 2xx answer.
    async fn request(&self, method: &str, id: u64, body: &[u8]) -> Result<Vec<u8>> {
        let idle = self.idle.lock().await.pop();
        let mut stream = match idle {
            Some(stream) => stream,
            None => {
                let stream = TcpStream::connect(&self.server).await?;
                stream.set_nodelay(true)?;
                BufReader::new(stream)
            }
        };
        let (host, length) = (&self.server, body.len());
        // Each turn has keys of its own: the same bytes under the same key would be a repetition.
        let turn = std::process::id();
        let head =
            format!("{method} /{BUCKET}/{turn}-{id}.img HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n\r\n");
        stream.write_all(head.as_bytes()).await?;
        stream.write_all(body).await?;

        let (mut status, mut header, mut answer) = (String::new(), String::new(), Vec::new());
        stream.read_line(&mut status).await?;
        ensure!(status.starts_with("HTTP/1.1 2"), "{method} of image {id} was answered with {status:?}");
        while stream.read_line(&mut header).await? > "\r\n".len() {
            if let Some(length) = header.to_ascii_lowercase().strip_prefix("content-length:") {
                answer = vec![0; length.trim().parse()?];
            }
            header.clear();
        }
        stream.read_exact(&mut answer).await?;
        self.idle.lock().await.push(stream);
        Ok(answer)
    }
}
