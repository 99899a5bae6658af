//! What a client's request is: its kind, the right that it needs, and how fresh its answer must be.

use crate::client::{Begin, ClientRequest};
use crate::history::{ForwardRequest, HistoryAction};
use crate::ids::RequestId;
use crate::inboxes::InboxRequest;
use crate::key_restrictions::SignInStep;
use crate::postponed_limits::ALL_INBOXES;

/// All that a node must know of a request to admit it, count it and route it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestClass<'a> {
    /// The number that comes back in the answer, if there is one.
    pub request: Option<RequestId>,
    /// Who answers, and so what it costs.
    pub kind: RequestKind,
    /// What the client's key must allow.
    pub right: Right<'a>,
}

/// Who answers a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// The connection's own core. It is bounded by credit, windows and the number of uploads.
    Transfer,
    /// The node, about itself, the ring, or the open inbox.
    Local,
    /// Core 0, from the replicated state.
    Query(Freshness),
    /// The leader. It may cost a record in every node's log, perhaps for ever.
    Leader,
    /// The leader, for a worker. It costs a record only if that changes a lease or an image.
    Work,
}

/// How new the state must be that answers a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// What the node has applied is enough.
    Applied,
    /// It has everything that was committed before the query. That needs a leader.
    Committed,
    /// As `Committed` if the node has a leader, else as `Applied`.
    CommittedIfLeader,
    /// As `Applied`, but only a committed state may say that something does not exist.
    CommittedIfAbsent,
}

