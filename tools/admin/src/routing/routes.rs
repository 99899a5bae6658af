//! Looks up routes, and describes a rule in words.

use heliograph::files::file_name::printable;
use heliograph::{Client, ClientError, RouteRule, RouteStatus};
use proto::inboxes::InboxStatus;
use proto::name::check_name;

use crate::error::{Error, InboxError};
use crate::text::{details, utc_time};

/// The route of a name. Outboxes and receivers in other clusters have none here.
pub fn lookup(client: &mut Client, name: &str) -> Result<Option<RouteStatus>, ClientError> {
    if check_name(name).is_ok() { client.route(name) } else { Ok(None) }
}

/// As `Client::inbox`, but fails for a route, which that call shows as an unused inbox.
pub fn require_inbox(client: &mut Client, name: &str) -> Result<InboxStatus, Error> {
    let inbox = client.inbox(name)?;
    let is_unused = inbox.images == 0 && inbox.acked.0 == 0;
    if is_unused && lookup(client, name)?.is_some_and(|status| !status.has_inbox) {
        return Err(no_inbox(name));
    }
    Ok(inbox)
}

/// The error for a route that was named where an inbox is needed.
pub fn no_inbox(name: &str) -> Error {
    InboxError::IsRoute { name: name.to_owned() }.into()
}

/// A rule's conditions in words, the same on every machine.
pub fn conditions(rule: &RouteRule) -> String {
    let pattern = |word: &str, text: &str| (!text.is_empty()).then(|| format!("{word} {text}"));
    let time = |word: &str, ms: i64| {
        format!("modified {word} {}", u64::try_from(ms).map_or_else(|_| format!("{ms} ms"), utc_time::format))
    };
    let parts = [
        pattern("from", &rule.sender),
        pattern("origin", &rule.origin),
        pattern("path", &rule.path),
        pattern("type", &rule.content_type),
        details::labels(&rule.labels),
        rule.modified_since_ms.map(|ms| time("since", ms)),
        rule.modified_until_ms.map(|ms| time("before", ms)),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() { "every image".to_owned() } else { printable(&parts.join(", ")).into_owned() }
}
