use proto::dedup::WITHDRAWAL_LEASE;
use proto::description::{Description, Details};
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, Incarnation, LogIndex, NodeId, Sequence, SessionId,
};
use proto::pools::{InboxAction, InboxChange};
use proto::record::{Ready, Record, RecordBody};
use proto::refusal::Refusal;
use proto::ring::Member;
use proto::rules::Rules;
use proto::versions::Version;

use super::*;
use crate::group::state::{ApplyOutcome, State, StateBuilder};

#[derive(Default)]
struct UploadFixture {
    state: State,
    now_ms: u64,
    behind_s: i32,
}

impl UploadFixture {
    fn new() -> UploadFixture {
        let mut feed = UploadFixture::default();
        let members = vec![Member::new(NodeId(1))];
        feed.apply(RecordBody::Genesis {
            cluster: ClusterId(1),
            members,
            copies: 1,
            image_bytes_max: 1 << 20,
            is_new: false,
        });
        feed.apply(RecordBody::Register { name: "pool".to_owned(), seal: String::new() });
        feed
    }

    fn pool_at(version: Version) -> UploadFixture {
        let mut feed = UploadFixture::default();
        let members = vec![Member::new(NodeId(1))];
        feed.apply(RecordBody::Genesis {
            cluster: ClusterId(1),
            members,
            copies: 1,
            image_bytes_max: 1 << 20,
            is_new: false,
        });
        feed.state.cluster.pretend_enabled(version);
        feed.change(
            InboxId(0),
            InboxAction::Configure {
                is_pool: true,
                rules: Rules::default(),
                seal: String::new(),
                order_by: String::new(),
            },
        );
        feed
    }

    fn change(&mut self, inbox: InboxId, body: InboxAction) {
        self.apply(RecordBody::ChangeInbox(InboxChange { name: "pool".to_owned(), inbox, body }, None));
    }

    /// Returns how many images are left.
    fn discard(&mut self, place: u64, lease: u64) -> u64 {
        self.change(InboxId(2), InboxAction::Discard { places: vec![InboxSeq(place)], is_received: true, lease });
        self.state.inboxes.at(InboxId(2)).images
    }

    fn apply(&mut self, body: RecordBody) -> ApplyOutcome {
        self.state.apply(
            LogIndex(self.state.applied().0 + 1),
            &Record { time_ms: self.now_ms, behind_s: self.behind_s, body, by: None },
        )
    }

    /// Whether it is accepted. Each has a session of its own, as at another gateway.
    fn put(&mut self, sender: &str, path: &str, checksum: u64) -> bool {
        self.put_with(sender, Details::default().with_path(path).unwrap(), checksum)
    }

    /// A file with a time and one label, under the path `a`.
    fn put_file(&mut self, checksum: u64, label: &str) -> bool {
        let details = Details::default().with_path("a").unwrap().with_modified_ns(1);
        self.put_with("camera", details.with_label_text(label).unwrap(), checksum)
    }

    fn put_with(&mut self, sender: &str, details: Details, checksum: u64) -> bool {
        let session = SessionId(self.state.applied().0 + 1);
        self.apply(RecordBody::OpenSession { sender: sender.to_owned(), key: session.0.into() });
        let details = details.with_etag(&format!("{checksum:x}")).unwrap();
        let address = CoreAddress { node: NodeId(1), core: CoreId(0) };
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
            routed: None,
            output: None,
            worker: 0,
        }));
        assert_eq!(self.state.sessions().next_of(session), Some(Sequence(2)), "it is decided");
        outcome.accepted().is_some()
    }

    fn place(&self, path: &str) -> Option<u64> {
        self.state.dedup_record("camera", "pool", path).unwrap().map(|dedup_record| dedup_record.place.0)
    }
}

#[test]
fn only_the_same_image_of_the_same_sender_under_the_same_path_is_a_repetition() {
    let mut feed = UploadFixture::new();
    assert!(feed.put("camera", "a", 1) && !feed.put("camera", "a", 1));
    assert!(feed.put("other", "a", 1) && feed.put("camera", "b", 1));
    assert!(feed.put("camera", "a", 2) && feed.put("camera", "a", 1));
    assert_eq!((feed.place("a"), feed.place("c")), (Some(5), None));
    assert_eq!(feed.state.dedup_record("camera", "nobody", "a"), Err(Refusal::UnknownReceiver));
}

#[test]
fn dedup_record_outlasts_the_time_for_repetitions_and_then_leaves_nothing() {
    let mut feed = UploadFixture::new();
    assert!(feed.put("camera", "a", 1) && feed.put("camera", "b", 1));
    feed.now_ms = DEDUP_WINDOW_MS - 1;
    assert!(!feed.put("camera", "a", 1));
    feed.now_ms = DEDUP_WINDOW_MS;
    assert!(feed.put("camera", "a", 1));
    assert_eq!((feed.place("a"), feed.place("b")), (Some(3), Some(2)));
    feed.now_ms = DEDUP_WINDOW_MS + DEDUP_RETENTION_MS;
    feed.apply(RecordBody::Probe { payload: Vec::new() });
    assert!(feed.state.deduplication.items.is_empty() && feed.state.deduplication.times.is_empty());
}

/// After a restart, an upload counts as a repetition only within ten minutes by the wall clock, too.
#[test]
fn restart_does_not_stretch_the_time_for_repetitions() {
    let mut feed = UploadFixture::new();
    assert!(feed.put("camera", "a", 1) && feed.put("camera", "b", 1));
    feed.behind_s = 3600;
    assert!(!feed.put("camera", "a", 1), "nodes of version 8 judge by log time alone");
    feed.apply(RecordBody::Enable { version: Version(9), is_new: false });
    assert_eq!(feed.place("b"), None);
    assert!(feed.put("camera", "a", 1) && !feed.put("camera", "a", 1));
    // A clock that is set back stretches nothing either.
    feed.behind_s = 0;
    feed.now_ms = DEDUP_WINDOW_MS;
    assert!(feed.put("camera", "a", 1));
}

