//! Families, reviews and the audit trail.

use proto::audit::Author;
use proto::history::Original;
use proto::record::Output;

use super::*;

impl Site {
    fn act_as(&mut self, name: &str) {
        self.by = Some(Author::new(name, "0a1b2c3d").into());
    }

    fn output(&mut self, place: u64, number: u32, to: &str) -> LogIndex {
        let output = Output { input: (self.id("pool"), InboxSeq(place)), number };
        let ready = Ready { output: Some(output.into()), ..self.ready(&[to], None) };
        self.apply(RecordBody::Ready(ready)).accepted().unwrap();
        self.stored.insert(self.state.applied);
        self.state.applied
    }

    /// One step. Returns whether that was all.
    fn erase_all(&mut self, record: LogIndex, takes_derived: bool) -> bool {
        let originals = Vec::from_iter(self.state.images.get(record).map(|row| Original { record, image: row.image }));
        let outcome = self.change("", HistoryAction::EraseAll { originals, takes_derived, order: "order".into() });
        matches!(outcome, Outcome::History(changed, ..) if !changed.is_unfinished)
    }

    fn events(&self) -> Vec<String> {
        let events = self.state.trail().events();
        events
            .map(|event| {
                format!("{} {} {} {} {}", event.by.name, event.action, event.subject, event.images, event.detail)
            })
            .collect()
    }

    fn worker_at(&self, place: u64) -> String {
        self.find(Query::of("pool").at(place))[0].receivers[0].worker.clone()
    }
}

#[test]
pub(super) fn erasing_follows_a_picture_past_a_result_that_has_gone() {
    let mut site = Site::upgraded();
    site.retain("pool", Some(0), None);
    let [picture, other] = [site.send(&["pool", "a"]), site.send(&["a"])];
    site.lease(1);
    let middle = site.output(1, 1, "pool");
    assert!(site.pass(1, "pool"));
    let mut crops = Vec::new();
    for place in [2, 3] {
        site.lease(place);
        crops.extend((1..=3).map(|number| site.output(place, number, "b")));
        site.work("pool", InboxAction::Done { places: vec![InboxSeq(place)] });
    }
    assert!(site.state.images.get(middle).is_none());
    let family = site.find(Query::everywhere()).into_iter().map(|image| image.record).filter(|record| *record != other);
    let mut query = Query::everywhere();
    query.made_of = vec![picture, crops[0]];
    assert!(site.find(query).into_iter().map(|image| image.record).eq(family));

    site.act_as("anna");
    while !site.erase_all(picture, true) {
        assert!(site.stored.contains(&picture) || site.stored.len() == 1, "the picture goes last");
    }
    assert_eq!(site.stored, [other].into());
    assert_eq!(site.events(), ["anna erase  7 order"]);
}

#[test]
fn results_stay_unless_they_are_asked_for() {
    let mut site = Site::upgraded();
    let picture = site.send(&["pool"]);
    site.lease(1);
    let crop = site.output(1, 1, "b");
    while !site.erase_all(picture, false) {}
    assert_eq!(site.stored, [crop].into());
}

#[test]
fn trail_has_changes_once_counts_steps_and_says_what_it_has_forgotten() {
    let mut site = Site::upgraded();
    (0..3).for_each(|_| _ = site.send(&["a"]));
    let limit = |images| Rules { max_images: Some(images), ..Rules::default() };
    site.act_as("anna");
    [9, 9, 8, 9].into_iter().for_each(|images| site.configure("b", limit(images)));
    for (name, place) in [("anna", 1), ("bert", 1), ("anna", 2), ("bert", 9)] {
        site.act_as(name);
        site.forward(name, "a", place, "b");
    }
    site.receive("a", 1);
    site.change("a", HistoryAction::DeleteWaiting { upto: InboxSeq(3) });
    site.change("a", HistoryAction::DeleteWaiting { upto: InboxSeq(3) });
    let limits = [9, 8, 9].map(|images| format!("anna inbox b 0 max-images={images}"));
    assert_eq!(site.events()[..3], limits);
    assert_eq!(site.events()[3..], ["anna replay a 2 to b", "bert replay a 1 to b", "bert drop a 2 waiting"]);

    (10..20).for_each(|images| site.configure("b", limit(images)));
    let page = site.state.trail().page_after(LogIndex(0));
    assert_eq!((page.events.len(), page.forgotten, page.forgotten_ms), (12, 4, site.time_ms));
}

#[test]
fn reviewer_is_named_and_neither_a_closed_tab_nor_a_rejection_counts_as_a_failure() {
    let mut site = Site::upgraded();
    site.configure("pool", Rules { attempts: Some(1), ..Rules::default() });
    (0..4).for_each(|_| _ = site.send(&["pool"]));
    let reject = |lease| InboxAction::GiveBack { lease, how: Back::Reject, reason: "blurred".into() };
    site.lease(4);
    site.work("pool", reject(4));
    site.act_as("anna");
    site.receive("pool", 1);
    site.lease(2);
    site.work("pool", reject(2));
    site.lease(3);
    // Looking at what a worker has failed on does not make it a person's rejection.
    let look = InboxAction::Lease { lease: 9, lease_ms: 0, place: InboxSeq(4), done: InboxSeq(0), wait_ms: 0 };
    site.work("pool", look);
    assert_eq!([1, 2, 3].map(|place| site.worker_at(place)), ["anna"; 3]);
    site.time_ms += 3_600_000;
    site.work("pool", InboxAction::Tidy { may_drop: false });
    assert_eq!(site.show("pool"), "1r 2f 3w 4f");
    assert_eq!(site.state.history_of(site.id("pool")).unwrap().rejected, 1);
    site.work("pool", InboxAction::Lease { lease: 10, lease_ms: 0, place: InboxSeq(3), done: InboxSeq(0), wait_ms: 0 });
    site.act_as("boss");
    site.work("pool", InboxAction::Done { places: vec![InboxSeq(3)] });
    assert_eq!(site.worker_at(3), "boss");
    site.trim_after(DEFAULT_RETAIN_MS);
    assert_eq!(site.state.history().finishers(), 0);
}
