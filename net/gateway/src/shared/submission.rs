//! Sends an image that the gateway has received in full to the cluster.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use futures_lite::future::Boxed;
use heliograph::{AsyncSender, ClientError, Image, PendingImage, Receipt, SendError};
use proto::ids::{Fingerprint, ImageId};
use proto::inboxes::WaitingImage;
use proto::limits::RECEIVERS_MAX;
use proto::name::{check_file_name, check_name, check_receiver};
use proto::pools::PoolPlace;
use proto::refusal::Refusal;
use proto::timelines::ImageProof;
use tokio::time::timeout;

use crate::shared::budgets::{BUFFERS, UPLOADS};
use crate::shared::callers::KeyClient;
use crate::shared::description::ResolvedDescription;
use crate::shared::limits::{
    CLUSTER_TIMEOUT, KEY_BYTES_MAX, WINDOW_WAIT_BYTES_PER_SECOND, WINDOW_WAIT_MAX, WINDOW_WAIT_MIN,
};
use crate::shared::problem::{Notes, Problem, quoted};
use crate::shared::send_window::WindowSlot;
use crate::shared::spool::{self, SpooledImage};

/// The cluster's answer to an image that has started. Dropping it does not stop the image.
pub type PendingAnswer = Boxed<Result<Receipt, SendError>>;

/// Who sends an image to whom, and what it says about it.
pub struct Envelope {
    pub from: String,
    /// Names, separated by commas.
    pub to: String,
    pub described: ResolvedDescription,
}

/// One image that is about to be sent, with all that the request says about it. It has no session until it is sent.
#[derive(Clone)]
pub struct Submission {
    caller: Arc<KeyClient>,
    from: String,
    receivers: Vec<String>,
    described: ResolvedDescription,
    key: Option<String>,
    /// The previous image under the idempotency key.
    after: Option<ImageId>,
    /// The image of a pool whose result or output this is.
    input: Option<PoolPlace>,
    /// The proof of that input.
    image_proof: Option<ImageProof>,
    /// The output's number; `None` for the result.
    output: Option<NonZeroU32>,
    bytes_max: u64,
}

impl Submission {
    /// Checks the names, and that the cluster admits the caller. With a key, the image is sent once, however often this is repeated.
    pub async fn open(caller: Arc<KeyClient>, envelope: Envelope, key: Option<String>) -> Result<Submission, Problem> {
        if let Some(key) = &key {
            check_key(key)?;
        }
        let Envelope { from, to, described } = envelope;
        check_from(&from)?;
        let receivers = parse_receivers(&to)?;
        let name = described.description.name();
        check_file_name(name).map_err(|error| Problem::bad(format!("file name {}: {error}", quoted(name))))?;
        Ok(Submission {
            bytes_max: caller.image_bytes_max().await?,
            caller,
            from,
            receivers,
            described,
            key,
            after: None,
            input: None,
            image_proof: None,
            output: None,
        })
    }

    /// For the file with that index in a form. Each file has a key of its own; the first one has that of the request.
    pub fn for_form_file(mut self, index: usize) -> Submission {
        // No header can have a line break, so this is no other request's key.
        self.key = self.key.map(|key| if index == 0 { key } else { format!("{key}\n{index}") });
        self
    }

    /// Chains the image to an earlier one under the same idempotency key.
    pub fn after(self, after: Option<ImageId>) -> Submission {
        Submission { after, ..self }
    }

    /// Pins the input to this image, and to no other that a restored cluster has at its place.
    pub fn for_input(self, image: &WaitingImage) -> Submission {
        Submission { image_proof: Some(ImageProof::from_image(image)), ..self }
    }

    /// Makes the image the result of `input`. It needs no idempotency key, since an input has only one result.
    pub fn for_result(self, input: PoolPlace) -> Submission {
        Submission { input: Some(input), key: None, ..self }
    }

    /// Makes the image a further output of `input`.
    pub fn for_output(self, input: PoolPlace, number: NonZeroU32) -> Submission {
        Submission { output: Some(number), ..self.for_result(input) }
    }

    /// Refuses early a path or labels that would be refused once the bytes are here.
    pub async fn check_details(&self) -> Result<(), Problem> {
        if !self.described.is_explicit {
            return Ok(());
        }
        self.check_not_sealed().await
    }

    /// Ensures that no details travel unencrypted beside sealed bytes. A gateway never seals, so it cannot put them
    /// inside.
    pub async fn hide_details(&mut self, image: &SpooledImage, notes: &Notes) -> Result<(), Problem> {
        if self.described.description.details().is_empty() || !image.begins_with(seal::MAGIC).await? {
            return Ok(());
        }
        if self.described.is_explicit {
            self.check_not_sealed().await?;
            notes.add("the bytes are encrypted, but the cluster can read their path, time, content type and labels");
        } else {
            self.described.strip("it is sealed, and the cluster could read what is not inside", notes);
        }
        Ok(())
    }

