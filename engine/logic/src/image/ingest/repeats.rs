//! Which waiting uploads repeat their request and ask their holders. If all did, a backlog would fill the network with
//! that.
//!
//! A connection's images are accepted in order, so only those at its front repeat, once they have waited there for a
//! second. If that gets one accepted, something was lost, and probably for its followers, too: two of them repeat at
//! once. So the repetitions double with each round trip while they help, and stop when they do not.
//!
//! With many connections, all images are at a front. While some are accepted, the others probably only queue. So a core
//! then repeats few, the oldest first.

use std::collections::BTreeMap;

use proto::ids::ImageId;

use super::upload::Upload;
use crate::seam::context::Context;
use crate::seam::io::{ConnId, Now};
use crate::seam::limits::{FRONT_UPLOADS, QUIET_US_MAX, REPEATS_A_TICK, REPEATS_APART_US, REPEATS_EARNED, RESEND_US};
use crate::seam::mutant::Mutant;

/// Chooses the waiting uploads that retransmit their requests.
#[derive(Debug, Default)]
pub(super) struct Repeats {
    earned: BTreeMap<ConnId, usize>, // since the last tick
    flowing_until_us: u64,
    next_us: u64, // until then, it repeats only what was earned while images flow
}

/// What orders an upload among the others.
#[derive(Clone, Copy, Debug)]
struct Rank {
    before: Option<usize>, // the position of the upload that it waits for
    is_senders_turn: bool,
}

impl Repeats {
    /// An upload is accepted, or refused for good.
    pub fn on_decided(&mut self, upload: &Upload, now: Now) {
        self.flowing_until_us = now.mono_us + RESEND_US;
        if upload.needed_repetition() && !Mutant::QuietStayQuiet.is_planted() {
            *self.earned.entry(upload.conn).or_default() += REPEATS_EARNED;
        }
    }

    /// Time passes. Holders give up an upload of which they have not heard for `idle_us`.
    pub fn on_tick(&mut self, cx: &mut Context<'_>, uploads: &mut BTreeMap<ImageId, Box<Upload>>, idle_us: u64) {
        let mut earned = std::mem::take(&mut self.earned);
        let is_flowing = cx.now.mono_us < self.flowing_until_us && !Mutant::AllFrontsRepeat.is_planted();
        let unearned = if is_flowing { usize::from(cx.now.mono_us >= self.next_us) } else { REPEATS_A_TICK };
        let allowed = unearned + earned.values().sum::<usize>();
        let quiet_us_max = (idle_us / 3).clamp(RESEND_US, QUIET_US_MAX);
        let mut uploads = Vec::from_iter(uploads.values_mut().map(Box::as_mut));
        let ranks = Vec::from_iter((0..uploads.len()).map(|position| rank_of(&uploads, position)));
        let mut due = Vec::new();
        for (position, is_in_front) in in_order(&ranks) {
            let upload = &mut *uploads[position];
            if !is_in_front {
                upload.quiet_us = cx.now.mono_us;
            }
            if !upload.is_overdue(cx) {
                continue;
            }
            let is_quiet = upload.is_quiet(cx.now);
            let is_lapsing = cx.now.mono_us >= upload.repeated_us + quiet_us_max;
            if is_lapsing && !Mutant::QuietIsAbandoned.is_planted() || Mutant::AllRepeat.is_planted() {
                upload.repeat(cx);
            } else if is_quiet && let Some(left @ 1..) = earned.get_mut(&upload.conn) {
                *left -= 1;
                upload.repeat(cx);
            } else if is_in_front && (!is_quiet || upload.is_forgotten(cx)) {
                due.push((upload.repeated_us, position));
            }
        }
        if unearned > 0 && !due.is_empty() {
            self.next_us = cx.now.mono_us + REPEATS_APART_US;
        }
        due.sort_unstable();
        due.into_iter().take(allowed).for_each(|(_, position)| uploads[position].repeat(cx));
        uploads.into_iter().for_each(|upload| upload.keep_sender_waiting(cx));
    }
}

/// `uploads` are ascending by id. One waits for the image that it names, or else for the one before it in its session.
fn rank_of(uploads: &[&mut Upload], position: usize) -> Rank {
    let upload = &uploads[position];
    let named = upload.begin.after.and_then(|after| uploads.binary_search_by_key(&after, |it| it.begin.image).ok());
    let is_earlier = |other: &usize| {
        let ImageId { session, sequence } = uploads[*other].begin.image;
        session == upload.begin.image.session && sequence >= upload.begin.low_water
    };
    let before = named.or(position.checked_sub(1).filter(is_earlier));
    Rank {
        before: before.filter(|other| uploads[*other].conn == upload.conn),
        is_senders_turn: upload.is_senders_turn(),
    }
}

/// The positions, each after the one that it waits for, and whether it is at the front. Uploads that wait for their
/// sender have a front of their own: it may have given them up. Uploads that name each other in a circle are left out.
fn in_order(ranks: &[Rank]) -> Vec<(usize, bool)> {
    let mut edges = Vec::from_iter(ranks.iter().map(|rank| rank.before).zip(0..));
    edges.sort_unstable();
    let followers = |of: Option<usize>| {
        let from = edges.partition_point(|(before, _)| *before < of);
        edges[from..].iter().take_while(move |(before, _)| *before == of).map(|(_, position)| *position)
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
        let rank =
            |word: &str| Rank { before: word.trim_matches('?').parse().ok(), is_senders_turn: word.contains('?') };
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
