//! The historian: a simulated operator who finds, reads, replays, deletes and erases images, with two processes at
//! once. It has a sender, and a receiver that comes and goes. It also reviews images, and undoes reviews.

use std::collections::VecDeque;
use std::time::Duration;

use heliograph::connecting::actions::Routing;
use proto::bundles::BUNDLE_IMAGE_BYTES_MAX;
use proto::ids::LogIndex;
use proto::pools::{PoolPlace, PoolStage};
use proto::rules::Rules;
use proto::time::Timestamp;
use proto::versions::Version;

use super::draws::{ARCHIVE, OWN, TRIAGE, draw_review, draw_task, receive};
use super::model::InboxPlace;
use super::tasks::HistoryTask;
use crate::invariants::cluster::Checks;
use crate::random::Random;
use crate::routes::administrator::ROUTE;
use crate::users::caller::SimCaller;
use crate::users::transfers::{InboxUser, SenderUser};
use crate::world::{ClientEvent, World};

/// Above the contents of the pipeline's images.
const CONTENT_FIRST: u64 = 1 << 24;

/// Where new tasks come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TaskSource {
    Drawing,
    /// From a schedule. The receiver stays away.
    Directed,
    /// He only empties his inboxes.
    Ending,
}

/// A simulated operator who searches, replays and erases history.
pub(crate) struct HistoryUser {
    pub mode: TaskSource,
    pub(super) tasks: VecDeque<HistoryTask>,
    /// Each replay as it was planned, for repeating it.
    pub(super) replays: Vec<HistoryTask>,
    random: Random,
    next_at: Timestamp,
    processes: [HistoryProcess; 2],
    sender: SenderUser,
    reviewer: Option<SenderUser>,
    content: u64,
    receiver: Option<InboxUser>,
    is_away: bool,
}

struct HistoryProcess {
    caller: SimCaller,
    task: Option<HistoryTask>,
    asked_at: LogIndex,
}

impl HistoryUser {
    pub fn new(world: &mut World, mode: TaskSource) -> HistoryUser {
        let sender = SenderUser::new(world, "scanner", Routing::Any);
        HistoryUser {
            mode,
            tasks: VecDeque::new(),
            replays: Vec::new(),
            random: Random::new(world.plan.seed ^ 0x6869_7374),
            next_at: Timestamp::ZERO,
            processes: [(); 2].map(|()| HistoryProcess {
                caller: SimCaller::new(world),
                task: None,
                asked_at: LogIndex(0),
            }),
            sender: if world.plan.seed % 5 < 2 { sender.with_keys() } else { sender },
            reviewer: None,
            content: CONTENT_FIRST,
            receiver: None,
            is_away: true,
        }
    }

    /// Whether nothing is under way.
    pub fn is_idle(&self) -> bool {
        self.tasks.is_empty()
            && self.processes.iter().all(|process| process.task.is_none())
            && self.sender.is_idle()
            && self.reviewer.iter().all(SenderUser::is_idle)
    }

    /// Whether, besides, nothing waits in his inboxes.
    pub fn is_settled(&self, world: &World) -> bool {
        self.is_idle() && waiting(&world.checks).next().is_none()
    }

    /// Where it stands, for reports.
    pub fn progress(&self, world: &World) -> String {
        let tasks = self.processes.each_ref().map(|process| &process.task);
        format!("historian: {tasks:?}; in his inboxes: {:?}", waiting(&world.checks).collect::<Vec<_>>())
    }

    /// Images that he has sent.
    pub fn images(&self) -> u64 {
        self.content - CONTENT_FIRST
    }

    pub fn step_with(&mut self, world: &mut World, client_events: &[ClientEvent]) {
        for sender in std::iter::once(&mut self.sender).chain(&mut self.reviewer) {
            for event in client_events.iter() {
                sender.hear(world, event);
            }
            sender.tick(world);
            sender.outcomes.clear();
        }
        if !self.is_away
            && let Some(receiver) = &mut self.receiver
        {
            for event in client_events {
                let (inbox, _) = world.checks.state().inboxes().inbox_of(ARCHIVE).expect("it stays registered");
                receiver.dropped_upto = world.checks.history.deleted_upto.get(&inbox).copied().unwrap_or_default();
                receiver.hear(world, event);
            }
            receiver.tick(world);
        }
        if world.now >= self.next_at && world.checks.enabled() >= Version::BASE {
            self.next_at = world.now + self.random.duration(Duration::ZERO, Duration::from_millis(50));
            self.decide(world);
        }
        for process in &mut self.processes {
            process.caller.listen(world, client_events);
            let rest = process.take_answer(&mut world.checks, &mut self.replays);
            if process.task.is_none()
                && let Some(task) = rest.or_else(|| self.tasks.pop_front())
            {
                process.asked_at = world.checks.state().applied();
                process.caller.ask(world, task.query());
                process.task = Some(task);
            }
        }
    }

