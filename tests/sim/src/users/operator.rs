//! An operator who deletes waiting images, unregisters receivers while others send to them, and asks whether images
//! were received.
//!
//! `Oracle` accepts that these deletions make images disappear if they were submitted before the operator was done.

use std::collections::VecDeque;
use std::time::Duration;

use heliograph::administering::session::{Rpc, RpcReply};
use proto::ids::{InboxId, InboxSeq};
use proto::inboxes::{InboxDrop, InboxDropped};
use proto::refusal::Refusal;
use proto::time::Timestamp;

use crate::scenario::Run;
use crate::users::caller::SimCaller;
use crate::world::{ClientEvent, World};

/// How long a node may wait for an image to be received before it answers.
const WAIT_MS: u32 = 2_000;

/// A task of the operator. `receiver` is an index into the receivers of the run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OperatorTask {
    /// Delete some waiting images, or unregister the receiver. `found`: the inbox, and the last place to delete.
    Delete { receiver: usize, unregister: bool, found: Option<(InboxId, InboxSeq)> },
    /// Register the name again, at `not_before` or later.
    Register { receiver: usize, not_before: Timestamp },
    /// Ask whether the image accepted last was received.
    Receipt { content: Option<u64> },
}

/// A simulated operator who deletes images and unregisters receivers.
pub(crate) struct Operator {
    caller: SimCaller,
    tasks: VecDeque<OperatorTask>, // the first is the current one
    is_begun: bool,                // whether the current task is under way
}

impl Operator {
    fn new(world: &mut World) -> Operator {
        Operator { caller: SimCaller::new(world), tasks: VecDeque::new(), is_begun: false }
    }

    /// Whether everything is done.
    pub fn is_idle(&self) -> bool {
        self.tasks.is_empty()
    }

    fn take_answer(&mut self) -> Option<RpcReply> {
        let answer = self.caller.answer.take()?;
        self.is_begun = false;
        match (answer, &self.tasks[0]) {
            (Ok(answer), _) => Some(answer),
            // An earlier attempt succeeded, but its answer was lost.
            (Err(Refusal::UnknownReceiver), OperatorTask::Delete { unregister: true, found: Some(_), .. }) => {
                Some(RpcReply::Dropped(InboxDropped::default()))
            }
            // The node has forgotten whether the image was deleted.
            (Err(Refusal::NotWaiting), OperatorTask::Receipt { .. }) => {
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
    /// Gives the operator something to do. `false` if he is busy.
    pub(crate) fn assign_tasks(&mut self, tasks: impl IntoIterator<Item = OperatorTask>) -> bool {
        let operator = self.operator.get_or_insert_with(|| Operator::new(&mut self.world));
        let is_idle = operator.is_idle();
        if is_idle {
            operator.tasks.extend(tasks);
        }
        is_idle
    }

    /// Passes replies to the operator, if there is one, and lets him continue.
    pub(crate) fn step_operator(&mut self, client_events: &[ClientEvent]) {
        let Some(mut operator) = self.operator.take() else { return };
        operator.caller.listen(&mut self.world, client_events);
        if let Some(answer) = operator.take_answer() {
            let task = operator.tasks.pop_front().expect("an answer has its task");
            if let Some(next) = self.on_answer(task, answer) {
                operator.tasks.push_front(next);
            }
        }
        if !operator.is_begun && !operator.is_idle() {
            self.begin(&mut operator);
        }
        self.operator = Some(operator);
    }

    fn begin(&mut self, operator: &mut Operator) {
        let query = match &mut operator.tasks[0] {
            OperatorTask::Delete { receiver, unregister, found } => {
                self.oracle.begin_deletion(*receiver);
                self.inboxes[*receiver].may_end |= *unregister;
                let name = self.names[*receiver].clone();
                let (inbox, upto) = found.unwrap_or_default();
                Rpc::Drop(InboxDrop { name, inbox, upto, unregister: *unregister && found.is_some() })
            }
            OperatorTask::Register { not_before, .. } if self.world.now < *not_before => return,
            OperatorTask::Register { receiver, .. } => Rpc::Register(self.names[*receiver].clone(), String::new()),
            OperatorTask::Receipt { content } => {
                let Some((accepted, records)) = self.accepted.take() else {
                    operator.tasks.pop_front();
                    return;
                };
                *content = Some(accepted);
                Rpc::Received(records, WAIT_MS)
            }
        };
        operator.is_begun = true;
        operator.caller.ask(&mut self.world, query);
    }

    /// Returns the follow-up task, if there is one.
    fn on_answer(&mut self, task: OperatorTask, answer: RpcReply) -> Option<OperatorTask> {
        let now = self.world.now;
        match (task, answer) {
            (
                OperatorTask::Delete { receiver, unregister, found: None },
                RpcReply::Dropped(InboxDropped { left, .. }),
            ) => {
                if unregister {
                    // A long inbox is deleted in steps, and its receiver may get what lies beyond one.
                    self.inboxes[receiver].dropped_upto = InboxSeq(u64::MAX);
                    return Some(OperatorTask::Delete {
                        receiver,
                        unregister,
                        found: Some((left.inbox, InboxSeq(u64::MAX))),
                    });
                }
                let upto = InboxSeq(self.fault_random.within(left.acked.0, left.acked.0 + left.images + 1));
                self.inboxes[receiver].dropped_upto = upto;
                Some(OperatorTask::Delete { receiver, unregister, found: Some((left.inbox, upto)) })
            }
            (
                OperatorTask::Delete { receiver, unregister, found: Some(found) },
                RpcReply::Dropped(InboxDropped { left, .. }),
            ) => {
                if left.images > 0 && left.acked < found.1 {
                    return Some(OperatorTask::Delete { receiver, unregister, found: Some(found) });
                }
                if unregister {
                    return Some(OperatorTask::Register {
                        receiver,
                        not_before: now + self.fault_random.duration(Duration::ZERO, Duration::from_millis(1500)),
                    });
                }
                self.oracle.end_deletion(receiver, now);
                None
            }
            (OperatorTask::Register { receiver, .. }, RpcReply::Registered(inbox)) => {
                self.inboxes[receiver].on_registered_again(&mut self.world, inbox);
                self.oracle.end_deletion(receiver, now);
                None
            }
            (OperatorTask::Receipt { content: Some(content) }, RpcReply::Received(missing)) => {
                if missing == 0 {
                    self.oracle.check_received(content, &self.inboxes);
                    self.received += 1;
                }
                None
            }
            (OperatorTask::Receipt { content: Some(content) }, RpcReply::Deleted(..)) => {
                self.oracle.check_deleted(content);
                None
            }
            (task, answer) => panic!("{task:?} was answered by {answer:?}"),
        }
    }
}
