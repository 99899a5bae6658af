//! Tests of leases. `docs/design/queues.md#leases` has the reasons.

use proto::description::{Description, Details};
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    Sequence, SessionId,
};
use proto::pools::{GiveBackKind, InboxAction, InboxChange, InboxChanged, PLACES_MAX, PoolStage};
use proto::record::{Ready, Record, RecordBody};
use proto::refusal::Refusal;
use proto::ring::Member;
use proto::rules::Rules;
use proto::time::LogTime;
use proto::versions::Version;
use proto::workers::WorkerInfo;

use crate::group::state::{ApplyOutcome, State, StateBuilder};
use crate::io::mutant::Mutant;
use crate::io::profile::scaled;

const LEASE_MS: u64 = 15_000;
const DAY_MS: u64 = 86_400_000;

/// A state with one inbox, and a sender.
pub(crate) struct PoolFixture {
    pub state: State,
    time_ms: u64,
    ahead_ms: u64, // the leader's wall clock
    pub inbox: InboxId,
    next: ImageId,
}

impl PoolFixture {
    pub fn of(is_pool: bool, rules: Rules) -> PoolFixture {
        let next = ImageId { session: SessionId(3), sequence: Sequence(1) };
        let mut feed = PoolFixture { state: State::default(), time_ms: 1000, ahead_ms: 0, inbox: InboxId(0), next };
        let members = [1, 2, 3].map(|node| Member::new(NodeId(node))).to_vec();
        feed.apply(RecordBody::Genesis {
            cluster: ClusterId(7),
            members,
            copies: 2,
            image_bytes_max: 1000,
            is_new: false,
        });
        feed.state.cluster.pretend_enabled(Version(8));
        feed.inbox =
            feed.change(InboxAction::Configure { is_pool, rules, seal: String::new(), order_by: String::new() }).inbox;
        feed.apply(RecordBody::OpenSession { sender: "cam".into(), key: 1 });
        feed
    }

    /// A pool that is ordered by the label `camera`.
    pub fn ordered(rules: Rules) -> PoolFixture {
        let mut feed = PoolFixture::of(true, Rules::default());
        feed.state.cluster.pretend_enabled(Version::BASE);
        feed.state.inboxes.set_order(feed.inbox, "camera");
        feed.change(InboxAction::Configure { is_pool: true, rules, seal: String::new(), order_by: "camera".into() });
        feed
    }

    /// Sends an image of the camera that each letter names.
    pub fn send_keys(&mut self, cameras: &str) {
        for camera in cameras.chars() {
            let details = Details::default().with_label("camera", &camera.to_string()).unwrap();
            self.send_described(Description::new("a.png", details).unwrap());
        }
    }

    /// Sends an image of a camera, which node 1 and this one store.
    pub fn send_key_to(&mut self, camera: char, node: u64) {
        let details = Details::default().with_label("camera", &camera.to_string()).unwrap();
        let mut ready = Ready { description: Description::new("a.png", details).unwrap(), ..self.ready(None) };
        ready.holders[1].address.node = NodeId(node);
        self.next.sequence.0 += 1;
        assert!(self.apply(RecordBody::Ready(ready)).accepted().is_some());
    }

    /// Applies a worker's change.
    pub fn change_as(&mut self, worker: &WorkerInfo, body: InboxAction) -> Result<InboxChanged, Refusal> {
        let change = InboxChange { name: "a".into(), inbox: self.inbox, body };
        match self.apply(RecordBody::ChangeInbox(change, Some(Box::new(worker.clone())))) {
            ApplyOutcome::Inbox(changed, _) => changed.map_err(|rejection| rejection.refusal),
            other => panic!("{other:?}"),
        }
    }

    /// Lets log time pass, without a record.
    pub fn pass(&mut self, ms: u64) -> LogTime {
        self.time_ms += ms;
        LogTime::from_millis(self.time_ms)
    }

    fn pool(images: usize) -> PoolFixture {
        PoolFixture::of(true, Rules::default()).with(images)
    }

    pub fn with(mut self, images: usize) -> PoolFixture {
        for _ in 0..images {
            assert!(self.send(None).accepted().is_some());
        }
        self
    }

