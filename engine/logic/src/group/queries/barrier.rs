//! Answers questions about the state. The state must have everything that was committed when they asked.
//! Otherwise acknowledged images would come again, a new name or key would be unknown, and images would be missed.
//!
//! So a question first sets a mark in the log, an empty `Probe` (a read through the log, as in section 6.4 of Ongaro's
//! thesis, without its shortcuts), and waits until the mark is applied. Only one mark is under way at a time. It serves
//! everybody who asked before it was requested; the others wait for the next one.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::client::ClientRequest;
use proto::error::Refusal;
use proto::grants::Grant;
use proto::ids::{CoreId, LogIndex, RequestId};
use proto::peer::{LeaderAnswer, LeaderRequest};

use crate::group::queries::receipts::{Asker, failure};
use crate::group::running::Running;
use crate::seam::context::Context;
use crate::seam::io::{ConnId, CoreNote};
use crate::seam::limits::QUESTIONS_MAX;
use crate::seam::mutant::Mutant;
use crate::seam::requests::Purpose;

/// What one connection asks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Question {
    core: CoreId,
    opens: Option<String>,      // the inbox of that name
    end: Option<RequestId>,     // the last place in its open inbox; a newer question replaces an older one
    others: Vec<ClientRequest>, // see `Running::on_client`; at most `QUESTIONS_MAX`
    grant: Option<Arc<Grant>>,  // what their answers may show
}

/// The questions that one mark serves.
#[derive(Debug, Default)]
struct Batch {
    conns: BTreeMap<ConnId, Question>,
    cores: BTreeMap<CoreId, u64>, // the round of each core that asks for the grants
}

#[derive(Debug, Default)]
enum Mark {
    #[default]
    None,
    Requested,
    At(LogIndex),
}

/// See the top of this file. Bounded by the connections of the node.
#[derive(Debug, Default)]
pub(crate) struct Questions {
    waiting: Batch, // for the next mark
    marked: Batch,  // asked before the mark under way was requested
    mark: Mark,
}

impl Questions {
    fn ask(&mut self, core: CoreId, conn: ConnId) -> &mut Question {
        self.waiting.conns.entry(conn).or_insert(Question { core, ..Question::default() })
    }

    /// Whether to request a mark now.
    fn begin(&mut self) -> bool {
        let is_due =
            matches!(self.mark, Mark::None) && !(self.waiting.conns.is_empty() && self.waiting.cores.is_empty());
        if is_due {
            self.marked = std::mem::take(&mut self.waiting);
            self.mark = Mark::Requested;
        }
        is_due
    }

    /// Takes the questions that can be answered, now that everything up to `applied` is applied.
    fn take_ripe(&mut self, applied: LogIndex) -> Batch {
        match self.mark {
            Mark::At(index) if index <= applied => self.end(),
            _ if Mutant::AnswerFromOldState.is_planted() => std::mem::take(&mut self.waiting),
            _ => Batch::default(),
        }
    }

    fn end(&mut self) -> Batch {
        self.mark = Mark::None;
        std::mem::take(&mut self.marked)
    }
}

impl Running {
    /// A receiver wants its inbox.
    pub(crate) fn on_subscribe(&mut self, core: CoreId, conn: ConnId, name: String) {
        self.questions.ask(core, conn).opens = Some(name);
    }

    /// A receiver asks for the last place in its inbox.
    pub(crate) fn on_end_ask(&mut self, core: CoreId, conn: ConnId, request: RequestId) {
        self.questions.ask(core, conn).end = Some(request);
    }

    /// A core asks what keys allow.
    pub(crate) fn on_grants_ask(&mut self, core: CoreId, round: u64) {
        self.questions.waiting.cores.insert(core, round);
    }

