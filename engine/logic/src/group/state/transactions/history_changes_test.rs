//! Tests of history. `docs/design/queues.md#history` has the reasons.

// They share `TestCluster`.
#[path = "routes_test.rs"]
mod routes;

use std::collections::BTreeSet;
use std::panic::catch_unwind;

use proto::capacity::NodeCapacity;
use proto::checksum::session_key;
use proto::description::{Description, Details};
use proto::grants::Grant;
use proto::history::{
    DEFAULT_RETAIN_MS, ERASED_TYPE, ForwardRecord, HistoryAction, HistoryChange, HistoryLimit, Retention,
};
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    SessionId,
};
use proto::pools::{GiveBackKind, InboxAction, InboxChange};
use proto::postponed_limits::{DeletionPreview, GRACE_MS};
use proto::query::{Fate, FoundImage, Query};
use proto::record::{HolderCopies, Ready, Record, RecordBody};
use proto::refusal::Refusal;
use proto::ring::Member;
use proto::rules::Rules;
use proto::time::LogTime;
use proto::versions::Version;

use crate::group::state::{ApplyOutcome, ImageScan, State};
use crate::io::mutant::{Mutant, with_tiny_pages};

const NAMES: [&str; 3] = ["a", "b", "pool"];

/// A new cluster with these inboxes, and what its first node stores.
pub(crate) struct TestCluster {
    pub state: State,
    time_ms: u64,
    by: Option<Box<proto::audit::Author>>,
    ahead_ms: u64, // the leader's wall clock
    stored: BTreeSet<LogIndex>,
}

fn holder(node: u64) -> Holder {
    Holder { address: CoreAddress { node: NodeId(node), core: CoreId(0) }, incarnation: Incarnation(1) }
}

impl TestCluster {
    pub fn new() -> TestCluster {
        TestCluster::formed(true)
    }

    fn upgraded() -> TestCluster {
        let mut cluster = TestCluster::new();
        cluster.apply(RecordBody::Enable { version: Version::CURRENT, is_new: false });
        cluster
    }

    /// With the records of four images: retained, received, erased while it waited, and received after that.
    pub fn with_an_erased_image() -> (TestCluster, [LogIndex; 4]) {
        let mut cluster = TestCluster::upgraded();
        cluster.retain("b", Some(0), None);
        let records @ [_, _, erased, _] = ["a", "b", "b", "b"].map(|name| cluster.send(&[name]));
        cluster.receive("a", 1);
        cluster.receive("b", 1);
        cluster.change("b", HistoryAction::Erase { record: erased, original: cluster.state.images.at(erased).id });
        cluster.receive("b", 3);
        (cluster, records)
    }

    fn formed(is_new: bool) -> TestCluster {
        let mut fixture =
            TestCluster { state: State::default(), time_ms: 1000, ahead_ms: 0, stored: BTreeSet::new(), by: None };
        let members = [1, 2, 3].map(|node| Member::new(NodeId(node))).to_vec();
        fixture.apply(RecordBody::Genesis { cluster: ClusterId(7), members, copies: 2, image_bytes_max: 1000, is_new });
        fixture.apply(RecordBody::Enable { version: Version(9), is_new });
        for name in NAMES.iter() {
            fixture.configure(name, Rules::default());
        }
        fixture
    }

