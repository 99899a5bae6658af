//! Snapshots with pages, from a state to files and back; and the queries that need those files.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::client::{ClientReply, ClientRequest};
use proto::grants::Grant;
use proto::ids::{CoreId, InboxSeq, LogIndex, RequestId, Term};
use proto::record::{HolderCopies, RecordBody};
use proto::refusal::Refusal;
use proto::request_class::Freshness;
use proto::rules::Rules;
use proto::versions::Version;

use super::{SnapshotBase, SnapshotWriter, WriteStep};
use crate::group::log::SnapshotId;
use crate::group::queries::Queries;
use crate::group::snapshot::load::read_page;
use crate::group::snapshot::local::LocalSnapshots;
use crate::group::snapshot::page_files::PageFiles;
use crate::group::snapshot::{
    Catalog, LoadedSnapshot, SnapshotHeader, SnapshotLoader, check_descriptions, describe, load,
};
use crate::group::state::{PoolFeed, RecordGenerator, State, TestCluster, debug_dump};
use crate::io::context::test_context;
use crate::io::events::{ConnId, CoreNote, Effect, SnapshotFile};
use crate::io::mutant::{Mutant, with_tiny_pages};
use crate::io::start::PageSource;

const ENABLE: RecordBody = RecordBody::Enable { version: Version(9), is_new: false };

#[derive(Default)]
struct WriterTestDisk {
    files: BTreeMap<SnapshotFile, Vec<u8>>,
    catalog: Arc<Catalog>,
}

impl WriterTestDisk {
    fn begin(&self, state: &mut State, carries: bool) -> SnapshotWriter {
        let carried = self.catalog.files().filter(|_| carries).collect();
        SnapshotWriter::new(
            state,
            SnapshotId { index: state.applied(), term: Term(1) },
            SnapshotBase { catalog: self.catalog.clone(), carried, ..SnapshotBase::default() },
        )
    }

    /// Returns whether more steps follow.
    fn step(&mut self, writer: &mut SnapshotWriter, state: &mut State) -> bool {
        match writer.step(state) {
            WriteStep::Write(file, _, bytes) => self.files.entry(file).or_default().extend(bytes),
            WriteStep::Finish(_) => {}
            WriteStep::Fetch(_, page) => assert!(writer.supply(Some(&read_page(&self.files, &page).unwrap()))),
            WriteStep::Done => return false,
        }
        true
    }

    /// Returns the bytes of its page files.
    fn snapshot(&mut self, state: &mut State, carries: bool) -> u64 {
        let mut writer = self.begin(state, carries);
        while self.step(&mut writer, state) {}
        let written = writer.finish(state);
        self.catalog = Arc::new(written.catalog);
        2 * written.files.values().sum::<u64>()
    }

    fn load(&self, like: &State) -> State {
        load(&self.files[&SnapshotFile::Root(like.applied())], like.cluster().id(), &self.files).unwrap().1
    }

    fn described(&self, mut state: State) -> State {
        describe(&mut state, LogIndex(0)..=LogIndex(u64::MAX), &self.files).unwrap();
        state
    }
}

fn inbox(images: usize) -> PoolFeed {
    let mut feed = PoolFeed::of(false, Rules::default());
    feed.apply(ENABLE);
    feed.with(images)
}

#[test]
fn node_with_tiny_pages_snapshots_and_restarts_judges_like_one_without() {
    for seed in 0..6 {
        let [mut plain, mut paged] = [seed; 2].map(RecordGenerator::new);
        assert_eq!(plain.apply(ENABLE), paged.apply(ENABLE));
        let mut disk = WriterTestDisk::default();
        for round in 0..6 {
            let then = plain.state.clone();
            let mut writer = disk.begin(&mut paged.state, round % 2 == 1);
            let mut steps = 0;
            while with_tiny_pages(|| disk.step(&mut writer, &mut paged.state)) || steps < 400 {
                plain.step();
                with_tiny_pages(|| paged.step());
                steps += 1;
            }
            disk.catalog = Arc::new(with_tiny_pages(|| writer.finish(&mut paged.state)).catalog);
            assert_eq!(debug_dump(&disk.described(disk.load(&then))), debug_dump(&then), "seed {seed}");
            if round == 2 {
                disk.snapshot(&mut paged.state, false);
                paged.state = disk.load(&paged.state);
                disk.catalog = Arc::default();
                assert_eq!(plain.apply(ENABLE), paged.apply(ENABLE));
            }
        }
        assert_eq!(debug_dump(&disk.described(paged.state)), debug_dump(&plain.state), "seed {seed}");
    }
}