    pub fn apply(&mut self, body: RecordBody) -> ApplyOutcome {
        let index = LogIndex(self.state.applied().0 + 1);
        self.state.apply(index, &Record::new(self.time_ms, self.time_ms + self.ahead_ms, body))
    }

    fn ready(&self, input: Option<u64>) -> Ready {
        let holder =
            |node| Holder { address: CoreAddress { node: NodeId(node), core: CoreId(0) }, incarnation: Incarnation(1) };
        Ready {
            image: self.next,
            low_water: self.next.sequence,
            fingerprint: Fingerprint { length: 10, checksum: 1 },
            description: Description::named("a.png"),
            receivers: vec![self.inbox],
            holders: vec![holder(1), holder(2)],
            origin: None,
            after: None,
            input: input.map(|place| (self.inbox, InboxSeq(place))),
            routed: None,
            output: None,
            worker: 0,
        }
    }

    /// Sends an image that says that about itself.
    pub fn send_described(&mut self, description: Description) {
        let ready = Ready { description, ..self.ready(None) };
        self.next.sequence.0 += 1;
        assert!(self.apply(RecordBody::Ready(ready)).accepted().is_some());
    }

    fn send(&mut self, input: Option<u64>) -> ApplyOutcome {
        let ready = self.ready(input);
        self.next.sequence.0 += 1;
        self.apply(RecordBody::Ready(ready))
    }

    fn try_change(&mut self, body: InboxAction) -> Result<InboxChanged, Refusal> {
        match self.apply(RecordBody::ChangeInbox(InboxChange { name: "a".into(), inbox: self.inbox, body }, None)) {
            ApplyOutcome::Inbox(changed, _) => changed.map_err(|rejection| rejection.refusal),
            other => panic!("{other:?}"),
        }
    }

    pub fn change(&mut self, body: InboxAction) -> InboxChanged {
        self.try_change(body).unwrap()
    }

    pub fn lease_at(&mut self, lease: u64, place: u64) -> InboxChanged {
        self.change(InboxAction::Lease { lease, lease_ms: 0, place: InboxSeq(place), done: InboxSeq(0), wait_ms: 0 })
    }

    fn lease(&mut self, lease: u64) -> Option<u64> {
        self.lease_at(lease, 0).leased.map(|image| image.seq.0)
    }

    pub fn back(&mut self, lease: u64, how: GiveBackKind) {
        self.change(InboxAction::GiveBack { lease, how, reason: "why".into() });
    }

    pub fn done(&mut self, place: u64) -> u64 {
        self.change(InboxAction::Done { places: vec![InboxSeq(place)] }).images
    }

    pub fn tidy_after(&mut self, ms: u64) {
        self.time_ms += ms;
        self.change(InboxAction::EnforceLimits { may_drop: true });
    }

    fn work(&self, place: u64) -> Option<(PoolStage, u32)> {
        self.state.leases().work_at((self.inbox, InboxSeq(place))).map(|work| (work.stage, work.attempts))
    }

    fn places(&self) -> Vec<u64> {
        self.state.reader().entries_after(self.inbox, InboxSeq(0), usize::MAX).iter().map(|entry| entry.seq.0).collect()
    }

    /// The state from a snapshot that is taken while `meanwhile` changes it.
    pub fn snapshot(&mut self, meanwhile: impl FnOnce(&mut PoolFixture)) -> State {
        let mut rebuild = StateBuilder::new(self.state.applied());
        self.state.freeze();
        meanwhile(self);
        while let Some(piece) = self.state.take_piece() {
            piece.check().unwrap();
            rebuild.add(piece).unwrap();
        }
        self.state.thaw();
        rebuild.finish().unwrap()
    }
}

/// A pool of 300 images, of which node 3 holds these.
fn pool_with_third_holder(is_near: impl Fn(u64) -> bool) -> PoolFixture {
    let mut feed = PoolFixture::pool(0);
    feed.state.cluster.pretend_enabled(Version(10));
    for place in 1..=300 {
        let mut ready = feed.ready(None);
        ready.holders[1].address.node = NodeId(if is_near(place) { 3 } else { 2 });
        feed.next.sequence.0 += 1;
        assert!(feed.apply(RecordBody::Ready(ready)).accepted().is_some());
    }
    feed
}

