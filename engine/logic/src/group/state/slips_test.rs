use proto::description::{Description, Details};
use proto::ids::{
    Address, ClusterId, CoreId, Fingerprint, Holder, ImageId, Incarnation, LogIndex, NodeId, Sequence, SessionId,
};
use proto::record::{Record, RecordBody};
use proto::ring::Member;

use super::super::{Outcome, Rebuild};
use super::*;

#[derive(Default)]
struct Feed {
    state: State,
    now_ms: u64,
}

impl Feed {
    fn new() -> Feed {
        let (mut feed, members) = (Feed::default(), vec![Member::new(NodeId(1))]);
        feed.apply(RecordBody::Genesis { cluster: ClusterId(1), members, copies: 1, image_bytes_max: 1 << 20 });
        feed.apply(RecordBody::Register { name: "pool".to_owned(), seal: String::new() });
        feed
    }

    fn apply(&mut self, body: RecordBody) -> Outcome {
        self.state.apply(LogIndex(self.state.applied().0 + 1), &Record { time_ms: self.now_ms, behind_s: 0, body })
    }

    /// Whether it is accepted. Each has a session of its own, as at another gateway.
    fn put(&mut self, sender: &str, path: &str, checksum: u64) -> bool {
        let session = SessionId(self.state.applied().0 + 1);
        self.apply(RecordBody::OpenSession { sender: sender.to_owned(), key: session.0.into() });
        let details = Details::default().with_path(path).unwrap().with_etag(&format!("{checksum:x}")).unwrap();
        let address = Address { node: NodeId(1), core: CoreId(0) };
        let outcome = self.apply(RecordBody::Ready(Ready {
            image: ImageId { session, sequence: Sequence(1) },
            low_water: Sequence(1),
            fingerprint: Fingerprint { length: 10, checksum },
            description: Description::new("", details).unwrap(),
            receivers: vec![InboxId(2)],
            holders: vec![Holder { address, incarnation: Incarnation(1) }],
            origin: None,
            after: None,
            input: None,
        }));
        assert_eq!(self.state.next_of(session), Some(Sequence(2)), "it is decided");
        outcome.accepted().is_some()
    }

    fn place(&self, path: &str) -> Option<u64> {
        self.state.slip("camera", "pool", path).unwrap().map(|slip| slip.place.0)
    }
}

#[test]
fn only_the_same_image_of_the_same_sender_under_the_same_path_is_a_repetition() {
    let mut feed = Feed::new();
    assert!(feed.put("camera", "a", 1) && !feed.put("camera", "a", 1));
    assert!(feed.put("other", "a", 1) && feed.put("camera", "b", 1));
    assert!(feed.put("camera", "a", 2) && feed.put("camera", "a", 1));
    assert_eq!((feed.place("a"), feed.place("c")), (Some(5), None));
    assert_eq!(feed.state.slip("camera", "nobody", "a"), Err(Refusal::UnknownReceiver));
}

#[test]
fn slip_outlasts_the_time_for_repetitions_and_then_leaves_nothing() {
    let mut feed = Feed::new();
    assert!(feed.put("camera", "a", 1) && feed.put("camera", "b", 1));
    feed.now_ms = REPEAT_MS - 1;
    assert!(!feed.put("camera", "a", 1));
    feed.now_ms = REPEAT_MS;
    assert!(feed.put("camera", "a", 1));
    assert_eq!((feed.place("a"), feed.place("b")), (Some(3), Some(2)));
    feed.now_ms = REPEAT_MS + SLIP_MS;
    feed.apply(RecordBody::Probe { payload: Vec::new() });
    assert!(feed.state.slips.items.is_empty() && feed.state.slips.times.is_empty());
}

#[test]
fn snapshot_has_the_slips_as_they_were_when_it_began() {
    let mut feed = Feed::new();
    assert!(feed.put("camera", "a", 1) && feed.put("camera", "b", 1));
    let (digest, mut rebuild) = (feed.state.digest(), Rebuild::new(feed.state.applied()));
    feed.state.freeze();
    feed.now_ms = SLIP_MS;
    assert!(feed.put("camera", "a", 2) && feed.put("camera", "c", 1));
    std::iter::from_fn(|| feed.state.take_piece()).for_each(|piece| rebuild.add(piece).unwrap());
    let mut restored = Feed { state: rebuild.finish().unwrap(), now_ms: 1 };
    assert_eq!(restored.state.digest(), digest);
    assert!(!restored.put("camera", "a", 1) && !restored.put("camera", "b", 1) && restored.put("camera", "c", 1));
}