#[test]
fn history_forwards_and_unfinished_erasures_survive_a_snapshot() {
    for seed in 0..6 {
        let mut site = TestCluster::new();
        let mut disk = WriterTestDisk::default();
        for round in 0..30 {
            for _ in 0..15 {
                site.step(seed);
            }
            let then = disk.described(site.state.clone());
            with_tiny_pages(|| disk.snapshot(&mut site.state, round % 2 == 1));
            assert_eq!(debug_dump(&disk.described(disk.load(&then))), debug_dump(&then), "seed {seed}");
        }
    }
}

#[test]
fn that_comparison_catches_a_torn_snapshot() {
    let planted =
        || Mutant::SnapshotTorn.while_planted(node_with_tiny_pages_snapshots_and_restarts_judges_like_one_without);
    assert!(std::panic::catch_unwind(planted).is_err());
}

#[test]
fn abandoned_snapshot_leaves_the_descriptions_in_memory() {
    let keeps_names = || {
        let mut feed = inbox(100);
        let mut abandoned = WriterTestDisk::default();
        let mut writer = abandoned.begin(&mut feed.state, false);
        while abandoned.step(&mut writer, &mut feed.state) {}
        check_descriptions(&feed.state, &WriterTestDisk::default().files).is_ok()
    };
    assert!(keeps_names() && !Mutant::SettledBeforeRoot.while_planted(keeps_names));
}

#[test]
fn snapshot_writes_what_changed_and_the_reserve_covers_writing_all_rows() {
    let mut feed = inbox(50_000);
    let mut disk = WriterTestDisk::default();
    let all = disk.snapshot(&mut feed.state, false);
    feed.apply(RecordBody::Acked { upto: vec![(feed.inbox, InboxSeq(10))] });
    let mut feed = feed.with(10);
    assert!(disk.snapshot(&mut feed.state, false) < all / 40);
    feed.apply(ENABLE);
    disk.catalog = Arc::default();
    assert!(
        (all / 10..LocalSnapshots::default().pages_bound(&feed.state) / 2)
            .contains(&disk.snapshot(&mut feed.state, false))
    );
}

#[test]
fn root_is_usable_without_a_file_that_has_only_descriptions() {
    let mut disk = WriterTestDisk::default();
    let mut feed = with_tiny_pages(|| inbox(500));
    with_tiny_pages(|| disk.snapshot(&mut feed.state, false));
    let first = disk.catalog.files().next().unwrap();
    disk.files.retain(|file, _| !first.copies().contains(file));
    let root = &disk.files[&SnapshotFile::Root(feed.state.applied())];
    let LoadedSnapshot { state, catalog, .. } =
        LoadedSnapshot::read(root, feed.state.cluster().id(), &disk.files).unwrap();
    assert!(state.counts() == feed.state.counts() && check_descriptions(&state, &disk.files).is_err());
    let files = PageFiles::new(&disk.files.files(), catalog);
    assert!(files.needs_compaction(false) && files.base(LogIndex(u64::MAX)).carried.contains(&first));
}

#[test]
fn receiver_of_a_snapshot_needs_only_the_later_descriptions() {
    with_tiny_pages(|| {
        let mut feed = inbox(100);
        let mut own = feed.state.clone();
        WriterTestDisk::default().snapshot(&mut own, false);
        feed = feed.with(10);
        let mut source = WriterTestDisk::default();
        source.snapshot(&mut feed.state, false);
        let root = &source.files[&SnapshotFile::Root(feed.state.applied())];
        let mut loading = SnapshotLoader::after(SnapshotHeader::decode(root).unwrap(), &own);
        loading.feed(root).unwrap();
        let state = loading.finish_from(&source.files).unwrap().state;
        let foreign = state.descriptions().stored_after(LogIndex(0)).filter(|(_, page)| page.index != own.applied());
        assert_eq!(foreign.map(|(first, _)| first.0 - own.applied().0).collect::<Vec<_>>(), [1, 3, 9]);
    });
}