fn lease_near(feed: &mut PoolFixture, node: u64, lease: u64, batch: u32) -> Vec<u64> {
    let mut worker = WorkerInfo::new("w", 0);
    (worker.near, worker.batch) = (NodeId(node), batch);
    let body = InboxAction::Lease { lease, lease_ms: 0, place: InboxSeq(0), done: InboxSeq(0), wait_ms: 0 };
    let change = InboxChange { name: "a".into(), inbox: feed.inbox, body };
    feed.apply(RecordBody::ChangeInbox(change, Some(Box::new(worker))));
    feed.state.leases().held_by(feed.inbox, lease, batch).map(|out| out.place.0).collect()
}

#[test]
fn lease_prefers_the_images_of_its_node_and_leaves_the_others_fresh() {
    let mut feed = pool_with_third_holder(|place| place % 3 == 0);
    assert_eq!(lease_near(&mut feed, 3, 100, 4), [3, 6, 9, 12]);
    assert_eq!(lease_near(&mut feed, 2, 200, 4), [1, 2, 4, 5]);
    assert_eq!(lease_near(&mut feed, 0, 300, 4), [7, 8, 10, 11]);
    assert_eq!(lease_near(&mut feed, 3, 400, 0), [15]);
    assert_eq!(lease_near(&mut feed, 9, 500, 2), [13, 14], "a node that holds none gets the oldest");
}

#[test]
fn image_that_is_near_no_worker_is_passed_by_a_bounded_number() {
    let mut feed = pool_with_third_holder(|place| place > 1);
    let singly: Vec<u64> = (1..=9).flat_map(|lease| lease_near(&mut feed, 3, lease, 0)).collect();
    assert_eq!(singly, [2, 3, 4, 5, 6, 7, 8, 1, 9]);
    let mut feed = pool_with_third_holder(|place| place > 1);
    let batches: Vec<u64> = (1..=3).flat_map(|lease| lease_near(&mut feed, 3, 1000 * lease, 128)).collect();
    assert_eq!((batches.iter().position(|place| *place == 1), batches.len()), (Some(PLACES_MAX - 1), 300));
}

#[test]
fn lease_takes_an_image_whose_wait_is_over_before_the_oldest_fresh_one() {
    let mut feed = PoolFixture::pool(3);
    assert_eq!(feed.lease(1), Some(1));
    feed.back(1, GiveBackKind::Retry);
    assert_eq!(feed.lease(2), Some(2));
    feed.time_ms += 1000;
    assert_eq!([3, 4, 5].map(|lease| feed.lease(lease)), [Some(1), Some(3), None]);
}

#[test]
fn repeated_lease_takes_no_second_image_even_after_done() {
    let mut feed = PoolFixture::pool(2);
    assert_eq!([feed.lease(1), feed.lease(1)], [Some(1), Some(1)]);
    feed.done(1);
    assert!(feed.lease_at(1, 0).is_over);
    assert_eq!(feed.work(2), None);
}

#[test]
fn stale_lease_gives_back_nothing() {
    let mut feed = PoolFixture::pool(1);
    feed.lease(1);
    feed.tidy_after(LEASE_MS);
    feed.time_ms += 1000;
    assert_eq!(feed.lease(2), Some(1));
    feed.back(1, GiveBackKind::Reject);
    assert_eq!(feed.work(1), Some((PoolStage::Leased, 2)));
}

#[test]
fn end_of_a_lease_does_not_overtake_its_renewal() {
    let mut feed = PoolFixture::pool(1);
    feed.lease(1);
    feed.time_ms += LEASE_MS;
    feed.change(InboxAction::Renew { lease: 1, lease_ms: 0 });
    feed.tidy_after(LEASE_MS - 1);
    assert_eq!(feed.work(1), Some((PoolStage::Leased, 1)));
}