    pub fn apply(&mut self, body: RecordBody) -> ApplyOutcome {
        let index = LogIndex(self.state.applied.0 + 1);
        let record = Record { by: self.by.clone(), ..Record::new(self.time_ms, self.time_ms + self.ahead_ms, body) };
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
        self.work(
            name,
            InboxAction::Configure { is_pool: name == "pool", rules, seal: String::new(), order_by: String::new() },
        );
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
            worker: 0,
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
    pub fn change(&mut self, name: &str, body: HistoryAction) -> ApplyOutcome {
        self.apply(RecordBody::ChangeHistory(HistoryChange { name: name.into(), inbox: self.id(name), body }))
    }

    fn retain(&mut self, name: &str, for_ms: Option<u64>, bytes: Option<u64>) {
        self.change(name, HistoryAction::Retain { retention: Some(Retention::new(for_ms, bytes)) });
    }

    fn trim_after(&mut self, ms: u64) {
        self.time_ms += ms;
        while matches!(self.change("", HistoryAction::Trim { bytes: 0 }), ApplyOutcome::History(changed, ..) if changed.is_unfinished)
        {
        }
        assert!(!self.state.needs_trimming(LogTime::from_millis(self.time_ms)));
    }

    fn erase(&mut self, name: &str, record: LogIndex) -> ApplyOutcome {
        let original = self.state.images.owner_of(record).unwrap_or_default().id;
        self.change(name, HistoryAction::Erase { record, original })
    }

    fn plan(&mut self, sender: &str, name: &str, place: u64, to: &str) -> ForwardRecord {
        ForwardRecord {
            order_keys: Vec::new(),
            session: self.session(sender),
            source: (self.id(name), InboxSeq(place)),
            previous: InboxSeq(0),
            receivers: vec![to.into()],
            is_send_only: false,
        }
    }

    fn counts(&mut self, forward: ForwardRecord) -> bool {
        self.apply(RecordBody::Forward(forward)).accepted().is_some()
    }

    pub fn forward(&mut self, sender: &str, name: &str, place: u64, to: &str) -> bool {
        let forward = self.plan(sender, name, place, to);
        self.counts(forward)
    }

    fn lose(&mut self, record: LogIndex, node: u64) {
        self.apply(RecordBody::Lost(HolderCopies { holder: holder(node), records: vec![record] }));
    }

    fn unregister(&mut self, name: &str) {
        self.apply(RecordBody::Dropped { inbox: self.id(name), upto: InboxSeq(u64::MAX), unregister: true });
    }

    pub fn report_capacity(&mut self, memory_bytes: u64, disk_bytes: u64, is_full: bool) {
        for node in [1, 2, 3].map(NodeId) {
            self.apply(RecordBody::Capacity(NodeCapacity {
                node,
                memory_bytes,
                disk_bytes,
                is_filling: is_full,
                is_full,
            }));
        }
    }

    fn find_as(&self, query: Query, grant: Option<&Grant>) -> Vec<FoundImage> {
        let inbox = self.state.inboxes().inbox_of(&query.name).map(|(inbox, _)| inbox);
        let mut images = Vec::new();
        let mut rest = Some(query);
        while let Some(query) = rest {
            let page = with_tiny_pages(|| ImageScan::new(query.clone(), inbox).step(&self.state, grant)).unwrap();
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
            6 => {
                for node in 1..=2 {
                    self.lose(record, node);
                }
            }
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
    let mut cluster = TestCluster::new();
    let record = cluster.send(&["a"]);
    cluster.time_ms += 2 * DEFAULT_RETAIN_MS;
    let acked = cluster.apply(RecordBody::Acked { upto: vec![(cluster.id("a"), InboxSeq(1))] });
    assert_eq!((acked.freed().len(), cluster.state.missing_receipts(&[record]), cluster.state.counts().2), (1, 0, 0));
    assert!(cluster.state.reader().chunk_at("a", InboxSeq(1), 0, false).is_err());
    assert!(cluster.state.reader().chunk_at("a", InboxSeq(1), 0, true).is_ok());
    cluster.lose(record, 2);
    assert_eq!(cluster.state.copy_needs(LogIndex(0), 9).0.len(), 1);
    cluster.ahead_ms = DEFAULT_RETAIN_MS;
    cluster.trim_after(DEFAULT_RETAIN_MS - 1);
    assert_eq!((&*cluster.show("a"), cluster.stored.len()), ("1r", 1));
    cluster.trim_after(1);
    assert_eq!((&*cluster.show("a"), cluster.stored.len()), ("", 0));
}

#[test]
fn upgraded_cluster_and_outboxes_retain_nothing_unasked() {
    for (mut cluster, name) in
        [(TestCluster::formed(false), "a"), (TestCluster::new(), &proto::links::outbox("east", 0))]
    {
        cluster.configure(name, Rules::default());
        cluster.send(&[name]);
        cluster.receive(name, 1);
        assert!(cluster.stored.is_empty(), "{name}");
    }
}

/// A retained image is trimmed only by the limit of its inbox, measured in log time.
#[test]
fn trimming_goes_by_the_time_of_receiving_and_spares_unfinished_work() {
    let mut cluster = TestCluster::new();
    (0..6).for_each(|_| _ = cluster.send(&["pool"]));
    cluster.configure("pool", Rules { max_images: Some(4), ..Rules::default() });
    cluster.retain("pool", None, Some(20));
    cluster.lease(1);
    cluster.lease(2);
    cluster.work("pool", InboxAction::GiveBack { lease: 2, how: GiveBackKind::Reject, reason: "no cat".into() });
    for place in [6, 4, 5] {
        cluster.receive("pool", place);
        cluster.trim_after(1);
    }
    assert_eq!(cluster.show("pool"), "1l 2f 3w 4r 5r");
    assert!(cluster.state.why_full(cluster.id("pool"), 10, None).is_none());
    cluster.retain("pool", Some(0), None);
    cluster.trim_after(0);
    assert_eq!(cluster.show("pool"), "1l 2f 3w");
}

#[test]
fn released_drop_retains_while_deleting_unregistering_and_age_end_history() {
    let mut cluster = TestCluster::new();
    (0..3).for_each(|_| _ = cluster.send(&["a", "b"]));
    cluster.apply(RecordBody::Dropped { inbox: cluster.id("a"), upto: InboxSeq(2), unregister: false });
    cluster.change("a", HistoryAction::DeleteWaiting { upto: InboxSeq(3) });
    assert_eq!(cluster.show("a"), "1r 2r");
    cluster.change("a", HistoryAction::DeleteRetained { upto: InboxSeq(1) });
    cluster.configure("a", Rules { keep_ms: Some(50), ..Rules::default() });
    cluster.receive("b", 2);
    cluster.unregister("b");
    cluster.trim_after(49);
    assert_eq!((&*cluster.show("a"), cluster.stored.len()), ("2r", 1));
    cluster.trim_after(1);
    assert!(cluster.stored.is_empty());
}

/// An image is trimmed early only if it is retained by default, and space or memory is needed.
#[test]
fn only_the_default_history_gives_way() {
    let mut cluster = TestCluster::new();
    cluster.retain("b", None, None);
    for name in ["b", "a"] {
        (0..40).for_each(|_| _ = cluster.send(&[name]));
        cluster.receive(name, 40);
    }
    let after = |cluster: &mut TestCluster, memory_bytes, is_full| {
        cluster.report_capacity(memory_bytes, 200 * 4106, is_full);
        cluster.trim_after(0);
        ["a", "b"].map(|name| cluster.find(Query::of(name)).len())
    };
    assert_eq!(after(&mut cluster, 1 << 30, false), [30, 40]);
    assert_eq!(after(&mut cluster, 22_400, false), [20, 40]);
    assert_eq!(after(&mut cluster, 1 << 30, true), [3, 40]);
    cluster.change("", HistoryAction::Trim { bytes: 1 });
    assert_eq!(cluster.show("a"), "39r 40r");
    assert_eq!(after(&mut cluster, 7000, false), [0, 40]);
    assert_eq!(cluster.state.check_memory(None).unwrap_err().refusal, Refusal::NoSpace);
}

#[test]
fn forwards_keep_their_owners_bytes_and_copies_after_its_inbox_is_gone() {
    let mut cluster = TestCluster::formed(false);
    let record = cluster.send(&["pool"]);
    assert!(cluster.pass(1, "a") && !cluster.pass(1, "a") && cluster.forward("bert", "a", 1, "a"));
    assert_eq!(cluster.show("pool"), "");
    assert_eq!(
        cluster.state.sessions().forwarded_by(session_key("bert", "")).unwrap().record,
        cluster.find(Query::of("a"))[1].record
    );
    cluster.unregister("pool");
    cluster.receive("a", 1);
    cluster.lose(record, 2);
    assert_eq!(cluster.state.copy_needs(LogIndex(0), 9).0[0].index, record);
    let entry = cluster.state.reader().entries_after(cluster.id("a"), InboxSeq(0), 9).remove(0);
    assert_eq!(
        (entry.seq.0, entry.original_record, entry.holders, cluster.stored.len()),
        (2, record, vec![holder(1)], 1)
    );
    assert_eq!(
        (&*entry.sender, entry.description.shown(), entry.description.details().origin()),
        ("bert", "Day/2.png", Some("cam"))
    );
    cluster.receive("a", 2);
    assert!(cluster.stored.is_empty());
}

#[test]
fn session_forwards_each_place_once_in_order_and_waits_for_capacity() {
    let mut cluster = TestCluster::new();
    (0..3).for_each(|_| _ = cluster.send(&["a"]));
    cluster.configure("b", Rules { max_images: Some(1), drops_oldest: Some(true), ..Rules::default() });
    assert!(cluster.forward("ops", "a", 1, "b") && !cluster.forward("ops", "a", 2, "b"));
    cluster.receive("b", 1);
    let third = ForwardRecord { previous: InboxSeq(2), ..cluster.plan("ops", "a", 3, "b") };
    assert!(!cluster.counts(third.clone()) && !cluster.forward("ops", "a", 1, "b"));
    assert!(cluster.forward("ops", "a", 2, "b"));
    cluster.receive("b", 2);
    assert!(cluster.counts(third));
    cluster.receive("b", 1);
    assert_eq!(cluster.show("b"), "1r 2r 3w");
    assert_eq!(cluster.state.sessions().forwarded_by(session_key("ops", "")).unwrap().images, 3);
}

#[test]
fn forward_needs_equal_seals() {
    for (seals, is_allowed) in
        [(["", "age1a"], false), (["age1a", ""], false), (["age1a", "age1b"], false), (["age1a"; 2], true)]
    {
        let mut cluster = TestCluster::new();
        for (name, seal) in NAMES.into_iter().zip(seals) {
            cluster.apply(RecordBody::Register { name: name.into(), seal: seal.into() });
        }
        cluster.send(&["a"]);
        assert_eq!(cluster.forward("ops", "a", 1, "b"), is_allowed, "{seals:?}");
    }
}

/// An image is erased everywhere only if an administrator names both its record and its id.
#[test]
fn erasing_frees_at_once_and_no_forward_or_result_outruns_it() {
    let mut cluster = TestCluster::new();
    let other = cluster.send(&["b"]);
    let record = cluster.send(&["a", "b"]);
    cluster.receive("a", 1);
    for number in 0..5 {
        assert!(cluster.forward(&format!("ops-{number}"), "a", 1, "pool"));
    }
    cluster.lease(5);
    cluster.change("", HistoryAction::Erase { record: other, original: cluster.state.images.at(record).id });
    cluster.erase("", record);
    assert_eq!(cluster.stored, [other].into());
    assert!(cluster.show("pool").ends_with("5l"));
    assert!(!cluster.forward("late", "pool", 5, "a") && cluster.try_send(&["a"], Some(5)).is_none());
    cluster.trim_after(0);
    assert_eq!(NAMES.map(|name| cluster.show(name)), ["", "1w 2w", ""]);
    let left = cluster.state.reader().image_at(cluster.id("b"), InboxSeq(2)).unwrap();
    assert_eq!(
        (left.is_damaged, left.details.path(), left.details.content_type(), cluster.state.images().damaged()),
        (true, None, Some(ERASED_TYPE), 0)
    );
    cluster.receive("b", 2);
    assert_eq!(cluster.show("b"), "1r");
}

/// Erasing in one inbox needs a key that manages that inbox.
#[test]
fn receiver_erases_only_in_its_own_inbox() {
    let mut cluster = TestCluster::new();
    cluster.send(&["b"]);
    let record = cluster.send(&NAMES);
    cluster.erase("pool", record);
    assert!(matches!(cluster.erase("b", record), ApplyOutcome::Inbox(Err(_), _)));
    assert_eq!(NAMES.map(|name| cluster.show(name)), ["1w", "1w 2w", ""]);
    assert!(cluster.stored.contains(&record));
}

#[test]
fn key_learns_the_fate_of_what_it_sent_or_may_read() {
    let mut cluster = TestCluster::new();
    let record = cluster.send(&["a", "pool"]);
    cluster.lease(1);
    let result = cluster.try_send(&["b"], Some(1)).unwrap();
    let seen = |send_as: &str, receive: &str| {
        let grant = Grant { send_as: vec![send_as.into()], receive: vec![receive.into()], ..Grant::default() };
        let found = cluster.find_as(Query::everywhere().at(record.0), Some(&grant)).pop()?;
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
        (|query| query.path = "dAY/12.png".into(), |image| image.description.name() == "12.png"),
        (|query| query.path = "1*.PNG".into(), |image| image.description.name().starts_with('1')),
        (|query| (query.path, query.is_exact) = ("12.png".into(), true), |image| image.description.name() == "12.png"),
        (|query| query.image = "s6.100".parse().ok(), |image| image.image.to_string() == "s6.100"),
    ];
    let mut hits = [0; 8];
    for seed in 0..8 {
        let mut cluster = TestCluster::new();
        cluster.session("cam");
        for _ in 0..400 {
            cluster.step(seed);
        }
        for name in ["", "a", "pool"] {
            let all = cluster.find(Query::of(name));
            for ((narrow, fits), hits) in filters.iter().zip(&mut hits) {
                let mut query = Query::of(name);
                narrow(&mut query);
                assert!(
                    cluster.find(query.clone()).iter().eq(all.iter().filter(|image| fits(image))),
                    "{seed} {query:?}"
                );
                query.is_backwards = true;
                assert!(
                    cluster.find(query.clone()).iter().eq(all.iter().rev().filter(|image| fits(image))),
                    "{seed} {query:?}"
                );
                *hits += cluster.find(query).len();
            }
        }
    }
    assert!(!hits.contains(&0), "{hits:?}");
}

#[test]
fn path_without_a_star_is_no_part() {
    let mut cluster = TestCluster::new();
    cluster.session("cam");
    for _ in 0..200 {
        cluster.step(1);
    }
    let count = |cluster: &TestCluster, path: &str| {
        let mut query = Query::everywhere();
        query.path = path.to_owned();
        cluster.find(query).len()
    };
    let all = count(&cluster, "day/*");
    assert!(all > 0);
    assert_eq!(["day/", "png", "day/*", "*png"].map(|path| count(&cluster, path)), [0, 0, all, all]);
}

/// The bytes of an image are freed only when no inbox has it, or a forward of it.
#[test]
fn bytes_are_stored_exactly_while_an_inbox_has_them() {
    for seed in 0..20 {
        let mut cluster = TestCluster::new();
        for _ in 0..10 {
            for _ in 0..50 {
                cluster.step(seed);
            }
            cluster.trim_after(0);
            let found = NAMES.map(|name| cluster.find(Query::of(name))).concat();
            let needed = found.iter().filter(|image| !image.is_damaged).map(|image| image.original_record);
            assert_eq!(cluster.stored, needed.collect(), "seed {seed}");
            let damaged = found
                .iter()
                .filter(|image| image.is_damaged && !image.is_erased && image.receivers[0].fate != Fate::Received);
            assert_eq!(
                damaged.map(|image| image.record).collect::<BTreeSet<_>>().len() as u64,
                cluster.state.images().damaged()
            );
        }
        for name in NAMES.iter() {
            cluster.unregister(name);
        }
        cluster.trim_after(0);
        assert_eq!(
            (cluster.state.images.len(), cluster.state.images.bytes(), cluster.state.descriptions().pages()),
            (0, 0, 0)
        );
    }
}

#[test]
fn these_tests_catch_the_mutants() {
    let cases: [(Mutant, fn()); 9] = [
        (Mutant::EraseStopsAtGaps, audit::erasing_follows_an_image_past_a_result_that_has_gone),
        (Mutant::FreeWhileRetained, bytes_are_stored_exactly_while_an_inbox_has_them),
        (Mutant::TrimKeepsBytes, bytes_are_stored_exactly_while_an_inbox_has_them),
        (Mutant::FreeWhileForwarded, forwards_keep_their_owners_bytes_and_copies_after_its_inbox_is_gone),
        (Mutant::TrimByWallClock, received_image_keeps_its_copies_for_a_day_of_log_time_and_its_sender_does_not_wait),
        (Mutant::ForwardTwice, session_forwards_each_place_once_in_order_and_waits_for_capacity),
        (Mutant::ForwardSkips, session_forwards_each_place_once_in_order_and_waits_for_capacity),
        (Mutant::TimesAscend, searches_find_what_a_plain_filter_finds_although_the_clock_jumps),
        (Mutant::EraseInOtherInboxes, receiver_erases_only_in_its_own_inbox),
    ];
    for (mutant, test) in cases {
        assert!(catch_unwind(|| mutant.while_planted(test)).is_err(), "{mutant:?}");
    }
}

#[test]
fn nothing_is_evicted_for_an_image_that_would_go_at_once() {
    let mut cluster = TestCluster::upgraded();
    cluster.retain("pool", None, Some(10));
    cluster.configure("pool", Rules { keep_ms: Some(5000), ..Rules::default() });
    cluster.send(&["pool"]);
    cluster.lease(1);
    cluster.time_ms += 5000;
    cluster.send(&["pool"]);
    cluster.receive("pool", 2);
    cluster.work("pool", InboxAction::Done { places: vec![InboxSeq(1)] });
    cluster.trim_after(0);
    assert_eq!(cluster.show("pool"), "2r");

    // The default history has a tenth of the space of three nodes for two copies.
    cluster.report_capacity(1 << 30, 27_400, false);
    cluster.send(&["a"]);
    let ready = cluster.ready(&["a"], None);
    cluster.apply(RecordBody::Ready(Ready { fingerprint: Fingerprint { length: 900, checksum: 1 }, ..ready }));
    cluster.stored.insert(cluster.state.applied);
    cluster.receive("a", 2);
    cluster.trim_after(0);
    assert_eq!(cluster.show("a"), "1r");
}

#[test]
fn full_pool_that_drops_keeps_its_newest_image_beside_leased_ones() {
    let mut cluster = TestCluster::upgraded();
    cluster.configure("pool", Rules { max_images: Some(1), drops_oldest: Some(true), ..Rules::default() });
    cluster.send(&["pool"]);
    cluster.lease(1);
    for expected in ["1l 2w", "1l 3w"] {
        assert!(cluster.state.drops_oldest(cluster.id("pool")));
        cluster.send(&["pool"]);
        cluster.work("pool", InboxAction::EnforceLimits { may_drop: true });
        assert_eq!(cluster.show("pool"), expected);
    }
}

#[test]
fn count_of_what_a_retention_deletes_is_what_it_deletes_whatever_the_wall_clock_says() {
    let minute = 60_000;
    let by_time = |for_ms| (Some(Retention::new(Some(for_ms), None)), None);
    let changes =
        [by_time(1), by_time(13 * minute), by_time(60 * minute), (Some(Retention::new(None, Some(25))), None)];
    for (retention, keep_ms) in changes.into_iter().chain([(None, Some(14 * minute))]) {
        let mut cluster = TestCluster::upgraded();
        for _ in 0..6 {
            cluster.send(&["pool"]);
            cluster.time_ms += minute / 2;
        }
        for place in [3, 1, 2, 6, 5, 4] {
            cluster.receive("pool", place);
            cluster.time_ms += minute / 2;
        }
        cluster.ahead_ms = 100 * minute;
        cluster.trim_after(0);
        let change = HistoryLimit { retention, keep_ms };
        let mut tally = DeletionPreview { is_unfinished: true, ..DeletionPreview::default() };
        while tally.is_unfinished {
            tally = with_tiny_pages(|| cluster.state.preview_history("pool", change, tally)).unwrap();
        }
        cluster.change("pool", HistoryAction::Retain { retention });
        cluster.configure("pool", Rules { keep_ms, ..Rules::default() });
        cluster.trim_after(GRACE_MS);
        assert_eq!(tally.images, 6 - cluster.state.history().images(), "{change:?}");
    }
}

#[test]
fn place_of_an_erased_image_counts_for_no_limit() {
    let mut cluster = TestCluster::upgraded();
    cluster.configure("a", Rules { max_images: Some(3), ..Rules::default() });
    let records = [(); 3].map(|()| cluster.send(&["a"]));
    let capacity = |cluster: &TestCluster| 3 - cluster.state.inboxes().at(cluster.id("a")).load().images;
    cluster.erase("", records[2]);
    assert_eq!((capacity(&cluster), cluster.state.why_full(cluster.id("a"), 1, None)), (1, None));
    cluster.erase("", records[0]);
    cluster.send(&["a"]);
    assert_eq!(capacity(&cluster), 1);
    cluster.receive("a", 3);
    assert_eq!(capacity(&cluster), 2);
}

#[path = "audit_test.rs"]
mod audit;
