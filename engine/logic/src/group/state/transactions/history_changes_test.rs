//! The rules of `docs/design/history.md`.

// They share `Site`.
#[path = "routes_test.rs"]
mod routes;

use std::collections::BTreeSet;
use std::panic::catch_unwind;

use proto::capacity::Capacity;
use proto::checksum::session_key;
use proto::description::{Description, Details};
use proto::error::Refusal;
use proto::finding::{Fate, FoundImage, Query};
use proto::grants::Grant;
use proto::history::{DEFAULT_RETAIN_MS, ERASED_TYPE, Forward, HistoryAction, HistoryChange, HistoryLimit, Retention};
use proto::ids::{
    Address, ClusterId, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    SessionId,
};
use proto::pools::{Back, InboxAction, InboxChange};
use proto::postponing::{GRACE_MS, Tally};
use proto::record::{Copies, Ready, Record, RecordBody};
use proto::ring::Member;
use proto::rules::Rules;
use proto::versions::Version;

use crate::group::state::{Outcome, Scan, State};
use crate::seam::mutant::{Mutant, with_tiny_pages};

const NAMES: [&str; 3] = ["a", "b", "pool"];

/// A new cluster with these inboxes, and what its first node stores.
pub(crate) struct Site {
    pub state: State,
    time_ms: u64,
    by: Option<Box<proto::audit::Author>>,
    ahead_ms: u64, // the leader's wall clock
    stored: BTreeSet<LogIndex>,
}

fn holder(node: u64) -> Holder {
    Holder { address: Address { node: NodeId(node), core: CoreId(0) }, incarnation: Incarnation(1) }
}

impl Site {
    pub fn new() -> Site {
        Site::formed(true)
    }

    fn upgraded() -> Site {
        let mut site = Site::new();
        site.apply(RecordBody::Enable { version: Version::OWN, is_new: false });
        site
    }

    /// With the records of four images: retained, received, erased while it waited, and received after that.
    pub fn with_an_erased_image() -> (Site, [LogIndex; 4]) {
        let mut site = Site::upgraded();
        site.retain("b", Some(0), None);
        let records @ [_, _, erased, _] = ["a", "b", "b", "b"].map(|name| site.send(&[name]));
        site.receive("a", 1);
        site.receive("b", 1);
        site.change("b", HistoryAction::Erase { record: erased, original: site.state.images.at(erased).image });
        site.receive("b", 3);
        (site, records)
    }

    fn formed(is_new: bool) -> Site {
        let mut site = Site { state: State::default(), time_ms: 1000, ahead_ms: 0, stored: BTreeSet::new(), by: None };
        let members = [1, 2, 3].map(|node| Member::new(NodeId(node))).to_vec();
        site.apply(RecordBody::Genesis { cluster: ClusterId(7), members, copies: 2, image_bytes_max: 1000, is_new });
        site.apply(RecordBody::Enable { version: Version(9), is_new });
        NAMES.iter().for_each(|name| site.configure(name, Rules::default()));
        site
    }

    pub fn apply(&mut self, body: RecordBody) -> Outcome {
        let index = LogIndex(self.state.applied.0 + 1);
        let record = Record { by: self.by.clone(), ..Record::at(self.time_ms, self.time_ms + self.ahead_ms, body) };
        let outcome = with_tiny_pages(|| self.state.apply(index, &record));
        for freed in outcome.freed().iter().filter(|freed| freed.holders.contains(&holder(1))) {
            assert!(self.stored.remove(&freed.index), "{freed:?} twice");
        }
        outcome
    }

    pub fn id(&self, name: &str) -> InboxId {
        self.state.inboxes().inbox_of(name).unwrap_or_default().0
    }

    fn work(&mut self, name: &str, body: InboxAction) {
        self.apply(RecordBody::ChangeInbox(InboxChange { name: name.into(), inbox: self.id(name), body }, None));
    }

    fn configure(&mut self, name: &str, rules: Rules) {
        self.work(name, InboxAction::Configure { is_pool: name == "pool", rules, seal: String::new() });
    }

    fn session(&mut self, sender: &str) -> SessionId {
        let key = session_key(sender, "");
        self.apply(RecordBody::OpenSession { sender: sender.into(), key });
        self.state.sessions().forwarded_by(key).unwrap().session
    }

