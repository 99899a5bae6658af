use std::collections::BTreeSet;

use proto::ids::InboxSeq;
use proto::rules::Rules;

use super::{ClaimNotifier, CoreNote, Effect, Incarnation, NodeId, RecordBody};
use crate::group::state::PoolFeed;
use crate::io::context::test_context;
use crate::io::mutant::with_tiny_pages;

#[test]
fn walk_never_claims_what_was_freed_since_it_began() {
    let mut feed = PoolFeed::of(false, Rules::default()).with(9);
    let mut cx = test_context!();
    let mut claims = ClaimNotifier::new(NodeId(1), Incarnation(1), 1, &feed.state, cx.out);
    for upto in [3, 4, 7, 7] {
        with_tiny_pages(|| claims.on_core_ready(&mut cx, &feed.state));
        let record = RecordBody::Acked { upto: vec![(feed.inbox, InboxSeq(upto))] };
        let outcome = feed.apply(record.clone());
        claims.on_record(&feed.state, feed.state.applied(), &record, &outcome);
        claims.flush(&mut cx, &feed.state);
    }
    let mut kept = BTreeSet::new();
    for effect in cx.out.drain(..) {
        match effect {
            Effect::Notify { note: CoreNote::Claims(notes), .. } => {
                kept.extend(notes.iter().map(|claim| claim.image.sequence.0))
            }
            Effect::Notify { note: CoreNote::Applied(changes), .. } => {
                for change in changes.into_iter().filter(|change| !matches!(change, super::ClaimChange::AppliedUpto(_)))
                {
                    let super::ClaimChange::Freed(image, _) = change else { panic!("{change:?}") };
                    kept.remove(&image.sequence.0);
                }
            }
            other => assert!(matches!(other, Effect::Notify { .. }), "all notes take one lane"),
        }
    }
    assert_eq!((kept, claims.is_sending_all_claims()), ([8, 9].into(), false));
}