    /// A client asks something that the state can answer only once it has everything that is committed now.
    pub(crate) fn ask_later(&mut self, cx: &mut Context<'_>, asker: Asker, message: ClientRequest) {
        let Asker { core, conn, grant } = asker;
        let question = self.questions.ask(core, conn);
        if question.others.len() < QUESTIONS_MAX {
            question.grant = grant;
            return question.others.push(message);
        }
        if let Some(request) = message.request() {
            let text = "too many questions of this connection wait; try again";
            let message = failure(request, Refusal::Busy, text);
            cx.tell(core, CoreNote::ClientTold { conn, message });
        }
    }

    /// The connection is gone.
    pub(crate) fn on_unsubscribe(&mut self, conn: ConnId) {
        self.questions.waiting.conns.remove(&conn);
        self.questions.marked.conns.remove(&conn);
        self.subscriptions.on_unsubscribe(conn);
    }

    /// The mark is committed, or the leader refused it.
    pub(crate) fn on_mark(&mut self, cx: &mut Context<'_>, answer: &LeaderAnswer) {
        if let LeaderAnswer::Probed { index } = answer {
            self.questions.mark = Mark::At(*index);
            return;
        }
        // Cores ask for the grants again by themselves.
        for (conn, Question { core, opens, end, others, .. }) in self.questions.end().conns {
            for request in others.iter().filter_map(ClientRequest::request) {
                let text = "this node hears no leader; try again";
                let message = failure(request, Refusal::NotReady, text);
                cx.tell(core, CoreNote::ClientTold { conn, message });
            }
            let result = Err(Refusal::NotReady);
            if opens.is_some() {
                cx.tell(core, CoreNote::InboxSubscribed { conn, result });
            } else if let Some(request) = end {
                cx.tell(core, CoreNote::InboxEndTold { conn, request, result: Err(Refusal::NotReady) });
            }
        }
    }

    /// Answers the questions that can be answered, and requests a mark for the others.
    pub(crate) fn answer_questions(&mut self, cx: &mut Context<'_>) {
        let Batch { conns, cores } = self.questions.take_ripe(self.state.applied());
        for (core, round) in cores {
            cx.tell(core, CoreNote::GrantsTold { round, grants: Arc::clone(self.state.grants()) });
        }
        for (conn, Question { core, opens, end, others, grant }) in conns {
            for message in others {
                self.on_client(cx, Asker { core, conn, grant: grant.clone() }, message, true);
            }
            if let Some(name) = opens {
                self.subscriptions.on_subscribe(&self.state, core, &name, conn, cx.out);
            }
            if let Some(request) = end
                && let Some(last) = self.subscriptions.end_of(&self.state, conn)
            {
                cx.tell(core, CoreNote::InboxEndTold { conn, request, result: Ok(last) });
            }
        }
        if cx.requests.has_room() && self.questions.begin() {
            let probe = LeaderRequest::Probe { payload: Vec::new() };
            cx.requests.ask(cx.me, cx.now, Purpose::Mark, probe, cx.out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ripe(questions: &mut Questions, applied: u64) -> Vec<u64> {
        questions.take_ripe(LogIndex(applied)).conns.into_keys().map(|conn| conn.0).collect()
    }

    #[test]
    fn question_is_answered_once_everything_committed_before_it_is_applied() {
        let mut questions = Questions::default();
        assert!(!questions.begin(), "nobody asks");
        questions.ask(CoreId(1), ConnId(1));
        assert!(questions.begin());
        questions.ask(CoreId(1), ConnId(2));
        assert!(!questions.begin(), "one mark is under way");
        questions.mark = Mark::At(LogIndex(7));
        assert_eq!(ripe(&mut questions, 6), []);
        assert!(!questions.begin());
        assert_eq!(ripe(&mut questions, 9), [1]);
        assert!(questions.begin(), "the second asked after that mark was requested");
        assert_eq!(ripe(&mut questions, 9), []);
        questions.mark = Mark::At(LogIndex(10));
        assert_eq!(ripe(&mut questions, 10), [2]);
        assert!(!questions.begin());
    }
}
