//! The async client, on one thread: a call that blocked would stall all others.

use std::time::Duration;

use cluster::ledger::bytes_of;
use heliograph::{
    AsyncClient, AsyncInbox, AsyncSender, AsyncWorker, Image, Routing, Rules, SendError, SharedConnection,
};
use proto::ids::InboxSeq;
use proto::refusal::Refusal;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::setup::{TIMEOUT, cluster, three_nodes};

fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { timeout(4 * TIMEOUT, test).await.unwrap() });
}

#[test]
fn tasks_send_and_receive_in_order_although_calls_are_cancelled_and_a_node_dies() {
    let mut cluster = three_nodes();
    let options = cluster.options(Routing::Home, TIMEOUT);
    let picture = |number: u64| bytes_of(number, if number.is_multiple_of(5) { 9 << 20 } else { 5000 });
    run(async {
        let mut client = AsyncClient::new(options.clone()).unwrap();
        client.register("gallery").await.unwrap();
        let home = client.status().await.unwrap().ring.home("gallery").unwrap().node;
        let mut inbox = AsyncInbox::open(options.clone(), "gallery").await.unwrap();
        let receiving = tokio::spawn(async move {
            for number in 0..12 {
                let delivery = loop {
                    if let Ok(delivery) = timeout(Duration::from_millis(1), inbox.receive(TIMEOUT)).await {
                        break delivery.unwrap().unwrap();
                    }
                };
                assert!(delivery.bytes == *picture(number), "image {number}");
                inbox.acknowledge(delivery.head.seq).unwrap();
            }
            assert!(inbox.flush(TIMEOUT).await.unwrap());
        });
        let sender = AsyncSender::connect(options, "camera").await.unwrap();
        for number in 0..12 {
            let path = cluster.folder().join(number.to_string());
            std::fs::write(&path, &*picture(number)).unwrap();
            let pending = sender.start(Image::open(path).unwrap().to(["gallery"])).await.unwrap();
            if number == 5 {
                cluster.kill(home.0).unwrap();
            }
            pending.await.unwrap();
        }
        receiving.await.unwrap();
        assert_eq!(client.inbox("gallery").await.unwrap().images, 0);
    });
}

#[test]
fn image_with_a_key_arrives_once_and_wakes_all_who_wait_on_one_connection() {
    let cluster = cluster();
    let options = cluster.options(Routing::Home, TIMEOUT);
    run(async {
        let connection = SharedConnection::new(options.clone()).unwrap();
        connection.client().register("gallery").await.unwrap();
        let lasts = || async {
            let began = std::time::Instant::now();
            connection.client().watch("gallery", InboxSeq(0), Duration::from_millis(500)).await.unwrap();
            assert!(began.elapsed() >= Duration::from_millis(400), "one watch has ended the other");
        };
        tokio::join!(lasts(), lasts());
        let mut watchers = JoinSet::new();
        for _ in 0..10 {
            let mut client = connection.client();
            watchers.spawn(async move {
                while client.watch("gallery", InboxSeq(0), TIMEOUT).await.unwrap().images.is_empty() {}
                client.peek("gallery", InboxSeq(1), 0).await.unwrap()
            });
        }
        let sender = AsyncSender::connect(options, "camera").await.unwrap();
        let image = Image::from_bytes(b"cat".to_vec(), "cat.png").to(["gallery"]).idempotency_key("one");
        let first = sender.send(image.clone()).await.unwrap().image;
        assert_eq!(sender.send(image.clone()).await.unwrap().image, first);
        for unclear in [image.clone().idempotency_key("two"), image.after(first)] {
            assert!(matches!(sender.send(unclear).await, Err(SendError::Refused { refusal: Refusal::BadRequest, .. })));
        }
        assert_eq!(watchers.join_all().await, [b"cat"; 10]);
        assert_eq!(connection.client().inbox("gallery").await.unwrap().images, 1);
    });
}

#[test]
fn async_worker_outlives_a_future_that_hangs_and_one_that_panics() {
    let cluster = cluster();
    let options = cluster.options(Routing::Home, TIMEOUT);
    run(async {
        let mut client = AsyncClient::new(options.clone()).unwrap();
        let rules = Rules { attempts: Some(1), attempt_ms: Some(2000), ..Rules::default() };
        client.configure("detect", true, rules, "").await.unwrap();
        client.register("review").await.unwrap();
        let sender = AsyncSender::connect(options.clone(), "camera").await.unwrap();
        for name in ["hang", "panic", "good"] {
            sender.send(Image::from_bytes(name.into(), name).to(["detect"])).await.unwrap();
        }
        let worker = AsyncWorker::open(options, "detect").await.unwrap();
        let mut worker = worker.with_results_to("detect", &["review".to_owned()]).await.unwrap();
        let work = async |_, bytes: Vec<u8>| match &bytes[..] {
            b"hang" => std::future::pending().await,
            b"panic" => panic!("no model"),
            _ => Ok(Some(bytes.to_ascii_uppercase())),
        };
        tokio::spawn(async move { worker.run_until_idle(Duration::from_millis(200), work).await })
            .await
            .unwrap()
            .unwrap();
        let failed = client.waiting("detect", InboxSeq(0), true).await.unwrap().images;
        let reasons: Vec<_> = failed.into_iter().map(|image| image.work.unwrap().reason).collect();
        assert!(reasons[0].contains("time for an attempt") && reasons[1].contains("no model"), "{reasons:?}");
        assert_eq!(client.peek("review", InboxSeq(1), 0).await.unwrap(), b"GOOD");
    });
}
