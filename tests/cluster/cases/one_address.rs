//! Clients that reach the cluster at one address only. Those that its nodes name for themselves never answer.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, iter, thread};

use cluster::address::{free_ports, own_address};
use cluster::{Cluster, Ledger, NodeProcess, Setup};
use heliograph::{Inbox, KeySource, Options, Routing, Sender};
use proto::client::{ClientRequest, CoreSelector};
use proto::codec::{Encoder, encode_client_request};
use proto::ids::{ClusterId, NodeId};
use proto::limits::PROTOCOL_VERSION_MIN;

use crate::setup::{HELIO, TIMEOUT, cluster, helio, helio_words, link_words, register, send, shaped};

/// Passes each connection to the next of its targets, until it is dropped.
struct Balancer {
    address: SocketAddr,
    is_over: Arc<AtomicBool>,
}

impl Balancer {
    fn new(targets: Vec<String>) -> Balancer {
        let listener = TcpListener::bind((own_address(), 0)).unwrap();
        let balancer = Balancer { address: listener.local_addr().unwrap(), is_over: Arc::default() };
        let is_over = Arc::clone(&balancer.is_over);
        thread::spawn(move || {
            let clients = listener.incoming().flatten().take_while(|_| !is_over.load(Ordering::Acquire));
            for (client, target) in clients.zip(targets.iter().cycle()) {
                let Ok(node) = TcpStream::connect(target) else { continue };
                for (mut from, mut to) in [(client.try_clone().unwrap(), node.try_clone().unwrap()), (node, client)] {
                    thread::spawn(move || {
                        let _ = to.set_nodelay(true).and_then(|()| io::copy(&mut from, &mut to));
                        let _ = to.shutdown(Shutdown::Write);
                    });
                }
            }
        });
        balancer
    }
}

impl Drop for Balancer {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Release);
        let _ = TcpStream::connect(self.address);
    }
}

/// Three nodes, and one way to them.
struct Hidden {
    cluster: Cluster,
    holes: Vec<TcpListener>, // what the nodes advertise; nobody serves these
    way: Balancer,
}

impl Hidden {
    /// The way leads to the nodes in `reached`.
    fn start(setup: Setup, reached: &[u64]) -> Hidden {
        let mut cluster = Cluster::prepare(Setup { nodes: 3, ..setup }).unwrap();
        let holes: Vec<TcpListener> = (0..3).map(|_| TcpListener::bind((own_address(), 0)).unwrap()).collect();
        for (hole, number) in holes.iter().zip(1..) {
            hole.set_nonblocking(true).unwrap();
            cluster.start_node_with(number, &["--advertise-client", &hole.local_addr().unwrap().to_string()]).unwrap();
        }
        cluster.wait_ready(TIMEOUT).unwrap();
        // A new cluster begins with the addresses in `members`, at which the nodes can be reached.
        let advertised: Vec<String> = holes.iter().map(|hole| hole.local_addr().unwrap().to_string()).collect();
        cluster.until_all("all nodes know the advertised addresses", |status| {
            status.ring.members().iter().all(|member| advertised.contains(&member.client_address))
        });
        let way = Balancer::new(reached.iter().map(|&number| cluster.address(number).client.clone()).collect());
        cluster.serve_at(&way.address.to_string());
        Hidden { cluster, holes, way }
    }

    fn options(&self) -> Options {
        Options { nodes: vec![self.way.address.to_string()], ..self.cluster.options(Routing::Home, TIMEOUT) }
    }

    /// Registers a receiver for each node, with its home there.
    fn receivers(&self) -> [String; 3] {
        let ring = self.cluster.status(1).unwrap().ring;
        let of = |node| (0..).map(|i| format!("r{i}")).find(|name| ring.home(name).unwrap().node == NodeId(node));
        let names = [1, 2, 3].map(|node| of(node).unwrap());
        register(&self.cluster, &names.each_ref().map(String::as_str));
        names
    }

    /// How often the advertised addresses were dialled since the last call.
    fn dials(&self) -> usize {
        self.holes.iter().map(|hole| iter::from_fn(|| hole.accept().ok()).count()).sum()
    }

    /// Each receiver gets more bytes than its credit, and no session tries more than one address in vain.
    fn check_sending_and_receiving(&self, names: &[String; 3]) {
        let sender = Sender::connect(self.options(), "camera").unwrap();
        let mut ledger = Ledger::default();
        for (number, name) in names.iter().cycle().take(9).enumerate() {
            send(&sender, &mut ledger, &format!("{number}.png"), &[name], [100, 9_000_000, 70_000][number / 3]);
        }
        assert_eq!(self.dials(), 1);
        for name in names {
            ledger.check(name, &cluster::receive(self.options(), name, 3, TIMEOUT).unwrap()).unwrap();
        }
        assert!(self.dials() <= names.len());
    }
}

/// Takes the next image, and returns its name.
fn take(inbox: &mut Inbox) -> String {
    let head = inbox.receive(TIMEOUT).unwrap().expect("an image").head;
    inbox.acknowledge(head.seq).unwrap();
    head.name
}