/// What a key must allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right<'a> {
    /// Every key may make the request.
    Any,
    /// To send under this name.
    SendAs(&'a str),
    /// To send this image: under its sender's name, to its receivers, and as the result of its input.
    Send(&'a Begin),
    /// To send to all of these.
    SendTo(&'a [String]),
    /// To send to all of these, and to receive for that pool.
    SendResult(&'a [String], &'a str),
    /// To read the inbox, and to send under that name to those receivers. Back into that inbox, reading is enough.
    Forward(&'a ForwardRequest),
    /// To send under the first name to the second.
    SendAsTo(&'a str, &'a String),
    /// To send to each of these, or to read it.
    SendToOrReceive(&'a [String]),
    /// To search, view and download the images of this name.
    Read(&'a str),
    /// To read the audit trail.
    Audit,
    /// To receive for the pool, and to have the reviewer's name or send under it.
    Undo {
        /// The pool.
        pool: &'a str,
        /// Whose decision it is.
        reviewer: &'a str,
    },
    /// To receive the images of this name.
    Receive(&'a str),
    /// To receive for this name, and to change its rules and public key or unregister it.
    Manage(&'a str),
    /// To exchange a sign-in link for a token. A link allows nothing else.
    Redeem,
    /// To read this name's inbox, or to send to it: a sender may learn whether the name is registered.
    LookUp(&'a str),
    /// To administer the cluster.
    Administer,
}

impl ClientRequest {
    /// Classifies this request.
    pub fn class(&self) -> RequestClass<'_> {
        use Freshness::{Applied, Committed, CommittedIfAbsent, CommittedIfLeader};
        use RequestKind::{Leader, Local, Query, Transfer, Work};
        let query = |is_fresh, otherwise| Query(if is_fresh { Committed } else { otherwise });
        let (request, kind, right) = match self {
            Self::Hello { .. } | Self::Ping | Self::CountRefusals { .. } => (None, Transfer, Right::Any),
            // These belong to what was opened before: a session with its key, or an inbox.
            Self::EndSession { .. } | Self::Chunk(_) | Self::InboxCredit { .. } | Self::Ack { .. } => {
                (None, Transfer, Right::Any)
            }
            // The node checks the `Begin`s that it stands for.
            Self::Bundle(_) => (None, Transfer, Right::Any),
            Self::Begin(begin) => (None, Transfer, Right::Send(begin)),
            Self::OpenInbox { name, .. } => (None, Transfer, Right::Receive(name)),
            Self::Locate { .. } => (None, Local, Right::Any),
            Self::Status { request } | Self::InboxEnd { request } => (Some(request), Local, Right::Any),
            Self::GiveUp { request, .. } => (Some(request), Local, Right::Administer),
            Self::Missing { request, is_stranded, .. } => {
                (Some(request), if *is_stranded { Local } else { Query(Committed) }, Right::Administer)
            }
            Self::TakeBack { request, .. } | Self::SelfTest { request, .. } | Self::Filler { request, .. } => {
                (Some(request), Transfer, Right::Administer)
            }
            // Core 0 answers these with what the key may see.
            Self::Postponed { request, .. } => (Some(request), Query(CommittedIfLeader), Right::Any),
            Self::Inboxes { request, .. } | Self::Received { request, .. } => {
                (Some(request), Query(Applied), Right::Any)
            }
            Self::Waiting { request, name, is_fresh, .. } => {
                (Some(request), query(*is_fresh, CommittedIfAbsent), Right::Read(name))
            }
            Self::Peek { request, name, .. } => (Some(request), Query(CommittedIfAbsent), Right::Read(name)),
            Self::Search { request, search } => (Some(request), Query(CommittedIfAbsent), Right::Read(&search.name)),
            Self::Query { request, query: asked } => {
                let right = if asked.name.is_empty() { Right::Any } else { Right::Read(&asked.name) };
                (Some(request), query(asked.seen.0 == 0, CommittedIfAbsent), right)
            }
            Self::Histories { request, .. } => (Some(request), Query(Applied), Right::Any),
            Self::Routes { request, is_fresh, .. } => (Some(request), query(*is_fresh, Applied), Right::Any),
            Self::Audit { request, .. } => (Some(request), Query(CommittedIfLeader), Right::Audit),
            // The node leaves out the pools that the key may not read.
            Self::Activity { request, name, .. } if name.is_empty() => (Some(request), Leader, Right::Any),
            Self::Activity { request, name, .. } => (Some(request), Leader, Right::Read(name)),
            Self::StandBy { request, standby: Some(standby) } => (Some(request), Work, Right::Receive(&standby.name)),
            // The node leaves out the inboxes that the key may not read.
            Self::StandBy { request, standby: None } => (Some(request), Work, Right::Any),
            Self::Timelines { request, is_whole } => (Some(request), query(*is_whole, Applied), Right::Any),
            Self::Elections { request } => (Some(request), Query(CommittedIfLeader), Right::Any),
            Self::ChangeRoute { request, .. } => (Some(request), Leader, Right::Administer),
            Self::Forward { request, forwarding } => (Some(request), Leader, Right::Forward(forwarding)),
            Self::ChangeHistory { request, change } => match change.body {
                _ if change.name.is_empty() => (Some(request), Leader, Right::Administer),
                HistoryAction::Undo { ref reviewer, .. } => {
                    (Some(request), Leader, Right::Undo { pool: &change.name, reviewer })
                }
                HistoryAction::DeleteWaiting { .. } | HistoryAction::NoteArchive { .. } => {
                    (Some(request), Leader, Right::Receive(&change.name))
                }
                _ => (Some(request), Leader, Right::Manage(&change.name)),
            },
            Self::Seals { request, names } => (Some(request), Query(Committed), Right::SendToOrReceive(names)),
            Self::DedupRecord { request, sender, name, .. } => {
                (Some(request), Query(Committed), Right::SendAsTo(sender, name))
            }
            Self::Links { request, is_fresh } => (Some(request), query(*is_fresh, Applied), Right::Administer),
            // Whoever revokes the keys of a name must find all of them.
            Self::Grants { request, after: None } => (Some(request), Query(CommittedIfLeader), Right::Administer),
            Self::Grants { request, .. } => (Some(request), Query(Applied), Right::Administer),
            Self::SignIn { request, step: SignInStep::Redeem, .. } => (Some(request), Leader, Right::Redeem),
            Self::SignIn { request, .. } => (Some(request), Leader, Right::Any),
            Self::Restrict { request, .. } => (Some(request), Leader, Right::Administer),
            Self::ChangeInbox { request, change, .. } if change.body.changes_settings() => {
                (Some(request), Leader, Right::Manage(&change.name))
            }
            Self::Register { request, name, seal } if !seal.is_empty() => (Some(request), Leader, Right::Manage(name)),
            Self::Register { request, name, .. } => (Some(request), Leader, Right::Receive(name)),
            Self::ChangeInbox { request, change, .. } => {
                (Some(request), if change.body.is_work() { Work } else { Leader }, Right::Receive(&change.name))
            }
            Self::Preview { request, name, counted, .. } | Self::PreviewHistory { request, name, counted, .. } => {
                (Some(request), query(!counted.is_unfinished, Applied), Right::Receive(name))
            }
            Self::Postpone { request, postponement } => match postponement.inbox {
                ALL_INBOXES => (Some(request), Leader, Right::Administer),
                _ => (Some(request), Leader, Right::Manage(&postponement.name)),
            },
            Self::OpenSession { request, sender, .. } => (Some(request), Leader, Right::SendAs(sender)),
            Self::Drop { request, drop, .. } => match drop.into() {
                InboxRequest::LookUp(name) => (Some(request), Leader, Right::LookUp(name)),
                InboxRequest::Drop(drop) if drop.unregister => (Some(request), Leader, Right::Manage(&drop.name)),
                InboxRequest::Drop(drop) => (Some(request), Leader, Right::Receive(&drop.name)),
            },
            Self::Probe { request, payload } if payload.is_empty() => (Some(request), Leader, Right::Any),
            Self::Probe { request, .. }
            | Self::RepairRate { request, .. }
            | Self::ChangeLink { request, .. }
            | Self::ChangeCluster { request, .. } => (Some(request), Leader, Right::Administer),
        };
        RequestClass { request: request.copied(), kind, right }
    }

    /// The number that comes back in the answer, if there is one.
    pub fn request(&self) -> Option<RequestId> {
        self.class().request
    }
}