    fn ready(&mut self, names: &[&str], input: Option<u64>) -> Ready {
        let session = self.session("cam");
        let sequence = self.state.sessions().next_of(session).unwrap();
        let number = sequence.0;
        let details = Details::default()
            .with_path(&format!("Day/{number}.png"))
            .unwrap()
            .with_label("odd", &(number % 2).to_string());
        let details = details.unwrap().with_modified_ns((number as i64 * 37 % 50 - 5) * 1_000_000_000);
        Ready {
            image: ImageId { session, sequence },
            low_water: sequence,
            fingerprint: Fingerprint { length: 10, checksum: number },
            description: Description::new("", details).unwrap(),
            receivers: names.iter().map(|name| self.id(name)).collect(),
            holders: vec![holder(1), holder(2)],
            origin: None,
            after: None,
            input: input.map(|place| (self.id("pool"), InboxSeq(place))),
            routed: None,
            output: None,
        }
    }

    fn pass(&mut self, place: u64, to: &str) -> bool {
        let input = self
            .state
            .inboxes()
            .record_at((self.id("pool"), InboxSeq(place)))
            .map(|record| self.state.images.at(record));
        let ready = Ready {
            holders: Vec::new(),
            fingerprint: input.unwrap_or_default().fingerprint,
            ..self.ready(&[to], Some(place))
        };
        self.apply(RecordBody::Ready(ready)).accepted().is_some()
    }

    fn try_send(&mut self, names: &[&str], input: Option<u64>) -> Option<LogIndex> {
        let ready = self.ready(names, input);
        self.apply(RecordBody::Ready(ready)).accepted()?;
        self.stored.insert(self.state.applied);
        Some(self.state.applied)
    }

    pub fn send(&mut self, names: &[&str]) -> LogIndex {
        self.try_send(names, None).unwrap()
    }

    fn lease(&mut self, place: u64) {
        self.work(
            "pool",
            InboxAction::Lease { lease: place, lease_ms: 0, place: InboxSeq(place), done: InboxSeq(0), wait_ms: 0 },
        );
    }

    pub fn receive(&mut self, name: &str, place: u64) {
        if name == "pool" {
            self.lease(place);
            self.work(name, InboxAction::Done { places: vec![InboxSeq(place)] });
        } else {
            self.apply(RecordBody::Acked { upto: vec![(self.id(name), InboxSeq(place))] });
        }
    }

    /// An empty name stands for the cluster.
    pub fn change(&mut self, name: &str, body: HistoryAction) -> Outcome {
        self.apply(RecordBody::ChangeHistory(HistoryChange { name: name.into(), inbox: self.id(name), body }))
    }

    fn retain(&mut self, name: &str, for_ms: Option<u64>, bytes: Option<u64>) {
        self.change(name, HistoryAction::Retain { retention: Some(Retention::new(for_ms, bytes)) });
    }

    fn trim_after(&mut self, ms: u64) {
        self.time_ms += ms;
        while matches!(self.change("", HistoryAction::Trim { bytes: 0 }), Outcome::History(changed, ..) if changed.is_unfinished)
        {
        }
        assert!(!self.state.needs_trimming(self.time_ms));
    }

    fn erase(&mut self, name: &str, record: LogIndex) -> Outcome {
        let original = self.state.images.owner_of(record).unwrap_or_default().image;
        self.change(name, HistoryAction::Erase { record, original })
    }

    fn plan(&mut self, sender: &str, name: &str, place: u64, to: &str) -> Forward {
        Forward {
            session: self.session(sender),
            source: (self.id(name), InboxSeq(place)),
            previous: InboxSeq(0),
            receivers: vec![to.into()],
            is_guest: false,
        }
    }

    fn counts(&mut self, forward: Forward) -> bool {
        self.apply(RecordBody::Forward(forward)).accepted().is_some()
    }

    pub fn forward(&mut self, sender: &str, name: &str, place: u64, to: &str) -> bool {
        let forward = self.plan(sender, name, place, to);
        self.counts(forward)
    }

    fn lose(&mut self, record: LogIndex, node: u64) {
        self.apply(RecordBody::Lost(Copies { holder: holder(node), records: vec![record] }));
    }

    fn unregister(&mut self, name: &str) {
        self.apply(RecordBody::Dropped { inbox: self.id(name), upto: InboxSeq(u64::MAX), unregister: true });
    }