#[test]
fn receiver_behind_a_tunnel_is_served_by_its_home_wherever_that_is() {
    let mut hidden = Hidden::start(shaped(), &[1]);
    let names = hidden.receivers();
    hidden.check_sending_and_receiving(&names);
    let sender = Sender::connect(hidden.options(), "camera").unwrap();
    let mut ledger = Ledger::default();
    let name = names[1].as_str();

    // One receiver at a time, whether it is passed on or not.
    let mut passed = Inbox::open(hidden.options(), name).unwrap();
    let direct = Inbox::open(hidden.cluster.options_of(2, TIMEOUT), name).unwrap();
    let error = passed.receive(TIMEOUT).map(drop).unwrap_err().to_string();
    assert!(error.contains("a newer receiver"), "{error}");
    drop(direct);

    let mut inbox = Inbox::open(hidden.options(), name).unwrap();
    send(&sender, &mut ledger, "first", &[name], 100);
    assert_eq!(take(&mut inbox), "first");
    // Like a machine without power, it closes no connection.
    hidden.cluster.process(2).pause().unwrap();
    send(&sender, &mut ledger, "away", &[name], 100);
    assert_eq!(take(&mut inbox), "away");
    hidden.cluster.process(2).resume().unwrap();
    hidden.cluster.wait_ready(TIMEOUT).unwrap();
    send(&sender, &mut ledger, "back", &[name], 100);
    assert_eq!(take(&mut inbox), "back");
}

#[test]
fn commands_gateway_and_link_work_through_one_address() {
    let hidden = Hidden::start(shaped(), &[1]);
    let name = &hidden.receivers()[2];
    let way = hidden.way.address.to_string();
    let folder = hidden.cluster.folder();
    let picture = folder.join("a.png");
    let out = folder.join("out");
    fs::write(&picture, b"a picture").unwrap();
    let picture = picture.to_str().unwrap();
    let status = helio(&way, &["status", "--timeout", "2"]).ok().stdout;
    assert!(status.contains("n2 counts as up, but is not reached") && !status.contains("no majority"), "{status}");

    let start = |arguments: &[&str]| {
        let log = folder.join(format!("{}.log", arguments[0]));
        NodeProcess::start(cluster::command_at(HELIO, &way).args(arguments), &log).unwrap()
    };
    let _inbox = start(&["inbox", name, "--follow", "--out", out.to_str().unwrap()]);
    helio(&way, &["send", picture, "--to", name, "--wait", "received"]).ok();

    let ip = own_address();
    let http = SocketAddr::new(ip, free_ports(ip, 1).unwrap()[0]);
    let _gateway = start(&["gateway", "--http", &http.to_string()]);
    hidden.cluster.authorize(http).unwrap();
    let mut west = cluster();
    west.wait_for("the gateway listens", TIMEOUT, |_| cluster::http::ask(http, "GET /livez", &[], b"")).unwrap();
    let ask = |line: &str, body: &[u8]| cluster::http::ask(http, line, &[], body).unwrap();
    assert_eq!(ask("GET /readyz", b"").status, 200);
    assert!(ask("PUT /v1/inboxes/web", b"").status < 300);
    assert_eq!(ask("POST /v1/images?from=camera&to=web&name=b.png", b"by HTTP").status, 201);
    assert_eq!(ask("GET /v1/inboxes/web/1", b"").body, b"by HTTP");

    let nodes = &west.address(1).client;
    let remote = format!("{name}@east");
    let target = link_words(&hidden.cluster).replace(&hidden.cluster.address(1).client, &way);
    helio_words(nodes, &format!("link add east {target}")).ok();
    helio(nodes, &["register", &remote]).ok();
    helio(nodes, &["send", picture, "--to", &remote]).ok();
    let arrived = |_: &mut Cluster| {
        let files = fs::read_dir(&out).unwrap().flatten().map(|file| file.file_name().into_string().unwrap());
        let count = files.filter(|file| !file.starts_with('.') && file.ends_with("a.png")).count();
        if count == 2 { Ok(()) } else { Err(cluster::Problem(format!("{count} pictures"))) }
    };
    west.wait_for("the picture has crossed the link", TIMEOUT, arrived).unwrap();
}

#[test]
fn client_behind_a_balancer_keeps_exactly_the_rights_of_its_key() {
    let hidden = Hidden::start(Setup { makes_keys: true, ..shaped() }, &[1, 2, 3]);
    let names = hidden.receivers();
    hidden.check_sending_and_receiving(&names);

    let file = hidden.cluster.client_key(&names[1], &[]).unwrap().unwrap();
    // Node 1 is the home of neither name.
    let options = Options { key: Some(KeySource::File(file)), ..hidden.cluster.options_of(1, TIMEOUT) };
    let error = Inbox::open(options.clone(), &names[2]).map(drop).unwrap_err().to_string();
    assert!(error.contains("may not receive"), "{error}");
    let mut inbox = Inbox::open(options, &names[1]).unwrap();
    helio(&hidden.cluster.address(1).client, &["keys", "revoke", &names[1]]).ok();
    let error = inbox.receive(TIMEOUT).map(drop).unwrap_err().to_string();
    assert!(error.contains("revoked"), "{error}");

    // Only a node can vouch for an administrator.
    let credentials = [&b"pass"[..], &2u64.to_le_bytes(), &[2], &[0; 32]].concat();
    let version_min = PROTOCOL_VERSION_MIN;
    let version_max = PROTOCOL_VERSION_MIN;
    let cluster = ClusterId::UNKNOWN;
    let hello = ClientRequest::Hello { version_min, version_max, cluster, target: CoreSelector::Any, credentials };
    let mut bytes = Vec::new();
    encode_client_request(&mut Encoder::new(), &hello, 0, &mut bytes);
    let mut stream = TcpStream::connect(&hidden.cluster.address(1).peer).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(&bytes).unwrap();
    assert_eq!(stream.read(&mut [0]).unwrap(), 0, "the connection is closed without an answer");
}
