//! The library beside a stray cluster that was made with the same key files. `tests/replacement` has the commands.

mod replaced;

use std::time::Duration;

use cluster::{Cluster, Setup};
use heliograph::{Client, ClientError, Image, Inbox, Options, Routing, SendError, Sender, SharedConnection};
use proto::ids::ClusterId;
use proto::refusal::Refusal;

use crate::setup::{TIMEOUT, shaped, start};

struct Fixture {
    stray: Cluster,
    real: Cluster,
    /// Clients begin at the stray one.
    options: Options,
}

/// One node each, so that one address decides.
fn fixture() -> Fixture {
    let real = start(Setup { nodes: 1, cores: 2, ..shaped() }, &[]);
    let keys = real.key_file("admin.pem").map(|file| file.parent().unwrap().to_owned());
    let stray = start(Setup { nodes: 1, cores: 1, keys, ..shaped() }, &[]);
    let nodes = [stray.client_addresses(), real.client_addresses()].concat();
    let options = Options { nodes, ..real.options(Routing::Any, TIMEOUT) };
    Fixture { stray, real, options }
}

fn id(cluster: &Cluster) -> ClusterId {
    cluster.status(1).unwrap().cluster
}

fn image(to: &str) -> Image {
    Image::from_bytes(vec![7; 100], "a.jpg").to([to])
}

fn is_unknown<T>(outcome: Result<T, SendError>) -> bool {
    matches!(outcome, Err(SendError::Refused { refusal: Refusal::UnknownReceiver, .. }))
}

#[test]
fn new_clients_move_to_the_cluster_that_knows_their_receiver() {
    let Fixture { stray: _stray, real, options } = fixture();
    real.client().register("gallery").unwrap();
    let sender = Sender::connect(options.clone(), "camera").unwrap();
    let receipt = sender.send(image("gallery").idempotency_key("first")).unwrap();
    assert_eq!(sender.cluster(), id(&real));
    assert_eq!(sender.send(image("gallery")).unwrap().image.session, sender.session());

    let mut client = Client::new(options.clone()).unwrap();
    assert_eq!(client.inbox("gallery").unwrap().images, 2);
    assert_eq!(client.cluster(), id(&real));

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let shared = SharedConnection::new(options.clone()).unwrap();
        assert_eq!(shared.client().inbox("gallery").await.unwrap().images, 2);
        assert_eq!(shared.client().status().await.unwrap().cluster, id(&real));
    });

    let mut inbox = Inbox::open(options, "gallery").unwrap();
    assert_eq!(inbox.receive(TIMEOUT).unwrap().unwrap().head.image, receipt.image);
    assert_eq!(inbox.cluster(), id(&real));
}

#[test]
fn clients_with_a_success_or_an_id_of_their_cluster_never_move() {
    let Fixture { stray, real, options } = fixture();
    real.client().register("gallery").unwrap();
    stray.client().register("trial").unwrap();
    let connect = || Sender::connect(options.clone(), "camera").unwrap();
    let senders = [connect(), connect(), connect()];
    senders[0].send(image("trial")).unwrap();
    assert_eq!(senders[1].cluster(), id(&stray));
    senders[2].open_key("key").unwrap().wait().unwrap();
    assert!(senders.iter().all(|sender| is_unknown(sender.send(image("gallery")))));

    let mut client = Client::new(options).unwrap();
    client.status().unwrap();
    assert!(matches!(client.inbox("gallery"), Err(ClientError::Refused { refusal: Refusal::UnknownReceiver, .. })));
    assert_eq!(real.waiting("gallery"), 0);
}

#[test]
fn clients_that_began_during_an_outage_find_their_cluster_later_even_if_the_stray_one_is_gone() {
    let Fixture { mut stray, mut real, options } = fixture();
    real.client().register("gallery").unwrap();
    real.stop(1).unwrap();
    let options = Options { deadline: Some(Duration::from_secs(5)), ..options };
    let senders = [(); 2].map(|()| Sender::connect(options.clone(), "camera").unwrap());
    assert!(senders.iter().all(|sender| is_unknown(sender.send(image("gallery").idempotency_key("key")))));
    let mut client = Client::new(options).unwrap();
    client.inbox("gallery").unwrap_err();

    real.bring_up(1, &[]);
    cluster::wait::eventually(|| senders[0].send(image("gallery"))).unwrap();
    stray.stop(1).unwrap();
    cluster::wait::eventually(|| senders[1].send(image("gallery"))).unwrap();
    assert_eq!(client.inbox("gallery").unwrap().images, 2);
}