    pub fn tell_room(&mut self, memory_bytes: u64, disk_bytes: u64, is_full: bool) {
        for node in [1, 2, 3].map(NodeId) {
            self.apply(RecordBody::Capacity(Capacity { node, memory_bytes, disk_bytes, is_filling: is_full, is_full }));
        }
    }

    fn find_as(&self, query: Query, grant: Option<&Grant>) -> Vec<FoundImage> {
        let inbox = self.state.inboxes().inbox_of(&query.name).map(|(inbox, _)| inbox);
        let mut images = Vec::new();
        let mut rest = Some(query);
        while let Some(query) = rest {
            let page = with_tiny_pages(|| Scan::new(query.clone(), inbox).step(&self.state, grant)).unwrap();
            rest = query.after(&page);
            images.extend(page.images);
        }
        images
    }

    fn find(&self, query: Query) -> Vec<FoundImage> {
        self.find_as(query, None)
    }

    /// Each place, and the first letter of its fate.
    fn show(&self, name: &str) -> String {
        let word = |image: &FoundImage| format!("{}{:.1}", image.place(), image.receivers[0].fate.to_string());
        self.find(Query::of(name)).iter().map(word).collect::<Vec<_>>().join(" ")
    }

    /// A random step.
    pub fn step(&mut self, seed: u64) {
        let mut noise = session_key(&seed.to_string(), &self.time_ms.to_string());
        let mut below = |end: u64| {
            noise >>= 12;
            noise as u64 % end
        };
        self.time_ms += 1 + below(900);
        let name = NAMES[below(3) as usize];
        let other = NAMES[below(3) as usize];
        let place = self.state.inboxes().last_of(self.id(name)).unwrap().0.saturating_sub(below(8)).max(1);
        let record = self.state.source_at((self.id(name), InboxSeq(place))).unwrap_or_default();
        match below(40) {
            0 => self.ahead_ms = below(60) * 1000,
            1 => self.retain(name, Some(below(200) * 1000), Some(below(500))),
            2 => _ = self.change(name, HistoryAction::Retain { retention: None }),
            3 => _ = self.change("", HistoryAction::Trim { bytes: below(2) }),
            4 => _ = self.erase("", record),
            5 => _ = self.erase(name, record),
            6 => (1..=2).for_each(|node| self.lose(record, node)),
            7 => _ = self.change(name, HistoryAction::DeleteWaiting { upto: InboxSeq(place) }),
            8 if below(4) == 0 => {
                self.unregister(name);
                self.configure(name, Rules { keep_ms: Some(below(2) * 90_000), ..Rules::default() });
            }
            8..11 => {
                self.lease(place);
                self.try_send(&[other], Some(place));
            }
            11..14 => _ = self.pass(place, other),
            14..20 => {
                let forward = self.plan(&format!("ops-{}", below(99)), name, place, other);
                self.counts(forward);
            }
            20..29 => self.receive(name, place),
            _ => _ = self.send(&Vec::from_iter(BTreeSet::from([name, other]))),
        }
    }
}

#[test]
fn received_image_keeps_its_copies_for_a_day_of_log_time_and_its_sender_does_not_wait() {
    let mut site = Site::new();
    let record = site.send(&["a"]);
    site.time_ms += 2 * DEFAULT_RETAIN_MS;
    let acked = site.apply(RecordBody::Acked { upto: vec![(site.id("a"), InboxSeq(1))] });
    assert_eq!((acked.freed().len(), site.state.missing(&[record]), site.state.counts().2), (1, 0, 0));
    assert!(site.state.reader().piece_at("a", InboxSeq(1), 0, false).is_err());
    assert!(site.state.reader().piece_at("a", InboxSeq(1), 0, true).is_ok());
    site.lose(record, 2);
    assert_eq!(site.state.wanting(LogIndex(0), 9).0.len(), 1);
    site.ahead_ms = DEFAULT_RETAIN_MS;
    site.trim_after(DEFAULT_RETAIN_MS - 1);
    assert_eq!((&*site.show("a"), site.stored.len()), ("1r", 1));
    site.trim_after(1);
    assert_eq!((&*site.show("a"), site.stored.len()), ("", 0));
}

