//! Client connections: the handshake, what each client may do, and the requests that are passed to the leader as they
//! are.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::audit::{ADMIN_NAME, ANONYMOUS_NAME, Author};
use proto::client::{ClientReply, ClientRequest, CoreSelector, NodeStatus};
use proto::condition::NodeCondition;
use proto::discards::DiscardReason;
use proto::grants::Grant;
use proto::home_info::HomeInfo;
use proto::ids::{ClusterId, CoreId, RequestId, RingEpoch, SessionId};
use proto::key_restrictions::{KeyRestrictions, Secret, SignIn, SignInStep};
use proto::limits::UPLOAD_CREDIT_BYTES;
use proto::peer::{LeaderReply, LeaderRequest};
use proto::refusal::Refusal;
use proto::request_class::{Freshness, RequestKind};
use proto::versions::{Version, VersionReport, mismatch};

use crate::image::quotas::{QuotaOwner, Quotas};
use crate::image::redaction::redacted;
use crate::image::refusals::{NO_LEADER_TEXT, RecentRefusals};
use crate::image::rights::{
    awaits_time, check_restrictions, check_right, grant_of, key_of, redact_status, visible_status,
};
use crate::image::unknown_keys::UnknownKeys;
use crate::io::context::Context;
use crate::io::events::{Caller, ConnId, CoreNote};
use crate::io::limits::CONNECTIONS_MAX;
use crate::io::mutant::Mutant;
use crate::io::replies::Rejection;
use crate::io::requests::{LeaderCallPurpose, RequestOutcome};
use crate::io::view::GrantMap;

const KEY_UNVERIFIED_TEXT: &str =
    "this node cannot tell what the key allows until it has caught up with a leader; try again";

/// The client connections of one core.
#[derive(Debug, Default)]
pub(crate) struct ClientStage {
    /// The version of this program.
    version: Version,
    conns: BTreeMap<ConnId, ConnectedClient>,
    unknown_keys: UnknownKeys,
    pub quotas: Quotas,
    pub refusals: RecentRefusals,
}

/// The state of a client whose handshake has succeeded.
#[derive(Debug)]
struct ConnectedClient {
    caller: Caller,
    /// The client's rights. `None` allows everything.
    grant: Option<Arc<Grant>>,
    restrictions: KeyRestrictions,
    /// This node has been marked as slow ever since the client connected.
    connected_while_slow: bool,
    // The last ring epoch that the client was told.
    epoch: RingEpoch,
    /// The name whose home the client was told, or empty.
    name: String,
    /// Learned from later requests, since the hello does not say.
    is_sender: bool,
}

impl ConnectedClient {
    /// A derived key has no account of its own, since a client can make many.
    fn quota_owner(&self, conn: ConnId) -> QuotaOwner {
        self.restrictions.parent.map_or(QuotaOwner::new(self.caller, conn), QuotaOwner::Key)
    }

    fn home_info(&self, cx: &Context<'_>) -> HomeInfo {
        if self.is_sender {
            cx.view.home_info_for_sender(&self.name, cx.me.node)
        } else {
            cx.view.home_info(&self.name)
        }
    }

    fn author(&self, grants: &GrantMap) -> Author {
        let Some(key) = self.restrictions.parent.or(key_of(self.caller)) else {
            return Author::new(ANONYMOUS_NAME, "");
        };
        let name = grants.get(&key).map(|grant| &*grant.name);
        Author::new(name.unwrap_or(ADMIN_NAME), &key.short())
    }
}

impl ClientStage {
    pub fn new(version: Version) -> ClientStage {
        ClientStage { version, ..ClientStage::default() }
    }