#[test]
fn renewals_end_with_the_time_for_an_attempt() {
    let mut feed = PoolFixture::of(true, Rules { attempt_ms: Some(20_000), ..Rules::default() }).with(1);
    feed.lease(1);
    feed.time_ms += 10_000;
    assert_eq!(feed.change(InboxAction::Renew { lease: 1, lease_ms: 0 }).lease_ms, 10_000);
    feed.tidy_after(10_000);
    assert!(feed.change(InboxAction::Renew { lease: 1, lease_ms: 0 }).is_over);
}

#[test]
fn image_fails_after_five_attempts_and_is_revived_without_any() {
    let mut feed = PoolFixture::pool(1);
    for (lease, delay_ms) in (1..).zip([1000, 4000, 16_000, 64_000, DAY_MS]) {
        assert_eq!(feed.lease(lease), Some(1));
        feed.back(lease, GiveBackKind::Retry);
        feed.time_ms += delay_ms - 1;
        assert_eq!(feed.lease(99), None);
        feed.time_ms += 1;
    }
    assert_eq!(feed.work(1), Some((PoolStage::Failed, 5)));
    feed.change(InboxAction::Retry { places: vec![InboxSeq(1)] });
    assert_eq!((feed.lease(6), feed.work(1)), (Some(1), Some((PoolStage::Leased, 1))));
}

#[test]
fn untouched_is_no_attempt_and_rejected_is_the_last() {
    let mut feed = PoolFixture::pool(1);
    feed.lease(1);
    feed.back(1, GiveBackKind::Untouched);
    assert_eq!((feed.work(1), feed.lease(2)), (Some((PoolStage::Waiting, 0)), Some(1)));
    feed.back(2, GiveBackKind::Reject);
    assert_eq!(feed.work(1), Some((PoolStage::Failed, 1)));
}

#[test]
fn done_takes_no_fresh_image() {
    let mut feed = PoolFixture::pool(2);
    assert_eq!((feed.done(1), feed.places()), (0, vec![1, 2]));
}

#[test]
fn named_place_moves_a_bounded_number_of_images_and_takes_no_leased_one() {
    let last = PLACES_MAX as u64 + 2;
    let mut feed = PoolFixture::pool(last as usize);
    assert!(feed.lease_at(1, last).is_unfinished);
    assert_eq!(feed.lease_at(1, last).leased.unwrap().seq.0, last);
    assert_eq!((feed.lease_at(2, last).leased, feed.work(1)), (None, Some((PoolStage::Waiting, 0))));
    assert_eq!(feed.lease(2), Some(1));
}

#[test]
fn discarding_skips_leased_images() {
    let mut feed = PoolFixture::pool(3);
    feed.lease(1);
    assert_eq!(
        feed.change(InboxAction::Discard { places: vec![InboxSeq(1), InboxSeq(3)], is_received: false, lease: 0 })
            .images,
        1
    );
    assert_eq!(feed.places(), [1, 2]);
}

#[test]
fn discarding_under_a_lease_takes_only_the_image_that_it_still_has() {
    let mut feed = PoolFixture::pool(3);
    let discard = |lease| InboxAction::Discard { places: [1, 2, 3].map(InboxSeq).to_vec(), is_received: false, lease };
    feed.lease(7);
    feed.tidy_after(LEASE_MS);
    assert_eq!(feed.change(discard(7)).images, 0, "its time is over");
    feed.lease_at(8, 1);
    feed.lease_at(9, 2);
    assert_eq!([7, 9, 9].map(|lease| feed.change(discard(lease)).images), [0, 1, 0]);
    assert_eq!(feed.places(), [1, 3]);
    assert_eq!(feed.lease(9), None, "it has had its image");
}

#[test]
fn first_result_wins_even_after_its_lease_and_the_second_is_refused_for_good() {
    let mut feed = PoolFixture::pool(1);
    feed.lease(1);
    feed.tidy_after(LEASE_MS);
    assert!(matches!(feed.send(Some(1)), ApplyOutcome::Result(_, freed) if freed.len() == 1));
    assert_eq!((feed.send(Some(1)), feed.places()), (ApplyOutcome::Refused, vec![2]));
    assert!(feed.send(None).accepted().is_some(), "the session moves on");
}