#[test]
fn upgraded_cluster_and_outboxes_retain_nothing_unasked() {
    for (mut site, name) in [(Site::formed(false), "a"), (Site::new(), &proto::links::outbox("east", 0))] {
        site.configure(name, Rules::default());
        site.send(&[name]);
        site.receive(name, 1);
        assert!(site.stored.is_empty(), "{name}");
    }
}

#[test]
fn trimming_goes_by_the_time_of_receiving_and_spares_unfinished_work() {
    let mut site = Site::new();
    (0..6).for_each(|_| _ = site.send(&["pool"]));
    site.configure("pool", Rules { max_images: Some(4), ..Rules::default() });
    site.retain("pool", None, Some(20));
    site.lease(1);
    site.lease(2);
    site.work("pool", InboxAction::GiveBack { lease: 2, how: Back::Reject, reason: "no cat".into() });
    for place in [6, 4, 5] {
        site.receive("pool", place);
        site.trim_after(1);
    }
    assert_eq!(site.show("pool"), "1l 2f 3w 4r 5r");
    assert!(site.state.why_full(site.id("pool"), 10, None).is_none());
    site.retain("pool", Some(0), None);
    site.trim_after(0);
    assert_eq!(site.show("pool"), "1l 2f 3w");
}

#[test]
fn released_drop_retains_while_deleting_unregistering_and_age_end_history() {
    let mut site = Site::new();
    (0..3).for_each(|_| _ = site.send(&["a", "b"]));
    site.apply(RecordBody::Dropped { inbox: site.id("a"), upto: InboxSeq(2), unregister: false });
    site.change("a", HistoryAction::DeleteWaiting { upto: InboxSeq(3) });
    assert_eq!(site.show("a"), "1r 2r");
    site.change("a", HistoryAction::DeleteRetained { upto: InboxSeq(1) });
    site.configure("a", Rules { keep_ms: Some(50), ..Rules::default() });
    site.receive("b", 2);
    site.unregister("b");
    site.trim_after(49);
    assert_eq!((&*site.show("a"), site.stored.len()), ("2r", 1));
    site.trim_after(1);
    assert!(site.stored.is_empty());
}

#[test]
fn only_the_default_history_gives_way() {
    let mut site = Site::new();
    site.retain("b", None, None);
    for name in ["b", "a"] {
        (0..40).for_each(|_| _ = site.send(&[name]));
        site.receive(name, 40);
    }
    let after = |site: &mut Site, memory_bytes, is_full| {
        site.tell_room(memory_bytes, 200 * 4106, is_full);
        site.trim_after(0);
        ["a", "b"].map(|name| site.find(Query::of(name)).len())
    };
    assert_eq!(after(&mut site, 1 << 30, false), [30, 40]);
    assert_eq!(after(&mut site, 22_400, false), [20, 40]);
    assert_eq!(after(&mut site, 1 << 30, true), [3, 40]);
    site.change("", HistoryAction::Trim { bytes: 1 });
    assert_eq!(site.show("a"), "39r 40r");
    assert_eq!(after(&mut site, 7000, false), [0, 40]);
    assert_eq!(site.state.check_memory(None).unwrap_err().0, Refusal::NoSpace);
}

#[test]
fn forwards_keep_their_owners_bytes_and_copies_after_its_inbox_is_gone() {
    let mut site = Site::formed(false);
    let record = site.send(&["pool"]);
    assert!(site.pass(1, "a") && !site.pass(1, "a") && site.forward("bert", "a", 1, "a"));
    assert_eq!(site.show("pool"), "");
    assert_eq!(
        site.state.sessions().forwarded_by(session_key("bert", "")).unwrap().record,
        site.find(Query::of("a"))[1].record
    );
    site.unregister("pool");
    site.receive("a", 1);
    site.lose(record, 2);
    assert_eq!(site.state.wanting(LogIndex(0), 9).0[0].index, record);
    let entry = site.state.reader().entries_after(site.id("a"), InboxSeq(0), 9).remove(0);
    assert_eq!((entry.seq.0, entry.owner, entry.holders, site.stored.len()), (2, record, vec![holder(1)], 1));
    assert_eq!(
        (&*entry.sender, entry.description.shown(), entry.description.details().origin()),
        ("bert", "Day/2.png", Some("cam"))
    );
    site.receive("a", 2);
    assert!(site.stored.is_empty());
}

