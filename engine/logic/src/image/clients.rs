//! Client connections: the handshake, what each client may do, and the requests that are passed to the leader as they are.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::audit::{ADMIN_NAME, ANONYMOUS_NAME, Author};
use proto::class::{Freshness, RequestKind};
use proto::client::{ClientReply, ClientRequest, NodeStatus, Target};
use proto::condition::Condition;
use proto::discards::Discard;
use proto::error::Refusal;
use proto::grants::Grant;
use proto::guide::Guide;
use proto::ids::{ClusterId, CoreId, RequestId, RingEpoch, SessionId};
use proto::limits::{PROTOCOL_VERSION_MAX, UPLOAD_CREDIT_BYTES};
use proto::peer::{LeaderAnswer, LeaderRequest};
use proto::terms::{Secret, SignIn, SignInStep, Terms};
use proto::versions::{Report, mismatch};

use crate::image::redaction::redacted;
use crate::image::refusals::{NO_LEADER, Refusals};
use crate::image::rights::{fault, fault_of_terms, grant_of, key_of, shown_inbox, trim_status};
use crate::image::shares::{Payer, Shares};
use crate::image::strangers::Strangers;
use crate::seam::context::Context;
use crate::seam::io::{Caller, ConnId, CoreNote};
use crate::seam::limits::CONNECTIONS_MAX;
use crate::seam::mutant::Mutant;
use crate::seam::requests::{Answer, Purpose};
use crate::seam::view::Grants;

const TEXT_OF_UNSURE: &str =
    "this node cannot tell what the key allows until it has caught up with a leader; try again";

/// The client connections of one core.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    conns: BTreeMap<ConnId, Guest>,
    strangers: Strangers,
    pub shares: Shares,
    pub refusals: Refusals,
}

/// A client.
#[derive(Debug)]
struct Guest {
    caller: Caller,
    grant: Option<Arc<Grant>>, // what it may do; everything if there is none
    terms: Terms,
    chose_slow: bool, // this node was avoided already when it came
    // What it knows of the ring.
    epoch: RingEpoch,
    name: String,    // for which it knows the nodes, or empty
    is_sender: bool, // its hello does not tell
}

impl Guest {
    /// A derived key has no account of its own, since a client can make many.
    fn payer(&self, conn: ConnId) -> Payer {
        self.terms.parent.map_or(Payer::of(self.caller, conn), Payer::Key)
    }

    fn guide(&self, cx: &Context<'_>) -> Guide {
        if self.is_sender { cx.view.guide_for_sender(&self.name, cx.me.node) } else { cx.view.guide(&self.name) }
    }

    fn author(&self, grants: &Grants) -> Author {
        let Some(key) = self.terms.parent.or(key_of(self.caller)) else { return Author::new(ANONYMOUS_NAME, "") };
        let name = grants.get(&key).map(|grant| &*grant.name);
        Author::new(name.unwrap_or(ADMIN_NAME), &key.short())
    }
}

