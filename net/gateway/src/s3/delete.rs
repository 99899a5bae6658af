//! DeleteObject and DeleteObjects: at most one image for each key leaves its pool, as if a worker had finished it.

// If a route has taken the name of an inbox, lists, downloads and deletes act on that inbox alone. A sender therefore
// cannot take an image back from the route's other targets. Deleting an image that a worker has leased gets
// `OperationAborted`.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use proto::dedup::{WITHDRAWAL_LEASE, replaced_under};
use proto::ids::InboxId;
use proto::pools::{InboxAction, PLACES_MAX};
use proto::timelines::ImageProof;
use proto::workers::WorkerInfo;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::task::JoinSet;

use super::delete_choice::{DeleteChoice, DeleteEvidence, LastUpload};
use super::error::S3Error;
use super::folders;
use super::get::precondition_failed;
use super::key_activity::DeleteOutcome;
use super::key_index::KeyIndex;
use super::payload::{self, ChecksumScope};
use super::rclone;
use super::request::S3Request;
use super::xml::Xml;
use crate::shared::inbox_view::InboxView;

const KEYS_MAX: usize = 1000;
/// The conditional headers of DeleteObject. DeleteObjects has its conditions in the body.
const CONDITIONS: [&str; 3] = ["if-match", "x-amz-if-match-size", "x-amz-if-match-last-modified-time"];
/// Queries for dedup records that one request has under way. Each waits for a read barrier.
const QUERIES_MAX: usize = 16;

#[derive(Deserialize)]
enum DeleteBody {
    #[serde(rename_all = "PascalCase")]
    Delete {
        #[serde(default)]
        quiet: bool,
        #[serde(default)]
        object: Vec<ObjectIdentifier>,
        #[serde(default, rename = "$value")]
        unknown: Vec<IgnoredAny>,
    },
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ObjectIdentifier {
    key: String,
    e_tag: Option<String>,
    size: Option<String>,
    last_modified_time: Option<String>,
    version_id: Option<String>,
    /// Elements of any other name.
    #[serde(default, rename = "$value")]
    unknown: Vec<IgnoredAny>,
}

/// One request's work on one inbox.
struct DeleteOperation<'a> {
    request: &'a Arc<S3Request>,
    key_index: Arc<KeyIndex>,
    view: InboxView,
    inbox: InboxId,
}

/// An image that is to leave.
struct DeleteTarget<'a> {
    key: &'a str,
    image: ImageProof,
    is_own: bool,
    is_unread: bool,
}

pub async fn delete_object(request: S3Request) -> Result<Response, S3Error> {
    request.check_parameters(&[])?;
    check_conditions(&request, &CONDITIONS)?;
    let request = Arc::new(request);
    let header = |name| request.header(name).map(|text| text.map(str::to_owned));
    let named = ObjectIdentifier {
        key: request.key.clone(),
        e_tag: header("if-match")?,
        size: header("x-amz-if-match-size")?,
        last_modified_time: header("x-amz-if-match-last-modified-time")?,
        version_id: None,
        unknown: Vec::new(),
    };
    match DeleteOperation::open(&request).await?.run(&[named]).await?.pop_first() {
        Some((_, error)) => Err(error),
        None => Ok(StatusCode::NO_CONTENT.into_response()),
    }
}

pub async fn delete_objects(request: S3Request, body: Body) -> Result<Response, S3Error> {
    request.check_parameters(&["delete"])?;
    check_conditions(&request, &[])?;
    let request = Arc::new(request);
    let deletion = DeleteOperation::open(&request).await?;
    let DeleteBody::Delete { quiet, object, unknown } = payload::document(&request, body, ChecksumScope::Body).await?;
    if !unknown.is_empty() || object.iter().any(|named| !named.unknown.is_empty()) {
        let text = "an element is unknown, so nothing was deleted: use Quiet, and Object with Key, ETag and Size";
        return Err(S3Error::bad("MalformedXML", text));
    }
    if object.len() > KEYS_MAX {
        return Err(S3Error::bad("MalformedXML", format!("one request deletes at most {KEYS_MAX} keys")));
    }
    // Check the rights again: the key index reveals which keys wait, and the client may have lost its rights while the
    // body arrived.
    deletion.view.check_reading().await?;
    let errors = deletion.run(&object).await?;
    let mut xml = Xml::new("DeleteResult");
    for ObjectIdentifier { key, .. } in &object {
        match errors.get(key.as_str()) {
            Some(error) => {
                _ = xml.group("Error", |xml| xml.add("Key", key).add("Code", error.code).add("Message", &error.message))
            }
            None if quiet => {}
            None => _ = xml.group("Deleted", |xml| xml.add("Key", key)),
        }
    }
    Ok(xml.finish())
}