    pub(crate) fn send(&mut self, world: &mut World, receivers: &[&str], length: u64) {
        let receivers: Vec<String> = receivers.iter().map(ToString::to_string).collect();
        self.content += 1;
        self.sender.submit(world, self.content, &receivers, length);
    }

    fn send_burst(&mut self, world: &mut World, receivers: &[&str], length: u64) {
        self.sender.begin_burst();
        for _ in 0..3 {
            self.send(world, receivers, length);
        }
        self.sender.end_burst(world);
    }

    /// Sends on an image that he reviews. With a new seal, it has other bytes.
    pub(super) fn send_on(&mut self, world: &mut World, at: InboxPlace, receiver: &str, is_resealed: bool) {
        let (inbox, place) = at;
        let reviewer = self.reviewer.get_or_insert_with(|| SenderUser::new(world, "reviewer", Routing::Any));
        let input = PoolPlace { name: TRIAGE.to_owned(), inbox, place, worker: 0 };
        if !is_resealed {
            return reviewer.pass_on(world, input, receiver);
        }
        self.content += 1;
        reviewer.input = Some(input);
        reviewer.submit(world, self.content, &[receiver.to_owned()], 3000);
    }

    fn review(&mut self, world: &mut World) {
        let checks = &world.checks;
        let held = waiting(checks).map(|(_, place)| place).find(|place| checks.state().leases().is_reviewed(*place));
        if let Some(place) = held
            && checks.state().leases().work_at(place).is_some_and(|work| work.stage == PoolStage::Leased)
            && self.reviewer.iter().all(SenderUser::is_idle)
        {
            let receiver = *self.random.pick(&OWN);
            let is_resealed = self.random.chance(30);
            return self.send_on(world, place, receiver, is_resealed);
        }
        self.tasks.extend(draw_review(&mut self.random, checks));
    }

    fn decide(&mut self, world: &mut World) {
        let checks = &world.checks;
        let unknown = OWN.into_iter().find(|name| checks.state().inboxes().inbox_of(name).is_none());
        match (self.mode, unknown) {
            _ if !self.tasks.is_empty() => {}
            // A route may have filled one inbox before he has registered the others.
            (TaskSource::Ending, Some(_)) if waiting(checks).next().is_none() => {}
            (TaskSource::Directed, None) => {}
            (_, Some(name)) => self.tasks.push_back(HistoryTask::configure(name, name == TRIAGE, Rules::default())),
            (TaskSource::Ending, None) => {
                self.tasks.extend(waiting(checks).filter_map(|(name, place)| receive(name, place)));
                if self.is_away {
                    self.come_or_go(world);
                }
            }
            (TaskSource::Drawing, None) => match self.random.within(0, 30) {
                0 => self.come_or_go(world),
                1 | 2 if self.sender.is_idle() => {
                    let receivers = *self.random.pick(&[&OWN[..], &OWN[..2], &OWN[1..], &OWN[..1], &[ROUTE, ARCHIVE]]);
                    let length = *self.random.pick(&[1, 3000, 70_000, (1 << 20) + 1]);
                    if world.plan.has_bundles && length <= BUNDLE_IMAGE_BYTES_MAX && self.random.chance(50) {
                        self.send_burst(world, receivers, length);
                    } else {
                        self.send(world, receivers, length);
                    }
                }
                3..=5 => self.tasks.extend(self.replays.iter().nth_back(self.random.within(0, 3) as usize).cloned()),
                6..=11 => self.review(world),
                _ => self.tasks.extend(draw_task(&mut self.random, checks)),
            },
        }
    }

    fn come_or_go(&mut self, world: &mut World) {
        self.is_away = !self.is_away;
        match &mut self.receiver {
            None => self.receiver = Some(InboxUser::new(world, ARCHIVE)),
            Some(receiver) if self.is_away => receiver.leave(world),
            Some(receiver) => receiver.vanish(world),
        }
    }
}

impl HistoryProcess {
    /// Checks the answer, if it has come. Returns what is left of the task.
    fn take_answer(&mut self, checks: &mut Checks, replays: &mut Vec<HistoryTask>) -> Option<HistoryTask> {
        let answer = self.caller.answer.take()?;
        let task = self.task.take().expect("an answer has its task");
        let answer = answer.inspect_err(|refusal| task.check_refusal(*refusal, checks)).ok()?;
        let is_search = matches!(task, HistoryTask::Find(..));
        checks.queries.answers += u64::from(is_search);
        let rest = task.on_answer(answer, &self.caller, self.asked_at, &checks.history)?;
        if is_search && matches!(rest, HistoryTask::Replay(_)) {
            replays.push(rest.clone());
        }
        Some(rest)
    }
}

/// What waits in his inboxes.
fn waiting(checks: &Checks) -> impl Iterator<Item = (&str, InboxPlace)> {
    let named =
        checks.history.waiting.iter().filter_map(|&place| Some((checks.state().inboxes().name_of(place.0)?, place)));
    named.filter(|(name, _)| OWN.contains(name))
}
