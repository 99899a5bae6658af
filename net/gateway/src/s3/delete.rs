//! DeleteObject and DeleteObjects: at most one image for each key leaves its pool, as if a worker had finished it.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use proto::ids::InboxId;
use proto::pools::{InboxAction, PLACES_MAX};
use proto::slips::{WITHDRAWAL, replaced_under};
use proto::timelines::Witness;
use proto::workers::WorkerFacts;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::task::JoinSet;

use super::call::Call;
use super::choice::{Choice, Evidence, Upload};
use super::fault::Fault;
use super::folders;
use super::get::precondition_failed;
use super::history::Outcome;
use super::payload::{self, Checksums};
use super::rclone;
use super::shelf::Shelf;
use super::xml::Xml;
use crate::shared::viewer::Viewer;

const KEYS_MAX: usize = 1000;
/// Those of DeleteObject. DeleteObjects has them in its body.
const CONDITIONS: [&str; 3] = ["if-match", "x-amz-if-match-size", "x-amz-if-match-last-modified-time"];
/// Queries for slips that one request has under way. Each waits for a read barrier.
const QUERIES_MAX: usize = 16;

#[derive(Deserialize)]
enum Document {
    #[serde(rename_all = "PascalCase")]
    Delete {
        #[serde(default)]
        quiet: bool,
        #[serde(default)]
        object: Vec<Named>,
        #[serde(default, rename = "$value")]
        unknown: Vec<IgnoredAny>,
    },
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Named {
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
struct Deletion<'a> {
    call: &'a Arc<Call>,
    shelf: Arc<Shelf>,
    viewer: Viewer,
    inbox: InboxId,
}

/// An image that is to leave.
struct Target<'a> {
    key: &'a str,
    image: Witness,
    is_own: bool,
    is_unread: bool,
}

pub async fn one(call: Call) -> Result<Response, Fault> {
    call.takes_only(&[])?;
    check_conditions(&call, &CONDITIONS)?;
    let call = Arc::new(call);
    let header = |name| call.header(name).map(|text| text.map(str::to_owned));
    let named = Named {
        key: call.key.clone(),
        e_tag: header("if-match")?,
        size: header("x-amz-if-match-size")?,
        last_modified_time: header("x-amz-if-match-last-modified-time")?,
        version_id: None,
        unknown: Vec::new(),
    };
    match Deletion::open(&call).await?.run(&[named]).await?.pop_first() {
        Some((_, fault)) => Err(fault),
        None => Ok(StatusCode::NO_CONTENT.into_response()),
    }
}

pub async fn many(call: Call, body: Body) -> Result<Response, Fault> {
    call.takes_only(&["delete"])?;
    check_conditions(&call, &[])?;
    let call = Arc::new(call);
    let deletion = Deletion::open(&call).await?;
    let Document::Delete { quiet, object, unknown } = payload::document(&call, body, Checksums::OfBody).await?;
    if !unknown.is_empty() || object.iter().any(|named| !named.unknown.is_empty()) {
        let text = "an element is unknown, so nothing was deleted: use Quiet, and Object with Key, ETag and Size";
        return Err(Fault::bad("MalformedXML", text));
    }
    if object.len() > KEYS_MAX {
        return Err(Fault::bad("MalformedXML", format!("one request deletes at most {KEYS_MAX} keys")));
    }
    // The shelf tells which keys wait, and the key may have lost its rights while the body arrived.
    deletion.viewer.check_reading().await?;
    let faults = deletion.run(&object).await?;
    let mut xml = Xml::new("DeleteResult");
    for Named { key, .. } in &object {
        match faults.get(key.as_str()) {
            Some(fault) => {
                _ = xml.group("Error", |xml| xml.add("Key", key).add("Code", fault.code).add("Message", &fault.message))
            }
            None if quiet => {}
            None => _ = xml.group("Deleted", |xml| xml.add("Key", key)),
        }
    }
    Ok(xml.finish())
}

