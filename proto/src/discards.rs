//! Messages that a node has discarded since it started, by reason.

/// Why a message was discarded. Whoever needs an answer asks again, so a discard alone loses no image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiscardReason {
    /// The connection to its node broke, or could not be made.
    Unreachable,
    /// A bounded queue or table was full.
    QueueFull,
    /// Its sender or this node is not a member yet, or not any more.
    NotMember,
    /// It is from or for an earlier leader, connection or data directory, or answers what nobody waits for any more.
    Outdated,
    /// It is from or for a client whose connection has ended.
    ClientGone,
    /// It is a chunk that its upload does not expect now.
    OutOfOrder,
    /// It cannot be decoded, or contradicts this node's log.
    Invalid,
    /// It is from a member, and was treated as a non-member's.
    MemberIgnored,
    /// It reached a core that does not handle it.
    Misrouted,
    /// It breaks the protocol between nodes.
    Malformed,
}

impl DiscardReason {
    /// All reasons, each at the position of its code. New ones are appended.
    pub const ALL: [DiscardReason; 10] = [
        DiscardReason::Unreachable,
        DiscardReason::QueueFull,
        DiscardReason::NotMember,
        DiscardReason::Outdated,
        DiscardReason::ClientGone,
        DiscardReason::OutOfOrder,
        DiscardReason::Invalid,
        DiscardReason::MemberIgnored,
        DiscardReason::Misrouted,
        DiscardReason::Malformed,
    ];

    /// Its name in JSON and in metrics, which never changes.
    pub fn as_str(self) -> &'static str {
        match self {
            DiscardReason::Unreachable => "unreachable",
            DiscardReason::QueueFull => "queue_full",
            DiscardReason::NotMember => "not_member",
            DiscardReason::Outdated => "outdated",
            DiscardReason::ClientGone => "client_gone",
            DiscardReason::OutOfOrder => "out_of_order",
            DiscardReason::Invalid => "invalid",
            DiscardReason::MemberIgnored => "member_ignored",
            DiscardReason::Misrouted => "misrouted",
            DiscardReason::Malformed => "malformed",
        }
    }

    /// Whether only a bug causes it, and no fault of a machine, a network or a client.
    pub fn is_unexpected(self) -> bool {
        matches!(self, DiscardReason::MemberIgnored | DiscardReason::Misrouted | DiscardReason::Malformed)
    }
}

/// A count for each reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Discards([u64; DiscardReason::ALL.len()]);

impl Discards {
    /// The messages that were discarded for this reason.
    pub fn get(&self, reason: DiscardReason) -> u64 {
        self.0[reason as usize]
    }

    /// Every reason with its count.
    pub fn iter(&self) -> impl Iterator<Item = (DiscardReason, u64)> {
        DiscardReason::ALL.into_iter().zip(self.0)
    }

    /// Counts `messages` more discards with this reason.
    pub fn add(&mut self, reason: DiscardReason, messages: u64) {
        self.0[reason as usize] += messages;
    }

    /// Adds the counts of another core.
    pub fn merge(&mut self, other: &Discards) {
        for (reason, messages) in other.iter() {
            self.add(reason, messages);
        }
    }

    /// From the counts in the order of the codes. Reasons of a later program are left out.
    pub fn from_counts(counts: impl IntoIterator<Item = u64>) -> Discards {
        let mut discards = Discards::default();
        for (reason, messages) in DiscardReason::ALL.into_iter().zip(counts) {
            discards.add(reason, messages);
        }
        discards
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_positions_and_unknown_ones_are_left_out() {
        assert!(DiscardReason::ALL.iter().enumerate().all(|(code, reason)| *reason as usize == code));
        let discards = Discards::from_counts(1..100);
        assert_eq!((discards.get(DiscardReason::Unreachable), discards.get(DiscardReason::Malformed)), (1, 10));
        assert_eq!(Discards::from_counts([]), Discards::default());
    }
}
