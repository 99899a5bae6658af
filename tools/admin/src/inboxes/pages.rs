//! The list of inboxes, and whether it is up to date.

use std::thread;
use std::time::Duration;

use heliograph::{Client, ClientError};
use proto::ids::LogIndex;
use proto::inboxes::InboxPage;
use terminal::exit::{Cause, Failure};

/// Pause before asking a node again that has not applied everything committed before the command began.
const LAG_WAIT: Duration = Duration::from_millis(10);

/// The first page of a node that has applied everything committed before this command began. If no leader is found in
/// time, the page may be older, and has no `contact`.
pub fn first_page(client: &mut Client, prefix: &str) -> Result<InboxPage, Failure> {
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
pub fn require_leader_contact(page: &InboxPage) -> Result<(), Failure> {
    if !page.contact {
        let text = "no leader can be reached: recent changes may be missing from the list";
        return Err(Failure::new(Cause::Unreachable, format!("{text} (as of log index {})", page.applied)));
    }
    Ok(())
}

/// For commands that show what one node knows, and succeed without a leader.
pub fn warn_if_outdated(client: &mut Client) {
    if client.inboxes("", "").is_ok_and(|page| !page.contact) {
        note!("helio: the node that answers has no leader, so this may be out of date; see `helio status`");
    }
}