#[test]
fn input_stays_if_its_result_does_not_count() {
    let stays = || {
        let mut feed = PoolFixture::pool(1);
        feed.lease(1);
        feed.next.sequence.0 += 1;
        let early = Ready { low_water: Sequence(1), ..feed.ready(Some(1)) };
        assert_eq!(feed.apply(RecordBody::Ready(early)), ApplyOutcome::Ignored);
        feed.places() == [1]
    };
    assert!(stays() && !Mutant::InputWithoutResult.while_planted(stays));
}

#[test]
fn leased_images_count_towards_limits_but_not_against_their_own_result() {
    let mut feed = PoolFixture::of(true, Rules { max_images: Some(1), ..Rules::default() }).with(1);
    feed.lease(1);
    assert!(feed.state.why_full(feed.inbox, 10, None).is_some());
    assert_eq!(feed.state.why_full(feed.inbox, 10, Some((feed.inbox, InboxSeq(1)))), None);
}

#[test]
fn inbox_is_full_while_it_would_refuse_an_image_like_its_others() {
    let is_full = |rules, images| {
        let feed = PoolFixture::of(true, rules).with(images);
        feed.state.inbox_status(feed.inbox).unwrap().is_full
    };
    let few = Rules { max_images: Some(2), ..Rules::default() };
    let small = Rules { max_bytes: Some(25), ..Rules::default() };
    assert_eq!([0, 1, 2].map(|images| is_full(few, images)), [false, false, true]);
    assert_eq!([0, 1, 2].map(|images| is_full(small, images)), [false, false, true]);
    assert!(!is_full(Rules { drops_oldest: Some(true), ..few }, 2));
}

#[test]
fn pool_ignores_acknowledgements_and_an_ordered_inbox_refuses_leases() {
    let mut pool = PoolFixture::pool(1);
    pool.apply(RecordBody::Acked { upto: vec![(pool.inbox, InboxSeq(1))] });
    pool.apply(RecordBody::Dropped { inbox: pool.inbox, upto: InboxSeq(1), unregister: false });
    assert_eq!(pool.places(), [1]);
    let mut ordered = PoolFixture::of(false, Rules::default());
    assert_eq!(ordered.try_change(InboxAction::Renew { lease: 1, lease_ms: 0 }), Err(Refusal::BadRequest));
}

#[test]
fn unregistering_ends_leases_and_the_new_inbox_refuses_old_requests() {
    let mut feed = PoolFixture::pool(2);
    feed.lease(1);
    feed.apply(RecordBody::Dropped { inbox: feed.inbox, upto: InboxSeq(u64::MAX), unregister: true });
    assert_eq!((feed.state.leases().first_deadline(), feed.state.counts().2), (None, 0));
    feed.change(InboxAction::Configure {
        is_pool: true,
        rules: Rules::default(),
        seal: String::new(),
        order_by: String::new(),
    });
    assert_eq!(feed.try_change(InboxAction::Done { places: vec![InboxSeq(1)] }), Err(Refusal::UnknownReceiver));
    feed.snapshot(|_| {});
}

/// Once a receiver is unregistered, `--wait received` succeeds only for images that it had acknowledged before.
#[test]
fn images_of_an_unregistered_receiver_count_as_deleted() {
    for is_pool in [false, true] {
        let mut feed = PoolFixture::of(is_pool, Rules::default()).with(2);
        let records: Vec<_> =
            feed.state.inboxes().places_after(feed.inbox, InboxSeq(0)).map(|(_, record)| record).collect();
        feed.apply(RecordBody::Dropped { inbox: feed.inbox, upto: InboxSeq(u64::MAX), unregister: true });
        assert_eq!(feed.state.inboxes().deleted(&records), 2);
    }
}

#[test]
fn clock_that_is_30_days_ahead_expires_nothing() {
    for is_pool in [false, true] {
        let mut feed = PoolFixture::of(is_pool, Rules { keep_ms: Some(DAY_MS), ..Rules::default() }).with(1);
        feed.ahead_ms = 30 * DAY_MS;
        feed.tidy_after(DAY_MS - 1);
        assert_eq!(feed.places(), [1]);
        feed.tidy_after(1);
        let status = feed.state.inbox_status(feed.inbox).unwrap();
        assert_eq!((status.images, status.expired, status.dropped), (0, 1, 0));
    }
}

