use proto::capacity::NodeCapacity;
use proto::cluster_change::ClusterSettings;
use proto::ids::{InboxSeq, NodeId};
use proto::pools::{GiveBackKind, InboxAction};
use proto::record::RecordBody;
use proto::refusal::Refusal;
use proto::rules::Rules;
use proto::time::LogTime;
use proto::versions::Version;

use crate::group::state::PoolFeed as PoolFixture;
use crate::io::replies::Rejection;

fn pool(is_new: bool, images: usize) -> PoolFixture {
    let mut feed = PoolFixture::of(true, Rules::default());
    feed.apply(RecordBody::Enable { version: Version(9), is_new });
    feed.with(images)
}

fn tell(feed: &mut PoolFixture, node: u64, memory_bytes: u64) {
    feed.apply(RecordBody::Capacity(NodeCapacity {
        node: NodeId(node),
        memory_bytes,
        disk_bytes: 4 << 40,
        ..NodeCapacity::default()
    }));
}

#[test]
fn state_far_above_the_smallest_budget_opens_and_drains_but_does_not_grow() {
    let mut feed = pool(false, 500);
    tell(&mut feed, 1, 1 << 30);
    assert_eq!(feed.state.check_memory(None), Ok(()));
    tell(&mut feed, 2, 16_000);
    feed.state = feed.snapshot(|_| {});
    let Rejection { refusal, text } = feed.state.check_memory(None).unwrap_err();
    assert!(refusal == Refusal::NoSpace && text.contains("node 2"), "{text}");
    assert_eq!(feed.state.check_session("cam", false), Ok(()), "keys have their own share");
    for place in 1..=400 {
        assert!(feed.lease_at(place, 0).leased.is_some());
        assert_eq!(feed.state.check_memory(Some((feed.inbox, InboxSeq(place)))), Ok(()));
        feed.done(place);
    }
    assert_eq!(feed.state.check_memory(None), Ok(()));
}

#[test]
fn full_share_of_keys_forgets_none_and_stops_neither_images_nor_temporary_sessions() {
    let mut feed = pool(false, 0);
    tell(&mut feed, 1, 16_000);
    (2..60).for_each(|key| _ = feed.apply(RecordBody::OpenSession { sender: "cam".into(), key }));
    assert_eq!(feed.state.check_session("cam", false).unwrap_err().refusal, Refusal::NoSpace);
    assert_eq!((feed.state.check_session("cam", true), feed.state.check_memory(None)), (Ok(()), Ok(())));
    assert!((1..60).all(|key| feed.state.sessions().sender_of_key(key).is_some()));
}

#[test]
fn failures_beyond_the_budget_stop_fresh_leases_until_some_are_dropped() {
    let mut feed = pool(false, 500);
    tell(&mut feed, 1, 16_000);
    for lease in 1..=20 {
        assert_eq!(feed.lease_at(lease, 0).leased.is_some(), lease <= 8);
        feed.back(lease, GiveBackKind::Reject);
    }
    assert_eq!(feed.state.available(feed.inbox, LogTime::ZERO, 1, None), 0);
    feed.change(InboxAction::Discard { places: vec![InboxSeq(1)], is_received: false, lease: 0 });
    assert!(feed.lease_at(99, 0).leased.is_some());
}

#[test]
fn limits_follow_the_machines_only_upwards_in_a_new_cluster_and_until_they_are_set() {
    let limits = |feed: &mut PoolFixture, memory_bytes| {
        for node in 1..=3 {
            tell(feed, node, memory_bytes);
        }
        feed.state = feed.snapshot(|_| {});
        let most = feed.state.cluster.config().inbox_max;
        (most.images, most.bytes >> 40, feed.state.cluster.outbox_images_max() > 65_536)
    };
    assert_eq!(limits(&mut pool(false, 0), 1_920_000_000), (100_000, 1, false));
    let mut feed = pool(true, 0);
    assert_eq!(limits(&mut feed, 1_920_000_000), (10_000_000, 3, true));
    assert_eq!(limits(&mut feed, 1 << 20), (10_000_000, 3, true));
    feed.apply(RecordBody::Set(ClusterSettings { inbox_images_max: Some(7), ..ClusterSettings::default() }));
    assert_eq!(limits(&mut feed, 1 << 40), (7, 3, false));
}

#[test]
fn naming_the_newest_image_of_a_pool_touches_only_its_row() {
    let mut feed = pool(false, 3000);
    let changed =
        feed.change(InboxAction::Discard { places: vec![InboxSeq(3000), InboxSeq(2)], is_received: false, lease: 0 });
    assert_eq!((changed.images, changed.is_unfinished, feed.state.leases.all().len()), (2, false, 0));
    assert!(feed.lease_at(9, 3).leased.is_some() && feed.state.leases.all().len() == 1);
    assert_eq!([1, 2].map(|lease| feed.lease_at(lease, 0).leased.unwrap().seq.0), [1, 4]);
}

#[test]
fn sessions_expire_in_bounded_steps_the_least_recent_first() {
    let mut feed = pool(false, 0);
    (2..=3000).for_each(|key| _ = feed.apply(RecordBody::OpenSession { sender: "cam".into(), key }));
    feed.tidy_after(10);
    let mut feed = feed.with(1);
    for left in [952, 1, 1] {
        feed.apply(RecordBody::ExpireSessions { idle_since_ms: 1005 });
        assert_eq!(feed.state.counts().1, left);
    }
    assert!(feed.state.sessions().sender_of_key(1).is_some());
}