    /// A connection came; `hello` is its first message.
    pub fn on_opened(&mut self, cx: &mut Context<'_>, conn: ConnId, hello: &ClientRequest, caller: Caller) {
        let ClientRequest::Hello { version_min, version_max, cluster, target, .. } = hello else {
            return cx.disconnect(conn, Refusal::BadRequest, "a connection begins with a hello");
        };
        if let Some(text) = mismatch(*version_min..=*version_max, "the client") {
            return self.reject_handshake(cx, conn, Refusal::VersionUnsupported, &text);
        }
        if let Some(why) = cx.view.why_not_ready() {
            return cx.disconnect(conn, Refusal::NotReady, why);
        }
        if awaits_time(&cx.view.grants, caller, cx.view.time) {
            return cx.disconnect(conn, Refusal::NotReady, KEY_UNVERIFIED_TEXT);
        }
        let key = key_of(caller);
        let restrictions = restrictions_of(cx, caller);
        let is_revoked = key.and_then(|key| cx.view.grants.get(&key)).is_some_and(|grant| grant.is_revoked());
        let grant = match grant_of(&cx.view.grants, caller, cx.now) {
            Ok(_)
                if [key, restrictions.parent, restrictions.link]
                    .iter()
                    .flatten()
                    .any(|key| cx.view.revoking.contains(key)) =>
            {
                return cx.disconnect(conn, Refusal::NotReady, KEY_UNVERIFIED_TEXT);
            }
            Ok(grant) => grant,
            // The revocation of a sign-in is final, so there is no need to wait for newer grants.
            Err(_) if is_revoked && restrictions.parent.is_some() => {
                return cx.disconnect(conn, Refusal::NotPermitted, "this sign-in was revoked: sign in again");
            }
            Err(why) if is_revoked => return self.reject_handshake(cx, conn, Refusal::NotPermitted, why),
            Err(_) if !cx.view.has_leader || !self.unknown_keys.has_capacity() => {
                return cx.disconnect(conn, Refusal::NotReady, KEY_UNVERIFIED_TEXT);
            }
            Err(_) => {
                self.unknown_keys.add(cx.now.mono, conn, hello.clone(), caller);
                return self.query_grants(cx);
            }
        };
        if *cluster != ClusterId::UNKNOWN && *cluster != cx.view.cluster {
            let text = format!("this node is of cluster {}, the client asked for {cluster}", cx.view.cluster);
            return self.reject_handshake(cx, conn, Refusal::WrongCluster, &text);
        }
        if self.conns.len() >= CONNECTIONS_MAX {
            return self.reject_handshake(cx, conn, Refusal::Busy, "this core has too many connections; try again");
        }
        let home_info = cx.view.home_info(if let CoreSelector::Client(name) = target { name } else { "" });
        self.conns.insert(
            conn,
            ConnectedClient {
                caller,
                grant,
                restrictions,
                connected_while_slow: is_own_node_slow(cx),
                epoch: home_info.epoch,
                name: home_info.name.clone(),
                is_sender: false,
            },
        );
        let welcome = ClientReply::Welcome {
            version: (*version_max).min(self.version.0),
            cluster: cx.view.cluster,
            node: cx.me.node,
            core: cx.me.core,
            home_info,
            image_bytes_max: cx.view.image_bytes_max,
            credit: UPLOAD_CREDIT_BYTES,
            enabled: cx.view.enabled,
            restored: cx.view.restored,
        };
        cx.reply(conn, welcome);
    }

    /// Refuses a hello. It counts as a refused sender, since a hello does not say whether the client would send.
    fn reject_handshake(&mut self, cx: &mut Context<'_>, conn: ConnId, refusal: Refusal, text: &str) {
        self.refusals.add(cx.now.mono, refusal, 1);
        cx.disconnect(conn, refusal, text);
    }

    /// The cluster has noticed a restore, so what the welcomes said is outdated.
    pub fn disconnect_all(&self, cx: &mut Context<'_>) {
        for &conn in self.conns.keys() {
            cx.disconnect(conn, Refusal::NotReady, "the cluster was restored or moved; connect again");
        }
    }

    fn query_grants(&mut self, cx: &mut Context<'_>) {
        if let Some(round) = self.unknown_keys.next_query(cx.now.mono) {
            cx.notify(CoreId(0), CoreNote::GrantsQuery { round });
        }
    }

    /// Core 0 has caught up. Waiting clients whom `grants` admit are welcomed with the view that has them.
    pub fn on_grants(&mut self, cx: &mut Context<'_>, round: u64, grants: &GrantMap) {
        let now = cx.now;
        let time = cx.view.time;
        let why = |caller| if awaits_time(grants, caller, time) { None } else { grant_of(grants, caller, now).err() };
        let refused = self.unknown_keys.take(|pending| pending.is_answered_by(round) && why(pending.caller).is_some());
        for (conn, pending) in refused {
            self.reject_handshake(cx, conn, Refusal::NotPermitted, why(pending.caller).expect("it was taken for that"));
        }
    }

    /// Disconnects the clients that have waited too long for their key to be verified, and asks core 0 again.
    pub fn on_tick(&mut self, cx: &mut Context<'_>) {
        for (conn, _) in self.unknown_keys.take(|pending| pending.is_expired(cx.now.mono)) {
            cx.disconnect(conn, Refusal::NotReady, KEY_UNVERIFIED_TEXT);
        }
        self.query_grants(cx);
    }

