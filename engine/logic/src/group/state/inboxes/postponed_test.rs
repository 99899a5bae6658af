use proto::cluster_change::ClusterSettings;
use proto::ids::InboxSeq;
use proto::pools::InboxAction;
use proto::postponed_limits::{DeletionPreview, GRACE_MS};
use proto::record::RecordBody;
use proto::refusal::Refusal;

use super::*;
use crate::group::state::{ApplyOutcome, PoolFeed as PoolFixture, debug_dump};
use crate::io::limits::SEARCH_IMAGES_MAX;
use crate::io::replies::Rejection;

const DAY_MS: u64 = 86_400_000;

fn keep(ms: u64) -> Rules {
    Rules { keep_ms: Some(ms), ..Rules::default() }
}

fn at_most(images: u64) -> Rules {
    Rules { max_images: Some(images), ..Rules::default() }
}

fn dropping(rules: Rules) -> Rules {
    Rules { drops_oldest: Some(true), ..rules }
}

impl PoolFixture {
    fn postpone(&mut self, change: Rules) -> ApplyOutcome {
        self.apply(RecordBody::Postpone(Postponement {
            name: "a".into(),
            inbox: self.inbox,
            change,
            delay_ms: GRACE_MS,
        }))
    }

    fn postpone_for_cluster(&mut self, change: Rules) {
        self.apply(RecordBody::Postpone(Postponement {
            name: String::new(),
            inbox: ALL_INBOXES,
            change,
            delay_ms: GRACE_MS,
        }));
    }

    fn configure(&mut self, rules: Rules) {
        self.change(InboxAction::Configure { is_pool: false, rules, seal: String::new(), order_by: String::new() });
    }

    fn left_after(&mut self, ms: u64) -> u64 {
        self.tidy_after(ms);
        self.state.inboxes.at(self.inbox).images
    }

    fn would_delete(&self, change: Rules) -> u64 {
        let mut tally = DeletionPreview { is_unfinished: true, ..DeletionPreview::default() };
        while tally.is_unfinished {
            tally = self.state.preview("a", change, tally).unwrap();
        }
        tally.images
    }
}

#[test]
fn former_limits_hold_until_the_delay_is_over_and_repeating_does_not_extend_it() {
    let mut feed = PoolFixture::of(false, Rules::default()).with(3);
    feed.postpone(keep(30_000));
    assert_eq!(feed.left_after(GRACE_MS - 1), 3);
    feed.postpone(keep(30_000));
    assert_eq!(feed.left_after(1), 0);
    assert_eq!(feed.state.inboxes().first_postponed(), None);
}

#[test]
fn second_mistake_gets_a_delay_of_its_own() {
    let mut feed = PoolFixture::of(false, Rules::default()).with(3);
    feed.postpone(keep(30_000));
    feed.tidy_after(GRACE_MS - 1);
    feed.postpone(keep(60_000));
    assert_eq!(feed.left_after(GRACE_MS - 1), 3);
    assert_eq!(feed.left_after(1), 0);
}

#[test]
fn change_that_acts_at_once_corrects_only_the_limits_that_it_names() {
    let mut feed = PoolFixture::of(false, Rules::default()).with(3);
    feed.postpone(dropping(at_most(2)).followed_by(keep(30_000)));
    feed.configure(Rules::default());
    feed.configure(keep(0));
    assert_eq!(feed.left_after(GRACE_MS), 2);
    assert_eq!(feed.state.inboxes().rules_of(feed.inbox), dropping(at_most(2)));
}

#[test]
fn limit_of_the_cluster_is_postponed_and_corrected_in_the_same_way() {
    let mut feed = PoolFixture::of(false, dropping(Rules::default())).with(3);
    feed.postpone_for_cluster(at_most(1));
    feed.apply(RecordBody::Set(ClusterSettings { inbox_images_max: Some(10), ..ClusterSettings::default() }));
    assert_eq!(feed.left_after(GRACE_MS), 3);
    feed.postpone_for_cluster(at_most(1));
    assert_eq!(feed.left_after(GRACE_MS - 1), 3);
    assert_eq!(feed.left_after(1), 1);
}

#[test]
fn postponed_change_ends_with_its_inbox() {
    let mut feed = PoolFixture::of(false, Rules::default());
    feed.postpone(keep(1000));
    feed.apply(RecordBody::Dropped { inbox: feed.inbox, upto: InboxSeq(0), unregister: true });
    feed.configure(Rules::default());
    assert!(matches!(
        feed.postpone(keep(1000)),
        ApplyOutcome::Inbox(Err(Rejection { refusal: Refusal::UnknownReceiver, .. }), _)
    ));
    assert_eq!(feed.state.inboxes().first_postponed(), None);
}

#[test]
fn snapshot_has_the_postponed_changes_as_they_were_when_it_began() {
    let mut feed = PoolFixture::of(false, Rules::default()).with(3);
    feed.postpone(keep(30_000));
    feed.postpone_for_cluster(at_most(7));
    let before = debug_dump(&feed.state);
    assert_eq!(debug_dump(&feed.snapshot(|feed| feed.tidy_after(GRACE_MS))), before);
}

#[test]
fn key_sees_only_the_postponed_changes_of_the_cluster_and_of_its_inboxes() {
    let mut feed = PoolFixture::of(false, Rules::default());
    feed.postpone(keep(30_000));
    feed.postpone_for_cluster(at_most(7));
    let seen = |name: &str| {
        let grant = Grant { receive: vec![name.to_owned()], ..Grant::revoked(proto::grants::KeyId([1; 32])) };
        feed.state.inboxes().postponed_from(ALL_INBOXES, Some(&grant), LogTime::from_millis(0)).changes.len()
    };
    assert_eq!([seen("a"), seen("b")], [2, 1]);
}

#[test]
fn preview_counts_what_tighter_limits_would_delete() {
    let old = SEARCH_IMAGES_MAX as u64 + 5;
    let mut feed = PoolFixture::of(false, Rules::default()).with(old as usize);
    feed.tidy_after(DAY_MS);
    let mut feed = feed.with(3);
    assert_eq!(feed.would_delete(keep(2 * DAY_MS)), 0);
    assert_eq!(feed.would_delete(keep(DAY_MS)), old);
    assert_eq!(feed.would_delete(keep(30_000)), old + 3, "the new ones have only seconds left");
    assert_eq!(feed.would_delete(at_most(2)), 0, "it refuses when it is full");
    assert_eq!(feed.would_delete(dropping(at_most(2))), old + 1);
    assert_eq!(feed.would_delete(dropping(Rules { max_bytes: Some(35), ..Rules::default() })), old);
    assert_eq!(feed.would_delete(dropping(Rules { max_bytes: Some(1), ..Rules::default() })), old + 2);

    feed.postpone(dropping(keep(1000)));
    assert_eq!(feed.would_delete(at_most(2)), old + 1, "it is about to drop");
    assert_eq!(feed.would_delete(keep(0)), 0);
    feed.configure(keep(30_000));
    assert_eq!([30_000, 60_000].map(|ms| feed.would_delete(keep(ms))), [0, 0], "neither is tighter");
}
