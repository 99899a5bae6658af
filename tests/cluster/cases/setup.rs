//! What the cases share: a cluster of this build's `helio`, commands against it, and senders.

use std::sync::Arc;

pub use cluster::wait::TIMEOUT;
use cluster::{Cluster, Ledger, Problem, Setup, Shape};
pub use cluster::{Ran, run};
use heliograph::{Image, MemorySource, PendingImage, Receipt, SendError, Sender};
use proto::versions::Version;

/// The executable under test.
pub const HELIO: &str = env!("CARGO_BIN_EXE_helio");

/// Whether the long forms were asked for.
pub fn is_full() -> bool {
    std::env::var_os("HELIO_FULL").is_some()
}

/// The shape of this run.
pub fn shape() -> Shape {
    Shape::from_environment().unwrap()
}

/// A setup with that shape. A test pins a dimension with `Setup { drives: 1, ..shaped() }`, and says why.
pub fn shaped() -> Setup {
    Setup::shaped(HELIO)
}

/// A cluster of that shape, ready.
pub fn cluster() -> Cluster {
    cluster_with(&[])
}

/// The same with further lines in each node's configuration.
pub fn cluster_with(settings: &[&str]) -> Cluster {
    start(shaped(), settings)
}

/// Several clusters, which divide the shape's cores: an ordinary user's locked memory has no space for more.
pub fn clusters<const COUNT: usize>() -> [Cluster; COUNT] {
    std::array::from_fn(|position| {
        let cores = (shaped().cores + position as u16) / COUNT as u16;
        start(Setup { cores: cores.max(1), ..shaped() }, &[])
    })
}

/// For a test that loses a node, or compares nodes with each other.
pub fn three_nodes() -> Cluster {
    three_nodes_with(&[])
}

/// The same with further lines in each node's configuration.
pub fn three_nodes_with(settings: &[&str]) -> Cluster {
    start(Setup { nodes: 3, ..shaped() }, settings)
}

/// For a test that needs a node without peers; the caller says why.
pub fn one_node() -> Cluster {
    start(Setup { nodes: 1, ..shaped() }, &[])
}

/// Starts a cluster with further lines in each node's configuration, and waits until it is ready.
pub fn start(mut setup: Setup, settings: &[&str]) -> Cluster {
    setup.settings.extend(settings.iter().map(|line| (*line).to_owned()));
    let mut cluster = Cluster::start(setup).unwrap();
    // Until then the nodes write reports of their versions, so the log of an idle cluster grows.
    for number in cluster.numbers() {
        wait_enabled(&mut cluster, number);
    }
    cluster
}

/// Waits until a node knows that this build's version is enabled.
pub fn wait_enabled(cluster: &mut Cluster, number: u64) {
    cluster.until_status(number, "the version is enabled", |status| status.enabled == Version::CURRENT);
}

/// Registers the names.
pub fn register(cluster: &Cluster, names: &[&str]) {
    let mut client = cluster.client();
    for name in names {
        client.register(name).unwrap();
    }
}

/// The names as a sender wants them.
pub fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// An image handed over, with its number in the ledger.
pub struct InFlight {
    pub number: usize,
    pub pending: PendingImage,
}

/// Hands an image of `length` bytes over; its name determines its content.
pub fn hand_over(sender: &Sender, ledger: &mut Ledger, name: &str, receivers: &[&str], length: usize) -> InFlight {
    let seed = name.bytes().fold(7, |seed: u64, byte| seed.wrapping_mul(131).wrapping_add(u64::from(byte)));
    let bytes = cluster::ledger::bytes_of(seed, length);
    let receivers = names(receivers);
    let number = ledger.begin(name, &receivers, bytes.clone());
    let pending = sender.start(Image::new(Arc::new(MemorySource(bytes))).named(name).to(&receivers)).unwrap();
    InFlight { number, pending }
}

/// Waits for an image and notes it.
pub fn settle(in_flight: InFlight, ledger: &mut Ledger) -> Result<Receipt, SendError> {
    let receipt = in_flight.pending.wait()?;
    ledger.accepted(in_flight.number);
    Ok(receipt)
}

/// Hands an image over and waits until it is accepted.
pub fn send(sender: &Sender, ledger: &mut Ledger, name: &str, receivers: &[&str], length: usize) -> Receipt {
    let in_flight = hand_over(sender, ledger, name, receivers, length);
    settle(in_flight, ledger).unwrap()
}

/// Sends `count` images to `gallery`, each in a session of its own.
pub fn send_many(cluster: &Cluster, ledger: &mut Ledger, stem: &str, count: usize, length: usize) {
    for image in 0..count {
        send(&cluster.camera(heliograph::Routing::Any), ledger, &format!("{stem}-{image}"), &["gallery"], length);
    }
}

/// Receives all images that are due for `receiver`, and checks them.
pub fn receive_and_check(cluster: &Cluster, ledger: &Ledger, receiver: &str) {
    let options = cluster.options(heliograph::Routing::Any, TIMEOUT);
    let received = cluster::ledger::receive_some(options, receiver, ledger.due(receiver), TIMEOUT).unwrap();
    ledger.check(receiver, &received).unwrap();
}

/// Runs `helio` with these arguments; `nodes` is passed in the environment. It has the key for the nodes that it asks.
pub fn helio(nodes: &str, arguments: &[&str]) -> Ran {
    let named = arguments.iter().skip_while(|word| **word != "--nodes").nth(1);
    let mut command = cluster::command_at(HELIO, named.unwrap_or(&nodes));
    command.args(arguments).env("HELIO_NODES", nodes);
    run(command)
}

/// The same for arguments that are separated by blanks.
pub fn helio_words(nodes: &str, words: &str) -> Ran {
    helio(nodes, &words.split(' ').collect::<Vec<_>>())
}

/// The last words of `helio link add NAME`: the address of `target`, and a key for it if it asks for one.
pub fn link_words(target: &Cluster) -> String {
    let address = &target.address(1).client;
    match target.client_key("linked", &["--link"]).unwrap() {
        Some(key) => format!("{address} --access {}", key.display()),
        None => address.clone(),
    }
}

/// Waits until every node has applied everything committed. After that an idle cluster writes nothing more.
pub fn wait_settled(cluster: &mut Cluster) {
    let settled = |cluster: &mut Cluster| {
        let statuses =
            cluster.numbers().into_iter().map(|number| cluster.status(number)).collect::<Result<Vec<_>, _>>()?;
        let committed: Vec<u64> = statuses.iter().map(|status| status.committed.0).collect();
        let is_idle = statuses.iter().all(|status| status.applied.0 == committed[0]);
        if is_idle && committed.iter().all(|other| *other == committed[0]) {
            return Ok(());
        }
        Err(Problem(format!("committed {committed:?}")))
    };
    cluster.wait_for("the logs are equal", TIMEOUT, settled).unwrap();
}
