//! Retransmission control: which waiting uploads resend their request and query their holders. If all did, a backlog
//! would fill the network with retransmissions.
//!
//! A connection's images are accepted in order, so only those at its front retransmit, after waiting there for a
//! second. If that gets one accepted, a message was lost, and probably for its followers, too: the connection *earns*
//! two immediate retransmissions. As in TCP's slow start, they double with each round trip while they help.
//!
//! With many connections, all images are at a front. While some are being accepted, the others are probably only
//! queued, so a core then retransmits few, the oldest first. One whose bytes wait behind a moving backlog waits longer.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::ids::ImageId;
use proto::time::Timestamp;

use super::upload::IngestUpload;
use crate::io::context::Context;
use crate::io::events::{ConnId, Now};
use crate::io::limits::{
    FRONT_UPLOADS, INTENT_TTL, QUIET_TIME_MAX, REQUEST_RETRY, RETRANSMIT_SPACING, RETRANSMIT_TIMEOUT,
    RETRANSMITS_EARNED, RETRANSMITS_PER_TICK,
};
use crate::io::mutant::Mutant;

/// How long an upload behind a moving backlog does not retransmit. It ends before the leader forgets the intent.
const BACKLOG_PATIENCE: Duration = INTENT_TTL.saturating_sub(REQUEST_RETRY.saturating_mul(2));

/// Chooses the waiting uploads that retransmit their requests.
#[derive(Debug, Default)]
pub(super) struct Retransmits {
    /// The retransmissions that each connection has earned since the last tick.
    earned: BTreeMap<ConnId, usize>,
    flowing_until: Timestamp,
    /// While images are being accepted, only earned retransmissions are sent before this time.
    next_at: Timestamp,
}

/// What orders an upload among the others.
#[derive(Clone, Copy, Debug)]
struct UploadOrder {
    /// The position of the upload that it waits for.
    before: Option<usize>,
    is_senders_turn: bool,
}

impl Retransmits {
    /// An upload is accepted, or refused for good.
    pub fn on_decided(&mut self, upload: &IngestUpload, now: Now) {
        self.on_flowing(now);
        if upload.needed_retransmission() && !Mutant::QuietStayQuiet.is_planted() {
            *self.earned.entry(upload.conn).or_default() += RETRANSMITS_EARNED;
        }
    }

    /// Images are being decided.
    pub fn on_flowing(&mut self, now: Now) {
        self.flowing_until = now.mono + RETRANSMIT_TIMEOUT;
    }

    /// Retransmits the uploads that are due. Holders give up an upload of which they have not heard for `idle_timeout`.
    pub fn on_tick(
        &mut self,
        cx: &mut Context<'_>,
        uploads: &mut BTreeMap<ImageId, Box<IngestUpload>>,
        idle_timeout: Duration,
    ) {
        let mut earned = std::mem::take(&mut self.earned);
        let is_flowing = cx.now.mono < self.flowing_until && !Mutant::AllFrontsRepeat.is_planted();
        let unearned = if is_flowing { usize::from(cx.now.mono >= self.next_at) } else { RETRANSMITS_PER_TICK };
        let allowed = unearned + earned.values().sum::<usize>();
        let quiet_max = (idle_timeout / 3).clamp(RETRANSMIT_TIMEOUT, QUIET_TIME_MAX);
        let mut uploads = Vec::from_iter(uploads.values_mut().map(Box::as_mut));
        let ranks = Vec::from_iter((0..uploads.len()).map(|position| order_of(&uploads, position)));
        let mut due = Vec::new();
        for (position, is_in_front) in in_order(&ranks) {
            let upload = &mut *uploads[position];
            if !is_in_front {
                upload.quiet_at = Some(cx.now.mono);
            }
            if !upload.is_overdue(cx) {
                continue;
            }
            let is_quiet = upload.is_quiet(cx.now);
            let is_expiring = cx.now.mono >= upload.retransmitted_at + quiet_max;
            let is_queued = upload.is_behind_backlog(cx) && cx.now.mono < upload.retransmitted_at + BACKLOG_PATIENCE;
            if is_expiring && !Mutant::QuietIsAbandoned.is_planted() || Mutant::AllRepeat.is_planted() {
                upload.retransmit(cx);
            } else if is_flowing && is_queued {
                continue;
            } else if is_quiet && let Some(left @ 1..) = earned.get_mut(&upload.conn) {
                *left -= 1;
                upload.retransmit(cx);
            } else if is_in_front && (!is_quiet || upload.is_intent_expiring(cx)) {
                due.push((upload.retransmitted_at, position));
            }
        }
        if unearned > 0 && !due.is_empty() {
            self.next_at = cx.now.mono + RETRANSMIT_SPACING;
        }
        due.sort_unstable();
        for (_, position) in due.into_iter().take(allowed) {
            uploads[position].retransmit(cx);
        }
        for upload in uploads {
            upload.keep_sender_alive(cx);
        }
    }
}

