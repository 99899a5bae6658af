//! Questions about inboxes that any node answers from what it has applied: who has an inbox, what waits there, and
//! whether an image was received.
//!
//! A record exists until its last receiver has acknowledged the image. So a client that wants to know when an image was
//! received waits here until the record ends; it need not poll.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::client::{ClientReply, ClientRequest};
use proto::error::Refusal;
use proto::grants::Grant;
use proto::ids::{CoreId, InboxSeq, LogIndex, RequestId};
use proto::inboxes::InboxPage;
use proto::limits::RECEIVED_WAIT_MS_MAX;

use crate::group::running::Running;
use crate::group::state::{Freed, State};
use crate::seam::context::Context;
use crate::seam::io::{ConnId, CoreNote};
use crate::seam::limits::{RECEIPTS_MAX, RECEIPTS_TICK_MAX};

/// Deadline of a question, and its number.
type Due = (u64, u64);

/// A client that asks.
#[derive(Debug)]
pub(crate) struct Asker {
    pub core: CoreId,
    pub conn: ConnId,
    pub grant: Option<Arc<Grant>>, // what it may see; everything if there is none
}

/// Questions that wait until an image is received.
#[derive(Debug, Default)]
pub(crate) struct Receipts {
    waiting: BTreeMap<Due, (LogIndex, Question)>, // each with one of its records that still exists
    by_record: BTreeSet<(LogIndex, Due)>,         // the same
    asked: u64,                                   // number of questions so far
}

/// Who asks about which records.
#[derive(Debug)]
struct Question {
    asker: Asker,
    request: RequestId,
    records: Vec<LogIndex>,
}

impl Question {
    /// Whether it asks about an image that is none of its business.
    fn pries(&self, state: &State) -> bool {
        let Some(grant) = &self.asker.grant else { return false };
        self.records.iter().any(|&record| state.is_hidden_from(grant, record))
    }

    fn answer(&self, cx: &mut Context<'_>, state: &State) {
        let (request, missing) = (self.request, state.missing(&self.records));
        let message = match missing {
            _ if self.pries(state) => {
                let text = "this key may neither send as the image's sender, nor receive it";
                failure(request, Refusal::NotPermitted, text)
            }
            0 => ClientReply::Received { request, missing },
            _ if !cx.view.contact => {
                let text = "this node has no leader and may not know yet that the image was received; ask another";
                failure(request, Refusal::NoLeader, text)
            }
            _ => ClientReply::Received { request, missing },
        };
        cx.tell(self.asker.core, CoreNote::ClientTold { conn: self.asker.conn, message });
    }
}

impl Receipts {
    /// Answers now if there is nothing to wait for.
    fn ask(&mut self, cx: &mut Context<'_>, state: &State, until_us: u64, question: Question) {
        let open = question.records.iter().find(|&&record| state.missing(&[record]) > 0);
        let Some(&open) = open.filter(|_| cx.view.contact && cx.now.mono_us < until_us && !question.pries(state))
        else {
            return question.answer(cx, state);
        };
        if self.waiting.len() >= RECEIPTS_MAX {
            let text = "too many clients already wait at this node for an image to be received; try again";
            let message = failure(question.request, Refusal::Busy, text);
            return cx.tell(question.asker.core, CoreNote::ClientTold { conn: question.asker.conn, message });
        }
        self.asked += 1;
        let due = (until_us, self.asked);
        self.by_record.insert((open, due));
        self.waiting.insert(due, (open, question));
    }

    /// The last receivers of these records have acknowledged.
    pub fn on_freed(&mut self, cx: &mut Context<'_>, state: &State, freed: &[Freed]) {
        if self.by_record.is_empty() {
            return;
        }
        for Freed { index, .. } in freed {
            let ended = self.by_record.range((*index, (0, 0))..=(*index, (u64::MAX, u64::MAX)));
            for (record, due) in ended.copied().collect::<Vec<_>>() {
                self.by_record.remove(&(record, due));
                let (_, question) = self.waiting.remove(&due).expect("both change together");
                self.ask(cx, state, due.0, question);
            }
        }
    }

    /// Answers questions whose deadline has passed, a bounded number at a time. The clients ask again, here or at
    /// another node.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &State) {
        for _ in 0..RECEIPTS_TICK_MAX {
            let Some(first) = self.waiting.first_entry().filter(|first| first.key().0 <= cx.now.mono_us) else {
                return;
            };
            let (due, (open, question)) = first.remove_entry();
            self.by_record.remove(&(open, due));
            question.answer(cx, state);
        }
    }
}