impl Clients {
    /// A connection came; `hello` is its first message.
    pub fn on_opened(&mut self, cx: &mut Context<'_>, conn: ConnId, hello: &ClientRequest, caller: Caller) {
        let ClientRequest::Hello { version_min, version_max, cluster, target, .. } = hello else {
            return cx.dismiss(conn, Refusal::BadRequest, "a connection begins with a hello");
        };
        if let Some(text) = mismatch(*version_min..=*version_max, "the client") {
            return self.turn_away(cx, conn, Refusal::VersionUnsupported, &text);
        }
        if let Some(why) = cx.view.not_ready() {
            return cx.dismiss(conn, Refusal::NotReady, why);
        }
        let key = key_of(caller);
        let terms = terms_of(cx, caller);
        let is_revoked = key.and_then(|key| cx.view.grants.get(&key)).is_some_and(|grant| grant.is_revoked());
        let grant = match grant_of(&cx.view.grants, caller, cx.now) {
            Ok(_) if [key, terms.parent, terms.link].iter().flatten().any(|key| cx.view.revoking.contains(key)) => {
                return cx.dismiss(conn, Refusal::NotReady, TEXT_OF_UNSURE);
            }
            Ok(grant) => grant,
            // No later record can change that.
            Err(_) if is_revoked && terms.parent.is_some() => {
                return cx.dismiss(conn, Refusal::NotPermitted, "this sign-in was revoked: sign in again");
            }
            Err(why) if is_revoked => return self.turn_away(cx, conn, Refusal::NotPermitted, why),
            Err(_) if !cx.view.contact || !self.strangers.has_room() => {
                return cx.dismiss(conn, Refusal::NotReady, TEXT_OF_UNSURE);
            }
            Err(_) => {
                self.strangers.add(cx.now.mono_us, conn, hello.clone(), caller);
                return self.ask_for_grants(cx);
            }
        };
        if *cluster != ClusterId::UNKNOWN && *cluster != cx.view.cluster {
            let text = format!("this node is of cluster {}, the client asked for {cluster}", cx.view.cluster);
            return self.turn_away(cx, conn, Refusal::WrongCluster, &text);
        }
        if self.conns.len() >= CONNECTIONS_MAX {
            return self.turn_away(cx, conn, Refusal::Busy, "this core has too many connections; try again");
        }
        let guide = cx.view.guide(if let Target::Client(name) = target { name } else { "" });
        self.conns.insert(
            conn,
            Guest {
                caller,
                grant,
                terms,
                chose_slow: is_slow_here(cx),
                epoch: guide.epoch,
                name: guide.name.clone(),
                is_sender: false,
            },
        );
        let welcome = ClientReply::Welcome {
            version: (*version_max).min(PROTOCOL_VERSION_MAX),
            cluster: cx.view.cluster,
            node: cx.me.node,
            core: cx.me.core,
            guide,
            image_bytes_max: cx.view.image_bytes_max,
            credit: UPLOAD_CREDIT_BYTES,
            enabled: cx.view.enabled,
            restored: cx.view.restored,
        };
        cx.reply(conn, welcome);
    }

    /// Refuses a hello. It does not tell whether the client would have sent, so each one counts.
    fn turn_away(&mut self, cx: &mut Context<'_>, conn: ConnId, refusal: Refusal, text: &str) {
        self.refusals.add(cx.now.mono_us, refusal, 1);
        cx.dismiss(conn, refusal, text);
    }

    /// The cluster has noticed a restore, so what the welcomes said is outdated.
    pub fn dismiss_all(&self, cx: &mut Context<'_>) {
        for &conn in self.conns.keys() {
            cx.dismiss(conn, Refusal::NotReady, "the cluster was restored or moved; connect again");
        }
    }

    fn ask_for_grants(&mut self, cx: &mut Context<'_>) {
        if let Some(round) = self.strangers.ask(cx.now.mono_us) {
            cx.tell(CoreId(0), CoreNote::GrantsAsk { round });
        }
    }

    /// Core 0 has caught up. Strangers whom `grants` admit are welcomed with the view that has them.
    pub fn on_grants(&mut self, cx: &mut Context<'_>, round: u64, grants: &Grants) {
        let now = cx.now;
        let why = |caller| grant_of(grants, caller, now).err();
        let refused = self.strangers.take(|stranger| stranger.is_answered_by(round) && why(stranger.caller).is_some());
        for (conn, stranger) in refused {
            self.turn_away(cx, conn, Refusal::NotPermitted, why(stranger.caller).expect("it was taken for that"));
        }
    }

    /// Time passes.
    pub fn on_tick(&mut self, cx: &mut Context<'_>) {
        for (conn, _) in self.strangers.take(|stranger| stranger.is_late(cx.now.mono_us)) {
            cx.dismiss(conn, Refusal::NotReady, TEXT_OF_UNSURE);
        }
        self.ask_for_grants(cx);
    }