#[test]
fn snapshot_has_the_dedup_records_as_they_were_when_it_began() {
    let mut feed = UploadFixture::new();
    assert!(feed.put("camera", "a", 1) && feed.put("camera", "b", 1));
    let digest = feed.state.digest();
    let mut rebuild = StateBuilder::new(feed.state.applied());
    feed.state.freeze();
    feed.now_ms = DEDUP_RETENTION_MS;
    assert!(feed.put("camera", "a", 2) && feed.put("camera", "c", 1));
    for piece in std::iter::from_fn(|| feed.state.take_piece()) {
        rebuild.add(piece).unwrap();
    }
    let mut restored = UploadFixture { state: rebuild.finish().unwrap(), now_ms: 1, behind_s: 0 };
    assert_eq!(restored.state.digest(), digest);
    assert!(!restored.put("camera", "a", 1) && !restored.put("camera", "b", 1) && restored.put("camera", "c", 1));
}

/// An upload counts as a repetition, and is not delivered, only if its sender, object key, bytes and labels are the
/// same.
#[test]
fn access_time_makes_no_new_image_but_any_other_label_does() {
    for (first, second, is_new) in [
        ("s3cmd-attrs=atime:1/ctime:1/mtime:1", "s3cmd-attrs=atime:2/ctime:2/mtime:1", false),
        ("s3cmd-attrs=atime:1/mtime:1", "s3cmd-attrs=atime:1/mtime:2", true),
        ("mc-attrs=atime:1#5/mode:420", "mc-attrs=atime:2#7/mode:420", false),
        ("atime=1", "atime=2", false),
        ("note=atime:1", "note=atime:2", true),
    ] {
        for version in [Version(8), Version(9)] {
            let mut feed = UploadFixture::pool_at(version);
            assert!(feed.put_file(1, first));
            assert_eq!(feed.put_file(1, second), is_new || version < Version(9), "{second} at {version}");
        }
    }
}

#[test]
fn file_is_recognised_after_other_devices_have_used_its_path() {
    let mut feed = UploadFixture::pool_at(Version(9));
    assert!(feed.put_file(1, "mtime=1"));
    assert_eq!(feed.place(&replaced_under("a")), None);
    assert!(!feed.put_file(1, "mtime=1"));
    assert_eq!(feed.place(&replaced_under("a")), Some(1));
    assert!(feed.put_file(2, "mtime=1") && feed.put_file(3, "mtime=1"));
    feed.now_ms = DEDUP_WINDOW_MS - 1;
    assert!(!feed.put_file(1, "mtime=1"));
    assert_eq!((feed.place("a"), feed.place(&replaced_under("a"))), (Some(1), Some(3)));
    assert!(feed.put_file(2, "mtime=2"));
    feed.now_ms = DEDUP_WINDOW_MS;
    assert!(feed.put_file(1, "mtime=1"), "a repetition does not prolong the time");
    assert!([1, 2, 1].into_iter().all(|checksum| feed.put("camera", "without-time", checksum)));
}

/// After a delete, an upload counts as a repetition only if its sender has not taken the first image back.
#[test]
fn withdrawn_image_is_accepted_again_but_a_received_one_is_not() {
    let mut feed = UploadFixture::pool_at(Version(9));
    assert!((1..=3).all(|checksum| feed.put_file(checksum, "mtime=1")));
    assert_eq!([feed.discard(1, WITHDRAWAL_LEASE), feed.discard(2, 0), feed.discard(3, WITHDRAWAL_LEASE)], [2, 1, 0]);
    assert_eq!([3, 2, 1].map(|checksum| feed.put_file(checksum, "mtime=1")), [true, false, true]);
}

#[test]
fn dedup_records_keep_the_rules_of_version_8_until_the_next_is_enabled() {
    let mut feed = UploadFixture::pool_at(Version(8));
    assert!([1, 2, 1].into_iter().all(|checksum| feed.put_file(checksum, "mtime=1")));
    assert_eq!(feed.discard(3, WITHDRAWAL_LEASE), 3);
    assert_eq!(feed.state.deduplication.items.len(), 1);
    feed.state.cluster.pretend_enabled(Version(9));
    assert!(!feed.put_file(1, "mtime=1"), "a slip of the older version still counts");
}

/// After a limit or a drop, an upload counts as a repetition only if the first image was not deleted unreceived.
#[test]
fn image_that_was_deleted_unreceived_is_accepted_again() {
    for version in [Version(8), Version(9)] {
        let mut feed = UploadFixture::pool_at(version);
        let rules = Rules { keep_ms: Some(1000), ..Rules::default() };
        feed.change(
            InboxId(0),
            InboxAction::Configure { is_pool: true, rules, seal: String::new(), order_by: String::new() },
        );
        assert!(feed.put("camera", "dropped", 1) && feed.put("camera", "expired", 1));
        feed.change(InboxId(2), InboxAction::Discard { places: vec![InboxSeq(1)], is_received: false, lease: 0 });
        feed.now_ms = 1000;
        feed.change(InboxId(2), InboxAction::EnforceLimits { may_drop: true });
        assert_eq!(["dropped", "expired"].map(|path| feed.put("camera", path, 1)), [version == Version(9); 2]);
    }
}