    /// Called for each client message: sends the client its new home if the ring has changed. Returns `false` if its
    /// handshake did not succeed, or it was disconnected.
    pub fn on_message(&mut self, cx: &mut Context<'_>, conn: ConnId) -> bool {
        let Some(client) = self.conns.get_mut(&conn) else {
            if self.unknown_keys.remove(conn) {
                // It did not wait for its welcome, and this message is lost.
                cx.disconnect(conn, Refusal::NotReady, KEY_UNVERIFIED_TEXT);
            }
            return false;
        };
        if client.epoch != cx.view.ring.epoch() {
            client.epoch = cx.view.ring.epoch();
            client.connected_while_slow &= is_own_node_slow(cx);
            cx.reply(conn, ClientReply::HomeInfo(client.home_info(cx)));
        }
        true
    }

    /// Why a client may not ask for that, or not now; `None` if it may.
    pub fn authorize(&mut self, cx: &Context<'_>, conn: ConnId, message: &ClientRequest) -> Option<Rejection> {
        let class = message.class();
        let client = self.conns.get(&conn)?;
        if let Some(why) = check_restrictions(&client.restrictions, class) {
            return Some(Rejection::new(Refusal::NotPermitted, why));
        }
        if let Some(why) = client.grant.as_deref().and_then(|grant| check_right(grant, class.right)) {
            // The key may have got more rights since this node lost its leader.
            return Some(if cx.view.has_leader {
                Rejection::new(Refusal::NotPermitted, why)
            } else {
                Rejection::new(
                    Refusal::NotReady,
                    format!("{why}, as far as this node knows; it has no leader, so try again"),
                )
            });
        }
        // Only administrators may send these, to measure commits. They leave nothing in the state.
        // So these probes of `bench commit` are not rate-limited.
        if matches!(message, ClientRequest::Probe { payload, .. } if !payload.is_empty()) {
            return None;
        }
        let quota_owner = client.quota_owner(conn);
        self.quotas.take(quota_owner, cx.now.mono, class.kind).map(|why| Rejection::new(Refusal::Busy, why))
    }

    /// Why a client should take this request to another node; `None` if this one serves it.
    pub fn redirect_reason(
        &self,
        cx: &Context<'_>,
        conn: ConnId,
        message: &ClientRequest,
        kind: RequestKind,
    ) -> Option<(Refusal, &'static str)> {
        let is_image = matches!(message, ClientRequest::Begin(_));
        let needs_leader =
            matches!(kind, RequestKind::Leader | RequestKind::Work | RequestKind::Query(Freshness::Committed));
        if cx.view.is_isolated && (is_image || needs_leader) && !Mutant::CutOffKeepsClients.is_planted() {
            Some((Refusal::NoLeader, NO_LEADER_TEXT))
        } else if is_image && cx.view.has_leader && cx.view.reaches_too_few() {
            Some((Refusal::Busy, "this node reaches too few others to store an image; continue at another one"))
        } else if is_image && self.should_leave_slow_node(cx, conn) {
            Some((Refusal::Busy, "this node has become slow; continue at another one"))
        } else {
            None
        }
    }

    /// Whether a sender should reconnect elsewhere, since this node has become slow. A sender that connected to the
    /// slow node anyway may have no other route, so it decides by itself: its welcome names the slow nodes.
    fn should_leave_slow_node(&self, cx: &Context<'_>, conn: ConnId) -> bool {
        is_own_node_slow(cx)
            && self.conns.get(&conn).is_some_and(|client| !client.connected_while_slow)
            && cx.view.ring.members().iter().any(|member| member.up && !member.slow)
    }

    /// What a client may do; everything if `None`.
    pub fn grant(&self, conn: ConnId) -> Option<Arc<Grant>> {
        self.conns.get(&conn)?.grant.clone()
    }

    /// Who has opened a connection that is still open.
    pub fn caller(&self, conn: ConnId) -> Caller {
        self.conns[&conn].caller
    }

    /// Whether a connection has the key of a node.
    pub fn is_node(&self, conn: ConnId) -> bool {
        self.conns.get(&conn).is_some_and(|client| matches!(client.caller, Caller::Node(_)))
    }

    /// Whose account a connection uses.
    pub fn quota_owner(&self, conn: ConnId) -> QuotaOwner {
        self.conns.get(&conn).map_or(QuotaOwner::Conn(conn), |client| client.quota_owner(conn))
    }

