//! The calls of a `Client` about history: what is retained, finding and reading images, and deleting them for good.
//! Also checks whether a restore has lost log entries that the client has seen: see `proto::timelines`.

use std::time::Duration;

use heliograph_macros::blocking;
use proto::archives::{ARCHIVES_PAGE, KnownArchive, truncate_address};
use proto::audit::{AuditPage, EVENTS_PAGE};
use proto::history::{Histories, HistoryAction, HistoryChange, Retention};
use proto::ids::{ClusterId, ImageId, InboxId, InboxSeq, LogIndex};
use proto::inboxes::{InboxDrop, InboxStatus, PlacedImage};
use proto::query::{Findings, FoundImage, Query};
use proto::refusal::Refusal;
use proto::timelines::{ImageProof, TimelinePosition, Timelines};

use crate::administering::chunk_reader::ChunkReader;
use crate::administering::client::{AsyncClient, Client, mismatched_reply};
use crate::administering::erasure::{self, Erasure, ErasureScope};
use crate::administering::session::{Rpc, RpcReply};
use crate::administering::{family, path_checks};
use crate::error::ClientError;

#[blocking(Client)]
impl AsyncClient {
    /// What is retained, as one of the nodes knows it.
    #[doc(hidden)]
    pub async fn histories(&mut self) -> Result<Histories, ClientError> {
        let mut inboxes = Vec::new();
        let mut first = InboxId(0);
        loop {
            let RpcReply::Histories(mut page, next) = self.ask("listing history", Rpc::Histories(first)).await? else {
                mismatched_reply()
            };
            inboxes.append(&mut page.inboxes);
            if next <= first {
                page.inboxes = inboxes;
                return Ok(page);
            }
            first = next;
        }
    }

    /// Sets what an inbox retains; `None` for the cluster's default. What is over the new limits is deleted at once. A
    /// limit of 0 beside another one is refused as a contradiction.
    pub async fn retain(&mut self, inbox: &InboxStatus, retention: Option<Retention>) -> Result<(), ClientError> {
        self.change_retention(inbox, None, retention).await
    }

    /// As `retain`, for a change of one limit of the retention `before`. The other may then stay beside a limit of 0.
    #[doc(hidden)]
    pub async fn change_retention(
        &mut self,
        inbox: &InboxStatus,
        before: Option<Retention>,
        retention: Option<Retention>,
    ) -> Result<(), ClientError> {
        if let Some(Err(text)) = retention.map(|retention| retention.check_consistent(before)) {
            return Err(ClientError::Refused { refusal: Refusal::BadRequest, text: text.to_owned() });
        }
        self.change_history(change_of(inbox, HistoryAction::Retain { retention })).await.map(drop)
    }

    /// Sets for how long all other inboxes retain; zero turns that off. What is older is deleted at once.
    pub async fn retain_by_default(&mut self, time: Duration) -> Result<(), ClientError> {
        let for_ms = proto::time::millis(time);
        self.change_history(HistoryChange::for_cluster(HistoryAction::RetainByDefault { for_ms })).await.map(drop)
    }

    /// The next images that fit. `Query::after` goes on from there, also after an empty answer. The first call
    /// fails as `check_path` does.
    pub async fn find(&mut self, query: &Query) -> Result<Findings, ClientError> {
        let page = self.find_page(query).await?;
        path_checks::check_answer(self, query, &page).await?;
        Ok(page)
    }

    /// Fails, with the pattern to use, if no image has the query's path as its whole path or file name, but the search
    /// would find some that contain it.
    #[doc(hidden)]
    pub async fn check_path(&mut self, query: &Query) -> Result<(), ClientError> {
        path_checks::check_path(self, query).await
    }

    pub(super) async fn find_page(&mut self, query: &Query) -> Result<Findings, ClientError> {
        let RpcReply::Findings(findings) = self.ask("searching", Rpc::Query(Box::new(query.clone()))).await? else {
            mismatched_reply()
        };
        Ok(findings)
    }

    /// The first `count` images that fit.
    pub async fn find_first(&mut self, query: &Query, count: usize) -> Result<Vec<FoundImage>, ClientError> {
        let mut images = Vec::new();
        let mut rest = Some(query.clone());
        while let Some(mut query) = rest
            && images.len() < count
        {
            query.limit = (query.limit as usize).min(count - images.len()) as u32;
            let page = self.find(&query).await?;
            rest = query.after(&page);
            images.extend(page.images);
        }
        Ok(images)
    }

