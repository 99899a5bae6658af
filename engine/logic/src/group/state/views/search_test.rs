use proto::description::{Description, Details};
use proto::ids::InboxSeq;
use proto::pools::{GiveBackKind, PoolStage};
use proto::rules::Rules;
use proto::search::InboxSearch;

use crate::group::state::PoolFeed as PoolFixture;
use crate::io::limits::SEARCH_IMAGES_MAX;

fn all() -> InboxSearch {
    InboxSearch { name: "a".into(), limit: 256, ..InboxSearch::default() }
}

/// The places that a search finds when it is continued to its end, and the queries that it takes.
fn run(feed: &PoolFixture, mut search: InboxSearch) -> (Vec<u64>, usize) {
    let mut places = Vec::new();
    for queries in 1.. {
        let found = feed.state.reader().search(&search).unwrap();
        assert!(found.images.len() <= search.limit as usize);
        places.extend(found.images.iter().map(|image| image.seq.0));
        if found.next.0 == 0 {
            return (places, queries);
        }
        search.past = found.next;
    }
    unreachable!()
}

#[test]
fn search_finds_each_image_once_from_any_place_in_both_directions() {
    // 1 waits, 2 has failed, 3 is gone, 4 is leased, 5 and 6 are fresh.
    let mut feed = PoolFixture::of(true, Rules::default()).with(6);
    for place in [2, 3, 4] {
        feed.lease_at(place, place);
    }
    feed.back(2, GiveBackKind::Reject);
    feed.done(3);
    let images = [
        (1, Some(PoolStage::Waiting)),
        (2, Some(PoolStage::Failed)),
        (4, Some(PoolStage::Leased)),
        (5, None),
        (6, None),
    ];
    for (past, limit) in (0..9).chain([u64::MAX]).flat_map(|past| [1, 2, 9].map(|limit| (past, limit))) {
        for stages in 0..16 {
            let search = InboxSearch { past: InboxSeq(past), limit, stages, ..all() };
            let wanted = images.iter().filter(|(_, stage)| search.admits(*stage)).map(|(place, _)| *place);
            let later: Vec<u64> = wanted.clone().filter(|place| *place > past).collect();
            let earlier: Vec<u64> = wanted.rev().filter(|place| past == 0 || *place < past).collect();
            assert_eq!(run(&feed, search.clone()).0, later, "{search:?}");
            assert_eq!(run(&feed, InboxSearch { is_backwards: true, ..search.clone() }).0, earlier, "{search:?}");
        }
    }
    assert_eq!(feed.state.reader().search(&InboxSearch { name: "b".into(), ..all() }), None);
}

#[test]
fn rare_image_is_found_in_bounded_steps_by_sender_path_and_label() {
    let mut feed = PoolFixture::of(false, Rules::default()).with(2 * SEARCH_IMAGES_MAX);
    let details = Details::default().with_label("line", "3").unwrap();
    feed.send_described(Description::new("b.png", details.clone().with_path("Köln/b.png").unwrap()).unwrap());
    let found = (vec![2 * SEARCH_IMAGES_MAX as u64 + 1], 3);
    assert_eq!(run(&feed, InboxSearch { text: "KÖLN/".into(), sender: "cam".into(), ..all() }), found);
    assert_eq!(run(&feed, InboxSearch { details: details.clone(), ..all() }), found);
    assert_eq!(run(&feed, InboxSearch { details, text: "a.png".into(), ..all() }), (vec![], 3));
    assert_eq!(run(&feed, InboxSearch { sender: "ca".into(), ..all() }), (vec![], 3));
    assert_eq!(run(&feed, InboxSearch { text: "A.PNG".into(), ..all() }).0.len(), 2 * SEARCH_IMAGES_MAX);
    assert_eq!(
        run(&feed, InboxSearch { stages: InboxSearch::stage_bit(Some(PoolStage::Failed)), ..all() }),
        (vec![], 1)
    );
}
