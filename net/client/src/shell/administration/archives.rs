//! The calls of a `Client` about the archives that the cluster knows.

use client_macros::blocking;
use proto::archives::{ARCHIVES_PAGE, KnownArchive, cut};
use proto::history::{HistoryAction, HistoryChange};
use proto::inboxes::InboxStatus;
use proto::versions::Version;

use crate::error::ClientError;
use crate::request::{Answer, Question};
use crate::shell::administration::client::{AsyncClient, Client, unmatched};

#[blocking(Client)]
impl AsyncClient {
    /// The archives of the pools that the key may read.
    pub async fn archives(&mut self) -> Result<Vec<KnownArchive>, ClientError> {
        let Answer::Histories(page, _) = self.ask("listing archives", Question::Histories(ARCHIVES_PAGE)).await? else {
            unmatched()
        };
        Ok(page.archives)
    }

    /// Says that images of a pool go to this archive. Returns false if the cluster cannot keep that until it is upgraded.
    pub async fn note_archive(&mut self, pool: &InboxStatus, address: &str, id: u64) -> Result<bool, ClientError> {
        if self.status().await?.enabled < Version::KNOWN_ARCHIVES {
            return Ok(false);
        }
        let body = HistoryAction::NoteArchive { address: cut(address).to_owned(), id };
        self.change_history(HistoryChange { name: pool.name.clone(), inbox: pool.inbox, body }).await.map(|_| true)
    }

    /// With an administrator's key: says that all archives at its address are gone. Nothing is deleted in them.
    pub async fn forget_archive(&mut self, archive: &KnownArchive) -> Result<(), ClientError> {
        let action = HistoryAction::ForgetArchive { address: archive.address.clone() };
        self.change_history(HistoryChange::of_cluster(action)).await.map(drop)
    }
}
