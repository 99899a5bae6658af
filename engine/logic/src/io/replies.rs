//! Where the reply to a request goes, and why a request is refused.

use proto::ids::{CoreAddress, RequestId};
use proto::refusal::Refusal;

/// Who waits for the leader's reply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplyTo {
    /// The core that sent the request.
    pub core: CoreAddress,
    /// Unique at that core.
    pub request: RequestId,
}

/// Why a request or a record is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The kind, for programs.
    pub refusal: Refusal,
    /// The facts and the remedy, for people. It is sent to the client.
    pub text: String,
}

impl Rejection {
    /// A refusal with this text.
    pub fn new(refusal: Refusal, text: impl Into<String>) -> Rejection {
        Rejection { refusal, text: text.into() }
    }
}
