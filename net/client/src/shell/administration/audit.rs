//! Reads the audit trail.

use client_macros::blocking;
use proto::audit::{AuditPage, EVENTS_PAGE};
use proto::ids::LogIndex;
use proto::versions::Version;

use crate::error::ClientError;
use crate::request::{Answer, Question};
use crate::shell::administration::client::{AsyncClient, Client, unmatched};

#[blocking(Client)]
impl AsyncClient {
    /// With an administrator's key: all events that the cluster keeps, the oldest first. It needs protocol 10.
    pub async fn audit(&mut self) -> Result<AuditPage, ClientError> {
        self.require(Version::AUDIT, "the audit trail").await?;
        let mut all = AuditPage::default();
        loop {
            let after = all.events.last().map_or(LogIndex(0), |last| last.record);
            let Answer::Audit(page) = self.ask("reading the audit trail", Question::Audit(after)).await? else {
                unmatched()
            };
            let is_last = page.events.len() < EVENTS_PAGE;
            all.events.extend(page.events);
            (all.forgotten, all.forgotten_ms) = (page.forgotten, page.forgotten_ms);
            if is_last {
                return Ok(all);
            }
        }
    }
}
