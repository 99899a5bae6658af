//! DeleteObject and DeleteObjects: one image for each key leaves its pool, as if a worker had finished it.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use client::Client;
use proto::ids::InboxSeq;
use proto::inboxes::WaitingImage;
use proto::pools::{InboxAction, PLACES_MAX};
use serde::Deserialize;

use super::call::Call;
use super::fault::Fault;
use super::get::{is_named, precondition_failed};
use super::payload::{self, Checksums};
use super::shelf::{Images, Shelf, etag_of};
use super::xml::Xml;
use crate::viewer::Meant;

const KEYS_MAX: usize = 1000;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Deletion {
    #[serde(default)]
    quiet: bool,
    #[serde(default)]
    object: Vec<Named>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Named {
    key: String,
    e_tag: Option<String>,
}

pub async fn one(call: Call) -> Result<Response, Fault> {
    call.takes_only(&[])?;
    let shelf = call.shelf();
    if shelf.images().last_read(&call.key).is_none() {
        shelf.refresh(call.viewer(), false).await?;
    }
    let meant = meant_by(&shelf.images(), &call.key)?.map(|image| (image.seq, etag_of(image)));
    if let Some((place, etag)) = meant {
        if is_named(&call, "if-match", &etag)? == Some(false) {
            return Err(precondition_failed());
        }
        if !remove(&call, &shelf, &[place]).await?.is_empty() {
            return Err(leased());
        }
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub async fn many(call: Call, body: Body) -> Result<Response, Fault> {
    call.takes_only(&["delete"])?;
    let shelf = call.shelf();
    shelf.refresh(call.viewer(), false).await?;
    let Deletion { quiet, object } = payload::document(&call, body, Checksums::OfBody).await?;
    if object.len() > KEYS_MAX {
        return Err(Fault::bad("MalformedXML", format!("one request deletes at most {KEYS_MAX} keys")));
    }
    let (mut places, mut faults) = (BTreeMap::new(), BTreeMap::new());
    for Named { key, e_tag } in &object {
        match meant_by(&shelf.images(), key)? {
            Some(image) if e_tag.as_ref().is_some_and(|etag| etag.trim_matches('"') != etag_of(image)) => {
                _ = faults.insert(key, precondition_failed())
            }
            image => places.extend(image.map(|image| (image.seq, key))),
        }
    }
    for part in places.keys().copied().collect::<Vec<_>>().chunks(PLACES_MAX) {
        faults.extend(remove(&call, &shelf, part).await?.iter().map(|place| (places[place], leased())));
    }
    let mut xml = Xml::new("DeleteResult");
    for Named { key, .. } in &object {
        match faults.get(key) {
            Some(fault) => {
                _ = xml.group("Error", |xml| xml.add("Key", key).add("Code", fault.code).add("Message", &fault.message))
            }
            None if quiet => {}
            None => _ = xml.group("Deleted", |xml| xml.add("Key", key)),
        }
    }
    Ok(xml.finish())
}

/// The one that this client read last: a newer one under the same key may have come since, and nobody has seen it.
fn meant_by<'a>(images: &'a Images, key: &str) -> Result<Option<&'a WaitingImage>, Fault> {
    if images.inbox.pool.is_none() {
        return Err(Fault::not_offered("deleting single images of an ordered inbox, which is no pool,"));
    }
    Ok(images.last_read(key).or_else(|| images.newest(key)))
}

/// Returns the places that stay, because workers have them.
async fn remove(call: &Call, shelf: &Shelf, places: &[InboxSeq]) -> Result<Vec<InboxSeq>, Fault> {
    let (name, action) =
        (call.bucket.clone(), InboxAction::Discard { places: places.to_vec(), is_received: true, lease: 0 });
    let (inbox, mut viewer) = (shelf.images().inbox.inbox, call.viewer());
    viewer.meant = Meant { inbox: shelf.images().id.clone() };
    let discard = move |client: &mut Client| {
        let mut count = 0;
        loop {
            let changed = client.change_inbox(&name, inbox, action.clone())?;
            count += changed.images;
            if !changed.is_unfinished {
                return Ok(count);
            }
        }
    };
    let (count, mut kept) = (call.caller.ask_in_turn(discard).await?, Vec::new());
    for &place in places {
        if count < places.len() as u64 && viewer.find(place.0).await?.is_some() {
            kept.push(place);
        } else {
            shelf.images().on_deleted(place);
        }
    }
    Ok(kept)
}

fn leased() -> Fault {
    Fault::new(StatusCode::CONFLICT, "OperationAborted", "a worker has this image now; it leaves when that is done")
}
