//! Works out why this node won an election, from what became of the last leader that it knew.

use proto::elections::{ElectionCause, HandOverReason};
use proto::ids::{NodeId, Term};
use proto::peer::RaftMessage;
use raft::eraftpb::MessageType;

use crate::group::consensus::convert::kind_of;

/// Follows the leaders that this node knows. It only explains elections, and has no part in them.
#[derive(Clone, Copy, Debug)]
pub(super) struct ElectionCauses {
    node: NodeId,
    /// The last leader that this process knew.
    leader: Option<NodeId>,
    /// Why there is an election, should one begin now.
    next: ElectionCause,
    /// The last term that this node won, and why.
    won: Option<(Term, ElectionCause)>,
}

impl ElectionCauses {
    pub fn new(node: NodeId) -> ElectionCauses {
        ElectionCauses { node, leader: None, next: ElectionCause::Restart, won: None }
    }

    /// A valid message is about to reach raft, whose term is `term`.
    pub fn on_message(&mut self, message: &RaftMessage, term: Term) {
        let kind = kind_of(message.kind);
        if kind == Some(MessageType::MsgTimeoutNow) && message.term >= term {
            let reason = message.context.first().and_then(|code| HandOverReason::from_code(*code));
            self.next = ElectionCause::HandOver { former: message.from, reason };
        }
        // Only a voter that was asked to take over gives its request a context. It may lose, and this node win.
        let takes_over = kind == Some(MessageType::MsgRequestVote) && !message.context.is_empty();
        if takes_over
            && message.term.0 == term.0 + 1
            && !matches!(self.next, ElectionCause::HandOver { .. })
            && let Some(former) = self.leader
        {
            self.next = ElectionCause::HandOver { former, reason: None };
        }
    }

    /// The leader refuses connections.
    pub fn on_unreachable(&mut self, former: NodeId) {
        self.next = ElectionCause::Unreachable { former };
    }

    /// After a step, raft knows the leader of `term`. `is_log_new`: the log has no entry of an earlier term.
    pub fn on_leader(&mut self, leader: NodeId, term: Term, is_log_new: bool) {
        self.leader = Some(leader);
        if leader != self.node {
            self.next = ElectionCause::Silence { former: leader };
            return;
        }
        if self.won.is_none_or(|(won, _)| won != term) {
            self.won = Some((term, if is_log_new { ElectionCause::First } else { self.next }));
        }
        self.next = ElectionCause::LostMajority;
    }

    /// Why this node won that term.
    pub fn cause_of(&self, term: Term) -> ElectionCause {
        match self.won {
            Some((won, cause)) if won == term => cause,
            _ => ElectionCause::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::consensus::convert::number_of;

    const ME: NodeId = NodeId(1);
    const FORMER: NodeId = NodeId(2);

    /// The cause of term 9, which this node wins after it followed `FORMER` in term 5, and then `events` happened.
    fn cause_after(events: impl FnOnce(&mut ElectionCauses)) -> ElectionCause {
        let mut causes = ElectionCauses::new(ME);
        causes.on_leader(FORMER, Term(5), false);
        events(&mut causes);
        // A leader hears this after each step.
        causes.on_leader(ME, Term(9), false);
        causes.on_leader(ME, Term(9), false);
        causes.cause_of(Term(9))
    }

    fn message(kind: MessageType, from: NodeId, term: u64, context: &[u8]) -> RaftMessage {
        RaftMessage { kind: number_of(kind), from, term: Term(term), context: context.into(), ..RaftMessage::default() }
    }

    #[test]
    fn hand_over_has_its_reason_only_at_the_voter_that_was_asked() {
        let after = |message: RaftMessage| cause_after(|causes| causes.on_message(&message, Term(5)));
        let hand_over = |reason| ElectionCause::HandOver { former: FORMER, reason };
        let slow = [HandOverReason::Slow.code()];
        assert_eq!(after(message(MessageType::MsgTimeoutNow, FORMER, 5, &slow)), hand_over(Some(HandOverReason::Slow)));
        assert_eq!(after(message(MessageType::MsgTimeoutNow, FORMER, 5, &[])), hand_over(None));
        assert_eq!(after(message(MessageType::MsgRequestVote, NodeId(3), 6, b"CampaignTransfer")), hand_over(None));
    }

    #[test]
    fn late_hand_over_ordinary_campaign_and_false_alarm_explain_nothing() {
        let silence = ElectionCause::Silence { former: FORMER };
        for message in [
            message(MessageType::MsgTimeoutNow, NodeId(3), 4, &[1]),
            message(MessageType::MsgRequestVote, NodeId(3), 5, b"CampaignTransfer"),
            message(MessageType::MsgRequestVote, NodeId(3), 6, &[]),
        ] {
            assert_eq!(cause_after(|causes| causes.on_message(&message, Term(5))), silence, "{message:?}");
        }
        let false_alarm = |causes: &mut ElectionCauses| {
            causes.on_unreachable(FORMER);
            causes.on_leader(FORMER, Term(5), false);
        };
        assert_eq!(cause_after(false_alarm), silence);
    }

    #[test]
    fn leader_that_follows_itself_had_lost_its_majority() {
        assert_eq!(cause_after(|causes| causes.on_leader(ME, Term(7), false)), ElectionCause::LostMajority);
    }
}