    /// A client says something, so it is told if the ring has changed. `false` if its handshake did not succeed, or it was dismissed.
    pub fn greet(&mut self, cx: &mut Context<'_>, conn: ConnId) -> bool {
        let Some(guest) = self.conns.get_mut(&conn) else {
            if self.strangers.remove(conn) {
                // It did not wait for its welcome, and this message is lost.
                cx.dismiss(conn, Refusal::NotReady, TEXT_OF_UNSURE);
            }
            return false;
        };
        if guest.epoch != cx.view.ring.epoch() {
            guest.epoch = cx.view.ring.epoch();
            cx.reply(conn, ClientReply::Guide(guest.guide(cx)));
        }
        true
    }

    /// Why a client may not ask for that, or not now; `None` if it may.
    pub fn fault(&mut self, cx: &Context<'_>, conn: ConnId, message: &ClientRequest) -> Option<(Refusal, String)> {
        let class = message.class();
        let guest = self.conns.get(&conn)?;
        if let Some(why) = fault_of_terms(&guest.terms, class) {
            return Some((Refusal::NotPermitted, why));
        }
        if let Some(why) = guest.grant.as_deref().and_then(|grant| fault(grant, class.right)) {
            // The key may have got more rights since this node lost its leader.
            return Some(match cx.view.contact {
                true => (Refusal::NotPermitted, why),
                false => {
                    (Refusal::NotReady, format!("{why}, as far as this node knows; it has no leader, so try again"))
                }
            });
        }
        // Only administrators may send these, to measure commits. They leave nothing in the state.
        if matches!(message, ClientRequest::Probe { payload, .. } if !payload.is_empty()) {
            return None;
        }
        let payer = guest.payer(conn);
        self.shares.take(payer, cx.now.mono_us, class.kind).map(|why| (Refusal::Busy, why))
    }

    /// Why a client should take this request to another node; `None` if this one serves it.
    pub fn why_elsewhere(
        &self,
        cx: &Context<'_>,
        conn: ConnId,
        message: &ClientRequest,
        kind: RequestKind,
    ) -> Option<(Refusal, &'static str)> {
        let is_image = matches!(message, ClientRequest::Begin(_));
        let needs_leader =
            matches!(kind, RequestKind::Leader | RequestKind::Work | RequestKind::Query(Freshness::Committed));
        if cx.view.is_cut_off && (is_image || needs_leader) && !Mutant::CutOffKeepsClients.is_planted() {
            Some((Refusal::NoLeader, NO_LEADER))
        } else if is_image && cx.view.contact && cx.view.reaches_too_few() {
            Some((Refusal::Busy, "this node reaches too few others to store an image; continue at another one"))
        } else if is_image && self.is_better_off_elsewhere(cx, conn) {
            Some((Refusal::Busy, "this node has become slow; continue at another one"))
        } else {
            None
        }
    }

    /// Whether a sender should connect anew, since this node has become slow. One that comes back may know no other way.
    fn is_better_off_elsewhere(&self, cx: &Context<'_>, conn: ConnId) -> bool {
        is_slow_here(cx)
            && self.conns.get(&conn).is_some_and(|guest| !guest.chose_slow)
            && cx.view.ring.members().iter().any(|member| member.up && !member.slow)
    }

    /// What a client may do; everything if `None`.
    pub fn grant(&self, conn: ConnId) -> Option<Arc<Grant>> {
        self.conns.get(&conn)?.grant.clone()
    }

    /// Whether a connection has the key of a node.
    pub fn is_node(&self, conn: ConnId) -> bool {
        self.conns.get(&conn).is_some_and(|guest| matches!(guest.caller, Caller::Node(_)))
    }

    /// Whose account a connection uses.
    pub fn payer(&self, conn: ConnId) -> Payer {
        self.conns.get(&conn).map_or(Payer::Conn(conn), |guest| guest.payer(conn))
    }

