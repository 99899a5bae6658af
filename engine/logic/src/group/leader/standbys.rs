//! Decides when a receiver that stands by takes over its inbox.
//!
//! Each request of such a receiver makes the leader ask the inbox's home whether it has a receiver. The first in line
//! gets its turn once the home has denied that for `VACANCY_MIN`. A lost message thus only delays a takeover. The turn
//! is advice: as ever, the newest connection at the home ends the one before it.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::ids::{InboxId, NodeId};
use proto::standbys::{STANDBYS_MAX, StandbyReceiver, Standbys};
use proto::time::Timestamp;

use crate::group::state::State;
use crate::io::limits::RECEIVER_SILENCE;
use crate::io::mutant::Mutant;

/// How long an inbox must be without a receiver. One that has lost its node needs about half of this to find another.
const VACANCY_MIN: Duration = Duration::from_secs(5);
/// A receiver that has not asked for this long stands by no more, and a report of a home is outdated.
const STANDBY_TTL: Duration = Duration::from_secs(3);

/// The inboxes for which receivers take turns.
#[derive(Debug, Default)]
pub(super) struct StandbyLines {
    lines: BTreeMap<InboxId, StandbyLine>,
    /// The receivers in all lines, as of the last tick or addition.
    count: usize,
}

#[derive(Debug, Default)]
struct StandbyLine {
    /// In the order of their arrival.
    waiting: Vec<HeardReceiver>,
    /// The receiver that says that it is active. Its gateway keeps its connection alive even if it freezes.
    active: Option<HeardReceiver>,
    report: Option<HomeReport>,
    /// Since when the home has reported no receiver that is alive.
    vacant_since: Option<Timestamp>,
}

#[derive(Debug)]
struct HeardReceiver {
    name: String,
    heard_at: Timestamp,
}

#[derive(Clone, Copy, Debug)]
struct HomeReport {
    home: NodeId,
    connection: u64,
    heard_at: Timestamp,
}

impl StandbyLines {
    /// Handles `PeerMessage::ReceiverReport`.
    pub fn on_report(&mut self, inbox: InboxId, home: NodeId, connection: u64, now: Timestamp) {
        let Some(line) = self.lines.get_mut(&inbox) else { return };
        let former = line.report.replace(HomeReport { home, connection, heard_at: now });
        let is_same = former.is_some_and(|former| (former.home, former.connection) == (home, connection));
        if !is_same {
            line.vacant_since = None;
            // A frozen receiver makes no new connection, so this is another one's.
            line.active.take_if(|active| former.is_some() && now >= active.heard_at + STANDBY_TTL);
        }
        let has_frozen = line.active.as_ref().is_some_and(|active| now >= active.heard_at + RECEIVER_SILENCE);
        if connection == 0 || has_frozen || Mutant::StandbyOvertakes.is_planted() {
            line.vacant_since.get_or_insert(now);
        } else {
            line.vacant_since = None;
        }
    }

    /// Forgets the receivers that have stopped asking. A frozen one is remembered while another waits for it.
    pub fn on_tick(&mut self, now: Timestamp) {
        self.lines.retain(|_, line| {
            line.waiting.retain(|waiting| now < waiting.heard_at + STANDBY_TTL);
            if line.report.is_some_and(|report| now >= report.heard_at + STANDBY_TTL) {
                line.vacant_since = None;
            }
            let is_remembered = |active: &HeardReceiver| now < active.heard_at + 60 * RECEIVER_SILENCE;
            !line.waiting.is_empty() || line.active.as_ref().is_some_and(is_remembered)
        });
        self.count = self.lines.values().map(|line| line.waiting.len().max(1)).sum();
    }

    /// Whether the receiver has the turn. `None` if it is new, and too many stand by.
    pub fn on_request(&mut self, inbox: InboxId, standby: StandbyReceiver, now: Timestamp) -> Option<bool> {
        let heard = HeardReceiver { name: standby.receiver, heard_at: now };
        let line = self.lines.get(&inbox);
        let position = line.and_then(|line| line.waiting.iter().position(|waiting| waiting.name == heard.name));
        if line.is_none() || position.is_none() && !standby.is_active {
            if self.count >= STANDBYS_MAX {
                return if standby.is_active { Some(true) } else { None };
            }
            self.count += 1;
        }
        let line = self.lines.entry(inbox).or_default();
        if standby.is_active {
            line.waiting.retain(|waiting| waiting.name != heard.name);
            line.active = Some(heard);
            return Some(true);
        }
        line.active.take_if(|active| active.name == heard.name);
        match position {
            Some(0) if line.vacant_since.is_some_and(|since| now >= since + VACANCY_MIN) => {
                line.waiting.remove(0);
                line.vacant_since = None;
                line.active = None;
                return Some(true);
            }
            Some(position) => line.waiting[position] = heard,
            None => line.waiting.push(heard),
        }
        Some(false)
    }

    pub fn list(&self, state: &State) -> Standbys {
        let mut waiting = Vec::new();
        for (&inbox, line) in &self.lines {
            let Some(name) = state.inboxes().name_of(inbox) else { continue };
            waiting.extend(line.waiting.iter().map(|heard| StandbyReceiver {
                name: name.to_owned(),
                receiver: heard.name.clone(),
                is_active: false,
            }));
        }
        waiting.truncate(STANDBYS_MAX);
        Standbys { has_turn: false, waiting }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INBOX: InboxId = InboxId(1);

    /// Each second `a` and `b` ask, and the home reports `connection`. Returns the first turn: whose, and when.
    fn first_turn(connection: impl Fn(u64) -> Option<(u64, u64)>, active_until: u64) -> Option<(&'static str, u64)> {
        let mut lines = StandbyLines::default();
        let standby = |name: &str, is_active| StandbyReceiver { name: "x".into(), receiver: name.into(), is_active };
        (0..60).find_map(|second| {
            let now = Timestamp::ZERO + Duration::from_secs(second);
            lines.on_tick(now);
            if second < active_until {
                lines.on_request(INBOX, standby("first", true), now);
            }
            let turn =
                ["a", "b"].into_iter().find(|name| lines.on_request(INBOX, standby(name, false), now) == Some(true));
            if let Some((home, connection)) = connection(second) {
                lines.on_report(INBOX, NodeId(home), connection, now);
            }
            turn.map(|name| (name, second))
        })
    }

    #[test]
    fn first_in_line_takes_over_five_seconds_after_the_receiver_has_ended() {
        assert_eq!(first_turn(|second| Some((1, u64::from(second < 20))), 0), Some(("a", 25)));
    }

    #[test]
    fn receiver_that_reconnects_or_whose_home_is_unheard_keeps_its_inbox() {
        assert_eq!(first_turn(|second| Some((1, u64::from(second % 5 == 0))), 0), None);
        assert_eq!(first_turn(|second| if second % 20 == 0 { Some((1, 0)) } else { None }, 0), None);
        assert_eq!(first_turn(|second| Some((second / 4, 0)), 0), None);
    }

    #[test]
    fn frozen_receiver_behind_a_gateway_is_replaced_unless_another_has_the_inbox_by_now() {
        assert_eq!(first_turn(|_| Some((1, 7)), 60), None);
        assert_eq!(first_turn(|_| Some((1, 7)), 21), Some(("a", 35)));
        assert_eq!(first_turn(|second| Some((1, 7 + u64::from(second > 23))), 21), None);
        assert_eq!(first_turn(|second| Some((1, u64::from(second > 0))), 2), Some(("a", 16)));
    }
}
