//! Decides when a receiver that stands by takes over its inbox.
//!
//! Each request of such a receiver makes the leader ask the inbox's home whether it has a receiver. The first in line
//! gets its turn once the home has denied that for `VACANCY_MIN`. A lost message thus only delays a takeover. The turn
//! is advice: as ever, the newest connection at the home ends the one before it.
//!
//! A gateway keeps the connection of a frozen receiver alive. So such a receiver reports that it is active, and its
//! gateway asks whether it still has the turn, and lets go if not. Those questions also tell a new leader whom to expect.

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
    /// The receiver that has the turn, as far as this leader knows.
    active: Option<HeardReceiver>,
    report: Option<HomeReport>,
    /// Since when the home has reported no receiver that is alive.
    vacant_since: Option<Timestamp>,
}

impl StandbyLine {
    /// Whether a receiver that has had its turn keeps it.
    fn on_active(&mut self, asker: HeardReceiver, is_by_gateway: bool) -> bool {
        let now = asker.heard_at;
        match &self.active {
            Some(active) if active.name != asker.name && !active.is_silent(now) => false,
            Some(active) if active.name == asker.name && is_by_gateway => {
                !active.is_silent(now) || self.waiting.is_empty()
            }
            _ => {
                self.waiting.retain(|waiting| waiting.name != asker.name);
                self.active = Some(asker);
                true
            }
        }
    }
}

#[derive(Debug)]
struct HeardReceiver {
    name: String,
    heard_at: Timestamp,
}

impl HeardReceiver {
    fn is_silent(&self, now: Timestamp) -> bool {
        now >= self.heard_at + RECEIVER_SILENCE
    }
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
        }
        if connection == 0 || Mutant::StandbyOvertakes.is_planted() {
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
            return Some(line.on_active(heard, standby.is_by_gateway));
        }
        line.active.take_if(|active| active.name == heard.name);
        match position {
            Some(0) if line.vacant_since.is_some_and(|since| now >= since + VACANCY_MIN) => {
                line.waiting.remove(0);
                line.vacant_since = None;
                line.active = Some(heard);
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
                ..StandbyReceiver::default()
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

    fn standby(receiver: &str, is_active: bool, is_by_gateway: bool) -> StandbyReceiver {
        StandbyReceiver { name: "x".into(), receiver: receiver.into(), is_active, is_by_gateway }
    }

    /// Each second `a` and `b` ask, and the home reports `connection`. Returns the first turn: whose, and when.
    fn first_turn(connection: impl Fn(u64) -> Option<(u64, u64)>) -> Option<(&'static str, u64)> {
        let mut lines = StandbyLines::default();
        (0..60).find_map(|second| {
            let now = Timestamp::ZERO + Duration::from_secs(second);
            lines.on_tick(now);
            let turn = ["a", "b"]
                .into_iter()
                .find(|name| lines.on_request(INBOX, standby(name, false, false), now) == Some(true));
            if let Some((home, connection)) = connection(second) {
                lines.on_report(INBOX, NodeId(home), connection, now);
            }
            turn.map(|name| (name, second))
        })
    }

    #[test]
    fn first_in_line_takes_over_five_seconds_after_the_receiver_has_ended() {
        assert_eq!(first_turn(|second| Some((1, u64::from(second < 20)))), Some(("a", 25)));
    }

    #[test]
    fn receiver_that_reconnects_or_whose_home_is_unheard_keeps_its_inbox() {
        assert_eq!(first_turn(|second| Some((1, u64::from(second % 5 == 0)))), None);
        assert_eq!(first_turn(|second| if second % 20 == 0 { Some((1, 0)) } else { None }), None);
        assert_eq!(first_turn(|second| Some((second / 4, 0))), None);
    }

    /// When the gateway of a receiver that is alive until a certain second hears that it has lost its turn.
    fn loses_turn_at(alive_until: u64, has_standby: bool) -> Option<u64> {
        let mut lines = StandbyLines::default();
        (0..60).find(|&second| {
            let now = Timestamp::ZERO + Duration::from_secs(second);
            lines.on_tick(now);
            if second < alive_until {
                lines.on_request(INBOX, standby("first", true, false), now);
            }
            if has_standby {
                lines.on_request(INBOX, standby("a", false, false), now);
            }
            lines.on_request(INBOX, standby("first", true, true), now) == Some(false)
        })
    }

    #[test]
    fn gateway_lets_go_of_a_frozen_receiver_if_another_waits() {
        assert_eq!(loses_turn_at(60, true), None);
        assert_eq!(loses_turn_at(21, true), Some(30));
        assert_eq!(loses_turn_at(21, false), None);
        assert_eq!(loses_turn_at(0, true), Some(10), "it froze before this leader's time");
    }

    #[test]
    fn receiver_that_thaws_does_not_displace_its_successor() {
        let mut lines = StandbyLines::default();
        let mut keeps = |name, is_by_gateway, second| {
            lines.on_request(INBOX, standby(name, true, is_by_gateway), Timestamp::ZERO + Duration::from_secs(second))
        };
        assert_eq!(keeps("first", false, 0), Some(true));
        assert_eq!(keeps("second", false, 20), Some(true));
        assert_eq!([keeps("first", false, 21), keeps("first", true, 21)], [Some(false); 2]);
        assert_eq!(keeps("second", true, 22), Some(true));
    }
}