/// `uploads` are ascending by id. One waits for the image that it names, or else for the one before it in its session.
fn order_of(uploads: &[&mut IngestUpload], position: usize) -> UploadOrder {
    let upload = &uploads[position];
    let named = upload.begin.after.and_then(|after| uploads.binary_search_by_key(&after, |it| it.begin.image).ok());
    let is_earlier = |other: &usize| {
        let ImageId { session, sequence } = uploads[*other].begin.image;
        session == upload.begin.image.session && sequence >= upload.begin.low_water
    };
    let before = named.or(position.checked_sub(1).filter(is_earlier));
    UploadOrder {
        before: before.filter(|other| uploads[*other].conn == upload.conn),
        is_senders_turn: upload.is_senders_turn(),
    }
}

/// The positions, each after the one that it waits for, and whether it is at the front. Uploads that wait for their
/// sender have a front of their own: it may have given them up. Uploads that name each other in a circle are left out.
fn in_order(ranks: &[UploadOrder]) -> Vec<(usize, bool)> {
    let mut edges = Vec::from_iter(ranks.iter().map(|rank| rank.before).zip(0..));
    edges.sort_unstable();
    let followers = |predecessor: Option<usize>| {
        let from = edges.partition_point(|(before, _)| *before < predecessor);
        edges[from..].iter().take_while(move |(before, _)| *before == predecessor).map(|(_, position)| *position)
    };
    let mut order = Vec::with_capacity(ranks.len());
    let mut next = Vec::from_iter(followers(None).map(|position: usize| (position, [0; 2])));
    while let Some((position, mut ahead)) = next.pop() {
        let alike = &mut ahead[usize::from(ranks[position].is_senders_turn)];
        order.push((position, *alike < FRONT_UPLOADS));
        *alike += 1;
        next.extend(followers(Some(position)).map(|follower| (follower, ahead)));
    }
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word has the position that an upload waits for, or `-`; and `?` if it waits for its sender.
    fn check(words: &str, front: &[usize]) {
        let rank = |word: &str| UploadOrder {
            before: word.trim_matches('?').parse().ok(),
            is_senders_turn: word.contains('?'),
        };
        let order = in_order(&Vec::from_iter(words.split(' ').map(rank)));
        let found = Vec::from_iter(order.iter().filter(|(_, is_in_front)| *is_in_front).map(|(position, _)| *position));
        assert_eq!(found, front, "{words}");
    }

    #[test]
    fn front_follows_the_order_of_acceptance_and_not_the_ids() {
        check("- 0 1 2 3 4", &[0, 1, 2, 3]);
        check("1 2 3 4 5 -", &[5, 4, 3, 2]);
        check("- 0 1 2 3 - 5", &[5, 6, 0, 1, 2, 3]);
    }

    #[test]
    fn uploads_that_their_sender_may_have_given_up_silence_no_others() {
        check("-? 0? 1? 2? 3? 4 5", &[0, 1, 2, 3, 5, 6]);
    }

    #[test]
    fn circle_ends() {
        check("1 0 -", &[2]);
    }
}
