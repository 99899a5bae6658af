//! A client that asks core 0.

use std::sync::Arc;

use proto::client::ClientReply;
use proto::error::Refusal;
use proto::grants::Grant;
use proto::ids::{CoreId, RequestId};

use crate::seam::context::Context;
use crate::seam::io::{ConnId, CoreNote};

/// Who gets the answer.
#[derive(Clone, Debug)]
pub(super) struct Asker {
    pub core: CoreId,
    pub conn: ConnId,
    pub grant: Option<Arc<Grant>>, // what it may see; everything if there is none
}

impl Asker {
    pub fn tell(&self, cx: &mut Context<'_>, message: ClientReply) {
        cx.tell(self.core, CoreNote::ClientTold { conn: self.conn, message, is_news: false });
    }

    /// Tells of a change that it waited for.
    pub fn tell_news(&self, cx: &mut Context<'_>, message: ClientReply) {
        cx.tell(self.core, CoreNote::ClientTold { conn: self.conn, message, is_news: true });
    }

    pub fn refuse(&self, cx: &mut Context<'_>, request: RequestId, refusal: Refusal, text: &str) {
        self.tell(cx, ClientReply::Failure { request: Some(request), refusal, text: text.to_owned() });
    }
}