    /// Gives the bytes of an image that was found to `take`, piece by piece. The last piece is only given if all were
    /// right. A sealed image stays sealed.
    pub async fn read_found<E: From<ClientError>>(
        &mut self,
        image: &FoundImage,
        mut take: impl FnMut(Vec<u8>) -> Result<(), E>,
    ) -> Result<(), E> {
        let Some(at) = image.receivers.iter().find(|at| at.place.0 > 0) else {
            let text = format!("no inbox has image {} any more", image.image);
            return Err(ClientError::Refused { refusal: Refusal::NotWaiting, text }.into());
        };
        let mut pieces = ChunkReader::new(self, &at.name, at.place, image.fingerprint).with_history();
        while let Some(piece) = pieces.next().await? {
            take(piece)?;
        }
        Ok(())
    }

    /// As `peek_placed`, of an image that waits or is retained.
    #[doc(hidden)]
    pub async fn peek_history(
        &mut self,
        name: &str,
        place: InboxSeq,
        offset: u64,
    ) -> Result<(Vec<u8>, PlacedImage), ClientError> {
        self.read_chunk(Rpc::PeekHistory(name.to_owned(), place, offset)).await
    }

    /// Deletes the images that wait in an ordered inbox up to a place, without retaining them. Returns how many.
    pub async fn delete_waiting(&mut self, inbox: &InboxStatus, upto: InboxSeq) -> Result<u64, ClientError> {
        self.change_history(change_of(inbox, HistoryAction::DeleteWaiting { upto: seen_upto(inbox, upto) })).await
    }

    /// Deletes the images that an inbox retains up to a place. Returns how many.
    pub async fn delete_retained(&mut self, inbox: &InboxStatus, upto: InboxSeq) -> Result<u64, ClientError> {
        self.change_history(change_of(inbox, HistoryAction::DeleteRetained { upto: seen_upto(inbox, upto) })).await
    }

    /// With an administrator's key: frees the bytes of an image, and removes it and all that share them from every
    /// inbox. Returns from how many places. One that waits behind others in an ordered inbox keeps its place, and is
    /// delivered as damaged: see `ERASED_TYPE`.
    ///
    /// Its results stay, and so do the copies in archives, at receivers and in other clusters. Running nodes
    /// overwrite the bytes within a minute.
    pub async fn erase(&mut self, image: &FoundImage) -> Result<u64, ClientError> {
        let action = HistoryAction::Erase { record: image.original_record, original: image.original };
        self.change_history(HistoryChange::for_cluster(action)).await
    }

    /// Removes an image from one inbox, and from no other. Returns whether it was there.
    pub async fn erase_in(&mut self, inbox: &InboxStatus, image: &FoundImage) -> Result<bool, ClientError> {
        let action = HistoryAction::Erase { record: image.record, original: image.original };
        Ok(self.change_history(change_of(inbox, action)).await? > 0)
    }

    /// Takes back the decision with which a reviewer has finished an image. It returns to the end of its pool, and the
    /// `result` that was sent on is withdrawn; or nothing changes. Returns false if an earlier try has done that.
    ///
    /// `reviewer` is the image's `Whereabouts::worker`. The key must have that name, or may send under it. Fails with
    /// `Refusal::NotWaiting` if the pool does not retain the image, or the result was received, leased or replayed.
    #[doc(hidden)]
    pub async fn undo(
        &mut self,
        pool: &InboxStatus,
        image: ImageProof,
        reviewer: &str,
        result: Option<ImageId>,
    ) -> Result<bool, ClientError> {
        let action =
            HistoryAction::Undo { place: image.place, reviewer: reviewer.to_owned(), result, proof: image.digest };
        Ok(self.change_history(change_of(pool, action)).await? > 0)
    }

    /// As `find` with `Query::everywhere`, but only in the inboxes that the key may read. `Query::fates` counts here.
    /// Each image lists just the inboxes in which it fits. The places of erased images are left out.
    pub async fn find_in_all(&mut self, query: &Query) -> Result<Findings, ClientError> {
        let page = family::find_in_all(self, query).await?;
        path_checks::check_answer(self, query, &page).await?;
        Ok(page)
    }

    /// The originals of these images, and all that was made of those: forwards, results and outputs, through any number
    /// of pools. Each comes once, the oldest first, as far as the cluster has it and the key may see it.
    pub async fn family_of(&mut self, images: &[FoundImage]) -> Result<Vec<FoundImage>, ClientError> {
        family::family_of(self, images).await
    }

    /// The inboxes with a public key: no filter sees the details of their images. Only `name` is looked at, or with an
    /// empty one all that the key may read.
    #[doc(hidden)]
    pub async fn sealed_inboxes(&mut self, name: &str) -> Result<Vec<String>, ClientError> {
        family::sealed_inboxes(self, name).await
    }

