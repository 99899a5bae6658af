//! Sends a job's outcome, however long its receivers or the cluster make it wait.

use heliograph_macros::blocking;
use proto::reasons::Reason;
use proto::refusal::Refusal;

use super::{AsyncWorker, Ending, Fault, Job, ResultSender, Worker};
use crate::connecting::actions::SessionFailure;
use crate::error::{ClientError, SendError};
use crate::sending::sender::{AsyncSender, PendingImage};
use crate::working::actions::{JobActivity, JobEnd};
use crate::working::outcome::{Outcome, ResultBody};
use crate::working::upload::{OutcomeUpload, UploadSettings};

#[blocking(Worker)]
impl AsyncWorker {
    /// Results go to these receivers or routes, from a sender of that name.
    pub async fn with_results_to(mut self, sender: &str, receivers: &[String]) -> Result<Self, ClientError> {
        self.results = Some(ResultSender {
            sender: AsyncSender::on(self.runtime, self.options.clone(), sender).await?,
            name: sender.to_owned(),
            receivers: receivers.to_vec(),
            has_fixed_outputs: false,
        });
        Ok(self)
    }

    /// All outputs name the same receivers. So one that is unknown or forbidden ends the worker, as for a result,
    /// instead of failing each image. Call it after `with_results_to`.
    #[doc(hidden)]
    pub fn with_fixed_outputs(mut self) -> Self {
        self.results.iter_mut().for_each(|results| results.has_fixed_outputs = true);
        self
    }

    /// The largest result that the cluster takes; 0 if results have no receivers.
    pub fn result_bytes_max(&self) -> u64 {
        self.results.as_ref().map_or(0, |results| results.sender.image_bytes_max())
    }

    /// Sends the outputs. Then it sends the result and finishes the image, in one commit. They have the image's id in
    /// `INPUT_LABEL`, and inherit its details: but see `with_revealed_details`. While a receiver is full it waits,
    /// which costs no attempt. What is invalid, or refused by a route, fails the attempt. After an error it may be
    /// called again.
    pub async fn finish(&mut self, job: &Job, mut outcome: Outcome) -> Result<Ending, SendError> {
        self.check_own(job)?;
        if job.read_failure.is_some() || outcome.is_empty() {
            return Ok(self.done(job).await?);
        }
        if !self.needs_copy(job, &outcome) {
            if let Some(ending) = self.send_outcome(job, &outcome).await? {
                return Ok(ending);
            }
            outcome.outputs.clear();
        }
        // The copy needs the whole image in memory, whether it is passed on from a sealed inbox or to one.
        let mut job = job.clone();
        let mut plaintext = Vec::new();
        if let Some(ending) = self.read_to_memory(&mut job, &mut plaintext).await? {
            return Ok(ending);
        }
        outcome.body = ResultBody::Copied(plaintext.into());
        Ok(self.send_outcome(&job, &outcome).await?.expect("a copy shares no bytes"))
    }

    /// Begins to send a result, if that is all that `finish` would do. A file could change meanwhile, so it must be in
    /// memory.
    pub(super) async fn start_result(&mut self, job: &Job, outcome: &Outcome) -> Option<PendingImage> {
        if !outcome.outputs.is_empty() || !outcome.is_in_memory() || self.needs_copy(job, outcome) {
            return None;
        }
        let result = self.upload_of(job, outcome).await.ok()?.into_result()?;
        self.results.as_ref()?.sender.start(result).await.ok()
    }

    /// Whether passing the image on needs an upload, since the labels of a sealed image are inside its bytes.
    fn needs_copy(&self, job: &Job, outcome: &Outcome) -> bool {
        matches!(outcome.body, ResultBody::Passed) && (job.outer.is_some() || !self.pool.seal.is_empty())
    }

    /// `None` if the outputs are accepted, but the image cannot be passed on without an upload.
    async fn send_outcome(&mut self, job: &Job, outcome: &Outcome) -> Result<Option<Ending>, SendError> {
        self.on_activity(JobActivity::Ending);
        let mut upload = match self.upload_of(job, outcome).await {
            Ok(upload) => upload,
            Err(fault) => {
                return Ok(Some(
                    self.fail_with_summary(job, fault, "its result or an output is empty or invalid").await?,
                ));
            }
        };
        let ending = loop {
            let Err(error) = self.offer(&mut upload).await else { break Ending::Done };
            let output = upload.next_output();
            let what = if output.is_some() { "an output" } else { "a result" };
            let why = match error {
                SendError::Refused { refusal: Refusal::NotWaiting, .. } => break Ending::Superseded,
                SendError::Refused { refusal: Refusal::WrongSeal, .. }
                    if output.is_none() && matches!(outcome.body, ResultBody::Passed) =>
                {
                    return Ok(None);
                }
                SendError::Refused { refusal: Refusal::NoSpace, text } => {
                    format!("{what} waits, since its receiver or the cluster is full: {text}")
                }
                error if self.may_offer_again(&error).await => format!("{what} waits: {error}"),
                error => return self.on_refused(job, outcome, output, error).await.map(Some),
            };
            if self.retry.is_stopped() {
                self.give_back(job).await?;
                return Ok(Some(Ending::Superseded));
            }
            self.retry.wait(self.runtime, &self.pool.name, &why).await;
        };
        self.retry.on_success(&self.pool.name);
        if ending == Ending::Superseded {
            self.session.step(|session, _| session.on_superseded(job));
        }
        let has_only_outputs = ending == Ending::Done && matches!(outcome.body, ResultBody::Nothing);
        self.end(job, if has_only_outputs { JobEnd::Done } else { JobEnd::Sent }).await?;
        Ok(Some(ending))
    }

