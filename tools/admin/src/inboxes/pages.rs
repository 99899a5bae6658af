//! Lists inboxes after a read barrier, and detects a list that may be stale.

use std::thread;
use std::time::Duration;

use heliograph::{Client, ClientError};
use proto::ids::LogIndex;
use proto::inboxes::InboxPage;

use crate::error::{Error, InboxError};

/// Pause before asking a node again that has not applied everything committed before the command began.
const LAG_WAIT: Duration = Duration::from_millis(10);

/// The first page of a node that has applied everything committed before this command began. If no leader is found in
/// time, the page may be older, and has no `contact`.
pub fn first_page(client: &mut Client, prefix: &str) -> Result<InboxPage, Error> {
    let mut read_barrier: Option<LogIndex> = None;
    loop {
        let page = client.inboxes(prefix, "")?;
        match read_barrier {
            Some(read_barrier) if page.applied >= read_barrier => return Ok(InboxPage { contact: true, ..page }),
            Some(_) if page.contact => thread::sleep(LAG_WAIT),
            // A probe waits for the end of an election.
            _ => match client.probe(&[]) {
                Ok(index) => read_barrier = read_barrier.or(Some(index)),
                // A leader takes a moment to notice that it has lost its majority.
                Err(ClientError::TimedOut { .. }) => return Ok(InboxPage { contact: false, ..page }),
                Err(_) if !page.contact => return Ok(page),
                Err(error) => return Err(error.into()),
            },
        }
    }
}

/// Fails if the node that answered has no leader.
pub fn require_leader_contact(page: &InboxPage) -> Result<(), Error> {
    if !page.contact {
        return Err(InboxError::ListOutdated { applied: page.applied }.into());
    }
    Ok(())
}

/// Whether the answering node has no leader, so that its state may be stale.
pub fn is_outdated(client: &mut Client) -> bool {
    client.inboxes("", "").is_ok_and(|page| !page.contact)
}