#[test]
fn session_forwards_each_place_once_in_order_and_waits_for_room() {
    let mut site = Site::new();
    (0..3).for_each(|_| _ = site.send(&["a"]));
    site.configure("b", Rules { max_images: Some(1), drops_oldest: Some(true), ..Rules::default() });
    assert!(site.forward("ops", "a", 1, "b") && !site.forward("ops", "a", 2, "b"));
    site.receive("b", 1);
    let third = Forward { previous: InboxSeq(2), ..site.plan("ops", "a", 3, "b") };
    assert!(!site.counts(third.clone()) && !site.forward("ops", "a", 1, "b"));
    assert!(site.forward("ops", "a", 2, "b"));
    site.receive("b", 2);
    assert!(site.counts(third));
    site.receive("b", 1);
    assert_eq!(site.show("b"), "1r 2r 3w");
    assert_eq!(site.state.sessions().forwarded_by(session_key("ops", "")).unwrap().images, 3);
}

#[test]
fn forward_needs_equal_seals() {
    for (seals, is_allowed) in
        [(["", "age1a"], false), (["age1a", ""], false), (["age1a", "age1b"], false), (["age1a"; 2], true)]
    {
        let mut site = Site::new();
        for (name, seal) in NAMES.into_iter().zip(seals) {
            site.apply(RecordBody::Register { name: name.into(), seal: seal.into() });
        }
        site.send(&["a"]);
        assert_eq!(site.forward("ops", "a", 1, "b"), is_allowed, "{seals:?}");
    }
}

#[test]
fn erasing_frees_at_once_and_no_forward_or_result_outruns_it() {
    let mut site = Site::new();
    let other = site.send(&["b"]);
    let record = site.send(&["a", "b"]);
    site.receive("a", 1);
    (0..5).for_each(|number| assert!(site.forward(&format!("ops-{number}"), "a", 1, "pool")));
    site.lease(5);
    site.change("", HistoryAction::Erase { record: other, original: site.state.images.at(record).image });
    site.erase("", record);
    assert_eq!(site.stored, [other].into());
    assert!(site.show("pool").ends_with("5l"));
    assert!(!site.forward("late", "pool", 5, "a") && site.try_send(&["a"], Some(5)).is_none());
    site.trim_after(0);
    assert_eq!(NAMES.map(|name| site.show(name)), ["", "1w 2w", ""]);
    let left = site.state.reader().image_at(site.id("b"), InboxSeq(2)).unwrap();
    assert_eq!(
        (left.is_damaged, left.details.path(), left.details.content_type(), site.state.images().damaged()),
        (true, None, Some(ERASED_TYPE), 0)
    );
    site.receive("b", 2);
    assert_eq!(site.show("b"), "1r");
}

#[test]
fn receiver_erases_only_in_its_own_inbox() {
    let mut site = Site::new();
    site.send(&["b"]);
    let record = site.send(&NAMES);
    site.erase("pool", record);
    assert!(matches!(site.erase("b", record), Outcome::Inbox(Err(_), _)));
    assert_eq!(NAMES.map(|name| site.show(name)), ["1w", "1w 2w", ""]);
    assert!(site.stored.contains(&record));
}

#[test]
fn key_learns_the_fate_of_what_it_sent_or_may_read() {
    let mut site = Site::new();
    let record = site.send(&["a", "pool"]);
    site.lease(1);
    let result = site.try_send(&["b"], Some(1)).unwrap();
    let seen = |send_as: &str, receive: &str| {
        let grant = Grant { send_as: vec![send_as.into()], receive: vec![receive.into()], ..Grant::default() };
        let found = site.find_as(Query::everywhere().at(record.0), Some(&grant)).pop()?;
        assert_eq!(found.results, [result]);
        Some(found.receivers.iter().map(|at| at.fate).collect::<Vec<_>>())
    };
    assert_eq!(seen("cam", "x"), Some(vec![Fate::Waiting, Fate::Received]));
    assert_eq!(seen("x", "pool"), Some(vec![Fate::Received]));
    assert_eq!(seen("x", "b"), None);
}

