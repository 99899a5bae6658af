//! How soon clients that wait for new images hear of one, at each node of a quiet cluster.

use heliograph::connecting::actions::Routing;
use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::ids::{CoreAddress, CoreId, InboxSeq, RequestId};

use crate::user::{SenderUser, ask_once, hello, register_as};
use crate::world::{ClientEvent, World, WorldPlan};

const NAME: &str = "watched";
const IMAGES: u64 = 30;

/// The longest time between the first node and the last one that tells of an image.
pub fn spread_us(nodes: u64, seed: u64) -> u64 {
    let mut world = World::new(WorldPlan::quiet(seed, nodes));
    while ask_once(&mut world, register_as(NAME)).is_err() {
        assert!(world.now_us < 60_000_000, "the cluster does not form");
        world.run();
    }
    let mut sender = SenderUser::new(&mut world, "camera", Routing::Home);
    pass(&mut world, &mut sender, 2_000_000);
    let connect = |node| world.connect(CoreAddress { node, core: CoreId(0) }, hello(CoreSelector::Any));
    let conns = Vec::from_iter((1..=nodes).map(proto::ids::NodeId).map(connect));
    let spread = |number: u64| {
        for &conn in &conns {
            let (request, name, after) = (RequestId(number + 1), NAME.to_owned(), InboxSeq(number));
            world.request(conn, ClientRequest::Waiting { request, name, after, is_fresh: false, wait_ms: 5000 }, None);
        }
        pass(&mut world, &mut sender, 233_000);
        sender.submit(&mut world, number + 1, &[NAME.to_owned()], 1000);
        let times_us = pass(&mut world, &mut sender, 200_000);
        assert_eq!(times_us.len(), conns.len(), "image {number}");
        times_us[times_us.len() - 1] - times_us[0]
    };
    (0..IMAGES).map(spread).max().unwrap_or(0)
}

/// Returns when lists with images came.
fn pass(world: &mut World, sender: &mut SenderUser, us: u64) -> Vec<u64> {
    let end_us = world.now_us + us;
    let mut times_us = Vec::new();
    while world.now_us < end_us {
        for client_events in world.run() {
            if matches!(&client_events, ClientEvent::Reply(_, ClientReply::Waiting { page, .. }, _) if !page.images.is_empty())
            {
                times_us.push(world.now_us);
            }
            sender.hear(world, &client_events);
        }
        sender.tick(world);
    }
    times_us
}
