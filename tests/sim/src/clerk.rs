//! An operator who deletes waiting images, unregisters receivers while others send to them, and asks whether images were
//! received.
//!
//! `Book` accepts that his deletions make images disappear if they were submitted before he was done.

use std::collections::VecDeque;

use client::request::{Answer, Question};
use proto::error::Refusal;
use proto::ids::{InboxId, InboxSeq};
use proto::inboxes::{InboxDrop, InboxDropped};

use crate::caller::Caller;
use crate::scenario::Run;
use crate::world::{Heard, World};

/// How long a node may wait for an image to be received before it answers.
const WAIT_MS: u32 = 2_000;

/// A task of the clerk. `receiver` is an index into the receivers of the run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Task {
    /// Delete some waiting images, or unregister the receiver. `found`: the inbox, and the last place to delete.
    Delete { receiver: usize, unregister: bool, found: Option<(InboxId, InboxSeq)> },
    /// Register the name again, at `from_us` or later.
    Register { receiver: usize, from_us: u64 },
    /// Ask whether the image accepted last was received.
    Receipt { content: Option<u64> },
}

/// A simulated operator who deletes images and unregisters receivers.
pub(crate) struct Clerk {
    caller: Caller,
    tasks: VecDeque<Task>, // the first is the current one
    is_begun: bool,        // whether the current task is under way
}

impl Clerk {
    fn new(world: &mut World) -> Clerk {
        Clerk { caller: Caller::new(world), tasks: VecDeque::new(), is_begun: false }
    }

    /// Whether everything is done.
    pub fn is_idle(&self) -> bool {
        self.tasks.is_empty()
    }

    fn take_answer(&mut self) -> Option<Answer> {
        let answer = self.caller.answer.take()?;
        self.is_begun = false;
        match (answer, &self.tasks[0]) {
            (Ok(answer), _) => Some(answer),
            // An earlier attempt succeeded, but its answer was lost.
            (Err(Refusal::UnknownReceiver), Task::Delete { unregister: true, found: Some(_), .. }) => {
                Some(Answer::Dropped(InboxDropped::default()))
            }
            // The node has forgotten whether the image was deleted.
            (Err(Refusal::NotWaiting), Task::Receipt { .. }) => {
                self.tasks.pop_front();
                None
            }
            // The leader's disk is full, and nobody else could lead: he asks again.
            (Err(Refusal::NoSpace), _) => None,
            (Err(refusal), task) => panic!("{refusal:?} answers {task:?}"),
        }
    }
}

impl Run {
    /// Gives the clerk something to do. `false` if he is busy.
    pub(crate) fn employ(&mut self, tasks: impl IntoIterator<Item = Task>) -> bool {
        let clerk = self.clerk.get_or_insert_with(|| Clerk::new(&mut self.world));
        let is_idle = clerk.is_idle();
        if is_idle {
            clerk.tasks.extend(tasks);
        }
        is_idle
    }

    /// Passes replies to the clerk, if there is one, and lets him continue.
    pub(crate) fn go_on_with_clerk(&mut self, heard: &[Heard]) {
        let Some(mut clerk) = self.clerk.take() else { return };
        clerk.caller.listen(&mut self.world, heard);
        if let Some(answer) = clerk.take_answer() {
            let task = clerk.tasks.pop_front().expect("an answer has its task");
            if let Some(next) = self.on_answer(task, answer) {
                clerk.tasks.push_front(next);
            }
        }
        if !clerk.is_begun && !clerk.is_idle() {
            self.begin(&mut clerk);
        }
        self.clerk = Some(clerk);
    }

    fn begin(&mut self, clerk: &mut Clerk) {
        let question = match &mut clerk.tasks[0] {
            Task::Delete { receiver, unregister, found } => {
                self.book.begin_forgiving(*receiver);
                self.inboxes[*receiver].may_end |= *unregister;
                let name = self.names[*receiver].clone();
                let (inbox, upto) = found.unwrap_or_default();
                Question::Drop(InboxDrop { name, inbox, upto, unregister: *unregister && found.is_some() })
            }
            Task::Register { from_us, .. } if self.world.now_us < *from_us => return,
            Task::Register { receiver, .. } => Question::Register(self.names[*receiver].clone(), String::new()),
            Task::Receipt { content } => {
                let Some((accepted, records)) = self.accepted.take() else {
                    clerk.tasks.pop_front();
                    return;
                };
                *content = Some(accepted);
                Question::Received(records, WAIT_MS)
            }
        };
        clerk.is_begun = true;
        clerk.caller.ask(&mut self.world, question);
    }

    /// Returns the follow-up task, if there is one.
    fn on_answer(&mut self, task: Task, answer: Answer) -> Option<Task> {
        let now_us = self.world.now_us;
        match (task, answer) {
            (Task::Delete { receiver, unregister, found: None }, Answer::Dropped(InboxDropped { left, .. })) => {
                if unregister {
                    return Some(Task::Delete { receiver, unregister, found: Some((left.inbox, InboxSeq(u64::MAX))) });
                }
                let upto = InboxSeq(self.weather.within(left.acked.0, left.acked.0 + left.images + 1));
                self.inboxes[receiver].dropped_upto = upto;
                Some(Task::Delete { receiver, unregister, found: Some((left.inbox, upto)) })
            }
            (Task::Delete { receiver, unregister, found: Some(found) }, Answer::Dropped(InboxDropped { left, .. })) => {
                if left.images > 0 && left.acked < found.1 {
                    return Some(Task::Delete { receiver, unregister, found: Some(found) });
                }
                if unregister {
                    return Some(Task::Register { receiver, from_us: now_us + self.weather.within(0, 1_500_000) });
                }
                self.book.forgive(receiver, now_us);
                None
            }
            (Task::Register { receiver, .. }, Answer::Registered(inbox)) => {
                self.inboxes[receiver].on_registered_again(&mut self.world, inbox);
                self.book.forgive(receiver, now_us);
                None
            }
            (Task::Receipt { content: Some(content) }, Answer::Received(missing)) => {
                if missing == 0 {
                    self.book.check_received(content, &self.inboxes);
                    self.received += 1;
                }
                None
            }
            (Task::Receipt { content: Some(content) }, Answer::Deleted(..)) => {
                self.book.check_deleted(content);
                None
            }
            (task, answer) => panic!("{task:?} was answered by {answer:?}"),
        }
    }
}