#[test]
fn dropping_the_oldest_takes_no_leased_image() {
    let mut feed =
        PoolFixture::of(true, Rules { max_images: Some(2), drops_oldest: Some(true), ..Rules::default() }).with(4);
    feed.lease(1);
    feed.tidy_after(0);
    assert_eq!((feed.places(), feed.state.inbox_status(feed.inbox).unwrap().dropped), (vec![1, 4], 2));
}

#[test]
fn snapshot_has_attempts_and_leases_as_they_were_when_it_began() {
    let mut feed = PoolFixture::pool(5);
    (1..=3).for_each(|lease| _ = feed.lease(lease));
    feed.back(1, GiveBackKind::Retry);
    feed.done(2);
    let digest = feed.state.digest();
    feed.state = feed.snapshot(|feed| {
        feed.back(3, GiveBackKind::Reject);
        feed.done(1);
        feed.lease(4);
    });
    assert_eq!((feed.state.digest(), feed.places()), (digest, vec![1, 3, 4, 5]));
    assert_eq!(
        [1, 3, 4].map(|place| feed.work(place)),
        [Some((PoolStage::Waiting, 1)), Some((PoolStage::Leased, 1)), None]
    );
    assert!(feed.lease_at(2, 0).is_over);
}

#[test]
fn million_images_pass_a_stuck_one_and_leave_nothing() {
    let mut feed = PoolFixture::pool(1);
    feed.lease(u64::MAX);
    feed.back(u64::MAX, GiveBackKind::Reject);
    for place in 2..=1 + scaled(1_000_000) {
        feed.time_ms += 100;
        feed.send(None);
        assert_eq!((feed.lease(place), feed.done(place)), (Some(place), 1));
    }
    let State { leases, images, inboxes, .. } = &feed.state;
    let [pools, held, deadlines, spent, spent_times] = leases.sizes();
    assert_eq!([leases.all().len(), pools, held, deadlines, images.len() as usize], [1, 1, 0, 0, 1]);
    assert!(spent <= 151 && spent_times <= 151 && inboxes.places().len() == 1);
    let descriptions = images.descriptions();
    assert!(descriptions.pages() == 1 && descriptions.unstored_bytes() < 100);
}

#[test]
fn image_from_before_the_upgrade_counts_its_age_from_the_first_rule() {
    let mut feed = PoolFixture::of(false, Rules::default());
    feed.state.cluster.pretend_enabled(Version::FIRST);
    feed.inbox = match feed.apply(RecordBody::Register { name: "b".into(), seal: String::new() }) {
        ApplyOutcome::Registered(inbox) => inbox,
        other => panic!("{other:?}"),
    };
    feed.send(None);
    feed.time_ms += 9 * DAY_MS;
    let body = InboxAction::Configure {
        is_pool: false,
        rules: Rules { keep_ms: Some(DAY_MS), ..Rules::default() },
        seal: String::new(),
        order_by: String::new(),
    };
    feed.apply(RecordBody::ChangeInbox(InboxChange { name: "b".into(), inbox: InboxId(0), body }, None));
    assert_eq!(feed.state.expiry_of(feed.inbox), Some(LogTime::from_millis(feed.time_ms + DAY_MS)));
}

#[test]
fn lease_of_a_named_image_says_whether_somebody_has_rejected_it() {
    let mut feed = PoolFixture::pool(1);
    assert!(!feed.lease_at(1, 1).was_failed);
    feed.back(1, GiveBackKind::Reject);
    assert!(feed.lease_at(2, 1).was_failed && feed.lease_at(2, 1).was_failed);
    feed.back(2, GiveBackKind::Untouched);
    assert_eq!(feed.work(1), Some((PoolStage::Failed, 1)));
}

/// `done` removes only an image that was leased.
#[test]
fn done_spares_an_image_that_only_lay_before_a_leased_one() {
    for (enabled, finished) in [(Version(8), 1), (Version(9), 0)] {
        let mut feed = PoolFixture::pool(2);
        feed.state.cluster.pretend_enabled(enabled);
        feed.lease_at(1, 2);
        assert_eq!([feed.done(1), feed.done(2)], [finished, 1]);
    }
}
