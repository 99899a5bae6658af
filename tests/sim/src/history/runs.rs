//! The final checks of history in every run, and its directed schedules, which need tiny pages.

use std::time::Duration;

use proto::client::ClientRequest;
use proto::cluster_change::ClusterChange;
use proto::history::{DEFAULT_RETAIN_MS, HistoryAction, HistoryChange, Retention};
use proto::ids::{InboxId, InboxSeq, RequestId};
use proto::query::Query;
use proto::rules::Rules;
use proto::time::Timestamp;
use proto::versions::Version;

use super::draws::{ARCHIVE, ATTIC, TRIAGE, receive};
use super::historian::{HistoryUser, TaskSource};
use super::tasks::HistoryTask;
use crate::faults::Fault;
use crate::scenario::Run;

const HOUR_MS: i64 = 3_600_000;
/// The nodes follow a jump of all clocks within this time.
const CLOCKS_AGREE_WITHIN: Duration = Duration::from_secs(4);

impl Run {
    /// Asks that nothing be retained, once the leader has trimmed by itself what is due.
    pub(crate) fn end_history(&mut self) {
        let checks = &self.world.checks;
        if checks.history.retained.is_empty() || checks.history.overdue(checks.state()).is_some() {
            return;
        }
        let of_inbox = |&inbox: &InboxId| {
            let name = checks.state().inboxes().name_of(inbox)?.to_owned();
            Some(HistoryChange { name, inbox, body: HistoryAction::Retain { retention: None } })
        };
        let mut changes: Vec<HistoryChange> = checks.history.retentions.keys().filter_map(of_inbox).collect();
        changes.push(HistoryChange::for_cluster(HistoryAction::RetainByDefault { for_ms: 0 }));
        for change in changes {
            self.change_history(change);
        }
    }

    /// A settled cluster gets a small history again.
    pub(crate) fn retain_some(&mut self) {
        if self.world.checks.enabled() >= Version::BASE {
            self.change_history(HistoryChange::for_cluster(HistoryAction::RetainByDefault {
                for_ms: DEFAULT_RETAIN_MS,
            }));
            self.submit_round(3000);
            self.pass(Duration::from_secs(1));
        }
    }

    /// One image is only retained, and only a forward needs another. Both outlast all nodes that first had them.
    pub fn history_outlasts_its_holders(&mut self) {
        let [_, attic, _] = self.add_history_user();
        self.scan(&[ATTIC], &[70_000]);
        self.carry_out([HistoryTask::replay(self.all_of(ATTIC), 1, &[ARCHIVE])]);
        self.carry_out([HistoryTask::change(ATTIC, attic, HistoryAction::DeleteWaiting { upto: InboxSeq(1) })]);
        self.scan(&[ATTIC], &[3 << 20]);
        self.carry_out(receive(ATTIC, (attic, InboxSeq(2))));
        let copies = usize::from(self.world.checks.copies());
        for (node, _) in self.world.checks.state().images().stored_per_node() {
            self.world.crash(node, Fault::Kill);
            self.restarts.insert(node, Timestamp::MAX);
            self.eventually("both images have their copies elsewhere", |run| {
                run.change(ClusterChange::Gone(node));
                let sound = run.sound_copies().into_values();
                sound.filter(|nodes| nodes.len() == copies && !nodes.contains(&node)).count() == 2
            });
            self.restarts.remove(&node);
            self.pass(Duration::from_secs(5));
        }
        self.carry_out([HistoryTask::read(ATTIC, (attic, InboxSeq(2)))]);
        self.receive_all();
    }

    /// The clocks are an hour ahead for a while. That neither ends history nor hides it.
    pub fn clocks_jump_over_history(&mut self) {
        let [_, attic, triage] = self.add_history_user();
        let retain = |for_ms| HistoryAction::Retain { retention: Some(Retention::new(Some(for_ms), None)) };
        self.carry_out([
            HistoryTask::change(ATTIC, attic, retain(600_000)),
            HistoryTask::change(TRIAGE, triage, retain(1000)),
        ]);
        for (round, jump_ms) in (1..).zip([0, HOUR_MS, -HOUR_MS]) {
            for node in self.world.nodes() {
                self.world.jump(node, jump_ms);
            }
            self.pass(CLOCKS_AGREE_WITHIN);
            self.scan(&[ATTIC, TRIAGE], &[100; 5]);
            self.carry_out(receive(ATTIC, (attic, InboxSeq(5 * round))));
            self.carry_out(receive(TRIAGE, (triage, InboxSeq(round))));
            self.eventually("only the pool is trimmed", |run| run.world.checks.state().history().images() == 5 * round);
        }
        for is_backwards in [false, true] {
            let mut query = self.all_of(ATTIC);
            query.until_ms = Some(HOUR_MS / 2);
            query.is_backwards = is_backwards;
            self.carry_out([HistoryTask::Find(query, None)]);
        }
        self.receive_all();
    }

    /// An image is larger than all that an inbox retains. The others stay.
    pub fn large_image_meets_a_small_history(&mut self) {
        let [_, attic, _] = self.add_history_user();
        let retention = Some(Retention::new(None, Some(1000)));
        self.carry_out([HistoryTask::change(ATTIC, attic, HistoryAction::Retain { retention })]);
        self.scan(&[ATTIC], &[100, 100, 70_000]);
        self.carry_out(receive(ATTIC, (attic, InboxSeq(3))));
        self.pass(Duration::from_secs(1));
        assert_eq!(self.world.checks.state().history().images(), 2);
        self.receive_all();
    }