#[test]
fn searches_find_what_a_plain_filter_finds_although_the_clock_jumps() {
    type Filter = (fn(&mut Query), fn(&FoundImage) -> bool);
    let filters: [Filter; 8] = [
        (
            |query| [query.since_ms, query.until_ms] = [Some(150_000), Some(190_000)],
            |image| (150_000..190_000).contains(&image.accepted_ms),
        ),
        (
            |query| query.modified_until_ms = Some(3000),
            |image| image.description.details().modified_ns().is_some_and(|ns| ns < 3_000_000_000),
        ),
        (
            |query| query.details = Details::default().with_label("odd", "1").unwrap(),
            |image| image.description.details().label("odd") == Some("1"),
        ),
        (|query| query.sender = "cam".into(), |image| image.sender == "cam"),
        (|query| query.path = "dAY/1".into(), |image| image.description.name().starts_with('1')),
        (|query| query.path = "1*.PNG".into(), |image| image.description.name().starts_with('1')),
        (|query| (query.path, query.is_exact) = ("12.png".into(), true), |image| image.description.name() == "12.png"),
        (|query| query.image = "s6.100".parse().ok(), |image| image.image.to_string() == "s6.100"),
    ];
    let mut hits = [0; 8];
    for seed in 0..8 {
        let mut site = Site::new();
        site.session("cam");
        (0..400).for_each(|_| site.step(seed));
        for name in ["", "a", "pool"] {
            let all = site.find(Query::of(name));
            for ((narrow, fits), hits) in filters.iter().zip(&mut hits) {
                let mut query = Query::of(name);
                narrow(&mut query);
                assert!(site.find(query.clone()).iter().eq(all.iter().filter(|image| fits(image))), "{seed} {query:?}");
                query.is_backwards = true;
                assert!(
                    site.find(query.clone()).iter().eq(all.iter().rev().filter(|image| fits(image))),
                    "{seed} {query:?}"
                );
                *hits += site.find(query).len();
            }
        }
    }
    assert!(!hits.contains(&0), "{hits:?}");
}

#[test]
fn path_without_a_star_is_a_part_only_until_whole_paths_are_enabled() {
    let mut site = Site::new();
    site.session("cam");
    (0..200).for_each(|_| site.step(1));
    let count = |site: &Site, path: &str| {
        let mut query = Query::everywhere();
        query.path = path.to_owned();
        site.find(query).len()
    };
    let all = count(&site, "day/*");
    assert!(all > 0);
    assert_eq!(count(&site, "day/"), all);
    site.apply(RecordBody::Enable { version: Version::WHOLE_PATHS, is_new: false });
    assert_eq!(["day/", "png", "day/*", "*png"].map(|path| count(&site, path)), [0, 0, all, all]);
}

#[test]
fn bytes_are_stored_exactly_while_an_inbox_has_them() {
    for seed in 0..20 {
        let mut site = Site::new();
        for _ in 0..10 {
            (0..50).for_each(|_| site.step(seed));
            site.trim_after(0);
            let found = NAMES.map(|name| site.find(Query::of(name))).concat();
            let needed = found.iter().filter(|image| !image.is_damaged).map(|image| image.original_record);
            assert_eq!(site.stored, needed.collect(), "seed {seed}");
            let damaged = found
                .iter()
                .filter(|image| image.is_damaged && !image.is_erased && image.receivers[0].fate != Fate::Received);
            assert_eq!(
                damaged.map(|image| image.record).collect::<BTreeSet<_>>().len() as u64,
                site.state.images().damaged()
            );
        }
        NAMES.iter().for_each(|name| site.unregister(name));
        site.trim_after(0);
        assert_eq!((site.state.images.len(), site.state.images.bytes(), site.state.descriptions().pages()), (0, 0, 0));
    }
}

#[test]
fn these_tests_catch_the_mutants() {
    let cases: [(Mutant, fn()); 9] = [
        (Mutant::EraseStopsAtGaps, audit::erasing_follows_a_picture_past_a_result_that_has_gone),
        (Mutant::FreeWhileRetained, bytes_are_stored_exactly_while_an_inbox_has_them),
        (Mutant::TrimKeepsBytes, bytes_are_stored_exactly_while_an_inbox_has_them),
        (Mutant::FreeWhileForwarded, forwards_keep_their_owners_bytes_and_copies_after_its_inbox_is_gone),
        (Mutant::TrimByWallClock, received_image_keeps_its_copies_for_a_day_of_log_time_and_its_sender_does_not_wait),
        (Mutant::ForwardTwice, session_forwards_each_place_once_in_order_and_waits_for_room),
        (Mutant::ForwardSkips, session_forwards_each_place_once_in_order_and_waits_for_room),
        (Mutant::TimesAscend, searches_find_what_a_plain_filter_finds_although_the_clock_jumps),
        (Mutant::EraseInOtherInboxes, receiver_erases_only_in_its_own_inbox),
    ];
    for (mutant, test) in cases {
        assert!(catch_unwind(|| mutant.while_planted(test)).is_err(), "{mutant:?}");
    }
}