    /// A client asked for something that it may not do.
    pub fn refuse(
        &mut self,
        cx: &mut Context<'_>,
        conn: ConnId,
        message: &ClientRequest,
        (refusal, why): (Refusal, &str),
    ) {
        // A sender asks for these before its first image.
        if matches!(message, ClientRequest::OpenSession { .. } | ClientRequest::Seals { .. }) {
            self.refusals.on_answer(cx.now.mono_us, refusal);
        }
        match (message, message.request()) {
            (ClientRequest::Begin(begin), _) => {
                cx.reply(conn, ClientReply::Refused { image: begin.image, refusal, text: why.to_owned() });
            }
            (_, Some(request)) => cx.fail(conn, request, refusal, why),
            (_, None) => cx.dismiss(conn, refusal, why),
        }
    }

    /// Grants have changed, or time has passed: closes the connections of those whose rights are not the same any more, and
    /// welcomes strangers who have some now.
    pub fn look(&mut self, cx: &mut Context<'_>) {
        // Not for good: the client may have a new key file by now. If not, its next hello is refused.
        for (&conn, guest) in &self.conns {
            match grant_of(&cx.view.grants, guest.caller, cx.now) {
                Ok(grant) if grant == guest.grant && terms_of(cx, guest.caller) == guest.terms => {}
                Ok(_) => cx.dismiss(conn, Refusal::NotReady, "the rights of this key have changed; connect again"),
                Err(_) if Mutant::RevokedStaysConnected.is_planted() => {}
                Err(why) => cx.dismiss(conn, Refusal::NotReady, why),
            }
        }
        let known = self.strangers.take(|stranger| grant_of(&cx.view.grants, stranger.caller, cx.now).is_ok());
        for (conn, stranger) in known {
            self.on_opened(cx, conn, &stranger.hello, stranger.caller);
        }
    }

    /// A sender asks for the nodes of another name.
    pub fn find(&mut self, cx: &mut Context<'_>, conn: ConnId, name: String) {
        let guide = cx.view.guide_for_sender(&name, cx.me.node);
        if let Some(guest) = self.conns.get_mut(&conn) {
            (guest.epoch, guest.name) = (guide.epoch, name);
            guest.is_sender = true;
        }
        cx.reply(conn, ClientReply::Guide(guide));
    }

    /// A client sends an image. If its hello named a pool or a route, it is told not to move to the home that its
    /// welcome named.
    pub fn on_image(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        let Some(guest) = self.conns.get_mut(&conn) else { return };
        if !guest.is_sender {
            guest.is_sender = true;
            if !cx.view.attracts_senders(&guest.name) {
                cx.reply(conn, ClientReply::Guide(guest.guide(cx)));
            }
        }
    }

    /// Whether the handshake of this connection succeeded and it was not dismissed since.
    pub fn knows(&self, conn: ConnId) -> bool {
        self.conns.contains_key(&conn)
    }

    /// How many there are.
    pub fn count(&self) -> u64 {
        self.conns.len() as u64
    }

    /// A request for the leader.
    pub fn ask(&mut self, cx: &mut Context<'_>, conn: ConnId, request: RequestId, body: LeaderRequest) {
        if matches!(&body, LeaderRequest::Probe { payload } if Report::decode(payload).is_some()) {
            let text = "only nodes may commit this payload, which reports a version; probe with other bytes";
            return cx.fail(conn, request, Refusal::BadRequest, text);
        }
        if !cx.requests.has_room() {
            return cx.fail(conn, request, Refusal::Busy, "too many requests wait for the leader; try again");
        }
        let by = self.conns.get(&conn).filter(|_| body.needs_author()).map(|guest| guest.author(&cx.view.grants));
        let request = cx.requests.defer(cx.now, Purpose::Client { conn, request }, body);
        by.into_iter().for_each(|by| cx.requests.sign(request, by));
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
        let Some(caller @ (Caller::Administrator(by) | Caller::Client(by))) =
            self.conns.get(&conn).map(|guest| guest.caller)
        else {
            return cx.fail(
                conn,
                request,
                Refusal::NotPermitted,
                "only administrators and clients with a key may sign in",
            );
        };
        let is_by_certificate = matches!(caller, Caller::Administrator(_));
        self.ask(cx, conn, request, LeaderRequest::SignIn(SignIn { step, key: secret.id(), by, is_by_certificate }));
    }

