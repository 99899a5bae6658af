//! Sending an image with one request.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use client::file_name::file_hint;
use client::{Receipt, SendError, Sender};
use proto::limits::RECEIVERS_MAX;
use proto::name::check_receiver;
use serde::Deserialize;
use serde_json::{Value, json};
use utoipa_axum::router::OpenApiRouter;

use crate::callers::Caller;
use crate::inboxes::names_of;
use crate::limits::KEY_BYTES_MAX;
use crate::problem::{Problem, Query};
use crate::spool::Spooled;
use crate::{Door, Shared, blocking, guard, spool};

/// The routes of this file.
pub fn routes() -> OpenApiRouter<Arc<Door>> {
    OpenApiRouter::new().route("/v1/images", post(send))
}

/// The query of `send`.
#[derive(Deserialize)]
pub struct Sending {
    pub from: String,
    pub to: String,
    #[serde(default)]
    pub name: String,
}

/// `POST /v1/images`: answers once the image is accepted.
pub async fn send(
    State(door): Shared,
    Query(sending): Query<Sending>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let Ok(_permit) = door.uploads.try_acquire() else {
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "too many images are being sent here; try again"));
    };
    let key = headers.get("idempotency-key").map(|key| key.to_str().unwrap_or_default().to_owned());
    let way = Way::open(caller, sending, key).await?;
    let announced = headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    way.check_length(announced.unwrap_or(0))?;
    let image = spool::take(body, (&door.spool, announced.unwrap_or(0)), way.sender.image_bytes_max()).await?;
    let receipt = way.send(image).await?;
    Ok((StatusCode::CREATED, Json(receipt_of(&receipt))).into_response())
}

/// The way of one image to the cluster.
pub struct Way {
    caller: Arc<Caller>,
    sender: Arc<Sender>,
    name: String,
    receivers: Vec<String>,
}

impl Way {
    /// Finds out whether the caller may send like that. With a key, the image is sent once, however often this is repeated.
    pub async fn open(caller: Arc<Caller>, sending: Sending, key: Option<String>) -> Result<Way, Problem> {
        if key.as_ref().is_some_and(|key| key.is_empty() || key.len() > KEY_BYTES_MAX) {
            return Err(Problem::bad(format!("an Idempotency-Key has 1 to {KEY_BYTES_MAX} printable characters")));
        }
        let Sending { from, to, name } = sending;
        let receivers = names_of(&to);
        let name = file_hint(std::path::Path::new(&name));
        let connecting = caller.clone();
        let connect = move || match key {
            Some(key) => connecting.sender_once(&from, key),
            None => connecting.sender(&from),
        };
        Ok(Way { sender: blocking(connect).await??, caller, name, receivers })
    }

    /// Whether the caller's key knows these receivers. The cluster decides again when the image is sent.
    pub async fn check_receivers(&self) -> Result<(), Problem> {
        let (caller, names) = (self.caller.clone(), self.receivers.clone());
        // Names that break the rules are refused when the image is sent.
        if !caller.has_key() || names.len() > RECEIVERS_MAX || names.iter().any(|name| check_receiver(name).is_err()) {
            return Ok(());
        }
        blocking(move || caller.ask(|client| client.seals(&names))).await?.map(drop)
    }

    /// Whether the cluster accepts an image of that length.
    pub fn check_length(&self, length: u64) -> Result<(), Problem> {
        let bytes_max = self.sender.image_bytes_max();
        if length > bytes_max { Err(spool::too_large(bytes_max)) } else { Ok(()) }
    }

    /// Waits until the image is accepted.
    pub async fn send(self, image: Spooled) -> Result<Receipt, Problem> {
        let Way { caller, sender, name, receivers } = self;
        let sending = sender.clone();
        let submit = move || sending.submit_known(image.source, image.fingerprint, &name, &receivers);
        let outcome = match blocking(submit).await? {
            Ok(pending) => pending.await,
            Err(error) => Err(error),
        };
        if let Err(SendError::Client(_)) = outcome {
            caller.forget(&sender);
        }
        // Nobody else uses the session. Ending it waits for its thread.
        if Arc::strong_count(&sender) == 1 {
            drop(tokio::task::spawn_blocking(move || drop(sender)));
        }
        Ok(outcome?)
    }
}

/// Only what is the same when the image is sent again.
fn receipt_of(receipt: &Receipt) -> Value {
    json!({
        "image": receipt.image.to_string(),
        "record": receipt.index.0,
        "bytes": receipt.fingerprint.length,
        "checksum": format!("{:016x}", receipt.fingerprint.checksum),
    })
}