    /// A client asked for something that it may not do.
    pub fn refuse(&mut self, cx: &mut Context<'_>, conn: ConnId, message: &ClientRequest, refusal: Refusal, why: &str) {
        // A sender asks for these before its first image.
        if matches!(message, ClientRequest::OpenSession { .. } | ClientRequest::Seals { .. }) {
            self.refusals.on_answer(cx.now.mono, refusal);
        }
        match (message, message.request()) {
            (ClientRequest::Begin(begin), _) => {
                cx.reply(conn, ClientReply::Refused { image: begin.image, refusal, text: why.to_owned() });
            }
            (_, Some(request)) => cx.fail(conn, request, refusal, why),
            (_, None) => cx.disconnect(conn, refusal, why),
        }
    }

    /// Grants have changed, or time has passed: closes the connections of those whose rights are not the same any more,
    /// and welcomes the waiting clients whose keys are known now.
    pub fn recheck_grants(&mut self, cx: &mut Context<'_>) {
        // Not for good: the client may have a new key file by now. If not, its next hello is refused.
        for (&conn, client) in &self.conns {
            match grant_of(&cx.view.grants, client.caller, cx.now) {
                _ if awaits_time(&cx.view.grants, client.caller, cx.view.time) => {
                    cx.disconnect(conn, Refusal::NotReady, KEY_UNVERIFIED_TEXT);
                }
                Ok(grant) if grant == client.grant && restrictions_of(cx, client.caller) == client.restrictions => {}
                Ok(_) => cx.disconnect(conn, Refusal::NotReady, "the rights of this key have changed; connect again"),
                Err(_) if Mutant::RevokedStaysConnected.is_planted() => {}
                Err(why) => cx.disconnect(conn, Refusal::NotReady, why),
            }
        }
        let known = self.unknown_keys.take(|pending| grant_of(&cx.view.grants, pending.caller, cx.now).is_ok());
        for (conn, pending) in known {
            self.on_opened(cx, conn, &pending.hello, pending.caller);
        }
    }

    /// A sender asks for the nodes of another name.
    pub fn on_locate(&mut self, cx: &mut Context<'_>, conn: ConnId, name: String) {
        let home_info = cx.view.home_info_for_sender(&name, cx.me.node);
        if let Some(client) = self.conns.get_mut(&conn) {
            client.epoch = home_info.epoch;
            client.name = name;
            client.is_sender = true;
        }
        cx.reply(conn, ClientReply::HomeInfo(home_info));
    }

    /// A client sends an image. If its hello named a pool or a route, it is told not to move to the home that its
    /// welcome named.
    pub fn on_image(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        let Some(client) = self.conns.get_mut(&conn) else { return };
        if !client.is_sender {
            client.is_sender = true;
            if !cx.view.attracts_senders(&client.name) {
                cx.reply(conn, ClientReply::HomeInfo(client.home_info(cx)));
            }
        }
    }

    /// Whether the handshake of this connection succeeded and it was not dismissed since.
    pub fn is_connected(&self, conn: ConnId) -> bool {
        self.conns.contains_key(&conn)
    }

    /// The number of connected clients.
    pub fn count(&self) -> u64 {
        self.conns.len() as u64
    }

    /// Forwards a client's request to the leader.
    pub fn forward_to_leader(&mut self, cx: &mut Context<'_>, conn: ConnId, request: RequestId, body: LeaderRequest) {
        if matches!(&body, LeaderRequest::Probe { payload } if VersionReport::decode(payload).is_some()) {
            let text = "only nodes may commit this payload, which reports a version; probe with other bytes";
            return cx.fail(conn, request, Refusal::BadRequest, text);
        }
        if !cx.requests.has_capacity() {
            return cx.fail(conn, request, Refusal::Busy, "too many requests wait for the leader; try again");
        }
        let author = self.conns.get(&conn).filter(|_| body.needs_author()).map(|client| client.author(&cx.view.grants));
        let request = cx.requests.defer(cx.now, LeaderCallPurpose::Client { conn, request }, body);
        if let Some(author) = author {
            cx.requests.set_author(request, author);
        }
        cx.requests.send_deferred(cx.me, cx.now, request, cx.out);
    }

    /// Passes a step of signing in to the leader, with the caller's key.
    pub fn sign_in(
        &mut self,
        cx: &mut Context<'_>,
        conn: ConnId,
        request: RequestId,
        step: SignInStep,
        secret: Secret,
    ) {
        let Some(caller @ (Caller::Administrator(author) | Caller::Client(author))) =
            self.conns.get(&conn).map(|client| client.caller)
        else {
            return cx.fail(
                conn,
                request,
                Refusal::NotPermitted,
                "only administrators and clients with a key may sign in",
            );
        };
        let is_by_certificate = matches!(caller, Caller::Administrator(_));
        self.forward_to_leader(
            cx,
            conn,
            request,
            LeaderRequest::SignIn(SignIn { step, key: secret.id(), by: author, is_by_certificate }),
        );
    }

