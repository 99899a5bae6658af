//! Patterns for the replies that a session never asks for. Such a reply is a node's mistake, and harmless.
//!
//! Sessions name them instead of `_`, so a new reply does not compile until it is added to a group.

/// The replies that belong to the `connector`, to a `sender`, to a `receiver`, or to `requests`.
#[doc(hidden)]
#[macro_export]
macro_rules! replies_of {
    (connector) => {
        ClientReply::Welcome { .. } | ClientReply::HomeInfo(_) | ClientReply::Pong
    };
    (sender) => {
        ClientReply::SessionOpened { .. } | ClientReply::BeginReply { .. } | ClientReply::Progress { .. } | ClientReply::Accepted { .. } | ClientReply::AcceptedBundle(_) | ClientReply::Refused { .. } | ClientReply::Credit { .. }
    };
    (receiver) => {
        ClientReply::InboxOpened { .. } | ClientReply::Head(_) | ClientReply::Chunk { .. } | ClientReply::Acked { .. } | ClientReply::InboxEnd { .. }
    };
    (requests) => {
        ClientReply::Registered { .. } | ClientReply::Status { .. } | ClientReply::Done { .. } | ClientReply::Inboxes { .. } | ClientReply::Waiting { .. } | ClientReply::Peeked { .. } | ClientReply::Dropped { .. } | ClientReply::Grants { .. } | ClientReply::Seals { .. } | ClientReply::DedupRecord { .. } | ClientReply::Found { .. } | ClientReply::Previewed { .. } | ClientReply::Postponed { .. } | ClientReply::Links { .. } | ClientReply::Received { .. } | ClientReply::InboxChanged { .. }
            | ClientReply::Findings { .. } | ClientReply::Histories { .. } | ClientReply::Forwarded { .. } | ClientReply::Routes { .. } | ClientReply::Leased { .. }
            | ClientReply::Timelines { .. } | ClientReply::Audit { .. } | ClientReply::Missing { .. }
            | ClientReply::SelfTested { .. } | ClientReply::Elections { .. } | ClientReply::Activity { .. }
            | ClientReply::Standbys { .. }
    };
    ($($group:ident),+) => {
        $(replies_of!($group))|+
    };
}