    /// Fails the attempt if the error is about this image. Any other would affect all images, and is returned.
    async fn on_refused(
        &mut self,
        job: &Job,
        outcome: &Outcome,
        output: Option<usize>,
        error: SendError,
    ) -> Result<Ending, SendError> {
        // A worker notices that a receiver was unregistered only here, when it has the next result.
        let what = output.map_or_else(|| "result".to_owned(), |number| format!("output {number}"));
        let fault = Fault::Failed(format!("its {what} was refused: {error}"));
        let has_own_receivers = output.is_some_and(|number| !outcome.outputs[number - 1].receivers.is_empty());
        let is_about_image = match &error {
            SendError::Refused { refusal, text }
                if matches!(Reason::from_refusal(*refusal, text), Some(Reason::Unrouted | Reason::PlainReceivers)) =>
            {
                // These reasons quote nothing that is sealed.
                return Ok(self.report(job, fault, None).await?);
            }
            SendError::Refused { refusal: Refusal::ImageTooLarge | Refusal::Damaged, .. }
            | SendError::Source { .. } => true,
            SendError::SourceChanged { .. } => output.is_some(),
            SendError::Refused { refusal: Refusal::UnknownReceiver | Refusal::NotPermitted, .. }
            | SendError::Client(ClientError::NameInvalid { .. }) => {
                has_own_receivers && self.results.as_ref().is_some_and(|results| !results.has_fixed_outputs)
            }
            SendError::Refused { .. } | SendError::MixedSeals { .. } | SendError::KeyNotPinned { .. } => {
                has_own_receivers && self.results.is_some()
            }
            _ => false,
        };
        if is_about_image {
            return Ok(self.fail(job, fault).await?);
        }
        self.give_back(job).await?;
        Err(error)
    }

    /// Warns only once, since a filter returns nothing on purpose.
    pub(super) fn warn_of_no_result(&mut self, job: &Job) {
        if !self.warns_of_no_result {
            return;
        }
        let Some(results) = &self.results else { return };
        self.warns_of_no_result = false;
        tracing::warn!(
            pool = self.pool.name,
            place = job.head.seq.0,
            "the function returned nothing: such images are deleted, and {} gets no result",
            results.receivers.join(",")
        );
    }

    async fn upload_of(&mut self, job: &Job, outcome: &Outcome) -> Result<OutcomeUpload, Fault> {
        let receivers = self.results.as_ref().map(|results| results.receivers.clone()).unwrap_or_default();
        let settings =
            UploadSettings { pool: self.pool.name.clone(), receivers, reveals_details: self.reveals_details };
        let job = job.clone();
        let outcome = outcome.clone();
        self.runtime.offload(!outcome.is_in_memory(), move || OutcomeUpload::new(&job, &outcome, &settings)).await
    }

    async fn offer(&mut self, upload: &mut OutcomeUpload) -> Result<(), SendError> {
        let Some(ResultSender { sender, name, .. }) = &mut self.results else {
            let text = "a result needs receivers: see `Worker::with_results_to`".to_owned();
            return Err(SendError::Refused { refusal: Refusal::BadRequest, text });
        };
        if sender.has_ended() {
            *sender = AsyncSender::on(self.runtime, self.options.clone(), name).await?;
        }
        upload.send(sender).await
    }

    async fn may_offer_again(&mut self, error: &SendError) -> bool {
        match error {
            SendError::Refused { refusal: Refusal::WrongSeal, .. }
            | SendError::Client(ClientError::Session(SessionFailure::SessionUnknown { .. })) => true,
            // A full receiver can look like this, too.
            SendError::Unconfirmed { .. } => self.retry.is_endless || self.client.inbox(&self.pool.name).await.is_ok(),
            // Somebody may confirm the new key on this machine.
            SendError::KeyChanged { .. } => self.retry.is_endless,
            SendError::Client(error) => self.retry.tolerates(error),
            _ => false,
        }
    }
}