    /// Finds what erasing the images of this search would remove. It changes nothing: see `continue_erasure`. A key
    /// that may not erase them is refused. For what it spares, see `Erasure::overturned` and `Erasure::check_inbox`.
    ///
    /// ```no_run
    /// # fn erase(client: &mut heliograph::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut query = heliograph::Query::everywhere();
    /// query.details = query.details.with_label("customer", "acme")?;
    /// let mut erasure = client.plan_erasure(&query, heliograph::ErasureScope::Derived)?;
    /// erasure.check_at_most(500)?;
    /// while erasure.left() > 0 {
    ///     client.continue_erasure(&mut erasure)?;
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn plan_erasure(&mut self, query: &Query, reach: ErasureScope) -> Result<Erasure, ClientError> {
        erasure::plan_erasure(self, query, reach).await
    }

    /// As `plan_erasure`, for some of the images that `find_to_erase` has found with this query.
    #[doc(hidden)]
    pub async fn plan_erasure_among(
        &mut self,
        query: &Query,
        matches: &[FoundImage],
        reach: ErasureScope,
    ) -> Result<Erasure, ClientError> {
        erasure::plan_erasure_among(self, query, matches, reach).await
    }

    /// As `plan_erasure`, for exactly these images, whatever their labels and inboxes. The audit trail keeps `audit_detail`,
    /// so it should not name the images.
    pub async fn plan_erasure_of(
        &mut self,
        images: &[FoundImage],
        audit_detail: &str,
        reach: ErasureScope,
    ) -> Result<Erasure, ClientError> {
        erasure::plan_erasure_of(self, images, audit_detail, reach).await
    }

    /// One page of the search that `plan_erasure` makes. It also finds an original that only its copies keep. If
    /// the whole search finds nothing, call `check_path`.
    #[doc(hidden)]
    pub async fn find_to_erase(&mut self, query: &Query) -> Result<Findings, ClientError> {
        erasure::find_to_erase(self, query).await
    }

    /// The images of all pages of `find_to_erase`, without their descriptions.
    #[doc(hidden)]
    pub async fn find_all_to_erase(&mut self, query: &Query) -> Result<Vec<FoundImage>, ClientError> {
        erasure::find_all_to_erase(self, query).await
    }

    /// How many images a search finds that an erasure leaves, since they have `True` for `true` or `False` for `false`,
    /// or the reverse. Those that share their bytes count once. It stops at more than one erasure can take.
    #[doc(hidden)]
    pub async fn count_other_spelling(&mut self, query: &Query) -> Result<u64, ClientError> {
        erasure::count_other_spelling(self, query).await
    }

    /// Erases the next images, for good. It may be called again after an error.
    pub async fn continue_erasure(&mut self, erasure: &mut Erasure) -> Result<(), ClientError> {
        erasure::continue_erasure(self, erasure).await
    }

    /// With an administrator's key: enters an erasure in an archive into the audit trail. Notes with one order within
    /// ten minutes are one event, which has the highest count.
    #[doc(hidden)]
    pub async fn note_erasure(&mut self, audit_detail: &str, images: u64) -> Result<(), ClientError> {
        let audit_detail = audit_detail[..audit_detail.floor_char_boundary(proto::audit::DETAIL_BYTES_MAX)].to_owned();
        self.change_history(HistoryChange::for_cluster(HistoryAction::NoteErasure { order: audit_detail, images }))
            .await
            .map(drop)
    }

    /// The archives of the pools that the key may read.
    #[doc(hidden)]
    pub async fn archives(&mut self) -> Result<Vec<KnownArchive>, ClientError> {
        let RpcReply::Histories(page, _) = self.ask("listing archives", Rpc::Histories(ARCHIVES_PAGE)).await? else {
            mismatched_reply()
        };
        Ok(page.archives)
    }

    /// Records that images of a pool go to this archive.
    #[doc(hidden)]
    pub async fn note_archive(&mut self, pool: &InboxStatus, address: &str, id: u64) -> Result<(), ClientError> {
        let body = HistoryAction::NoteArchive { address: truncate_address(address).to_owned(), id };
        self.change_history(HistoryChange { name: pool.name.clone(), inbox: pool.inbox, body }).await.map(drop)
    }

    /// With an administrator's key: records that all archives at its address are gone. Nothing is deleted in them.
    #[doc(hidden)]
    pub async fn forget_archive(&mut self, archive: &KnownArchive) -> Result<(), ClientError> {
        let action = HistoryAction::ForgetArchive { address: archive.address.clone() };
        self.change_history(HistoryChange::for_cluster(action)).await.map(drop)
    }

