//! How soon clients that wait for new images hear of one, at each node of a quiet cluster.

use std::time::Duration;

use heliograph::connecting::actions::Routing;
use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::ids::{CoreAddress, CoreId, InboxSeq, RequestId};
use proto::time::Timestamp;

use crate::users::transfers::{SenderUser, ask_once, hello, register_as};
use crate::world::{ClientEvent, World, WorldPlan};

const NAME: &str = "watched";
const IMAGES: u64 = 30;

/// The longest time between the first node and the last one that tells of an image.
pub fn spread(nodes: u64, seed: u64) -> Duration {
    let mut world = World::new(WorldPlan::quiet(seed, nodes));
    while ask_once(&mut world, register_as(NAME)).is_err() {
        assert!(world.now < Timestamp::ZERO + Duration::from_secs(60), "the cluster does not form");
        world.run();
    }
    let mut sender = SenderUser::new(&mut world, "camera", Routing::Home);
    pass(&mut world, &mut sender, Duration::from_secs(2));
    let connect = |node| world.connect(CoreAddress { node, core: CoreId(0) }, hello(CoreSelector::Any));
    let conns = Vec::from_iter((1..=nodes).map(proto::ids::NodeId).map(connect));
    let spread = |number: u64| {
        for &conn in &conns {
            let request = RequestId(number + 1);
            let name = NAME.to_owned();
            let after = InboxSeq(number);
            world.request(conn, ClientRequest::Waiting { request, name, after, is_fresh: false, wait_ms: 5000 }, None);
        }
        pass(&mut world, &mut sender, Duration::from_millis(233));
        sender.submit(&mut world, number + 1, &[NAME.to_owned()], 1000);
        let times = pass(&mut world, &mut sender, Duration::from_millis(200));
        assert_eq!(times.len(), conns.len(), "image {number}");
        times[times.len() - 1] - times[0]
    };
    (0..IMAGES).map(spread).max().unwrap_or_default()
}

/// Returns when lists with images came.
fn pass(world: &mut World, sender: &mut SenderUser, duration: Duration) -> Vec<Timestamp> {
    let end = world.now + duration;
    let mut times = Vec::new();
    while world.now < end {
        for event in world.run() {
            if matches!(&event, ClientEvent::Reply(_, ClientReply::Waiting { page, .. }, _) if !page.images.is_empty())
            {
                times.push(world.now);
            }
            sender.hear(world, &event);
        }
        sender.tick(world);
    }
    times
}