impl Running {
    /// A client asks something that the replicated state answers.
    ///
    /// `is_fresh` tells that the state has everything that was committed when the client asked.
    pub(crate) fn on_client(&mut self, cx: &mut Context<'_>, asker: Asker, message: ClientRequest, is_fresh: bool) {
        let (core, conn) = (asker.core, asker.conn);
        match message {
            ClientRequest::Waiting { is_fresh: true, .. }
            | ClientRequest::Links { is_fresh: true, .. }
            | ClientRequest::Seals { .. }
                if !is_fresh =>
            {
                self.ask_later(cx, asker, message);
            }
            // Whoever revokes the keys of a name must find all of them.
            ClientRequest::Grants { after: None, .. } if !is_fresh && cx.view.contact => {
                self.ask_later(cx, asker, message)
            }
            ClientRequest::Inboxes { request, prefix, after } => {
                let found = match &asker.grant {
                    Some(grant) => self.state.readable_after(grant, &prefix, &after),
                    None => Some(self.state.inboxes_after(&prefix, &after)),
                };
                let Some((inboxes, more)) = found else {
                    let text = "too many names must be searched for those that this key may read: give a longer prefix";
                    let message = failure(request, Refusal::BadRequest, text);
                    return cx.tell(core, CoreNote::ClientTold { conn, message });
                };
                let page = InboxPage { applied: self.state.applied(), contact: cx.view.contact, inboxes, more };
                cx.tell(core, CoreNote::ClientTold { conn, message: ClientReply::Inboxes { request, page } });
            }
            ClientRequest::Received { request, records, wait_ms } => {
                let until_us = cx.now.mono_us + u64::from(wait_ms.min(RECEIVED_WAIT_MS_MAX)) * 1000;
                self.receipts.ask(cx, &self.state, until_us, Question { asker, request, records });
            }
            ClientRequest::Waiting { request, ref name, after, .. } => match self.state.waiting_after(name, after) {
                Some(page) => {
                    cx.tell(core, CoreNote::ClientTold { conn, message: ClientReply::Waiting { request, page } });
                }
                None if !is_fresh => self.ask_later(cx, asker, message),
                None => {
                    let message = not_there(request, Refusal::UnknownReceiver, name, after);
                    cx.tell(core, CoreNote::ClientTold { conn, message });
                }
            },
            ClientRequest::Peek { request, ref name, seq, offset } => match self.state.waiting_at(name, seq) {
                Ok(entry) => cx.tell(core, CoreNote::Peek { conn, request, offset, entry: Box::new(entry) }),
                Err(_) if !is_fresh => self.ask_later(cx, asker, message),
                Err(refusal) => {
                    let message = not_there(request, refusal, name, seq);
                    cx.tell(core, CoreNote::ClientTold { conn, message });
                }
            },
            ClientRequest::Seals { request, names } => {
                let seals = names.iter().map(|name| self.state.seal_of(name).to_owned()).collect();
                cx.tell(core, CoreNote::ClientTold { conn, message: ClientReply::Seals { request, seals } });
            }
            ClientRequest::Grants { request, after } => {
                let message = ClientReply::Grants { request, page: self.state.grants_after(after) };
                cx.tell(core, CoreNote::ClientTold { conn, message });
            }
            ClientRequest::Links { request, .. } => {
                let message = ClientReply::Links { request, links: self.state.links().to_vec() };
                cx.tell(core, CoreNote::ClientTold { conn, message });
            }
            other => unreachable!("only questions about inboxes are passed on to core 0, not {other:?}"),
        }
    }
}

/// Somebody looks for an inbox or an image that is not there.
fn not_there(request: RequestId, refusal: Refusal, name: &str, seq: InboxSeq) -> ClientReply {
    let text = match refusal {
        Refusal::UnknownReceiver => format!("client '{name}' is not registered; register it first"),
        _ => format!("no image waits at place {seq} of the inbox of '{name}': it was received, or comes later"),
    };
    failure(request, refusal, &text)
}

/// The answer to a request that failed.
pub(crate) fn failure(request: RequestId, refusal: Refusal, text: &str) -> ClientReply {
    ClientReply::Failure { request: Some(request), refusal, text: text.to_owned() }
}
