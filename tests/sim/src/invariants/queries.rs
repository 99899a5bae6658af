//! Queries are linearizable: an answer was true at some committed record between the query and its arrival.

use std::collections::BTreeMap;

use logic::group::state::State;
use logic::io::events::ConnId;
use proto::client::{ClientReply, ClientRequest};
use proto::dedup::DedupRecord;
use proto::grants::Grant;
use proto::ids::InboxSeq;
use proto::inboxes::{InboxStatus, WaitingImage};
use proto::limits::GRANTS_PAGE;
use proto::links::Link;
use proto::record::RecordBody;
use proto::refusal::Refusal;
use proto::search::InboxSearch;

/// Checks that queries are linearizable.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueryChecks {
    open: BTreeMap<ConnId, (ClientRequest, Vec<ExpectedReply>)>,
    seals: BTreeMap<String, Vec<String>>,
    /// Answers that were checked.
    pub answers: u64,
}

/// What an answer must say.
#[derive(Clone, Debug, PartialEq)]
enum ExpectedReply {
    Unregistered,
    Seals(Vec<String>),
    Slip(Option<DedupRecord>),
    Links(Vec<Link>),
    Grants(Vec<Grant>),
    Inboxes(Vec<InboxStatus>),
    Found { images: Vec<WaitingImage>, has_more: bool },
}

impl QueryChecks {
    /// The public keys that a receiver has had, in the order of their records.
    pub fn seals_of(&self, name: &str) -> &[String] {
        self.seals.get(name).map_or(&[], Vec::as_slice)
    }

    pub fn begin(&mut self, conn: ConnId, query: ClientRequest, state: &State) {
        let truth = self.truth(&query, state);
        self.open.insert(conn, (query, vec![truth]));
    }

    pub fn forget(&mut self, conn: ConnId) {
        self.open.remove(&conn);
    }

    /// `state` has just applied the record.
    pub fn after(&mut self, record: &RecordBody, state: &State) {
        if let RecordBody::Register { name, seal } = record
            && !seal.is_empty()
        {
            self.seals.entry(name.clone()).or_default().push(seal.clone());
        }
        let mut open = std::mem::take(&mut self.open);
        for (query, truths) in open.values_mut() {
            let truth = self.truth(query, state);
            if truths.last() != Some(&truth) {
                truths.push(truth);
            }
        }
        self.open = open;
    }

    pub fn check(&mut self, conn: ConnId, reply: &ClientReply) {
        let (query, truths) = &self.open[&conn];
        let is_true = truths.iter().any(|truth| truth.matches_reply(reply));
        assert!(is_true, "a wrong answer to {query:?}: {reply:?} is none of {truths:?}");
        self.answers += 1;
    }

    fn truth(&self, query: &ClientRequest, state: &State) -> ExpectedReply {
        match query {
            ClientRequest::Seals { names, .. } => ExpectedReply::Seals(
                names.iter().map(|name| self.seals_of(name).last().cloned().unwrap_or_default()).collect(),
            ),
            ClientRequest::DedupRecord { sender, name, path, .. } => {
                state.dedup_record(sender, name, path).map_or(ExpectedReply::Unregistered, ExpectedReply::Slip)
            }
            ClientRequest::Links { .. } => ExpectedReply::Links(state.links().all().to_vec()),
            ClientRequest::Grants { after, .. } => {
                let all = state.keys().grants().values().map(|grant| Grant::clone(grant));
                let listed = all.filter(|grant| Some(grant.key) > *after && !grant.is_revoked_token());
                ExpectedReply::Grants(listed.take(GRANTS_PAGE).collect())
            }
            ClientRequest::Inboxes { prefix, after, .. } => {
                let (mut inboxes, _) = state.inboxes_after("", "");
                inboxes.retain(|inbox| inbox.name.starts_with(prefix) && inbox.name > *after);
                ExpectedReply::Inboxes(inboxes)
            }
            ClientRequest::Search { search, .. } => {
                filter_listing(search, state).unwrap_or(ExpectedReply::Unregistered)
            }
            other => unreachable!("no reader asks {other:?}"),
        }
    }
}

impl ExpectedReply {
    fn matches_reply(&self, reply: &ClientReply) -> bool {
        match (self, reply) {
            (ExpectedReply::Unregistered, ClientReply::Failure { refusal, .. }) => *refusal == Refusal::UnknownReceiver,
            (ExpectedReply::Seals(wanted), ClientReply::Seals { seals, .. }) => wanted == seals,
            (ExpectedReply::Slip(wanted), ClientReply::DedupRecord { dedup_record, .. }) => wanted == dedup_record,
            (ExpectedReply::Links(wanted), ClientReply::Links { links, .. }) => wanted == links,
            (ExpectedReply::Grants(wanted), ClientReply::Grants { page, .. }) => *wanted == page.grants,
            (ExpectedReply::Inboxes(wanted), ClientReply::Inboxes { page, .. }) => {
                // Each node counts its own receivers.
                let told = page.inboxes.iter().map(|inbox| InboxStatus { receivers: 0, ..inbox.clone() });
                told.eq(wanted.iter().cloned())
            }
            (ExpectedReply::Found { images, has_more }, ClientReply::Found { found, .. }) => {
                let goes_on = images.last().is_some_and(|last| last.seq == found.next);
                *images == found.images && (goes_on || !has_more && found.next == InboxSeq(0))
            }
            _ => false,
        }
    }
}

/// Searches the slow way. No simulated inbox is so long that a node stops looking early.
fn filter_listing(search: &InboxSearch, state: &State) -> Option<ExpectedReply> {
    let mut images: Vec<WaitingImage> = Vec::new();
    loop {
        let page = state.reader().waiting_after(&search.name, images.last().map_or(InboxSeq(0), |last| last.seq))?;
        if page.images.is_empty() {
            break;
        }
        images.extend(page.images);
    }
    images.retain(|image| fits(search, image));
    if search.is_backwards {
        images.reverse();
    }
    let has_more = images.len() > search.limit as usize;
    images.truncate(search.limit as usize);
    Some(ExpectedReply::Found { images, has_more })
}

fn fits(search: &InboxSearch, image: &WaitingImage) -> bool {
    let is_past = if search.is_backwards { image.seq < search.past } else { image.seq > search.past };
    let path = image.details.path().unwrap_or(&image.name);
    (is_past || search.past == InboxSeq(0))
        && !image.details.is_withdrawn()
        && (search.sender.is_empty() || search.sender == image.sender)
        && path.to_uppercase().contains(&search.text.to_uppercase())
        && search.details.labels().all(|(key, value)| image.details.label(key).map(meaning) == Some(meaning(value)))
        && search.admits(image.work.as_ref().map(|work| work.stage))
}

/// Only these two values have a second spelling.
pub(crate) fn meaning(value: &str) -> &str {
    match value {
        "True" => "true",
        "False" => "false",
        other => other,
    }
}