#[test]
fn damage_notice_needs_no_read_and_keeps_the_name_after_the_original_has_gone() {
    let mut feed = inbox(1);
    let record = feed.state.applied();
    let mut disk = WriterTestDisk::default();
    disk.snapshot(&mut feed.state, false);
    feed.state = disk.load(&feed.state);
    disk.catalog = Arc::new(Catalog { used_bytes: disk.catalog.used_bytes.clone(), ..Catalog::default() });
    feed.apply(RecordBody::Register { name: "cam".into(), seal: String::new() });
    while let Some(&[holder, ..]) = feed.state.images().holders_of(record) {
        feed.apply(RecordBody::Lost(HolderCopies { holder, records: vec![record] }));
    }
    feed.apply(RecordBody::Acked { upto: vec![(feed.inbox, InboxSeq(1))] });
    disk.snapshot(&mut feed.state, true);
    let notices = disk.described(disk.load(&feed.state)).reader().waiting_after("cam", InboxSeq(0)).unwrap().images;
    assert_eq!((notices.len(), &*notices[0].name, notices[0].is_damaged), (1, "a.png", true));
}

/// What a listing of two images gets if a record is applied while their names are read.
fn listed_despite(meanwhile: impl FnOnce(&PoolFeed) -> RecordBody) -> Result<Vec<(u64, String)>, Refusal> {
    let message = ClientRequest::Waiting {
        request: RequestId(1),
        name: "a".into(),
        after: InboxSeq(0),
        is_fresh: false,
        wait_ms: 0,
    };
    answered_despite(message, meanwhile)
}

fn answered_despite(
    message: ClientRequest,
    meanwhile: impl FnOnce(&PoolFeed) -> RecordBody,
) -> Result<Vec<(u64, String)>, Refusal> {
    let mut feed = inbox(2);
    let grant = Grant { name: "viewer".into(), receive: vec!["a".into()], ..Grant::default() };
    feed.apply(RecordBody::Grant(grant.clone()));
    let mut disk = WriterTestDisk::default();
    disk.snapshot(&mut feed.state, false);
    feed.state = disk.load(&feed.state);
    let mut queries = Queries::default();
    let mut cx = test_context!();
    let note =
        CoreNote::ClientQuery { conn: ConnId(1), message, freshness: Freshness::Applied, grant: Some(grant.into()) };
    queries.on_note(&mut cx, &feed.state, CoreId(0), note);
    queries.resume_description_waits(&mut cx, &feed.state, |_, _| true);
    assert!(cx.out.is_empty());
    feed.apply(meanwhile(&feed));
    queries.resume_description_waits(&mut cx, &disk.described(feed.state), |_, _| panic!("all are in memory"));
    let Some(Effect::Notify { note: CoreNote::ClientQueryReply { message, .. }, .. }) = cx.out.pop() else {
        panic!("no answer")
    };
    match message {
        ClientReply::Waiting { page, .. } => {
            Ok(page.images.into_iter().map(|image| (image.seq.0, image.name)).collect())
        }
        ClientReply::Failure { refusal, .. } => Err(refusal),
        other => panic!("{other:?}"),
    }
}

#[test]
fn rows_and_rights_are_looked_at_again_after_a_read() {
    let dropped =
        listed_despite(|feed| RecordBody::Dropped { inbox: feed.inbox, upto: InboxSeq(1), unregister: false });
    assert_eq!(dropped, Ok(vec![(2, "a.png".to_owned())]));
    assert_eq!(listed_despite(|_| RecordBody::Revoke { key: Default::default() }), Err(Refusal::Busy));
}

#[test]
fn search_is_refused_if_its_inbox_is_unregistered_during_a_read() {
    let search = ClientRequest::Query { request: RequestId(1), query: Box::new(proto::query::Query::of("a")) };
    let unregister =
        |feed: &PoolFeed| RecordBody::Dropped { inbox: feed.inbox, upto: InboxSeq(u64::MAX), unregister: true };
    assert_eq!(answered_despite(search, unregister), Err(Refusal::UnknownReceiver));
}

#[test]
fn image_that_may_have_been_deleted_before_a_snapshot_is_in_doubt_unless_it_is_retained() {
    let (mut site, records) = TestCluster::with_an_erased_image();
    let doubts = |state: &State| records.map(|record| state.is_receipt_in_doubt(record));
    assert_eq!(doubts(&site.state), [false; 4]);
    assert_eq!(site.state.inboxes().deleted(&records[2..3]), 1);

    let mut disk = WriterTestDisk::default();
    disk.snapshot(&mut site.state, false);
    assert_eq!(doubts(&disk.load(&site.state)), [false, true, true, false]);
}
