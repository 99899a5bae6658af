//! `helio demo --clusters 2`: two clusters, photographs from one to the other, and a leader killed on each side.

use std::sync::Arc;
use std::time::{Duration, Instant};

use admin::text::numbers::counted;
use heliograph::{Client, Image, MemorySource, PendingImage, Routing, Sender, find_link};
use local::{Ledger, LocalCluster, Problem};
use proto::links::LinkAction;
use serde_json::json;

use super::arguments::{DemoArguments, SENDER, TIMEOUT};
use super::images::Photograph;

/// The receiver in the other cluster, and the one in the sender's own.
const GALLERY: &str = "gallery";
const ARCHIVE: &str = "archive";

/// Sends every photograph from `west` to both receivers, while the leader of each cluster is killed and started again.
pub fn run(
    arguments: &DemoArguments,
    photographs: &[Photograph],
    west: &mut LocalCluster,
    east: &mut LocalCluster,
) -> Result<(), Problem> {
    let start = Instant::now();
    for (name, cluster) in [("west", &mut *west), ("east", &mut *east)] {
        note!("starting the three nodes of {name} in {}", cluster.folder().display());
        cluster.start_all()?;
        cluster.wait_ready(local::readiness::READY_TIMEOUT)?;
    }
    client_of(east)?.register(GALLERY).map_err(local::problem("registering in east"))?;
    let mut client = client_of(west)?;
    let address = east.address(1).to_owned();
    let link = find_link("east", &address, "", TIMEOUT).map_err(local::problem("asking east"))?;
    client.change_link(LinkAction::Add, link).map_err(local::problem("linking east"))?;
    let receivers = [format!("{GALLERY}@east"), ARCHIVE.to_owned()];
    for name in &receivers {
        client.register(name).map_err(local::problem(format!("registering {name}")))?;
    }
    note!("west is linked to east at {address}, and knows {} and {}", receivers[0], receivers[1]);

    let sender = Sender::connect(west.options(Routing::Any, TIMEOUT * 2), SENDER);
    let sender = sender.map_err(local::problem("a sender"))?;
    let mut ledger = Ledger::new();
    let mut in_flight: Vec<(usize, PendingImage)> = Vec::new();
    let half = photographs.len().div_ceil(2);
    let mut submit = |photographs: &[Photograph], in_flight: &mut Vec<(usize, PendingImage)>| {
        for Photograph { name, bytes } in photographs {
            let number = ledger.begin(name, &[GALLERY.to_owned(), ARCHIVE.to_owned()], bytes.clone());
            let pending = sender.start(Image::new(Arc::new(MemorySource(bytes.clone()))).named(name).to(&receivers));
            in_flight.push((number, pending.map_err(local::problem(format!("sending {name}")))?));
        }
        Ok::<(), Problem>(())
    };
    submit(&photographs[..half], &mut in_flight)?;
    let mut killed = Vec::new();
    for (name, cluster) in [("west", &mut *west), ("east", &mut *east)] {
        let leader = cluster.wait_leader(TIMEOUT)?.0;
        cluster.kill(leader)?;
        note!("killed n{leader} of {name}, its leader, with {} on the way", counted(in_flight.len() as u64, "image"));
        killed.push((name, leader));
    }
    submit(&photographs[half..], &mut in_flight)?;
    for (number, pending) in in_flight {
        pending.wait().map_err(local::problem("an image was not accepted"))?;
        ledger.accepted(number);
    }
    note!("west has accepted all; starting the killed nodes again");
    west.start_node(killed[0].1)?;
    east.start_node(killed[1].1)?;
    for (name, cluster) in [(ARCHIVE, &*west), (GALLERY, &*east)] {
        let received = local::receive(cluster.options(Routing::Any, TIMEOUT), name, photographs.len(), TIMEOUT * 2)?;
        ledger.check(name, &received)?;
    }
    print_result(arguments, photographs, &killed, start.elapsed());
    Ok(())
}

fn client_of(cluster: &LocalCluster) -> Result<Client, Problem> {
    Client::new(cluster.options(Routing::Any, TIMEOUT)).map_err(local::problem("client"))
}

fn print_result(arguments: &DemoArguments, photographs: &[Photograph], killed: &[(&str, u64)], elapsed: Duration) {
    let seconds = elapsed.as_secs_f64();
    if arguments.json {
        let leaders: Vec<u64> = killed.iter().map(|(_, leader)| *leader).collect();
        say!(
            "{}",
            json!({ "images": photographs.len(), "receivers": [GALLERY, ARCHIVE], "exactly_once": true,
                "leaders_killed": leaders, "seconds": seconds })
        );
        return;
    }
    let bytes: u64 = photographs.iter().map(|photograph| photograph.bytes.len() as u64).sum();
    say!(
        "{}, {}, arrived exactly once, intact and in order, in west and over the link in east; the leader of each cluster was \
         killed on the way; {seconds:.1} s in all",
        counted(photographs.len() as u64, "image"),
        counted(bytes, "byte"),
    );
}