    /// Replies with the node's status, redacted for the client's key.
    pub fn on_status(
        &mut self,
        cx: &mut Context<'_>,
        conn: ConnId,
        request: RequestId,
        mut status: Box<NodeStatus>,
        condition: Box<NodeCondition>,
    ) {
        let Some(client) = self.conns.get(&conn) else { return cx.discard(DiscardReason::ClientGone) };
        if client.grant.is_some() && !matches!(client.caller, Caller::Node(_)) {
            redact_status(&mut status);
            status.grant = client.grant.as_deref().cloned();
        }
        cx.reply(conn, ClientReply::Status { request, status, condition: Some(condition) });
    }

    /// Passes the leader's answer to the client, without what its key may not see.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, conn: ConnId, request: RequestId, answer: RequestOutcome) {
        if !self.is_connected(conn) {
            return cx.discard(DiscardReason::ClientGone);
        }
        match answer {
            RequestOutcome::Other(LeaderReply::Registered { inbox }) => {
                cx.reply(conn, ClientReply::Registered { request, inbox })
            }
            RequestOutcome::Other(LeaderReply::SessionOpened { session, next, accepted }) => {
                cx.reply(conn, ClientReply::SessionOpened { request, session: SessionId(session.0), next, accepted });
            }
            RequestOutcome::Other(LeaderReply::InboxChanged(changed)) => {
                cx.reply(conn, ClientReply::InboxChanged { request, changed });
            }
            RequestOutcome::Other(LeaderReply::Forwarded(forwarded)) => {
                cx.reply(conn, ClientReply::Forwarded { request, forwarded })
            }
            RequestOutcome::Other(LeaderReply::Leased(leases)) => {
                cx.reply(conn, ClientReply::Leased { request, leases })
            }
            RequestOutcome::Other(LeaderReply::Activity(mut page)) => {
                // A node lists all pools for its metrics.
                if let Some(grant) = self.grant(conn).filter(|_| !self.is_node(conn)) {
                    page.pools.retain(|pool| grant.may_read(&pool.name));
                }
                cx.reply(conn, ClientReply::Activity { request, page });
            }
            RequestOutcome::Other(LeaderReply::Standbys(mut standbys)) => {
                if let Some(grant) = self.grant(conn) {
                    standbys.waiting.retain(|standby| grant.may_read(&standby.name));
                }
                cx.reply(conn, ClientReply::Standbys { request, standbys });
            }
            RequestOutcome::Committed(index) => cx.reply(conn, ClientReply::Done { request, index }),
            RequestOutcome::Other(LeaderReply::Dropped(mut dropped)) => {
                if let Some(grant) = self.grant(conn) {
                    dropped.left = match visible_status(&grant, dropped.left) {
                        Ok(shown) => shown,
                        Err(text) => return cx.fail(conn, request, Refusal::NotPermitted, &text),
                    };
                }
                cx.reply(conn, ClientReply::Dropped { request, dropped });
            }
            RequestOutcome::Other(LeaderReply::Refused { refusal, text }) => {
                cx.fail(conn, request, refusal, &redacted(self.grant(conn).as_deref(), text));
            }
            other => {
                tracing::warn!(?other, "the leader answered a client's request with something else");
                cx.discard(DiscardReason::Malformed);
            }
        }
    }

    /// The leader did not answer in time.
    pub fn on_request_timeout(&mut self, cx: &mut Context<'_>, conn: ConnId, request: RequestId) {
        let text = "no answer of a leader: fewer than a majority of the voters can be reached";
        cx.fail(conn, request, Refusal::NoLeader, text);
    }

    /// The connection is gone.
    pub fn on_closed(&mut self, conn: ConnId) {
        self.conns.remove(&conn);
        self.unknown_keys.remove(conn);
    }
}

fn restrictions_of(cx: &Context<'_>, caller: Caller) -> KeyRestrictions {
    key_of(caller).and_then(|key| cx.view.restrictions.get(&key).copied()).unwrap_or_default()
}

fn is_own_node_slow(cx: &Context<'_>) -> bool {
    cx.view.ring.member(cx.me.node).is_some_and(|member| member.slow)
}