    async fn check_not_sealed(&self) -> Result<(), Problem> {
        if self.caller.client()?.seals(&self.receivers).await?.iter().all(String::is_empty) {
            return Ok(());
        }
        Err(Problem::bad(
            "the receivers take only sealed images, and the cluster could read a path or labels in the request: leave them out, \
             or seal them with the image, as `helio send` and the console do",
        ))
    }

    /// Fails unless the cluster accepts an image of that length.
    pub fn check_length(&self, length: u64) -> Result<(), Problem> {
        if length > self.bytes_max { Err(spool::too_large(self.bytes_max)) } else { Ok(()) }
    }

    /// Waits for a slot in the send window and for permits, and then until the image is accepted.
    pub async fn send(self, image: SpooledImage) -> Result<Receipt, Problem> {
        let problem_of = if self.after.is_some() { problem_of_chained } else { Problem::from };
        self.submit(image).await?.map_err(problem_of)
    }

    /// As `send`, for an image with an ETag. `None` if it repeats one that was accepted a short while ago.
    pub async fn send_unless_repeated(self, image: SpooledImage) -> Result<Option<Receipt>, Problem> {
        match self.submit(image).await? {
            Err(SendError::Refused { refusal: Refusal::Repeated, .. }) => Ok(None),
            outcome => Ok(Some(outcome?)),
        }
    }

    /// As `send`, after `for_output`. `None` if the same output was accepted before.
    pub async fn send_output(self, image: SpooledImage) -> Result<Option<Receipt>, Problem> {
        output_receipt(self.submit(image).await?)
    }

    /// Makes an image of a pool its own result. `None` if its bytes must be copied for that.
    pub async fn pass_on(&self, input: PoolPlace, fingerprint: Fingerprint) -> Result<Option<Receipt>, Problem> {
        let sender = self.caller.sender(&self.from).await?;
        let outcome = async { sender.start(self.passed_image(input, fingerprint)).await?.await }.await;
        match outcome {
            Ok(_) => self.caller.on_admitted(),
            Err(SendError::Refused { refusal: Refusal::WrongSeal, .. }) => {
                return Ok(None);
            }
            Err(SendError::Client(_)) => self.caller.forget(&sender),
            Err(_) => (),
        }
        Ok(Some(outcome?))
    }

    /// What `pass_on` sends.
    pub fn passed_image(&self, input: PoolPlace, fingerprint: Fingerprint) -> Image {
        let mut image = Image::passed_on(input, fingerprint);
        if let Some(proof) = self.image_proof {
            image = image.input_seen(proof);
        }
        image.to(&self.receivers).description(self.described.description.clone())
    }