    /// With an administrator's key: all events that the cluster keeps, the oldest first.
    pub async fn audit(&mut self) -> Result<AuditPage, ClientError> {
        let mut all = AuditPage::default();
        loop {
            let after = all.events.last().map_or(LogIndex(0), |last| last.record);
            let RpcReply::Audit(page) = self.ask("reading the audit trail", Rpc::Audit(after)).await? else {
                mismatched_reply()
            };
            let is_last = page.events.len() < EVENTS_PAGE;
            all.events.extend(page.events);
            all.forgotten = page.forgotten;
            all.forgotten_ms = page.forgotten_ms;
            if is_last {
                return Ok(all);
            }
        }
    }

    pub(super) async fn change_history(&mut self, change: HistoryChange) -> Result<u64, ClientError> {
        let mut images = 0;
        loop {
            let RpcReply::InboxChanged(changed) =
                self.ask("changing history", Rpc::ChangeHistory(change.clone())).await?
            else {
                mismatched_reply()
            };
            images += changed.images;
            if !changed.is_unfinished {
                return Ok(images);
            }
        }
    }

    /// A marker that changes when the cluster notices that it was restored or moved. 0 if it never did, or has not
    /// answered.
    #[doc(hidden)]
    pub fn restored(&self) -> u64 {
        self.restored
    }

    /// How often the client has connected. While that stays the same, the cluster has not been restored.
    #[doc(hidden)]
    pub fn connections(&self) -> u64 {
        self.connections
    }

    /// The cluster's timelines. It costs a log record.
    #[doc(hidden)]
    pub async fn timelines(&mut self) -> Result<Timelines, ClientError> {
        self.ask_for_timelines(Rpc::Timelines).await
    }

    /// The newest entry that the node has applied, if that has a timeline.
    #[doc(hidden)]
    pub async fn present(&mut self) -> Result<Option<TimelinePosition>, ClientError> {
        Ok(self.ask_for_timelines(Rpc::Timeline).await?.latest())
    }

    /// Acknowledges the images of an ordered inbox up to one that was listed, and returns what is left. Fails with
    /// `Refusal::NotWaiting` if the place has another image, because the cluster was restored since.
    #[doc(hidden)]
    pub async fn acknowledge(&mut self, inbox: &InboxStatus, upto: ImageProof) -> Result<InboxStatus, ClientError> {
        let drop = InboxDrop { name: inbox.name.clone(), inbox: inbox.inbox, upto: upto.place, unregister: false };
        loop {
            let rpc = Rpc::DropSeen(drop.clone(), upto.digest);
            let RpcReply::Dropped(dropped) = self.ask("acknowledging", rpc).await? else { mismatched_reply() };
            if dropped.left.images == 0 || dropped.left.acked >= upto.place {
                return Ok(dropped.left);
            }
        }
    }

    /// Fails with `Refusal::WrongCluster` if the cluster has lost one of these entries. Otherwise returns its newest.
    #[doc(hidden)]
    pub async fn check_past(&mut self, known: &[TimelinePosition]) -> Result<Option<TimelinePosition>, ClientError> {
        let timelines = self.timelines().await?;
        if known.iter().any(|past| timelines.has_lost(*past)) {
            let text = "the cluster was restored from an older copy, and has lost what it had confirmed".to_owned();
            return Err(ClientError::Refused { refusal: Refusal::WrongCluster, text });
        }
        Ok(timelines.latest())
    }

    async fn ask_for_timelines(&mut self, rpc: Rpc) -> Result<Timelines, ClientError> {
        let RpcReply::Timelines(timelines) = self.ask("asking for the timelines", rpc).await? else {
            mismatched_reply()
        };
        Ok(timelines)
    }
}

/// The id of an inbox among all clusters, as `inbox=` has it in HTTP addresses. See `Client::restored`.
pub fn inbox_address_id(cluster: ClusterId, restored: u64, inbox: InboxId) -> String {
    if restored == 0 { format!("{cluster}-{}", inbox.0) } else { format!("{cluster}.{restored:016x}-{}", inbox.0) }
}

fn change_of(inbox: &InboxStatus, body: HistoryAction) -> HistoryChange {
    HistoryChange { name: inbox.name.clone(), inbox: inbox.inbox, body }
}

/// A repeated request must not delete what has come since the status was taken.
fn seen_upto(inbox: &InboxStatus, upto: InboxSeq) -> InboxSeq {
    upto.min(InboxSeq(inbox.acked.0 + inbox.images))
}
