//! Addresses as containers and clouds have them.

use std::fs;
use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

use cluster::network::run;
use cluster::timeout::TIMEOUT;
use cluster::{Problem, problem};

use crate::hosts::{Host, Site};
use crate::images::ImageSet;
use crate::nodes::{CLIENT_PORT, Nodes, PEER_PORT, User};
use crate::slow::wait_empty;
use crate::{ScenarioContext, ensure};

const LENGTHS: [usize; 3] = [2500 << 10, 1, 70 << 10];

/// All nodes listen on 0.0.0.0, and form a cluster from a list of members.
pub fn wildcard_members(context: &ScenarioContext) -> Result<String, Problem> {
    wildcard(context, |nodes, number| nodes.start(number, &[wildcard_flags(nodes, number), nodes.members()].concat()))
}

/// All nodes listen on 0.0.0.0. The first forms a cluster alone, and the others join it.
pub fn wildcard_join(context: &ScenarioContext) -> Result<String, Problem> {
    wildcard(context, |nodes, number| {
        let mut flags = wildcard_flags(nodes, number);
        if number > 1 {
            flags.push(format!("--join={}", nodes.address(1, CLIENT_PORT)));
        }
        nodes.start(number, &flags)?;
        nodes.wait_ready().map(drop)
    })
}

fn wildcard_flags(nodes: &Nodes<'_>, number: u64) -> Vec<String> {
    vec![
        format!("--client=0.0.0.0:{CLIENT_PORT}"),
        format!("--peer=0.0.0.0:{PEER_PORT}"),
        format!("--advertise-client={}", nodes.address(number, CLIENT_PORT)),
        format!("--advertise-peer={}", nodes.address(number, PEER_PORT)),
    ]
}

fn wildcard(
    context: &ScenarioContext,
    start: fn(&mut Nodes<'_>, u64) -> Result<(), Problem>,
) -> Result<String, Problem> {
    let site = Site::first()?;
    let mut nodes = Nodes::prepare(context, &site, "east", vec![site.host()?, site.host()?, site.host()?])?;
    for number in nodes.numbers() {
        start(&mut nodes, number)?;
    }
    let mut image_set = ImageSet::new(&nodes.register_at_each("gallery")?);
    // The client learns the other addresses from the first node.
    let user = User { nodes: vec![nodes.address(1, CLIENT_PORT)], ..nodes.user(&site.host()?, "camera")? };
    image_set.send(&user, &LENGTHS)?;
    image_set.receive(&user)?;
    check_recorded(&mut nodes)?;
    wait_empty(&mut nodes, TIMEOUT)?;
    Ok(format!("{} pictures for a receiver at each node", image_set.count()))
}

/// All nodes stop while images wait, and come back at other addresses: once after SIGTERM, and once after SIGKILL.
pub fn new_addresses(context: &ScenarioContext) -> Result<String, Problem> {
    let site = Site::first()?;
    let mut nodes = Nodes::form(context, &site, "east")?;
    let mut image_set = ImageSet::new(&nodes.register_at_each("gallery")?);
    let mut user = nodes.user(&site.host()?, "camera")?;
    for end in [Nodes::stop, Nodes::kill] {
        image_set.send(&user, &LENGTHS)?;
        for number in nodes.numbers() {
            end(&mut nodes, number)?;
        }
        for host in nodes.hosts.iter_mut() {
            site.readdress(host)?;
        }
        nodes.start_all()?;
        user.nodes = vec![nodes.address(1, CLIENT_PORT)];
        image_set.send(&user, &LENGTHS)?;
        image_set.receive(&user)?;
        check_recorded(&mut nodes)?;
    }
    wait_empty(&mut nodes, TIMEOUT)?;
    Ok(format!("{} pictures for a receiver at each node, across two moves", image_set.count()))
}

/// A clone runs on a host that may bind any address, as beside keepalived. It listens on all addresses, or on the
/// original's.
pub fn nonlocal_clone(context: &ScenarioContext) -> Result<String, Problem> {
    let site = Site::first()?;
    let mut nodes = Nodes::prepare(context, &site, "east", vec![site.host()?])?;
    nodes.start_all()?;
    nodes.stop(1)?;
    let host = site.host()?;
    host.inside(|| fs::write("/proc/sys/net/ipv4/ip_nonlocal_bind", "1").map_err(problem("ip_nonlocal_bind")))?;
    let mut clones = Nodes::prepare(context, &site, "clone", vec![host])?;
    let copy = r#"for path in "$0"*/; do cp -aT --sparse=always "$path" "$1${path#"$0"}"; done"#;
    run("sh", &["-ec", copy, &nodes.path(""), &clones.path("")])?;
    nodes.start_all()?;
    for flags in [wildcard_flags(&clones, 1), nodes.members()] {
        let log = clones.path("1.log");
        _ = fs::remove_file(&log);
        clones.start(1, &flags)?;
        nodes
            .wait_for("the clone ends", TIMEOUT, |_| ensure(clones.check_alive().is_err(), || format!("{flags:?}")))?;
        let said = fs::read_to_string(&log).map_err(problem(&log))?;
        ensure(said.contains("is a clone"), || said.clone())?;
    }
    Ok("both clones end".to_owned())
}

/// The cluster tells clients the addresses at which its nodes are reached. Images alone do not show that: they also
/// get through one address.
fn check_recorded(nodes: &mut Nodes<'_>) -> Result<(), Problem> {
    nodes.wait_for("the addresses are recorded", TIMEOUT, |nodes| {
        nodes.status(1)?.ring.members().iter().try_for_each(|member| {
            let expected = nodes.address(member.node.0, CLIENT_PORT);
            ensure(member.client_address == expected, || format!("{member:?} is not at {expected}"))
        })
    })
}

/// A firewall hides the nodes from a client. It reaches one port of another host, which is forwarded to one node.
pub fn one_port(context: &ScenarioContext) -> Result<String, Problem> {
    let site = Site::first()?;
    let mut nodes = Nodes::form(context, &site, "east")?;
    let mut image_set = ImageSet::new(&nodes.register_at_each("gallery")?);
    let forwarder = site.host()?;
    let outside = site.host()?;
    for node in nodes.hosts.iter() {
        site.block(&outside, node)?;
    }
    let address = forward(&forwarder, nodes.address(1, CLIENT_PORT))?;
    let user = User { nodes: vec![address], ..nodes.user(&outside, "camera")? };
    for _ in 0..10 {
        image_set.send(&user, &LENGTHS)?;
        image_set.receive(&user)?;
    }
    wait_empty(&mut nodes, TIMEOUT)?;
    Ok(format!("{} pictures for a receiver at each node", image_set.count()))
}

/// Forwards a port of `forwarder` to `target`, as `ssh -L` does, and returns its address.
fn forward(forwarder: &Host, target: String) -> Result<String, Problem> {
    let address = format!("{}:17400", forwarder.ip);
    forwarder.inside(|| {
        let listener = TcpListener::bind(&address).map_err(problem(&address))?;
        thread::spawn(move || {
            for outer in listener.incoming().flatten() {
                // The client sees a connection that closes.
                let _ = TcpStream::connect(&target).and_then(|inner| {
                    pour(outer.try_clone()?, inner.try_clone()?)?;
                    pour(inner, outer)
                });
            }
        });
        Ok(())
    })?;
    Ok(address)
}

fn pour(mut source: TcpStream, mut target: TcpStream) -> io::Result<()> {
    target.set_nodelay(true)?;
    thread::spawn(move || {
        let _ = io::copy(&mut source, &mut target);
        let _ = target.shutdown(Shutdown::Write);
    });
    Ok(())
}