/// Refuses every condition but these headers, since it would be ignored.
fn check_conditions(request: &S3Request, heeded: &[&str]) -> Result<(), S3Error> {
    for name in CONDITIONS.into_iter().chain(["if-none-match", "if-unmodified-since"]) {
        let count = request.head.headers.get_all(name).iter().count();
        let is_in_query = request.amz_values().filter(|(given, _)| given == name).count() > count;
        if is_in_query || count > usize::from(heeded.contains(&name)) {
            return Err(S3Error::not_offered(&format!("deleting with this use of {name}")));
        }
    }
    Ok(())
}

impl<'a> DeleteOperation<'a> {
    async fn open(request: &'a Arc<S3Request>) -> Result<DeleteOperation<'a>, S3Error> {
        let key_index = request.key_index();
        let view = request.open_inbox(&key_index).await?;
        let inbox = key_index.images().inbox.clone();
        if inbox.pool.is_none() {
            return Err(S3Error::not_offered("deleting single images of an ordered inbox, which is no pool,"));
        }
        if inbox.order.is_some() {
            return Err(S3Error::out_of_turn());
        }
        Ok(DeleteOperation { request, key_index, view, inbox: inbox.inbox })
    }

    /// Returns the keys whose images stay, with the reasons.
    async fn run(mut self, objects: &'a [ObjectIdentifier]) -> Result<BTreeMap<&'a str, S3Error>, S3Error> {
        // Refresh the index first, so that an image which has left makes no key ambiguous.
        let is_unclear = |named: &ObjectIdentifier| {
            !self.is_downloaded(&named.key) && self.key_index.images().under(&named.key).nth(1).is_some()
        };
        if objects.iter().any(is_unclear) {
            self.key_index.refresh(self.request.view(), true).await?;
        }
        let uploads = self.last_uploads(objects).await?;
        let mut errors = BTreeMap::new();
        let mut targets = Vec::new();
        for named in objects {
            if named.key.ends_with('/') {
                folders::forget(self.request, &named.key);
                continue;
            }
            let upload = uploads.get(&named.key).copied().unwrap_or(LastUpload::NotAsked);
            match self.target_of(named, upload) {
                Ok(target) => targets.extend(target),
                Err(error) => _ = errors.insert(named.key.as_str(), error),
            }
        }
        if !errors.is_empty() {
            self.check_right().await?;
        }
        let (withdrawn, received): (Vec<_>, Vec<_>) = targets.into_iter().partition(DeleteTarget::is_withdrawn);
        let mut is_restored = false;
        for batch in withdrawn.chunks(PLACES_MAX).chain(received.chunks(PLACES_MAX)) {
            let count = self.discard(batch).await?;
            for target in batch {
                let left = if count < batch.len() as u64 { self.view.find(target.image.place.0).await? } else { None };
                match left {
                    Some(image) if ImageProof::from_image(&image) == target.image => {
                        errors.insert(target.key, aborted("a worker has this image now; it leaves when that is done"));
                    }
                    Some(_) => is_restored = true,
                    None => self.on_deleted(target),
                }
            }
        }
        if is_restored {
            self.key_index.rebuild(self.request.view()).await?;
        }
        Ok(errors)
    }

    /// Fails unless the key may delete. The cluster checks this only for deletions that reach it, and other errors
    /// would suggest remedies that cannot help such a key.
    async fn check_right(&self) -> Result<(), S3Error> {
        let caller = &self.request.caller;
        let bucket = &self.request.bucket;
        if caller.has_key() && caller.status().await?.grant.is_some_and(|grant| !grant.may_receive(bucket)) {
            return Err(S3Error::denied(
                "AccessDenied",
                format!("this key may only read '{bucket}': deleting needs --receive"),
            ));
        }
        Ok(())
    }

    /// Whether the client has downloaded exactly one of the images under this key.
    fn is_downloaded(&self, key: &str) -> bool {
        let images = self.key_index.images();
        self.request.s3.activities.with(self.request.activity_id(&images.id, key), |activity| {
            activity.downloaded().filter_map(|image| images.by_proof(image)).count() == 1
        })
    }

    /// The client's last upload under each key for which no download decides.
    async fn last_uploads(&self, objects: &[ObjectIdentifier]) -> Result<BTreeMap<String, LastUpload>, S3Error> {
        let mut uploads = BTreeMap::new();
        for batch in objects.chunks(QUERIES_MAX) {
            let mut queries = JoinSet::new();
            for named in batch {
                if !self.is_downloaded(&named.key) {
                    queries.spawn(last_upload(self.request.clone(), named.key.clone()));
                }
            }
            uploads.extend(queries.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?);
        }
        Ok(uploads)
    }

    /// Chooses the image that this entry means. `None` if it has left already.
    fn target_of(&self, named: &'a ObjectIdentifier, upload: LastUpload) -> Result<Option<DeleteTarget<'a>>, S3Error> {
        if named.last_modified_time.is_some() || named.version_id.as_ref().is_some_and(|id| id != "null") {
            return Err(S3Error::not_offered("deleting by time or version"));
        }
        let images = self.key_index.images();
        if images.id != self.view.expected.inbox {
            return Err(aborted("the bucket was registered anew: list it again"));
        }
        let key = named.key.as_str();
        let client = self.request.sender();
        let etags = named.e_tag.iter().filter(|tags| *tags != "*").flat_map(|tags| tags.split(','));
        let etags: Vec<&str> = etags.map(|tag| tag.trim().trim_matches('"')).collect();
        let newest = images.under(key).next().map(|image| image.seq).unwrap_or_default();
        let id = self.request.activity_id(&images.id, key);
        let shown = self.request.s3.activities.shown(id);
        self.request.s3.activities.with(id, |activity| {
            let choice =
                DeleteEvidence { client, key, etags: &etags, images: &images, activity, shown, upload }.choose();
            let is_unread = matches!(choice, DeleteChoice::Unread(_));
            match choice {
                DeleteChoice::Downloaded(image) | DeleteChoice::Unread(image) => {
                    if named.size.as_ref().is_some_and(|size| size.trim().parse() != Ok(image.fingerprint.length)) {
                        return Err(precondition_failed());
                    }
                    let target = DeleteTarget {
                        key,
                        image: ImageProof::from_image(image),
                        is_own: image.sender == client,
                        is_unread,
                    };
                    // Noted first: the image may leave although this request fails.
                    activity.on_delete(DeleteOutcome::Chosen(target.image), newest);
                    Ok(Some(target))
                }
                DeleteChoice::Gone => {
                    activity.on_delete(DeleteOutcome::Gone, newest);
                    Ok(None)
                }
                DeleteChoice::Mismatch => Err(precondition_failed()),
                DeleteChoice::Ambiguous => {
                    activity.on_delete(DeleteOutcome::Refused, newest);
                    Err(aborted(
                        "this server cannot tell which image under this key is meant, so nothing was deleted: download \
                         the image from this server first, or send its ETag in If-Match",
                    ))
                }
            }
        })
    }

    /// Discards a batch whose targets are either all withdrawals or none. Returns how many images left.
    async fn discard(&self, batch: &[DeleteTarget<'_>]) -> Result<u64, S3Error> {
        let name = self.request.bucket.clone();
        let inbox = self.inbox;
        let places = batch.iter().map(|target| target.image.place).collect();
        let mut worker = WorkerInfo::default();
        worker.proofs = batch.iter().map(|target| target.image).collect();
        let is_withdrawn = batch.iter().all(DeleteTarget::is_withdrawn);
        let mut client = self.request.caller.client()?;
        let lease = if is_withdrawn { WITHDRAWAL_LEASE } else { 0 };
        let action = InboxAction::Discard { places, is_received: true, lease };
        let mut count = 0;
        loop {
            let changed = client.change_inbox_as(&name, inbox, action.clone(), Some(worker.clone())).await?;
            count += changed.images;
            if !changed.is_unfinished {
                return Ok(count);
            }
        }
    }

    fn on_deleted(&self, target: &DeleteTarget<'_>) {
        let mut images = self.key_index.images();
        if images.id != self.view.expected.inbox {
            return;
        }
        images.remove(target.image.place);
        if target.is_own {
            images.on_deleted_by_sender(target.image.place);
        }
    }
}

impl DeleteTarget<'_> {
    fn is_withdrawn(&self) -> bool {
        self.is_own && self.is_unread
    }
}

async fn last_upload(request: Arc<S3Request>, key: String) -> Result<(String, LastUpload), S3Error> {
    let dedup_record = match request.dedup_record_under(&key).await {
        Err(error) if error.is_denied() => None,
        dedup_record => dedup_record?,
    };
    let Some(dedup_record) = dedup_record else { return Ok((key, LastUpload::None)) };
    let is_contested =
        rclone::is_client(&request) && request.dedup_record_under(&replaced_under(&key)).await?.is_some();
    Ok((key, LastUpload::At { place: dedup_record.place, is_contested }))
}

fn aborted(why: &str) -> S3Error {
    S3Error::new(StatusCode::CONFLICT, "OperationAborted", why)
}