    /// The status that a client asked for.
    pub fn on_status(
        &mut self,
        cx: &mut Context<'_>,
        conn: ConnId,
        request: RequestId,
        mut status: Box<NodeStatus>,
        condition: Box<Condition>,
    ) {
        let Some(guest) = self.conns.get(&conn) else { return cx.discard(Discard::ClientGone) };
        if guest.grant.is_some() && !matches!(guest.caller, Caller::Node(_)) {
            trim_status(&mut status);
            status.grant = guest.grant.as_deref().cloned();
        }
        cx.reply(conn, ClientReply::Status { request, status, condition: Some(condition) });
    }

    /// The leader's answer.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, conn: ConnId, request: RequestId, answer: Answer) {
        if !self.knows(conn) {
            return cx.discard(Discard::ClientGone);
        }
        match answer {
            Answer::Other(LeaderAnswer::Registered { inbox }) => {
                cx.reply(conn, ClientReply::Registered { request, inbox })
            }
            Answer::Other(LeaderAnswer::SessionOpened { session, next, accepted }) => {
                cx.reply(conn, ClientReply::SessionOpened { request, session: SessionId(session.0), next, accepted });
            }
            Answer::Other(LeaderAnswer::InboxChanged(changed)) => {
                cx.reply(conn, ClientReply::InboxChanged { request, changed });
            }
            Answer::Other(LeaderAnswer::Forwarded(forwarded)) => {
                cx.reply(conn, ClientReply::Forwarded { request, forwarded })
            }
            Answer::Other(LeaderAnswer::Leased(leases)) => cx.reply(conn, ClientReply::Leased { request, leases }),
            Answer::Other(LeaderAnswer::Activity(mut page)) => {
                // A node lists all pools for its metrics.
                if let Some(grant) = self.grant(conn).filter(|_| !self.is_node(conn)) {
                    page.pools.retain(|pool| grant.may_read(&pool.name));
                }
                cx.reply(conn, ClientReply::Activity { request, page });
            }
            Answer::Committed(index) => cx.reply(conn, ClientReply::ProbeDone { request, index }),
            Answer::Other(LeaderAnswer::Dropped(mut dropped)) => {
                if let Some(grant) = self.grant(conn) {
                    dropped.left = match shown_inbox(&grant, dropped.left) {
                        Ok(shown) => shown,
                        Err(text) => return cx.fail(conn, request, Refusal::NotPermitted, &text),
                    };
                }
                cx.reply(conn, ClientReply::Dropped { request, dropped });
            }
            Answer::Other(LeaderAnswer::Refused { refusal, text }) => {
                cx.fail(conn, request, refusal, &redacted(self.grant(conn).as_deref(), text));
            }
            other => {
                tracing::warn!(?other, "the leader answered a client's request with something else");
                cx.discard(Discard::Malformed);
            }
        }
    }

    /// The leader did not answer in time.
    pub fn on_late(&mut self, cx: &mut Context<'_>, conn: ConnId, request: RequestId) {
        let text = "no answer of a leader: fewer than a majority of the voters can be reached";
        cx.fail(conn, request, Refusal::NoLeader, text);
    }

    /// The connection is gone.
    pub fn on_closed(&mut self, conn: ConnId) {
        self.conns.remove(&conn);
        self.strangers.remove(conn);
    }
}

fn terms_of(cx: &Context<'_>, caller: Caller) -> Terms {
    key_of(caller).and_then(|key| cx.view.terms.get(&key).copied()).unwrap_or_default()
}

fn is_slow_here(cx: &Context<'_>) -> bool {
    cx.view.ring.member(cx.me.node).is_some_and(|member| member.slow)
}