/// Refuses every condition but these headers, since it would be ignored.
fn check_conditions(call: &Call, heeded: &[&str]) -> Result<(), Fault> {
    for name in CONDITIONS.into_iter().chain(["if-none-match", "if-unmodified-since"]) {
        let count = call.head.headers.get_all(name).iter().count();
        let is_in_query = call.extensions().filter(|(given, _)| given == name).count() > count;
        if is_in_query || count > usize::from(heeded.contains(&name)) {
            return Err(Fault::not_offered(&format!("deleting with this use of {name}")));
        }
    }
    Ok(())
}

impl<'a> Deletion<'a> {
    async fn open(call: &'a Arc<Call>) -> Result<Deletion<'a>, Fault> {
        let shelf = call.shelf();
        let viewer = call.open_inbox(&shelf).await?;
        let inbox = shelf.images().inbox.clone();
        if inbox.pool.is_none() {
            return Err(Fault::not_offered("deleting single images of an ordered inbox, which is no pool,"));
        }
        Ok(Deletion { call, shelf, viewer, inbox: inbox.inbox })
    }

    /// Returns the keys whose images stay, with the reasons.
    async fn run(mut self, objects: &'a [Named]) -> Result<BTreeMap<&'a str, Fault>, Fault> {
        // An image that has left must not cause doubt.
        let is_unclear =
            |named: &Named| !self.is_downloaded(&named.key) && self.shelf.images().under(&named.key).nth(1).is_some();
        if objects.iter().any(is_unclear) {
            self.shelf.refresh(self.call.viewer(), true).await?;
        }
        let uploads = self.last_uploads(objects).await?;
        let mut faults = BTreeMap::new();
        let mut targets = Vec::new();
        for named in objects {
            if named.key.ends_with('/') {
                folders::forget(self.call, &named.key);
                continue;
            }
            let upload = uploads.get(&named.key).copied().unwrap_or(Upload::NotAsked);
            match self.target_of(named, upload) {
                Ok(target) => targets.extend(target),
                Err(fault) => _ = faults.insert(named.key.as_str(), fault),
            }
        }
        if !faults.is_empty() {
            self.check_right().await?;
        }
        let (withdrawn, received): (Vec<_>, Vec<_>) = targets.into_iter().partition(Target::is_withdrawn);
        let mut is_restored = false;
        for batch in withdrawn.chunks(PLACES_MAX).chain(received.chunks(PLACES_MAX)) {
            let count = self.discard(batch).await?;
            for target in batch {
                let left =
                    if count < batch.len() as u64 { self.viewer.find(target.image.place.0).await? } else { None };
                match left {
                    Some(image) if Witness::of(&image) == target.image => {
                        faults.insert(target.key, aborted("a worker has this image now; it leaves when that is done"));
                    }
                    Some(_) => is_restored = true,
                    None => self.on_deleted(target),
                }
            }
        }
        if is_restored {
            self.shelf.rebuild(self.call.viewer()).await?;
        }
        Ok(faults)
    }

    /// The cluster checks this for each deletion that reaches it. The remedies of other faults would not help such a key.
    async fn check_right(&self) -> Result<(), Fault> {
        let caller = &self.call.caller;
        let bucket = &self.call.bucket;
        if caller.has_key() && caller.status().await?.grant.is_some_and(|grant| !grant.may_receive(bucket)) {
            return Err(Fault::denied(
                "AccessDenied",
                format!("this key may only read '{bucket}': deleting needs --receive"),
            ));
        }
        Ok(())
    }

    /// Whether the client has downloaded exactly one of the images under this key.
    fn is_downloaded(&self, key: &str) -> bool {
        let images = self.shelf.images();
        self.call.s3.histories.with(self.call.history_id(&images.id, key), |history| {
            history.downloaded().filter_map(|image| images.witnessed(image)).count() == 1
        })
    }

    /// By key, where no download decides.
    async fn last_uploads(&self, objects: &[Named]) -> Result<BTreeMap<String, Upload>, Fault> {
        let mut uploads = BTreeMap::new();
        for batch in objects.chunks(QUERIES_MAX) {
            let mut queries = JoinSet::new();
            for named in batch {
                if !self.is_downloaded(&named.key) {
                    queries.spawn(last_upload(self.call.clone(), named.key.clone()));
                }
            }
            uploads.extend(queries.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?);
        }
        Ok(uploads)
    }

    /// `None` if the image has left already.
    fn target_of(&self, named: &'a Named, upload: Upload) -> Result<Option<Target<'a>>, Fault> {
        if named.last_modified_time.is_some() || named.version_id.as_ref().is_some_and(|id| id != "null") {
            return Err(Fault::not_offered("deleting by time or version"));
        }
        let images = self.shelf.images();
        if images.id != self.viewer.meant.inbox {
            return Err(aborted("the bucket was registered anew: list it again"));
        }
        let key = named.key.as_str();
        let client = self.call.sender();
        let etags = named.e_tag.iter().filter(|tags| *tags != "*").flat_map(|tags| tags.split(','));
        let etags: Vec<&str> = etags.map(|tag| tag.trim().trim_matches('"')).collect();
        let newest = images.under(key).next().map(|image| image.seq).unwrap_or_default();
        let id = self.call.history_id(&images.id, key);
        let shown = self.call.s3.histories.shown(id);
        self.call.s3.histories.with(id, |history| {
            let choice = Evidence { client, key, etags: &etags, images: &images, history, shown, upload }.choose();
            let is_unread = matches!(choice, Choice::Unread(_));
            match choice {
                Choice::Downloaded(image) | Choice::Unread(image) => {
                    if named.size.as_ref().is_some_and(|size| size.trim().parse() != Ok(image.fingerprint.length)) {
                        return Err(precondition_failed());
                    }
                    let target = Target { key, image: Witness::of(image), is_own: image.sender == client, is_unread };
                    // Noted first: the image may leave although this request fails.
                    history.on_delete(Outcome::Chosen(target.image), newest);
                    Ok(Some(target))
                }
                Choice::Gone => {
                    history.on_delete(Outcome::Gone, newest);
                    Ok(None)
                }
                Choice::Mismatch => Err(precondition_failed()),
                Choice::Doubt => {
                    history.on_delete(Outcome::Refused, newest);
                    Err(aborted(
                        "this server cannot tell which image under this key is meant, so nothing was deleted: download \
                         the image from this server first, or send its ETag in If-Match",
                    ))
                }
            }
        })
    }

    /// All of the batch are withdrawn, or none. Returns how many images left.
    async fn discard(&self, batch: &[Target<'_>]) -> Result<u64, Fault> {
        let name = self.call.bucket.clone();
        let inbox = self.inbox;
        let places = batch.iter().map(|target| target.image.place).collect();
        let mut worker = WorkerFacts::default();
        worker.witnesses = batch.iter().map(|target| target.image).collect();
        let is_withdrawn = batch.iter().all(Target::is_withdrawn);
        let mut client = self.call.caller.client()?;
        let lease = if is_withdrawn { WITHDRAWAL } else { 0 };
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

    fn on_deleted(&self, target: &Target<'_>) {
        let mut images = self.shelf.images();
        if images.id != self.viewer.meant.inbox {
            return;
        }
        images.remove(target.image.place);
        if target.is_own {
            images.on_deleted_by_sender(target.image.place);
        }
    }
}

impl Target<'_> {
    fn is_withdrawn(&self) -> bool {
        self.is_own && self.is_unread
    }
}

async fn last_upload(call: Arc<Call>, key: String) -> Result<(String, Upload), Fault> {
    let slip = match call.slip_under(&key).await {
        Err(fault) if fault.is_denied() => None,
        slip => slip?,
    };
    let Some(slip) = slip else { return Ok((key, Upload::None)) };
    let is_contested = rclone::is_asking(&call) && call.slip_under(&replaced_under(&key)).await?.is_some();
    Ok((key, Upload::At { place: slip.place, is_contested }))
}

fn aborted(why: &str) -> Fault {
    Fault::new(StatusCode::CONFLICT, "OperationAborted", why)
}