#[test]
fn nothing_is_evicted_for_an_image_that_would_go_at_once() {
    let mut site = Site::upgraded();
    site.retain("pool", None, Some(10));
    site.configure("pool", Rules { keep_ms: Some(5000), ..Rules::default() });
    site.send(&["pool"]);
    site.lease(1);
    site.time_ms += 5000;
    site.send(&["pool"]);
    site.receive("pool", 2);
    site.work("pool", InboxAction::Done { places: vec![InboxSeq(1)] });
    site.trim_after(0);
    assert_eq!(site.show("pool"), "2r");

    // The default history has a tenth of the room of three nodes for two copies.
    site.tell_room(1 << 30, 27_400, false);
    site.send(&["a"]);
    let ready = site.ready(&["a"], None);
    site.apply(RecordBody::Ready(Ready { fingerprint: Fingerprint { length: 900, checksum: 1 }, ..ready }));
    site.stored.insert(site.state.applied);
    site.receive("a", 2);
    site.trim_after(0);
    assert_eq!(site.show("a"), "1r");
}

#[test]
fn full_pool_that_drops_keeps_its_newest_image_beside_leased_ones() {
    let mut site = Site::upgraded();
    site.configure("pool", Rules { max_images: Some(1), drops_oldest: Some(true), ..Rules::default() });
    site.send(&["pool"]);
    site.lease(1);
    for expected in ["1l 2w", "1l 3w"] {
        assert!(site.state.makes_room(site.id("pool")));
        site.send(&["pool"]);
        site.work("pool", InboxAction::Tidy { may_drop: true });
        assert_eq!(site.show("pool"), expected);
    }
}

#[test]
fn count_of_what_a_retention_deletes_is_what_it_deletes_whatever_the_wall_clock_says() {
    let minute = 60_000;
    let by_time = |for_ms| (Some(Retention::new(Some(for_ms), None)), None);
    let changes =
        [by_time(1), by_time(13 * minute), by_time(60 * minute), (Some(Retention::new(None, Some(25))), None)];
    for (retention, keep_ms) in changes.into_iter().chain([(None, Some(14 * minute))]) {
        let mut site = Site::upgraded();
        for _ in 0..6 {
            site.send(&["pool"]);
            site.time_ms += minute / 2;
        }
        for place in [3, 1, 2, 6, 5, 4] {
            site.receive("pool", place);
            site.time_ms += minute / 2;
        }
        site.ahead_ms = 100 * minute;
        site.trim_after(0);
        let change = HistoryLimit { retention, keep_ms };
        let mut tally = Tally { is_unfinished: true, ..Tally::default() };
        while tally.is_unfinished {
            tally = with_tiny_pages(|| site.state.preview_history("pool", change, tally)).unwrap();
        }
        site.change("pool", HistoryAction::Retain { retention });
        site.configure("pool", Rules { keep_ms, ..Rules::default() });
        site.trim_after(GRACE_MS);
        assert_eq!(tally.images, 6 - site.state.history().images(), "{change:?}");
    }
}

#[test]
fn place_of_an_erased_image_counts_for_no_limit() {
    let mut site = Site::upgraded();
    site.configure("a", Rules { max_images: Some(3), ..Rules::default() });
    let records = [(); 3].map(|()| site.send(&["a"]));
    let room = |site: &Site| 3 - site.state.inboxes().at(site.id("a")).load().images;
    site.erase("", records[2]);
    assert_eq!((room(&site), site.state.why_full(site.id("a"), 1, None)), (1, None));
    site.erase("", records[0]);
    site.send(&["a"]);
    assert_eq!(room(&site), 1);
    site.receive("a", 3);
    assert_eq!(room(&site), 2);
}

#[path = "audit_test.rs"]
mod audit;