    /// A replay stops at an image that does not fit, although the next one would. Two processes continue it at once,
    /// and a third repeats it when its sources are gone.
    pub fn replay_is_stopped_and_repeated(&mut self) {
        let [_, attic, _] = self.add_history_user();
        let limit =
            |bytes| HistoryTask::configure(ARCHIVE, false, Rules { max_bytes: Some(bytes), ..Rules::default() });
        self.scan(&[ATTIC], &[100, 70_000, 100]);
        self.carry_out([limit(1000)]);
        self.carry_out([HistoryTask::replay(self.all_of(ATTIC), 1, &[ARCHIVE])]);
        assert_eq!(self.world.checks.history.forwards(), 1);
        self.carry_out([limit(0)]);
        let replay =
            self.history_user.as_mut().and_then(|history_user| history_user.replays.pop()).expect("it was planned");
        for node in self.world.nodes() {
            self.world.slow(node, Duration::from_secs(1));
        }
        self.carry_out([replay.clone(), replay.clone()]);
        self.carry_out([HistoryTask::change(ATTIC, attic, HistoryAction::DeleteWaiting { upto: InboxSeq(3) })]);
        self.carry_out([replay]);
        assert_eq!(self.world.checks.history.forwards(), 3);
        self.receive_all();
    }

    /// An image with many forwards is erased in one inbox, and then everywhere. Only its places behind another image
    /// are left.
    pub fn forwarded_image_is_erased(&mut self) {
        let [archive, attic, triage] = self.add_history_user();
        self.scan(&[ARCHIVE], &[100]);
        self.scan(&[ARCHIVE, ATTIC, TRIAGE], &[70_000]);
        self.carry_out(receive(ATTIC, (attic, InboxSeq(1))));
        for key in 1..=2 {
            self.carry_out([HistoryTask::replay(self.all_of(TRIAGE), key, &[ARCHIVE, TRIAGE])]);
        }
        let image = self.world.checks.history.image_at((attic, InboxSeq(1)));
        let erase = HistoryAction::Erase { record: image.owner, original: image.id };
        self.carry_out([HistoryTask::change(ATTIC, attic, erase.clone())]);
        self.carry_out([
            HistoryTask::read(TRIAGE, (triage, InboxSeq(1))),
            HistoryTask::read(ARCHIVE, (archive, InboxSeq(5))),
        ]);
        self.carry_out([HistoryTask::change_cluster(erase)]);
        assert!(self.world.checks.history.places().all(|(inbox, _)| inbox == archive));
        self.carry_out([HistoryTask::Find(Box::new(Query::everywhere()), None)]);
        assert_eq!(self.settle().damaged, 4);
    }

    /// One image is done, passed on and sealed anew. Each decision is undone by two processes at once.
    pub fn decisions_are_undone(&mut self) {
        let [_, _, triage] = self.add_history_user();
        self.scan(&[ARCHIVE], &[100]);
        self.scan(&[TRIAGE], &[70_000]);
        let results = [None, Some((ATTIC, false)), Some((ARCHIVE, false)), Some((ARCHIVE, true))];
        for (round, result) in (1..).zip(results) {
            let place = (triage, InboxSeq(round));
            self.carry_out([HistoryTask::review(TRIAGE, place, 3 * round + if result.is_some() { 2 } else { 0 })]);
            if let Some((receiver, is_resealed)) = result {
                self.history_user.as_mut().expect("he was hired").send_on(
                    &mut self.world,
                    place,
                    receiver,
                    is_resealed,
                );
                self.carry_out([]);
            }
            let undo =
                HistoryTask::change(TRIAGE, triage, self.world.checks.history.undo_of(place).expect("it is decided"));
            self.carry_out([undo.clone(), undo]);
            assert!(self.world.checks.history.decisions[&place].is_undone, "round {round}");
        }
        self.carry_out([
            HistoryTask::read(TRIAGE, (triage, InboxSeq(5))),
            HistoryTask::Find(Box::new(Query::everywhere()), None),
        ]);
        assert_eq!(self.settle().damaged, 2);
    }

    fn change_history(&mut self, change: HistoryChange) {
        self.send_to_any_node(ClientRequest::ChangeHistory { request: RequestId(1), change });
    }

    /// Returns his inboxes.
    pub(crate) fn add_history_user(&mut self) -> [InboxId; 3] {
        self.history_user = Some(HistoryUser::new(&mut self.world, TaskSource::Directed));
        self.eventually("his inboxes are registered", |run| {
            run.world.checks.state().inboxes().inbox_of(TRIAGE).is_some()
        });
        [ARCHIVE, ATTIC, TRIAGE].map(|name| self.all_of(name).inbox)
    }

    fn all_of(&self, name: &str) -> Box<Query> {
        let mut query = Box::new(Query::of(name));
        (query.inbox, _) = self.world.checks.state().inboxes().inbox_of(name).expect("it is registered");
        query
    }

    /// His sender sends images of these lengths.
    pub(crate) fn scan(&mut self, receivers: &[&str], lengths: &[u64]) {
        let history_user = self.history_user.as_mut().expect("he was hired");
        for &length in lengths.iter() {
            history_user.send(&mut self.world, receivers, length);
        }
        self.carry_out([]);
    }

    /// Two of them run at once.
    pub(crate) fn carry_out(&mut self, tasks: impl IntoIterator<Item = HistoryTask>) {
        self.history_user.as_mut().expect("he was hired").tasks.extend(tasks);
        self.eventually("the historian is done", |run| run.history_user.iter().all(HistoryUser::is_idle));
    }
}
