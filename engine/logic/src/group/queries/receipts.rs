//! Long polls by which a sender learns that an image was received. Each waits until no receiver is left that has not
//! acknowledged the image.

use std::collections::{BTreeMap, BTreeSet};

use proto::client::ClientReply;
use proto::ids::{LogIndex, RequestId};
use proto::refusal::Refusal;
use proto::time::Timestamp;

use super::requester::Requester;
use crate::group::state::{Freed, State};
use crate::io::context::Context;
use crate::io::limits::{RECEIPTS_MAX, RECEIPTS_TICK_MAX};

/// The deadline of a query, and a serial number that makes the key unique.
type DeadlineKey = (Timestamp, u64);

/// Queries that wait until an image is received.
#[derive(Debug, Default)]
pub(super) struct ReceiptWaits {
    waiting: BTreeMap<DeadlineKey, (LogIndex, ReceiptQuery)>, // each with one of its records that still exists
    by_record: BTreeSet<(LogIndex, DeadlineKey)>,             // an index of `waiting`
    query_count: u64,                                         // number of queries so far
}

/// A client's query whether the images of these records were received.
#[derive(Debug)]
pub(super) struct ReceiptQuery {
    pub requester: Requester,
    pub request: RequestId,
    pub records: Vec<LogIndex>,
}

impl ReceiptQuery {
    /// Whether the query asks about an image that its key may not see.
    fn is_forbidden(&self, state: &State) -> bool {
        let Some(grant) = &self.requester.grant else { return false };
        self.records.iter().any(|&record| state.is_hidden_from(grant, record))
    }

    fn answer(&self, cx: &mut Context<'_>, state: &State) {
        let request = self.request;
        let missing = state.missing_receipts(&self.records);
        let deleted = state.inboxes().deleted(&self.records);
        if self.is_forbidden(state) {
            let text = "this key may neither send as the image's sender, nor receive it";
            self.requester.refuse(cx, request, Refusal::NotPermitted, text);
        } else if missing > 0 && !cx.view.has_leader {
            let text = "this node has no leader and may not know yet that the image was received; ask another";
            self.requester.refuse(cx, request, Refusal::NoLeader, text);
        } else if missing == 0 && deleted == 0 && self.records.iter().any(|&record| state.is_receipt_in_doubt(record)) {
            let text = "the image has left its inbox, and this node has forgotten whether it was received or deleted: \
                        ask its receiver. An inbox with a history keeps that proof";
            self.requester.refuse(cx, request, Refusal::NotWaiting, text);
        } else {
            self.requester.reply(cx, ClientReply::Received { request, missing, deleted });
        }
    }
}

impl ReceiptWaits {
    /// Answers the query now if there is nothing to wait for, and otherwise stores it until its deadline.
    pub fn on_query(&mut self, cx: &mut Context<'_>, state: &State, deadline: Timestamp, query: ReceiptQuery) {
        let open = query.records.iter().find(|&&record| state.missing_receipts(&[record]) > 0);
        let Some(&open) = open else { return query.answer(cx, state) };
        if !cx.view.has_leader || deadline <= cx.now.mono || query.is_forbidden(state) {
            return query.answer(cx, state);
        }
        if self.waiting.len() >= RECEIPTS_MAX {
            let text = "too many clients already wait at this node for an image to be received; try again";
            return query.requester.refuse(cx, query.request, Refusal::Busy, text);
        }
        self.query_count += 1;
        let due = (deadline, self.query_count);
        self.by_record.insert((open, due));
        self.waiting.insert(due, (open, query));
    }

    /// Re-evaluates the queries that waited for these records, whose last receivers have acknowledged.
    pub fn on_freed(&mut self, cx: &mut Context<'_>, state: &State, freed: &[Freed]) {
        if self.by_record.is_empty() {
            return;
        }
        for Freed { index, .. } in freed {
            let ended = self.by_record.range((*index, (Timestamp::ZERO, 0))..=(*index, (Timestamp::MAX, u64::MAX)));
            for (record, due) in ended.copied().collect::<Vec<_>>() {
                self.by_record.remove(&(record, due));
                let (_, query) = self.waiting.remove(&due).expect("both change together");
                self.on_query(cx, state, due.0, query);
            }
        }
    }

    /// Answers queries whose deadline has passed, a bounded number at a time. The clients ask again, here or at
    /// another node.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, state: &State) {
        for _ in 0..RECEIPTS_TICK_MAX {
            let Some(first) = self.waiting.first_entry().filter(|first| first.key().0 <= cx.now.mono) else {
                return;
            };
            let (due, (open, query)) = first.remove_entry();
            self.by_record.remove(&(open, due));
            query.answer(cx, state);
        }
    }
}
