//! The client connection that sent a query to core 0, and the way to reply to it.

use std::sync::Arc;

use proto::client::ClientReply;
use proto::grants::Grant;
use proto::ids::{CoreId, RequestId};
use proto::refusal::Refusal;

use crate::io::context::Context;
use crate::io::events::{ConnId, CoreNote};

/// The connection that gets the reply to a query.
#[derive(Clone, Debug)]
pub(super) struct Requester {
    pub core: CoreId,
    pub conn: ConnId,
    pub grant: Option<Arc<Grant>>, // what it may see; everything if there is none
}

impl Requester {
    pub fn reply(&self, cx: &mut Context<'_>, message: ClientReply) {
        cx.notify(self.core, CoreNote::ClientQueryReply { conn: self.conn, message, is_notification: false });
    }

    /// Replies with a change that a long poll waited for.
    pub fn reply_with_change(&self, cx: &mut Context<'_>, message: ClientReply) {
        cx.notify(self.core, CoreNote::ClientQueryReply { conn: self.conn, message, is_notification: true });
    }

    pub fn refuse(&self, cx: &mut Context<'_>, request: RequestId, refusal: Refusal, text: &str) {
        self.reply(cx, ClientReply::Failure { request: Some(request), refusal, text: text.to_owned() });
    }
}
