//! Counts the receivers connected to each inbox. Only one node knows the number: the inbox's home, or the leader for a
//! pool.

use std::collections::BTreeMap;
use std::time::Instant;

use heliograph::{AsyncClient, Options, Routing};
use proto::client::NodeStatus;
use proto::inboxes::InboxStatus;

use crate::shared::callers::KeyClient;
use crate::shared::limits::LOCAL_QUERY_TIMEOUT;

/// The receivers or workers of each of these inboxes, which are a page of the list with that `prefix` and `after`. An inbox is left
/// out if its node does not answer in time.
pub async fn count(caller: &KeyClient, inboxes: &[InboxStatus], prefix: &str, after: &str) -> BTreeMap<String, u64> {
    let Ok(NodeStatus { ring, leader, .. }) = caller.status().await else { return BTreeMap::new() };
    let mut by_address: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for inbox in inboxes {
        if let Some(member) = if inbox.pool.is_some() { ring.member(leader) } else { ring.home(&inbox.name) } {
            by_address.entry(&member.client_address).or_default().push(&inbox.name);
        }
    }
    let mut counts = BTreeMap::new();
    let started = Instant::now();
    for (address, names) in by_address {
        if started.elapsed() >= LOCAL_QUERY_TIMEOUT {
            break;
        }
        let nodes = vec![address.to_owned()];
        let deadline = Some(LOCAL_QUERY_TIMEOUT / 2);
        let client = AsyncClient::new(Options { nodes, routing: Routing::Fixed, deadline, ..caller.connect_options() });
        let Ok(page) = async { client?.inboxes(prefix, after).await }.await else { continue };
        let own = page.inboxes.into_iter().filter(|inbox| names.contains(&inbox.name.as_str()));
        counts.extend(own.map(|inbox| (inbox.name, inbox.receivers)));
    }
    counts
}