    /// The inner result is the cluster's answer.
    async fn submit(self, image: SpooledImage) -> Result<Result<Receipt, SendError>, Problem> {
        let buffers = u32::from(self.key.is_some() && image.source.in_memory().is_none());
        // The slot comes first: permits are granted in order of arrival, so a backlog must not hold them.
        let slot = self.window_slot(&image).await?;
        let acquire = async { (BUFFERS.permits.acquire_many(buffers).await, UPLOADS.permits.acquire().await) };
        let permits = timeout(CLUSTER_TIMEOUT, acquire).await.map_err(|_| too_many_images())?;
        // The image goes on if its client leaves, so the permits must outlive the request.
        let sent = tokio::spawn(async move {
            let _permits = permits;
            self.send_pooled(image, slot).await
        });
        sent.await.map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, error))?
    }

    /// Waits until it is this image's turn. The key is part of a sender's identity, since the cluster has not yet
    /// checked that it may use the name.
    async fn window_slot(&self, image: &SpooledImage) -> Result<WindowSlot, Problem> {
        let bytes = image.fingerprint.length;
        let wait_max = WINDOW_WAIT_MAX.min(WINDOW_WAIT_MIN + Duration::from_secs(bytes / WINDOW_WAIT_BYTES_PER_SECOND));
        let slot = self.caller.send_window().slot((self.caller.owner(&self.from), &self.from), bytes);
        timeout(wait_max, slot).await.map_err(|_| too_many_images())
    }

    async fn send_pooled(
        mut self,
        image: SpooledImage,
        slot: WindowSlot,
    ) -> Result<Result<Receipt, SendError>, Problem> {
        let outcome = if self.key.is_some() {
            // An image with a key gets its own connection, so it waits for no other image, and a retry of the request
            // may run beside it.
            let is_sealed = image.begins_with(seal::MAGIC).await?;
            let pooled = self.caller.check_out(&self.from).await?;
            let outcome = self.send_on(&pooled.sender, image, slot).await;
            // A sender remembers its receivers' public keys, which may have changed by the next request.
            if outcome.is_ok() && !is_sealed {
                self.caller.check_in(pooled);
            }
            outcome
        } else {
            let sender = self.caller.least_busy_sender(&self.from).await?;
            let outcome = self.send_on(&sender, image, slot).await;
            if let Err(SendError::Client(_)) = outcome {
                self.caller.forget(&sender);
            }
            outcome
        };
        if outcome.is_ok() {
            self.caller.on_admitted();
        }
        Ok(outcome)
    }

    async fn send_on(
        &mut self,
        sender: &AsyncSender,
        image: SpooledImage,
        slot: WindowSlot,
    ) -> Result<Receipt, SendError> {
        slot.outcome(self.hand_over(sender, image).await?).await
    }

    /// Waits for a slot in the send window, and hands the image to that sender. Does not wait until it is accepted.
    pub async fn start_on(&mut self, sender: &AsyncSender, image: SpooledImage) -> Result<PendingAnswer, Problem> {
        let slot = self.window_slot(&image).await?;
        let pending = self.hand_over(sender, image).await?;
        // A task of its own frees the slot, since the request may meanwhile wait for its client, or for another slot.
        let outcome = tokio::spawn(slot.outcome(pending));
        Ok(Box::pin(async { outcome.await.unwrap_or_else(|_| Err(ClientError::Closed.into())) }))
    }

    async fn hand_over(&mut self, sender: &AsyncSender, spooled: SpooledImage) -> Result<PendingImage, SendError> {
        let mut image = Image::new(spooled.source)
            .fingerprint(spooled.fingerprint)
            .to(&self.receivers)
            .description(self.described.description.clone());
        if let Some(key) = &self.key {
            image = image.idempotency_key(key);
        }
        if let Some(previous) = self.after {
            image = image.after(previous);
        }
        if let Some(input) = self.input.take() {
            image = match self.output {
                Some(number) => image.output_of(input, number),
                None => image.result_of(input),
            };
        }
        if let Some(proof) = self.image_proof {
            image = image.input_seen(proof);
        }
        sender.start(image).await
    }
}

fn too_many_images() -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "too many images are being sent here; try again")
}

/// Converts the cluster's answer to an output. `None` if the same one was accepted before.
pub fn output_receipt(outcome: Result<Receipt, SendError>) -> Result<Option<Receipt>, Problem> {
    match outcome {
        Err(SendError::Refused { refusal: Refusal::Repeated, .. }) => Ok(None),
        Err(SendError::Refused { refusal: Refusal::Withdrawn, .. }) => {
            Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "send outputs in the order of their numbers"))
        }
        outcome => Ok(Some(outcome?)),
    }
}

/// Converts the error of a chained image. It has a fixed id, which the cluster refuses for good, so only a new key can
/// help.
fn problem_of_chained(error: SendError) -> Problem {
    match error {
        SendError::Refused { refusal: Refusal::AlreadyFinished, .. } => Problem::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "a later image was sent under this key, so the outcome of this one is forgotten: wait for each receipt",
        ),
        // These do not come from a record, so an earlier attempt may have been accepted.
        SendError::Refused { refusal: Refusal::ImageTooLarge | Refusal::BadRequest, .. } => error.into(),
        SendError::Refused { refusal, .. } if !refusal.is_transient() => Problem::needs_new_key(error),
        _ => error.into(),
    }
}

/// Validates an idempotency key.
pub fn check_key(key: &str) -> Result<(), Problem> {
    if key.is_empty() || key.len() > KEY_BYTES_MAX {
        return Err(Problem::bad(format!("an Idempotency-Key has 1 to {KEY_BYTES_MAX} printable characters")));
    }
    Ok(())
}

/// Validates a sender's name.
pub fn check_from(from: &str) -> Result<(), Problem> {
    check_name(from).map_err(|error| Problem::bad(format!("from: {}: {error}", quoted(from))))
}

/// Parses receivers' names that are separated by commas, and drops duplicates.
pub fn parse_receivers(text: &str) -> Result<Vec<String>, Problem> {
    let mut names: Vec<String> = Vec::new();
    for name in text.split(',').map(str::trim) {
        check_receiver(name).map_err(|error| Problem::bad(format!("to: {}: {error}", quoted(name))))?;
        if !names.iter().any(|pooled| pooled == name) {
            names.push(name.to_owned());
        }
        if names.len() > RECEIVERS_MAX {
            return Err(Problem::bad(format!("an image has at most {RECEIVERS_MAX} receivers")));
        }
    }
    Ok(names)
}
